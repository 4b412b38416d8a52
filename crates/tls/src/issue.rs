//! Internal: creates certificates. The callers decide where keys and certificates are stored.

use std::{ops::Range, time::SystemTime};

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DistinguishedName, DnType, Error, IsCa,
    Issuer, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SignatureAlgorithm,
};
pub use rcgen::{ExtendedKeyUsagePurpose as Usage, KeyPair};

/// When a certificate is valid. It should begin in the past, for machines whose clocks are behind.
pub type Validity = Range<SystemTime>;

/// The contents of the certificate of a server or a client.
pub struct Subject<'a> {
    pub common_name: &'a str,
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
    pub spiffe_id: Option<String>,
    pub usages: &'a [Usage],
    pub validity: Validity,
}

/// A certificate authority, which cannot sign other authorities.
pub struct Authority {
    /// The common name. It must stay the same for as long as the key is in use.
    pub name: &'static str,
    pub key: KeyPair,
}

impl Authority {
    /// Creates the authority's own certificate.
    pub fn certificate(&self, validity: &Validity) -> Result<Certificate, Error> {
        self.params(validity)?.self_signed(&self.key)
    }

    /// Signs a certificate for a public key.
    pub fn sign(
        &self,
        subject: Subject<'_>,
        key: &impl PublicKeyData,
    ) -> Result<Certificate, Error> {
        let name = (DnType::CommonName, subject.common_name);
        let mut params = params(name, subject.hosts, &subject.validity)?;
        if let Some(id) = subject.spiffe_id {
            let id = SanType::URI(id.try_into()?);
            params.subject_alt_names.insert(0, id);
            // SPIFFE requires the basic constraints.
            params.is_ca = IsCa::ExplicitNoCa;
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = subject.usages.to_vec();
        params.use_authority_key_identifier_extension = true;
        let issuer = Issuer::new(self.params(&subject.validity)?, &self.key);
        params.signed_by(key, &issuer)
    }

    fn params(&self, validity: &Validity) -> Result<CertificateParams, Error> {
        let mut params = params((DnType::CommonName, self.name), Vec::new(), validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Ok(params)
    }
}

/// Creates a certificate without an authority, and its key, both in PEM format.
pub fn self_signed(
    organization: &str,
    hosts: Vec<String>,
    validity: &Validity,
) -> Result<(String, String), Error> {
    let key = KeyPair::generate()?;
    let params = params((DnType::OrganizationName, organization), hosts, validity)?;
    Ok((params.self_signed(&key)?.pem(), key.serialize_pem()))
}

/// A public key of the curve P-256, as an uncompressed point.
pub struct P256Key<'a>(pub &'a [u8]);

impl PublicKeyData for P256Key<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

fn params(
    (attribute, name): (DnType, &str),
    hosts: Vec<String>,
    validity: &Validity,
) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::new(hosts)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(attribute, name);
    // The default serial number is derived from the key, which a renewal keeps.
    let mut serial = [0; 8];
    let filled = crate::ring_provider().secure_random.fill(&mut serial);
    filled.map_err(|_| Error::RingUnspecified)?;
    params.serial_number = Some(u64::from_be_bytes(serial).into());
    let date = |time: SystemTime| {
        let since_1970 = time.duration_since(SystemTime::UNIX_EPOCH);
        rcgen::date_time_ymd(1970, 1, 1) + since_1970.unwrap_or_default()
    };
    (params.not_before, params.not_after) = (date(validity.start), date(validity.end));
    Ok(params)
}
