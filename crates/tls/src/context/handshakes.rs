//! [`TlsContext`]: handshakes as a server and as a client.

use std::{io, pin::Pin, sync::Arc};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite},
    sync::Mutex,
    task::spawn_blocking,
};
use tokio_rustls::{
    LazyConfigAcceptor, TlsConnector,
    rustls::{
        AlertDescription, CommonState, Error,
        pki_types::{CertificateDer, ServerName},
        server::Acceptor,
    },
};

use super::{
    PeerNames, Peers, TlsSettings,
    files::{Files, NAME_NOT_ALLOWED},
    names::without_brackets,
};
use crate::{Summary, Unusable, handshake_failure};

/// A connection, with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Boxed, so that the handshake is compiled only in this crate.
type Handshake<'a, T> = Pin<Box<dyn Future<Output = Result<T, Refusal>> + Send + 'a>>;

/// Makes handshakes with the current files of its settings. If a changed file cannot be used, its
/// previous content stays in use. Clones share the files.
///
/// Handshakes have no time limit; the caller sets one.
#[derive(Clone, Debug)]
pub struct TlsContext {
    files: Arc<Files>,
    /// Held while the files are checked, so that a flood of handshakes occupies only one thread.
    reading: Arc<Mutex<()>>,
}

/// A connection after a successful handshake.
#[non_exhaustive]
pub struct Accepted {
    /// The connection, which encrypts and decrypts.
    pub stream: Box<dyn Stream>,
    /// The names in the client's certificate, if it was verified.
    pub client: Option<PeerNames>,
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
#[non_exhaustive]
pub struct Refusal {
    /// The cause, in words.
    pub cause: String,
    /// The host name that the client asked for (SNI); empty if it is unknown.
    pub server_name: String,
    /// Whether the client closed the connection before it began a handshake, as health checks do.
    pub is_probe: bool,
}

impl Refusal {
    /// A refusal with this cause.
    pub fn new(cause: impl ToString) -> Self {
        Self {
            cause: cause.to_string(),
            server_name: String::new(),
            is_probe: false,
        }
    }

    /// Two causes begin with etcd's texts, which operators search for.
    fn of_handshake(error: &io::Error, peer: &str) -> Self {
        let cause = handshake_failure(error, peer);
        Self::new(match error.get_ref().and_then(|e| e.downcast_ref()) {
            Some(Error::InvalidCertificate(error)) if *error == NAME_NOT_ALLOWED => format!(
                "client certificate authentication failed: the certificate of {peer} has none of the allowed names"
            ),
            Some(Error::AlertReceived(AlertDescription::BadCertificate)) => {
                format!("remote error: tls: bad certificate: {cause}")
            }
            _ => cause,
        })
    }
}

/// A client without a certificate that trusts the authorities of the system.
impl Default for TlsContext {
    fn default() -> Self {
        Self::new(TlsSettings::default())
    }
}

impl TlsContext {
    fn new(settings: TlsSettings) -> Self {
        Self {
            files: Arc::new(Files::new(settings)),
            reading: Arc::default(),
        }
    }

    /// Reads the files, and fails if one of them cannot be used. Blocks while they are read.
    pub fn open(settings: TlsSettings) -> Result<Self, Unusable> {
        let context = Self::new(settings);
        context.files.check()?;
        Ok(context)
    }

    /// The settings.
    pub fn settings(&self) -> &TlsSettings {
        self.files.settings()
    }

    /// Why a changed file cannot be used. Blocks while files are read.
    #[doc(hidden)]
    pub fn reload_error(&self) -> Option<String> {
        self.files.reload_error()
    }

    /// Makes the handshake of a server, for HTTP/2 or HTTP/1.1.
    pub fn accept(&self, stream: Box<dyn Stream>) -> Handshake<'_, Accepted> {
        const PEER: &str = "the client";

        Box::pin(async move {
            let hello = LazyConfigAcceptor::new(Acceptor::default(), stream).await;
            let hello = hello.map_err(|error| Refusal {
                is_probe: matches!(
                    error.kind(),
                    io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
                ),
                ..Refusal::of_handshake(&error, PEER)
            })?;
            let server_name = hello.client_hello().server_name().map(str::to_owned);

            let config = self.read(Files::server_config).await?;
            let stream = hello.into_stream(config).await.map_err(|error| Refusal {
                server_name: server_name.unwrap_or_default(),
                ..Refusal::of_handshake(&error, PEER)
            })?;
            let certificate = peer_certificate(stream.get_ref().1);
            Ok(Accepted {
                client: certificate.as_deref().map(PeerNames::of),
                stream: self.admit(certificate.as_deref(), Box::new(stream)),
            })
        })
    }

    /// Makes the handshake of a client with `host`, for HTTP/2. An IPv6 address may be in brackets.
    pub fn connect(&self, host: &str, stream: Box<dyn Stream>) -> Handshake<'_, Box<dyn Stream>> {
        let name = ServerName::try_from(without_brackets(host).to_owned());
        Box::pin(async move {
            let name = name.map_err(Refusal::new)?;
            let connector = TlsConnector::from(self.read(Files::client_config).await?);
            match connector.connect(name, stream).await {
                Ok(stream) => {
                    let certificate = peer_certificate(stream.get_ref().1);
                    Ok(self.admit(certificate.as_deref(), Box::new(stream)))
                }
                Err(error) => Err(Refusal::of_handshake(&error, "the server")),
            }
        })
    }

    /// Whether a trusted server of HTTP/2 refuses the certificate of this client as revoked. In TLS 1.3,
    /// the refusal arrives after the handshake, in place of the server's first bytes.
    #[doc(hidden)]
    pub async fn is_revoked_by(&self, host: &str, stream: Box<dyn Stream>) -> bool {
        let Ok(mut stream) = self.connect(host, stream).await else {
            return false;
        };
        let Err(error) = stream.read_u8().await else {
            return false;
        };
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        cause == Some(&Error::AlertReceived(AlertDescription::CertificateRevoked))
    }

    /// Applies the lock-outs in `peers` to all later handshakes, and records their certificates there.
    #[doc(hidden)]
    pub fn track(&self, peers: Arc<Peers>) {
        self.files.peers.get_or_init(|| peers);
    }

    fn admit(&self, certificate: Option<&[u8]>, stream: Box<dyn Stream>) -> Box<dyn Stream> {
        if let Some(peers) = self.files.peers.get()
            && let Some(certificate) = certificate.and_then(Summary::of)
        {
            return peers.admit(certificate, stream);
        }
        stream
    }

    async fn read<T: Send + 'static>(
        &self,
        config: fn(&Files) -> Result<T, Unusable>,
    ) -> Result<Arc<T>, Refusal> {
        let (files, turn) = (self.files.clone(), self.reading.clone().lock_owned().await);
        let read = spawn_blocking(move || {
            let _turn = turn;
            config(&files)
        });
        let config = read.await.map_err(Refusal::new)?;
        config.map(Arc::new).map_err(Refusal::new)
    }
}

fn peer_certificate(connection: &CommonState) -> Option<CertificateDer<'static>> {
    connection.peer_certificates()?.first().cloned()
}
