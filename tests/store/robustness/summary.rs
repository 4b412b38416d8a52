//! The table of all runs, in Markdown.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use crate::{
    mix::Mix,
    run::{Plan, Report, RunResult},
};

/// All runs so far.
#[derive(Default)]
pub(crate) struct Summary {
    runs: Vec<(Plan, Report)>,
}

/// Totals of the runs with one kind of fault.
#[derive(Default)]
struct Row {
    runs: usize,
    single_member_runs: usize,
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
            "A run with several kinds of fault counts in the row of each.\n"
        )?;
        writeln!(
            f,
            "| fault | runs | with 1 member | proven faults | operations | unknown | events | violations | invalid |"
        )?;
        writeln!(f, "|---|--:|--:|--:|--:|--:|--:|--:|--:|")?;

        let mut rows: BTreeMap<&str, Row> = BTreeMap::new();
        let mut total = Row::default();
        for (plan, report) in &self.runs {
            let mut names = BTreeSet::from_iter(plan.faults.iter().map(|fault| fault.name));
            names.extend(plan.secure.then_some("with TLS and passwords"));
            names.extend(plan.mix.map(Mix::name));
            for name in names {
                rows.entry(name).or_default().add(plan, report);
            }
            total.add(plan, report);
        }

        for (name, row) in &rows {
            writeln!(f, "| {name} | {} |", row.cells())?;
        }
        writeln!(f, "| **all** | {} |", total.cells())?;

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
    fn add(&mut self, plan: &Plan, report: &Report) {
        self.runs += 1;
        self.single_member_runs += usize::from(plan.members == 1);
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
            single_member_runs,
            faults,
            operations,
            unknown,
            events,
            violations,
            invalid,
        } = self;
        format!(
            "{runs} | {single_member_runs} | {faults} | {operations} | {unknown} | {events} | {violations} | {invalid}"
        )
    }
}
