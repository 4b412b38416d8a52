//! [`Mirror`]: copies keys from the writing region to the global store, and from there to the others.
//!
//! ```text
//!   writer's store ── push ──► global store ── pull ──► stores of the other regions
//! ```
//!
//! A region that becomes the writer pulls once more before it pushes, and so does a writer whose store
//! has lost its data. A push succeeds only while the region holds the lease, so changes cannot loop.
//! A key or a prefix that cannot be copied is left out and reported; the others are still copied.
//!
//! A region does not pull in two cases, in which it would lose keys that exist nowhere else:
//!
//! | case | until |
//! |---|---|
//! | a prefix is new to the region, and it has other keys there | an operator lets the mirror replace them |
//! | the copy is older than the region's keys, because the global store was restored | the writer has pushed its keys |

use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::global_store::Writer;
use catena_client::{
    Kv, nesting,
    pb::{Compare, RequestOp, TxnRequest},
    request::{self, Operation},
};
use catena_util::now_ms;

use crate::{
    batches::Batches,
    joined::Joined,
    replica::Replica,
    snapshot::{Head, Snapshot, encode, key},
};

pub(crate) struct Mirror {
    region: String,
    namespace: String,
    local: Arc<dyn Kv>,
    global: Arc<dyn Kv>,
    own: Replica,
    copy: Replica,
    /// The revision of the head and the prefixes with which `copy` was read.
    copy_version: (i64, Vec<String>),
    /// About the first key that a store has refused in the last round.
    refused: Option<String>,
}

impl Mirror {
    pub(crate) fn new(
        region: &str,
        namespace: &str,
        local: Arc<dyn Kv>,
        global: Arc<dyn Kv>,
    ) -> Self {
        Self {
            region: region.to_owned(),
            namespace: namespace.to_owned(),
            local,
            global,
            own: Replica::default(),
            copy: Replica {
                root: key(namespace, "mirror/"),
                ..Replica::default()
            },
            copy_version: Default::default(),
            refused: None,
        }
    }

    /// Names a key or a prefix that the last round has left out.
    pub(crate) fn left_out(&self) -> Option<String> {
        let prefix = self.own.left_out.iter().chain(&self.copy.left_out).next();
        let prefix =
            prefix.map(|(prefix, why)| format!("the prefix {prefix} is not mirrored: {why}"));
        prefix.or_else(|| self.refused.clone())
    }

    /// Makes one round. `leads` holds while this process is the active one of its region.
    pub(crate) async fn round(&mut self, snapshot: &Snapshot, leads: &Compare) -> Result<()> {
        self.refused = None;
        let has_data = self.has_data().await?;
        let is_source = has_data && snapshot.head.source == self.region;
        let head = &snapshot.head;
        let stored = Joined::read(&*self.local, &self.namespace).await?;
        let mut joined = stored.clone().unwrap_or_default();
        // The source has these keys itself, and 0.3.0 has pulled them without a record.
        if is_source || (has_data && stored.is_none()) {
            joined.prefixes.extend(head.prefixes.iter().cloned());
        }

        let is_outdated = has_data && (1..joined.version).contains(&head.version);
        ensure!(
            !is_outdated || snapshot.is_writer(&self.region),
            "the copy in the global store is older than the keys of this region: waiting for the writer to replace it"
        );

        joined.version = joined.version.max(head.version);
        match is_source || is_outdated {
            true => self.record(&joined, stored.as_ref(), leads).await?,
            false => {
                self.pull(snapshot, &mut joined, stored.as_ref(), leads)
                    .await?
            }
        }

        if !has_data {
            let mark = request::put(key(&self.namespace, "mirrored"), "").op();
            write(&*self.local, vec![leads.clone()], vec![mark]).await?;
        }

        match (snapshot.is_writer(&self.region), is_source) {
            (true, true) => self.push(snapshot, joined.version).await,
            // A step of its own, so that the operator can correct a plan with which each push fails.
            (true, false) => {
                let head = Head {
                    source: self.region.clone(),
                    ..snapshot.head.clone()
                };
                let revision = snapshot.revisions.head;
                let written = self.write_copy(snapshot, revision, Vec::new(), &head);
                written.await.map(drop)
            }
            (false, true) => bail!("waiting for the next writer"),
            (false, false) => Ok(()),
        }
    }

    async fn has_data(&self) -> Result<bool> {
        let mark = request::get(key(&self.namespace, "mirrored"));
        Ok(!self.local.range(mark).await?.kvs.is_empty())
    }

    async fn record(
        &self,
        joined: &Joined,
        stored: Option<&Joined>,
        leads: &Compare,
    ) -> Result<()> {
        if stored != Some(joined) {
            let put = joined.put(&self.namespace);
            write(&*self.local, vec![leads.clone()], vec![put]).await?;
        }
        Ok(())
    }

    /// A key of this region that a first pull would change or delete. The plan may be in several regions.
    fn first_own_key(&self, batches: &Batches, joined: &Joined) -> Option<String> {
        let plan = format!("/v1/{}/region/", self.namespace);
        let keys = batches.0.iter().flatten().map(|(key, _)| key);
        let own = keys.filter(|key| self.own.entries.contains_key(*key) && !joined.covers(key));
        let mut own = own.map(|key| key.escape_ascii().to_string());
        own.find(|key| !(key.starts_with("/config") && key.contains(&plan)))
    }

