//! Opens connections to peer URLs, with or without TLS.

use std::{error::Error, io::ErrorKind, time::Duration};

use catena_runtime::NetError;
use catena_tls::{Stream, TlsContext, socket_server_name};
use futures_util::{TryFutureExt, future::BoxFuture};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use tokio::net::{TcpStream, UnixStream};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{BoxError, ServiceExt, service_fn};

/// Whether the scheme of a peer URL is `https` or `unixs`.
pub(super) fn uses_tls(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("unixs://")
}

/// Connects to `url`. `socket_timeout` limits the time to open the socket, but not the TLS
/// handshake. `configure` sets the options of HTTP/2.
// Boxed, so that only this crate compiles the future.
pub(super) fn dial<'a>(
    url: &'a str,
    tls: &'a TlsContext,
    socket_timeout: Duration,
    configure: fn(Endpoint) -> Endpoint,
) -> BoxFuture<'a, Result<Channel, NetError>> {
    Box::pin(async move {
        let connect = async {
            if !uses_tls(url) {
                let endpoint = configure(Endpoint::from_shared(url.to_owned())?);
                return endpoint.connect_timeout(socket_timeout).connect().await;
            }
            let (url, tls) = (url.to_owned(), tls.clone());
            let open = move |_: Uri| {
                open_socket(url.clone(), tls.clone(), socket_timeout).map_ok(TokioIo::new)
            };
            // The connector ignores this URL, and so does the peer.
            let endpoint = configure(Endpoint::from_static("http://peer"));
            endpoint.connect_with_connector(service_fn(open)).await
        };

        let connected = connect.await;
        connected.map_err(|error| NetError::Unreachable(format!("{url}: {}", root_cause(&error))))
    })
}

/// Opens a socket to `url`, and makes the TLS handshake if the URL has TLS.
pub(super) async fn open_socket(
    url: String,
    tls: TlsContext,
    socket_timeout: Duration,
) -> Result<Box<dyn Stream>, BoxError> {
    let uri: Uri;
    let (socket, server_name): (Box<dyn Stream>, _) = match url.split_once("://") {
        Some(("unix" | "unixs", path)) => (
            Box::new(UnixStream::connect(path).await?),
            socket_server_name(path),
        ),
        _ => {
            uri = url.parse()?;
            let mut tcp = HttpConnector::new();
            tcp.enforce_http(false);
            tcp.set_nodelay(true);
            tcp.set_connect_timeout(Some(socket_timeout));
            let socket = tcp.oneshot(uri.clone()).await?.into_inner();
            (Box::new(socket), uri.host().unwrap_or_default())
        }
    };

    if uses_tls(&url) {
        Ok(tls.connect(server_name, socket).await?)
    } else {
        Ok(socket)
    }
}

/// Whether a new connection to `url` is refused. If it is accepted, nothing is sent.
pub(super) async fn is_refused(url: &str) -> bool {
    let error = match url.split_once("://") {
        Some(("unix" | "unixs", path)) => UnixStream::connect(path).await.err(),
        Some((_, address)) => TcpStream::connect(address.trim_end_matches('/'))
            .await
            .err(),
        None => None,
    };
    error.is_some_and(|error| error.kind() == ErrorKind::ConnectionRefused)
}

/// tonic's own text is only "transport error".
fn root_cause<'a>(mut error: &'a (dyn Error + 'static)) -> &'a (dyn Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}
