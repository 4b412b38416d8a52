//! The table of all runs, in Markdown.

use std::{collections::BTreeMap, fmt, time::Duration};

use crate::run::{Plan, Report, RunResult};

/// All runs so far.
#[derive(Default)]
pub(crate) struct Summary {
    runs: Vec<(Plan, Report)>,
}

/// Totals of the runs with the same faults.
#[derive(Default)]
struct Row {
    runs: usize,
    faults: usize,
    operations: usize,
    unknown: usize,
    events: usize,
    violations: usize,
    invalid: usize,
}

impl Summary {
    /// Adds a run.
    pub(crate) fn add(&mut self, plan: &Plan, report: &Report) {
        self.runs.push((plan.clone(), report.clone()));
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.runs.is_empty() {
            return Ok(());
        }
        writeln!(
            f,
            "| faults | members | runs | proven | operations | unknown | events | violations | invalid |"
        )?;
        writeln!(f, "|---|--:|--:|--:|--:|--:|--:|--:|--:|")?;
        let mut rows: BTreeMap<(String, usize), Row> = BTreeMap::new();
        let mut total = Row::default();
        for (plan, report) in &self.runs {
            let mut names: Vec<_> = plan.faults.iter().map(|fault| fault.name).collect();
            names.extend(plan.secure.then_some("with TLS and passwords"));
            let row = rows.entry((names.join(", "), plan.members)).or_default();
            row.add(report);
            total.add(report);
        }
        for ((names, members), row) in &rows {
            writeln!(f, "| {names} | {members} | {} |", row.cells())?;
        }
        writeln!(f, "| **all** | | {} |", total.cells())?;
        self.write_times(
            f,
            "Time from the kill of a leader to the first successful write",
            |report| &report.failovers,
        )?;
        self.write_times(
            f,
            "Delay of responses with events at a healthy member",
            |report| &report.delays,
        )
    }
}

impl Summary {
    fn write_times(
        &self,
        f: &mut fmt::Formatter<'_>,
        what: &str,
        of: fn(&Report) -> &[Duration],
    ) -> fmt::Result {
        let runs = self.runs.iter();
        let mut times: Vec<Duration> = runs.flat_map(|(_, report)| of(report)).copied().collect();
        times.sort();
        let Some(longest) = times.last() else {
            return Ok(());
        };
        let at = |percent: usize| times[(times.len() - 1) * percent / 100];
        writeln!(
            f,
            "\n{what}: {:?} (median), {:?} (99 of 100), {longest:?} (longest), of {}.",
            at(50),
            at(99),
            times.len()
        )
    }
}

impl Row {
    fn add(&mut self, report: &Report) {
        self.runs += 1;
        self.faults += report.faults.len();
        self.operations += report.operations;
        self.unknown += report.unknown;
        self.events += report.events;
        match report.result {
            RunResult::Passed => {}
            RunResult::Violation(_) => self.violations += 1,
            RunResult::Invalid(_) => self.invalid += 1,
        }
    }

    fn cells(&self) -> String {
        let Row {
            runs,
            faults,
            operations,
            unknown,
            events,
            violations,
            invalid,
        } = self;
        format!(
            "{runs} | {faults} | {operations} | {unknown} | {events} | {violations} | {invalid}"
        )
    }
}
