//! The results as tables.

use super::Server;
use crate::report::Spread;

/// The columns of the tables. Latencies are in milliseconds. CPU time is the time of the server's process
/// for each response, in microseconds.
const METRICS: [&str; 5] = ["responses/s", "p50", "p99", "p99.9", "CPU"];

/// The results of a server in one round, in the order of [`METRICS`].
pub(crate) type ServerMeasurement = [f64; METRICS.len()];

/// A table of ratios to the minimal servers, and one of the values of all servers.
pub(crate) fn tables(servers: &[Server], results: &[Vec<ServerMeasurement>]) -> String {
    let titles = METRICS.join(" | ");
    let alignment = ["--:"; METRICS.len()].join(" | ");
    let mut ratios = format!("| ratio | goal | {titles} |\n| --- | --- | {alignment} |\n");
    let mut values = format!("| median | {titles} |\n| --- | {alignment} |\n");
    let mut minimal = &results[0];
    for (server, results) in servers.iter().zip(results) {
        let medians = cells(|metric| {
            let median = spread(results.iter().map(|measurement| measurement[metric])).median;
            let decimals = if median < 100.0 { 2 } else { 0 };
            format!("{median:.decimals$}")
        });
        values += &format!("| {} | {medians} |\n", server.title);
        if server.is_minimal {
            minimal = results;
            continue;
        }

        let spreads = cells(|metric| {
            let rounds = results.iter().zip(minimal);
            let ratios = rounds.map(|(own, minimal)| own[metric] / minimal[metric]);
            spread(ratios).to_string()
        });

        let goal = server.goal.map(|goal| format!("≥ {goal}"));
        let goal = goal.unwrap_or_default();
        ratios += &format!("| {} | {goal} | {spreads} |\n", server.title);
    }

    format!(
        "Each ratio compares a server with minimal axum (`GET /ping`) or minimal tonic (`GetUser`) in the same round: median \
         (lowest–highest) of all rounds. The goals are for responses per second.\n\n\
         {ratios}\n\
         Latencies are in milliseconds. CPU time is that of the server's process, in microseconds per response.\n\n\
         {values}"
    )
}

/// The cells of a row.
fn cells(cell: impl Fn(usize) -> String) -> String {
    let cells: Vec<_> = (0..METRICS.len()).map(cell).collect();
    cells.join(" | ")
}

fn spread(values: impl Iterator<Item = f64>) -> Spread {
    Spread::of(values.collect()).expect("there are rounds")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{process::Servers, services::load::Call};

    #[test]
    fn each_server_is_compared_with_the_minimal_one_before_it() {
        let server = |title: &str, is_minimal| Server {
            title: title.to_owned(),
            is_minimal,
            goal: (!is_minimal).then_some(0.6),
            call: Call::GetUser,
            address: ([127, 0, 0, 1], 1).into(),
            process: Servers::new(Vec::new()),
        };

        let servers = [
            server("axum", true),
            server("gateway", false),
            server("tonic", true),
            server("user service", false),
        ];

        let results = [1000.0, 600.0, 10.0, 5.0].map(|value| vec![[value; METRICS.len()]]);
        let text = tables(&servers, &results);
        for row in [
            "| gateway | ≥ 0.6 | 0.60 (0.60–0.60) |",
            "| user service | ≥ 0.6 | 0.50 (0.50–0.50) |",
            "| axum | 1000 | 1000 |",
            "| tonic | 10.00 | 10.00 |",
        ] {
            assert!(text.contains(row), "{row} in {text}");
        }
    }
}
