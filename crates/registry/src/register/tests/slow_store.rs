//! The store needs 2.5 seconds for each answer, which is more than the first timeouts allow.

use std::time::Duration;

use catena_client::{Kv, request};
use framework::fake_store::{Availability, FakeStore};
use tokio::time::sleep;

use super::outage::{instance, register, registry, service};
use crate::{Discovery, Layout, RegisterOptions};

const MINUTE: Duration = Duration::from_secs(60);

/// F6
#[tokio::test(start_paused = true)]
async fn instance_registers_in_a_slow_store_with_one_lease() {
    for availability in [Availability::Delayed, Availability::DelayedTxns] {
        let store = FakeStore::new();
        store.set(availability);
        let registry = registry(&store);

        // With copies, an attempt takes longer than the TTL.
        let options = RegisterOptions {
            layouts: vec![
                Layout::Native,
                Layout::Kratos,
                Layout::GrpcNaming,
                Layout::GoZero,
            ],
            ..RegisterOptions::default()
        };
        let mut labelled = instance(1);
        labelled
            .metadata
            .insert("own".to_owned(), "true".to_owned());
        let registering = registry.register_yielding(labelled, options, "own");
        let registration = registering.await.unwrap();
        sleep(MINUTE).await;
        assert!(registry.readiness().is_ready(), "{availability:?}");

        sleep(10 * MINUTE).await;
        assert_eq!(store.keys().len(), 4, "{availability:?}");
        assert_eq!(store.granted(), 1, "{availability:?}");

        let update = registration.update(|instance| instance.weight = 7);
        update.await.unwrap();
    }
}

/// F6
#[tokio::test(start_paused = true)]
async fn registration_stays_when_the_store_becomes_slow() {
    let store = FakeStore::new();
    let registry = registry(&store);
    let _registration = register(&registry, 1).await;

    for availability in [Availability::Delayed, Availability::Up].repeat(10) {
        store.set(availability);
        sleep(MINUTE).await;
        assert!(registry.is_store_up());
        assert_eq!(store.keys().len(), 1);
    }
    assert_eq!(store.granted(), 1);
}

/// F6
#[tokio::test(start_paused = true)]
async fn discovery_follows_a_slow_store_without_repeating_its_reads() {
    let store = FakeStore::new();
    store.set(Availability::Delayed);
    let registry = registry(&store);
    let _watcher = registry.watch(&service()).await.unwrap();
    sleep(MINUTE).await;

    store.take_reads();
    let put = request::put("/services/user/1", "h:1");
    store.put(put).await.unwrap();
    sleep(MINUTE).await;

    let snapshot = registry.instances(&service()).await.unwrap();
    assert!(snapshot.synced && !snapshot.stale);
    assert_eq!(snapshot.instances.len(), 1);

    let reads = store.take_reads();
    let comparisons = reads.iter().filter(|read| read.request.key == "user/");
    assert!(comparisons.count() <= 2);
}

#[tokio::test(start_paused = true)]
async fn consumer_claims_one_slot_in_a_slow_store() {
    for availability in [Availability::Delayed, Availability::DelayedTxns] {
        let store = FakeStore::new();
        store.set(availability);
        let registry = registry(&store);
        let slot = registry.claim_slot(&service(), "gateway");
        sleep(MINUTE).await;

        assert_eq!(*slot.number().borrow(), Some(0), "{availability:?}");
        assert_eq!(store.granted(), 1, "{availability:?}");
    }
}
