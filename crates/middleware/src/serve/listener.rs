//! Accepting connections, and stopping.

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
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Handle,
    sync::Semaphore,
    task::{JoinHandle, JoinSet},
};
use tokio_util::sync::CancellationToken;
use tower::Service;

use super::{
    ConnectionLimits, ServerTls,
    connection::{Server, serve_connection},
    threads::Thread,
};

/// The most open connections. Each needs a task and some buffers.
const CONNECTIONS_MAX: usize = 16 << 10;

/// The fewest connections that are allowed, however few files the process may open.
const CONNECTIONS_MIN: usize = 16;

/// File descriptors that are left for everything else, such as connections to the store.
const RESERVED_DESCRIPTORS: usize = 150;

/// Pause after accepting has failed, for example because there are no more file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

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

    let task = spawn(run(listener, service, server, threads, stopping.clone()));
    Ok(ServerHandle {
        address,
        is_draining,
        stopping,
        task,
    })
}

async fn run<S>(
    listener: TcpListener,
    service: S,
    server: Arc<Server>,
    threads: Threads,
    stopping: CancellationToken,
) where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send,
{
    let slots = Arc::new(Semaphore::new(connections_max()));
    let mut connections = JoinSet::new();
    let start = |connections: &mut JoinSet<()>, (stream, peer), permit| {
        let (service, server) = (service.clone(), server.clone());
        // Polling `cancelled()` locks the mutex of the token. With a child token, connections do not
        // compete for one mutex.
        let stopping = stopping.child_token();
        let thread = (threads == Threads::PerCore).then(Thread::least_loaded);
        let thread = thread.flatten();
        let runtime = thread.as_ref().map(|thread| thread.runtime.clone());

        let connection = async move {
            let _held = (permit, thread);
            match TcpStream::from_std(stream) {
                Ok(stream) => serve_connection(stream, peer, service, server, stopping).await,
                Err(error) => tracing::warn!(%error, "failed to accept a connection"),
            }
        };
        connections.spawn_on(connection, &runtime.unwrap_or_else(Handle::current));
    };

    loop {
        let accepted = async {
            let permit = slots.clone().acquire_owned().await;
            let accepted = listener.accept().await;
            // The runtime that serves the connection registers its socket again.
            let accepted = accepted.and_then(|(stream, peer)| Ok((stream.into_std()?, peer)));
            (accepted, permit)
        };

        let (accepted, permit) = tokio::select! {
            biased;
            () = stopping.cancelled() => break,
            Some(_ended) = connections.join_next() => continue,
            accepted = accepted => accepted,
        };

        match accepted {
            Ok(accepted) => start(&mut connections, accepted, permit.ok()),
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }

    // Closing the listener resets the connections in its backlog, whose clients may have sent requests.
    if let Ok(listener) = listener.into_std() {
        while let Ok(permit) = slots.clone().try_acquire_owned()
            && let Ok((stream, peer)) = listener.accept()
            && stream.set_nonblocking(true).is_ok()
        {
            start(&mut connections, (stream, peer), Some(permit));
        }
    }

    let drained = tokio::time::timeout(server.limits.drain, async {
        while connections.join_next().await.is_some() {}
    });
    if drained.await.is_err() {
        tracing::warn!(
            left = connections.len(),
            "closing connections that did not finish in time"
        );
    }
}
