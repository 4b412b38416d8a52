//! [`Holder`]: replaces the files of certificates by their released successors.

use std::{
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use catena_client::{Kv, cadence};
use catena_tls::{Summary, Trust};
use catena_util::task::spawn_blocking;

use crate::{
    decide,
    error::{Error, Result, log_first_failure},
    now,
    store::{self, RELEASED},
};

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
            File::options()
                .write(true)
                .open(path)
                .map_err(|error| Error::NotWritable(path.clone(), error))?;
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
            let result = self.renew(kv).await;
            log_first_failure(&result, &mut was_failing);

            let current = self.expiry();
            if current > expiry {
                return;
            }
            cadence::pause(decide::check_pause(current, now())).await;
        }
    }

    /// Replaces each certificate that has a successor.
    pub(crate) async fn renew(&self, kv: &dyn Kv) -> Result<()> {
        for path in &self.files {
            let old = Summary::read(path)?;
            if let Some(new) = self.find_successor(kv, &old).await? {
                install(path, &new).await?;
            }
        }
        Ok(())
    }

    async fn find_successor(&self, kv: &dyn Kv, old: &Summary) -> Result<Option<Summary>> {
        let prefix = format!("{RELEASED}{}/", old.key_id);
        let released = store::read_certificates(kv, &prefix)
            .await
            .map_err(Error::ReadReleased)?;

        // Users with broad rights can write anything into the store.
        for new in decide::successors(old, &released, now()) {
            let trust = Trust::read(&self.authority)?;
            if new.is_trusted_by(&trust) {
                return Ok(Some(new.clone()));
            }
        }
        Ok(None)
    }
}

async fn install(path: &Path, certificate: &Summary) -> Result<()> {
    let file = path.to_owned();
    let text = pem(certificate);
    spawn_blocking(move || overwrite(&file, text))
        .await?
        .map_err(|error| Error::Write(path.to_owned(), error))?;

    let expiry = certificate.validity.end;
    tracing::info!(path = %path.display(), expiry, "renewed a certificate");
    Ok(())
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
    let old_length = file.metadata()?.len() as usize;

    let mut bytes = text.into_bytes();
    bytes.resize(bytes.len().max(old_length), b'\n');

    file.write_all(&bytes)?;
    file.sync_all()
}
