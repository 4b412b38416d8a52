//! TLS for servers: the certificate, the certificates of clients, and the handshake.
//!
//! Versions 1.2 and 1.3 are supported. The client selects HTTP/2 or HTTP/1.1 with ALPN; a client
//! without ALPN gets HTTP/1.1, unless it starts with the preface of HTTP/2.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use catena_tls::{
    FileError, HostCertificates, Reloader, ServerCertificates, Trust, handshake_failure,
};
use catena_util::task::spawn_blocking;
use tokio::{io::AsyncWriteExt, net::TcpStream};
use tokio_rustls::{
    TlsAcceptor,
    rustls::{ConfigBuilder, ServerConfig, crypto::ring, server::WantsServerCert},
    server::TlsStream,
};

use super::{early_response::early_response, write_timeout::WriteTimeout};
use crate::error::reasons;

/// The protocols for ALPN, in order of preference.
const PROTOCOLS: [&str; 2] = ["h2", "http/1.1"];

/// An extension of requests that arrive over TLS.
#[derive(Clone, Copy, Debug)]
pub struct OverTls;

/// An extension of requests whose client has a verified certificate with a URI, such as a SPIFFE id.
#[derive(Clone, Debug)]
pub struct PeerUri(pub Arc<str>);

impl PeerUri {
    pub(super) fn of<S>(stream: &TlsStream<S>) -> Option<Self> {
        let certificate = stream.get_ref().1.peer_certificates()?.first()?;
        Some(Self(catena_tls::uri_name(certificate)?.into()))
    }
}

/// An extension of requests whose client has a verified certificate without a URI: its common name.
#[derive(Clone, Debug)]
pub struct PeerName(pub Arc<str>);

impl PeerName {
    pub(super) fn of<S>(stream: &TlsStream<S>) -> Option<Self> {
        let certificate = stream.get_ref().1.peer_certificates()?.first()?;
        Some(Self(catena_tls::common_name(certificate)?.into()))
    }
}

/// The files for TLS of a server, in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerTlsFiles {
    /// The server's certificate, followed by its intermediate certificates.
    pub certificate: PathBuf,
    /// The private key of the certificate.
    pub key: PathBuf,
    /// Certificate authorities. If given, clients must present a certificate that one of them has
    /// signed, or exactly one of these certificates (mutual TLS).
    pub client_ca: Option<PathBuf>,
}

impl ServerTlsFiles {
    /// Creates the value from three settings, each of which can be empty. `None` if all are empty.
    ///
    /// `flags` is the common prefix of the flags, for error messages: `--tls` for `--tls-cert`,
    /// `--tls-key` and `--tls-client-ca`.
    pub fn from_settings(
        flags: &str,
        certificate: &str,
        key: &str,
        client_ca: &str,
    ) -> Result<Option<Self>, String> {
        let path = |text: &str| (!text.is_empty()).then(|| PathBuf::from(text));
        match (path(certificate), path(key), path(client_ca)) {
            (Some(certificate), Some(key), client_ca) => Ok(Some(Self {
                certificate,
                key,
                client_ca,
            })),
            (None, None, None) => Ok(None),
            (None, None, Some(_)) => Err(format!(
                "{flags}-client-ca has no effect without TLS: set {flags}-cert and {flags}-key as well"
            )),
            (Some(_), None, _) | (None, Some(_), _) => Err(format!(
                "{flags}-cert and {flags}-key belong together: set both, or neither"
            )),
        }
    }

    /// When the certificate or one of its chain expires, in seconds since 1970. Reads the file.
    #[doc(hidden)]
    pub fn expiry(&self) -> Option<u64> {
        catena_tls::expiry(&self.certificate)
    }

    fn paths(&self) -> Vec<PathBuf> {
        let files = [&self.certificate, &self.key].into_iter();
        files.chain(&self.client_ca).cloned().collect()
    }
}

/// Further certificates of a server, for the clients that ask for their names.
#[derive(Clone, Debug, Default)]
pub struct MoreCertificates {
    /// Their `client_ca` is not used.
    pub files: Vec<ServerTlsFiles>,
    /// Certificates that are not in files.
    pub hosts: Option<HostCertificates>,
}

