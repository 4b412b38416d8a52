//! The self-signed certificates of `--auto-tls` and `--peer-auto-tls`.

use std::{
    fs::DirBuilder,
    io::Write,
    os::unix::fs::DirBuilderExt,
    path::Path,
    time::{Duration, SystemTime},
};

use anyhow::Result;
use catena_server::Url;
use catena_tls::{Identity, read_identity, socket_server_name};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair};
use tempfile::NamedTempFile;
use tracing::warn;

/// The folder of the certificates in the data directory, as in etcd.
pub(crate) const DIRECTORY: &str = "fixtures";

/// Longest validity. The year of a certificate has four digits.
pub(super) const YEARS_MAX: u64 = 1000;

const DAY_SECS: u64 = 24 * 60 * 60;

/// The files in `dir`. Unless they exist and belong together, they are created for the hosts of
/// `urls`.
pub(super) fn identity(dir: &Path, urls: &[Url], years: u64) -> Result<Identity> {
    let (certificate, key) = (dir.join("cert.pem"), dir.join("key.pem"));
    if read_identity(&certificate, &key).is_err() {
        let key_pair = KeyPair::generate()?;
        let signed = parameters(urls, years)?.self_signed(&key_pair)?;
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        for (path, text) in [
            (&key, key_pair.serialize_pem()),
            (&certificate, signed.pem()),
        ] {
            // Only its owner can read a temporary file.
            let mut file = NamedTempFile::new_in(dir)?;
            file.write_all(text.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(path)?;
        }
        warn!(path = %certificate.display(), years, "automatically generate certificates");
    }
    Ok(Identity { certificate, key })
}

fn parameters(urls: &[Url], years: u64) -> Result<CertificateParams> {
    let hosts = urls.iter().map(|url| match url {
        Url::Http { host, .. } => host.clone(),
        Url::Unix { path } => socket_server_name(path).to_owned(),
    });
    let mut parameters = CertificateParams::new(hosts.collect::<Vec<_>>())?;
    parameters.distinguished_name = DistinguishedName::new();
    let subject = &mut parameters.distinguished_name;
    subject.push(DnType::OrganizationName, "etcd");
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    // The clock of a client may be a little behind.
    parameters.not_before = now - Duration::from_secs(DAY_SECS);
    parameters.not_after = now + Duration::from_secs(years * 365 * DAY_SECS);
    Ok(parameters)
}
