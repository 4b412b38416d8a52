//! The listeners: one for calls from other services, and one for each service that is called.

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock},
    time::Duration,
};

use catena_app::module::{BreakerPlan, CallPlan};
use envoy_types::{
    pb::{
        envoy::{
            config::{
                core::v3::{Http1ProtocolOptions, RuntimePercent, RuntimeUInt32, TransportSocket},
                listener::v3::{ApiListener, Filter, FilterChain, Listener, filter},
            },
            extensions::filters::{
                http::{
                    admission_control::v3::{
                        AdmissionControl,
                        admission_control::{
                            EvaluationCriteria, SuccessCriteria,
                            success_criteria::{GrpcCriteria, HttpCriteria},
                        },
                    },
                    rbac::v3::Rbac,
                    router::v3::Router,
                },
                network::http_connection_manager::v3::{
                    HttpConnectionManager, HttpFilter, Rds,
                    http_connection_manager::{
                        ForwardClientCertDetails, RouteSpecifier, ServerHeaderTransformation,
                        SetCurrentClientCertDetails, UpgradeConfig,
                    },
                    http_filter,
                },
            },
            r#type::{
                matcher::v3::string_matcher::MatchPattern,
                v3::{Int32Range, Percent},
            },
        },
        google::protobuf::{Any, BoolValue},
    },
    util::pack_any,
};

use super::{
    access::{INBOUND, RBAC_FILTER},
    resource::{Kind, Resource, ads, duration, socket_address, text_matcher},
    tls,
};

/// The statuses that are no failure for a breaker: all but 500, 502, 503 and 504.
const HTTP_SUCCESSES: [(i32, i32); 3] = [(100, 500), (501, 502), (505, 600)];

/// All codes but DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, INTERNAL, UNAVAILABLE and DATA_LOSS.
const GRPC_SUCCESSES: [u32; 12] = [0, 1, 2, 3, 5, 6, 7, 9, 10, 11, 12, 16];

/// The listener for calls from other services, without an address.
pub(super) static INBOUND_LISTENER: LazyLock<Arc<Resource>> = LazyLock::new(inbound);

fn inbound() -> Arc<Resource> {
    let rbac = http_filter(RBAC_FILTER, pack_any(Rbac::default()));
    let manager = HttpConnectionManager {
        // The program learns the caller's identity from `x-forwarded-client-cert`.
        forward_client_cert_details: ForwardClientCertDetails::SanitizeSet.into(),
        set_current_client_cert_details: Some(SetCurrentClientCertDetails {
            uri: true,
            ..SetCurrentClientCertDetails::default()
        }),
        ..manager(INBOUND, Some(rbac))
    };
    listener(INBOUND, manager, tls::envoy_server())
}

/// The listener for calls to a service, without an address.
pub(super) fn outbound(service: &str, plan: &CallPlan) -> Arc<Resource> {
    listener(service, manager(service, plan.breaker.map(breaker)), None)
}

pub(super) fn at(address: SocketAddr, listener: Arc<Resource>) -> Arc<Resource> {
    let own = Listener {
        address: socket_address(address),
        ..Listener::default()
    };
    Resource::with_shared(Kind::Listeners, &listener.name, own, Some(listener.clone()))
}

/// What a gRPC client gets for `xds:///SERVICE`.
pub(super) fn for_grpc(service: &str) -> Arc<Resource> {
    let listener = Listener {
        name: service.to_owned(),
        api_listener: Some(ApiListener {
            api_listener: Some(pack_any(manager(service, None))),
        }),
        ..Listener::default()
    };
    Resource::new(Kind::Listeners, service, listener)
}

fn listener(
    name: &str,
    manager: HttpConnectionManager,
    transport_socket: Option<TransportSocket>,
) -> Arc<Resource> {
    let listener = Listener {
        name: name.to_owned(),
        // Otherwise two proxies could share a port, and get each other's calls.
        enable_reuse_port: Some(BoolValue { value: false }),
        filter_chains: vec![FilterChain {
            filters: vec![Filter {
                name: "envoy.filters.network.http_connection_manager".to_owned(),
                config_type: Some(filter::ConfigType::TypedConfig(pack_any(manager))),
            }],
            transport_socket,
            ..FilterChain::default()
        }],
        ..Listener::default()
    };
    Resource::new(Kind::Listeners, name, listener)
}

fn manager(name: &str, filter: Option<HttpFilter>) -> HttpConnectionManager {
    let router = pack_any(Router {
        suppress_envoy_headers: true,
        ..Router::default()
    });
    let router = http_filter("envoy.filters.http.router", router);
    HttpConnectionManager {
        stat_prefix: name.to_owned(),
        route_specifier: Some(RouteSpecifier::Rds(Rds {
            config_source: ads(),
            route_config_name: name.to_owned(),
        })),
        http_filters: filter.into_iter().chain([router]).collect(),
        // By default, Envoy ends a stream that is silent for five minutes.
        stream_idle_timeout: duration(Duration::ZERO),
        server_header_transformation: ServerHeaderTransformation::PassThrough.into(),
        // The program decides whether it wants an upload.
        proxy_100_continue: true,
        http_protocol_options: Some(Http1ProtocolOptions {
            accept_http_10: true,
            default_host_for_http_10: "localhost".to_owned(),
            allow_custom_methods: true,
            // Apache's HttpClient offers this upgrade in each request, and Envoy would answer 403.
            ignore_http_11_upgrade: vec![text_matcher(MatchPattern::Prefix("TLS/".to_owned()))],
            ..Http1ProtocolOptions::default()
        }),
        upgrade_configs: vec![UpgradeConfig {
            upgrade_type: "websocket".to_owned(),
            ..UpgradeConfig::default()
        }],
        ..HttpConnectionManager::default()
    }
}

/// Envoy's admission control has the formula of the breaker `sre`.
fn breaker(plan: BreakerPlan) -> HttpFilter {
    let window_secs = plan.window.as_secs().max(1);
    let ranges = HTTP_SUCCESSES.map(|(start, end)| Int32Range { start, end });
    let successes = SuccessCriteria {
        http_criteria: Some(HttpCriteria {
            http_success_status: ranges.into(),
        }),
        grpc_criteria: Some(GrpcCriteria {
            grpc_success_status: GRPC_SUCCESSES.into(),
        }),
    };
    let control = AdmissionControl {
        evaluation_criteria: Some(EvaluationCriteria::SuccessCriteria(successes)),
        sampling_window: duration(Duration::from_secs(window_secs)),
        sr_threshold: Some(RuntimePercent {
            default_value: Some(Percent {
                value: (100.0 * (1.0 - plan.failure_ratio)).max(1.0),
            }),
            runtime_key: "catena.breaker.success".to_owned(),
        }),
        rps_threshold: Some(RuntimeUInt32 {
            default_value: plan
                .calls_min
                .div_ceil(window_secs.try_into().unwrap_or(u32::MAX)),
            runtime_key: "catena.breaker.rate".to_owned(),
        }),
        ..AdmissionControl::default()
    };
    http_filter("envoy.filters.http.admission_control", pack_any(control))
}

fn http_filter(name: &str, config: Any) -> HttpFilter {
    HttpFilter {
        name: name.to_owned(),
        config_type: Some(http_filter::ConfigType::TypedConfig(config)),
        ..HttpFilter::default()
    }
}
