//! Traces as the collector returns them. Ids are hexadecimal, and times are in microseconds.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

/// The most traces in the result of a search.
pub const RESULTS_MAX: usize = 1000;

/// A search. A trace matches if one span meets all conditions but `attributes`, and each attribute
/// is on any of its spans. Empty texts are no conditions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Search {
    /// The name of the span's service, or of the service that it calls.
    pub service: String,
    /// The version of that service.
    pub version: String,
    /// A part of the span's name or of its request's path, in any letter case. In double quotes, it
    /// matches only whole words of the name.
    pub name: String,
    /// Whether the span has failed. `Ok` finds traces without a failed span.
    pub status: Option<Status>,
    /// The shortest duration of the span; of the trace, without `service`, `version` and `name`.
    pub min_duration: Option<Duration>,
    /// The longest duration, likewise.
    pub max_duration: Option<Duration>,
    /// Keys and values of attributes of a span or its resource.
    pub attributes: Vec<(String, String)>,
    /// The trace has begun or arrived within this time before now.
    pub period: Option<Duration>,
    /// The trace has begun at this time or later, in milliseconds since 1970.
    pub since_ms: Option<i64>,
    /// The trace has begun before this time.
    pub until_ms: Option<i64>,
    /// The order of the results.
    pub sort: Sort,
    /// The id of the last trace of the previous page. New traces do not shift the pages.
    pub after: String,
    /// The start or the duration of that trace, for the collectors that lack it.
    pub after_key: Option<i64>,
    /// The id of the only trace that can match.
    pub id: String,
    /// The most results, up to [`RESULTS_MAX`]. Default: 20.
    pub limit: Option<usize>,
}

/// The order of traces, by the start or the duration of the whole trace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Sort {
    /// The latest start first.
    #[default]
    Newest,
    /// The earliest start first.
    Oldest,
    /// The longest duration first.
    Slowest,
    /// The shortest duration first.
    Fastest,
}

impl Sort {
    pub(super) fn is_descending(self) -> bool {
        matches!(self, Self::Newest | Self::Slowest)
    }

    /// The value by which a trace is sorted.
    pub(super) fn key(self, trace: &TraceSummary) -> i64 {
        match self.is_by_duration() {
            true => trace.duration_us,
            false => trace.start_us,
        }
    }

    /// The order with this name in lower case.
    pub fn of(name: &str) -> Option<Self> {
        serde_json::from_value(name.into()).ok()
    }

    /// The opposite order.
    #[must_use]
    pub fn reversed(self) -> Self {
        match self {
            Self::Newest => Self::Oldest,
            Self::Oldest => Self::Newest,
            Self::Slowest => Self::Fastest,
            Self::Fastest => Self::Slowest,
        }
    }

    /// Whether it is by duration. Such a search reads all traces of its time range.
    pub fn is_by_duration(self) -> bool {
        matches!(self, Self::Slowest | Self::Fastest)
    }
}

/// The outcome that a search asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// No span has failed.
    Ok,
    /// A span has failed.
    Error,
}

/// A trace in the result of a search.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct TraceSummary {
    /// The id, with 32 digits.
    pub id: String,
    /// The service of the root span, or of the earliest span if the root is missing.
    pub service: String,
    /// The name of that span.
    pub name: String,
    /// When the earliest span has begun, since 1970.
    pub start_us: i64,
    /// The time until the end of the last span; for a stream, until its first byte.
    pub duration_us: i64,
    /// The number of spans.
    pub spans: u64,
    /// The number of failed spans.
    pub errors: u64,
    /// The host of the request in the root span; empty if the span has none.
    #[serde(default)]
    pub host: String,
    /// Its path; empty if the span has none.
    #[serde(default)]
    pub path: String,
    /// The HTTP status of its response.
    #[serde(default)]
    pub status: Option<u16>,
}