    async fn refresh(&mut self, snapshot: &Snapshot, prefixes: &[String]) -> Result<()> {
        let version = (snapshot.revisions.head, prefixes.to_vec());
        if self.copy_version != version {
            self.copy
                .refresh(&*self.global, prefixes, snapshot.revisions.store)
                .await
                .context("cannot read the global store")?;
            self.copy_version = version;
        }
        let read = self.own.refresh(&*self.local, prefixes, 0).await;
        read.context("cannot read the mirrored prefixes in the store of this region")
    }

    async fn pull(
        &mut self,
        snapshot: &Snapshot,
        joined: &mut Joined,
        stored: Option<&Joined>,
        leads: &Compare,
    ) -> Result<()> {
        self.refresh(snapshot, &snapshot.head.prefixes).await?;
        let mut batches = self.own.batches_from(&self.copy);
        let own_key = self.first_own_key(&batches, joined);

        let new = snapshot
            .head
            .prefixes
            .iter()
            .filter(|it| !joined.prefixes.contains(*it));
        joined.waiting = new.cloned().collect();
        if own_key.is_none() {
            joined.accept_waiting();
        }

        self.record(joined, stored, leads).await?;
        for batch in &mut batches.0 {
            batch.retain(|(key, _)| joined.covers(key));
        }
        batches.0.retain(|batch| !batch.is_empty());

        while let Some(batch) = batches.0.pop_front() {
            let operations = self.own.operations(&batch);
            match write(&*self.local, vec![leads.clone()], operations).await {
                Ok(_) => {
                    let (source, keys) = (&snapshot.head.source, batch.len());
                    tracing::info!(source, keys, "mirrored keys from the writing region");
                }
                Err(error) => self.refused = self.refused.take().or(batches.split(batch, error)?),
            }
        }

        match own_key {
            Some(key) => bail!(
                "this region has keys of its own, such as {key:.200}: to replace them with those of {}, run \
                 `catena ctl region overwrite` in its store",
                snapshot.head.source
            ),
            None => Ok(()),
        }
    }

    /// `version` is the latest that this region has seen.
    async fn push(&mut self, snapshot: &Snapshot, version: i64) -> Result<()> {
        let mut prefixes = snapshot.state.plan.mirrored(&self.namespace);
        self.refresh(snapshot, &prefixes).await?;
        ensure!(
            self.has_data().await?,
            "the store of this region has lost its data"
        );

        // Other regions leave a new prefix alone until all of its keys have arrived.
        let is_known = |prefix: &String| snapshot.head.prefixes.contains(prefix);
        let is_left_out =
            |it: &String| self.own.left_out.contains_key(it) || self.copy.left_out.contains_key(it);
        prefixes.retain(|it| is_known(it) || !is_left_out(it));

        let mut complete = Head {
            source: self.region.clone(),
            prefixes,
            version: snapshot.head.version,
        };

        // It keeps the version, so that other regions leave an outdated copy alone until it is complete.
        let mut partial = complete.clone();
        partial.prefixes.retain(is_known);

        let mut revision = snapshot.revisions.head;
        let mut batches = self.copy.batches_from(&self.own);
        while let Some(batch) = batches.0.pop_front() {
            let operations = self.copy.operations(&batch);
            let written = self
                .write_copy(snapshot, revision, operations, &partial)
                .await;
            match written {
                Ok(written) => revision = written,
                Err(error) => self.refused = self.refused.take().or(batches.split(batch, error)?),
            }
        }

        if revision != snapshot.revisions.head || complete.version < version.max(1) {
            complete.version = now_ms().max(version.saturating_add(1));
        }

        if snapshot.head != complete {
            // The copies of prefixes that are no longer mirrored.
            let is_removed = |old: &&String| {
                !complete
                    .prefixes
                    .iter()
                    .any(|it| it.starts_with(*old) || old.starts_with(it))
            };

            let removed = snapshot.head.prefixes.iter().filter(is_removed);
            let removed =
                removed.map(|it| request::delete_prefix(format!("{}{it}", self.copy.root)).op());
            let removed = Vec::from_iter(removed);
            self.write_copy(snapshot, revision, removed, &complete)
                .await?;
        }
        Ok(())
    }

    /// Runs a transaction if the writer is that of the snapshot, and the head has this revision. Returns
    /// the head's new revision.
    async fn write_copy(
        &self,
        snapshot: &Snapshot,
        revision: i64,
        mut operations: Vec<RequestOp>,
        head: &Head,
    ) -> Result<i64> {
        let head_key = key(&self.namespace, "shared/head");
        operations.push(request::put(head_key.clone(), encode(head)).op());
        let compare = vec![
            request::modified_at(Writer::key(&self.namespace), snapshot.revisions.writer),
            request::modified_at(head_key, revision),
        ];
        write(&*self.global, compare, operations).await
    }
}

/// Runs a transaction, and returns its revision.
pub(crate) async fn write(
    kv: &dyn Kv,
    compare: Vec<Compare>,
    success: Vec<RequestOp>,
) -> Result<i64> {
    let response = kv.txn(TxnRequest {
        success: nesting::nest(compare.len(), success),
        compare,
        failure: Vec::new(),
    });
    let response = response.await?;
    ensure!(response.succeeded, "another process has taken over");
    Ok(response.header.map_or(0, |it| it.revision))
}
