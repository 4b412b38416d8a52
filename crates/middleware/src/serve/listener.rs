//! Starting and stopping a server.

use std::{
    convert::Infallible,
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::body::Body;
use catena_telemetry::metrics::open_files_max;
use catena_util::task::spawn;
use http::{Request, Response};
use socket2::{SockRef, TcpKeepalive};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tower::Service;

use super::{ConnectionLimits, ServerTls, acceptor::Acceptor, connection::Server};

/// The most open connections. Each needs a task and some buffers.
const CONNECTIONS_MAX: usize = 16 << 10;

/// The fewest connections that are allowed, however few files the process may open.
const CONNECTIONS_MIN: usize = 16;

/// File descriptors that are left for everything else, such as connections to the store.
const RESERVED_DESCRIPTORS: usize = 150;

/// Idle time of a connection before the kernel sends TCP keepalive probes, and the interval between
/// the probes. Without them, a WebSocket whose client has lost its network would never
/// be closed.
const TCP_KEEPALIVE: Duration = Duration::from_secs(15);

/// The most unsent bytes of a connection in the kernel. By default, a client must read megabytes before
/// the next write succeeds, so a slow client would seem to make no progress.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// The most open connections of a server. Further clients wait until a connection is closed.
pub fn connections_max() -> usize {
    let descriptors = open_files_max().map_or(usize::MAX, |limit| limit as usize);
    let left = descriptors.saturating_sub(RESERVED_DESCRIPTORS);
    left.clamp(CONNECTIONS_MIN, CONNECTIONS_MAX)
}

/// Where the connections of a server run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Threads {
    /// In the current runtime, where a handler that blocks does not delay the others.
    #[default]
    Shared,
    /// On one thread per core. This is faster, but handlers must not block.
    PerCore,
}

/// Options of [`serve_on`].
#[derive(Clone, Copy, Debug)]
pub struct ServeOptions {
    /// Where the connections run.
    pub threads: Threads,
    /// Whether HTTP/2 clients must answer pings. A ping waits behind unread data, so a client that
    /// reads slowly answers too late. Without pings, `write_idle` also applies to each response, except in gRPC.
    pub sends_pings: bool,
}

impl From<Threads> for ServeOptions {
    fn from(threads: Threads) -> Self {
        Self {
            threads,
            sends_pings: true,
        }
    }
}

/// A running server.
#[derive(Debug)]
pub struct ServerHandle {
    address: SocketAddr,
    is_draining: Arc<AtomicBool>,
    stopping: CancellationToken,
    task: JoinHandle<()>,
}

impl ServerHandle {
    /// The address that the server listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Adds `connection: close` to all further HTTP/1 responses, because the server will stop soon.
    pub(crate) fn start_draining(&self) {
        self.is_draining.store(true, Relaxed);
    }

    /// Stops accepting connections, and asks the clients of open ones to finish.
    pub fn stop_accepting(&self) {
        self.stopping.cancel();
    }

    /// Waits until the last connection of a stopped server is closed.
    pub async fn finished(self) {
        if let Err(error) = self.task.await {
            tracing::error!(%error, "the server's accept loop has panicked");
        }
    }
}

/// Starts a server in a task of its own.
pub fn serve<S>(
    listener: TcpListener,
    service: S,
    limits: ConnectionLimits,
) -> io::Result<ServerHandle>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send,
{
    serve_with_tls(listener, service, limits, None)
}

/// Like [`serve`]. If `tls` is given, clients must use it.
pub fn serve_with_tls<S>(
    listener: TcpListener,
    service: S,
    limits: ConnectionLimits,
    tls: Option<ServerTls>,
) -> io::Result<ServerHandle>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send,
{
    serve_on(Threads::Shared, listener, service, limits, tls)
}

/// Like [`serve_with_tls`], on the given threads.
pub fn serve_on<S>(
    options: impl Into<ServeOptions>,
    listener: TcpListener,
    service: S,
    limits: ConnectionLimits,
    tls: Option<ServerTls>,
) -> io::Result<ServerHandle>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send,
{
    let ServeOptions {
        threads,
        sends_pings,
    } = options.into();
    let address = listener.local_addr()?;

    // The kernel reduces this backlog to its maximum.
    SockRef::from(&listener).listen(i32::MAX)?;

    // Connections inherit this from the listener.
    let keep_alive = TcpKeepalive::new().with_time(TCP_KEEPALIVE);
    SockRef::from(&listener).set_tcp_keepalive(&keep_alive.with_interval(TCP_KEEPALIVE))?;
    #[cfg(target_os = "linux")]
    SockRef::from(&listener).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;

    let stopping = CancellationToken::new();
    let is_draining = Arc::new(AtomicBool::new(false));
    let server = Arc::new(Server {
        limits,
        tls,
        sends_pings,
        is_draining: is_draining.clone(),
    });

    let acceptor = Acceptor::new(listener.into_std()?, service, server, stopping.clone());
    let task = spawn(acceptor.run(threads));
    Ok(ServerHandle {
        address,
        is_draining,
        stopping,
        task,
    })
}
