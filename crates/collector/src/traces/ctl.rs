//! `catena ctl trace`.

use std::time::Duration;

use catena_app::{
    App,
    module::{
        clap::{Arg, ArgAction, ArgMatches, Command, value_parser},
        table,
    },
};
use catena_data::now_ms;
use catena_exporter::KEY_HEADER;
use catena_middleware::{Error, Result};
use serde::Serialize;

use super::{
    Attributes, LogLine, RESULTS_MAX, Row, Search, Sort, SpanDetails, Status, Trace, TraceSummary,
    ids::invalid,
};
use crate::{Client, access::ingest_key, parse_time};

const BAR_WIDTH: i64 = 24;

/// Deeper spans are not indented further, and show their depth.
const INDENT_MAX: u32 = 24;

/// Longer names are cut, because the longest sets the width of all lines.
const NAME_CHARS_MAX: usize = 60;

/// The commands that the audit log does not record.
pub(crate) const READ_ONLY: &[&str] = &["trace", "trace ls", "trace key"];

pub(crate) fn command() -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let time = |name, help| {
        flag(name, "TIME", help)
            .value_parser(|text: &str| catena_text::duration(text).map_err(|it| it.to_string()))
    };

    let moment = |name, help| {
        flag(name, "TIME", help)
            .value_parser(|text: &str| parse_time(text, 0).map(|_| text.to_owned()))
    };

    let json = Arg::new("json")
        .long("json")
        .action(ArgAction::SetTrue)
        .help("Print JSON");
    let list = Command::new("ls").about("Search for traces").args([
        flag("service", "NAME", "Only traces with a span of this service"),
        flag(
            "service-version",
            "VERSION",
            "Service version of the matching span",
        ),
        flag(
            "name",
            "TEXT",
            "Text in the name of the matching span, such as 'POST /items'; text in double quotes \
             matches whole words",
        )
        .visible_alias("route"),
        flag(
            "status",
            "STATUS",
            "error: the matching span failed; ok: no span failed",
        )
        .value_parser(["ok", "error"])
        .ignore_case(true),
        time(
            "min-duration",
            "Minimum duration of the trace, or of the span that --service, --service-version or \
             --name selects",
        ),
        time(
            "max-duration",
            "Maximum duration, measured as for --min-duration",
        ),
        flag(
            "attribute",
            "KEY=VALUE",
            "Only traces with this attribute on any span or resource; can be repeated",
        )
        .action(ArgAction::Append)
        .value_parser(attribute),
        moment(
            "since",
            "Only traces that started at this time or later: an age such as 15m, a date, or \
             2026-01-31T08:00:00Z",
        ),
        moment("until", "Only traces that started before this time"),
        flag(
            "sort",
            "ORDER",
            "Which traces come first: newest, oldest, slowest or fastest",
        )
        .default_value("newest")
        .value_parser(["newest", "oldest", "slowest", "fastest"])
        .ignore_case(true),
        flag(
            "after",
            "ID",
            "Print the next page: the traces that follow this one in the chosen order",
        ),
        flag("limit", "NUMBER", "Maximum number of traces to print")
            .default_value("20")
            .value_parser(value_parser!(u64).range(1..=RESULTS_MAX as u64)),
        json.clone(),
    ]);

    Command::new("trace")
        .about("Print a trace as a waterfall, or search for traces")
        .arg_required_else_help(true)
        .arg(
            Arg::new("id")
                .value_name("ID")
                .help("Id of the trace, or a traceparent header"),
        )
        .arg(
            flag(
                "span",
                "ID",
                "Print the attributes, events and links of this span instead",
            )
            .requires("id"),
        )
        .arg(json.requires("id"))
        .subcommand(list)
        .subcommand(
            Command::new("key")
                .about("Print the value of OTEL_EXPORTER_OTLP_HEADERS for a collector with --auth"),
        )
}

