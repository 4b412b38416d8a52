//! The listeners: one for calls from other services, and one for each service that is called.

use std::{
    net::SocketAddr,
    sync::{Arc, LazyLock},
    time::Duration,
};

use catena_app::module::CallPlan;
use envoy_types::{
    pb::{
        envoy::{
            config::{
                core::v3::{Http1ProtocolOptions, TransportSocket},
                listener::v3::{ApiListener, Filter, FilterChain, Listener, filter},
            },
            extensions::filters::{
                http::{rbac::v3::Rbac, router::v3::Router},
                network::http_connection_manager::v3::{
                    HttpConnectionManager, HttpFilter, Rds,
                    http_connection_manager::{
                        ForwardClientCertDetails, RouteSpecifier, ServerHeaderTransformation,
                        SetCurrentClientCertDetails, UpgradeConfig,
                    },
                    http_filter,
                },
            },
            r#type::matcher::v3::string_matcher::MatchPattern,
        },
        google::protobuf::{Any, BoolValue},
    },
    util::pack_any,
};

use super::{
    access::{INBOUND, RBAC_FILTER},
    breakers,
    message::message,
    resource::{Kind, Resource, ads, duration, socket_address, text_matcher},
    tls,
};

/// The listener for calls from other services, without an address.
pub(super) static INBOUND_LISTENER: LazyLock<Arc<Resource>> = LazyLock::new(inbound);

fn inbound() -> Arc<Resource> {
    let rbac = http_filter(RBAC_FILTER, pack_any(Rbac::default()));
    let manager = message!(HttpConnectionManager {
        // The program learns the caller's identity from `x-forwarded-client-cert`.
        forward_client_cert_details: ForwardClientCertDetails::SanitizeSet.into(),
        set_current_client_cert_details: Some(message!(SetCurrentClientCertDetails { uri: true })),
        ..manager(INBOUND, vec![rbac])
    });
    listener(INBOUND, manager, tls::envoy_server())
}

/// The listener for calls to a service, without an address.
pub(super) fn outbound(service: &str, plan: &CallPlan) -> Arc<Resource> {
    listener(service, manager(service, breakers::filters(plan)), None)
}

pub(super) fn at(address: SocketAddr, listener: Arc<Resource>) -> Arc<Resource> {
    let own = message!(Listener {
        address: socket_address(address),
    });
    Resource::with_shared(Kind::Listeners, &listener.name, own, Some(listener.clone()))
}

/// What a gRPC client gets for `xds:///SERVICE`.
pub(super) fn for_grpc(service: &str) -> Arc<Resource> {
    let listener = message!(Listener {
        name: service.to_owned(),
        api_listener: Some(message!(ApiListener {
            api_listener: Some(pack_any(manager(service, Vec::new()))),
        })),
    });
    Resource::new(Kind::Listeners, service, listener)
}

fn listener(
    name: &str,
    manager: HttpConnectionManager,
    transport_socket: Option<TransportSocket>,
) -> Arc<Resource> {
    let listener = message!(Listener {
        name: name.to_owned(),
        // Otherwise two proxies could share a port, and get each other's calls.
        enable_reuse_port: Some(message!(BoolValue { value: false })),
        filter_chains: vec![message!(FilterChain {
            filters: vec![message!(Filter {
                name: "envoy.filters.network.http_connection_manager".to_owned(),
                config_type: Some(filter::ConfigType::TypedConfig(pack_any(manager))),
            })],
            transport_socket,
        })],
    });
    Resource::new(Kind::Listeners, name, listener)
}

fn manager(name: &str, filters: Vec<HttpFilter>) -> HttpConnectionManager {
    let router = pack_any(message!(Router {
        suppress_envoy_headers: true,
    }));
    let router = http_filter("envoy.filters.http.router", router);
    message!(HttpConnectionManager {
        stat_prefix: name.to_owned(),
        route_specifier: Some(RouteSpecifier::Rds(message!(Rds {
            config_source: ads(),
            route_config_name: name.to_owned(),
        }))),
        http_filters: filters.into_iter().chain([router]).collect(),
        // By default, Envoy ends a stream that is silent for five minutes.
        stream_idle_timeout: duration(Duration::ZERO),
        server_header_transformation: ServerHeaderTransformation::PassThrough.into(),
        // The program decides whether it wants an upload.
        proxy_100_continue: true,
        http_protocol_options: Some(message!(Http1ProtocolOptions {
            accept_http_10: true,
            default_host_for_http_10: "localhost".to_owned(),
            allow_custom_methods: true,
            // Apache's HttpClient offers this upgrade in each request, and Envoy would answer 403.
            ignore_http_11_upgrade: vec![text_matcher(MatchPattern::Prefix("TLS/".to_owned()))],
        })),
        upgrade_configs: vec![message!(UpgradeConfig {
            upgrade_type: "websocket".to_owned(),
        })],
    })
}

fn http_filter(name: &str, config: Any) -> HttpFilter {
    message!(HttpFilter {
        name: name.to_owned(),
        config_type: Some(http_filter::ConfigType::TypedConfig(config)),
    })
}
