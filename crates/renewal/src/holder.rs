//! [`Holder`]: replaces the files of certificates by their released successors.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use catena_client::{Kv, cadence};
use catena_tls::{Summary, Trust};
use catena_util::task::spawn_blocking;

use crate::{
    certificate_file::CertificateFile,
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
    /// A certificate that a wrong clock has left is replaced at once.
    pub fn new(files: Vec<PathBuf>, authority: PathBuf) -> Result<Self> {
        Trust::read(&authority)?;
        for path in &files {
            Summary::read(path)?;
            File::options()
                .write(true)
                .open(path)
                .map_err(|error| Error::NotWritable(path.clone(), error))?;
        }

        let holder = Self { files, authority };
        holder.renew_from([])?;
        Ok(holder)
    }

    /// When the first of the certificates ends, in seconds since 1970.
    pub fn expiry(&self) -> i64 {
        let ends = self
            .files
            .iter()
            .filter_map(|path| catena_tls::expiry(path));
        ends.min().unwrap_or(0).cast_signed()
    }

    /// Renews the certificates when they are due. Completes when the first of them no longer ends at
    /// `expiry`.
    pub async fn wait_for_renewal(&self, kv: &dyn Kv, expiry: i64) {
        let mut was_failing = false;
        loop {
            let result = self.renew(kv).await;
            log_first_failure(&result, &mut was_failing);

            let current = self.expiry();
            if current != expiry && current > now() {
                return;
            }
            cadence::pause(decide::check_pause(current, now())).await;
        }
    }

    /// Replaces each certificate that has a successor. Without the store, one of its own earlier
    /// certificates can still be that successor.
    pub(crate) async fn renew(&self, kv: &dyn Kv) -> Result<()> {
        let (released, outcome) = match self.read_released(kv).await {
            Ok(released) => (released, Ok(())),
            Err(error) => (Vec::new(), Err(error)),
        };

        let holder = self.clone();
        spawn_blocking(move || holder.renew_from(&released)).await??;
        outcome
    }

    async fn read_released(&self, kv: &dyn Kv) -> Result<Vec<Summary>> {
        let mut all = Vec::new();
        for path in &self.files {
            let prefix = format!("{RELEASED}{}/", Summary::read(path)?.key_id);
            let found = store::read_certificates(kv, &prefix)
                .await
                .map_err(Error::ReadReleased)?;
            all.extend(found.into_iter().map(|(_key, certificate)| certificate));
        }
        Ok(all)
    }

    /// Blocks while files are read and written.
    pub(crate) fn renew_from<'a>(
        &self,
        offered: impl IntoIterator<Item = &'a Summary>,
    ) -> Result<()> {
        let offered = Vec::from_iter(offered);
        self.files
            .iter()
            .try_for_each(|path| self.renew_file(path, &offered))
    }

    fn renew_file(&self, path: &Path, offered: &[&Summary]) -> Result<()> {
        let mut file = CertificateFile::read(path)?;
        let known = offered.iter().copied().chain(&file.replaced);
        let successors = decide::successors(&file.current, known, now());
        if successors.is_empty() {
            return Ok(());
        }

        // Users with broad rights can write anything into the store.
        let trust = Trust::read(&self.authority)?;
        if let Some(new) = successors
            .into_iter()
            .find(|new| new.is_trusted_by(&trust))
            .cloned()
        {
            let expiry = new.validity.end;
            file.replace(new);
            file.write(path)?;
            tracing::info!(path = %path.display(), expiry, "renewed a certificate");
        }
        Ok(())
    }
}
