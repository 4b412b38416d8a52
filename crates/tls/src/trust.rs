//! [`Trust`]: the certificates that a client or a server trusts.

use std::{env, path::Path, sync::Arc};

use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DistinguishedName, Error, RootCertStore,
    ServerConfig,
    client::{
        WantsClientCert, WebPkiServerVerifier, danger::ServerCertVerifier, verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate, WantsServerCert, WebPkiClientVerifier, danger::ClientCertVerifier,
    },
};
use webpki::KeyUsage;

use crate::{
    FileError, PeerNames, Unusable,
    ecdsa::provider,
    end_entity,
    handshake::webpki_error,
    pem::{parse_certificates, read, read_certificates},
    verifier::Verifier,
    x509::Fields,
};

/// Reads the certificates of trusted authorities, at least one.
pub fn read_roots(path: &Path) -> Result<RootCertStore, FileError> {
    roots(&read_certificates(path)?).map_err(|error| FileError::new(path, error))
}

fn roots(certificates: &[CertificateDer<'static>]) -> Result<RootCertStore, Unusable> {
    let mut roots = RootCertStore::empty();
    for (number, certificate) in (1..).zip(certificates) {
        let added = roots.add(certificate.clone());
        added.map_err(|error| Unusable::new(format!("certificate {number}: {error}")))?;
    }
    Ok(roots)
}

/// Trusted certificates, at least one. Clones share them.
///
/// A peer is accepted if one of them has signed its certificate, or if it presents exactly one of
/// them. The second rule is for self-signed certificates: `openssl req -x509` marks them as
/// authorities, which `webpki` does not accept from a peer. In both cases, the certificate must be
/// valid at this time and, for a server, have the server's name. The certificate of a client can
/// have version 1.
#[derive(Clone, Debug)]
pub struct Trust {
    certificates: Arc<[CertificateDer<'static>]>,
    roots: Arc<RootCertStore>,
    servers: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
}

impl Trust {
    /// `roots` must not be empty.
    fn new(certificates: Vec<CertificateDer<'static>>, roots: RootCertStore) -> Self {
        let (roots, provider) = (Arc::new(roots), Arc::new(provider()));
        let servers = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone());
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider);
        Self {
            certificates: certificates.into(),
            roots,
            servers: servers.build().expect("there is a root"),
            clients: clients.build().expect("there is a root"),
        }
    }

    /// The certificates in a PEM file.
    pub fn read(path: &Path) -> Result<Self, FileError> {
        Self::parse(&read(path)?).map_err(|error| FileError::new(path, error))
    }

    /// The certificates in the content of a PEM file.
    pub fn parse(pem: &[u8]) -> Result<Self, Unusable> {
        let certificates = parse_certificates(pem)?;
        let roots = roots(&certificates)?;
        Ok(Self::new(certificates, roots))
    }

    /// The certificates of the system, or those that `SSL_CERT_FILE` and `SSL_CERT_DIR` name. Blocks
    /// while the files are read.
    pub fn system() -> Result<Self, Unusable> {
        let found = rustls_native_certs::load_native_certs();
        let mut certificates = found.certs;
        // That library skips a certificate that follows a byte-order mark.
        if let Some(path) = env::var_os("SSL_CERT_FILE") {
            certificates.extend(read_certificates(path.as_ref()).unwrap_or_default());
            certificates.sort_unstable_by(|a, b| a[..].cmp(&b[..]));
            certificates.dedup();
        }

        let mut roots = RootCertStore::empty();
        // System stores contain some certificates that are malformed.
        roots.add_parsable_certificates(certificates.iter().cloned());

        if roots.is_empty() {
            let reasons = found.errors.iter().map(|error| match &error.kind {
                // Only these errors are sure not to quote a file.
                rustls_native_certs::ErrorKind::Io { .. } => format!(": {error}"),
                _ => format!(": {}", error.context),
            });
            return Err(Unusable::new(format!(
                "no trusted root certificates found in the system's certificate store{}",
                reasons.collect::<String>()
            )));
        }
        Ok(Self::new(certificates, roots))
    }

    /// Starts the configuration of a client that accepts the trusted servers.
    pub fn client_config(&self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        client_config(Some(self.clone()))
    }

    /// Starts the configuration of a server that accepts only the trusted clients.
    pub fn server_config(&self) -> ConfigBuilder<ServerConfig, WantsServerCert> {
        server_config(Verifier::new(Some(self.clone()), None))
    }

    /// Like [`server_config`](Self::server_config), but also accepts clients without a certificate.
    #[doc(hidden)]
    pub fn optional_server_config(&self) -> ConfigBuilder<ServerConfig, WantsServerCert> {
        server_config(Verifier::optional(self.clone()))
    }

    /// The names of the authorities, by which a client selects its certificate.
    pub(crate) fn subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    pub(crate) fn verify_server(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let servers = &self.servers;
        match servers.verify_server_cert(certificate, intermediates, name, &[], now) {
            Ok(_) => Ok(()),
            Err(refusal) if self.is_exact(certificate, &refusal) => verify_name(certificate, name),
            Err(refusal) if is_refused_as(&refusal, &webpki::Error::CaUsedAsEndEntity) => {
                let usage = KeyUsage::server_auth();
                end_entity::verify(certificate, intermediates, &self.roots, now, usage)
                    .map_err(|_| refusal)?;
                verify_alternative_name(certificate, name)
            }
            Err(refusal) if has_unusual_extension(certificate, &refusal) => {
                let usage = KeyUsage::server_auth();
                end_entity::verify(certificate, intermediates, &self.roots, now, usage)?;
                verify_alternative_name(&end_entity::normalized(certificate), name)
            }
            // `webpki` checks the name last.
            Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext { .. })) => {
                verify_alternative_name(certificate, name)
            }
            Err(refusal) => Err(refusal),
        }
    }

    pub(crate) fn verify_client(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let verify_unusual = || {
            let usage = KeyUsage::client_auth();
            end_entity::verify(certificate, intermediates, &self.roots, now, usage)
        };

        let clients = &self.clients;
        match clients.verify_client_cert(certificate, intermediates, now) {
            Ok(_) => Ok(()),
            Err(refusal) if self.is_exact(certificate, &refusal) => Ok(()),
            Err(refusal) if is_refused_as(&refusal, &webpki::Error::CaUsedAsEndEntity) => {
                verify_unusual().map_err(|_| refusal)
            }
            Err(refusal) if is_refused_as(&refusal, &webpki::Error::UnsupportedCertVersion) => {
                Ok(verify_unusual()?)
            }
            Err(refusal) if has_unusual_extension(certificate, &refusal) => Ok(verify_unusual()?),
            Err(refusal) => Err(refusal),
        }
    }

    /// Verifies that a certificate is trusted itself, or is from a trusted authority. Checks no names.
    pub(crate) fn verify_issuer(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: KeyUsage,
    ) -> Result<(), CertificateError> {
        let mut trusted = self.certificates.iter();
        if trusted.any(|trusted| trusted[..] == certificate[..]) {
            return Ok(());
        }
        end_entity::verify(
            certificate,
            intermediates,
            &self.roots,
            UnixTime::now(),
            usage,
        )
    }

    /// Verifies a server as OpenSSL does for `psql` and `mysql`, and its name if one is given. The recipes
    /// in their manuals make certificates of version 1 that have the host only as their common name.
    #[doc(hidden)]
    pub fn verify_database_server(
        &self,
        chain: &[CertificateDer<'_>],
        name: Option<&ServerName<'_>>,
    ) -> Result<(), Error> {
        let (certificate, intermediates) =
            chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let (now, usage) = (UnixTime::now(), KeyUsage::server_auth());
        end_entity::verify(certificate, intermediates, &self.roots, now, usage)?;
        name.map_or(Ok(()), |name| {
            verify_name(&end_entity::normalized(certificate), name)
        })
    }

    /// Whether a certificate that `webpki` has refused is trusted itself, and valid at this time.
    /// `webpki` reports these errors only after it has checked the time.
    fn is_exact(&self, certificate: &CertificateDer<'_>, refusal: &Error) -> bool {
        let is_in_date = matches!(
            refusal,
            Error::InvalidCertificate(
                CertificateError::UnknownIssuer
                    | CertificateError::BadSignature
                    | CertificateError::NotValidForNameContext { .. }
            )
        ) || is_refused_as(refusal, &webpki::Error::CaUsedAsEndEntity);
        let mut trusted = self.certificates.iter();
        is_in_date && trusted.any(|trusted| trusted[..] == certificate[..])
    }
}

