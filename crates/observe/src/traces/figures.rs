//! Derives the figures of services in other languages from their spans.
//!
//! An edge between two services needs two spans: that of the caller, and the one below it. They come
//! from different processes in any order, so each waits for the other.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use catena_data::QUEUE;
use catena_exporter::{Figures, Kind, Series, SeriesKey};
use catena_telemetry::trace::{latency_bucket, otlp::trace::v1::Span};
use catena_util::secrets::attributes::without_secrets;

use super::{
    SpanKind,
    attributes::{cut, find},
    batch::{Head, NAME_BYTES_MAX, Resource},
};

/// How long a span waits. SDKs send their spans every 5 seconds.
const WAIT_MS: i64 = 30_000;

/// The most calls that wait. Beyond it, the oldest stop waiting earlier.
const WAITING_MAX: usize = 50_000;

/// The most spans that wait for one caller, such as the consumers of a message.
const CALLEES_MAX: usize = 8;

/// Spans that have ended this long ago are from a backlog, and say nothing about the present.
const LATE_MS: i64 = 300_000;

/// The most routes and topics of a service, and the most services. Further names count as
/// [`OTHER`], so that a service with ids in its names does not displace the figures of all others.
const NAMES_MAX: usize = 200;
const SERVICES_MAX: usize = 1000;
const OTHER: &str = "(other)";

/// After this time, other names get the places of those that are no longer used.
const NAMES_KEPT_MS: i64 = 3_600_000;

/// The most requests that are remembered, to recognise those that a sender repeats.
const REQUESTS_MAX: usize = 4096;

const CACHES: [&str; 3] = ["redis", "valkey", "memcached"];

/// A span that counts for a series or an edge.
pub(super) struct Observation {
    resource: Arc<Resource>,
    head: Head,
    kind: Kind,
    peer: String,
    detail: String,
}

impl Observation {
    pub(super) fn of(resource: &Arc<Resource>, head: Head, span: &Span) -> Option<Self> {
        let find = |keys| find(&span.attributes, keys).map(|it| cut(it, NAME_BYTES_MAX));
        let name = without_secrets(&span.name);
        let name = cut(&name, NAME_BYTES_MAX);
        let topic = || find(&["messaging.destination.name"]).unwrap_or(name);
        let (kind, peer, detail) = match SpanKind::of(span.kind.into()) {
            SpanKind::Internal => return None,
            SpanKind::Server => (Kind::Request, String::new(), name),
            SpanKind::Consumer => (Kind::Consume, String::new(), topic()),
            SpanKind::Producer => (Kind::Publish, QUEUE.to_owned(), topic()),
            SpanKind::Client => match find(&["db.system.name", "db.system"]) {
                Some(_) if resource.is_own => return None,
                Some(system) if CACHES.contains(&system) => (
                    Kind::Cache,
                    store_name(system, find(&["server.address"])),
                    "",
                ),
                Some(system) => {
                    let database = find(&["db.namespace", "db.name", "server.address"]);
                    (Kind::Database, store_name(system, database), "")
                }
                None if find(&["messaging.system"]).is_some() => {
                    (Kind::Publish, QUEUE.to_owned(), topic())
                }
                None => (
                    Kind::Call,
                    find(&["peer.service"]).unwrap_or("").to_owned(),
                    "",
                ),
            },
        };
        Some(Self {
            resource: resource.clone(),
            head,
            kind,
            peer,
            detail: detail.to_owned(),
        })
    }

    /// Counts the span in a series of its instance.
    fn series(&self, kind: Kind, peer: &str, detail: &str) -> Series {
        let key = SeriesKey {
            service: self.resource.service.clone(),
            instance: self.resource.instance.clone(),
            kind,
            peer: peer.to_owned(),
            detail: detail.to_owned(),
        };
        (key, one(self.head.duration_us, self.head.has_failed))
    }
}

fn store_name(system: &str, name: Option<&str>) -> String {
    name.map_or_else(|| system.to_owned(), |name| format!("{system}:{name}"))
}

fn one(latency_us: i64, has_failed: bool) -> Figures {
    let bucket = latency_bucket(Duration::from_micros(latency_us.max(0).cast_unsigned()));
    Figures {
        count: 1,
        errors: has_failed.into(),
        latencies: vec![(bucket as u8, 1)],
    }
}

/// The spans of one call or message.
#[derive(Default)]
struct Call {
    caller: Option<Observation>,
    callees: Vec<Observation>,
    is_matched: bool,
}

