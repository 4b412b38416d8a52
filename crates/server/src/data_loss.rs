//! What a member does after `--force-new-cluster`, or after a restore that keeps the revision.
//!
//! The store may have lost users whose ids other databases still have, and no client can see that. So
//! the member adds the word `gap` to each counter of users' ids, which makes the user service skip a
//! random number of ids. It does so before it accepts the first put of a client.
//!
//! The user service may also have started only after the state that the member now has. So the member
//! grants a lease without keys, which tells that service to begin any new counter with a gap. A key would
//! change the revision and the contents of a store that only other programs use. For their sake, the list of
//! leases omits this one.
//!
//! Both changes go through Raft, because all members must have the same data. A member that starts late can
//! cause a second gap, which is harmless.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use catena_api::{
    KeyValueView,
    etcd::etcdserverpb::{
        self as pb,
        compare::{CompareTarget, TargetUnion},
    },
};
use catena_client::request::{self, Operation};
use catena_key_roots::user_ids;
use catena_raft::data_loss;
use catena_store::{Error as StoreError, Request, Response};
use tonic::Status;

use crate::{
    error::to_status,
    server::{Server, StartStage},
    v3rpc::lease::TTL_SECS_MAX,
};

const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Asks for the gaps even if no client writes through this member.
pub(crate) async fn run(server: Arc<Server>) {
    server.reached(StartStage::Ready).await;
    while server.has_unhandled_data_loss() {
        // This alarm can last for hours, and refuses the puts of clients too.
        let alarms = server.reader.alarms();
        let is_corrupt = alarms
            .iter()
            .any(|alarm| alarm.alarm() == pb::AlarmType::Corrupt);
        if !is_corrupt && let Err(status) = server.handle_data_loss().await {
            tracing::warn!(
                error = status.message(),
                "cannot ask for a gap in the ids of users yet"
            );
        }
        server.runtime.clock.sleep(RETRY_PAUSE).await;
    }
}

impl Server {
    pub(crate) fn has_unhandled_data_loss(&self) -> bool {
        self.is_data_loss_unhandled.load(Ordering::Relaxed)
    }

    /// Asks for a gap in each present and future counter. Several requests may do this at the same time.
    pub(crate) async fn handle_data_loss(&self) -> Result<(), Status> {
        self.ensure_linearizable().await?;
        self.grant_data_loss_lease().await?;

        let databases = self.read_local(&request::get_prefix(user_ids::DATABASES))?;
        let counters = databases
            .iter()
            .filter_map(|pair| user_ids::counter_of_database(&pair.key));
        for key in BTreeSet::from_iter(counters) {
            self.ask_for_gap(key).await?;
        }

        if self.is_data_loss_unhandled.swap(false, Ordering::Relaxed)
            && let Err(error) = data_loss::unmark(self.runtime.disk.as_ref(), &self.config.data_dir)
        {
            tracing::warn!(%error, "cannot delete member/data-loss in the data directory");
        }
        Ok(())
    }

    async fn grant_data_loss_lease(&self) -> Result<(), Status> {
        let grant = pb::LeaseGrantRequest {
            id: user_ids::DATA_LOSS_LEASE,
            ttl: TTL_SECS_MAX,
        };
        match self.propose(Request::LeaseGrant(grant)).await?.result {
            Ok(_) | Err(StoreError::LeaseExists) => Ok(()),
            Err(error) => Err(to_status(error)),
        }
    }

    async fn ask_for_gap(&self, key: String) -> Result<(), Status> {
        // Ends unless somebody else creates the counter or changes its value between the read and the write.
        loop {
            // The counter is absent if the first user is among the lost ones.
            let counter = self.read_local(&request::get(key.clone()))?.pop();
            let old_value = counter.map(|counter| counter.value);
            let Some(value) = user_ids::ask_for_gap(old_value.as_deref().unwrap_or_default())
            else {
                return Ok(());
            };

            // A new user through another member changes only the version.
            let mut is_unchanged = request::absent(key.clone());
            if let Some(old_value) = old_value {
                is_unchanged.target = CompareTarget::Value.into();
                is_unchanged.target_union = Some(TargetUnion::Value(old_value));
            }
            let txn = pb::TxnRequest {
                compare: vec![is_unchanged],
                success: vec![request::put(key.clone(), value).op()],
                failure: Vec::new(),
            };

            let outcome = self.propose(Request::Txn(txn)).await?;
            if let Response::Txn(txn) = outcome.result.map_err(to_status)?
                && txn.succeeded
            {
                tracing::info!(
                    key,
                    "the store may have lost users, so new ids will follow a gap"
                );
                return Ok(());
            }
        }
    }

    fn read_local(&self, range: &pb::RangeRequest) -> Result<Vec<KeyValueView>, Status> {
        let found = self.reader.range(range);
        let (response, _revision) = found.map_err(|error| self.read_error_status(error))?;
        Ok(response.kvs.iter().map(|pair| pair.view()).collect())
    }
}
