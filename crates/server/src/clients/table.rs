//! [`Clients`]: the open and the recently closed clients of a member.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use catena_audit::clients::{ClientUsage, Traffic};
use parking_lot::Mutex;

use super::{Client, ClientId, lease_holders::LeaseHolders};
use crate::server::Server;

/// The totals are sampled at this interval. So the "last minute" has 60 to 70 seconds.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
const SAMPLES: usize = 7;

/// Closed connections are listed until their user and host have closed none for ten minutes.
const CLOSED_SAMPLES: u32 = 60;

/// The closed connections of further users and hosts are listed together, as [`OTHERS`].
const CLOSED_MAX: usize = 4096;
const OTHERS: &str = "others";

/// The address of the services in the member's own process.
const IN_PROCESS: &str = "in-process";

/// The traffic of a client over time.
#[derive(Default)]
pub(super) struct History {
    pub(super) total: Traffic,
    /// Earlier totals, oldest first.
    samples: [Traffic; SAMPLES],
}

impl History {
    fn take_sample(&mut self) {
        self.samples.rotate_left(1);
        self.samples[SAMPLES - 1] = self.total;
    }

    fn add(&mut self, other: &Self) {
        self.total += other.total;
        for (sample, other) in self.samples.iter_mut().zip(other.samples) {
            *sample += other;
        }
    }

    fn add_to(&self, usage: &mut ClientUsage) {
        usage.total += self.total;
        usage.last_minute += self.total.since(self.samples[0]);
    }
}

#[derive(Default)]
struct Closed {
    history: History,
    /// Number of samples since the last connection was closed.
    idle_samples: u32,
}

/// A client locks the table when it is dropped. So none may be dropped while the table is locked.
#[derive(Default)]
pub(super) struct Table {
    open: BTreeMap<Arc<ClientId>, Weak<Client>>,
    closed: BTreeMap<ClientId, Closed>,
}

impl Table {
    pub(super) fn close(&mut self, id: &ClientId, history: &History) {
        // A new client may have the same id already.
        if self
            .open
            .get(id)
            .is_some_and(|client| client.strong_count() == 0)
        {
            self.open.remove(id);
        }

        let mut id = id.without_port();
        if self.closed.len() >= CLOSED_MAX && !self.closed.contains_key(&id) {
            id = ClientId {
                user: String::new(),
                address: OTHERS.to_owned(),
            };
        }
        let closed = self.closed.entry(id).or_default();
        closed.history.add(history);
        closed.idle_samples = 0;
    }
}

pub(crate) struct Clients {
    table: Arc<Mutex<Table>>,
    /// The services in the member's own process.
    pub(crate) in_process: Arc<Client>,
    pub(super) lease_holders: LeaseHolders,
}

impl Clients {
    pub(crate) fn new() -> Self {
        let table = Arc::default();
        let id = ClientId {
            user: String::new(),
            address: IN_PROCESS.to_owned(),
        };
        Self {
            in_process: find_or_add(&table, id),
            table,
            lease_holders: LeaseHolders::default(),
        }
    }

    pub(super) fn find_or_add(&self, id: ClientId) -> Arc<Client> {
        find_or_add(&self.table, id)
    }

    /// The figures of all clients, except their leases and their member.
    pub(super) fn usage(&self) -> BTreeMap<ClientId, ClientUsage> {
        let mut all: BTreeMap<ClientId, ClientUsage> = BTreeMap::new();

        // The list keeps its clients open, so that none is counted twice.
        let open = self.open();
        for client in &open {
            let usage = all.entry(ClientId::clone(&client.id)).or_default();
            usage.connections = 1;
            usage.watches = client.watches();
            client.history().add_to(usage);
        }
        for (id, closed) in &self.table.lock().closed {
            closed.history.add_to(all.entry(id.clone()).or_default());
        }

        all.retain(|id, usage| id.address != IN_PROCESS || usage.total.requests > 0);
        all
    }

    fn open(&self) -> Vec<Arc<Client>> {
        let table = self.table.lock();
        table.open.values().filter_map(Weak::upgrade).collect()
    }

    fn take_sample(&self) {
        let open = self.open();
        for client in &open {
            client.history().take_sample();
        }
        self.table.lock().closed.retain(|_, closed| {
            closed.history.take_sample();
            closed.idle_samples += 1;
            closed.idle_samples <= CLOSED_SAMPLES
        });
    }
}

fn find_or_add(shared: &Arc<Mutex<Table>>, id: ClientId) -> Arc<Client> {
    let mut table = shared.lock();
    if let Some(client) = table.open.get(&id).and_then(Weak::upgrade) {
        return client;
    }

    let client = Arc::new(Client::new(Arc::new(id), Arc::downgrade(shared)));
    table
        .open
        .insert(client.id.clone(), Arc::downgrade(&client));
    client
}

/// Samples the traffic, and forgets leases that have ended, until the member stops.
pub(crate) async fn run(server: Arc<Server>) {
    loop {
        server.runtime.clock.sleep(SAMPLE_INTERVAL).await;

        let shared = server.clone();
        let sampled = server.run_blocking("clients", move || {
            shared.clients.take_sample();
            shared.clients.lease_holders.forget_ended(&shared.reader);
        });
        if sampled.await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(address: &str) -> ClientId {
        ClientId {
            user: "ada".to_owned(),
            address: address.to_owned(),
        }
    }

    #[test]
    fn closed_connections_leave_the_last_minute_and_then_the_list() {
        let clients = Clients::new();
        let requests = || {
            let usage = clients.usage().remove(&id("10.0.0.1"))?;
            Some((usage.last_minute.requests, usage.total.requests))
        };

        let first = clients.find_or_add(id("10.0.0.1:1"));
        first.count_requests(3, 0);
        (1..SAMPLES).for_each(|_| clients.take_sample());
        drop(first);
        clients.find_or_add(id("10.0.0.1:2")).count_requests(4, 0);
        assert_eq!(requests(), Some((7, 7)));

        clients.take_sample();
        assert_eq!(requests(), Some((4, 7)));

        (0..CLOSED_SAMPLES).for_each(|_| clients.take_sample());
        assert!(clients.usage().is_empty());
    }

    #[test]
    fn many_hosts_take_bounded_memory_and_lose_no_request() {
        let clients = Clients::new();
        for number in 0..2 * CLOSED_MAX {
            let client = clients.find_or_add(id(&format!("[fd00::{number:x}]:1")));
            client.count_requests(1, 0);
        }

        let usage = clients.usage();
        assert_eq!(usage.len(), CLOSED_MAX + 1);
        let requests: u64 = usage.values().map(|usage| usage.total.requests).sum();
        assert_eq!(requests, 2 * CLOSED_MAX as u64);
    }
}
