//! Notices when somebody deletes keys that Catena needs, and reports the revision that must be undone.
//!
//! Events do not say which request has deleted a key. But Catena's own commands remove one document
//! or one record, such as an account, at a time; only an apply removes more, and it writes the record of its
//! folder in the same revision. So a revision is reported if it has
//!
//! - deleted a shared secret,
//! - deleted a revocation whose lease has not ended, or
//! - emptied a root, or its folder of records, in a way that no command does, and one of
//!   the keys had no lease.
//!
//! Keys that the running system has written again do not count. A new secret is not the old one, so it
//! counts. The report is a key of [`Records`], and fails the health check `keys`.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_api::KeyValueView;
use catena_app::App;
use catena_client::{
    Kv, Result,
    pb::{
        LeaseTimeToLiveRequest, RangeRequest, RangeResponse, WatchCreateRequest,
        watch_create_request::FilterType,
    },
    request,
};
use catena_config::center::folder::records_prefix;
use catena_key_roots::{Key, Kind};
use catena_util::task::join_all;
use tokio::time::sleep;

use crate::records::{Deletion, Records};

/// The time that services get to write their keys again.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// The pause after a failed request.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The most keys of one root and revision that are read.
const SUSPECTS_MAX: usize = 100;

/// Watches the roots in the namespace of `app`. Never returns.
pub(super) async fn watch(app: App) {
    let roots = catena_key_roots::all().filter(|root| !root.is_expendable);
    let watches = roots.map(|root| {
        let watch = RootWatch {
            kv: app.kv(),
            records: Records::new(&app),
            prefix: root.prefix_in(app.namespace()),
            applies: records_prefix(app.namespace()),
            folder: root.records,
            next_revision: 0,
        };
        watch.run()
    });
    join_all(Vec::from_iter(watches)).await;
}

struct RootWatch {
    kv: Arc<dyn Kv>,
    records: Records,
    prefix: String,
    /// The prefix of the keys that applies write.
    applies: String,
    /// The root's folder of [records](catena_key_roots::Root::records).
    folder: Option<&'static str>,
    /// The first revision that is not yet judged; 0 before the first watch.
    next_revision: i64,
}

