//! [`Mirror`]: copies keys from the writing region to the global store, and from there to the others.
//!
//! ```text
//!   writer's store ── push ──► global store ── pull ──► stores of the other regions
//! ```
//!
//! A region that becomes the writer pulls once more before it pushes, and so does a writer whose store
//! has lost its data. A push succeeds only while the region holds the lease, so changes cannot loop.

use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::global_store::Writer;
use catena_client::{
    Kv,
    pb::{Compare, RequestOp, TxnRequest},
    request::{self, Operation},
};

use crate::{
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
        }
    }

    /// Makes one round. `leads` holds while this process is the active one of its region.
    pub(crate) async fn round(&mut self, snapshot: &Snapshot, leads: &Compare) -> Result<()> {
        let has_data = self.has_data().await?;
        let is_source = has_data && snapshot.head.source == self.region;
        if !is_source {
            self.pull(snapshot, leads).await?;
        }
        if !has_data {
            let mark = request::put(key(&self.namespace, "mirrored"), "").op();
            write(&*self.local, vec![leads.clone()], vec![mark]).await?;
        }
        match (snapshot.is_writer(&self.region), is_source) {
            (true, true) => self.push(snapshot).await,
            // A step of its own, so that the operator can correct a plan with which each push fails.
            (true, false) => {
                let head = Head {
                    source: self.region.clone(),
                    ..snapshot.head.clone()
                };
                self.write_copy(snapshot, vec![(Vec::new(), &head)]).await
            }
            (false, true) => bail!("waiting for the next writer"),
            (false, false) => Ok(()),
        }
    }

    async fn has_data(&self) -> Result<bool> {
        let mark = request::get(key(&self.namespace, "mirrored"));
        Ok(!self.local.range(mark).await?.kvs.is_empty())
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

    async fn pull(&mut self, snapshot: &Snapshot, leads: &Compare) -> Result<()> {
        self.refresh(snapshot, &snapshot.head.prefixes).await?;
        for batch in self.own.batches_from(&self.copy) {
            write(
                &*self.local,
                vec![leads.clone()],
                self.own.operations(&batch),
            )
            .await?;
            let (source, keys) = (&snapshot.head.source, batch.len());
            tracing::info!(source, keys, "mirrored keys from the writing region");
        }
        Ok(())
    }

    async fn push(&mut self, snapshot: &Snapshot) -> Result<()> {
        let prefixes = snapshot.state.plan.mirrored(&self.namespace);
        self.refresh(snapshot, &prefixes).await?;
        ensure!(
            self.has_data().await?,
            "the store of this region has lost its data"
        );
        let batches = self.copy.batches_from(&self.own);
        let complete = Head {
            source: self.region.clone(),
            prefixes,
        };
        // Other regions leave a new prefix alone until all of its keys have arrived.
        let mut partial = complete.clone();
        partial
            .prefixes
            .retain(|it| snapshot.head.prefixes.contains(it));
        let mut steps = Vec::from_iter(
            batches
                .iter()
                .map(|it| (self.copy.operations(it), &partial)),
        );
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
            steps.push((removed.collect(), &complete));
        }
        self.write_copy(snapshot, steps).await
    }

    /// Runs a transaction for each step, as long as the writer and the head are those of the snapshot.
    async fn write_copy(
        &self,
        snapshot: &Snapshot,
        steps: Vec<(Vec<RequestOp>, &Head)>,
    ) -> Result<()> {
        let (head_key, mut revision) =
            (key(&self.namespace, "shared/head"), snapshot.revisions.head);
        for (mut operations, head) in steps {
            operations.push(request::put(head_key.clone(), encode(head)).op());
            let compare = vec![
                request::modified_at(Writer::key(&self.namespace), snapshot.revisions.writer),
                request::modified_at(head_key.clone(), revision),
            ];
            revision = write(&*self.global, compare, operations).await?;
        }
        Ok(())
    }
}

/// Runs a transaction, and returns its revision.
pub(crate) async fn write(
    kv: &dyn Kv,
    compare: Vec<Compare>,
    success: Vec<RequestOp>,
) -> Result<i64> {
    let response = kv.txn(TxnRequest {
        compare,
        success,
        failure: Vec::new(),
    });
    let response = response.await?;
    ensure!(response.succeeded, "another process has taken over");
    Ok(response.header.map_or(0, |it| it.revision))
}