/// The TLS configuration of a server. Clones share it.
///
/// The files are checked for changes at each new connection, so that certificates can be renewed
/// without a restart. Open connections keep theirs. A changed file that cannot be used is reported
/// in the log, and the previous certificate stays in use.
#[derive(Clone, Debug)]
pub struct ServerTls {
    config: Arc<Reloader<ServerConfig, FileError>>,
}

impl ServerTls {
    /// Reads the files, which must be usable.
    pub fn open(files: ServerTlsFiles) -> Result<Self, FileError> {
        Self::open_all(vec![files], HostCertificates::default())
    }

    /// Like [`open`](Self::open), for several certificates. The first files are the default, and name
    /// the CA of clients.
    #[doc(hidden)]
    pub fn open_all(
        files: Vec<ServerTlsFiles>,
        hosts: HostCertificates,
    ) -> Result<Self, FileError> {
        let paths = files.iter().flat_map(ServerTlsFiles::paths).collect();
        let config = Reloader::new(paths, move || {
            build_config(&files, &hosts, Trust::server_config)
        });
        config.load()?;
        Ok(Self {
            config: Arc::new(config),
        })
    }

    /// For a service in the mesh, which refuses single requests without a [`PeerUri`]. Handshakes
    /// fail until the files exist.
    #[doc(hidden)]
    pub fn of_mesh(files: ServerTlsFiles) -> Self {
        let paths = files.paths();
        let (files, hosts) = ([files], HostCertificates::default());
        let build = move || build_config(&files, &hosts, Trust::optional_server_config);
        Self {
            config: Arc::new(Reloader::new(paths, build)),
        }
    }

    /// Why a changed file cannot be used. Blocks while files are read.
    #[doc(hidden)]
    pub fn reload_error(&self) -> Option<String> {
        self.config.reload_error()
    }

    /// Performs the handshake. A client that uses HTTP without TLS gets the error `HTTPS_REQUIRED`.
    ///
    /// The text of an error names the cause in words. Its kind is `UnexpectedEof` or
    /// `ConnectionReset` if the client has only closed the connection, as port checks do.
    pub(super) async fn accept(
        &self,
        stream: TcpStream,
        write_idle: Duration,
    ) -> io::Result<TlsStream<WriteTimeout>> {
        let mut first = [0; 3];
        let received = stream.peek(&mut first).await?;
        if is_plain_http(&first[..received]) {
            // The cause is the same if the client does not wait for the response.
            let _closed = refuse_plain_http(stream).await;
            return Err(io::Error::other(
                "the client does not use TLS: it sent plain HTTP",
            ));
        }

        let config = Arc::clone(&self.config);
        let config = spawn_blocking(move || config.load()).await?;
        let acceptor = TlsAcceptor::from(config.map_err(io::Error::other)?);
        let stream = WriteTimeout::new(stream, write_idle);
        let accepted = acceptor.accept(stream).await;
        accepted
            .map_err(|error| io::Error::new(error.kind(), handshake_failure(&error, "the client")))
    }
}

fn build_config(
    files: &[ServerTlsFiles],
    hosts: &HostCertificates,
    with_clients: fn(&Trust) -> ConfigBuilder<ServerConfig, WantsServerCert>,
) -> Result<ServerConfig, FileError> {
    let mut certificates = ServerCertificates::new(hosts.clone());
    for pair in files {
        certificates.read(&pair.certificate, &pair.key)?;
    }
    let client_ca = files.first().and_then(|first| first.client_ca.as_ref());
    let config = match client_ca {
        Some(path) => with_clients(&Trust::read(path)?),
        None => ServerConfig::builder_with_provider(Arc::new(catena_tls::ring_provider()))
            .with_safe_default_protocol_versions()
            .expect("ring supports both versions of TLS")
            .with_no_client_auth(),
    };
    let mut config = config.with_cert_resolver(Arc::new(certificates));
    // Without tickets, only the last 256 clients could resume their sessions. A client with a
    // certificate gets none, because a ticket would outlast a certificate that expires.
    if client_ca.is_none() {
        config.ticketer = ring::Ticketer::new().expect("the system has random numbers");
    }
    config.alpn_protocols = PROTOCOLS.map(|name| name.as_bytes().to_vec()).into();
    Ok(config)
}

