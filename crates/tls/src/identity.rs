//! The certificate that a server or a client presents, with its private key.

use std::{path::Path, sync::Arc};

use tokio_rustls::rustls::{
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer},
    sign::{CertifiedKey, SigningKey, SingleCertAndKey},
};

use crate::{
    FileError, Unusable,
    ecdsa::p521_key,
    pem::{parse_certificates, parse_key, read_certificates, read_key},
    x509::Fields,
};

/// Kinds of keys, by an object identifier in the key, with its tag and length. `ring` supports only
/// the last kind, and only in some sizes.
const KINDS: [(&[u8], &str); 8] = [
    (b"\x06\x05\x2b\x81\x04\x00\x21", "the curve P-224"),
    (b"\x06\x05\x2b\x81\x04\x00\x0a", "the curve secp256k1"),
    (b"\x06\x08\x2a\x81\x1c\xcf\x55\x01\x82\x2d", "the curve SM2"),
    (
        b"\x06\x09\x2b\x24\x03\x03\x02\x08\x01\x01",
        "a Brainpool curve",
    ),
    (
        b"\x06\x07\x2a\x86\x48\xce\x3d\x01\x01",
        "a curve with explicit parameters",
    ),
    (b"\x06\x03\x2b\x65\x71", "Ed448"),
    (
        b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a",
        "the key type RSA-PSS",
    ),
    (b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01", RSA),
];

const RSA: &str = "RSA with an unusual size or exponent";

/// Reads a certificate, which its intermediate certificates may follow, and its private key. The
/// result is the certificate resolver of a client or a server. The certificate can have any version.
pub fn read_identity(certificates: &Path, key: &Path) -> Result<Arc<SingleCertAndKey>, FileError> {
    Ok(Arc::new(read_certified_key(certificates, key)?.into()))
}

pub(crate) fn read_certified_key(
    certificates: &Path,
    key: &Path,
) -> Result<CertifiedKey, FileError> {
    let chain = read_certificates(certificates)?;
    let signing_key = signing_key(&read_key(key)?).map_err(|error| FileError::new(key, error))?;
    identity(chain, signing_key).map_err(|mismatch| match mismatch {
        Mismatch::Order(_) => FileError::new(certificates, mismatch),
        Mismatch::OtherKey => {
            let certificates = certificates.display();
            let reason = format!("it is not the key of the certificate in {certificates}");
            FileError::new(key, reason)
        }
    })
}

/// Like [`read_identity`], for the contents of the files.
pub fn parse_identity(certificates: &[u8], key: &[u8]) -> Result<Arc<SingleCertAndKey>, Unusable> {
    Ok(Arc::new(parse_certified_key(certificates, key)?.into()))
}

pub(crate) fn parse_certified_key(
    certificates: &[u8],
    key: &[u8],
) -> Result<CertifiedKey, Unusable> {
    let chain = parse_certificates(certificates)?;
    identity(chain, signing_key(&parse_key(key)?)?).map_err(Unusable::new)
}

/// Why a key does not fit a chain of certificates.
#[derive(Debug, thiserror::Error)]
enum Mismatch {
    #[error(
        "the certificates are in the wrong order: the key belongs to certificate {0}, which must be the first"
    )]
    Order(usize),
    #[error("the key does not belong to the certificate")]
    OtherKey,
}

fn identity(
    chain: Vec<CertificateDer<'static>>,
    key: Arc<dyn SigningKey>,
) -> Result<CertifiedKey, Mismatch> {
    let public_key = key.public_key();
    let has_key = |certificate: &CertificateDer<'_>| {
        Fields::parse(certificate).map(|fields| fields.public_key) == public_key.as_deref()
    };
    match chain.iter().position(has_key) {
        Some(0) => Ok(CertifiedKey::new(chain, Arc::clone(&key))),
        Some(index) => Err(Mismatch::Order(index + 1)),
        None => Err(Mismatch::OtherKey),
    }
}

fn signing_key(key: &PrivateKeyDer<'_>) -> Result<Arc<dyn SigningKey>, Unusable> {
    let usual = ring::sign::any_supported_type(key).ok();
    usual.or_else(|| p521_key(key)).ok_or_else(|| {
        let der = key.secret_der();
        let has = |id: &[u8]| der.windows(id.len()).any(|window| window == id);
        let kind = match key {
            PrivateKeyDer::Pkcs1(_) => Some(RSA),
            _ => KINDS.iter().find(|(id, _)| has(id)).map(|(_, kind)| *kind),
        };
        let cause = match kind {
            Some(kind) => format!("the key uses {kind}, which is not supported"),
            None => "the key is damaged, or its type is not supported".to_owned(),
        };
        Unusable::new(format!(
            "{cause}: use RSA with 2048, 3072 or 4096 bits, P-256, P-384, P-521 or Ed25519"
        ))
    })
}
