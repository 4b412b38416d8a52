//! The clusters of a service: balancing, limits, ejection and TLS.

use std::{sync::Arc, time::Duration};

use catena_app::module::CallPlan;
use catena_registry::balance::Algorithm;
use envoy_types::{
    pb::envoy::{
        config::{
            cluster::v3::{
                CircuitBreakers, Cluster, OutlierDetection,
                circuit_breakers::{Thresholds, thresholds::RetryBudget},
                cluster::{
                    ClusterDiscoveryType, CommonLbConfig, DiscoveryType, EdsClusterConfig,
                    LbPolicy, TransportSocketMatch,
                    common_lb_config::{LocalityConfigSpecifier, LocalityWeightedLbConfig},
                },
            },
            core::{
                v3 as core,
                v3::{Http1ProtocolOptions, Http2ProtocolOptions},
            },
        },
        extensions::upstreams::http::v3::{
            HttpProtocolOptions,
            http_protocol_options::{
                ExplicitHttpConfig, UpstreamProtocolOptions, explicit_http_config::ProtocolConfig,
            },
        },
    },
    util::pack_any,
};
use prost::Name;

use super::{
    endpoints::secure_mark,
    message::message,
    resource::{ClientKind, Kind, Resource, ads, duration, number},
    tls,
};
use crate::sidecar::{RESPONSE_HEADERS_KIB_MAX, RESPONSE_HEADERS_MAX};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Below the minute after which Catena's services close an idle connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(45);

/// Retries that may run at the same time, beside Envoy's budget of 20 %. All calls to an instance
/// that was killed are repeated at once.
const RETRIES_MIN: u32 = 64;

/// The most instances that can be ejected, in percent.
const EJECTED_MAX: u32 = 50;

pub(super) fn for_envoy(service: &str, plan: &CallPlan, caller: ClientKind) -> Arc<Resource> {
    let (protocol, alpn) = match caller {
        ClientKind::EnvoyHttp => {
            let options = Http1ProtocolOptions::default();
            (ProtocolConfig::HttpProtocolOptions(options), "http/1.1")
        }
        ClientKind::EnvoyGrpc | ClientKind::Grpc => {
            let options = Http2ProtocolOptions::default();
            (ProtocolConfig::Http2ProtocolOptions(options), "h2")
        }
    };

    let explicit = message!(ExplicitHttpConfig {
        protocol_config: Some(protocol),
    });
    let options = message!(HttpProtocolOptions {
        upstream_protocol_options: Some(UpstreamProtocolOptions::ExplicitHttpConfig(explicit)),
        common_http_protocol_options: Some(message!(core::HttpProtocolOptions {
            idle_timeout: duration(IDLE_TIMEOUT),
            max_headers_count: number(RESPONSE_HEADERS_MAX),
            max_response_headers_kb: number(RESPONSE_HEADERS_KIB_MAX),
        })),
    });

    let policy = match plan.algorithm.unwrap_or_default() {
        Algorithm::Ring => LbPolicy::RingHash,
        _ if plan.hash_key.is_some() => LbPolicy::Maglev,
        Algorithm::P2cEwma | Algorithm::LeastRequest => LbPolicy::LeastRequest,
        // Envoy's own random choice ignores weights.
        Algorithm::Wrr | Algorithm::Rr | Algorithm::Random | Algorithm::Maglev => {
            LbPolicy::RoundRobin
        }
    };

    let by_weight =
        LocalityConfigSpecifier::LocalityWeightedLbConfig(LocalityWeightedLbConfig::default());
    let cluster = message!(Cluster {
        common_lb_config: Some(message!(CommonLbConfig {
            locality_config_specifier: Some(by_weight),
        })),
        typed_extension_protocol_options: [(HttpProtocolOptions::full_name(), pack_any(options))]
            .into(),
        transport_socket_matches: vec![message!(TransportSocketMatch {
            name: "mesh".to_owned(),
            r#match: Some(secure_mark()),
            transport_socket: tls::envoy_client(service, alpn),
        })],
        outlier_detection: Some(message!(OutlierDetection {
            max_ejection_percent: number(EJECTED_MAX),
        })),
        ..cluster(caller.cluster(service), plan, policy)
    });
    Resource::new(Kind::Clusters, &caller.cluster(service), cluster)
}

/// gRPC has one transport for all instances. Its outlier detection stays off: it counts codes such as
/// `NOT_FOUND` as failures, and ejects even the last instance.
pub(super) fn for_grpc(service: &str, plan: &CallPlan, is_secure: bool) -> Arc<Resource> {
    let policy = match plan.hash_key {
        Some(_) => LbPolicy::RingHash,
        None => LbPolicy::RoundRobin,
    };
    let name = ClientKind::Grpc.cluster(service);
    let cluster = message!(Cluster {
        transport_socket: tls::grpc_client(service).filter(|_| is_secure),
        ..cluster(name.clone(), plan, policy)
    });
    Resource::new(Kind::Clusters, &name, cluster)
}

fn cluster(name: String, plan: &CallPlan, policy: LbPolicy) -> Cluster {
    // Without a value, Envoy and gRPC would allow 1,024 calls.
    let limit = number(plan.concurrency.unwrap_or(u32::MAX));
    message!(Cluster {
        name,
        cluster_discovery_type: Some(ClusterDiscoveryType::Type(DiscoveryType::Eds.into())),
        eds_cluster_config: Some(message!(EdsClusterConfig { eds_config: ads() })),
        connect_timeout: duration(CONNECT_TIMEOUT),
        lb_policy: policy.into(),
        circuit_breakers: Some(message!(CircuitBreakers {
            thresholds: vec![message!(Thresholds {
                // At a limit of connections, Envoy would queue calls instead of refusing them.
                max_connections: number(u32::MAX),
                max_pending_requests: limit,
                max_requests: limit,
                retry_budget: Some(message!(RetryBudget {
                    min_retry_concurrency: number(RETRIES_MIN),
                })),
            })],
        })),
    })
}
