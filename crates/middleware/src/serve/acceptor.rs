//! [`Acceptor`]: accepts the connections of a server, and waits for them when the server stops.
//!
//! Waking another thread costs about as much as a small request. So with one thread per core, the threads
//! take turns at the listener, and each serves the connections that it accepts. A turn ends when the
//! thread has more than its share of them.

use std::{convert::Infallible, io, net, sync::Arc, time::Duration};

use axum::body::Body;
use http::{Request, Response};
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::{self, Handle},
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};
use tower::Service;

use super::{
    Threads,
    connection::{Server, serve_connection},
    connections_max,
    threads::Thread,
};

/// Pause after accepting has failed, for example because there are no more file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Acceptor<S> {
    /// It does not block. Each turn registers a copy with its runtime.
    listener: net::TcpListener,
    service: S,
    server: Arc<Server>,
    stopping: CancellationToken,
    /// One permit for each connection that may be open.
    slots: Arc<Semaphore>,
    connections: JoinSet<()>,
    /// The thread whose turn it is; `None` if connections run in the current runtime.
    thread: Option<&'static Thread>,
}

/// A connection that no task serves yet.
struct Accepted {
    stream: TcpStream,
    /// The runtime that gets the events of the stream.
    runtime: runtime::Id,
    peer: net::SocketAddr,
    slot: OwnedSemaphorePermit,
}

impl Accepted {
    fn new(stream: TcpStream, peer: net::SocketAddr, slot: OwnedSemaphorePermit) -> Self {
        Self {
            stream,
            runtime: Handle::current().id(),
            peer,
            slot,
        }
    }
}

impl<S> Acceptor<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send,
{
    pub(super) fn new(
        listener: net::TcpListener,
        service: S,
        server: Arc<Server>,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            listener,
            service,
            server,
            stopping,
            slots: Arc::new(Semaphore::new(connections_max())),
            connections: JoinSet::new(),
            thread: None,
        }
    }

    /// Returns when the server is stopped, and its connections are closed.
    pub(super) async fn run(mut self, threads: Threads) {
        if threads == Threads::PerCore {
            self.thread = Thread::least_loaded();
        }

        while !self.stopping.is_cancelled() {
            let turn = self.runtime().spawn(async move {
                if let Err(error) = self.take_turn().await {
                    tracing::warn!(%error, "failed to accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
                self
            });
            match AbortOnDropHandle::new(turn).await {
                Ok(acceptor) => self = acceptor,
                Err(_runtime_has_ended) => return,
            }
        }
        self.drain().await;
    }

    fn runtime(&self) -> Handle {
        self.thread
            .map_or_else(Handle::current, |thread| thread.runtime.clone())
    }

    /// Accepts connections until the server is stopped, or it is the turn of another thread.
    async fn take_turn(&mut self) -> io::Result<()> {
        let listener = TcpListener::from_std(self.listener.try_clone()?)?;
        loop {
            let accepted = tokio::select! {
                biased;
                () = self.stopping.cancelled() => return Ok(()),
                accepted = accept(&listener, self.slots.clone()) => accepted?,
            };

            let Some(next) = self.thread.and_then(Thread::less_loaded) else {
                self.start(accepted);
                continue;
            };
            self.thread = Some(next);
            self.start(accepted);
            return Ok(());
        }
    }

    fn start(&mut self, accepted: Accepted) {
        // Waiting for ended tasks would wake the acceptor for each of them.
        while self.connections.try_join_next().is_some() {}

        let (service, server) = (self.service.clone(), self.server.clone());
        // Polling `cancelled()` locks the mutex of the token. With a child token, connections do not
        // compete for one mutex.
        let stopping = self.stopping.child_token();
        let load = self.thread.map(Thread::add_connection);

        let connection = async move {
            let _held = (accepted.slot, load);
            let stream = if accepted.runtime == Handle::current().id() {
                Ok(accepted.stream)
            } else {
                accepted.stream.into_std().and_then(TcpStream::from_std)
            };
            match stream {
                Ok(stream) => {
                    serve_connection(stream, accepted.peer, service, server, stopping).await
                }
                Err(error) => tracing::warn!(%error, "failed to accept a connection"),
            }
        };
        self.connections.spawn_on(connection, &self.runtime());
    }

    /// Closes the listener, and gives the connections their time to finish.
    async fn drain(mut self) {
        // Closing the listener resets the connections in its backlog, whose clients may have sent requests.
        while let Ok(slot) = self.slots.clone().try_acquire_owned()
            && let Ok((stream, peer)) = self.listener.accept()
            && stream.set_nonblocking(true).is_ok()
            && let Ok(stream) = TcpStream::from_std(stream)
        {
            self.start(Accepted::new(stream, peer, slot));
        }
        drop(self.listener);

        let connections = &mut self.connections;
        let all_closed = async { while connections.join_next().await.is_some() {} };
        if timeout(self.server.limits.drain, all_closed).await.is_err() {
            tracing::warn!(
                left = connections.len(),
                "closing connections that did not finish in time; a longer --stop-timeout gives them more"
            );
        }
    }
}

/// Waits for a free slot, and then for a connection.
async fn accept(listener: &TcpListener, slots: Arc<Semaphore>) -> io::Result<Accepted> {
    let slot = slots.acquire_owned().await.map_err(io::Error::other)?;
    let (stream, peer) = listener.accept().await?;
    Ok(Accepted::new(stream, peer, slot))
}
