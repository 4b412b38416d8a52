//! Verifies the certificate of a database server as OpenSSL does for `psql` and `mysql`.
//!
//! The recipes in the manuals of the servers make certificates that rustls refuses: they have
//! version 1, or are self-signed and marked as authorities, and have the host only as their common
//! name.

use tokio_rustls::rustls::{
    CertificateError, Error, RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    crypto::ring,
    pki_types::{
        AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName,
        SignatureVerificationAlgorithm, UnixTime,
    },
    server::ParsedCertificate,
};

/// The first field of a certificate of version 3. Version 1 lacks this field.
const VERSION_3: &[u8] = b"\xa0\x03\x02\x01\x02";

/// The object identifier of the common name.
const COMMON_NAME: &[u8] = b"\x06\x03\x55\x04\x03";

/// Verifies that one of `authorities` has issued the first certificate of `chain`, and that the
/// certificate has `name`, if one is given.
pub(super) fn verify(
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'static>],
    name: Option<&ServerName<'_>>,
) -> Result<(), Error> {
    let (certificate, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    let copy = Version3::of(certificate).ok_or(CertificateError::BadEncoding)?;
    let parsed = ParsedCertificate::try_from(&copy.certificate)?;
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(authorities.iter().cloned());
    let supported = ring::default_provider().signature_verification_algorithms;
    let algorithms = Vec::from_iter(supported.all.iter().map(|it| OnOriginal(*it, &copy)));
    let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
        algorithms.iter().map(|it| it as _).collect();
    let now = UnixTime::now();
    match verify_server_cert_signed_by_trust_anchor(
        &parsed,
        &roots,
        intermediates,
        now,
        &algorithms,
    ) {
        // The certificate is marked as an authority. Its dates have been checked before that.
        Err(Error::InvalidCertificate(CertificateError::Other(_)))
            if authorities.iter().any(|it| it[..] == certificate[..]) => {}
        verified => verified?,
    }
    let Some(name) = name else {
        return Ok(());
    };
    match verify_server_name(&parsed, name) {
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            presented,
            ..
        })) if presented.is_empty() && copy.has_common_name(&name.to_str()) => Ok(()),
        verified => verified,
    }
}

/// A copy of a certificate that has version 3.
#[derive(Debug)]
struct Version3<'a> {
    certificate: CertificateDer<'static>,
    /// The part that the signature covers, in the copy and in the original.
    signed: Vec<u8>,
    original: &'a [u8],
}

impl<'a> Version3<'a> {
    fn of(certificate: &'a [u8]) -> Option<Self> {
        let (content, _) = split(certificate)?;
        let (fields, signature) = split(content)?;
        let version: &[u8] = match fields.first() == VERSION_3.first() {
            true => &[],
            false => VERSION_3,
        };
        let signed = sequence(&[version, fields].concat());
        Some(Self {
            certificate: sequence(&[&signed[..], signature].concat()).into(),
            signed,
            original: content.strip_suffix(signature)?,
        })
    }

    /// A common name such as `*.example.com` matches one label.
    fn has_common_name(&self, host: &str) -> bool {
        let wildcard = host
            .split_once('.')
            .map(|(_, domain)| format!("*.{domain}"));
        let wildcard = wildcard.filter(|_| host.parse::<std::net::IpAddr>().is_err());
        let mut names = [Some(host), wildcard.as_deref()].into_iter().flatten();
        self.common_name()
            .is_some_and(|found| names.any(|name| found.eq_ignore_ascii_case(name.as_bytes())))
    }

    fn common_name(&self) -> Option<&[u8]> {
        // The subject follows version, serial number, algorithm, issuer and validity.
        let subject = elements(split(&self.signed)?.0).nth(5)?;
        let mut attributes = elements(subject).flat_map(elements);
        let value = attributes.find_map(|attribute| attribute.strip_prefix(COMMON_NAME))?;
        Some(split(value)?.0)
    }
}

/// A signature algorithm that verifies the original when it is asked to verify the copy.
#[derive(Debug)]
struct OnOriginal<'a>(
    &'static dyn SignatureVerificationAlgorithm,
    &'a Version3<'a>,
);

impl SignatureVerificationAlgorithm for OnOriginal<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let Self(algorithm, copy) = self;
        match message == copy.signed {
            true => algorithm.verify_signature(public_key, copy.original, signature),
            false => algorithm.verify_signature(public_key, message, signature),
        }
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}

/// The content of the first DER element, and the bytes after that element.
fn split(der: &[u8]) -> Option<(&[u8], &[u8])> {
    match *der {
        [_, length @ 0..=0x7f, ref rest @ ..] => rest.split_at_checked(length.into()),
        [_, 0x81, length, ref rest @ ..] => rest.split_at_checked(length.into()),
        [_, 0x82, high, low, ref rest @ ..] => {
            rest.split_at_checked(u16::from_be_bytes([high, low]).into())
        }
        _ => None,
    }
}

/// The contents of consecutive DER elements.
fn elements(der: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(split(der), |(_, rest)| split(rest)).map(|(content, _)| content)
}

fn sequence(content: &[u8]) -> Vec<u8> {
    let [.., high, low] = content.len().to_be_bytes();
    let header: &[u8] = match content.len() {
        ..0x80 => &[0x30, low],
        0x80..0x100 => &[0x30, 0x81, low],
        _ => &[0x30, 0x82, high, low],
    };
    [header, content].concat()
}
