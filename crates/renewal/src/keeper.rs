//! [`Keeper`]: the part of a member that releases certificates and applies lock-outs.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use catena_client::{Kv, cadence, request};
use catena_runtime::{SystemDisk, replace_file};
use catena_tls::{Identity, Peers};
use catena_util::{private, task::spawn_blocking};

use crate::{
    Holder, Renewals,
    decide::{self, Change},
    error::{Error, Result, log_first_failure},
    inbox, notice, now,
    store::{self, RELEASED},
};

/// The longest delay of a lock-out.
const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// The file, beside that of the administrator, with all that the machine has received. It is outside the
/// data directory, so that a restore or a lost volume cannot undo a lock-out.
const SAVED: &str = ".state/renewals";

/// The future certificates and the lock-outs on one machine.
pub struct Keeper {
    file: PathBuf,
    modified: Option<SystemTime>,
    renewals: Renewals,
    machine: Identity,
    authority: PathBuf,
    holder: Holder,
    peers: Arc<Peers>,
}

impl Keeper {
    /// Reads the file of the administrator, and applies the known lock-outs to `peers`.
    pub fn open(
        file: &Path,
        machine: Identity,
        authority: PathBuf,
        peers: Arc<Peers>,
    ) -> Result<Self> {
        let renewals = Renewals::read(&file.with_file_name(SAVED))
            .map_err(|error| Error::SavedState(Box::new(error)))?;
        let holder = Holder::new(vec![machine.certificate.clone()], authority.clone())?;

        let mut keeper = Self {
            file: file.to_owned(),
            modified: None,
            renewals,
            holder,
            authority,
            machine,
            peers,
        };
        keeper.read_file()?;
        Ok(keeper)
    }

    /// Never completes. Each step runs even if another one fails.
    pub async fn run(mut self, kv: Arc<dyn Kv>) {
        let mut were_failing = [false; 5];
        loop {
            let results = [
                self.read_file(),
                self.read_notices(&*kv).await,
                self.read_inbox(&*kv).await,
                self.release(&*kv).await,
                self.holder.renew(&*kv).await,
            ];
            for (result, was_failing) in results.iter().zip(&mut were_failing) {
                log_first_failure(result, was_failing);
            }
            cadence::pause(ROUND_PAUSE).await;
        }
    }

    fn merge(&mut self, renewals: Renewals) {
        self.renewals.merge(renewals);
        for key_id in self.renewals.locked_out() {
            self.peers.lock_out(key_id);
        }
    }

    fn read_file(&mut self) -> Result<()> {
        let modified = self
            .file
            .metadata()
            .and_then(|file| file.modified())
            .map_err(|error| Error::Read(self.file.clone(), error))?;

        if self.modified != Some(modified) {
            self.merge(Renewals::read(&self.file)?);
            self.modified = Some(modified);
        }
        Ok(())
    }

    async fn read_notices(&mut self, kv: &dyn Kv) -> Result<()> {
        let new = notice::read(kv, &self.authority, self.renewals.locked_out()).await?;
        if !new.locked_out().is_empty() {
            self.keep(new).await?;
        }
        Ok(())
    }

    async fn read_inbox(&mut self, kv: &dyn Kv) -> Result<()> {
        let messages = inbox::receive(kv, &self.machine).await?;
        if messages.is_empty() {
            return Ok(());
        }

        // All messages apply, even if the disk is full or the store has no quorum.
        let mut all = Renewals::default();
        let mut keys = Vec::new();
        for (key, message) in messages {
            all.merge(message);
            keys.push(key);
        }
        self.keep(all).await?;

        for key in keys {
            kv.delete_range(request::delete(key)).await?;
        }
        Ok(())
    }

    async fn keep(&mut self, renewals: Renewals) -> Result<()> {
        for key_id in renewals.locked_out().difference(self.renewals.locked_out()) {
            tracing::info!(key_id, "locked a key out");
        }
        self.merge(renewals);

        let path = self.file.with_file_name(SAVED);
        let text = self.renewals.to_string();
        spawn_blocking(move || save(&path, &text)).await?
    }

    async fn release(&self, kv: &dyn Kv) -> Result<()> {
        let released = store::read_certificates(kv, RELEASED).await?;
        let now = now();
        let changes = decide::plan_release(self.renewals.due(now), &released, now);

        for change in changes {
            match change {
                Change::Put { key, der } => {
                    kv.put(request::put(key, der)).await?;
                }
                Change::Delete { key } => {
                    kv.delete_range(request::delete(key)).await?;
                }
            }
        }
        Ok(())
    }
}

fn save(path: &Path, text: &str) -> Result<()> {
    private::create_dir_all(&path.with_file_name(""))
        .and_then(|()| replace_file(&SystemDisk, path, text.as_bytes()))
        .map_err(|error| Error::Write(path.to_owned(), error))
}
