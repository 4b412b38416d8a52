//! [`Connector`]: opens connections to one endpoint, with or without TLS.

use std::{error::Error as StdError, fmt, io, path::PathBuf, time::Duration};

use catena_tls::{Stream, handshake_failure};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use tokio::{net::UnixStream, time::timeout};
use tokio_rustls::rustls::{self, CertificateError, InvalidMessage, ProtocolVersion};
use tonic::transport::{Channel, Endpoint, Uri};
use tower::{BoxError, ServiceExt, service_fn};

use super::{Options, address::invalid_endpoint, preface, tls::TlsClient};
use crate::Result;

/// HTTP/2 flow control: how much data a member may send on one stream before the client reads it.
/// This limits the memory that an unread watcher uses.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;

/// The window of the whole connection is the largest that HTTP/2 allows. Only the windows of the
/// streams limit the data, so unread streams cannot block the others.
const CONNECTION_WINDOW_BYTES: u32 = i32::MAX as u32;

/// Opens connections to one endpoint.
#[derive(Clone)]
pub(super) struct Connector {
    endpoint: Endpoint,
    tcp: HttpConnector,
    /// Used in place of TCP.
    socket: Option<PathBuf>,
    tls: Option<TlsClient>,
    /// Applies to the whole connection, including the TLS handshake.
    timeout: Duration,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Connector")
            .field(self.endpoint.uri())
            .finish()
    }
}

const TIMED_OUT: &str = "timed out";

/// Why a connection could not be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot connect to {url}: {reason}")]
struct ConnectError {
    url: String,
    reason: String,
}

impl Connector {
    /// `host` may have a port.
    pub(super) fn new(host: &str, options: Options, tls: Option<TlsClient>) -> Result<Self> {
        let scheme = if tls.is_some() { "https" } else { "http" };
        let endpoint = Endpoint::from_shared(format!("{scheme}://{host}"))
            .map_err(|error| invalid_endpoint(host, error))?
            .http2_keep_alive_interval(options.ping_interval)
            .keep_alive_timeout(options.ping_timeout)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);

        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);

        // The addresses of a host share this time.
        tcp.set_connect_timeout(Some(options.connect_timeout));
        Ok(Self {
            endpoint,
            tcp,
            socket: None,
            tls,
            timeout: options.connect_timeout,
        })
    }

    /// The same connector, for a Unix socket if there is a path.
    pub(super) fn with_socket(self, socket: Option<PathBuf>) -> Self {
        Self { socket, ..self }
    }

    /// The endpoint, such as `http://127.0.0.1:2379`.
    pub(super) fn url(&self) -> String {
        if let Some(path) = &self.socket {
            let scheme = if self.tls.is_some() { "unixs" } else { "unix" };
            return format!("{scheme}://{}", path.display());
        }
        let url = self.endpoint.uri().to_string();
        url.trim_end_matches('/').to_owned()
    }

    /// Creates a connection, which is opened by the first call that uses it.
    pub(super) fn open_lazily(&self) -> Channel {
        let connector = self.clone();
        self.endpoint
            .connect_with_connector_lazy(service_fn(move |uri| connector.clone().open(uri)))
    }

    async fn open(self, uri: Uri) -> Result<TokioIo<Box<dyn Stream>>, ConnectError> {
        let reason = match timeout(self.timeout, self.open_stream(uri)).await {
            Ok(Ok(stream)) => return Ok(TokioIo::new(stream)),
            Ok(Err(error)) => reason(&*error),
            Err(_elapsed) => TIMED_OUT.to_owned(),
        };
        Err(ConnectError {
            url: self.url(),
            reason,
        })
    }

    async fn open_stream(&self, uri: Uri) -> Result<Box<dyn Stream>, BoxError> {
        let host = uri.host().unwrap_or_default().to_owned();
        let stream: Box<dyn Stream> = match &self.socket {
            Some(path) => Box::new(UnixStream::connect(path).await?),
            None => Box::new(self.tcp.clone().oneshot(uri).await?.into_inner()),
        };
        let Some(tls) = &self.tls else {
            return Ok(stream);
        };

        let stream = Box::new(tls.connect(&host, stream).await?);
        if stream.get_ref().1.protocol_version() != Some(ProtocolVersion::TLSv1_3) {
            return Ok(stream);
        }

        match preface::exchange(stream, self.timeout / 4).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(handshake_failure(&error, "the server").into()),
        }
    }
}

/// The cause of an error, in the style of this crate's messages.
fn reason(error: &(dyn StdError + 'static)) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }

    let Some(error) = cause.downcast_ref::<io::Error>() else {
        return cause.to_string();
    };

    match error.kind() {
        io::ErrorKind::TimedOut => return TIMED_OUT.to_owned(),
        io::ErrorKind::UnexpectedEof => {
            return "the server closed the connection during the TLS handshake, check that it \
                    uses TLS"
                .to_owned();
        }
        _ => {}
    }

    if let Some(error) = error.get_ref().and_then(|inner| inner.downcast_ref()) {
        return tls_reason(error);
    }

    // The system's errors look like "Connection refused (os error 111)".
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    let (first, rest) = text.split_at_checked(1).unwrap_or_default();
    first.to_ascii_lowercase() + rest
}

fn tls_reason(error: &rustls::Error) -> String {
    match error {
        // The signature is wrong if the issuer has the name of a trusted authority but another key.
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "its certificate is not signed by a trusted authority".to_owned(),
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "it does not use TLS".to_owned()
        }
        rustls::Error::InvalidCertificate(
            CertificateError::Other(_)
            | CertificateError::UnsupportedSignatureAlgorithmContext { .. },
        ) => catena_tls::handshake_failure(&io::Error::other(error.clone()), "the server"),
        error => error.to_string(),
    }
}
