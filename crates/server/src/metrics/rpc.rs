//! Metrics of each RPC, under the names of grpc-prometheus.

use std::{sync::OnceLock, time::Duration};

use catena_telemetry::metrics::{
    Buckets, Registry,
    prometheus::{Error, Histogram, HistogramVec, IntCounter, IntCounterVec},
};
use parking_lot::RwLock;
use tonic::Code;

use crate::{
    config::MetricsDetail,
    v3rpc::grpc::rpc_table::{Kind, RPCS, Rpc},
};

/// The names of gRPC codes in grpc-prometheus, ordered by code.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Number of client API versions with a time series of their own. It is limited because clients can
/// send any text as their version.
const CLIENT_SERIES_MAX: usize = 64;

/// Label for clients that send no version, and for new versions once the limit is reached.
const UNKNOWN_VERSION: &str = "unknown";

/// The metrics of all RPCs.
pub(crate) struct RpcMetrics {
    families: MetricFamilies,
    series: [OnceLock<RpcSeries>; RPCS.len()],
    received_bytes: IntCounter,
    sent_bytes: IntCounter,
    client_requests: IntCounterVec,
    clients: RwLock<Vec<ClientRequests>>,
}

/// The request counter of one client version and RPC type.
struct ClientRequests {
    version: String,
    kind: &'static str,
    requests: IntCounter,
}

struct MetricFamilies {
    started: IntCounterVec,
    handled: IntCounterVec,
    received: IntCounterVec,
    sent: IntCounterVec,
    handling: Option<HistogramVec>,
}

/// The metrics of one RPC.
pub(crate) struct RpcSeries {
    pub(crate) started: IntCounter,
    handled: Vec<IntCounter>,
    pub(crate) received: IntCounter,
    pub(crate) sent: IntCounter,
    handling: Option<Histogram>,
}

impl RpcSeries {
    /// Records the end of a call.
    pub(crate) fn record_end(&self, code: Code, took: Duration) {
        self.handled[code as usize].inc();
        if let Some(handling) = &self.handling {
            handling.observe(took.as_secs_f64());
        }
    }
}

impl RpcMetrics {
    pub(crate) fn register(registry: &Registry, detail: MetricsDetail) -> Result<Self, Error> {
        let labels = ["grpc_method", "grpc_service", "grpc_type"];
        let with_code = ["grpc_code", "grpc_method", "grpc_service", "grpc_type"];
        let handling = match detail {
            MetricsDetail::Basic => None,
            // Prometheus' default buckets range from 0.005 to 10 s. Doubling from 1 ms covers that
            // range in finer steps.
            MetricsDetail::Extensive => Some(registry.histograms(
                "grpc_server_handling_seconds",
                "Histogram of response latency (seconds) of gRPC that had been application-level handled by the server.",
                &labels,
                Buckets::doubling(0.001, 14),
            )?),
        };

        let metrics = Self {
            families: MetricFamilies {
                started: registry.counters(
                    "grpc_server_started_total",
                    "Total number of RPCs started on the server.",
                    &labels,
                )?,
                handled: registry.counters(
                    "grpc_server_handled_total",
                    "Total number of RPCs completed on the server, regardless of success or failure.",
                    &with_code,
                )?,
                received: registry.counters(
                    "grpc_server_msg_received_total",
                    "Total number of RPC stream messages received on the server.",
                    &labels,
                )?,
                sent: registry.counters(
                    "grpc_server_msg_sent_total",
                    "Total number of gRPC stream messages sent by the server.",
                    &labels,
                )?,
                handling,
            },
            series: [const { OnceLock::new() }; RPCS.len()],
            received_bytes: registry.counter(
                "etcd_network_client_grpc_received_bytes_total",
                "The total number of bytes received from grpc clients.",
            )?,
            sent_bytes: registry.counter(
                "etcd_network_client_grpc_sent_bytes_total",
                "The total number of bytes sent to grpc clients.",
            )?,
            client_requests: registry.counters(
                "etcd_server_client_requests_total",
                "The total number of client requests per client version.",
                &["client_api_version", "type"],
            )?,
            clients: RwLock::default(),
        };

        for (index, rpc) in RPCS.iter().enumerate() {
            if rpc.service.has_initial_series() {
                metrics.series(index);
            }
        }
        Ok(metrics)
    }

