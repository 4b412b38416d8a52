//! [`Report`]: the goals, and the workloads on which Catena does worst.

use std::{fmt, time::Duration};

use super::{plan::Plan, trial::Trial};
use crate::{
    growth::{mib, millis},
    report::Spread,
};

const MEDIAN_CPU_GOAL: f64 = 0.4;
const WORST_CPU_GOAL: f64 = 0.6;
const MEMORY_GOAL: f64 = 0.7;
/// A lower p99 meets the goal, even if etcd's is lower still.
const GOOD_P99: Duration = Duration::from_millis(20);
const WORST_SHOWN: usize = 5;

/// One workload on both systems.
#[derive(Debug)]
pub(crate) struct Comparison {
    pub(crate) plan: Plan,
    pub(crate) catena: Trial,
    pub(crate) etcd: Trial,
}

impl Comparison {
    /// Catena's failures of the kinds that etcd does not have. For example, a write that times out
    /// on etcd does not excuse a refused list.
    fn excess_failures(&self) -> usize {
        let failures = self.catena.failures.iter();
        let excess = failures.filter(|(kind, _)| !self.etcd.failures.contains_key(*kind));
        excess.map(|(_, failure)| failure.count).sum()
    }

    fn cpu_ratio(&self) -> f64 {
        self.catena.usage.cpu.div_duration_f64(self.etcd.usage.cpu)
    }

    fn memory_ratio(&self) -> f64 {
        self.catena.usage.peak_bytes as f64 / self.etcd.usage.peak_bytes as f64
    }

    fn p99_ratio(&self) -> f64 {
        let allowed = self.etcd.bystander_p99.max(GOOD_P99);
        self.catena.bystander_p99.div_duration_f64(allowed)
    }

    fn worst_ratio(&self) -> f64 {
        self.cpu_ratio()
            .max(self.memory_ratio())
            .max(self.p99_ratio())
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Seed {}: failures {}, CPU {:.2}, memory {:.2}, p99 {:.2}",
            self.plan.seed,
            self.excess_failures(),
            self.cpu_ratio(),
            self.memory_ratio(),
            self.p99_ratio(),
        )
    }
}

/// The results so far. They are displayed as Markdown.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) comparisons: Vec<Comparison>,
    /// The workloads with a stress, of which only the failures count.
    pub(crate) stressed: Vec<Comparison>,
    /// The seeds without a result, for example because a member crashed.
    pub(crate) aborted: Vec<u64>,
}

impl Report {
    fn worst_first(&self) -> Vec<&Comparison> {
        let mut sorted = Vec::from_iter(&self.comparisons);
        sorted.sort_by(|a, b| {
            let by_failures = b.excess_failures().cmp(&a.excess_failures());
            by_failures.then(b.worst_ratio().total_cmp(&a.worst_ratio()))
        });
        sorted
    }

    fn spread(&self, ratio: fn(&Comparison) -> f64) -> Option<Spread> {
        Spread::of(self.comparisons.iter().map(ratio).collect())
    }

    /// The name, the goal and the result of each ratio; `None` before the first result.
    fn ratios(&self) -> Option<[(&'static str, f64, f64); 4]> {
        let cpu = self.spread(Comparison::cpu_ratio)?;
        let memory = self.spread(Comparison::memory_ratio)?;
        let p99 = self.spread(Comparison::p99_ratio)?;
        Some([
            ("CPU time, median", MEDIAN_CPU_GOAL, cpu.median),
            ("CPU time, worst", WORST_CPU_GOAL, cpu.high),
            ("peak memory, worst", MEMORY_GOAL, memory.high),
            ("p99 of the bystander, worst", 1.0, p99.high),
        ])
    }

    fn write_goals(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.comparisons.len();
        writeln!(
            f,
            "| over {count} workloads | goal | result | verdict |\n|---|--:|--:|---|"
        )?;

        let failures = self
            .comparisons
            .iter()
            .chain(&self.stressed)
            .map(Comparison::excess_failures);
        let failures = failures.sum::<usize>() + self.aborted.len();
        writeln!(
            f,
            "| failures | 0 | {failures} | {} |",
            verdict(failures == 0)
        )?;
        for (name, goal, result) in self.ratios().into_iter().flatten() {
            writeln!(
                f,
                "| {name} | ≤ {goal} | {result:.2} | {} |",
                verdict(result <= goal)
            )?;
        }

        writeln!(
            f,
            "\nFailures are renewed leases that end, failed requests and wrong responses, where \
             etcd has none of the same kind.\nThe other results are relative to etcd 3.7.1. A p99 \
             is relative to {} ms if etcd's is lower.\n\
             [The method](../README.md#seeded-workloads) describes the clients.",
            GOOD_P99.as_millis()
        )?;
        for seed in &self.aborted {
            writeln!(f, "\n**Seed {seed} was aborted**, and counts as a failure.")?;
        }
        Ok(())
    }

    fn write_worst(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n## The worst workloads\n")?;
        writeln!(
            f,
            "They are sorted by their failures, then by their highest ratio."
        )?;
        for comparison in self.worst_first().into_iter().take(WORST_SHOWN) {
            let Comparison { plan, catena, etcd } = comparison;
            writeln!(f, "\n### {comparison}\n\n{plan}\n")?;
            writeln!(f, "- Catena: {catena}\n- etcd: {etcd}")?;
        }
        Ok(())
    }

    fn write_all(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "\n## All workloads\n\nEach cell has Catena's result, then etcd's.\n"
        )?;
        writeln!(
            f,
            "| seed | event | failures | CPU time, s | peak memory, MiB | p99, ms |"
        )?;
        writeln!(f, "|--:|---|--:|--:|--:|--:|")?;
        for Comparison { plan, catena, etcd } in &self.comparisons {
            writeln!(
                f,
                "| {} | {} | {} / {} | {:.2} / {:.2} | {:.0} / {:.0} | {:.1} / {:.1} |",
                plan.seed,
                plan.event,
                catena.failure_count(),
                etcd.failure_count(),
                catena.usage.cpu.as_secs_f64(),
                etcd.usage.cpu.as_secs_f64(),
                mib(catena.usage.peak_bytes),
                mib(etcd.usage.peak_bytes),
                millis(catena.bystander_p99),
                millis(etcd.bystander_p99),
            )?;
        }
        Ok(())
    }

