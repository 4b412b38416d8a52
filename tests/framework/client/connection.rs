//! The connection of a [`Client`](super::Client): with or without TLS, and with or without a token.

use std::time::Duration;

use anyhow::Result;
use catena_tls::{Stream, TlsContext};
use hyper_util::rt::TokioIo;
use tokio::{net::TcpStream, time::timeout};
use tonic::{
    Request, Status,
    metadata::AsciiMetadataValue,
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, Endpoint, Uri},
};
use tower::{BoxError, service_fn};

/// Time limit of a TCP handshake. A TLS handshake has none, since it waits for the member's process.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// h2 closes a connection when its unread small frames, at up to 256 bytes each, exceed half of this
/// window. With the default of 5 MiB, a test that is 12,000 responses behind would lose its connection.
const CONNECTION_WINDOW_BYTES: u32 = 64 << 20;

/// The transport of the stubs.
pub type Connection = InterceptedService<Channel, Token>;

/// Adds a token to each call, if there is one.
#[derive(Clone, Debug, Default)]
pub struct Token(pub(super) Option<AsciiMetadataValue>);

impl Interceptor for Token {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(token) = &self.0 {
            request.metadata_mut().insert("token", token.clone());
        }
        Ok(request)
    }
}

/// A channel that connects on first use, and again after a failure.
pub(super) fn channel(url: &str, tls: Option<TlsContext>) -> Result<Channel> {
    let endpoint = Endpoint::from_shared(url.to_owned())?
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
    Ok(match tls {
        None => endpoint.connect_timeout(CONNECT_TIMEOUT).connect_lazy(),
        Some(tls) => {
            endpoint.connect_with_connector_lazy(service_fn(move |uri| connect(uri, tls.clone())))
        }
    })
}

async fn connect(uri: Uri, tls: TlsContext) -> Result<TokioIo<Box<dyn Stream>>, BoxError> {
    let address = uri.authority().ok_or("the URL has no address")?;
    let stream = timeout(CONNECT_TIMEOUT, TcpStream::connect(address.as_str())).await??;
    stream.set_nodelay(true)?;
    let stream = tls.connect(address.host(), Box::new(stream)).await?;
    Ok(TokioIo::new(stream))
}
