//! The listening sockets of a member, and which handlers each of them serves.

use std::{io, net::SocketAddr, sync::Arc};

use catena_raft::transport::{Transport, rejoin::WaitingMember};
use catena_runtime::{BoxFuture, Runtime, Task};
use catena_text::MemberUrl;
use catena_tls::TlsContext;

use super::{StartError, consensus_runtime::consensus_threads};
use crate::{
    MemberOptions, Url,
    config::ServerConfig,
    connection::{self, ClientThreads, ConnectionLimit, Listener, Port, PortHandlers, Security},
    http,
    server::Server,
    v3rpc::Services,
};

/// The listening sockets of a member, by purpose.
pub(super) struct Listeners {
    pub(super) clients: Vec<Port>,
    pub(super) http_only: Vec<Port>,
    pub(super) metrics: Vec<Port>,
    pub(super) peers: Vec<Port>,
    checks_peer_address: bool,
}

impl Listeners {
    pub(super) async fn bind(
        config: &ServerConfig,
        options: &MemberOptions,
    ) -> Result<Self, StartError> {
        let (tls, reuse_port) = (&options.tls, options.reuse_port);
        let (urls, client) = (&tls.urls, &tls.client);
        let http_only = &config.listen_client_http;
        Ok(Self {
            clients: bind_all(
                &config.listen_client,
                &urls.listen_client,
                client,
                reuse_port,
            )
            .await?,
            http_only: bind_all(http_only, &urls.listen_client_http, client, reuse_port).await?,
            metrics: bind_all(
                &config.listen_metrics,
                &urls.listen_metrics,
                client,
                reuse_port,
            )
            .await?,
            peers: bind_all(
                &config.listen_peer,
                &urls.listen_peer,
                &tls.peer,
                reuse_port,
            )
            .await?,
            checks_peer_address: !tls.skips_peer_address_check,
        })
    }
}

/// Binds the addresses without TLS, and then those with TLS. An address that is in both lists is
/// bound once.
async fn bind_all(
    plain: &[Url],
    secure: &[Url],
    tls: &TlsContext,
    reuse_port: bool,
) -> Result<Vec<Port>, StartError> {
    let only_secure = secure.iter().filter(|url| !plain.contains(url));
    let mut ports = Vec::new();
    for url in plain.iter().chain(only_secure).collect::<Vec<_>>() {
        let is_tls = secure.contains(url);
        let cannot_listen = |error| {
            let socket = url.clone();
            let url = MemberUrl { socket, is_tls }.to_string();
            StartError::Listen { url, error }
        };

        let security = match (is_tls, plain.contains(url)) {
            (false, _) => Security::Plain,
            _ if tls.settings().identity.is_none() => {
                return Err(cannot_listen(io::Error::other("there is no certificate")));
            }
            (true, false) => Security::Tls(tls.clone()),
            (true, true) => Security::Both(tls.clone()),
        };

        let listener = Listener::bind(url, reuse_port)
            .await
            .map_err(cannot_listen)?;
        ports.push(Port { listener, security });
    }
    Ok(ports)
}

/// Checks that all ports are free. The returned future answers on the peer ports for a member without an
/// identity, and never completes.
pub async fn listen_while_waiting(
    config: &ServerConfig,
    options: &MemberOptions,
    member: impl Into<WaitingMember>,
) -> Result<BoxFuture<'static, ()>, StartError> {
    let member = member.into();
    let ports = Listeners::bind(config, options).await?.peers;
    let servers = ports
        .into_iter()
        .map(|port| connection::serve_while_waiting(port, member.clone()));
    let servers = Vec::from_iter(servers);
    Ok(Box::pin(async {
        catena_util::task::join_all(servers).await;
        std::future::pending().await
    }))
}