    /// The metrics of the RPC with this index in [`RPCS`], created on first use.
    pub(crate) fn series(&self, index: usize) -> &RpcSeries {
        self.series[index].get_or_init(|| self.families.series(&RPCS[index]))
    }

    /// Counts messages received from clients.
    pub(crate) fn received(&self, index: usize, messages: u64, bytes: u64) {
        self.series(index).received.inc_by(messages);
        self.received_bytes.inc_by(bytes);
    }

    /// Counts messages sent to clients.
    pub(crate) fn sent(&self, index: usize, messages: u64, bytes: u64) {
        self.series(index).sent.inc_by(messages);
        self.sent_bytes.inc_by(bytes);
    }

    /// Counts a request by the API version that its client reports.
    pub(crate) fn client_request(&self, kind: Kind, version: Option<&str>) {
        let kind = match kind {
            Kind::Unary => "unary",
            Kind::ServerStream | Kind::BidiStream => "stream",
        };
        let version = version.unwrap_or(UNKNOWN_VERSION);
        if let Some(client) = find_client(&self.clients.read(), version, kind) {
            return client.requests.inc();
        }

        let mut clients = self.clients.write();
        let has_room = clients.len() < CLIENT_SERIES_MAX && version.len() <= 16;
        let version = match has_room {
            true => version,
            false => UNKNOWN_VERSION,
        };
        let requests = self.client_requests.with_label_values(&[version, kind]);
        requests.inc();

        if find_client(&clients, version, kind).is_none() {
            clients.push(ClientRequests {
                version: version.to_owned(),
                kind,
                requests,
            });
        }
    }
}

fn find_client<'a>(
    clients: &'a [ClientRequests],
    version: &str,
    kind: &str,
) -> Option<&'a ClientRequests> {
    let mut clients = clients.iter();
    clients.find(|client| client.version == version && client.kind == kind)
}

impl MetricFamilies {
    fn series(&self, rpc: &Rpc) -> RpcSeries {
        let labels = [rpc.method, rpc.service.name(), rpc.kind.label()];
        let handled = |code: &&str| {
            let labels = [code, rpc.method, rpc.service.name(), rpc.kind.label()];
            self.handled.with_label_values(&labels)
        };
        RpcSeries {
            started: self.started.with_label_values(&labels),
            handled: CODES.iter().map(handled).collect(),
            received: self.received.with_label_values(&labels),
            sent: self.sent.with_label_values(&labels),
            handling: self
                .handling
                .as_ref()
                .map(|family| family.with_label_values(&labels)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_exist_before_the_first_call_except_for_lock_and_election() {
        let registry = Registry::new().unwrap();
        let metrics = RpcMetrics::register(&registry, MetricsDetail::Basic).unwrap();
        let zero = r#"grpc_server_handled_total{grpc_code="Unavailable",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 0"#;
        let text = registry.render().unwrap();
        assert!(text.lines().any(|line| line == zero), "{text}");
        assert!(!text.contains("v3lockpb.Lock"));
        let lock = crate::v3rpc::grpc::rpc_table::find_index("/v3lockpb.Lock/Lock").unwrap();
        metrics.series(lock).started.inc();
        assert!(registry.render().unwrap().contains("v3lockpb.Lock"));
    }

    #[test]
    fn codes_are_counted_by_name() {
        let registry = Registry::new().unwrap();
        let metrics = RpcMetrics::register(&registry, MetricsDetail::Extensive).unwrap();
        metrics
            .series(0)
            .record_end(Code::Unauthenticated, Duration::from_millis(3));
        let text = registry.render().unwrap();
        let one = r#"grpc_server_handled_total{grpc_code="Unauthenticated",grpc_method="Range",grpc_service="etcdserverpb.KV",grpc_type="unary"} 1"#;
        assert!(text.lines().any(|line| line == one));
        assert!(text.contains(r#"grpc_server_handling_seconds_count{grpc_method="Range""#));
    }

    #[test]
    fn client_versions_create_a_bounded_number_of_series() {
        let registry = Registry::new().unwrap();
        let metrics = RpcMetrics::register(&registry, MetricsDetail::Basic).unwrap();
        for number in 0..1000 {
            metrics.client_request(Kind::Unary, Some(&format!("3.{number}")));
        }
        let text = registry.render().unwrap();
        let series = text.matches("etcd_server_client_requests_total{").count();
        assert_eq!(series, CLIENT_SERIES_MAX + 1);
    }
}
