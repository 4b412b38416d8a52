//! [`DevelopmentCertificate`]: a certificate for gateways on this machine.

use std::{
    fs,
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result};
use catena_member_cli::files::{PRIVATE, write_file};
use catena_middleware::serve::{ServerTls, ServerTlsFiles};
use catena_tls::{
    issue::{Authority, KeyPair, Subject, Usage},
    read_certificates, read_roots,
};
use tokio_rustls::rustls::{
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    pki_types::{ServerName, UnixTime},
};

/// The names with which programs on this machine can reach the gateways.
const NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

const KEY_FILE: &str = "localhost.key";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a certificate is valid after its creation. It is also valid for the day before.
const VALIDITY: Duration = Duration::from_secs(364 * 24 * 60 * 60);

/// A certificate for `localhost`, signed by a certificate authority that exists only for it.
///
/// The private key of the authority is never written to disk. With that key, anyone could
/// impersonate any website to browsers that trust the authority. Since the key does not exist any
/// more, a new certificate needs a new authority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DevelopmentCertificate {
    dir: PathBuf,
}

impl DevelopmentCertificate {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// The certificate of the authority, for clients.
    pub(super) fn ca(&self) -> PathBuf {
        self.dir.join("ca.pem")
    }

    pub(super) fn certificate(&self) -> PathBuf {
        self.dir.join("localhost.pem")
    }

    pub(super) fn key(&self) -> PathBuf {
        self.dir.join(KEY_FILE)
    }

    /// Creates the files, unless they exist and are valid for at least another day.
    pub(super) fn prepare(&self) -> Result<()> {
        if self.is_usable_at(SystemTime::now() + DAY) {
            return Ok(());
        }
        self.create(SystemTime::now())
            .with_context(|| format!("cannot create a certificate in {}", self.dir.display()))
    }

    /// Whether gateways can use the files, and clients accept the certificate at this time if they
    /// trust the authority.
    fn is_usable_at(&self, time: SystemTime) -> bool {
        let files = ServerTlsFiles {
            certificate: self.certificate(),
            key: self.key(),
            client_ca: None,
        };
        ServerTls::open(files).is_ok() && self.verify(time).is_ok()
    }

    /// Verifies the certificate as clients do.
    fn verify(&self, time: SystemTime) -> Result<()> {
        let roots = Arc::new(read_roots(&self.ca())?);
        let certificates = read_certificates(&self.certificate())?;
        let provider = Arc::new(catena_tls::ring_provider());
        let verifier = WebPkiServerVerifier::builder_with_provider(roots, provider).build()?;
        let time = UnixTime::since_unix_epoch(time.duration_since(SystemTime::UNIX_EPOCH)?);
        let name = ServerName::try_from(NAMES[0])?;
        verifier.verify_server_cert(&certificates[0], &[], &name, &[], time)?;
        Ok(())
    }

    /// Creates the authority and the certificate.
    fn create(&self, now: SystemTime) -> Result<()> {
        let validity = now - DAY..now + VALIDITY;
        let authority = Authority {
            name: "Catena development authority",
            key: KeyPair::generate()?,
        };
        let ca_certificate = authority.certificate(&validity)?;
        let subject = Subject {
            common_name: NAMES[0],
            hosts: NAMES.map(str::to_owned).into(),
            spiffe_id: None,
            usages: &[Usage::ServerAuth],
            validity,
        };
        let key = KeyPair::generate()?;
        let certificate = authority.sign(subject, &key)?;

        fs::create_dir_all(&self.dir)?;
        write_file(&self.dir, KEY_FILE, &key.serialize_pem(), PRIVATE)?;
        fs::write(self.certificate(), certificate.pem())?;
        fs::write(self.ca(), ca_certificate.pem())?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn read(certificate: &DevelopmentCertificate) -> [String; 3] {
        let files = [
            certificate.ca(),
            certificate.certificate(),
            certificate.key(),
        ];
        files.map(|path| fs::read_to_string(path).unwrap())
    }

    #[test]
    fn certificate_is_reused_until_the_day_before_it_expires() {
        let dir = tempfile::tempdir().unwrap();
        let certificate = DevelopmentCertificate::new(dir.path().join("tls"));
        certificate.prepare().unwrap();
        let first = read(&certificate);
        certificate.prepare().unwrap();
        assert_eq!(read(&certificate), first);

        let almost_a_year_ago = SystemTime::now() - (VALIDITY - DAY / 2);
        certificate.create(almost_a_year_ago).unwrap();
        assert!(certificate.is_usable_at(SystemTime::now()));
        let old = read(&certificate);
        certificate.prepare().unwrap();
        let renewed = read(&certificate);
        for (old, renewed) in old.iter().zip(&renewed) {
            assert_ne!(old, renewed);
        }
        assert!(certificate.is_usable_at(SystemTime::now() + 363 * DAY));
        assert!(!certificate.is_usable_at(SystemTime::now() + 365 * DAY));
    }

    #[test]
    fn files_that_do_not_belong_together_are_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let [one, other] = ["one", "other"].map(|name| {
            let certificate = DevelopmentCertificate::new(dir.path().join(name));
            certificate.prepare().unwrap();
            certificate
        });

        for path in [
            DevelopmentCertificate::ca,
            DevelopmentCertificate::certificate,
            DevelopmentCertificate::key,
        ] {
            fs::copy(path(&other), path(&one)).unwrap();
            assert!(!one.is_usable_at(SystemTime::now()));
            one.prepare().unwrap();
            assert!(one.is_usable_at(SystemTime::now()));
        }
    }

    #[test]
    fn only_the_owner_can_read_the_key() {
        let dir = tempfile::tempdir().unwrap();
        let certificate = DevelopmentCertificate::new(dir.path().to_owned());
        fs::write(certificate.key(), "readable by everyone").unwrap();
        certificate.prepare().unwrap();
        let mode = fs::metadata(certificate.key())
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
        // The key of the authority is not there.
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 3);
    }
}
