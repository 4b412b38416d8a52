//! The configurations of the proxies and of the HTTP upstream.
//!
//! All proxies have one thread for each core, balance over the same upstream addresses, keep their
//! connections to them, and add `x-forwarded-for`, `x-forwarded-proto` and an id to each request. Only
//! Catena logs a sample of the requests, unless the case has access logs.

use std::{net::SocketAddr, path::Path};

use serde_json::{Value, json};

use super::{Case, case::SMALL_BODY};

/// The file with the certificate for clients.
pub(super) const CERTIFICATE_FILE: &str = "localhost.pem";
/// The file with the key of the certificate. HAProxy derives this name from that of the certificate.
pub(super) const KEY_FILE: &str = "localhost.pem.key";
/// The file with the large response.
pub(super) const LARGE_FILE: &str = "large";

/// The name of the HTTP upstream in Catena's registry.
pub(super) const HTTP_SERVICE: &str = "web";
/// The name of the gRPC upstream in Catena's registry.
pub(super) const GRPC_SERVICE: &str = "echo";

/// The connections that a peer accepts, for each worker in nginx: more than any measurement opens.
pub(super) const CONNECTIONS_MAX: usize = 4096;

/// The requests after which nginx closes a connection: more than any measurement sends.
const REQUESTS_MAX: u32 = 1_000_000_000;

/// The place of a proxy between clients and upstreams.
#[derive(Clone, Copy, Debug)]
pub(super) struct Site<'a> {
    pub(super) case: Case,
    pub(super) listen: SocketAddr,
    pub(super) upstreams: &'a [SocketAddr],
    pub(super) threads: usize,
    /// The directory with the certificate and its key.
    pub(super) directory: &'a Path,
}

/// The document for Catena's gateway.
pub(super) fn catena(site: Site<'_>) -> Value {
    let case = site.case;
    let route = match case {
        Case::File => json!({"path": "/{*rest}", "folder": site.directory}),
        Case::Grpc => json!({"path": "/echo.Echo/{method}", "service": GRPC_SERVICE}),
        Case::RestToGrpc => {
            json!({"path": "/v1/{*rest}", "service": GRPC_SERVICE, "grpc": "annotated"})
        }
        Case::Application | Case::ApplicationWithTls => {
            json!({"path": "/api/{*rest}", "url": format!("http://{}", site.upstreams[0])})
        }
        _ => json!({"path": "/api/{*rest}", "service": HTTP_SERVICE}),
    };

    let mut gateway = json!({"routes": [route]});
    if case.has_token() {
        // No client reaches this limit.
        gateway["policies"] = json!({"paths": [{"path": "/api/{*rest}", "limits": ["1000000/s"]}]});
    }
    json!({"gateway": gateway})
}

/// nginx as the HTTP upstream, with one worker for all addresses.
pub(super) fn upstream(addresses: &[SocketAddr]) -> String {
    let listeners = lines(addresses, |address| format!("listen {address};"));
    let http = format!(
        "open_file_cache max=1;
        server {{
            {listeners}
            location = /healthz {{ return 200; }}
            location = /readyz {{ return 200; }}
            location = /api/small {{ default_type application/json; return 200 '{SMALL_BODY}'; }}
            location = /api/large {{ default_type application/octet-stream; alias {LARGE_FILE}; }}
        }}"
    );
    nginx_main(1, addresses[0].port(), &http)
}

/// nginx as a proxy. Its buffers hold the large response.
pub(super) fn nginx(site: Site<'_>) -> String {
    let Site { case, listen, .. } = site;
    let servers = lines(site.upstreams, |address| format!("server {address};"));
    let tls = if case.has_tls() { "ssl" } else { "" };
    let http2 = if case.has_http2() { "http2" } else { "" };
    let log = if case == Case::Logged {
        "access_log nginx-access.log;"
    } else {
        ""
    };

    let (module, pass) = match case {
        Case::File => ("proxy", "root .;"),
        Case::Grpc => ("grpc", "grpc_pass grpc://service;"),
        Case::Application | Case::ApplicationWithTls => (
            "proxy",
            "proxy_pass http://service;
            proxy_http_version 1.1;
            proxy_set_header Upgrade $http_upgrade;
            proxy_set_header Connection $upgrade;
            proxy_request_buffering off;
            proxy_max_temp_file_size 0;
            gzip on;
            gzip_types application/json;",
        ),
        _ => (
            "proxy",
            "proxy_pass http://service;
            proxy_http_version 1.1;
            proxy_set_header Connection '';
            proxy_buffers 16 16k;",
        ),
    };

    let http = format!(
        "map $http_upgrade $upgrade {{ default upgrade; '' ''; }}
        upstream service {{
            {servers}
            keepalive 256;
            keepalive_requests {REQUESTS_MAX};
        }}
        server {{
            listen {listen} reuseport {tls} {http2};
            ssl_protocols TLSv1.2 TLSv1.3;
            ssl_certificate {CERTIFICATE_FILE};
            ssl_certificate_key {KEY_FILE};
            location / {{
                {pass} {log}
                {module}_set_header X-Forwarded-For $remote_addr;
                {module}_set_header X-Forwarded-Proto $scheme;
                {module}_set_header X-Request-Id $request_id;
            }}
        }}"
    );
    nginx_main(site.threads, listen.port(), &http)
}

/// The settings with which nginx needs only its prefix directory. If root starts nginx, `user` lets the
/// workers read that directory; otherwise nginx ignores the setting.
fn nginx_main(workers: usize, port: u16, http: &str) -> String {
    let modules = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
    let paths = lines(&modules, |module| format!("{module}_temp_path temp;"));
    format!(
        "daemon off;
        user root;
        worker_processes {workers};
        pid nginx-{port}.pid;
        events {{ worker_connections {CONNECTIONS_MAX}; }}
        http {{
            access_log off;
            keepalive_requests {REQUESTS_MAX};
            {paths}
            {http}
        }}"
    )
}

