//! [`Query`]: a search for traces as SQL.

use std::time::Duration;

use catena_data::{Value, values};
use percent_encoding::{CONTROLS, utf8_percent_encode};

use super::{Search, Sort, Status, attributes, batch::NAME_BYTES_MAX};

/// The attribute of a resource that has the version of its service.
pub(super) const VERSION: &str = "service.version";

/// The attributes with the path of a request. OpenTelemetry has renamed it, and agents send both forms.
pub(super) const PATHS: [&str; 2] = ["url.path", "http.target"];

/// OTLP's number for the span of a call.
const CLIENT: u8 = 3;

const SPANS_OF_TRACE: &str = "SELECT 1 FROM spans s WHERE s.trace = t.number";

/// Whether the value that begins with the first parameter contains the second. Agents record headers as arrays.
const IN_ARRAY: &str = "(SELECT instr(substr(rest, 1, instr(rest, x'ff')), element)
    FROM (SELECT substr(s.attributes, NULLIF(instr(s.attributes, ?), 0) + 1) AS rest, ? AS element))";

/// SQL that begins with ` AND`, and its parameters.
#[derive(Default)]
struct Conditions(String, Vec<Value>);

impl Conditions {
    fn add(&mut self, sql: &str, values: Vec<Value>) {
        self.0 += " AND ";
        self.0 += sql;
        self.1.extend(values);
    }
}

/// A search as SQL. `t` is a row of `traces`.
pub(super) struct Query {
    sort: Sort,
    of_trace: Conditions,
    /// The conditions that read the spans of `t`.
    of_spans: Conditions,
}

impl Query {
    pub(super) fn new(search: &Search, now_ms: i64) -> Self {
        let micros = |time: Duration| i64::try_from(time.as_micros()).unwrap_or(i64::MAX);
        let (mut of_trace, mut of_spans) = (Conditions::default(), Conditions::default());
        if let Some(period) = search.period {
            // All spans of a trace can be from a machine whose clock is behind.
            let since_us = now_ms * 1000 - micros(period);
            of_trace.add(
                "(t.start_us >= ? OR t.received_ms BETWEEN ? AND ?)",
                values![since_us, since_us / 1000, now_ms],
            );
        }

        if let Some(since_ms) = search.since_ms {
            of_trace.add("t.start_us >= ?", values![since_ms.saturating_mul(1000)]);
        }
        if let Some(until_ms) = search.until_ms {
            of_trace.add("t.start_us < ?", values![until_ms.saturating_mul(1000)]);
        }

        match search.status {
            Some(Status::Ok) => of_trace.add("t.errors = 0", values![]),
            Some(Status::Error) => of_trace.add("t.errors > 0", values![]),
            None => {}
        }

        let range = values![
            search.min_duration.map_or(0, micros),
            search.max_duration.map_or(i64::MAX, micros)
        ];

        if search.service.is_empty() && search.version.is_empty() && search.name.is_empty() {
            of_trace.add("t.end_us - t.start_us BETWEEN ? AND ?", range);
        } else {
            let (sql, values) = has_span(search, range);
            of_spans.add(&sql, values);
        }

        for (key, value) in &search.attributes {
            let has = format!(
                "instr(s.attributes, ?) AND (instr(s.attributes, ?) OR {IN_ARRAY}) OR instr(s.events, ?)
                    OR s.resource IN (SELECT id FROM resources WHERE instr(attributes, ?))"
            );

            let (pair, key) = (
                attributes::pattern(key, value),
                attributes::key_pattern(key),
            );
            let (array, element) = (
                [&key[..], b"["].concat(),
                serde_json::Value::from(&**value).to_string(),
            );

            of_spans.add(
                &format!("EXISTS ({SPANS_OF_TRACE} AND ({has}))"),
                values![
                    key,
                    &pair[..],
                    array,
                    element.into_bytes(),
                    &pair[..],
                    &pair[..]
                ],
            );
        }

        Self {
            sort: search.sort,
            of_trace,
            of_spans,
        }
    }

    pub(super) fn reads_spans(&self) -> bool {
        !self.of_spans.0.is_empty()
    }

    /// The value by which traces are sorted. Their number decides between equal values.
    pub(super) fn key(&self) -> &'static str {
        match self.sort.is_by_duration() {
            true => "t.end_us - t.start_us",
            false => "t.start_us",
        }
    }

    pub(super) fn select(&mut self, id: [u8; 16]) {
        self.of_trace.add("t.id = ?", values![&id[..]]);
    }

    /// Leaves out a trace and all before it (keyset pagination).
    pub(super) fn begin_after(&mut self, key: i64, number: i64) {
        let beyond = if self.sort.is_descending() { "<" } else { ">" };
        let condition = format!("({}, t.number) {beyond} (?, ?)", self.key());
        self.of_trace.add(&condition, values![key, number]);
    }

    /// The statement from `FROM` on, and its parameters. `root` is the first span of `t`, and `r` its
    /// resource. With `candidates`, it reads the spans of only so many traces.
    pub(super) fn sql(&self, candidates: Option<i64>, limit: usize) -> (String, Vec<Value>) {
        let (key, of_trace, of_spans) = (self.key(), &self.of_trace.0, &self.of_spans.0);
        let direction = if self.sort.is_descending() {
            "DESC"
        } else {
            "ASC"
        };

        let order = format!("ORDER BY {key} {direction}, t.number {direction}");
        let source = match candidates {
            Some(count) => format!(
                "(SELECT * FROM traces t WHERE 1{of_trace} {order} LIMIT {count}) t WHERE 1"
            ),
            None => format!("traces t WHERE 1{of_trace}"),
        };
        let from = format!("FROM (SELECT * FROM {source}{of_spans} {order} LIMIT ?) t
            CROSS JOIN spans root ON root.trace = t.number AND (root.start_us, root.id) =
                (SELECT start_us, id FROM spans WHERE trace = t.number ORDER BY parent IS NOT NULL, start_us LIMIT 1)
            LEFT JOIN resources r ON r.id = root.resource {order}");

        let values = [
            &self.of_trace.1[..],
            &self.of_spans.1,
            &[(limit as i64).into()],
        ]
        .concat();
        (from, values)
    }
}

