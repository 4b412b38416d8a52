//! The result of a check.

use std::{collections::BTreeMap, fmt};

use crate::history::{History, Phase};

/// Guarantees of the store that a history can show to be violated. RELIABILITY.md has the same
/// numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Guarantee {
    /// Durable: acknowledged writes are never lost.
    K1,
    /// Strictly serializable: each operation takes effect at one instant between call and return.
    K2,
    /// Atomic: a transaction takes effect completely or not at all.
    K3,
    /// Conditions of a transaction see the state before it; operations see the effects of earlier
    /// ones.
    K4,
    /// Revisions, versions and create revisions are correct.
    K5,
    /// A serializable read shows one consistent state; the reads of one process never go back.
    K6,
    /// Reads of an old revision show the state at that revision.
    K7,
    /// No operation takes effect twice.
    K8,
    /// A refused operation never takes effect.
    K9,
    /// Watches: events are in order.
    W1,
    /// Watches: no event is sent twice.
    W2,
    /// Watches: the events of one revision come in one response.
    W3,
    /// Watches: exactly the requested events are sent.
    W4,
    /// Watches: a resumed watch has no gap, or reports the compaction.
    W5,
    /// Watches: no event at or before a progress notification comes after it.
    W6,
    /// Watches: the content of events is correct.
    W7,
    /// Watches: events are sent promptly.
    W8,
    /// Watches: no event from before the start revision.
    W9,
    /// Leases: no lease expires early.
    L1,
    /// Leases: an expired lease ends in time, with all its keys at once.
    L2,
    /// Leases: a lease that has ended never comes back.
    L3,
    /// All members have the same state.
    H1,
}

/// A violation of a guarantee.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The violated guarantee.
    pub guarantee: Guarantee,
    /// A description.
    pub what: String,
    /// Ids of the operations involved.
    pub ops: Vec<u64>,
    /// The revisions involved.
    pub revisions: Vec<i64>,
    /// Time, as far as it is known.
    pub ns: u64,
    /// The faults that were active at this time.
    pub faults: Vec<String>,
}

/// The result of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Number of checked operations.
    pub ops: usize,
    /// Number of checked watch events.
    pub events: usize,
    /// Number of revisions in the history.
    pub revisions: usize,
    /// The delay of each response with events, in ascending order, if delays were checked.
    pub delays_ns: Vec<u64>,
    /// The violations found.
    pub violations: Vec<Violation>,
    /// Why the history cannot be checked. Such a run proves nothing.
    pub defects: Vec<String>,
    /// Questions that the search did not decide within its limit: neither passed nor a violation.
    pub undecided: Vec<String>,
}

impl Violation {
    pub(super) fn new(guarantee: Guarantee, ns: u64, what: impl Into<String>) -> Self {
        Self {
            guarantee,
            what: what.into(),
            ops: Vec::new(),
            revisions: Vec::new(),
            ns,
            faults: Vec::new(),
        }
    }

    pub(super) fn op(mut self, id: u64) -> Self {
        self.ops.push(id);
        self
    }

    pub(super) fn revision(mut self, revision: i64) -> Self {
        self.revisions.push(revision);
        self
    }
}

/// Maximum number of violations that are printed; most are consequences of the first ones.
const SHOWN_MAX: usize = 20;

impl Verdict {
    /// Whether the whole history was checked and is correct.
    pub fn passed(&self) -> bool {
        self.violations.is_empty() && self.defects.is_empty() && self.undecided.is_empty()
    }

    /// Whether a violation of this guarantee was found.
    pub fn violates(&self, guarantee: Guarantee) -> bool {
        self.violations
            .iter()
            .any(|violation| violation.guarantee == guarantee)
    }

    /// The number of violations of each guarantee.
    pub fn violation_counts(&self) -> BTreeMap<Guarantee, usize> {
        let mut counts = BTreeMap::new();
        for violation in &self.violations {
            *counts.entry(violation.guarantee).or_default() += 1;
        }
        counts
    }

    /// Adds the active faults to each violation, and sorts the violations by time.
    pub(super) fn finish(mut self, history: &History) -> Self {
        for violation in &mut self.violations {
            violation.faults = faults_at(history, violation.ns);
        }
        self.violations.sort_by_key(|violation| violation.ns);
        self
    }
}

fn faults_at(history: &History, ns: u64) -> Vec<String> {
    let mut active: Vec<String> = Vec::new();
    for fault in history.faults().filter(|fault| fault.ns <= ns) {
        match fault.phase {
            Phase::Start => active.push(fault.name.clone()),
            Phase::End => {
                if let Some(at) = active.iter().position(|name| *name == fault.name) {
                    active.remove(at);
                }
            }
        }
    }
    active
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} operations, {} events, {} revisions: ",
            self.ops, self.events, self.revisions
        )?;
        if self.passed() {
            return write!(f, "nothing wrong");
        }

        let counts: Vec<_> = self.violation_counts().into_iter().collect();
        writeln!(f, "{counts:?}")?;
        for defect in &self.defects {
            writeln!(f, "  invalid: {defect}")?;
        }

        for question in &self.undecided {
            writeln!(f, "  undecided: {question}")?;
        }

        for violation in self.violations.iter().take(SHOWN_MAX) {
            writeln!(f, "  {violation}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.ns as f64 / 1e9;
        write!(f, "{:?} at {seconds:.3} s: {}", self.guarantee, self.what)?;
        if !self.ops.is_empty() {
            write!(f, "; operations {:?}", self.ops)?;
        }
        if !self.revisions.is_empty() {
            write!(f, "; revisions {:?}", self.revisions)?;
        }
        if !self.faults.is_empty() {
            write!(f, "; during {}", self.faults.join(", "))?;
        }
        Ok(())
    }
}
