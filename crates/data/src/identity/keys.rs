//! [`DatabaseKeys`]: what the store knows about the database of a service.

use std::{collections::BTreeMap, fmt, sync::Arc};

use catena_client::{
    Kv, Result, Watcher,
    pb::{
        Compare, RequestOp, TxnRequest, WatchCreateRequest,
        compare::{CompareResult, CompareTarget, TargetUnion},
        watch_create_request::FilterType,
    },
    request::{self, Operation},
};

use super::{Progress, token_of};

/// The name of the key with the [`Progress`].
const PROGRESS: &str = "progress";

/// How many replaced databases the store remembers. A queue that has missed more needs an operator.
const EARLIER_TOKENS_MAX: usize = 8;

/// The keys of one service.
#[derive(Clone)]
pub struct DatabaseKeys {
    pub(super) kv: Arc<dyn Kv>,
    pub(super) namespace: String,
    pub(super) service: String,
}

impl fmt::Debug for DatabaseKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.prefix())
    }
}

/// The result of [`DatabaseKeys::replace`].
#[derive(Debug, PartialEq, Eq)]
pub enum Replacement {
    /// The store remembers the new identity.
    Done {
        /// The identity that it has remembered before.
        previous: Option<String>,
    },
    /// Nothing has changed, because instances have claims for another database.
    InUse,
}

/// The keys at one revision.
pub(super) struct Snapshot {
    pub(super) revision: i64,
    /// The member of the store that has answered.
    pub(super) member: u64,
    pub(super) remembered: Option<Entry>,
    pub(super) claims: Vec<Entry>,
    pub(super) progress: Option<Progress>,
}

impl Snapshot {
    /// Whether an operator has given up a database or its latest state, and no instance has served since.
    pub(super) fn is_given_up(&self) -> bool {
        self.progress
            .as_ref()
            .is_some_and(|progress| progress.is_given_up)
    }
}

pub(super) struct Entry {
    pub(super) key: String,
    pub(super) identity: String,
    pub(super) value: String,
    pub(super) lease: i64,
    pub(super) mod_revision: i64,
}

impl Entry {
    /// The part of the key after the identity.
    pub(super) fn name(&self) -> &str {
        self.key.rsplit(['/', ':']).next().unwrap_or_default()
    }
}

impl DatabaseKeys {
    /// `service` is the name of a service, `NAME.queue` for its queue, or `NAME/shard2` for a further shard.
    pub fn new(kv: Arc<dyn Kv>, namespace: &str, service: &str) -> Self {
        let (namespace, service) = (namespace.to_owned(), service.to_owned());
        Self {
            kv,
            namespace,
            service,
        }
    }

    /// Makes the store remember this identity, instead of that of the service's present database. An
    /// earlier state of an SQLite file is then accepted too.
    pub async fn replace(&self, identity: &str) -> Result<Replacement> {
        loop {
            let snapshot = self.read().await?;
            if snapshot.claims.iter().any(|it| it.identity != identity) {
                return Ok(Replacement::InUse);
            }
            if self.remember(&snapshot, Some(identity), None).await? {
                let previous = snapshot.remembered.map(|it| it.identity);
                return Ok(Replacement::Done { previous });
            }
        }
    }

    /// The condition that no instance serves the database, or did so until it crashed a few seconds ago.
    pub fn has_no_claims(&self) -> Compare {
        let keys = request::get_prefix(self.prefix());
        Compare {
            target: CompareTarget::Lease.into(),
            target_union: Some(TargetUnion::Lease(0)),
            range_end: keys.range_end,
            ..request::absent(keys.key)
        }
    }

    /// Whether an operator has replaced the database with this token by the present one.
    pub async fn has_replaced(&self, token: &str) -> Result<bool> {
        let remembered = self.read().await?.remembered;
        Ok(remembered.is_some_and(|it| it.value.split_whitespace().any(|it| it == token)))
    }