fn attribute(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    let (key, value) = pair.ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub(crate) async fn run_command(app: &App, client: &Client, flags: &ArgMatches) -> Result<String> {
    let text = |name| flags.get_one::<String>(name);
    match (flags.subcommand(), text("id"), text("span")) {
        (Some(("ls", flags)), None, _) => {
            show(&client.search_traces(&search(flags)).await?, flags, |it| {
                list(it)
            })
        }
        (Some(_), None, _) => {
            let key = ingest_key(app).value().await?;
            Ok(format!("{KEY_HEADER}={}", String::from_utf8_lossy(&key)))
        }
        (None, Some(id), Some(span)) => show(&client.span(id, span).await?, flags, details),
        (None, Some(id), None) => show(&client.trace(id).await?, flags, waterfall),
        _ => Err(invalid("expected the id of a trace, `ls` or `key`")),
    }
}

fn show<T: Serialize>(found: &T, flags: &ArgMatches, text: fn(&T) -> String) -> Result<String> {
    match flags.get_flag("json") {
        true => serde_json::to_string(found).map_err(Error::internal),
        false => Ok(text(found)),
    }
}

fn search(flags: &ArgMatches) -> Search {
    let text = |name| flags.get_one::<String>(name).cloned().unwrap_or_default();
    let time = |name| flags.get_one::<Duration>(name).copied();
    let moment = |name| parse_time(&text(name), now_ms()).ok();
    let period = catena_text::duration(&text("since")).ok();
    Search {
        service: text("service"),
        version: text("service-version"),
        name: text("name"),
        status: match &*text("status").to_ascii_lowercase() {
            "ok" => Some(Status::Ok),
            "error" => Some(Status::Error),
            _ => None,
        },
        min_duration: time("min-duration"),
        max_duration: time("max-duration"),
        attributes: flags
            .get_many("attribute")
            .unwrap_or_default()
            .cloned()
            .collect(),
        period,
        since_ms: moment("since").filter(|_| period.is_none()),
        until_ms: moment("until"),
        sort: Sort::of(&text("sort").to_ascii_lowercase()).unwrap_or_default(),
        after: text("after"),
        after_key: None,
        id: String::new(),
        limit: flags.get_one::<u64>("limit").map(|limit| *limit as usize),
    }
}

fn list(traces: &[TraceSummary]) -> String {
    if traces.is_empty() {
        return "no trace matches".to_owned();
    }

    let mut rows = vec![
        [
            "TRACE", "AGE", "DURATION", "SPANS", "ERRORS", "SERVICE", "NAME", "STATUS", "URL",
        ]
        .map(str::to_owned),
    ];

    rows.extend(traces.iter().map(|trace| {
        [
            trace.id.clone(),
            age(trace.start_us),
            time(trace.duration_us),
            trace.spans.to_string(),
            trace.errors.to_string(),
            trace.service.clone(),
            trace.name.clone(),
            trace
                .status
                .map(|status| status.to_string())
                .unwrap_or_default(),
            format!("{}{}", trace.host, trace.path),
        ]
    }));
    table(&rows)
}

fn waterfall(trace: &Trace) -> String {
    let failed = trace.rows.iter().filter(|row| row.error.is_some()).count();
    let (id, spans) = (&trace.id, trace.rows.len());
    let (age, duration) = (age(trace.start_us), time(trace.duration_us));
    let mut text = format!("trace {id}, {age} ago: {duration}, spans: {spans}, failed: {failed}");
    if trace.dropped > 0 {
        text += &format!(
            ", dropped because the trace is too large: {}",
            trace.dropped
        );
    }

    let mut rows = vec![
        [
            "SPAN", "SERVICE", "NAME", "START", "DURATION", "SELF", "", "NOTES",
        ]
        .map(str::to_owned),
    ];

    rows.extend(trace.rows.iter().map(|row| {
        [
            row.id.clone(),
            row.service.clone(),
            indented_name(row),
            time(row.offset_us),
            time(row.duration_us),
            time(row.self_us),
            bar(row, trace.duration_us),
            notes(row),
        ]
    }));
    if trace.logs_omitted > 0 {
        text += &format!(", log lines left out: {}", trace.logs_omitted);
    }
    if trace.is_unsampled {
        text += "\nnot sampled: only requests and calls to services that have failed or were slow are recorded";
    }

    let table = table(&rows);
    let mut logs = [&[][..]]
        .into_iter()
        .chain(trace.rows.iter().map(|row| &*row.logs));
    for line in table.lines() {
        text.extend(["\n", line]);
        text.extend(logs.next().unwrap_or_default().iter().map(log_line));
    }

    if !trace.logs.is_empty() {
        text += "\nlog lines without a span:";
        text.extend(trace.logs.iter().map(log_line));
    }
    text + "\n"
}

/// A log line, with a line break before it.
fn log_line(line: &LogLine) -> String {
    let (offset, level) = (time(line.offset_us), line.level.to_uppercase());
    let mut text = format!("  log {offset} {} {level} {}", line.service, line.message);
    text.extend(
        line.attributes
            .iter()
            .map(|(key, value)| format!(" {key}={value}")),
    );
    format!("\n{}", catena_text::printable(&text))
}

fn indented_name(row: &Row) -> String {
    let mut name = " ".repeat(row.depth.min(INDENT_MAX) as usize);
    if row.depth > INDENT_MAX {
        name += &format!("({}) ", row.depth);
    }
    match row.name.char_indices().nth(NAME_CHARS_MAX) {
        Some((end, _)) => name + &row.name[..end] + "…",
        None => name + &row.name,
    }
}

fn bar(row: &Row, total_us: i64) -> String {
    let column = |time_us: i64| time_us.saturating_mul(BAR_WIDTH) / total_us.max(1);
    let start = column(row.offset_us).clamp(0, BAR_WIDTH - 1);
    let end = column(row.offset_us + row.duration_us).clamp(start + 1, BAR_WIDTH);
    let part = |text: &str, count: i64| text.repeat(count as usize);
    let mark = if row.error.is_some() { "!" } else { "=" };
    format!(
        "|{}{}{}|",
        part(" ", start),
        part(mark, end - start),
        part(" ", BAR_WIDTH - end)
    )
}

fn notes(row: &Row) -> String {
    let notes = [
        row.error
            .as_ref()
            .map(|reason| format!("ERROR {reason}").trim_end().to_owned()),
        row.is_orphan.then(|| "parent missing".to_owned()),
        (row.clock_us != 0).then(|| {
            let direction = if row.clock_us > 0 { "behind" } else { "ahead" };
            format!("clock {} {direction}", time(row.clock_us.abs()))
        }),
        (!row.events.is_empty()).then(|| format!("[{}]", row.events)),
    ];
    Vec::from_iter(notes.into_iter().flatten()).join(" ")
}

fn details(span: &SpanDetails) -> String {
    let (kind, duration) = (span.kind.as_str(), time(span.duration_us));
    let mut lines = vec![format!(
        "{} {}: {kind}, {duration}",
        span.service, span.name
    )];
    lines.extend(span.error.iter().map(|reason| format!("ERROR {reason}")));

    let mut section = |title: String, attributes: &Attributes| {
        lines.push(title);
        lines.extend(
            attributes
                .iter()
                .map(|(key, value)| format!("  {key}={value}")),
        );
    };

    section("attributes".to_owned(), &span.attributes);
    for event in &span.events {
        section(
            format!("event after {}: {}", time(event.offset_us), event.name),
            &event.attributes,
        );
    }

    for link in &span.links {
        section(
            format!("link to trace {}, span {}", link.trace, link.span),
            &link.attributes,
        );
    }

    section("resource".to_owned(), &span.resource);
    let lines = lines.iter().map(|line| catena_text::printable(line));
    Vec::from_iter(lines).join("\n")
}

fn time(micros: i64) -> String {
    match micros as f64 / 1000.0 {
        millis @ ..100.0 => format!("{millis:.2}ms"),
        millis @ ..10_000.0 => format!("{millis:.0}ms"),
        millis => format!("{:.1}s", millis / 1000.0),
    }
}

fn age(start_us: i64) -> String {
    match (now_ms() / 1000 - start_us / 1_000_000).max(0) {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ ..7200 => format!("{}m", seconds / 60),
        seconds => format!("{}h", seconds / 3600),
    }
}