/// The condition that `t` has a span with the service, the version, the name, the status and a duration in the
/// range. In place of the name, a request of the trace can have it as its path.
fn has_span(search: &Search, range: Vec<Value>) -> (String, Vec<Value>) {
    let mut span = Conditions::default();
    if !search.service.is_empty() || !search.version.is_empty() {
        let (sql, values) = of_service(&search.service, &search.version);
        span.add(&sql, values);
    }
    if search.status == Some(Status::Error) {
        span.add("s.error IS NOT NULL", values![]);
    }
    // The trace of a stream ends at its first byte.
    span.add(
        "MIN(s.duration_us, t.end_us - t.start_us) BETWEEN ? AND ?",
        range,
    );

    let Conditions(others, mut values) = span;
    let name = &search.name;
    if name.is_empty() {
        return (format!("EXISTS ({SPANS_OF_TRACE}{others})"), values);
    }
    if let Some(words) = name.strip_prefix('"').and_then(|it| it.strip_suffix('"')) {
        let (has_words, part) = contains("' ' || s.name || ' '", &format!(" {words} "));
        values.extend(part);
        return (
            format!("EXISTS ({SPANS_OF_TRACE}{others} AND {has_words})"),
            values,
        );
    }

    let (has_name, part) = contains("s.name", name);
    let (has_path, path) = has_path(name);
    let sql = format!(
        "(EXISTS ({SPANS_OF_TRACE}{others} AND {has_name})
            OR EXISTS ({SPANS_OF_TRACE} AND {has_path}) AND EXISTS ({SPANS_OF_TRACE}{others}))"
    );
    (sql, [values.clone(), part, path, values].concat())
}

/// The condition that the span `s` is a request as the list shows it, such as `GET example.com/shop/7`.
fn has_path(text: &str) -> (String, Vec<Value>) {
    let (start, path) = text.split_at(text.find('/').unwrap_or(0));
    let method = start.rsplit_once(' ').map_or("", |(method, _host)| method);
    let path = utf8_percent_encode(path, CONTROLS).to_string();

    let in_attribute =
        "(SELECT instr(lower(CAST(substr(rest, 1, instr(rest, x'ff') - 1) AS TEXT)), lower(?))
        FROM (SELECT substr(s.attributes, NULLIF(instr(s.attributes, ?), 0) + ?) AS rest))";
    let mut values = values![method];
    for key in PATHS.map(attributes::key_pattern) {
        values.extend(values![&path, &key[..], key.len() as i64]);
    }
    let any = [in_attribute; PATHS.len()].join(" OR ");
    (
        format!("instr(lower(s.name), lower(?)) AND ({any})"),
        values,
    )
}

/// The condition that the span `s` is of a service and a version, or is a call to them. An empty text means any.
pub(super) fn of_service(service: &str, version: &str) -> (String, Vec<Value>) {
    let mut own = Conditions::default();
    let mut call = Conditions::default();
    if !service.is_empty() {
        own.add("service = ?", values![service]);
        call.add(
            "instr(s.attributes, ?)",
            values![attributes::pattern("peer.service", service)],
        );
    }
    if !version.is_empty() {
        own.add(
            "instr(attributes, ?)",
            values![attributes::pattern(VERSION, version)],
        );
        call.add(
            "instr(s.attributes, ?)",
            values![attributes::pattern("catena.version", version)],
        );
    }
    let sql = format!(
        "(s.resource IN (SELECT id FROM resources WHERE 1{}) OR s.kind = {CLIENT}{})",
        own.0, call.0
    );
    (sql, [own.1, call.1].concat())
}

/// The condition that a text has a part, in any letter case.
fn contains(text: &str, part: &str) -> (String, Vec<Value>) {
    if part.is_ascii() {
        (format!("instr(lower({text}), lower(?))"), values![part])
    } else {
        (format!("{text} GLOB ?"), values![in_any_case(part)])
    }
}

/// A pattern for `GLOB`, because SQLite's `lower` knows only ASCII.
fn in_any_case(part: &str) -> String {
    let class = |c: char| match c.is_alphabetic() || "*?[".contains(c) {
        true => format!("[{c}{}{}]", c.to_lowercase(), c.to_uppercase()),
        false => c.to_string(),
    };
    format!(
        "*{}*",
        String::from_iter(part.chars().take(NAME_BYTES_MAX + 2).map(class))
    )
}