    /// Splits a key below `/databases/v1/NAMESPACE/` into the `service` of [`new`](Self::new), the
    /// identity, and the rest.
    pub fn split_key(key: &str) -> Option<(&str, &str, &str)> {
        let separator = if key.matches('/').count() == 1 {
            ':'
        } else {
            '/'
        };
        let (service, rest) = key.split_once(separator)?;
        let (identity, rest) = rest.rsplit_once(separator)?;
        Some((service, identity, rest))
    }

    /// The `service` of [`new`](Self::new), if a key below `/databases/v1/NAMESPACE/` has its [`Progress`].
    pub fn service_of_progress(key: &str) -> Option<&str> {
        key.strip_suffix(PROGRESS)?.strip_suffix(['/', ':'])
    }

    /// The keys of a further shard of this service.
    pub(crate) fn of_shard(&self, index: usize) -> Self {
        let name = format!("{}/shard{}", self.service, index + 1);
        Self::new(self.kv.clone(), &self.namespace, &name)
    }

    /// The indexes of the further shards that have keys, and whether an instance claims each.
    pub(crate) async fn shards(&self) -> Result<BTreeMap<usize, bool>> {
        let prefix = self.prefix() + "shard";
        let found = self.kv.range(request::get_prefix(prefix.clone())).await?;
        let index_in = |key: &str| {
            let (number, _) = key.strip_prefix(&prefix)?.split_once(':')?;
            number.parse::<usize>().ok()?.checked_sub(1)
        };
        let mut shards = BTreeMap::new();
        for pair in &found.kvs {
            let pair = pair.view();
            // An earlier release leaves the progress behind when it forgets a shard.
            if let Some(index) = index_in(&String::from_utf8_lossy(&pair.key))
                && !pair.key.ends_with(PROGRESS.as_bytes())
            {
                *shards.entry(index).or_insert(false) |= pair.lease != 0;
            }
        }
        Ok(shards)
    }

    /// Makes the store forget its database, unless that has this token. Returns `false` if it is in use.
    pub(crate) async fn forget_others(&self, token: &str) -> Result<bool> {
        let is_other = |entry: &Entry| token_of(&entry.identity) != token;
        loop {
            let snapshot = self.read().await?;
            if snapshot.claims.iter().any(is_other) {
                return Ok(false);
            }
            if !snapshot.remembered.as_ref().is_some_and(is_other)
                || self.remember(&snapshot, None, None).await?
            {
                return Ok(true);
            }
        }
    }

    /// Whether this is a shard of a service with further instances. Those of 0.4.0 claim only the first database.
    pub(super) async fn may_have_unclaimed_users(&self) -> Result<bool> {
        let first = Self::new(self.kv.clone(), &self.namespace, self.owner());
        Ok(self.is_shard() && first.read().await?.claims.len() > 1)
    }

    /// The name without the shard.
    pub(super) fn owner(&self) -> &str {
        self.service.split('/').next().unwrap_or_default()
    }

    fn is_shard(&self) -> bool {
        self.service.contains('/')
    }

    fn separator(&self) -> char {
        if self.is_shard() { ':' } else { '/' }
    }

    fn prefix(&self) -> String {
        format!(
            "/databases/v1/{}/{}{}",
            self.namespace,
            self.service,
            self.separator()
        )
    }

    fn key(&self, identity: &str, name: &str) -> String {
        format!("{}{identity}{}{name}", self.prefix(), self.separator())
    }

    pub(super) fn claim_key(&self, identity: &str, lease: i64) -> String {
        self.key(identity, &format!("{lease:x}"))
    }

    pub(super) fn question_key(&self, identity: &str, number: i64) -> String {
        self.key(identity, &format!("?{number}"))
    }

    pub(super) fn remembered_key(&self, identity: &str) -> String {
        self.key(identity, "remembered")
    }

    fn progress_key(&self) -> String {
        self.prefix() + PROGRESS
    }