impl RootWatch {
    async fn run(mut self) {
        let mut has_warned = false;
        loop {
            let Err(error) = self.follow().await;
            let has_lost_position = error.is_compacted() || error.is_future_revision();
            if has_lost_position {
                self.next_revision = 0;
            }

            // Other checks report an outage of the store.
            if has_warned || has_lost_position || error.is_transient() {
                tracing::debug!(%error, prefix = self.prefix, "cannot watch for deleted keys");
            } else {
                tracing::warn!(%error, prefix = self.prefix, "cannot watch for deleted keys");
                has_warned = true;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn follow(&mut self) -> Result<Infallible> {
        if self.next_revision == 0 {
            // A watch would begin at the revision of its member, which may be catching up.
            let found = self.kv.range(request::get(self.prefix.clone())).await?;
            self.next_revision = found.header.unwrap_or_default().revision + 1;
        }

        let deletions = WatchCreateRequest {
            start_revision: self.next_revision,
            filters: vec![FilterType::Noput.into()],
            // A watch that resumes then does not begin at a revision that is long compacted.
            progress_notify: true,
            ..request::watch_prefix(self.prefix.clone())
        };
        let mut watcher = self.kv.watch(deletions).await?;

        loop {
            let response = watcher.next().await?;
            if response.is_progress() {
                self.next_revision = self.next_revision.max(response.header.revision + 1);
            }

            let pairs = response.events.iter().filter_map(|event| event.kv());
            let deleted = Vec::from_iter(pairs.map(|pair| pair.view()));
            for pairs in deleted.chunk_by(|a, b| a.mod_revision == b.mod_revision) {
                let revision = pairs[0].mod_revision;
                let keys = Vec::from_iter(pairs.iter().map(|pair| pair.key.clone()));
                self.judge(revision, keys).await?;
                self.next_revision = revision + 1;
            }
        }
    }

    /// Reports the revision if one of its keys is lost.
    async fn judge(&self, revision: i64, mut keys: Vec<Bytes>) -> Result<()> {
        let folder = self.folder_with_several(&keys).unwrap_or_default();
        let is_emptied = !self.may_be_command(&keys).await?
            && self.was_empty(folder, revision).await?
            && !self.was_apply(revision).await?;
        let is_irreplaceable = |key: &Bytes| Key::of(key).kind == Kind::SharedSecret;
        if !is_emptied {
            keys.retain(|key| is_irreplaceable(key) || Key::of(key).kind == Kind::Revocation);
        }
        keys.sort_by_key(|key| !is_irreplaceable(key));

        let mut suspects = Vec::new();
        for key in keys.into_iter().take(SUSPECTS_MAX) {
            suspects.extend(self.suspect(key, revision).await?);
        }
        if suspects.is_empty() {
            return Ok(());
        }

        // The loss of such a key is always a mistake, so its report need not wait, and comes before a hasty stop.
        if !suspects
            .iter()
            .any(|suspect| is_irreplaceable(&suspect.key))
        {
            sleep(SETTLE_TIME).await;
        }
        if self.is_any_lost(&suspects).await? {
            self.report(revision, &suspects).await;
        }
        Ok(())
    }

    /// The folder of the records, if several of these keys are in it.
    fn folder_with_several(&self, keys: &[Bytes]) -> Option<&'static str> {
        self.folder.filter(|_| self.count_records(keys) > 1)
    }

    fn count_records(&self, keys: &[Bytes]) -> usize {
        let Some(folder) = self.folder else {
            return 0;
        };
        let start = format!("{}{folder}", self.prefix);
        keys.iter()
            .filter(|key| key.starts_with(start.as_bytes()))
            .count()
    }

    /// Whether one of Catena's commands may have deleted these keys. None deletes the whole history of
    /// a document, or a document without the key that describes it.
    async fn may_be_command(&self, keys: &[Bytes]) -> Result<bool> {
        let [key] = keys else {
            return Ok(keys.len() == 2 && self.count_records(keys) == 1);
        };
        let Key {
            kind,
            namespace,
            name,
        } = Key::of(key);
        match kind {
            Kind::History => Ok(false),
            Kind::Document => {
                let description = format!("/config-meta/v1/{namespace}/{name}");
                Ok(self.get(description.into(), 0).await?.is_none())
            }
            _ => Ok(true),
        }
    }

    /// Whether a folder of the root had no key after this revision.
    async fn was_empty(&self, folder: &str, revision: i64) -> Result<bool> {
        let count = RangeRequest {
            count_only: true,
            ..request::get_prefix(format!("{}{folder}", self.prefix))
        };
        Ok(self.range_at(count, revision).await?.count == 0)
    }

    /// Whether this revision is that of `catena apply`, or of its undo.
    async fn was_apply(&self, revision: i64) -> Result<bool> {
        let keys = RangeRequest {
            keys_only: true,
            ..request::get_prefix(self.applies.clone())
        };
        let found = self.range_at(keys, revision).await?.kvs;
        Ok(found
            .iter()
            .any(|pair| pair.view().mod_revision == revision))
    }

    /// Reads at a revision. After a compaction, the present state counts.
    async fn range_at(&self, range: RangeRequest, revision: i64) -> Result<RangeResponse> {
        let earlier = RangeRequest {
            revision,
            ..range.clone()
        };
        match self.kv.range(earlier).await {
            Err(error) if error.is_compacted() => self.kv.range(range).await,
            found => found,
        }
    }

    /// The key as it was before its deletion, unless it would have ended anyway. After a compaction, its
    /// value and its lease are unknown, so only its kind can tell.
    async fn suspect(&self, key: Bytes, deleted_at: i64) -> Result<Option<KeyValueView>> {
        let kind = Key::of(&key).kind;
        let never_has_lease = matches!(
            kind,
            Kind::SharedSecret | Kind::Account | Kind::Document | Kind::History
        );
        let before = match self.get(key.clone(), deleted_at - 1).await {
            Err(error) if error.is_compacted() => never_has_lease.then(|| KeyValueView {
                key,
                ..KeyValueView::default()
            }),
            found => found?,
        };
        let Some(before) = before else {
            return Ok(None);
        };

        // The revocations that a region mirrors have no lease, and the mirror deletes them.
        let would_have_stayed = if kind == Kind::Revocation {
            before.lease != 0 && self.has_time_left(before.lease).await?
        } else {
            before.lease == 0
        };
        Ok(would_have_stayed.then_some(before))
    }

    async fn has_time_left(&self, lease: i64) -> Result<bool> {
        let request = LeaseTimeToLiveRequest {
            id: lease,
            keys: false,
        };
        Ok(self.kv.lease_time_to_live(request).await?.ttl > 0)
    }

    async fn is_any_lost(&self, suspects: &[KeyValueView]) -> Result<bool> {
        for suspect in suspects {
            if self.is_lost(suspect).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn is_lost(&self, before: &KeyValueView) -> Result<bool> {
        let Some(present) = self.get(before.key.clone(), 0).await? else {
            return Ok(true);
        };
        Ok(Key::of(&before.key).kind == Kind::SharedSecret && present.value != before.value)
    }

    async fn get(&self, key: Bytes, revision: i64) -> Result<Option<KeyValueView>> {
        let request = RangeRequest {
            revision,
            ..request::get(key)
        };
        let found = self.kv.range(request).await?;
        Ok(found.kvs.first().map(|pair| pair.view()))
    }

    /// Tries until the report is written. A full store refuses it until a compaction, after which the
    /// revision could not be judged again.
    async fn report(&self, revision: i64, suspects: &[KeyValueView]) {
        tracing::warn!(
            revision,
            prefix = self.prefix,
            "somebody has deleted keys that Catena needs; `catena status` shows the repair"
        );
        let deletion = Deletion {
            revision,
            prefix: self.prefix.clone(),
        };
        while let Err(error) = self.write_report(&deletion, suspects).await {
            tracing::debug!(%error, revision, "cannot report the deleted keys; trying again");
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn write_report(&self, deletion: &Deletion, suspects: &[KeyValueView]) -> Result<()> {
        self.records.put_deletion(deletion).await?;
        // An undo may have ended before the report, and so could not remove it.
        if !self.is_any_lost(suspects).await? {
            self.records.delete_deletion(deletion).await?;
        }
        Ok(())
    }
}
