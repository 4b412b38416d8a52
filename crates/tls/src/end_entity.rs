//! Verifies two kinds of certificates that Go and OpenSSL accept from a peer, but `webpki` does not:
//!
//! - version 1, which `openssl x509 -req` creates if it gets no extensions;
//! - certificates that are marked as an authority, which `openssl req -x509 -CA` creates.
//!
//! `webpki` still makes all checks. It gets a copy of the certificate that has version 3 and is not
//! an authority. When it checks the signature of the copy, the original bytes are verified.

use std::sync::Arc;

use tokio_rustls::rustls::{
    CertificateError, OtherError, RootCertStore,
    crypto::ring,
    pki_types::{
        AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
        UnixTime,
    },
};
use webpki::{EndEntityCert, KeyUsage};

use crate::{
    der::{self, BOOLEAN, SEQUENCE},
    x509::{BASIC_CONSTRAINTS, Fields},
};

/// The field for version 3.
const VERSION_3: &[u8] = b"\xa0\x03\x02\x01\x02";

/// The certificate in a form that `webpki` accepts from a peer. The key is the same.
pub(crate) fn normalized<'a>(certificate: &'a CertificateDer<'_>) -> CertificateDer<'a> {
    let copy = |fields: Fields<'_>| {
        let signed = normalized_signed_part(&fields)?;
        Some(der::encode(SEQUENCE, &[&signed, fields.signature]).into())
    };
    let copy = Fields::parse(certificate).and_then(copy);
    copy.unwrap_or_else(|| certificate[..].into())
}

/// `None` if the certificate needs no change.
fn normalized_signed_part(fields: &Fields<'_>) -> Option<Vec<u8>> {
    if fields.is_version_1 {
        let content = der::take(&mut &*fields.signed, SEQUENCE)?;
        // Version 1 has no extensions.
        let is_valid = fields.optional.is_empty();
        return is_valid.then(|| der::encode(SEQUENCE, &[VERSION_3, content]));
    }
    let is_authority = der::take(&mut fields.extension(BASIC_CONSTRAINTS)?, BOOLEAN)?;
    let offset = is_authority.as_ptr().addr() - fields.signed.as_ptr().addr();
    (is_authority == [0xff]).then(|| {
        let mut signed = fields.signed.to_vec();
        signed[offset] = 0;
        signed
    })
}

/// Verifies that one of `roots` has issued the certificate for this usage. Checks no names.
pub(crate) fn verify(
    certificate: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
    usage: KeyUsage,
) -> Result<(), CertificateError> {
    let copy = normalized(certificate);
    let (Some(original_fields), Some(copy_fields)) =
        (Fields::parse(certificate), Fields::parse(&copy))
    else {
        return Err(CertificateError::BadEncoding);
    };
    let algorithms = ring::default_provider().signature_verification_algorithms;
    let algorithms = algorithms.all.iter().map(|algorithm| VerifyOriginal {
        algorithm: *algorithm,
        copy: copy_fields.signed,
        original: original_fields.signed,
    });
    let algorithms: Vec<VerifyOriginal<'_>> = algorithms.collect();
    let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
        algorithms.iter().map(|algorithm| algorithm as _).collect();
    let parsed = EndEntityCert::try_from(&copy).map_err(certificate_error)?;
    let roots = &roots.roots;
    let path = parsed.verify_for_usage(&algorithms, roots, intermediates, now, usage, None, None);
    path.map(drop).map_err(certificate_error)
}

fn certificate_error(error: webpki::Error) -> CertificateError {
    match error {
        webpki::Error::CertExpired { .. } => CertificateError::Expired,
        webpki::Error::CertNotValidYet { .. } => CertificateError::NotValidYet,
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}

/// A signature algorithm that verifies `original` when it is asked to verify `copy`.
#[derive(Debug)]
struct VerifyOriginal<'a> {
    algorithm: &'static dyn SignatureVerificationAlgorithm,
    copy: &'a [u8],
    original: &'a [u8],
}

impl SignatureVerificationAlgorithm for VerifyOriginal<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let message = match message == self.copy {
            true => self.original,
            false => message,
        };
        self.algorithm
            .verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}
