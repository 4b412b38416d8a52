//! [`Authority`]: signs the certificates of members and clients.

use std::{
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, anyhow};
use catena_tls::{read_key, read_roots};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use tokio_rustls::rustls::{
    crypto::ring,
    pki_types::UnixTime,
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
};

use super::files::{PRIVATE, replace_file, write_file};

/// The file with the certificate of the authority.
pub const CA: &str = "ca.pem";

const CA_KEY: &str = "ca.key";

/// The common name of all members. Names of clients have no colon.
pub const MEMBER_NAME: &str = "catena:member";

/// The user of the store that may do everything.
pub const ROOT: &str = "root";

/// The default validity of a certificate.
pub const VALIDITY_DAYS: u32 = 365;

/// The authority outlasts the cluster, because replacing it takes three rounds over all machines.
const AUTHORITY_DAYS: u32 = 30 * 365;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The subject of a certificate.
#[derive(Clone, Debug)]
pub enum Holder {
    /// A member with its services, at this host.
    Member(String),
    /// The user of the store with this name.
    Client(String),
}

impl Holder {
    /// The name of the file with the certificate.
    pub fn certificate_file(&self) -> &'static str {
        match self {
            Self::Member(_) => "member.pem",
            Self::Client(_) => "client.pem",
        }
    }

    /// The name of the file with the private key.
    pub fn key_file(&self) -> &'static str {
        match self {
            Self::Member(_) => "member.key",
            Self::Client(_) => "client.key",
        }
    }
}

/// The certificate authority of a cluster.
pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Accepts the certificates that the stored certificate of the authority makes valid.
    verifier: Arc<dyn ClientCertVerifier>,
}

impl Authority {
    /// Creates an authority, and stores it in a new folder.
    pub fn create(folder: &Path) -> Result<Self> {
        let key = KeyPair::generate()?;
        let certificate = authority_params()?.self_signed(&key)?;
        write_file(folder, CA_KEY, &key.serialize_pem(), PRIVATE)?;
        replace_file(folder, CA, &certificate.pem())?;
        Self::open(folder)
    }

    /// Reads the authority from its folder.
    pub fn open(folder: &Path) -> Result<Self> {
        let key = read_key_pair(&folder.join(CA_KEY))?;
        let roots = Arc::new(read_roots(&folder.join(CA))?);
        let provider = Arc::new(ring::default_provider());
        Ok(Self {
            issuer: Issuer::new(authority_params()?, key),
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
        let mut usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        let mut params = match holder {
            Holder::Member(host) => {
                usages.push(ExtendedKeyUsagePurpose::ServerAuth);
                params(MEMBER_NAME, vec![host.clone()], days)?
            }
            Holder::Client(name) => params(name, Vec::new(), days)?,
        };
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer)?;
        self.verifier
            .verify_client_cert(certificate.der(), &[], UnixTime::now())
            .with_context(|| format!("{CA_KEY} and {CA} are not the authority of one cluster"))?;
        Ok(certificate.pem())
    }
}

/// A random number, for serial numbers and the token of a cluster.
pub(super) fn random() -> Result<u64> {
    let mut bytes = [0; 8];
    let filled = ring::default_provider().secure_random.fill(&mut bytes);
    filled.map_err(|_| anyhow!("the system provides no random numbers"))?;
    Ok(u64::from_be_bytes(bytes))
}

fn read_key_pair(path: &Path) -> Result<KeyPair> {
    KeyPair::try_from(&read_key(path)?)
        .with_context(|| format!("cannot use the key in {}", path.display()))
}

fn authority_params() -> Result<CertificateParams> {
    let mut params = params("Catena cluster authority", Vec::new(), AUTHORITY_DAYS)?;
    // It must not sign other authorities.
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
}

fn params(common_name: &str, hosts: Vec<String>, days: u32) -> Result<CertificateParams> {
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    let mut params = CertificateParams::new(hosts)?;
    let name = &mut params.distinguished_name;
    name.push(DnType::CommonName, common_name);
    // The default is derived from the key, which a renewal keeps.
    params.serial_number = Some(random()?.into());
    // The clocks of other machines may be behind.
    params.not_before = now - DAY;
    params.not_after = now + DAY * days;
    Ok(params)
}
