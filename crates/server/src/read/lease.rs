//! The list of all leases, and the keys of one lease.

use std::collections::HashMap;

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_store::{LeaseKeys, Operation, ReadMeter, Reader};
use tonic::Status;

use super::respond::{Read, ReadResult};
use crate::{auth::Caller, server::Server};

impl Read for pb::LeaseLeasesRequest {
    type Response = pb::LeaseLeasesResponse;

    fn operation(&self) -> Operation<'_> {
        // The response has no keys, so the rights to them are checked only once.
        Operation::Inspect
    }

    fn read_within(
        &self,
        server: &Server,
        meter: &ReadMeter,
    ) -> Option<ReadResult<Self::Response>> {
        if !meter.visit_keys(server.reader.lease_count()) {
            return None;
        }

        let leases = server.reader.leases().into_iter();
        let mut leases = Vec::from_iter(leases.map(|lease| pb::LeaseStatus { id: lease.id }));

        // The lessor only determines the order: it learns of grants and revocations after their
        // clients were answered. A lease that it does not know yet was just granted.
        if let Some(ids) = server.lessor.by_deadline() {
            let order: HashMap<i64, usize> = ids.into_iter().zip(0..).collect();
            leases.sort_by_cached_key(|lease| order.get(&lease.id).copied().unwrap_or(usize::MAX));
        }

        let response = pb::LeaseLeasesResponse {
            header: None,
            leases,
        };
        Some(Ok((response, server.reader.revision())))
    }

    fn complete(server: &Server, response: &mut Self::Response, revision: i64) {
        response.header = Some(server.header(revision));
    }
}

/// A response to `LeaseTimeToLive` whose keys are permitted, but not copied yet.
#[derive(Clone, Default)]
pub(crate) struct TimeToLive {
    pub(crate) response: pb::LeaseTimeToLiveResponse,
    pub(crate) keys: LeaseKeys,
}

impl TimeToLive {
    fn with_keys(&self, reader: &Reader) -> (pb::LeaseTimeToLiveResponse, i64) {
        let mut response = self.response.clone();
        response.keys = self.keys.iter().map(Bytes::copy_from_slice).collect();
        (response, reader.revision())
    }
}

impl Read for TimeToLive {
    type Response = pb::LeaseTimeToLiveResponse;

    fn operation(&self) -> Operation<'_> {
        Operation::Inspect
    }

    fn read_at_once(&self, reader: &Reader) -> Option<ReadResult<Self::Response>> {
        (self.keys.iter().len() <= 1).then(|| Ok(self.with_keys(reader)))
    }

    fn read_within(
        &self,
        server: &Server,
        meter: &ReadMeter,
    ) -> Option<ReadResult<Self::Response>> {
        let is_within_limit = meter.visit_keys(self.keys.iter().len());
        is_within_limit.then(|| Ok(self.with_keys(&server.reader)))
    }

    fn complete(server: &Server, response: &mut Self::Response, revision: i64) {
        response.header = Some(server.header(revision));
    }
}

impl Server {
    /// Checks whether `caller` may read all these keys. The search for a forbidden key takes a turn.
    pub(crate) async fn authorize_lease_keys(
        &self,
        caller: &Caller,
        keys: &LeaseKeys,
    ) -> Result<(), Status> {
        let mut forbidden = None;
        while self.reader.is_auth_enabled() {
            // This refuses the key that the last search has found, unless the member was behind.
            let operation = Operation::ListLeaseKeys(forbidden.as_slice());
            let identity = self.authorize(caller, operation).await?;

            let reader = self.reader.clone();
            let keys = keys.clone();
            let search = move |meter: &ReadMeter| {
                let is_forbidden = |key: &Bytes| {
                    let operation = Operation::ListLeaseKeys(std::slice::from_ref(key));
                    reader.authorize(&identity, operation).is_err()
                };
                let is_within_limit = meter.visit_keys(keys.iter().len());
                is_within_limit.then(|| keys.iter().map(Bytes::copy_from_slice).find(is_forbidden))
            };
            forbidden = self
                .reads
                .run(&self.client_of(caller).places, Box::new(search))
                .await?;
            if forbidden.is_none() {
                break;
            }
        }
        Ok(())
    }
}
