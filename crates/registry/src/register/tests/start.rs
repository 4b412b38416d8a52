//! Registrations and discovery that start while the store is down or the registry is closed.

use std::time::Duration;

use catena_util::task::spawn;
use framework::fake_store::{Availability, FakeStore};
use tokio::time::{Instant, sleep, timeout};

use super::outage::{instance, register, registry, service, wait_until_registered};
use crate::{
    Discovery, Error, Finishing, Layout, OnConflict, RegisterOptions, Registrar, Registration,
    RegistrationState, Registry, RegistryOptions,
};

#[tokio::test(start_paused = true)]
async fn conflict_found_after_an_outage_is_waited_for() {
    let store = FakeStore::new();
    let registries = [registry(&store), registry(&store)];
    let holder = register(&registries[0], 1).await;
    store.set(Availability::Refused);

    let options = RegisterOptions {
        on_conflict: OnConflict::Fail,
        ..RegisterOptions::default()
    };
    let waiting = registries[1].register(instance(1), options).await.unwrap();
    store.set(Availability::Up);

    let is_conflict =
        |state: &RegistrationState| matches!(state, RegistrationState::Conflict { .. });
    waiting.state().wait_for(is_conflict).await.unwrap();
    holder.deregister().await.unwrap();
    wait_until_registered(&waiting).await;
}

#[tokio::test(start_paused = true)]
async fn restarted_instance_replaces_the_old_registration_unnoticed() {
    let store = FakeStore::new();
    let registries = [registry(&store), registry(&store)];
    let killed = register(&registries[0], 1).await;
    let caller = registry(&store);
    let mut watcher = caller.watch(&service()).await.unwrap();
    let least = spawn(async move {
        let mut least = usize::MAX;
        while let Ok(change) = watcher.next().await {
            least = least.min(change.all.len());
        }
        least
    });

    let restarted = registries[1].register(instance(1), RegisterOptions::default());
    let restarted = restarted.await.unwrap();

    // The key is deleted, as when the lease of a killed instance expires.
    killed.deregister().await.unwrap();
    wait_until_registered(&restarted).await;
    sleep(Duration::from_secs(1)).await;
    caller.close().await;
    assert_eq!(least.await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn closed_registry_registers_nothing() {
    let store = FakeStore::new();
    let registry = registry(&store);
    registry.close().await;
    let refused = registry.register(instance(1), RegisterOptions::default());
    assert_eq!(refused.await.unwrap_err(), Error::Closed);
    assert!(store.keys().is_empty());
}

#[tokio::test(start_paused = true)]
async fn deregistering_deletes_keys_of_an_earlier_lease() {
    for attempts in [1, 20] {
        let store = FakeStore::new();
        let options = RegisterOptions {
            // The earlier lease must not expire during the attempts.
            ttl: Duration::from_secs(300),
            ..RegisterOptions::default()
        };
        let registration = registry(&store).register(instance(1), options).await;
        let registration = registration.unwrap();
        wait_until_registered(&registration).await;
        store.set(Availability::Refused);

        let is_lost = |state: &RegistrationState| matches!(state, RegistrationState::Lost { .. });
        registration.state().wait_for(is_lost).await.unwrap();
        // The store grants new leases, but the keys cannot be attached to them.
        store.set(Availability::WithoutTxns);

        let back = Instant::now();
        while store.grants_since(back).len() < attempts {
            sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(store.keys(), ["/registry/v1/default/user/001"]);
        registration.deregister().await.unwrap();
        assert!(store.keys().is_empty(), "after {attempts} attempts");
    }
}

#[tokio::test(start_paused = true)]
async fn layout_given_twice_is_written_once() {
    let store = FakeStore::new();
    let options = RegisterOptions {
        layouts: vec![Layout::Native, Layout::Plain, Layout::Native],
        ..RegisterOptions::default()
    };
    let registration = registry(&store).register(instance(1), options).await;
    let registration = registration.unwrap();
    wait_until_registered(&registration).await;
    assert_eq!(
        store.keys(),
        ["/registry/v1/default/user/001", "/services/user/001"]
    );
}

#[tokio::test(start_paused = true)]
async fn lease_with_less_than_a_second_left_is_not_replaced() {
    let store = FakeStore::new();
    let start = Instant::now();
    let options = RegisterOptions {
        ttl: Duration::from_secs(1),
        ..RegisterOptions::default()
    };
    let registration = registry(&store).register(instance(1), options).await;
    let registration = registration.unwrap();
    wait_until_registered(&registration).await;
    sleep(Duration::from_millis(100)).await;

    registration
        .update(|instance| instance.weight = 7)
        .await
        .unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!(store.grants_since(start).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn large_service_is_discovered_over_a_slow_link() {
    let store = FakeStore::new();
    let registry = registry(&store);
    let _registration = register(&registry, 1).await;
    store.set(Availability::Slow);
    let snapshot = registry.instances(&service()).await.unwrap();
    assert!(snapshot.synced);
    assert_eq!(snapshot.instances.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn cached_instances_are_reported_once() {
    let store = FakeStore::new();
    let dir = tempfile::tempdir().unwrap();
    let open = || {
        let options = RegistryOptions::default().with_cache_file(dir.path().join("cache.json"));
        Registry::new(store.kv(), options).unwrap()
    };
    let before = open();
    let registration = register(&before, 1).await;
    let known = before.instances(&service()).await.unwrap();
    assert_eq!(known.instances.len(), 1);
    store.set(Availability::Refused);
    before.close().await;
    // The file is locked until both are dropped.
    drop((registration, before));

    let mut watcher = open().watch(&service()).await.unwrap();
    assert_eq!(watcher.next().await.unwrap().all.len(), 1);
    let again = timeout(Duration::from_secs(60), watcher.next()).await;
    assert!(again.is_err(), "{again:?}");
}

#[tokio::test(start_paused = true)]
async fn new_instance_takes_the_id_of_one_that_is_finishing() {
    let store = FakeStore::new();
    let registries = [registry(&store), registry(&store)];
    let old = register(&registries[0], 1).await;
    let new = registries[1].register(instance(1), RegisterOptions::default());
    let new = new.await.unwrap();
    let listed = async || registries[1].instances(&service()).await.unwrap().instances[0].clone();

    old.drain(Duration::from_secs(5)).await.unwrap();
    assert_eq!(listed().await.epoch, old.instance().epoch);

    let finish = async |registration: &Registration, streams| {
        let reports = registration.report_finishing(|| Finishing::Streams(streams));
        timeout(Duration::from_secs(30), reports).await.unwrap_err();
    };
    finish(&old, 3).await;
    assert_eq!(listed().await.epoch, new.instance().epoch);
    assert!(listed().await.is_callable());

    // Two instances that are finishing do not take the id from each other.
    new.drain(Duration::ZERO).await.unwrap();
    finish(&new, 7).await;
    assert_eq!(Finishing::of(&*listed().await), Some(Finishing::Streams(7)));

    old.deregister().await.unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(listed().await.epoch, new.instance().epoch);
}