/// A trace, as a waterfall.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Trace {
    /// The id, with 32 digits.
    pub id: String,
    /// When the earliest span has begun, since 1970.
    pub start_us: i64,
    /// The time until the end of the last span.
    pub duration_us: i64,
    /// The spans in tree order: each is followed by its descendants, the earliest child first.
    pub rows: Vec<Row>,
    /// The number of spans that were refused, because the trace had too many.
    pub dropped: u64,
    /// The log lines whose spans are missing.
    #[serde(default)]
    pub logs: Vec<LogLine>,
    /// The number of log lines that are left out, because the trace has too many.
    #[serde(default)]
    pub logs_omitted: u64,
    /// Whether it was not sampled, and so has only the requests and calls that have failed or were slow.
    #[serde(default)]
    pub is_unsampled: bool,
}

/// A span in a waterfall.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// The id of the span, with 16 digits.
    pub id: String,
    /// The number of its ancestors.
    pub depth: u32,
    /// The name of its service.
    pub service: String,
    /// Its name.
    pub name: String,
    /// Its role.
    pub kind: SpanKind,
    /// The time from the start of the trace to its start. Never negative.
    pub offset_us: i64,
    /// Its duration. Never negative.
    pub duration_us: i64,
    /// The part of its duration in which none of its children ran.
    pub self_us: i64,
    /// The reason if it has failed, which can be empty.
    pub error: Option<String>,
    /// The names of its first events, separated by `, `. Empty without events.
    pub events: String,
    /// Whether its parent is missing, for example after a crash. Its depth is then 0.
    pub is_orphan: bool,
    /// The time that was added to the times of its process, whose clock is behind; negative if it is ahead.
    #[serde(default)]
    pub clock_us: i64,
    /// Its log lines, the earliest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<LogLine>,
}

/// A log line of a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// The name of its service.
    pub service: String,
    /// The time since the start of the trace.
    pub offset_us: i64,
    /// `trace`, `debug`, `info`, `warn`, `error`, `fatal`, or empty.
    pub level: String,
    /// The message.
    pub message: String,
    /// The other fields.
    pub attributes: Attributes,
}

/// The role of a span.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SpanKind {
    /// Work within a service.
    #[default]
    Internal,
    /// A request that is handled.
    Server,
    /// A call to a service, a database or a cache.
    Client,
    /// A message that is published.
    Producer,
    /// A message that is handled.
    Consumer,
}

impl SpanKind {
    /// The name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Internal => "internal",
            Self::Server => "server",
            Self::Client => "client",
            Self::Producer => "producer",
            Self::Consumer => "consumer",
        }
    }

    /// The kind with this number in OTLP.
    pub(super) fn of(number: i64) -> Self {
        match number {
            2 => Self::Server,
            3 => Self::Client,
            4 => Self::Producer,
            5 => Self::Consumer,
            _ => Self::Internal,
        }
    }
}

/// Attributes, with their values as text. Lists and maps are JSON.
pub type Attributes = BTreeMap<String, String>;

/// All that is known about a span.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SpanDetails {
    /// The id of the span.
    pub id: String,
    /// The id of its parent.
    pub parent: Option<String>,
    /// The name of its service.
    pub service: String,
    /// Its name.
    pub name: String,
    /// Its role.
    pub kind: SpanKind,
    /// When it has begun, since 1970.
    pub start_us: i64,
    /// Its duration.
    pub duration_us: i64,
    /// The reason if it has failed, which can be empty.
    pub error: Option<String>,
    /// Its attributes.
    pub attributes: Attributes,
    /// Its events, in the order of their recording.
    pub events: Vec<Event>,
    /// The spans that it refers to.
    pub links: Vec<Link>,
    /// The attributes of its process.
    pub resource: Attributes,
}

/// Something that has happened during a span.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Event {
    /// The name.
    pub name: String,
    /// The time since the start of the span.
    pub offset_us: i64,
    /// The attributes.
    pub attributes: Attributes,
}

/// A reference to another span.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Link {
    /// The id of its trace.
    pub trace: String,
    /// The id of the span.
    pub span: String,
    /// The attributes of the link.
    pub attributes: Attributes,
}