/// HAProxy.
pub(super) fn haproxy(site: Site<'_>) -> String {
    let Site {
        case,
        listen,
        threads,
        ..
    } = site;

    let certificate = site.directory.join(CERTIFICATE_FILE);
    let tls = format!("ssl crt '{}' alpn h2,http/1.1", certificate.display());
    let (scheme, client, server) = match case {
        Case::Grpc => ("http", "proto h2", "proto h2"),
        _ if case.has_tls() => ("https", tls.as_str(), ""),
        _ => ("http", "", ""),
    };

    let servers = lines(site.upstreams, |address| {
        format!("server port-{} {address} {server}", address.port())
    });
    format!(
        "global
            nbthread {threads}
            maxconn {CONNECTIONS_MAX}
        listen proxy
            mode http
            bind {listen} {client}
            timeout connect 5s
            timeout client 60s
            timeout server 60s
            balance roundrobin
            http-reuse always
            option forwardfor
            http-request set-header x-forwarded-proto {scheme}
            http-request set-header x-request-id %[uuid]
            {servers}\n"
    )
}

/// Caddy. It adds the forwarding headers by default.
pub(super) fn caddy(site: Site<'_>) -> String {
    let servers = lines(site.upstreams, |address| format!("to {address}"));
    let directory = site.directory.display();
    let (scheme, tls) = if site.case.has_tls() {
        (
            "https",
            format!("tls {directory}/{CERTIFICATE_FILE} {directory}/{KEY_FILE}"),
        )
    } else {
        ("http", String::new())
    };

    format!(
        "{{
            admin off
            auto_https off
            default_sni localhost
        }}
        {scheme}://:{} {{
            bind {}
            {tls}
            reverse_proxy {{
                {servers}
                lb_policy round_robin
                header_up X-Request-Id {{http.request.uuid}}
                transport http {{
                    keepalive_idle_conns_per_host 256
                }}
            }}
        }}\n",
        site.listen.port(),
        site.listen.ip()
    )
}

/// Traefik's routes. It adds the forwarding headers by default, and needs a plugin for request ids.
pub(super) fn traefik(site: Site<'_>) -> Value {
    let server = |address| json!({"url": format!("http://{address}")});
    let servers = Vec::from_iter(site.upstreams.iter().map(server));
    let mut routes = json!({"http": {
        "routers": {"all": {"rule": "PathPrefix(`/`)", "service": "web"}},
        "services": {"web": {"loadBalancer": {"servers": servers}}},
    }});

    if site.case.has_tls() {
        let files = json!({
            "certFile": site.directory.join(CERTIFICATE_FILE),
            "keyFile": site.directory.join(KEY_FILE),
        });
        routes["tls"]["stores"]["default"]["defaultCertificate"] = files;
        routes["http"]["routers"]["all"]["tls"] = json!({});
    }
    routes
}

/// Envoy. With `use_remote_address`, it adds the three headers by default.
pub(super) fn envoy(site: Site<'_>) -> Value {
    let routes = json!([{"match": {"prefix": "/"}, "route": {"cluster": "service"}}]);
    let router = extension("filters.http.router.v3.Router", json!({}));
    let manager = extension(
        "filters.network.http_connection_manager.v3.HttpConnectionManager",
        json!({
            "stat_prefix": "proxy",
            "use_remote_address": true,
            "route_config": {"virtual_hosts": [{"name": "all", "domains": ["*"], "routes": routes}]},
            "http_filters": [{"name": "router", "typed_config": router}],
        }),
    );

    let mut chain = json!({"filters": [{"name": "http", "typed_config": manager}]});
    if site.case.has_tls() {
        let file = |name| json!({"filename": site.directory.join(name)});
        let files =
            json!({"certificate_chain": file(CERTIFICATE_FILE), "private_key": file(KEY_FILE)});
        let context = json!({"tls_certificates": [files], "alpn_protocols": ["h2", "http/1.1"]});
        let tls = extension(
            "transport_sockets.tls.v3.DownstreamTlsContext",
            json!({"common_tls_context": context}),
        );
        chain["transport_socket"] = json!({"name": "tls", "typed_config": tls});
    }

    json!({"static_resources": {
        "listeners": [{"address": envoy_address(site.listen), "filter_chains": [chain]}],
        "clusters": [envoy_cluster(site)],
    }})
}

fn envoy_cluster(site: Site<'_>) -> Value {
    let endpoint = |address: &SocketAddr| json!({"endpoint": {"address": envoy_address(*address)}});
    let endpoints: Vec<_> = site.upstreams.iter().map(endpoint).collect();
    let mut cluster = json!({
        "name": "service",
        "load_assignment": {"cluster_name": "service", "endpoints": [{"lb_endpoints": endpoints}]},
    });
    if site.case == Case::Grpc {
        let name = "upstreams.http.v3.HttpProtocolOptions";
        let http2 = json!({"explicit_http_config": {"http2_protocol_options": {}}});
        cluster["typed_extension_protocol_options"][format!("envoy.extensions.{name}")] =
            extension(name, http2);
    }
    cluster
}

fn envoy_address(address: SocketAddr) -> Value {
    json!({"socket_address": {"address": address.ip(), "port_value": address.port()}})
}

/// The settings of an extension of Envoy, with their type.
fn extension(name: &str, mut settings: Value) -> Value {
    settings["@type"] = format!("type.googleapis.com/envoy.extensions.{name}").into();
    settings
}

fn lines<T>(items: &[T], line: impl Fn(&T) -> String) -> String {
    items.iter().map(line).collect::<Vec<_>>().join("\n")
}
