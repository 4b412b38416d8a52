//! [`Summary`]: what a renewal or a lock-out needs to know about a certificate.

use std::{ops::Range, path::Path};

use ring::digest::{SHA256, digest};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};

use crate::{FileError, PeerNames, Trust, read_certificates, validity::Validity, x509::Fields};

/// The key, the names and the dates of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The first half of the SHA-256 hash of the public key, in hexadecimal. A renewal keeps it.
    pub key_id: String,
    /// The names of the subject.
    pub names: PeerNames,
    /// The validity, in seconds since 1970.
    pub validity: Range<i64>,
    /// The whole certificate.
    pub der: Vec<u8>,
}

impl Summary {
    /// `None` if the bytes are no certificate in DER format.
    pub fn of(der: &[u8]) -> Option<Self> {
        let hash = digest(&SHA256, Fields::parse(der)?.public_key);
        let Validity { start, end } = Validity::of(der)?;
        Some(Self {
            key_id: format!(
                "{:032x}",
                u128::from_be_bytes(*hash.as_ref().first_chunk()?)
            ),
            names: PeerNames::of(der),
            validity: start..end,
            der: der.to_vec(),
        })
    }

    /// Reads the first certificate in a file.
    pub fn read(path: &Path) -> Result<Self, FileError> {
        let first = read_certificates(path)?
            .first()
            .and_then(|der| Self::of(der));
        first.ok_or_else(|| FileError::new(path, "the certificate is damaged"))
    }

    /// Whether it is valid now, for a client or for the server that it names.
    pub fn is_trusted_by(&self, trust: &Trust) -> bool {
        let (certificate, now) = (CertificateDer::from(&self.der[..]), UnixTime::now());
        let addresses = self.names.ip_addresses.iter().map(ToString::to_string);
        let hosts = addresses.chain(self.names.dns_names.clone());
        let mut names = hosts.filter_map(|host| ServerName::try_from(host).ok());
        trust.verify_client(&certificate, &[], now).is_ok()
            || names.any(|name| trust.verify_server(&certificate, &[], &name, now).is_ok())
    }
}
