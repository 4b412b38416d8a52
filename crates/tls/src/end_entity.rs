//! Verifies the kinds of certificates that Go and OpenSSL accept from a peer, but `webpki` does not:
//!
//! - version 1, which `openssl x509 -req` creates if it gets no extensions;
//! - certificates that are marked as an authority, which `openssl req -x509 -CA` creates;
//! - certificates with the purpose `anyExtendedKeyUsage`, or with critical certificate policies.
//!
//! `webpki` still makes all checks. It gets a copy of the certificate that has version 3 and lacks
//! those extensions. When it checks the signature of the copy, the original bytes are verified.

use std::sync::Arc;

use tokio_rustls::rustls::{
    CertificateError, OtherError, RootCertStore,
    pki_types::{
        AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
        UnixTime,
    },
};
use webpki::{EndEntityCert, KeyUsage};

use crate::{
    der::{self, BOOLEAN, SEQUENCE},
    ecdsa::ALGORITHMS,
    x509::{ANY_PURPOSE, BASIC_CONSTRAINTS, EXTENSIONS, Fields, POLICIES, PURPOSES},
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

    let mut content = der::take(&mut &*fields.signed, SEQUENCE)?;
    content = content.strip_suffix(fields.optional)?;
    let mut optional = fields.optional;
    let mut list = der::take(&mut optional, EXTENSIONS)?;
    let mut extensions = der::take(&mut list, SEQUENCE)?;

    let (mut kept, mut is_changed) = (Vec::new(), false);
    while !extensions.is_empty() {
        let extension = der::take_whole(&mut extensions, SEQUENCE)?;
        match is_omitted(fields, der::take(&mut &*extension, SEQUENCE)?) {
            true => is_changed = true,
            false => kept.push(extension),
        }
    }

    (is_changed && optional.is_empty() && list.is_empty()).then(|| {
        let list = der::encode(EXTENSIONS, &[&der::encode(SEQUENCE, &kept)]);
        der::encode(SEQUENCE, &[content, &list])
    })
}

/// Whether `webpki` refuses a peer with this extension, although it does not restrict the peer.
fn is_omitted(fields: &Fields<'_>, extension: &[u8]) -> bool {
    let starts_with_true = |mut der: &[u8]| der::take(&mut der, BOOLEAN) == Some(&[0xff][..]);
    let is_authority = || {
        fields
            .extension(BASIC_CONSTRAINTS)
            .is_some_and(starts_with_true)
    };
    extension
        .strip_prefix(POLICIES)
        .is_some_and(starts_with_true)
        || (extension.starts_with(BASIC_CONSTRAINTS) && is_authority())
        || (extension.starts_with(PURPOSES) && fields.lists_purpose(ANY_PURPOSE))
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

    let algorithms = ALGORITHMS.all.iter().map(|algorithm| VerifyOriginal {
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
        webpki::Error::UnsupportedSignatureAlgorithmContext(context) => {
            CertificateError::UnsupportedSignatureAlgorithmContext {
                signature_algorithm_id: context.signature_algorithm_id,
                supported_algorithms: context.supported_algorithms,
            }
        }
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
