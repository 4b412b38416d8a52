//! [`Keeper`]: the part of a member that releases certificates and applies lock-outs.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, anyhow};
use catena_client::{Kv, cadence, request};
use catena_runtime::{SystemDisk, replace_file};
use catena_tls::{Identity, Peers, Summary};
use catena_util::{hex, private, task::spawn_blocking};
use ring::digest::{SHA256, digest};

use crate::{Holder, RELEASED, Renewals, inbox, log_first_failure, notice, now, read_prefix};

/// The longest delay of a lock-out.
const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// The file, beside that of the administrator, with all that the machine has received. It is outside the
/// data directory, so that a restore or a lost volume cannot undo a lock-out.
const SAVED: &str = ".state/renewals";

const REPLACE_SAVED: &str = "copy the file `renewals` from the administrator's folder for this machine again, and then delete the damaged file";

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
        let mut keeper = Self {
            file: file.to_owned(),
            modified: None,
            renewals: Renewals::read(&file.with_file_name(SAVED))
                .map_err(|error| anyhow!("{error:#}: {REPLACE_SAVED}"))?,
            holder: Holder::new(vec![machine.certificate.clone()], authority.clone())?,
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
        let modified = self.file.metadata().and_then(|file| file.modified());
        let modified = modified.with_context(|| format!("cannot read {}", self.file.display()))?;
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
        let (keys, messages): (Vec<_>, Vec<_>) =
            inbox::receive(kv, &self.machine).await?.into_iter().unzip();
        // All messages apply, even if the disk is full or the store has no quorum.
        let mut all = Renewals::default();
        messages.into_iter().for_each(|message| all.merge(message));
        if !keys.is_empty() {
            self.keep(all).await?;
        }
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
        let (path, text) = (self.file.with_file_name(SAVED), self.renewals.to_string());
        spawn_blocking(move || save(&path, &text)).await?
    }

    /// Each certificate has a key of its own, so that machines whose clocks differ do not undo each
    /// other's writes.
    async fn release(&self, kv: &dyn Kv) -> Result<()> {
        let released = read_prefix(kv, RELEASED.to_owned()).await?;
        for Summary {
            key_id,
            validity,
            der,
            ..
        } in Vec::from_iter(self.renewals.due(now()))
        {
            let hash = hex(&digest(&SHA256, der).as_ref()[..4]);
            let pair = (
                format!("{RELEASED}{key_id}/{}-{hash}", validity.end),
                der.clone(),
            );
            if !released.contains(&pair) {
                kv.put(request::put(pair.0, pair.1)).await?;
            }
        }
        for (key, der) in released {
            if Summary::of(&der).is_some_and(|certificate| certificate.validity.end < now()) {
                kv.delete_range(request::delete(key)).await?;
            }
        }
        Ok(())
    }
}

fn save(path: &Path, text: &str) -> Result<()> {
    private::create_dir_all(&path.with_file_name(""))
        .and_then(|()| replace_file(&SystemDisk, path, text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}
