//! `catena ctl topology`.

use std::{fmt::Write, time::Duration};

use catena_app::module::{
    clap::{Arg, ArgAction, ArgMatches, Command},
    parse, table,
};
use catena_middleware::{Error, Result};

use super::{NodeKind, Summary, Topology};
use crate::Client;

/// The commands that the audit log does not record.
pub(crate) const READ_ONLY: &[&str] = &["topology"];

pub(crate) fn command() -> Command {
    Command::new("topology")
        .about("Print the call graph, with rate, errors and latency for each edge")
        .arg(
            Arg::new("since")
                .long("since")
                .value_name("TIME")
                .default_value("5m")
                .value_parser(parse::duration)
                .help("Period of the metrics, up to 8h"),
        )
        .arg(
            Arg::new("format")
                .long("format")
                .value_name("FORMAT")
                .default_value("table")
                .value_parser(["table", "json", "mermaid"])
                .ignore_case(true)
                .help("Format of the output"),
        )
        .arg(
            Arg::new("json")
                .long("json")
                .action(ArgAction::SetTrue)
                .conflicts_with("format")
                .help("The same as --format json"),
        )
}

pub(crate) async fn run_command(client: &Client, flags: &ArgMatches) -> Result<String> {
    let text = |name| flags.get_one::<String>(name).map_or("", String::as_str);
    let period = catena_text::duration(text("since")).unwrap_or(Duration::MAX);
    let topology = client.topology(period).await?;
    let format = if flags.get_flag("json") {
        "json"
    } else {
        text("format")
    };
    Ok(match &*format.to_ascii_lowercase() {
        "json" => serde_json::to_string_pretty(&topology).map_err(Error::internal)?,
        "mermaid" => mermaid(&topology),
        _ if topology.edges.is_empty() => "no service has made a call yet".to_owned(),
        _ => edge_table(&topology),
    })
}

fn edge_table(topology: &Topology) -> String {
    let head = ["FROM", "TO", "BY", "RATE", "ERRORS", "P50", "P95", "P99"].map(str::to_owned);
    let rows = topology.edges.iter().map(|edge| {
        let (summary, by) = (edge.summary, if edge.is_async { "message" } else { "call" });
        let [rate, errors] = rate_and_errors(&summary);
        let [p50, p95, p99] = [summary.p50_ms, summary.p95_ms, summary.p99_ms].map(latency);
        [
            edge.from.clone(),
            edge.to.clone(),
            by.to_owned(),
            rate,
            errors,
            p50,
            p95,
            p99,
        ]
    });
    table(&Vec::from_iter([head].into_iter().chain(rows)))
}

fn mermaid(topology: &Topology) -> String {
    let mut text = "flowchart LR\n".to_owned();
    for (id, node) in topology.nodes.iter().enumerate() {
        let (open, close) = match node.kind {
            NodeKind::Service => ("[", "]"),
            NodeKind::External => ("([", "])"),
            NodeKind::Database | NodeKind::Cache => ("[(", ")]"),
            NodeKind::Queue => ("[[", "]]"),
        };

        // Other characters could end the label, or be read as HTML or Markdown.
        let escape = |it: char| match it.is_alphanumeric() || " -./:".contains(it) {
            true => it.to_string(),
            false => format!("#{};", u32::from(it)),
        };
        let label: String = node.name.chars().map(escape).collect();
        let _infallible = writeln!(text, "  n{id}{open}\"{label}\"{close}");
    }

    let id = |name: &str| topology.nodes.partition_point(|node| *node.name < *name);
    for edge in &topology.edges {
        let (arrow, [rate, errors]) = (
            if edge.is_async { "-.->" } else { "-->" },
            rate_and_errors(&edge.summary),
        );
        let label = format!(
            "{rate}, {errors} errors, p95 {}",
            latency(edge.summary.p95_ms)
        );
        let _infallible = writeln!(
            text,
            "  n{} {arrow}|\"{label}\"| n{}",
            id(&edge.from),
            id(&edge.to)
        );
    }
    text
}

fn rate_and_errors(summary: &Summary) -> [String; 2] {
    [
        format!("{:.2}/s", summary.rate),
        format!("{:.1}%", summary.error_ratio * 100.0),
    ]
}

fn latency(millis: Option<f64>) -> String {
    match millis {
        Some(millis @ ..10.0) => format!("{millis:.2}ms"),
        Some(millis) => format!("{millis:.0}ms"),
        None => "-".to_owned(),
    }
}