/// Starts the configuration of a client that accepts any certificate. Its traffic is encrypted, but
/// anyone on the network path can pose as the server.
pub fn unverified_client_config() -> ConfigBuilder<ClientConfig, WantsClientCert> {
    client_config(None)
}

fn client_config(trust: Option<Trust>) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports both versions of TLS")
        .dangerous()
        .with_custom_certificate_verifier(Verifier::new(trust, None))
}

fn server_config(verifier: Arc<Verifier>) -> ConfigBuilder<ServerConfig, WantsServerCert> {
    ServerConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports both versions of TLS")
        .with_client_cert_verifier(verifier)
}

fn is_refused_as(refusal: &Error, cause: &webpki::Error) -> bool {
    matches!(refusal, Error::InvalidCertificate(error) if webpki_error(error) == Some(cause))
}

/// Whether the refusal can be due to an extension that [`end_entity`] accepts.
fn has_unusual_extension(certificate: &CertificateDer<'_>, refusal: &Error) -> bool {
    let is_for_purpose = matches!(
        refusal,
        Error::InvalidCertificate(CertificateError::InvalidPurposeContext { .. })
    );
    (is_for_purpose || is_refused_as(refusal, &webpki::Error::UnsupportedCriticalExtension))
        && end_entity::normalized(certificate)[..] != certificate[..]
}

/// Checks the alternative names in a certificate. Unlike `webpki`, Go accepts a wildcard before a single
/// label, such as `*.etcd` for the pods of a StatefulSet.
fn verify_alternative_name(
    certificate: &CertificateDer<'_>,
    name: &ServerName<'_>,
) -> Result<(), Error> {
    match verify_server_name(&ParsedCertificate::try_from(certificate)?, name) {
        Err(_) if PeerNames::of(certificate).is_valid_for(&name.to_str()) => Ok(()),
        verified => verified,
    }
}

/// Checks the name in a certificate. As in OpenSSL, the common name counts if the certificate has no
/// alternative names, and `*.example.com` matches one label.
fn verify_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let common_name = Fields::parse(certificate).and_then(|fields| fields.common_name());
    let host = name.to_str();
    let domain = host
        .split_once('.')
        .filter(|_| matches!(name, ServerName::DnsName(_)));
    let is_name = |found: String| match (found.strip_prefix("*."), domain) {
        (Some(found), Some((_, domain))) => found.eq_ignore_ascii_case(domain),
        _ => found.eq_ignore_ascii_case(&host),
    };

    match verify_alternative_name(certificate, name) {
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            presented,
            ..
        })) if presented.is_empty() && common_name.is_some_and(is_name) => Ok(()),
        verified => verified,
    }
}
