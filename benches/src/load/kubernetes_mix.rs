//! The mix of requests that the API server of a Kubernetes cluster sends.

use anyhow::Result;
use catena_api::etcd::etcdserverpb as pb;

use super::{
    Cycle, Dataset, RANGE, Requests, Workload,
    op::{GRANT, swaps},
    watch_fan_out,
    workload::Swaps,
};
use crate::wire::Connection;

/// Page size of list requests.
const PAGE_KEYS: i64 = 500;
/// Watchers of all objects, one for each kind of object that the API server caches.
const WATCHERS: usize = 10;
/// TTL of the leases, like that of Kubernetes events.
const LEASE_TTL_SECS: i64 = 3600;

/// Of 100 requests, 68 update an object with compare-and-swap, 28 read an object, 2 list a page and
/// 2 grant a lease. Meanwhile watchers receive every update.
#[derive(Debug)]
pub(crate) struct KubernetesMix {
    updates: Swaps,
    gets: Cycle,
    lists: Cycle,
    grants: Cycle,
    /// Whether each client's current request is an update, whose response must be checked.
    updating: Vec<bool>,
    next: usize,
}

impl KubernetesMix {
    /// Creates the mix. Each client updates an object of its own.
    pub(crate) fn new(dataset: &Dataset, clients: usize) -> Result<Self> {
        let prefix = dataset.keys.prefix;
        let list = pb::RangeRequest {
            key: prefix.into(),
            range_end: end(prefix),
            limit: PAGE_KEYS,
            ..Default::default()
        };

        let grant = pb::LeaseGrantRequest {
            ttl: LEASE_TTL_SECS,
            id: 0,
        };
        Ok(Self {
            updates: Swaps::new(swaps(clients, dataset.value_bytes)?),
            gets: Cycle::new(RANGE, dataset.gets(1, false)),
            lists: Cycle::new(RANGE, Requests::encode([list])),
            grants: Cycle::new(GRANT, Requests::encode([grant])),
            updating: vec![false; clients],
            next: 0,
        })
    }
}

/// The end of the key range with this prefix.
fn end(prefix: &str) -> bytes::Bytes {
    framework::prefix_end(prefix.as_bytes())
}

impl Workload for KubernetesMix {
    fn begin(&mut self, index: usize, connection: &mut Connection) {
        if index < WATCHERS {
            watch_fan_out::watch(connection, "swap/".into(), end("swap/"));
        }
    }

    fn send(&mut self, client: usize, connection: &mut Connection, open: Option<u32>) -> u32 {
        self.next += 1;
        // 37 and 100 are coprime, so the kinds alternate and each has its exact share.
        let kind = self.next * 37 % 100;
        self.updating[client] = kind < 68;
        match kind {
            0..68 => self.updates.send(client, connection, open),
            68..96 => self.gets.send(client, connection, open),
            96..98 => self.lists.send(client, connection, open),
            _ => self.grants.send(client, connection, open),
        }
    }

    fn part(&mut self, client: usize, bytes: &[u8], last: bool) {
        if self.updating[client] {
            self.updates.part(client, bytes, last);
        }
    }

    fn accept(&mut self, client: usize) -> bool {
        !self.updating[client] || self.updates.accept(client)
    }
}
