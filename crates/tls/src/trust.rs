//! [`Trust`]: the certificates that a client or a server trusts.

use std::{env, path::Path, sync::Arc};

use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, DistinguishedName, Error,
    RootCertStore, ServerConfig, SignatureScheme,
    client::{
        WantsClientCert, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::ring,
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate, WantsServerCert, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};

use crate::{
    FileError, Unusable,
    handshake::webpki_error,
    pem::{parse_certificates, read, read_certificates},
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
/// valid at this time and, for a server, have the server's name.
#[derive(Clone, Debug)]
pub struct Trust {
    certificates: Arc<[CertificateDer<'static>]>,
    roots: Arc<RootCertStore>,
}

impl Trust {
    /// The certificates in a PEM file.
    pub fn read(path: &Path) -> Result<Self, FileError> {
        Self::parse(&read(path)?).map_err(|error| FileError::new(path, error))
    }

    /// The certificates in the content of a PEM file.
    pub fn parse(pem: &[u8]) -> Result<Self, Unusable> {
        let certificates = parse_certificates(pem)?;
        Ok(Self {
            roots: Arc::new(roots(&certificates)?),
            certificates: certificates.into(),
        })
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
        Ok(Self {
            certificates: certificates.into(),
            roots: Arc::new(roots),
        })
    }

    /// Starts the configuration of a client that accepts the trusted servers.
    pub fn client_config(&self) -> ConfigBuilder<ClientConfig, WantsClientCert> {
        let provider = Arc::new(ring::default_provider());
        let chains =
            WebPkiServerVerifier::builder_with_provider(self.roots.clone(), provider.clone());
        let verifier = self.verifier(chains.build().expect("there is a root"));
        ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports both versions of TLS")
            .dangerous()
            .with_custom_certificate_verifier(verifier)
    }

    /// Starts the configuration of a server that accepts only the trusted clients.
    pub fn server_config(&self) -> ConfigBuilder<ServerConfig, WantsServerCert> {
        let provider = Arc::new(ring::default_provider());
        let chains =
            WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider.clone());
        let verifier = self.verifier(chains.build().expect("there is a root"));
        ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("ring supports both versions of TLS")
            .with_client_cert_verifier(verifier)
    }

    fn verifier<V>(&self, chains: V) -> Arc<Verifier<V>> {
        let certificates = self.certificates.clone();
        Arc::new(Verifier {
            certificates,
            chains,
        })
    }
}

/// Adds the rule for exact certificates to `chains`, a verifier of rustls.
#[derive(Debug)]
struct Verifier<V> {
    certificates: Arc<[CertificateDer<'static>]>,
    chains: V,
}

impl<V> Verifier<V> {
    /// Whether a certificate that `chains` has refused is trusted itself, and valid at this time.
    /// `webpki` reports these errors only after it has checked the time.
    fn is_exact(&self, certificate: &CertificateDer<'_>, refusal: &Error) -> bool {
        let Error::InvalidCertificate(refusal) = refusal else {
            return false;
        };
        let is_in_date = matches!(
            refusal,
            CertificateError::UnknownIssuer
                | CertificateError::BadSignature
                | CertificateError::NotValidForNameContext { .. }
        ) || matches!(
            webpki_error(refusal),
            Some(webpki::Error::CaUsedAsEndEntity)
        );
        let mut trusted = self.certificates.iter();
        is_in_date && trusted.any(|trusted| trusted[..] == certificate[..])
    }
}

/// Checks the name in an exact certificate. As in OpenSSL, the common name counts if the certificate
/// has no alternative names.
fn verify_name(certificate: &CertificateDer<'_>, name: &ServerName<'_>) -> Result<(), Error> {
    let common_name = Fields::parse(certificate).and_then(|fields| fields.common_name());
    let is_name = |found: &[u8]| found.eq_ignore_ascii_case(name.to_str().as_bytes());
    match verify_server_name(&ParsedCertificate::try_from(certificate)?, name) {
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            presented,
            ..
        })) if presented.is_empty() && common_name.is_some_and(is_name) => Ok(()),
        verified => verified,
    }
}

impl ServerCertVerifier for Verifier<Arc<WebPkiServerVerifier>> {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let chains = &self.chains;
        match chains.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            Err(refusal) if self.is_exact(certificate, &refusal) => {
                verify_name(certificate, name).map(|()| ServerCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

impl ClientCertVerifier for Verifier<Arc<dyn ClientCertVerifier>> {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        match self
            .chains
            .verify_client_cert(certificate, intermediates, now)
        {
            Err(refusal) if self.is_exact(certificate, &refusal) => {
                Ok(ClientCertVerified::assertion())
            }
            verified => verified,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
