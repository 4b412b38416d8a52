//! [`TlsClient`]: TLS handshakes with trusted stores.

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use catena_tls::{FileError, Stream, Trust, parse_identity, unverified_client_config};
use catena_util::task::spawn_blocking;
use tokio_rustls::{
    TlsConnector,
    client::TlsStream,
    rustls::{ClientConfig, pki_types::ServerName},
};
use tonic::Code;

use crate::{Error, Result};

/// The protocol to negotiate with ALPN: HTTP/2.
const PROTOCOL: &[u8] = b"h2";

/// Options of TLS. Certificates and keys are in PEM format.
#[derive(Clone, Default)]
pub(super) struct TlsOptions {
    /// The authorities to trust. Default: those of the system.
    pub(super) authorities: Option<Vec<u8>>,
    pub(super) identity: Option<Identity>,
    /// The name that the store's certificate must contain. Default: the host of the endpoint.
    pub(super) server_name: Option<String>,
    /// Whether any certificate of the store is accepted.
    pub(super) skips_verification: bool,
}

impl TlsOptions {
    /// Whether any option is set.
    pub(super) fn is_set(&self) -> bool {
        self.authorities.is_some()
            || self.identity.is_some()
            || self.server_name.is_some()
            || self.skips_verification
    }
}

/// The client's certificate and key.
#[derive(Clone)]
pub(super) enum Identity {
    Pem { certificate: Vec<u8>, key: Vec<u8> },
    Files { certificate: PathBuf, key: PathBuf },
}

impl Identity {
    /// The certificate and the key in PEM format.
    fn read(&self) -> Result<(Vec<u8>, Vec<u8>)> {
        match self {
            Self::Pem { certificate, key } => Ok((certificate.clone(), key.clone())),
            Self::Files { certificate, key } => Ok((read(certificate)?, read(key)?)),
        }
    }
}

/// Performs TLS handshakes.
#[derive(Clone)]
pub(super) struct TlsClient {
    /// Without it, any certificate is accepted.
    trust: Option<Trust>,
    identity: Option<Identity>,
    server_name: Option<String>,
}

impl TlsClient {
    pub(super) fn new(options: TlsOptions) -> Result<Self> {
        let trust = match &options.authorities {
            _ if options.skips_verification => None,
            Some(pem) => {
                Some(Trust::parse(pem).map_err(|error| unusable("CA certificate", error))?)
            }
            None => Some(
                Trust::system()
                    .map_err(|error| invalid(format!("{error}; give a CA certificate")))?,
            ),
        };

        let client = Self {
            trust,
            identity: options.identity,
            server_name: options.server_name,
        };

        // Reports an invalid certificate before the first connection.
        client.config()?;
        Ok(client)
    }

    /// The configuration of a new connection. Files are read each time, as in etcd's client for Go,
    /// because certificates expire while a program runs.
    fn config(&self) -> Result<ClientConfig> {
        let trust = self.trust.as_ref();
        let config = trust.map_or_else(unverified_client_config, Trust::client_config);
        let mut config = match &self.identity {
            None => config.with_no_client_auth(),
            Some(identity) => {
                let (certificate, key) = identity.read()?;
                let identity = parse_identity(&certificate, &key);
                let identity = identity.map_err(|error| unusable("client certificate", error))?;
                config.with_client_cert_resolver(identity)
            }
        };
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(config)
    }

    /// Performs the handshake with `host`, which may be an IPv6 address in brackets.
    pub(super) async fn connect(
        &self,
        host: &str,
        stream: Box<dyn Stream>,
    ) -> io::Result<TlsStream<Box<dyn Stream>>> {
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = self.server_name.as_deref().unwrap_or(host);
        let name = ServerName::try_from(name.to_owned()).map_err(io::Error::other)?;
        let client = self.clone();
        let config = spawn_blocking(move || client.config()).await?;
        let connector = TlsConnector::from(Arc::new(config.map_err(io::Error::other)?));
        connector.connect(name, stream).await
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(|error| invalid(FileError::new(path, error).to_string()))
}

fn unusable(what: &str, reason: impl fmt::Display) -> Error {
    invalid(format!("cannot use the {what}: {reason}"))
}

fn invalid(text: String) -> Error {
    Error::Answer {
        code: Code::InvalidArgument,
        text,
    }
}

#[cfg(test)]
mod tests {
    use tokio_rustls::rustls::SignatureScheme;

    use super::*;

    #[test]
    fn renewed_client_certificate_is_used_for_the_next_connection() {
        let dir = tempfile::tempdir().unwrap();
        let files = ["client.pem", "client.key"].map(|name| dir.path().join(name));
        let renew = || {
            let new = rcgen::generate_simple_self_signed(["client".to_owned()]).unwrap();
            fs::write(&files[0], new.cert.pem()).unwrap();
            fs::write(&files[1], new.signing_key.serialize_pem()).unwrap();
            new.cert
        };
        let first = renew();

        let [certificate, key] = files.clone();
        let options = TlsOptions {
            authorities: Some(first.pem().into()),
            identity: Some(Identity::Files { certificate, key }),
            ..TlsOptions::default()
        };

        let client = TlsClient::new(options).unwrap();
        let presented = || {
            let resolver = client.config().unwrap().client_auth_cert_resolver;
            let found = resolver.resolve(&[], &[SignatureScheme::ECDSA_NISTP256_SHA256]);
            found.unwrap().cert[0].clone()
        };
        assert_eq!(presented(), *first.der());

        let second = renew();
        assert_eq!(presented(), *second.der());
    }
}
