//! Listening sockets, TCP and Unix.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    time::Duration,
};

use catena_text::MemberUrl;
use catena_tls::Stream;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};

use super::{
    Security,
    limits::{ConnectionLimit, ConnectionPermit},
};
use crate::{Url, metrics::RejectReason, server::Server};

/// Delay after a failed `accept`, for example because there are no free file descriptors.
pub(super) const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Number of connections that may wait to be accepted, if the system allows as many. At the
/// connection limit, new clients wait in this queue.
const BACKLOG: u32 = 4096;

/// The kernel probes a connection after this time without traffic, and then at the same interval, as
/// in etcd. Otherwise, connections of machines that were switched off would stay open for hours.
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

/// A listening socket, and whether it uses TLS.
pub(crate) struct Port {
    pub(crate) listener: Listener,
    pub(crate) security: Security,
}

impl Port {
    /// The bound URLs, with the actual port. There are two if TLS is optional.
    pub(crate) fn urls(&self) -> impl Iterator<Item = MemberUrl> {
        let schemes = self.security.schemes().iter();
        schemes.map(|&is_tls| MemberUrl {
            socket: self.listener.url(),
            is_tls,
        })
    }
}

/// A listening socket.
pub(crate) enum Listener {
    Tcp(TcpListener, SocketAddr),
    Unix(UnixSocket),
}

/// A Unix socket. Its file is removed when this is dropped.
pub(crate) struct UnixSocket {
    listener: UnixListener,
    path: PathBuf,
}

/// An accepted connection.
pub(super) enum Connection {
    Tcp(TcpStream, SocketAddr),
    Unix(UnixStream),
}

impl Connection {
    pub(super) fn address(&self) -> Option<IpAddr> {
        match self {
            Self::Tcp(_, address) => Some(address.ip()),
            Self::Unix(_) => None,
        }
    }

    /// Registers the connection with the tokio runtime from which this is called.
    pub(super) fn move_to_current_runtime(self) -> io::Result<Self> {
        Ok(match self {
            Self::Tcp(stream, address) => {
                Self::Tcp(TcpStream::from_std(stream.into_std()?)?, address)
            }
            Self::Unix(stream) => Self::Unix(UnixStream::from_std(stream.into_std()?)?),
        })
    }

    /// Erases the type, so that the server is compiled once for all kinds of connections.
    pub(super) fn into_stream(self) -> Box<dyn Stream> {
        match self {
            Self::Tcp(stream, _) => Box::new(stream),
            Self::Unix(stream) => Box::new(stream),
        }
    }

    /// The remote address, for log messages.
    pub(super) fn peer(&self) -> String {
        match self {
            Self::Tcp(_, address) => address.to_string(),
            Self::Unix(_) => "unix".to_owned(),
        }
    }
}

impl Listener {
    /// Binds a URL. Port 0 binds any free port.
    pub(crate) async fn bind(url: &Url, reuse_port: bool) -> io::Result<Self> {
        match url {
            Url::Http { host, port } => {
                let host = if host.is_empty() { "0.0.0.0" } else { host };
                let listener = bind_tcp(host, *port, reuse_port).await?;
                let address = listener.local_addr()?;
                Ok(Self::Tcp(listener, address))
            }
            Url::Unix { path } => {
                let path = PathBuf::from(path);
                // Binding fails if the file exists.
                if is_abandoned_socket(&path).await {
                    std::fs::remove_file(&path)?;
                }
                let listener = UnixListener::bind(&path)?;
                Ok(Self::Unix(UnixSocket { listener, path }))
            }
        }
    }

