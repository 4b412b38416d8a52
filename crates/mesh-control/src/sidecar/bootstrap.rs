//! The bootstrap files of Envoy and gRPC.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

use catena_mesh::{AUTHORITY_FILE, CERTIFICATE_FILE, Credentials, IDENTITY_FILE};
use catena_registry::Instance;
use serde_json::{Value, json};

/// Envoy's cluster with the program behind it.
pub(crate) const LOCAL_CLUSTER: &str = "local";

/// The name under which gRPC finds the certificate files.
pub(crate) const CERTIFICATE_PROVIDER: &str = "mesh";

/// The limits of a response's headers, as in Catena's own clients.
pub(crate) const RESPONSE_HEADERS_MAX: u32 = 256;
pub(crate) const RESPONSE_HEADERS_KIB_MAX: u32 = 256;

/// Envoy's defaults of 1,024 connections and requests would limit the program.
const CONNECTIONS_MAX: u32 = 100_000;

/// The size of a compiled expression. Envoy's default of 100 is too small for the paths of rules.
const REGEX_SIZE_MAX: u32 = 100_000;

/// How Envoy runs in front of a program. A port of 0 stands for a free one.
#[derive(Clone, Debug)]
pub struct EnvoyOptions {
    /// The executable.
    pub program: PathBuf,
    /// Where Envoy accepts the calls of other services.
    pub listen: SocketAddr,
    /// Where the program listens.
    pub local: SocketAddr,
    /// Whether the program speaks HTTP/2.
    pub is_grpc: bool,
    /// The port of Envoy's admin interface on 127.0.0.1.
    pub admin_port: u16,
    /// The services that the program calls, each with a port on 127.0.0.1.
    pub calls: BTreeMap<String, u16>,
}

fn node(instance: &Instance) -> Value {
    json!({
        "id": instance.id,
        "cluster": instance.service.as_str(),
        "locality": { "zone": instance.zone.as_deref().unwrap_or_default() },
    })
}

pub(super) fn grpc(instance: &Instance, credentials: &Credentials, relay: SocketAddr) -> Value {
    let [certificate, identity, authority] = [CERTIFICATE_FILE, IDENTITY_FILE, AUTHORITY_FILE]
        .map(|file| credentials.path(file).display().to_string());
    json!({
        "node": node(instance),
        "xds_servers": [{
            "server_uri": relay.to_string(),
            "channel_creds": [{ "type": "insecure" }],
            "server_features": ["xds_v3"],
        }],
        "certificate_providers": { CERTIFICATE_PROVIDER: {
            "plugin_name": "file_watcher",
            "config": {
                "certificate_file": certificate,
                "private_key_file": identity,
                "ca_certificate_file": authority,
                "refresh_interval": "2s",
            },
        } },
    })
}

pub(super) fn envoy(instance: &Instance, options: &EnvoyOptions, relay: SocketAddr) -> Value {
    let mut node = node(instance);
    node["metadata"] = json!({ "listen": options.listen.to_string(), "calls": options.calls });

    // After a timeout, Envoy would start with only a part of its configuration.
    let ads = json!({ "ads": {}, "resource_api_version": "V3", "initial_fetch_timeout": "0s" });
    json!({
        "node": node,
        "admin": { "address": address(([127, 0, 0, 1], options.admin_port).into()) },
        "dynamic_resources": {
            "ads_config": {
                "api_type": "GRPC",
                "transport_api_version": "V3",
                "set_node_on_first_message_only": true,
                "grpc_services": [{ "envoy_grpc": {
                    "cluster_name": "xds",
                    "authority": "localhost",
                    "retry_policy": { "retry_back_off": { "base_interval": "0.25s", "max_interval": "3s" } },
                } }],
            },
            "cds_config": ads,
            "lds_config": ads,
        },
        "static_resources": { "clusters": [xds_cluster(relay), local_cluster(options)] },
        "layered_runtime": { "layers": [{
            "name": "catena",
            "static_layer": { "re2.max_program_size.error_level": REGEX_SIZE_MAX },
        }] },
        "overload_manager": { "resource_monitors": [{
            "name": "envoy.resource_monitors.global_downstream_max_connections",
            "typed_config": {
                "@type": "type.googleapis.com/envoy.extensions.resource_monitors.downstream_connections.v3.DownstreamConnectionsConfig",
                "max_active_downstream_connections": CONNECTIONS_MAX,
            },
        }] },
    })
}

fn xds_cluster(relay: SocketAddr) -> Value {
    // Pings detect a control plane whose machine has gone.
    let http2 = json!({ "connection_keepalive": { "interval": "10s", "timeout": "10s" } });
    let protocol = json!({ "explicit_http_config": { "http2_protocol_options": http2 } });
    cluster("xds", relay, protocol)
}

fn local_cluster(options: &EnvoyOptions) -> Value {
    let mut protocol = match options.is_grpc {
        true => json!({ "explicit_http_config": { "http2_protocol_options": {} } }),
        // Envoy must give up an idle connection first. Gunicorn closes it after 2 s, and Node after 5 s.
        false => json!({
            "explicit_http_config": { "http_protocol_options": {} },
            "common_http_protocol_options": { "idle_timeout": "1s" },
        }),
    };

    let common = &mut protocol["common_http_protocol_options"];
    common["max_headers_count"] = RESPONSE_HEADERS_MAX.into();
    common["max_response_headers_kb"] = RESPONSE_HEADERS_KIB_MAX.into();

    let mut cluster = cluster(LOCAL_CLUSTER, options.local, protocol);
    cluster["circuit_breakers"] = json!({ "thresholds": [{
        "max_connections": CONNECTIONS_MAX,
        "max_pending_requests": CONNECTIONS_MAX,
        "max_requests": CONNECTIONS_MAX,
    }] });
    cluster
}

fn cluster(name: &str, target: SocketAddr, mut protocol: Value) -> Value {
    let options = "envoy.extensions.upstreams.http.v3.HttpProtocolOptions";
    protocol["@type"] = format!("type.googleapis.com/{options}").into();
    json!({
        "name": name,
        "type": "STATIC",
        "typed_extension_protocol_options": { options: protocol },
        "load_assignment": {
            "cluster_name": name,
            "endpoints": [{ "lb_endpoints": [{ "endpoint": { "address": address(target) } }] }],
        },
    })
}

fn address(address: SocketAddr) -> Value {
    json!({ "socket_address": { "address": address.ip().to_string(), "port_value": address.port() } })
}
