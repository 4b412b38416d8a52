//! Derives the figures of services in other languages from their spans.
//!
//! An edge between two services needs two spans: that of the caller, and the one below it. They come
//! from different processes in any order, so each waits for the other. A call to the address of a
//! registered instance counts at once, because an instance that is down sends no span.
//!
//! The span of a stream lasts until its end. Only the caller's span tells when its first byte came, so a
//! long request waits for that span before it counts.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use catena_data::QUEUE;
use catena_exporter::{Figures, Kind, Series, SeriesKey};
use catena_telemetry::trace::{latency_bucket, otlp::trace::v1::Span, sampling_weight};
use catena_util::secrets::attributes::without_secrets;

use super::{
    SpanKind,
    attributes::{cut, find},
    batch::{Head, NAME_BYTES_MAX, Resource},
    callee::Callee,
    identities::Identities,
};
use crate::directory::{Directory, InstanceName};

/// How long a span waits. SDKs send their spans every 5 seconds.
const WAIT_MS: i64 = 30_000;

/// From this duration on, a request may be a stream. It waits this long for the span of Catena's call.
const LONG_US: i64 = 250_000;
const LONG_WAIT_MS: i64 = 4000;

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

const OPERATIONS: [&str; 2] = ["messaging.operation.type", "messaging.operation"];

const CACHES: [&str; 3] = ["redis", "valkey", "memcached"];

/// A span that counts for a series or an edge.
pub(super) struct Observation {
    resource: Arc<Resource>,
    head: Head,
    kind: Kind,
    peer: String,
    detail: String,
    /// The number of operations that it stands for.
    weight: u64,
    /// Only for a call.
    callee: Callee,
    /// The registered instance that a call has gone to.
    called: Option<InstanceName>,
}

