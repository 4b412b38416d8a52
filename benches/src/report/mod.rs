//! The results of a run, as JSON, Markdown and SVG.
//!
//! Every ratio is Catena's result divided by the best result of the other systems *in the same
//! round*. Tables show the median round and, in parentheses, the lowest and highest ratio. For
//! throughput, a ratio above 1 is better; for CPU time, latency and memory, one below 1.

mod markdown;
mod plot;
mod ratio;
pub(crate) mod svg;

use std::{fs, path::Path};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::{benchmark::Measurement, machine::Machine, system::System};

pub(crate) use markdown::{markdown, shown};
pub(crate) use ratio::{Spread, best_throughput};

/// All results of a run.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Results {
    /// The machine.
    pub(crate) machine: Machine,
    /// The systems with which Catena is compared.
    pub(crate) against: Vec<System>,
    /// The results of all rounds, in the order of measurement.
    #[serde(rename = "cells")]
    pub(crate) benchmarks: Vec<Measurement>,
    /// The results of the scenarios.
    pub(crate) scenarios: Vec<Finding>,
    /// Duration of the run.
    pub(crate) minutes: f64,
}

/// One result of a scenario.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Finding {
    /// The system under test.
    #[serde(rename = "subject")]
    pub(crate) system: System,
    /// What was measured.
    pub(crate) what: String,
    /// The value.
    pub(crate) value: f64,
    /// The unit.
    pub(crate) unit: String,
}

impl Results {
    /// Writes `<name>.json`, `<name>.md` and a plot for each operation that was measured in an open
    /// loop.
    pub(crate) fn write(&self, dir: &Path, name: &str) -> Result<()> {
        fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        let json = serde_json::to_string_pretty(self)?;
        fs::write(dir.join(format!("{name}.json")), json + "\n")?;
        fs::write(dir.join(format!("{name}.md")), markdown(self))?;
        for (op, svg) in plot::plots(&self.benchmarks) {
            fs::write(dir.join(plot::file_name(op)), svg)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::Op;

    /// Results that differ in throughput and CPU time.
    pub(super) fn figures(system: System, per_sec: f64, cpu_us: f64) -> Measurement {
        Measurement {
            system,
            members: 1,
            op: Op::Put,
            clients: 64,
            offered_per_sec: None,
            late: 0,
            answered_per_sec: per_sec,
            p50_us: 1000.0,
            p99_us: 2000.0,
            p999_us: 4000.0,
            server_cpu_us: cpu_us,
            generator_cpu_us: 3.0,
            rss_bytes: 100 << 20,
        }
    }

    #[test]
    fn results_survive_serialization() {
        let results = Results {
            machine: Machine {
                cpu: "a CPU".to_owned(),
                cores: 2,
                kernel: "6.1".to_owned(),
                commit: "abc".to_owned(),
                build: "release".to_owned(),
                command: "full".to_owned(),
                fdatasync_us: 100.0,
            },
            against: vec![System::Etcd37],
            benchmarks: vec![
                figures(System::Catena, 2.0, 3.0),
                figures(System::Etcd37, 1.0, 6.0),
            ],
            scenarios: Vec::new(),
            minutes: 1.0,
        };
        let dir = tempfile::tempdir().unwrap();
        results.write(dir.path(), "run").unwrap();

        let json = fs::read_to_string(dir.path().join("run.json")).unwrap();
        let read: Results = serde_json::from_str(&json).unwrap();
        assert_eq!(markdown(&read), markdown(&results));

        let table = fs::read_to_string(dir.path().join("run.md")).unwrap();
        assert!(table.contains("| put | 64 |"), "{table}");
        assert!(table.contains("| 2.00 (2.00–2.00) |"), "{table}");
        assert!(table.contains("| 0.50 (0.50–0.50) |"), "{table}");
    }
}