    fn write_stressed(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.stressed.is_empty() {
            return Ok(());
        }
        writeln!(
            f,
            "\n## Under stress\n\n| seed | event | failures |\n|--:|---|--:|"
        )?;
        for Comparison { plan, catena, etcd } in &self.stressed {
            writeln!(
                f,
                "| {} | {} | {} / {} |",
                plan.seed,
                plan.event,
                catena.failure_count(),
                etcd.failure_count()
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_goals(f)?;
        self.write_worst(f)?;
        self.write_all(f)?;
        self.write_stressed(f)
    }
}

fn verdict(is_met: bool) -> &'static str {
    if is_met { "met" } else { "**missed**" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::growth::workloads::{members::Usage, state::Failure};

    fn trial(cpu_secs: u64) -> Trial {
        Trial {
            usage: Usage {
                cpu: Duration::from_secs(cpu_secs),
                peak_bytes: 100 << 20,
            },
            bystander_p99: Duration::from_millis(5),
            failures: Default::default(),
            duration: Duration::from_secs(7),
        }
    }

    /// A report with these CPU times of Catena, from seed 0 on. etcd always takes 10 s.
    fn report(cpu_secs: &[u64]) -> Report {
        let comparisons = (0..).zip(cpu_secs).map(|(seed, secs)| Comparison {
            plan: Plan::draw(seed),
            catena: trial(*secs),
            etcd: trial(10),
        });
        Report {
            comparisons: comparisons.collect(),
            ..Report::default()
        }
    }

    fn fail(trial: &mut Trial, kind: &'static str, count: usize) {
        let first_error = "refused".to_owned();
        trial.failures.insert(kind, Failure { count, first_error });
    }

    fn assert_has(report: &Report, text: &str) {
        assert!(report.to_string().contains(text), "{text}\n{report}");
    }

    #[test]
    fn median_and_worst_have_their_own_verdicts() {
        let mut report = report(&[2, 15, 3]);
        report.comparisons[0].catena.usage.peak_bytes *= 2;

        assert_has(&report, "| failures | 0 | 0 | met |");
        assert_has(&report, "| CPU time, median | ≤ 0.4 | 0.30 | met |");
        assert_has(&report, "| CPU time, worst | ≤ 0.6 | 1.50 | **missed** |");
        assert_has(
            &report,
            "| peak memory, worst | ≤ 0.7 | 2.00 | **missed** |",
        );
    }

    #[test]
    fn failure_of_etcd_excuses_only_the_same_kind() {
        let mut report = report(&[3]);
        let comparison = &mut report.comparisons[0];
        fail(&mut comparison.etcd, "write", 1);
        fail(&mut comparison.catena, "write", 2);
        fail(&mut comparison.catena, "unpaged list", 4);
        assert_has(&report, "| failures | 0 | 4 | **missed** |");
    }

    #[test]
    fn aborted_workload_is_a_failure() {
        let mut report = report(&[]);
        report.aborted.push(9);
        assert_has(&report, "| failures | 0 | 1 | **missed** |");
    }

    #[test]
    fn p99_must_be_below_that_of_etcd_or_20_ms() {
        for (catena, etcd, cells) in [
            (10, 1, "0.50 | met"),
            (30, 1, "1.50 | **missed**"),
            (30, 40, "0.75 | met"),
        ] {
            let mut report = report(&[3]);
            report.comparisons[0].catena.bystander_p99 = Duration::from_millis(catena);
            report.comparisons[0].etcd.bystander_p99 = Duration::from_millis(etcd);
            assert_has(&report, &format!("bystander, worst | ≤ 1 | {cells} |"));
        }
    }

    #[test]
    fn five_worst_are_described_with_failures_first() {
        let mut report = report(&[1, 20, 50, 2, 40, 30]);
        fail(&mut report.comparisons[3].catena, "lease", 1);

        let text = report.to_string();
        let seeds: Vec<_> = text
            .split("### Seed ")
            .skip(1)
            .map(|rest| &rest[..1])
            .collect();
        assert_eq!(seeds, ["3", "2", "4", "5", "1"]);
        assert_has(&report, &Plan::draw(3).to_string());
    }
}
