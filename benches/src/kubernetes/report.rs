//! The tables of the report.

use std::fmt::Write;

use anyhow::{Context, Result};
use framework::programs::KUBERNETES_VERSION;

use super::{
    node::ROUND,
    trial::{Cost, PHASES, ROUNDS, SETTLE_TIME, Trial},
};
use crate::{
    growth::{grouped, mib},
    report::Spread,
};

/// One trial of each system.
#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) catena: Trial,
    pub(crate) etcd: Trial,
}

/// A column of the tables.
type Figure = fn(Cost) -> f64;

const FIGURES: [Figure; 3] = [
    |cost| cost.cpu.as_secs_f64(),
    |cost| mib(cost.peak_anonymous_bytes),
    |cost| mib(cost.written_bytes),
];

/// The Markdown for the rounds with each number of nodes.
pub(crate) fn report(results: &[(usize, Vec<Round>)]) -> Result<String> {
    let mut text = "| nodes | phase | CPU time, s | CPU ratio | anonymous memory, MiB | memory ratio | written, MiB | write ratio |\n\
                    |--:|---|--:|--:|--:|--:|--:|--:|\n"
        .to_owned();
    for (nodes, rounds) in results {
        let nodes = grouped(*nodes);
        writeln!(text, "| {nodes} | all |{}", cells(rounds, Trial::total)?)?;
        for (index, phase) in PHASES.iter().enumerate() {
            writeln!(
                text,
                "| {nodes} | {phase} |{}",
                cells(rounds, |trial| trial.0[index])?
            )?;
        }
    }

    let round_count = results.first().map_or(0, |(_, rounds)| rounds.len());
    writeln!(
        text,
        "\nA cell has Catena's result, then that of etcd 3.7.1. Both are sums over three members, and medians of {round_count} alternating \
         rounds.\nA ratio is Catena's result divided by etcd's (lowest–highest). The server is kube-apiserver {KUBERNETES_VERSION}. The steady \
         load lasts {:?},\nand each phase includes {SETTLE_TIME:?} of rest. [The method](../README.md#kubernetes) describes the load.",
        ROUND * ROUNDS,
    )?;
    Ok(text)
}

fn cells(rounds: &[Round], cost: impl Fn(&Trial) -> Cost) -> Result<String> {
    let spread = |figure: &dyn Fn(&Round) -> f64| {
        Spread::of(rounds.iter().map(figure).collect()).context("no round")
    };

    let mut cells = String::new();
    for figure in FIGURES {
        let of_catena = |round: &Round| figure(cost(&round.catena));
        let of_etcd = |round: &Round| figure(cost(&round.etcd));
        let ratio = spread(&|round| of_catena(round) / of_etcd(round))?;
        write!(
            cells,
            " {:.2} / {:.2} | {ratio} |",
            spread(&of_catena)?.median,
            spread(&of_etcd)?.median
        )?;
    }
    Ok(cells)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn total_adds_time_and_bytes_and_takes_the_highest_memory() {
        let trial = |secs| {
            Trial([1, 2, 4, 1].map(|memory| Cost {
                cpu: Duration::from_secs(secs),
                peak_anonymous_bytes: memory << 20,
                written_bytes: 1 << 20,
            }))
        };
        let round = Round {
            catena: trial(1),
            etcd: trial(4),
        };
        let text = report(&[(1000, vec![round])]).unwrap();
        let row = text.lines().nth(2).unwrap();
        assert!(
            row.starts_with("| 1,000 | all | 4.00 / 16.00 | 0.25"),
            "{row}"
        );
        assert_eq!(row.matches("| 4.00 / 4.00 | 1.00").count(), 2, "{row}");
    }
}
