//! [`Tunnel`]: passes the connections of sqlx on to a database server.

use std::{
    io::{self, ErrorKind},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use catena_tls::Stream;
use catena_util::task::spawn;
use futures_util::FutureExt;
use tokio::{
    io::{AsyncWrite, AsyncWriteExt, copy, split},
    net::{UnixListener, UnixStream},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    mysql, postgres,
    socket_name::SocketName,
    target::{Protocol, Target},
};
use crate::error::CONNECTION_REFUSED;

/// Pause after a connection could not be accepted, because the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The SQLSTATE for a connection that fails in a way that a further attempt does not change.
const CONNECTION_FAILED: &str = "08004";

/// Dropping the tunnel closes its connections.
#[derive(Debug)]
pub(super) struct Tunnel {
    /// Its prefix is the value of sqlx's option `socket`.
    pub(super) socket: SocketName,
    _task: AbortOnDropHandle<()>,
}

struct Shared {
    target: Target,
    /// The number of failed addresses. It selects the address for new connections.
    failures: AtomicUsize,
}

impl Tunnel {
    /// sqlx appends `suffix` to the name of the socket.
    pub(super) fn start(target: Target, suffix: &str) -> io::Result<Self> {
        let socket = SocketName::new(suffix)?;
        let listener = UnixListener::bind(format!("{}{suffix}", socket.prefix))?;
        let failures = AtomicUsize::new(0);
        let task = spawn(accept(listener, Arc::new(Shared { target, failures })));
        Ok(Self {
            socket,
            _task: AbortOnDropHandle::new(task),
        })
    }
}

async fn accept(listener: UnixListener, shared: Arc<Shared>) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((client, _)) if is_this_process(&client) => {
                connections.spawn(serve(client, shared.clone()).boxed());
            }
            Ok(_other_process) => {}
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
        while connections.try_join_next().is_some() {}
    }
}

/// The tunnel presents the password and the certificate, so no other process may use it.
fn is_this_process(client: &UnixStream) -> bool {
    let pid = client.peer_cred().ok().and_then(|peer| peer.pid());
    pid == Some(std::process::id().cast_signed())
}

async fn serve(mut client: UnixStream, shared: Arc<Shared>) {
    match shared.log_in(&mut client).await {
        Ok(server) => {
            let (mut from_client, mut to_client) = client.split();
            let (mut from_server, mut to_server) = split(server);
            tokio::select! {
                _ = copy(&mut from_client, &mut to_server) => {}
                _ = copy(&mut from_server, &mut to_client) => {}
            }
        }
        Err(error) => {
            let _client_has_left = send(&mut client, &shared.refusal(&error)).await;
        }
    }
}

impl Shared {
    async fn log_in(&self, client: &mut UnixStream) -> io::Result<Box<dyn Stream>> {
        let (target, failures) = (&self.target, self.failures.load(Ordering::Relaxed));
        let (address, tls) = (
            &target.addresses[failures % target.addresses.len()],
            &target.tls,
        );
        let login = async {
            match &target.protocol {
                Protocol::MySql { password } => mysql::log_in(client, address, tls, password).await,
                Protocol::Postgres { needs_writer } => {
                    postgres::log_in(client, address, tls, *needs_writer).await
                }
            }
        };

        let limit = target.connect_timeout;
        let result = timeout(limit, login).await;
        let result =
            result.unwrap_or_else(|_| Err(io::Error::other(format!("no answer within {limit:?}"))));
        if result.is_err() {
            self.failures.fetch_max(failures + 1, Ordering::Relaxed);
        }
        result
    }

    /// The message that tells sqlx why there is no connection, as if the server had sent it.
    fn refusal(&self, error: &io::Error) -> Vec<u8> {
        let has_others = self.target.addresses.len() > 1;
        let state = match has_others || error.kind() == ErrorKind::ConnectionRefused {
            true => CONNECTION_REFUSED,
            false => CONNECTION_FAILED,
        };
        match self.target.protocol {
            Protocol::MySql { .. } => mysql::error(state, error),
            Protocol::Postgres { .. } => postgres::error(state, error),
        }
    }
}

pub(super) async fn send(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.flush().await
}
