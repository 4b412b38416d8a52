//! [`Holder`]: replaces the files of certificates by their released successors.

use std::{
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result};
use base64::{Engine, prelude::BASE64_STANDARD};
use catena_client::{Kv, cadence};
use catena_tls::{Summary, Trust};
use catena_util::task::spawn_blocking;

use crate::{RELEASED, is_renewal_of, log_first_failure, now, read_prefix};

/// The store is asked this often in the remaining time of a certificate, with pauses in these limits.
const CHECKS: i64 = 30;
const PAUSE_SECS_MIN: i64 = 1;
const PAUSE_SECS_MAX: i64 = 600;

/// The certificates of a machine or of a program.
#[derive(Clone, Debug)]
pub struct Holder {
    files: Vec<PathBuf>,
    authority: PathBuf,
}

impl Holder {
    /// `authority` is the file with the certificate of the CA. Fails unless the files can be replaced.
    pub fn new(files: Vec<PathBuf>, authority: PathBuf) -> Result<Self> {
        Trust::read(&authority)?;
        for path in &files {
            Summary::read(path)?;
            let opened = File::options().write(true).open(path);
            opened
                .with_context(|| format!("a renewal must be able to write {}", path.display()))?;
        }
        Ok(Self { files, authority })
    }

    /// When the first of the certificates ends, in seconds since 1970.
    pub fn expiry(&self) -> i64 {
        let ends = self
            .files
            .iter()
            .filter_map(|path| catena_tls::expiry(path));
        ends.min().unwrap_or(0).cast_signed()
    }

    /// Renews the certificates when they are due. Completes when all of them end later than `expiry`.
    pub async fn renew_beyond(&self, kv: &dyn Kv, expiry: i64) {
        let mut was_failing = false;
        loop {
            log_first_failure(&self.renew(kv).await, &mut was_failing);
            let current = self.expiry();
            if current > expiry {
                return;
            }
            let pause = ((current - now()) / CHECKS).clamp(PAUSE_SECS_MIN, PAUSE_SECS_MAX);
            cadence::pause(Duration::from_secs(pause.cast_unsigned())).await;
        }
    }

    /// Replaces each certificate that has a successor. Users with broad rights can write anything into
    /// the store, so a successor is verified first.
    pub(crate) async fn renew(&self, kv: &dyn Kv) -> Result<()> {
        for path in &self.files {
            let old = Summary::read(path)?;
            let released = read_prefix(kv, format!("{RELEASED}{}/", old.key_id)).await;
            let released =
                released.with_context(|| format!("cannot read {RELEASED} in the store"))?;
            let newest_first = Vec::from_iter(
                released
                    .iter()
                    .rev()
                    .filter_map(|(_, der)| Summary::of(der)),
            );
            for new in newest_first {
                if is_renewal_of(&new, &old, now())
                    && new.is_trusted_by(&Trust::read(&self.authority)?)
                {
                    let (file, text) = (path.clone(), pem(&new));
                    let written = spawn_blocking(move || overwrite(&file, text)).await?;
                    written.with_context(|| format!("cannot write {}", path.display()))?;
                    tracing::info!(path = %path.display(), expiry = new.validity.end, "renewed a certificate");
                    break;
                }
            }
        }
        Ok(())
    }
}

/// A certificate in PEM format.
pub fn pem(certificate: &Summary) -> String {
    let lines = certificate
        .der
        .chunks(48)
        .map(|line| BASE64_STANDARD.encode(line) + "\n");
    format!(
        "-----BEGIN CERTIFICATE-----\n{}-----END CERTIFICATE-----\n",
        lines.collect::<String>()
    )
}

/// The process may not create files beside its settings, so it cannot rename a new file. One write within
/// one block replaces the whole content instead, which also works on a full disk.
fn overwrite(path: &Path, text: String) -> io::Result<()> {
    let mut file = File::options().write(true).open(path)?;
    let mut bytes = text.into_bytes();
    bytes.resize(bytes.len().max(file.metadata()?.len() as usize), b'\n');
    file.write_all(&bytes)?;
    file.sync_all()
}
