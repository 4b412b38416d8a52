//! Generated registrations, kills, reused addresses, outages and overrides, checked against a model.
//!
//! The programs register as other frameworks do. Each listens on a real port, because callers check the
//! ports of the instances that they keep.

use std::{collections::BTreeSet, net::TcpListener, sync::Arc, time::Duration};

use catena_client::{
    Kv,
    pb::{LeaseGrantRequest, PutRequest},
    request,
};
use framework::fake_store::{Availability, FakeStore};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tokio::time::sleep;

use super::outage::registry;
use crate::{Discovery, Instance, Override, Registry, ServiceName, Status};

/// Each service with the folder of its keys.
const SERVICES: [(&str, &str); 3] = [
    ("shop", "/services/shop"),
    ("/billing", "/billing"),
    ("stock.rpc", "stock.rpc"),
];

const TTL_SECS: i64 = 6;

/// After an event, callers get this long to notice it. All events of a run fit into one grace period.
const SETTLE_SECS: i64 = 2 * TTL_SECS;
const EVENTS: usize = 8;

struct Program {
    service: usize,
    listener: TcpListener,
    /// `None` if its client has not reconnected since an outage.
    lease: Option<i64>,
}

impl Program {
    fn address(&self) -> String {
        self.listener.local_addr().unwrap().to_string()
    }
}

struct World {
    store: FakeStore,
    caller: Registry,
    programs: Vec<Program>,
    drained: BTreeSet<(usize, String)>,
    /// After a loss of data, callers keep instances without checking their ports.
    has_lost_data: bool,
    rng: SmallRng,
}

fn name(service: usize) -> ServiceName {
    ServiceName::lenient(SERVICES[service].0).unwrap()
}

fn callable(instances: &[Arc<Instance>]) -> BTreeSet<String> {
    let callable = instances.iter().filter(|instance| instance.is_callable());
    callable
        .map(|instance| instance.endpoints[0].address())
        .collect()
}

impl World {
    /// Starts any service on this port.
    async fn start(&mut self, listener: TcpListener) {
        listener.set_nonblocking(true).unwrap();
        let kv = self.store.kv();
        let lease = self.rng.random_range(1000..i64::MAX);
        kv.lease_grant(LeaseGrantRequest {
            ttl: TTL_SECS,
            id: lease,
        })
        .await
        .unwrap();

        let service = self.rng.random_range(0..SERVICES.len());
        let program = Program {
            service,
            listener,
            lease: Some(lease),
        };
        let put = request::put(
            format!("{}/{}", SERVICES[service].1, program.address()),
            program.address(),
        );
        kv.put(PutRequest { lease, ..put }).await.unwrap();
        self.programs.push(program);
    }

    async fn outage(&mut self, loses_data: bool) {
        self.store.set(Availability::Refused);
        sleep(Duration::from_secs(8)).await;
        if loses_data {
            self.store.restore_empty(1_000_000_000);
            self.has_lost_data = true;
        }
        for program in &mut self.programs {
            program.lease.take_if(|_| loses_data || self.rng.random());
        }
        self.store.set(Availability::Up);
    }

    async fn event(&mut self) {
        let index = self.rng.random_range(0..self.programs.len());
        match self.rng.random_range(0..8) {
            0 if self.programs.len() > 1 => drop(self.programs.remove(index)),
            1 if !self.has_lost_data => self.outage(true).await,
            2 | 3 => self.outage(false).await,
            4 => self.drain(index).await,
            _ => {
                // Another program takes the address at once, so no caller sees the port closed.
                let killed = self.programs.remove(index);
                self.start(killed.listener).await;
            }
        }
    }

    /// Drains an instance as `catena ctl` does, which knows only the store.
    async fn drain(&mut self, index: usize) {
        let program = &self.programs[index];
        let service = name(program.service);
        let operator = registry(&self.store);
        assert!(
            operator
                .stored_instance(&service, &program.address())
                .await
                .unwrap()
                .is_some()
        );

        let change = Override {
            status: Some(Status::Draining),
            ..Override::default()
        };
        operator
            .set_override(&service, &program.address(), change)
            .await
            .unwrap();
        self.drained.insert((program.service, program.address()));
    }

    async fn settle(&self) {
        let kv = self.store.kv();
        for _ in 0..SETTLE_SECS * 4 {
            for program in &self.programs {
                while program.listener.accept().is_ok() {}
                if let Some(lease) = program.lease {
                    kv.lease_renew(lease).await.unwrap();
                }
            }
            sleep(Duration::from_millis(250)).await;
        }
    }

    async fn check(&self, case: &str) {
        let operator = registry(&self.store);
        for service in 0..SERVICES.len() {
            let called = callable(
                &self
                    .caller
                    .instances(&name(service))
                    .await
                    .unwrap()
                    .instances,
            );
            for program in &self.programs {
                let is_meant = program.service == service
                    && !self.drained.contains(&(service, program.address()));
                assert_eq!(
                    called.contains(&program.address()),
                    is_meant,
                    "{case}: {}",
                    name(service)
                );
            }

            let mut listed = callable(&operator.instances(&name(service)).await.unwrap().instances);
            listed.extend(callable(
                &operator.kept_instances(&name(service)).await.unwrap(),
            ));
            assert!(called.is_subset(&listed), "{case}: {called:?} {listed:?}");
        }
    }
}

/// I1, I2, I3
#[tokio::test(start_paused = true)]
async fn callers_reach_exactly_the_living_instances_and_operators_see_them() {
    for seed in 0..20 {
        let store = FakeStore::new();
        let mut world = World {
            caller: registry(&store),
            store,
            programs: Vec::new(),
            drained: BTreeSet::new(),
            has_lost_data: false,
            rng: SmallRng::seed_from_u64(seed),
        };
        for _ in 0..4 {
            world.start(TcpListener::bind("127.0.0.1:0").unwrap()).await;
        }
        world.check("at the start").await;

        for event in 0..EVENTS {
            world.event().await;
            world.settle().await;
            world.check(&format!("seed {seed}, event {event}")).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn key_of_a_drained_process_is_not_its_successor() {
    let store = FakeStore::new();
    store.add_lease(7);
    let operator = registry(&store);
    let register = async || {
        let put = request::put("/services/shop/1", "10.0.0.1:80");
        store.put(PutRequest { lease: 7, ..put }).await.unwrap();
    };
    let has_successor = async || {
        operator
            .successor(&name(0), "10.0.0.1:80")
            .await
            .unwrap()
            .is_ok()
    };

    register().await;
    let change = Override {
        status: Some(Status::Draining),
        ..Override::default()
    };
    operator
        .set_override(&name(0), "10.0.0.1:80", change)
        .await
        .unwrap();
    assert!(!has_successor().await);
    register().await;
    assert!(has_successor().await);
}
