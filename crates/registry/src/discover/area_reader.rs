//! [`AreaReader`]: reads the keys of a service, and compares them with a table.
//!
//! The folder `shop/` can hold the data of an application beside the instances of `shop`. Only the
//! value tells them apart, so a read passes through all of it, page by page. A comparison is repeated
//! every minute, so it reads the instances and lets the store count the rest.
//!
//! Neither is one transaction, because etcd before 3.5.5 crashes when a client cancels a read-only
//! transaction.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catena_client::{
    Error, Kv, Result,
    pb::{KeyValueView, RangeRequest, RangeResponse, ResponseHeader},
    request,
    slow_store::AdaptiveTimeout,
};
use catena_util::task::try_join_all;
use parking_lot::Mutex;
use tonic::Code;

use super::{pages::Pages, service_table::ServiceTable};
use crate::layout::Area;

/// How many keys a comparison lists beyond the known ones. Known keys that follow more data than
/// that are read one by one.
const SPARE_KEYS: usize = 100;

/// The most keys that are read one by one at the same time.
const CONCURRENT_READS_MAX: usize = 16;

/// Reads with a timeout for each request.
pub(super) struct AreaReader<'a> {
    pub(super) kv: &'a dyn Kv,
    pub(super) timeout: &'a AdaptiveTimeout,
}

/// The result of reading all areas at one revision.
pub(super) struct Reading {
    pub(super) header: ResponseHeader,
    /// The areas that the user may not read.
    pub(super) denied: BTreeSet<Area>,
    pub(super) table: ServiceTable,
}

/// The result of comparing one area.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AreaState {
    Same,
    Different,
    Denied,
}

impl AreaReader<'_> {
    /// Fills an empty table.
    pub(super) async fn read(&self, mut table: ServiceTable) -> Result<Reading> {
        // The first area has only Catena's own keys. Its response sets the revision.
        let mut ranges = table.ranges();
        let (native, range) = ranges.remove(0);
        let first = self.range(range).await?;
        let header = first.header.unwrap_or_default();
        for kv in &first.kvs {
            table.add(native, &kv.view());
        }

        let table = Mutex::new(table);
        let mut reads = Vec::new();
        for (area, mut range) in ranges {
            range.revision = header.revision;
            reads.push(self.read_area(area, range, &table));
        }
        let denied = try_join_all(reads).await?;

        Ok(Reading {
            header,
            denied: denied.into_iter().flatten().collect(),
            table: table.into_inner(),
        })
    }

    /// Returns the area if the user may not read it.
    async fn read_area(
        &self,
        area: Area,
        range: RangeRequest,
        table: &Mutex<ServiceTable>,
    ) -> Result<Option<Area>> {
        let mut pages = Pages::new(self.kv, range);
        loop {
            match self.timeout.step(pages.next()).await {
                Ok(Some(page)) => page.iter().for_each(|kv| table.lock().add(area, kv)),
                Ok(None) => return Ok(None),
                Err(error) if is_tolerated_denial(area, &error) => return Ok(Some(area)),
                Err(error) => return Err(error),
            }
        }
    }

    /// Checks that the store has as many keys in `range` as the table has counted, and that it has the
    /// table's keys at the same revisions.
    pub(super) async fn compare(
        &self,
        table: &ServiceTable,
        area: Area,
        range: RangeRequest,
        cluster_id: u64,
    ) -> Result<AreaState> {
        let mut unconfirmed = table.key_revisions(area);
        let revision = range.revision;
        let first_keys = RangeRequest {
            keys_only: true,
            limit: i64::try_from(unconfirmed.len() + SPARE_KEYS).unwrap_or(i64::MAX),
            ..range
        };
        let listed = match self.range(first_keys).await {
            Err(error) if is_tolerated_denial(area, &error) => return Ok(AreaState::Denied),
            listed => listed?,
        };

        let is_same_cluster = listed.header.unwrap_or_default().cluster_id == cluster_id;
        if !is_same_cluster || listed.count != table.key_count(area) {
            return Ok(AreaState::Different);
        }
        confirm(&mut unconfirmed, &listed);

        let remaining = Vec::from_iter(unconfirmed.keys().cloned());
        for keys in remaining.chunks(CONCURRENT_READS_MAX) {
            let reads = Vec::from_iter(keys.iter().map(|key| {
                self.range(RangeRequest {
                    keys_only: true,
                    revision,
                    ..request::get(key.clone())
                })
            }));
            for response in try_join_all(reads).await? {
                confirm(&mut unconfirmed, &response);
            }
            if keys.iter().any(|key| unconfirmed.contains_key(key)) {
                return Ok(AreaState::Different);
            }
        }
        Ok(AreaState::Same)
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse> {
        self.timeout.step(self.kv.range(request)).await
    }
}

/// Removes the keys that the response has at the expected revisions.
fn confirm(expected: &mut BTreeMap<Bytes, i64>, response: &RangeResponse) {
    for kv in response.kvs.iter().map(|kv| kv.view()) {
        if expected.get(&kv.key) == Some(&kv.mod_revision) {
            expected.remove(&kv.key);
        }
    }
}

/// Calls `visit` with each key of a range in an area, if the user may read the area.
pub(super) async fn visit_area(
    kv: &dyn Kv,
    area: Area,
    range: RangeRequest,
    visit: &mut (dyn FnMut(&KeyValueView) + Send),
) -> Result<()> {
    let mut pages = Pages::new(kv, range);
    loop {
        match pages.next().await {
            Ok(Some(page)) => page.iter().for_each(&mut *visit),
            Err(error) if !is_tolerated_denial(area, &error) => return Err(error),
            Ok(None) | Err(_) => return Ok(()),
        }
    }
}

/// Whether the user may not read an area, and can do without it.
///
/// The keys of these areas begin with the name of the service, so a permission for all services would
/// include the data of other applications. A user without the permission still finds the instances of
/// all other layouts.
fn is_tolerated_denial(area: Area, error: &Error) -> bool {
    matches!(area, Area::Root | Area::Added(_)) && error.code() == Code::PermissionDenied
}
