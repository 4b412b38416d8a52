//! The self-signed certificates of `--auto-tls` and `--peer-auto-tls`.

use std::{
    path::Path,
    time::{Duration, SystemTime},
};

use anyhow::Result;
use catena_server::Url;
use catena_tls::{Identity, issue::self_signed, read_identity, socket_server_name};
use tracing::warn;

use crate::files::{PRIVATE, write_file};

/// The folder of the certificates in the data directory, as in etcd.
pub(crate) const DIRECTORY: &str = "fixtures";

/// Longest validity. The year of a certificate has four digits.
pub(super) const YEARS_MAX: u64 = 1000;

const CERTIFICATE_FILE: &str = "cert.pem";
const KEY_FILE: &str = "key.pem";

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// The files in `dir`. Unless they exist and belong together, they are created for the hosts of
/// `urls`.
pub(super) fn identity(dir: &Path, urls: &[Url], years: u64) -> Result<Identity> {
    let (certificate, key) = (dir.join(CERTIFICATE_FILE), dir.join(KEY_FILE));
    if read_identity(&certificate, &key).is_err() {
        let hosts = urls.iter().map(|url| match url {
            Url::Http { host, .. } => host.clone(),
            Url::Unix { path } => socket_server_name(path).to_owned(),
        });
        let now = SystemTime::now();
        let validity = now - DAY..now + DAY * 365 * u32::try_from(years)?;
        let (certificate_pem, key_pem) = self_signed("etcd", hosts.collect(), &validity)?;
        catena_util::private::create_dir_all(dir)?;
        write_file(dir, KEY_FILE, &key_pem, PRIVATE)?;
        write_file(dir, CERTIFICATE_FILE, &certificate_pem, PRIVATE)?;
        warn!(path = %certificate.display(), years, "automatically generate certificates");
    }
    Ok(Identity { certificate, key })
}
