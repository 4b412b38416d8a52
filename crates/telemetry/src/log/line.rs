//! Formats an event as a line of text.

use std::{cell::Cell, fmt::Write, time::Duration};

use catena_util::shorten;
use chrono::{Datelike, NaiveDate};
use serde_json::Value;
use tracing::{
    Event, Level, Metadata,
    field::{Field, Visit},
};

use crate::trace::{LogLine, Span, TEXT_BYTES_MAX, attribute};

/// The fields that the span of a line has too.
const SPAN_FIELDS: [&str; 4] = ["trace_id", "span_id", "parent_id", "service"];

/// An event, split into its parts.
pub(super) struct Line<'a> {
    metadata: &'a Metadata<'static>,
    since_epoch: Duration,
    message: &'a str,
    fields: Fields,
}

/// The fields of an event, without the message.
#[derive(Default)]
struct Fields(Vec<(&'static str, Value)>);

impl<'a> Line<'a> {
    pub(super) fn new(event: &'a Event<'_>, since_epoch: Duration, message: &'a str) -> Self {
        let mut fields = Fields::default();
        event.record(&mut fields);
        if let Some(span) = Span::current() {
            fields.add_span(&span);
        }
        Self {
            metadata: event.metadata(),
            since_epoch,
            message,
            fields,
        }
    }

    /// Adds the line to the trace of the current span, if that span goes to the built-in collector.
    pub(super) fn record(&self) {
        let Some(span) = Span::current() else { return };
        let Some(recorder) = span.collected_by() else {
            return;
        };

        let field = |(name, value): &(&str, Value)| {
            let text = value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned);
            attribute(&name.replace('_', "-"), text.as_str().into())
        };

        let fields = self.fields.0.iter();
        let fields = fields.filter(|(name, _)| !SPAN_FIELDS.contains(name));
        recorder.add_log(LogLine {
            origin: span.tracer().origin().clone(),
            trace: span.context().trace,
            span: span.context().span,
            time: self.since_epoch,
            level: self.level(),
            message: shorten(self.message, TEXT_BYTES_MAX).into_owned(),
            fields: fields.map(field).collect(),
        });
    }

    pub(super) fn to_json(&self) -> String {
        let mut out = format!(
            r#"{{"level":"{}","ts":"{}","caller":{},"msg":{}"#,
            self.level_name(),
            timestamp(self.since_epoch),
            Value::from(caller(self.metadata)),
            Value::from(self.message),
        );
        for (name, value) in &self.fields.0 {
            push_field(&mut out, ",", name, value);
        }
        out.push_str("}\n");
        out
    }

    pub(super) fn to_console(&self) -> String {
        let mut out = format!(
            "{}\t{}\t{}\t{}",
            timestamp(self.since_epoch),
            self.level_name(),
            caller(self.metadata),
            self.message,
        );

        let mut before = "\t{";
        for (name, value) in &self.fields.0 {
            push_field(&mut out, before, name, value);
            before = ", ";
        }

        out.push_str(if self.fields.0.is_empty() {
            "\n"
        } else {
            "}\n"
        });
        out
    }

    /// The level of the line. An error of a library is a warning.
    pub(super) fn level(&self) -> Level {
        match *self.metadata.level() {
            Level::ERROR if is_library(self.metadata) => Level::WARN,
            level => level,
        }
    }

    fn level_name(&self) -> &'static str {
        match self.level() {
            Level::ERROR => "error",
            Level::WARN => "warn",
            Level::INFO => "info",
            // zap has no level below debug.
            Level::DEBUG | Level::TRACE => "debug",
        }
    }
}

/// Whether an event comes from a library, and not from Catena or from the program that uses it.
///
/// Cargo compiles the crates of a program with relative paths, and those of libraries with absolute
/// ones.
pub(crate) fn is_library(metadata: &Metadata<'_>) -> bool {
    let target = metadata.target();
    let is_program = metadata.module_path() == Some(target)
        && metadata.file().is_some_and(|file| !file.starts_with('/'));
    !target.starts_with("catena") && !is_program
}

/// The source of an event in etcd's form: the directory of the crate, and the file.
pub(super) fn caller(metadata: &Metadata<'_>) -> String {
    let path = metadata.file().unwrap_or_default();
    let line = metadata.line().unwrap_or_default();
    format!("{}:{line}", short_path(path, metadata.target()))
}

/// Shortens the path of a source file to the directory of its crate, and the file. If the path has
/// no such directory, the name of the crate in `target` replaces it.
fn short_path(path: &str, target: &str) -> String {
    let file = path.rsplit('/').next().unwrap_or_default();
    // Cargo stores libraries below another directory `src`.
    let owner = match path.rsplit_once("/src/") {
        Some((root, _)) => root.rsplit('/').next(),
        None => target.split("::").next(),
    };
    let owner = owner.unwrap_or_default();
    format!("{owner}/{file}")
}

/// Writes the message of an event, without its fields, to `out`.
pub(super) fn write_message(event: &Event<'_>, out: &mut impl Write) {
    event.record(&mut MessageWriter(out));
}