    pub(super) async fn watch_deletions(&self) -> Result<Watcher> {
        let request = WatchCreateRequest {
            filters: vec![FilterType::Noput.into()],
            ..request::watch_prefix(self.prefix())
        };
        self.kv.watch(request).await
    }

    pub(super) async fn read(&self) -> Result<Snapshot> {
        let prefix = self.prefix();
        let found = self.kv.range(request::get_prefix(prefix.clone())).await?;
        let entries = found.kvs.iter().filter_map(|pair| {
            let pair = pair.view();
            let key = String::from_utf8_lossy(&pair.key).into_owned();
            Some(Entry {
                identity: key
                    .strip_prefix(&prefix)?
                    .rsplit_once(self.separator())?
                    .0
                    .to_owned(),
                value: String::from_utf8_lossy(&pair.value).into_owned(),
                lease: pair.lease,
                mod_revision: pair.mod_revision,
                key,
            })
        });

        let (claims, mut lasting): (Vec<_>, Vec<_>) = entries.partition(|it| it.lease != 0);
        let progress_key = self.progress_key();
        let progress = found.kvs.iter().find(|pair| pair.key() == progress_key);
        let header = found.header.unwrap_or_default();
        Ok(Snapshot {
            revision: header.revision,
            member: header.member_id,
            remembered: lasting.pop(),
            claims,
            progress: progress.and_then(|pair| Progress::parse(&pair.value())),
        })
    }

    /// Remembers an identity or none, and writes `claim`. Without a claim, it gives up the progress.
    /// Returns `false`, and does nothing, if a key has been written since the snapshot.
    pub(super) async fn remember(
        &self,
        snapshot: &Snapshot,
        identity: Option<&str>,
        claim: Option<RequestOp>,
    ) -> Result<bool> {
        let key = identity.map(|it| self.remembered_key(it));
        let replaced = snapshot
            .remembered
            .as_ref()
            .filter(|it| Some(&it.key) != key.as_ref());
        let forget = replaced.map(|it| request::delete(it.key.clone()).op());

        // The value has the tokens of earlier databases, the latest first.
        let entry = snapshot.remembered.as_ref();
        let last = replaced.map(|it| token_of(&it.identity));
        let last = last.filter(|token| Some(*token) != identity.map(token_of));
        let earlier = entry.into_iter().flat_map(|it| it.value.split_whitespace());
        let earlier = last.into_iter().chain(earlier).take(EARLIER_TOKENS_MAX);
        let earlier = Vec::from_iter(earlier).join(" ");

        let forget_progress = request::delete(self.progress_key()).op();
        let progress = if claim.is_some() {
            snapshot.is_given_up().then_some(forget_progress)
        } else if identity.is_some() && snapshot.progress.is_some() {
            Some(request::put(self.progress_key(), Progress::given_up().encode()).op())
        } else {
            Some(forget_progress)
        };

        let writes = [
            forget,
            key.map(|key| request::put(key, earlier).op()),
            claim,
            progress,
        ];
        self.write_if_unchanged(snapshot, writes.into_iter().flatten().collect())
            .await
    }

    /// Returns `false`, and does nothing, if a key has been written since the snapshot.
    pub(super) async fn put_progress(
        &self,
        snapshot: &Snapshot,
        progress: &Progress,
    ) -> Result<bool> {
        let put = request::put(self.progress_key(), progress.encode());
        self.write_if_unchanged(snapshot, vec![put.op()]).await
    }

    async fn write_if_unchanged(
        &self,
        snapshot: &Snapshot,
        writes: Vec<RequestOp>,
    ) -> Result<bool> {
        let prefix = self.prefix();
        let is_unchanged = Compare {
            result: CompareResult::Less.into(),
            range_end: request::prefix_end(prefix.as_bytes()),
            ..request::modified_at(prefix, snapshot.revision + 1)
        };
        let txn = TxnRequest {
            compare: vec![is_unchanged],
            success: writes,
            ..TxnRequest::default()
        };
        Ok(self.kv.txn(txn).await?.succeeded)
    }
}
