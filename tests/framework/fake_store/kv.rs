//! Serves requests, with the faults that the test has set.

use std::{future::pending, time::Duration};

use catena_client::{Error, Kv, Result, Watcher, pb, watch};
use tokio::{
    task::yield_now,
    time::{Instant, sleep},
};

use super::{Availability, Content, FakeStore, Read, watch::forward_events};

/// Both times are longer than the first timeouts of the registry.
const DELAY: Duration = Duration::from_millis(2500);
const SLOW_READ: Duration = Duration::from_secs(3);

impl FakeStore {
    fn availability(&self) -> Availability {
        *self.availability.borrow()
    }

    async fn call<T>(&self, execute: impl FnOnce(&mut Content) -> Result<T>) -> Result<T> {
        let availability = self.availability();
        match availability {
            Availability::Refused => return Err(refused()),
            Availability::Hanging => pending().await,
            _ => {}
        }

        let response = {
            let mut content = self.shared.content.lock();
            content.expire_leases();
            execute(&mut content)
        };
        self.shared.changed.send_replace(());

        if availability == Availability::Delayed {
            sleep(DELAY).await;
        }
        response
    }

    fn read(&self, content: &Content, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        let mut log = self.shared.log.lock();
        log.read_times.push(Instant::now());

        let response = content.range(&request)?;
        log.reads.push(Read {
            request,
            response: response.clone(),
        });
        Ok(response)
    }
}

fn refused() -> Error {
    Error::Unreachable("refused".to_owned())
}

#[tonic::async_trait]
impl Kv for FakeStore {
    async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        if self.availability() == Availability::Slow && !request.range_end.is_empty() {
            sleep(SLOW_READ).await;
        }
        self.call(|content| self.read(content, request)).await
    }

    async fn put(&self, request: pb::PutRequest) -> Result<pb::PutResponse> {
        self.call(|content| content.put(request)).await
    }

    async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse> {
        self.call(|content| Ok(content.delete(&request))).await
    }

    async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse> {
        if self.yields_before_txns {
            yield_now().await;
        }
        if self.availability() == Availability::WithoutTxns {
            return Err(refused());
        }
        if let Some(error) = self.shared.faults.lock().txn_errors.pop_front() {
            return Err(error);
        }

        let signal = self.shared.faults.lock().txn_response.take();
        let response = self.call(|content| content.txn(request)).await;

        if let Some(signal) = signal {
            let _sender_dropped = signal.await;
        }
        if self.availability() == Availability::DelayedTxns {
            sleep(DELAY).await;
        }
        response
    }

    async fn compact(&self, _: pb::CompactionRequest) -> Result<pb::CompactionResponse> {
        panic!("the fake store cannot compact")
    }

    async fn lease_grant(&self, request: pb::LeaseGrantRequest) -> Result<pb::LeaseGrantResponse> {
        self.shared.log.lock().grant_times.push(Instant::now());
        self.call(|content| content.grant(request)).await
    }

    async fn lease_revoke(&self, lease: i64) -> Result<pb::LeaseRevokeResponse> {
        self.call(|content| content.revoke(lease)).await
    }

    async fn lease_renew(&self, lease: i64) -> Result<pb::LeaseKeepAliveResponse> {
        self.shared.log.lock().renewals += 1;
        let Some(fault) = self.shared.faults.lock().renewals.pop_front() else {
            return self.call(|content| Ok(content.renew(lease))).await;
        };

        self.shared.changed.send_replace(());
        match fault {
            Some(error) => Err(error),
            None => pending().await,
        }
    }

    async fn lease_time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
    ) -> Result<pb::LeaseTimeToLiveResponse> {
        assert!(!request.keys, "the fake store cannot list a lease's keys");
        self.call(|content| Ok(content.time_to_live(request.id)))
            .await
    }

    async fn leases(&self) -> Result<pb::LeaseLeasesResponse> {
        panic!("the fake store cannot list leases")
    }

    async fn watch(&self, mut request: pb::WatchCreateRequest) -> Result<Watcher> {
        assert!(!request.prev_kv, "the fake store does not support prev_kv");

        let create = |content: &mut Content| {
            self.shared.log.lock().watches += 1;
            Ok(content.header())
        };
        let created = self.call(create).await?;
        if request.start_revision == 0 {
            request.start_revision = created.revision + 1;
        }

        // The task ends when the watcher is dropped.
        let (sender, watcher) = watch::channel(created);
        tokio::spawn(forward_events(self.clone(), request, sender));
        Ok(watcher)
    }
}