struct MessageWriter<'a, W>(&'a mut W);

impl<W: Write> Visit for MessageWriter<'_, W> {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        if field.name() == "message" {
            write!(self.0, "{value:?}").expect("writing to memory does not fail");
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.0
                .write_str(value)
                .expect("writing to memory does not fail");
        }
    }
}

fn push_field(out: &mut String, before: &str, name: &str, value: &Value) {
    let name = Value::from(name.replace('_', "-"));
    write!(out, "{before}{name}:{value}").expect("writing to memory does not fail");
}

impl Fields {
    /// Adds the trace and the service, unless the event has such fields itself.
    fn add_span(&mut self, span: &Span) {
        let trace = Some(span.context().trace).filter(|id| *id != 0);
        let trace = trace.map(|id| format!("{id:032x}")).unwrap_or_default();
        let service = span.tracer().origin().service();
        for (name, text) in [("trace_id", &*trace), ("service", service)] {
            if !text.is_empty() && self.0.iter().all(|(own, _)| *own != name) {
                self.0.push((name, text.into()));
            }
        }
    }

    fn push(&mut self, field: &Field, value: Value) {
        if field.name() != "message" {
            self.0.push((field.name(), value));
        }
    }
}

impl Visit for Fields {
    /// A list of strings becomes an array, as in etcd.
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.push(field, debug_value(value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.push(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.push(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.push(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.push(field, value.into());
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.push(field, value.into());
    }

    fn record_error(&mut self, field: &Field, value: &(dyn std::error::Error + 'static)) {
        self.push(field, value.to_string().into());
    }
}

/// Converts a value that was logged in its debug format. A list of strings or numbers becomes a
/// JSON array, unless a string contains control characters.
fn debug_value(value: &dyn std::fmt::Debug) -> Value {
    let text = format!("{value:?}");
    match text.starts_with('[').then(|| serde_json::from_str(&text)) {
        Some(Ok(list)) => list,
        Some(Err(_)) | None => text.into(),
    }
}

/// Formats a time as RFC 3339, in UTC with six decimals. The format ends with the year 9999, and
/// later times become its last second.
pub fn timestamp(since_epoch: Duration) -> String {
    const END_OF_9999: u64 = 253_402_300_799;

    let secs = since_epoch.as_secs().min(END_OF_9999);
    let (year, month, day) = date((secs / 86_400) as i32);
    let time = (secs % 86_400) as u32;

    // Every log line and audit record has a timestamp, so this avoids the cost of `format!`.
    let mut text = b"0000-00-00T00:00:00.000000Z".to_vec();
    for (digits, mut number) in [
        (0..4, year),
        (5..7, month),
        (8..10, day),
        (11..13, time / 3600),
        (14..16, time / 60 % 60),
        (17..19, time % 60),
        (20..26, since_epoch.subsec_micros()),
    ] {
        for digit in text[digits].iter_mut().rev() {
            *digit += (number % 10) as u8;
            number /= 10;
        }
    }
    String::from_utf8(text).expect("digits are ASCII")
}

/// A year, a month and a day.
type Date = (u32, u32, u32);

/// Converts a day, counted from 1970-01-01, to its date. Each thread caches its last result.
fn date(days: i32) -> Date {
    thread_local! {
        static LAST: Cell<(i32, Date)> = const { Cell::new((0, (1970, 1, 1))) };
    }
    if LAST.get().0 != days {
        let date = NaiveDate::from_epoch_days(days).unwrap_or_default();
        LAST.set((
            days,
            (date.year().cast_unsigned(), date.month(), date.day()),
        ));
    }
    LAST.get().1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_paths_name_the_crate() {
        let registry = "/home/x/.cargo/registry/src/index.crates.io-123";
        let library = format!("{registry}/openraft-0.10.0/src/engine/tick.rs");
        for (path, expected) in [
            (library.as_str(), "openraft-0.10.0/tick.rs"),
            ("crates/telemetry/src/log/line.rs", "telemetry/line.rs"),
        ] {
            assert_eq!(short_path(path, "shop::orders"), expected);
        }
    }

    #[test]
    fn timestamps_are_utc_with_six_decimals() {
        let at = |secs, micros| timestamp(Duration::new(secs, micros * 1000_u32));
        assert_eq!(at(0, 0), "1970-01-01T00:00:00.000000Z");
        assert_eq!(at(951_782_400, 5), "2000-02-29T00:00:00.000005Z");
        assert_eq!(at(951_868_799, 0), "2000-02-29T23:59:59.000000Z");
        assert_eq!(at(1_767_366_245, 123_456), "2026-01-02T15:04:05.123456Z");
        assert_eq!(at(4_107_542_399, 0), "2100-02-28T23:59:59.000000Z");
        assert_eq!(at(4_107_542_400, 0), "2100-03-01T00:00:00.000000Z");
        assert_eq!(at(u64::MAX, 0), "9999-12-31T23:59:59.000000Z");
    }
}