    /// The bound address of a TCP socket.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        match self {
            Self::Tcp(_, address) => Some(*address),
            Self::Unix(_) => None,
        }
    }

    fn url(&self) -> Url {
        match self {
            Self::Tcp(_, address) => Url::http(address.ip().to_string(), address.port()),
            Self::Unix(socket) => Url::Unix {
                path: socket.path.display().to_string(),
            },
        }
    }

    /// Accepts the next connection, as soon as the limit allows another one. Closes connections
    /// from an address that has too many.
    pub(super) async fn accept_within_limit(
        &self,
        server: &Server,
        limit: &ConnectionLimit,
    ) -> (Connection, ConnectionPermit) {
        loop {
            limit.wait_for_room().await;
            let connection = match self.accept().await {
                Ok(connection) => connection,
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };

            if let Some(permit) = limit.try_acquire(connection.address()) {
                return (connection, permit);
            }

            server.metrics.count_rejection(RejectReason::Connection);
            let remote_addr = connection.peer();
            tracing::warn!(
                remote_addr,
                "connection refused: too many from this address are open"
            );
        }
    }

    /// Registers the socket with the tokio runtime from which this is called. The runtime that
    /// bound it may be busy, and would accept connections late.
    pub(super) fn move_to_current_runtime(self) -> io::Result<Self> {
        match self {
            Self::Tcp(listener, address) => {
                let listener = TcpListener::from_std(listener.into_std()?)?;
                Ok(Self::Tcp(listener, address))
            }
            unix @ Self::Unix(_) => Ok(unix),
        }
    }

    pub(super) async fn accept(&self) -> io::Result<Connection> {
        match self {
            Self::Tcp(listener, _) => {
                let (stream, address) = listener.accept().await?;
                // On macOS, this fails after a reset by the client, which must not pause the listener.
                let _first_read_fails_too = stream.set_nodelay(true);
                Ok(Connection::Tcp(stream, address))
            }
            Self::Unix(socket) => Ok(Connection::Unix(socket.listener.accept().await?.0)),
        }
    }
}

/// Whether the file is the socket of a process that was killed, so that no process accepts
/// connections on it.
async fn is_abandoned_socket(path: &Path) -> bool {
    let is_socket = std::fs::metadata(path).is_ok_and(|file| file.file_type().is_socket());
    let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
    is_socket && UnixStream::connect(path).await.is_err_and(is_refused)
}

/// Binds the preferred address of `host`. Unlike `TcpListener::bind`, this sets the backlog.
async fn bind_tcp(host: &str, port: u16, reuse_port: bool) -> io::Result<TcpListener> {
    let addresses = tokio::net::lookup_host((host, port)).await?;
    let address =
        preferred_address(addresses).ok_or_else(|| io::Error::other("the host has no address"))?;
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.set_reuseport(reuse_port)?;
    // Accepted connections inherit this.
    let keepalive = TcpKeepalive::new().with_time(TCP_KEEPALIVE);
    SockRef::from(&socket).set_tcp_keepalive(&keepalive.with_interval(TCP_KEEPALIVE))?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// The first IPv4 address or, if there is none, the first address. As in etcd, `localhost` is
/// therefore 127.0.0.1, to which etcdctl connects by default. Many systems list ::1 first.
fn preferred_address(addresses: impl Iterator<Item = SocketAddr>) -> Option<SocketAddr> {
    addresses.min_by_key(SocketAddr::is_ipv6)
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        // It may have been removed manually.
        let _gone = std::fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ipv4_addresses_are_preferred() {
        let [v6, v4, other] = ["[::1]:2379", "127.0.0.1:2379", "127.0.0.2:2379"]
            .map(|address| address.parse::<SocketAddr>().unwrap());
        assert_eq!(preferred_address([v6, v4, other].into_iter()), Some(v4));
        assert_eq!(preferred_address([v6].into_iter()), Some(v6));
    }

    #[tokio::test]
    async fn accepted_connections_are_probed() {
        let listener = bind_tcp("127.0.0.1", 0, false).await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap());
        let (client, accepted) = tokio::join!(client, listener.accept());
        let (_client, (stream, _)) = (client.unwrap(), accepted.unwrap());
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap(), TCP_KEEPALIVE);
    }

    #[tokio::test]
    async fn file_that_is_no_socket_is_not_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes");
        std::fs::write(&path, "kept").unwrap();
        let url = Url::Unix {
            path: path.display().to_string(),
        };
        assert!(Listener::bind(&url, false).await.is_err());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "kept");
    }
}