/// The returned future answers `/livez` on the metrics ports without TLS, and never completes. The client
/// ports stay closed, so that clients turn to other members.
#[doc(hidden)]
pub async fn listen_for_probes(
    config: &ServerConfig,
    options: &MemberOptions,
) -> Result<BoxFuture<'static, ()>, StartError> {
    let ports = bind_all(
        &config.listen_metrics,
        &[],
        &options.tls.client,
        options.reuse_port,
    )
    .await?;
    let servers = Vec::from_iter(
        ports
            .into_iter()
            .map(connection::serve_probes_while_waiting),
    );
    Ok(Box::pin(async {
        catena_util::task::join_all(servers).await;
        std::future::pending().await
    }))
}

/// Serves the peer ports, and removes them from `listeners`.
pub(super) fn serve_peers(
    server: &Arc<Server>,
    transport: &Arc<Transport>,
    listeners: &mut Listeners,
) -> Vec<Task> {
    let (limit, checks_address) = (ConnectionLimit::for_peers(), listeners.checks_peer_address);
    let serve = |port: Port| {
        for address in port.urls() {
            tracing::info!(%address, "serving peer traffic");
        }
        let (transport, limit) = (transport.clone(), limit.clone());
        let run = connection::serve_peers(port, checks_address, transport, server.clone(), limit);
        server.spawn("peers", run)
    };
    listeners.peers.drain(..).map(serve).collect()
}

pub(super) fn serve_clients(
    server: &Arc<Server>,
    listeners: Listeners,
    client_runtime: &Runtime,
) -> Vec<Task> {
    let is_http_separate = !listeners.http_only.is_empty();
    let services = Services::new(server);
    let client = PortHandlers {
        http: if is_http_separate {
            axum::Router::new()
        } else {
            http::client_routes(server, &services)
        },
        grpc: Some(services.clone()),
    };

    let http_only = PortHandlers {
        grpc: None,
        http: http::client_routes(server, &services),
    };
    let metrics = PortHandlers {
        grpc: None,
        http: http::metrics_routes(server),
    };

    let traffic = if is_http_separate {
        "grpc"
    } else {
        "grpc+http"
    };

    let connections = ConnectionLimit::for_clients();
    let ports = [
        (listeners.clients, client, Some(traffic), &connections),
        (listeners.http_only, http_only, Some("http"), &connections),
        (
            listeners.metrics,
            metrics,
            None,
            &ConnectionLimit::for_metrics(),
        ),
    ];

    let mut tasks = Vec::new();
    let threads = Arc::new(ClientThreads::start(&server.node, consensus_threads()));
    for (listeners, handlers, traffic, limit) in ports {
        let handlers = Arc::new(handlers);
        for port in listeners {
            port.urls().for_each(|url| log_serving(&url, traffic));
            let run = connection::serve_clients(
                port,
                handlers.clone(),
                server.clone(),
                limit.clone(),
                threads.clone(),
            );
            tasks.push(client_runtime.tasks.spawn("clients", Box::pin(run)));
        }
    }
    tasks
}

/// `traffic` is `None` on a port for metrics.
fn log_serving(address: &MemberUrl, traffic: Option<&str>) {
    match traffic {
        Some(traffic) if address.is_tls => {
            tracing::info!(traffic, %address, "serving client traffic securely");
        }
        Some(traffic) => tracing::info!(
            traffic,
            %address,
            "serving client traffic insecurely; this is strongly discouraged!"
        ),
        None => tracing::info!(%address, "serving metrics"),
    }
}

pub(super) fn addresses(ports: &[Port]) -> Vec<SocketAddr> {
    let address = |port: &Port| port.listener.address();
    ports.iter().filter_map(address).collect()
}

pub(super) fn client_urls(config: &ServerConfig, ports: &[Port]) -> Vec<String> {
    if config.advertise_client.is_empty() {
        let urls = ports.iter().flat_map(Port::urls);
        urls.map(|url| url.to_string()).collect()
    } else {
        config.advertise_client.clone()
    }
}
