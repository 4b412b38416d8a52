//! Records injected faults, each with evidence that it took effect.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use checker::history::{Fault, Phase, Proof};
use serde_json::Value as Json;

use crate::testbed::Testbed;

/// A fault that had no effect. Such a run is invalid.
#[derive(Debug)]
pub(crate) struct UnprovenFault(pub(crate) String);

impl std::fmt::Display for UnprovenFault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "no evidence that the fault took effect: {}", self.0)
    }
}

impl std::error::Error for UnprovenFault {}

/// A fault that has started and has no evidence yet.
#[must_use = "a fault needs evidence that it took effect"]
pub(crate) struct ActiveFault {
    name: &'static str,
    targets: Vec<String>,
    args: BTreeMap<String, Json>,
}

/// A fault that took effect.
#[derive(Clone, Debug)]
pub(crate) struct ProvenFault {
    /// The name of the fault.
    pub(crate) name: &'static str,
    /// The evidence.
    pub(crate) evidence: String,
}

impl Testbed {
    /// Records the start of a fault.
    pub(crate) fn begin_fault(
        &self,
        name: &'static str,
        indexes: &[usize],
        args: &[(&str, Json)],
    ) -> ActiveFault {
        let fault = ActiveFault {
            name,
            targets: indexes.iter().map(|index| self.name(*index)).collect(),
            args: args
                .iter()
                .map(|(name, value)| ((*name).to_owned(), value.clone()))
                .collect(),
        };

        self.recorder.fault(Fault {
            ns: self.endpoints.now_ns(),
            name: name.to_owned(),
            phase: Phase::Start,
            targets: fault.targets.clone(),
            args: fault.args.clone(),
            proof: None,
        });
        fault
    }

    /// Records the end of a fault, with the evidence that it took effect.
    pub(crate) fn end_fault(
        &mut self,
        fault: ActiveFault,
        kind: &str,
        value: impl Into<Json>,
    ) -> Result<()> {
        let value = value.into();
        let empty = value.is_null() || value == 0 || value == "";
        ensure!(
            !empty,
            UnprovenFault(format!("{}: {kind} is {value}", fault.name))
        );

        let evidence = format!("{kind}: {value}");
        self.recorder.fault(Fault {
            ns: self.endpoints.now_ns(),
            name: fault.name.to_owned(),
            phase: Phase::End,
            targets: fault.targets,
            args: fault.args,
            proof: Some(Proof {
                kind: kind.to_owned(),
                value,
            }),
        });

        self.proven_faults.push(ProvenFault {
            name: fault.name,
            evidence,
        });
        Ok(())
    }
}
