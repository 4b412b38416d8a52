//! [`Keeper`]: the part of a member that releases certificates and applies lock-outs.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use catena_client::{Kv, cadence, request};
use catena_runtime::{SystemDisk, replace_file};
use catena_tls::{Identity, Peers};
use catena_util::{error_chain, private, task::spawn_blocking};
use tokio::{sync::watch, time::timeout};

use crate::{
    Holder, Renewals,
    decide::{self, Change},
    error::{Error, Result, log_first_failure},
    inbox, notice, now,
    store::{self, RELEASED},
};

/// The longest delay of a lock-out.
const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// Without a quorum, a write must not hold up the lock-outs in a file, or the own renewal.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

const OVERDUE: &str = "the renewal is overdue: no machine has released the next certificate";

/// The file, beside that of the administrator, with all that the machine has received. It is outside the
/// data directory, so that a restore or a lost volume cannot undo a lock-out.
const SAVED: &str = ".state/renewals";

/// The result of a keeper's last round.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// The lifetime of the certificates that are due, in seconds.
    pub lifetime: Option<i64>,
    /// Why a renewal or a lock-out is in danger.
    pub problem: Option<String>,
}

/// The future certificates and the lock-outs on one machine.
pub struct Keeper {
    file: PathBuf,
    modified: Option<SystemTime>,
    renewals: Renewals,
    machine: Identity,
    authority: PathBuf,
    holder: Holder,
    peers: Arc<Peers>,
    /// Whether [`SAVED`] lacks a change.
    is_unsaved: bool,
    health: watch::Sender<Health>,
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
            is_unsaved: false,
            health: watch::Sender::default(),
        };
        keeper.read_file()?;
        // A single machine has its own future certificates.
        keeper.holder.renew_from(keeper.renewals.due(now()))?;
        Ok(keeper)
    }

    /// Follows the rounds of [`run`](Self::run).
    pub fn health(&self) -> watch::Receiver<Health> {
        self.health.subscribe()
    }

    /// Never completes. Each step runs even if another one fails. `on_lock_out` gets the id of each key
    /// that is newly locked out.
    pub async fn run(mut self, kv: Arc<dyn Kv>, on_lock_out: impl Fn(&str)) {
        let mut were_failing = [false; 6];
        loop {
            let locked_out = self.renewals.locked_out().clone();
            let results = [
                self.read_file(),
                self.read_notices(&*kv).await,
                self.read_inbox(&*kv).await,
                self.save_changes().await,
                timeout(WRITE_TIMEOUT, self.publish(&*kv))
                    .await
                    .unwrap_or(Ok(())),
                self.holder.renew(&*kv).await,
            ];

            for key_id in self.renewals.locked_out().difference(&locked_out) {
                tracing::info!(key_id, "locked a key out");
                on_lock_out(key_id);
            }
            for (result, was_failing) in results.iter().zip(&mut were_failing) {
                log_first_failure(result, was_failing);
            }
            self.health.send_replace(self.check(&results));
            cadence::pause(ROUND_PAUSE).await;
        }
    }

    fn check(&self, results: &[Result<()>]) -> Health {
        let lifetime = self.renewals.due(now()).map(decide::lifetime).min();
        let is_overdue = lifetime
            .is_some_and(|lifetime| decide::is_overdue(self.holder.expiry(), lifetime, now()));

        let mut errors = results.iter().filter_map(|result| result.as_ref().err());
        let problem = match errors.find(|error| !error.is_of_store()) {
            Some(error) => Some(error_chain(error)),
            None => is_overdue.then(|| OVERDUE.to_owned()),
        };
        Health { lifetime, problem }
    }

    fn merge(&mut self, renewals: Renewals) {
        // The administrator's file can be replaced by an older one.
        self.is_unsaved |= !renewals.locked_out().is_subset(self.renewals.locked_out());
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
        let new = notice::read(kv, &self.authority, &self.renewals).await?;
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
        self.merge(renewals);
        self.is_unsaved = true;
        self.save_changes().await
    }

    async fn save_changes(&mut self) -> Result<()> {
        if !self.is_unsaved {
            return Ok(());
        }

        let path = self.file.with_file_name(SAVED);
        let text = self.renewals.to_string();
        spawn_blocking(move || save(&path, &text)).await??;
        self.is_unsaved = false;
        Ok(())
    }

    /// Brings the notices and the released certificates in the store up to date.
    async fn publish(&self, kv: &dyn Kv) -> Result<()> {
        notice::publish(kv, &self.renewals).await?;

        let released = store::read_certificates(kv, RELEASED).await?;
        let now = now();
        let changes = decide::plan_release(
            self.renewals.due(now),
            &released,
            self.renewals.locked_out(),
            now,
        );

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