/// Whether these first bytes of a connection are HTTP/1 without TLS. TLS messages do not begin with a
/// letter.
///
/// HTTP/2 (`PRI * HTTP/2.0`) is left to the handshake, which answers with an alert. Its clients could
/// not read a response of HTTP/1.1, but some recognise the alert, such as those of the registry.
fn is_plain_http(first: &[u8]) -> bool {
    first.first().is_some_and(u8::is_ascii_alphabetic) && first != b"PRI"
}

async fn refuse_plain_http(mut stream: TcpStream) -> io::Result<()> {
    let response = early_response(&reasons::HTTPS_REQUIRED);
    stream.write_all(response.as_bytes()).await?;
    stream.shutdown().await?;
    // If the socket were closed with unread data, the connection would be reset, and the client could
    // lose the response.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;

    /// A directory with two certificates and their keys: `a.pem`, `a.key`, `b.pem` and `b.key`.
    fn directory() -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        for name in ["a", "b"] {
            let own = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
            let path = |extension: &str| dir.path().join(format!("{name}.{extension}"));
            fs::write(path("pem"), own.cert.pem()).unwrap();
            fs::write(path("key"), own.signing_key.serialize_pem()).unwrap();
        }
        dir
    }

    #[test]
    fn certificate_and_key_belong_together() {
        let files = |certificate, key, client_ca| {
            ServerTlsFiles::from_settings("--tls", certificate, key, client_ca)
        };
        assert_eq!(files("", "", ""), Ok(None));

        let all = files("a", "b", "c").unwrap().unwrap();
        assert_eq!(all.paths(), ["a", "b", "c"].map(PathBuf::from));
        assert_eq!(files("a", "b", "").unwrap().unwrap().client_ca, None);

        for (certificate, key) in [("a", ""), ("", "b")] {
            let error = files(certificate, key, "c").unwrap_err();
            assert!(
                error.starts_with("--tls-cert and --tls-key belong together"),
                "{error}"
            );
        }

        let error = files("", "", "c").unwrap_err();
        assert!(
            error.starts_with("--tls-client-ca has no effect"),
            "{error}"
        );
    }

    #[test]
    fn errors_name_the_unusable_file() {
        let dir = directory();
        let path = |name: &str| dir.path().join(name);
        let open = |certificate: &str, key: &str, client_ca: Option<&str>| {
            ServerTls::open(ServerTlsFiles {
                certificate: path(certificate),
                key: path(key),
                client_ca: client_ca.map(path),
            })
        };
        open("a.pem", "a.key", Some("b.pem")).unwrap();

        for (certificate, key, client_ca, unusable, reason) in [
            ("c.pem", "a.key", None, "c.pem", "No such file"),
            ("a.key", "a.key", None, "a.key", "it has no certificate"),
            ("a.pem", "a.pem", None, "a.pem", "it has no private key"),
            ("a.pem", "b.key", None, "b.key", "it is not the key of"),
            ("a.pem", "a.key", Some("b.key"), "b.key", "it has no cert"),
        ] {
            let error = open(certificate, key, client_ca).unwrap_err().to_string();
            let expected = format!("cannot use {}: {reason}", path(unusable).display());
            assert!(error.starts_with(&expected), "{error}");
        }
    }

    #[test]
    fn plain_http_is_recognised_by_its_first_bytes() {
        for (first, expected) in [
            (&b"GET"[..], true),
            (b"POS", true),
            (b"P", true),
            (b"PRI", false),
            (&[0x16, 3, 1], false),
            (b"", false),
        ] {
            assert_eq!(is_plain_http(first), expected, "{first:?}");
        }
    }
}
