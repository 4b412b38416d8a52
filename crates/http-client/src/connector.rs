//! [`Connector`]: opens connections to instances, over TCP or TLS.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use catena_batched_io::BatchedStream;
use catena_util::error_chain;
use futures_util::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use tokio::{net::TcpStream, time::Instant};
use tower::ServiceExt;

use crate::{
    Endpoint, Options,
    resolver::Resolver,
    stream::Stream,
    tls::{TlsClient, TlsError},
};

/// How long a connection to a host name gets new calls. The next connection resolves the name again.
/// The time is fixed, because the system's resolver does not report the TTL of an address.
pub const NAME_VALIDITY: Duration = Duration::from_secs(30);

/// Opens connections.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    /// Tries all addresses of a name.
    tcp: HttpConnector<Resolver>,
    /// `None` if endpoints that require TLS are not connected to.
    tls: Option<Arc<TlsClient>>,
    /// The time limit for opening a connection, which the caller enforces.
    pub(crate) limit: Duration,
}

impl Connector {
    /// `protocol` is negotiated with ALPN.
    pub(crate) fn new(options: &Options, protocol: &'static str) -> Self {
        let limit = options.connect_timeout;
        let mut tcp = HttpConnector::new_with_resolver(Resolver);
        tcp.set_nodelay(true);
        // This time is divided among the addresses of a name. The caller's limit expires first.
        tcp.set_connect_timeout(Some(limit.saturating_add(limit / 10)));
        let tls = options.tls.clone();
        Self {
            tcp,
            tls: tls.map(|options| Arc::new(TlsClient::new(options, protocol))),
            limit,
        }
    }

    // Boxed, so that only this crate compiles the future.
    pub(crate) fn connect<'a>(
        &'a self,
        endpoint: &'a Endpoint<'a>,
    ) -> BoxFuture<'a, Result<Stream, String>> {
        Box::pin(async move {
            let tls = match endpoint.is_secure {
                true => Some(self.tls.as_ref().ok_or(TlsError::Off.to_string())?),
                false => None,
            };

            let stream = BatchedStream::new(self.connect_tcp(endpoint).await?);
            let Some(tls) = tls else {
                return Ok(Stream::Plain(stream));
            };

            let stream = tls.connect(&endpoint.host, stream).await;
            let stream = stream.map_err(|error| error_chain(&error))?;
            Ok(Stream::Tls(Box::new(stream)))
        })
    }

    async fn connect_tcp(&self, endpoint: &Endpoint<'_>) -> Result<TcpStream, String> {
        // Most instances have an IP address, which needs neither a URI nor a list of attempts.
        if let Ok(ip) = endpoint.host.parse::<IpAddr>() {
            let stream = TcpStream::connect(SocketAddr::new(ip, endpoint.port)).await;
            let stream = stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
            return stream.map_err(|error| format!("tcp connect error: {error}"));
        }

        let uri = Uri::try_from(format!("http://{}", endpoint.address()));
        let uri = uri.map_err(|error| error_chain(&error))?;
        let stream = Box::pin(self.tcp.clone().oneshot(uri)).await;
        Ok(stream.map_err(|error| error_chain(&error))?.into_inner())
    }
}

/// From when on a connection that is opened now gets no new calls. `None` for an IP address.
pub(crate) fn retirement(endpoint: &Endpoint<'_>) -> Option<Instant> {
    let is_name = endpoint.host.parse::<IpAddr>().is_err();
    is_name.then(|| Instant::now() + NAME_VALIDITY)
}
