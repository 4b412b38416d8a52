//! Chooses the certificate of a server by the name that the client asks for (SNI).

use std::{
    collections::{HashMap, HashSet},
    ops::Range,
    path::Path,
    sync::Arc,
};

use parking_lot::RwLock;
use tokio_rustls::rustls::{
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};

use crate::{
    FileError, Unusable,
    identity::{parse_certified_key, read_certified_key},
    pem::parse_certificates,
    validity::Validity,
    x509::Fields,
};

/// Certificates for single hosts, which change while a server runs. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct HostCertificates(Arc<RwLock<Hosts>>);

#[derive(Debug, Default)]
struct Hosts {
    certificates: HashMap<String, Arc<CertifiedKey>>,
    selected: HashSet<String>,
}

impl Hosts {
    fn get(&self, host: &str) -> Option<&Arc<CertifiedKey>> {
        self.certificates.get(self.selected.get(host)?)
    }
}

impl HostCertificates {
    /// Presents only the certificates of these hosts.
    pub fn select(&self, hosts: &[String]) {
        self.0.write().selected = hosts.iter().cloned().collect();
    }

    /// Sets the chain and the key of a host, in PEM format.
    pub fn insert(&self, host: &str, chain: &str, key: &str) -> Result<(), Unusable> {
        let certified = parse_certified_key(chain.as_bytes(), key.as_bytes())?;
        self.0
            .write()
            .certificates
            .insert(host.to_owned(), Arc::new(certified));
        Ok(())
    }
}

/// The time in which the first certificate of a chain is valid, in seconds since 1970.
pub fn lifetime(chain: &str) -> Option<Range<i64>> {
    let certificates = parse_certificates(chain.as_bytes()).ok()?;
    let validity = Validity::of(certificates.first()?)?;
    Some(validity.start..validity.end)
}

/// The certificates of a server. A client gets the first of these:
///
/// 1. the certificate in [`HostCertificates`];
/// 2. a file with its exact name;
/// 3. a file with a wildcard for its name;
/// 4. the first file.
#[derive(Debug, Default)]
pub struct ServerCertificates {
    files: Vec<(Vec<String>, Arc<CertifiedKey>)>,
    hosts: HostCertificates,
}

impl ServerCertificates {
    /// Starts without files.
    pub fn new(hosts: HostCertificates) -> Self {
        let files = Vec::new();
        Self { files, hosts }
    }

    /// Adds a chain and its key.
    pub fn read(&mut self, chain: &Path, key: &Path) -> Result<(), FileError> {
        let certified = read_certified_key(chain, key)?;
        let fields = certified
            .cert
            .first()
            .and_then(|first| Fields::parse(first));
        let mut names = fields.as_ref().map(Fields::dns_names).unwrap_or_default();
        if names.is_empty() {
            names.extend(fields.as_ref().and_then(Fields::common_name));
        }
        self.files.push((names, Arc::new(certified)));
        Ok(())
    }

    /// Whether a file has a certificate for this host.
    pub fn has_file_for(&self, host: &str) -> bool {
        !self.files_for(host).is_empty()
    }

    fn files_for(&self, host: &str) -> Vec<&Arc<CertifiedKey>> {
        let wildcard = host
            .split_once('.')
            .map(|(_, parent)| format!("*.{parent}"));
        let mut found = Vec::new();
        for wanted in [host].into_iter().chain(wildcard.as_deref()) {
            for (names, certified) in &self.files {
                if names.iter().any(|name| name.eq_ignore_ascii_case(wanted)) {
                    found.push(certified);
                }
            }
        }
        found
    }
}

impl ResolvesServerCert for ServerCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().unwrap_or_default();
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        // A site can have one certificate with ECDSA, and one with RSA for old clients.
        let mut files = self.files_for(&host);
        files.retain(|file| file.key.choose_scheme(hello.signature_schemes()).is_some());
        let hosts = self.hosts.0.read();
        let default = self.files.first().map(|(_, certified)| certified);
        hosts
            .get(&host)
            .or(files.first().copied())
            .or(default)
            .cloned()
    }
}