/// The recent calls, by the trace and the span of their callers.
#[derive(Default)]
pub(super) struct Calls {
    calls: HashMap<(u128, i64), Call>,
    arrivals: VecDeque<(i64, (u128, i64))>,
    /// The hashes of the ids in the last requests.
    requests: VecDeque<u64>,
    /// The routes and topics of each service, and the period in which they were seen.
    names: (HashMap<String, HashSet<String>>, i64),
}

impl Calls {
    /// Returns the figures of these spans, and of the calls that have stopped waiting.
    pub(super) fn count(&mut self, mut observations: Vec<Observation>, now_ms: i64) -> Vec<Series> {
        let mut series = Vec::new();
        observations
            .retain(|it| (it.head.start_us + it.head.duration_us) / 1000 > now_ms - LATE_MS);
        if self.is_repeated(&observations) {
            observations.clear();
        }
        for mut span in observations {
            if !span.resource.is_own && span.kind != Kind::Call {
                self.limit_names(&mut span, now_ms);
                series.push(span.series(span.kind, &span.peer, &span.detail));
            }
            self.pair(span, now_ms, &mut series);
        }
        while let Some(&(arrival_ms, key)) = self.arrivals.front()
            && (arrival_ms + WAIT_MS <= now_ms || self.arrivals.len() > WAITING_MAX)
        {
            self.arrivals.pop_front();
            let call = self.calls.remove(&key).filter(|call| !call.is_matched);
            // The callee was not reached, or records no spans.
            if let Some(caller) = call.and_then(|call| call.caller)
                && caller.kind == Kind::Call
                && !(caller.resource.is_own || caller.peer.is_empty())
            {
                series.push(caller.series(Kind::Call, &caller.peer, ""));
            }
        }
        series
    }

    fn is_repeated(&mut self, observations: &[Observation]) -> bool {
        let mut hasher = DefaultHasher::new();
        for span in observations {
            (span.head.trace, span.head.id, span.head.start_us).hash(&mut hasher);
        }
        let is_repeated = self.requests.contains(&hasher.finish());
        if !is_repeated {
            self.requests.truncate(REQUESTS_MAX - 1);
            self.requests.push_front(hasher.finish());
        }
        is_repeated
    }

    fn limit_names(&mut self, span: &mut Observation, now_ms: i64) {
        let (services, period) = &mut self.names;
        if std::mem::replace(period, now_ms / NAMES_KEPT_MS) != *period {
            services.clear();
        }
        if services.len() < SERVICES_MAX && !services.contains_key(&span.resource.service) {
            services.insert(span.resource.service.clone(), HashSet::new());
        }
        match services.get_mut(&span.resource.service) {
            Some(names) if names.contains(&span.detail) => {}
            Some(names) if names.len() < NAMES_MAX => drop(names.insert(span.detail.clone())),
            _ => OTHER.clone_into(&mut span.detail),
        }
    }

    fn pair(&mut self, span: Observation, now_ms: i64, series: &mut Vec<Series>) {
        let is_caller = matches!(span.kind, Kind::Call | Kind::Publish);
        let key = match (span.kind, span.head.parent) {
            _ if is_caller => (span.head.trace, span.head.id),
            (Kind::Request | Kind::Consume, Some(parent)) => (span.head.trace, parent),
            _ => return,
        };
        let call = self.calls.entry(key).or_insert_with(|| {
            self.arrivals.push_back((now_ms, key));
            Call::default()
        });
        if is_caller {
            call.caller = Some(span);
        } else if call.callees.len() < CALLEES_MAX {
            call.callees.push(span);
        }
        if let Some(caller) = &call.caller {
            for callee in call.callees.drain(..) {
                series.extend(edge(caller, &callee));
                call.is_matched = true;
            }
        }
    }
}

/// The edge between a span and the span below it, unless a report has it.
fn edge(caller: &Observation, callee: &Observation) -> Option<Series> {
    let (from, to) = (&caller.resource, &callee.resource);
    let is_reported = from.is_own && (to.is_own || caller.peer == to.service);
    match (caller.kind, callee.kind) {
        _ if is_reported || from.service == to.service => None,
        (Kind::Call, Kind::Request) => Some(caller.series(Kind::Call, &to.service, &to.instance)),
        (Kind::Publish, Kind::Consume) => {
            let (key, _) = callee.series(Kind::Wait, &from.service, &callee.detail);
            Some((key, one(callee.head.start_us - caller.head.start_us, false)))
        }
        _ => None,
    }
}