impl Observation {
    pub(super) fn of(resource: &Arc<Resource>, head: Head, span: &Span) -> Option<Self> {
        let find = |keys| find(&span.attributes, keys).map(|it| cut(it, NAME_BYTES_MAX));
        let name = without_secrets(&span.name);
        let name = cut(&name, NAME_BYTES_MAX);
        let topic = || find(&["messaging.destination.name"]).unwrap_or(name);
        let (kind, peer, detail) = match SpanKind::of(span.kind.into()) {
            SpanKind::Internal => return None,
            // It has not ended yet.
            SpanKind::Server | SpanKind::Client if span.end_time_unix_nano == 0 => return None,
            // Its time is the wait for messages, which have spans of their own.
            SpanKind::Consumer if !head.has_failed && find(&OPERATIONS) == Some("receive") => {
                return None;
            }
            SpanKind::Server => (Kind::Request, String::new(), name),
            SpanKind::Consumer => (Kind::Consume, String::new(), topic()),
            SpanKind::Producer => (Kind::Publish, QUEUE.to_owned(), topic()),
            SpanKind::Client => match find(&["db.system.name", "db.system"]) {
                Some(_) if resource.is_own => return None,
                Some(system) if CACHES.contains(&system) => (
                    Kind::Cache,
                    store_name(system, [find(&["server.address"]), None]),
                    "",
                ),
                Some(system) => {
                    let database = find(&["db.namespace", "db.name"]);
                    (
                        Kind::Database,
                        store_name(system, [find(&["server.address"]), database]),
                        "",
                    )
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

        // The id of the trace rounds the weight up or down, alike for all its spans.
        let draw = f64::from((head.trace >> 32) as u16) / 65536.0;
        Some(Self {
            resource: resource.clone(),
            head,
            kind,
            peer,
            detail: detail.to_owned(),
            weight: (sampling_weight(&span.trace_state) + draw) as u64,
            callee: match kind {
                Kind::Call => Callee::of(&span.attributes),
                _ => Callee::default(),
            },
            called: None,
        })
    }

    /// Counts the span in a series of its instance.
    fn counted(&self, peer: &str, detail: &str) -> Counted {
        let has_failed = self.head.has_failed && !self.callee.has_refused;
        Counted {
            resource: self.resource.clone(),
            kind: self.kind,
            names: (peer.to_owned(), detail.to_owned()),
            figures: figures(self.weight, self.head.duration_us, has_failed),
        }
    }

    /// Whether it is a call of which no report tells, and whose instance is known without its span.
    fn is_counted_at_once(&self) -> bool {
        !self.resource.is_own && self.called.is_some()
    }
}

/// A series whose instance is looked up last, when the other spans of its request have named it.
struct Counted {
    resource: Arc<Resource>,
    kind: Kind,
    /// The peer and the detail.
    names: (String, String),
    figures: Figures,
}

/// Such as `mysql:db1/shop`.
fn store_name(system: &str, host_and_database: [Option<&str>; 2]) -> String {
    match host_and_database {
        [Some(host), Some(database)] => {
            cut(&format!("{system}:{host}/{database}"), NAME_BYTES_MAX).to_owned()
        }
        [Some(name), None] | [None, Some(name)] => format!("{system}:{name}"),
        [None, None] => system.to_owned(),
    }
}

fn figures(count: u64, latency_us: i64, has_failed: bool) -> Figures {
    let bucket = latency_bucket(Duration::from_micros(latency_us.max(0).cast_unsigned()));
    Figures {
        count,
        errors: count * u64::from(has_failed),
        latencies: vec![(bucket as u8, count)],
    }
}

/// The spans of one call or message.
#[derive(Default)]
struct Call {
    caller: Option<Observation>,
    callees: Vec<Observation>,
    is_matched: bool,
}

/// A request that may have been a stream.
struct LongRequest {
    caller: (u128, i64),
    until_ms: i64,
    counted: Counted,
}

/// The recent calls, by the trace and the span of their callers.
#[derive(Default)]
pub(super) struct Calls {
    calls: HashMap<(u128, i64), Call>,
    arrivals: VecDeque<(i64, (u128, i64))>,
    long_requests: Vec<LongRequest>,
    /// The hashes of the ids in the last requests.
    requests: VecDeque<u64>,
    /// The routes and topics of each service, and the period in which they were seen.
    names: (HashMap<String, HashSet<String>>, i64),
    identities: Identities,
}

impl Calls {
    pub(super) fn new(directory: Directory) -> Self {
        Self {
            identities: Identities::new(directory),
            ..Self::default()
        }
    }

    /// Returns the figures of these spans, and of the calls that have stopped waiting.
    pub(super) fn count(&mut self, mut observations: Vec<Observation>, now_ms: i64) -> Vec<Series> {
        let mut counted = Vec::new();
        observations
            .retain(|it| (it.head.start_us + it.head.duration_us) / 1000 > now_ms - LATE_MS);
        if self.is_repeated(&observations) {
            observations.clear();
        }

        for mut span in observations {
            match (span.kind, span.resource.is_own) {
                (Kind::Call, true) if !span.callee.instance.is_empty() => {
                    span.called = Some((span.peer.clone(), span.callee.instance.clone()));
                }
                (_, true) => {}
                (Kind::Call, false) => {
                    span.called = self.identities.directory.at(&span.callee.address);
                    counted.extend(span.called.iter().map(|it| span.counted(&it.0, &it.1)));
                }
                (_, false) => {
                    self.limit_names(&mut span, now_ms);
                    counted.extend(self.count_or_hold(&span, now_ms));
                }
            }
            self.pair(span, now_ms, &mut counted);
        }
        self.release_long_requests(now_ms, &mut counted);

        while let Some(&(arrival_ms, key)) = self.arrivals.front()
            && (arrival_ms + WAIT_MS <= now_ms || self.arrivals.len() > WAITING_MAX)
        {
            self.arrivals.pop_front();
            let call = self.calls.remove(&key).filter(|call| !call.is_matched);
            let caller = call.and_then(|call| call.caller);
            counted.extend(caller.and_then(|caller| self.unanswered(&caller)));
        }
        counted.into_iter().map(|it| self.series(it)).collect()
    }

    fn count_or_hold(&mut self, span: &Observation, now_ms: i64) -> Option<Counted> {
        let counted = span.counted(&span.peer, &span.detail);
        let is_long = span.kind == Kind::Request && span.head.duration_us >= LONG_US;
        let has_room = self.long_requests.len() < WAITING_MAX;
        let Some(parent) = span.head.parent.filter(|_| is_long && has_room) else {
            return Some(counted);
        };
        self.long_requests.push(LongRequest {
            caller: (span.head.trace, parent),
            until_ms: now_ms + LONG_WAIT_MS,
            counted,
        });
        None
    }

    fn release_long_requests(&mut self, now_ms: i64, counted: &mut Vec<Counted>) {
        let caller = |request: &LongRequest| self.calls.get(&request.caller)?.caller.as_ref();
        let is_due =
            |request: &mut LongRequest| request.until_ms <= now_ms || caller(request).is_some();
        for mut request in self.long_requests.extract_if(.., is_due) {
            if let Some(first_byte_us) = caller(&request).and_then(|it| it.callee.first_byte_us) {
                let whole = &mut request.counted.figures;
                *whole = figures(whole.count, first_byte_us, whole.errors > 0);
            }
            counted.push(request.counted);
        }
    }

    fn series(&self, counted: Counted) -> Series {
        let ((service, instance), (peer, detail)) =
            (self.identities.of(&counted.resource), counted.names);
        let kind = counted.kind;
        (
            SeriesKey {
                service,
                instance,
                kind,
                peer,
                detail,
            },
            counted.figures,
        )
    }

    /// Counts a call whose callee was not reached, or records no spans.
    fn unanswered(&self, caller: &Observation) -> Option<Counted> {
        if caller.kind != Kind::Call || caller.resource.is_own || caller.is_counted_at_once() {
            return None;
        }
        let learned = self
            .identities
            .behind(&caller.resource, &caller.callee.address);
        let peer = learned.unwrap_or(&caller.peer);
        (!peer.is_empty()).then(|| caller.counted(peer, ""))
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

    fn pair(&mut self, span: Observation, now_ms: i64, counted: &mut Vec<Counted>) {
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
                counted.extend(edge(caller, &callee, &mut self.identities));
                call.is_matched = true;
            }
        }
    }
}

/// The edge between a span and the span below it, unless it is counted elsewhere.
fn edge(
    caller: &Observation,
    callee: &Observation,
    identities: &mut Identities,
) -> Option<Counted> {
    if let Some(called) = &caller.called {
        identities.learn_instance(&callee.resource, called.clone());
    }

    let (from, to) = (
        identities.of(&caller.resource),
        identities.of(&callee.resource),
    );
    let is_reported = caller.resource.is_own && (callee.resource.is_own || caller.peer == to.0);
    match (caller.kind, callee.kind) {
        _ if is_reported || caller.is_counted_at_once() || from.0 == to.0 => None,
        (Kind::Call, Kind::Request) => {
            let counted = caller.counted(&to.0, &to.1);
            identities.learn_address(&caller.resource, &caller.callee.address, to.0);
            Some(counted)
        }
        (Kind::Publish, Kind::Consume) => Some(Counted {
            kind: Kind::Wait,
            figures: figures(
                callee.weight,
                callee.head.start_us - caller.head.start_us,
                false,
            ),
            ..callee.counted(&from.0, &callee.detail)
        }),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    //! The figures of registered programs whose agents have their default settings.

    use serde_json::{Value, json};

    use super::*;
    use crate::{directory::Registered, traces::batch::Batch};

    const SERVER: u8 = 2;
    const CLIENT: u8 = 3;

    fn calls() -> Calls {
        let directory = Directory::default();
        let instances = [
            ("shop", "1", "a:1"),
            ("stock", "1", "a:80"),
            ("stock", "2", "a:3"),
        ];
        let instances =
            instances.map(|(service, id, address)| Registered::at(service, id, address));
        directory.update(instances.into_iter(), 0);
        Calls::new(directory)
    }

    /// Parses `KEY=VALUE KEY=VALUE`.
    fn attributes(text: &str) -> Value {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        let attribute = |(key, text)| json!({"key": key, "value": {"stringValue": text}});
        pairs.map(attribute).collect()
    }

    /// A span with the given id, below the span with the id before it.
    fn span(id: u64, kind: u8, has_failed: bool, text: &str) -> Value {
        json!({
            "traceId": format!("{:032x}", 1), "spanId": format!("{id:016x}"), "parentSpanId": format!("{:016x}", id - 1), "name": "GET",
            "kind": kind, "startTimeUnixNano": "1000", "endTimeUnixNano": "9000", "attributes": attributes(text),
            "status": {"code": 2 * u8::from(has_failed)},
        })
    }

    /// The series that the span of a resource adds at a time.
    fn count(calls: &mut Calls, resource: &str, span: &Value, now_ms: i64) -> Vec<String> {
        let group = json!({"resource": {"attributes": attributes(resource)}, "scopeSpans": [{"spans": [span]}]});
        let request = serde_json::from_str(&json!({"resourceSpans": [group]}).to_string());
        let series = calls.count(Batch::new(&request.unwrap(), now_ms).observations, now_ms);
        let texts = series.into_iter().map(|(key, it)| {
            let names = [key.service, key.instance, key.peer, key.detail].join("/");
            format!("{names} {} of {}", it.errors, it.count)
        });
        texts.collect()
    }

    const SHOP: &str = "service.name=shop service.instance.id=1";

    #[test]
    fn process_with_a_default_resource_gets_the_name_under_which_it_is_called() {
        let gateway = "service.name=gateway catena.reports=1";
        let callers = [
            (gateway, "peer.service=stock catena.instance=2"),
            (SHOP, "server.address=a server.port=3"),
        ];
        for (caller, target) in callers {
            for (resource, expected) in [
                ("service.name=stock service.instance.id=0b6f", "stock/2"),
                ("service.name=unknown_service:java", "stock/2"),
                ("service.name=behind-a-proxy", "behind-a-proxy/unknown"),
            ] {
                let calls = &mut calls();
                count(calls, caller, &span(2, CLIENT, false, target), 0);
                let series = count(calls, resource, &span(3, SERVER, false, ""), 0);
                assert_eq!(series[0], format!("{expected}//GET 0 of 1"));
            }
        }
    }

    #[test]
    fn long_request_waits_for_its_caller_and_a_stream_counts_until_its_first_byte() {
        let latency = |calls: &mut Calls, now_ms| calls.count(Vec::new(), now_ms)[0].1.clone();
        let mut long = span(3, SERVER, false, "");
        long["endTimeUnixNano"] = "2000001000".into();

        let calls = &mut calls();
        assert!(count(calls, SHOP, &long, 0).is_empty());
        assert_eq!(latency(calls, LONG_WAIT_MS), figures(1, 2_000_000, false));

        long["traceId"] = format!("{:032x}", 2).into();
        let mut call = span(
            2,
            CLIENT,
            false,
            "peer.service=shop catena.first_byte_us=900",
        );
        call["traceId"] = long["traceId"].clone();
        assert!(count(calls, SHOP, &long, 0).is_empty());
        let resource = attributes("service.name=gateway catena.reports=1");
        let group =
            json!({"resource": {"attributes": resource}, "scopeSpans": [{"spans": [call]}]});
        let request = serde_json::from_str(&json!({"resourceSpans": [group]}).to_string());
        let series = calls.count(Batch::new(&request.unwrap(), 0).observations, 0);
        assert_eq!(series[0].1, figures(1, 900, false));
    }

    #[test]
    fn instances_with_the_same_resource_are_not_mistaken_for_each_other() {
        let calls = &mut calls();
        for (id, port, expected) in [(2, 3, "2"), (4, 80, "unknown"), (6, 3, "unknown")] {
            count(
                calls,
                SHOP,
                &span(id, CLIENT, false, &format!("url.full=http://a:{port}/x")),
                0,
            );

            let series = count(
                calls,
                "service.name=stock",
                &span(id + 1, SERVER, false, ""),
                0,
            );
            assert_eq!(series, [format!("stock/{expected}//GET 0 of 1")]);
        }
    }

    #[test]
    fn call_to_a_registered_address_counts_at_once_and_fails_only_by_the_callee() {
        for (status, errors) in [
            ("", 1),
            ("http.status_code=500", 1),
            ("http.response.status_code=404", 0),
            ("rpc.grpc.status_code=2", 1),
            ("rpc.grpc.status_code=5", 0),
        ] {
            let call = span(2, CLIENT, true, &format!("http.url=http://a/x {status}"));
            let series = count(&mut calls(), SHOP, &call, 0);
            assert_eq!(
                series,
                [format!("shop/1/stock/1 {errors} of 1")],
                "{status}"
            );
        }
    }

    #[test]
    fn unanswered_call_counts_against_the_service_that_has_answered_at_its_address() {
        let (calls, target) = (&mut calls(), "url.full=https://balancer/x");
        count(calls, SHOP, &span(2, CLIENT, false, target), 0);
        count(calls, "service.name=stock", &span(3, SERVER, false, ""), 0);
        count(calls, SHOP, &span(4, CLIENT, true, target), 0);
        assert_eq!(
            count(calls, SHOP, &span(5, 1, false, ""), 60_000),
            ["shop/1/stock/ 1 of 1"]
        );
    }

    #[test]
    fn span_counts_with_the_weight_of_its_trace_and_a_health_check_not_at_all() {
        let mut request = span(2, SERVER, true, "");
        request["traceState"] = "a=b,catena=weight:10.00".into();
        assert_eq!(
            count(&mut calls(), SHOP, &request, 0),
            ["shop/1//GET 10 of 10"]
        );
        request["traceId"] = format!("{:032x}", catena_registry::health::TRACE_ID).into();
        assert_eq!(count(&mut calls(), SHOP, &request, 0), [""; 0]);
    }
}
