//! [`Authority`]: signs the certificates of members and clients.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result};
use catena_member_cli::files::{PRIVATE, write_file};
use catena_tls::{
    Summary,
    issue::{self, KeyPair, Subject, Usage, Validity},
    read_key, read_roots,
};
use tokio_rustls::rustls::{
    pki_types::UnixTime,
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};

use super::files::replace_file;
use crate::model::{
    holder::{Holder, Keyholder, MEMBER_NAME},
    layout::CA,
};

const CA_KEY: &str = "ca.key";

/// The common name of the servers of programs.
const SERVER_NAME: &str = "catena:program";

/// The default validity of a certificate.
pub const VALIDITY_DAYS: u32 = 365;

/// The authority outlasts the cluster, because replacing it takes three rounds over all machines.
pub(crate) const AUTHORITY_DAYS: u32 = 30 * 365;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The certificate authority of a cluster.
pub struct Authority {
    issuer: issue::Authority,
    /// Accepts the certificates that the stored certificate of the authority makes valid.
    verifier: Arc<dyn ClientCertVerifier>,
}

impl Authority {
    /// Creates an authority, and stores it in a new folder.
    pub fn create(folder: &Path) -> Result<Self> {
        let key = KeyPair::generate()?;
        write_file(folder, CA_KEY, &key.serialize_pem(), PRIVATE)?;
        let certificate = issuer(key).certificate(&validity(AUTHORITY_DAYS))?;
        replace_file(folder, CA, &certificate.pem())?;
        Self::open(folder)
    }

    /// Reads the authority from its folder.
    pub fn open(folder: &Path) -> Result<Self> {
        let key = read_key_pair(&folder.join(CA_KEY))?;
        let roots = Arc::new(read_roots(&folder.join(CA))?);
        let provider = Arc::new(catena_tls::ring_provider());
        Ok(Self {
            issuer: issuer(key),
            verifier: WebPkiClientVerifier::builder_with_provider(roots, provider).build()?,
        })
    }

    /// Writes a new key and its certificate into a new folder.
    pub fn issue(&self, holder: &Holder, folder: &Path, days: u32) -> Result<()> {
        let key = KeyPair::generate()?;
        write_file(folder, holder.key_file(), &key.serialize_pem(), PRIVATE)?;
        let certificate = self.certify(holder, folder, days)?;
        replace_file(folder, holder.certificate_file(), &certificate)
    }

    /// Returns a new certificate for the key in `folder`, in PEM format.
    pub fn certify(&self, holder: &Holder, folder: &Path, days: u32) -> Result<String> {
        let key = read_key_pair(&folder.join(holder.key_file()))?;
        let certificate = self.sign(holder, &key, validity(days))?;
        // A program also has the certificate of a client, which is checked.
        if !matches!(holder, Holder::Server(_)) {
            self.verifier
                .verify_client_cert(&certificate.der[..].into(), &[], UnixTime::now())
                .with_context(|| {
                    format!("{CA_KEY} and {CA} are not the authority of one cluster")
                })?;
        }
        Ok(catena_renewal::pem(&certificate))
    }

    pub(crate) fn sign(
        &self,
        holder: &Holder,
        key: &KeyPair,
        validity: Validity,
    ) -> Result<Summary> {
        let (common_name, hosts, usages): (&str, _, &[_]) = match holder {
            Holder::Member(host) => (
                MEMBER_NAME,
                vec![host.clone()],
                &[Usage::ClientAuth, Usage::ServerAuth],
            ),
            Holder::Client(name) => (name, Vec::new(), &[Usage::ClientAuth]),
            Holder::Server(host) => (SERVER_NAME, vec![host.clone()], &[Usage::ServerAuth]),
        };

        let subject = Subject {
            common_name,
            hosts,
            spiffe_id: None,
            usages,
            validity,
        };
        Summary::of(self.issuer.sign(subject, key)?.der()).context("cannot read a new certificate")
    }
}

pub(crate) fn read_certificate(keyholder: &Keyholder) -> Result<Summary> {
    Ok(Summary::read(&keyholder.certificate_path())?)
}

pub(crate) fn read_key_pair(path: &Path) -> Result<KeyPair> {
    KeyPair::try_from(&read_key(path)?)
        .with_context(|| format!("cannot use the key in {}", path.display()))
}

fn issuer(key: KeyPair) -> issue::Authority {
    let name = "Catena cluster authority";
    issue::Authority { name, key }
}

/// From yesterday until this number of days from now.
pub(crate) fn validity(days: u32) -> Validity {
    let now = SystemTime::now();
    now - DAY..now + DAY * days
}
