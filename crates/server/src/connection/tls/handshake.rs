//! The start of an accepted connection: the TLS handshake, if its port has one.

use std::{net::IpAddr, time::Duration};

use catena_tls::{PeerNames, Refusal, Stream, TlsContext};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    time::timeout,
};

use super::peer_address;
use crate::{connection::listener::Connection, metrics::RejectReason, server::Server};

/// A client must complete the handshake within this time, as in etcd.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// First byte of a TLS handshake. No HTTP request begins with it.
const TLS_HANDSHAKE: u8 = 22;

/// Whether a port uses TLS.
#[derive(Clone)]
pub(crate) enum Security {
    Plain,
    Tls(TlsContext),
    /// The first byte of each connection decides.
    Both(TlsContext),
}

/// An extension of the HTTP requests that arrive over TLS. gRPC calls do not have it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OverTls;

/// The kind of program at the other end of a connection.
#[derive(Clone, Copy)]
pub(crate) enum Remote {
    Client,
    /// Another member. If `checks_address` is set, it must connect from a host that its certificate
    /// names.
    Peer {
        checks_address: bool,
    },
}

/// A connection that is ready for HTTP.
pub(crate) struct Opened {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) is_tls: bool,
    /// The names in the client's certificate, if it was verified.
    pub(crate) client: Option<PeerNames>,
}

impl Opened {
    fn plain(stream: Box<dyn Stream>) -> Self {
        Self {
            stream,
            is_tls: false,
            client: None,
        }
    }
}

impl Security {
    /// For each URL of the port, whether it uses TLS.
    pub(crate) fn schemes(&self) -> &'static [bool] {
        match self {
            Self::Plain => &[false],
            Self::Tls(_) => &[true],
            Self::Both(_) => &[false, true],
        }
    }

    /// Makes the handshake. `None` if the connection is refused, which is logged.
    pub(in crate::connection) async fn open(
        &self,
        connection: Connection,
        remote: Remote,
        server: &Server,
    ) -> Option<Opened> {
        let (remote_addr, address) = (connection.peer(), connection.address());
        let handshake = async {
            let opened = self.handshake(connection.into_stream()).await?;
            check_address(opened.client.as_ref(), remote, address, server).await?;
            Ok(opened)
        };
        let late = |_| Err(Refusal::new("the TLS handshake was not completed in time"));
        let opened = timeout(HANDSHAKE_TIMEOUT, handshake).await;
        let log = |refusal: &Refusal| log_refusal(refusal, remote, &remote_addr, server);
        opened.unwrap_or_else(late).inspect_err(log).ok()
    }

    pub(in crate::connection) async fn handshake(
        &self,
        stream: Box<dyn Stream>,
    ) -> Result<Opened, Refusal> {
        let (tls, stream) = match self {
            Self::Plain => return Ok(Opened::plain(stream)),
            Self::Tls(tls) => (tls, stream),
            Self::Both(tls) => {
                // Later reads are larger than this buffer, and bypass it.
                let mut stream = BufReader::with_capacity(1, stream);
                if !matches!(stream.fill_buf().await, Ok([TLS_HANDSHAKE])) {
                    return Ok(Opened::plain(Box::new(stream)));
                }
                (tls, Box::new(stream) as Box<dyn Stream>)
            }
        };

        let accepted = tls.accept(stream).await?;
        Ok(Opened {
            stream: accepted.stream,
            is_tls: true,
            client: accepted.client,
        })
    }
}

/// Unix sockets have no address to check.
async fn check_address(
    client: Option<&PeerNames>,
    remote: Remote,
    address: Option<IpAddr>,
    server: &Server,
) -> Result<(), Refusal> {
    match (remote, client, address) {
        (Remote::Peer { checks_address }, Some(names), Some(address)) if checks_address => {
            peer_address::check(names, address, server).await
        }
        _ => Ok(()),
    }
}

/// Logs etcd's message, with its field names.
fn log_refusal(refusal: &Refusal, remote: Remote, remote_addr: &str, server: &Server) {
    let (server_name, error) = (&refusal.server_name, &refusal.cause);
    let endpoint = match remote {
        Remote::Client => "client",
        Remote::Peer { .. } => "peer",
    };
    if refusal.is_probe {
        tracing::debug!(
            remote_addr,
            error,
            "rejected connection on {endpoint} endpoint"
        );
        return;
    }

    server.metrics.count_rejection(RejectReason::Handshake);
    tracing::warn!(
        remote_addr,
        server_name,
        error,
        "rejected connection on {endpoint} endpoint"
    );
}
