//! [`Authority`]: issues certificates into a directory.

use std::fs;

use anyhow::Result;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, RevokedCertParams, SerialNumber,
    date_time_ymd,
};
use tempfile::TempDir;

/// A certificate authority.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    dir: TempDir,
}

/// The paths of a certificate and its key.
#[derive(Clone, Debug)]
pub struct Pair {
    /// The path of the certificate.
    pub certificate: String,
    /// The path of the key.
    pub key: String,
}

impl Authority {
    /// Creates an authority with this common name.
    pub fn new(name: &str) -> Result<Self> {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = Self {
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate()?)?,
            dir: tempfile::tempdir()?,
        };
        authority.write("ca.pem", &authority.issuer.pem())?;
        Ok(authority)
    }

    /// The path of a file in the directory. `ca.pem` is the certificate of the authority.
    pub fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Replaces a file atomically, and returns its path.
    pub fn write(&self, name: &str, content: &str) -> Result<String> {
        fs::write(self.path("new"), content)?;
        fs::rename(self.path("new"), self.path(name))?;
        Ok(self.path(name))
    }

    /// A certificate for servers and clients, with this common name and these alternative names.
    pub fn issue(&self, name: &str, hosts: &[&str]) -> Result<Pair> {
        self.issue_for(name, hosts, &[])
    }

    /// A certificate for only these purposes.
    pub fn issue_for(
        &self,
        name: &str,
        hosts: &[&str],
        purposes: &[ExtendedKeyUsagePurpose],
    ) -> Result<Pair> {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(serial_number(name));
        params.extended_key_usages = purposes.to_vec();
        let key = KeyPair::generate()?;
        let certificate = params.signed_by(&key, &self.issuer)?;
        Ok(Pair {
            certificate: self.write(&format!("{name}.pem"), &certificate.pem())?,
            key: self.write(&format!("{name}.key"), &key.serialize_pem())?,
        })
    }

    /// The flags with which a member presents `pair`, and requires a certificate of this authority
    /// from clients and peers.
    pub fn member_flags(&self, pair: &Pair) -> Vec<String> {
        let flags = ["", "peer-"].map(|side| {
            [
                format!("--{side}cert-file={}", pair.certificate),
                format!("--{side}key-file={}", pair.key),
                format!("--{side}trusted-ca-file={}", self.path("ca.pem")),
                format!("--{side}client-cert-auth"),
            ]
        });
        flags.concat()
    }

    /// Writes the list that revokes the certificates with these names, and returns its path.
    pub fn revoke(&self, names: &[&str]) -> Result<String> {
        let revoked = names.iter().map(|name| RevokedCertParams {
            serial_number: serial_number(name),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });

        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(2120, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        self.write("crl.pem", &params.signed_by(&self.issuer)?.pem()?)
    }
}

fn serial_number(name: &str) -> SerialNumber {
    SerialNumber::from_slice(name.as_bytes())
}
