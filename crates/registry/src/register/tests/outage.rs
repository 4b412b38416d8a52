//! All endpoints of the store are down for an hour of simulated time. The tests check how often
//! requests are retried, that the last known instances remain available, and how quickly everything
//! recovers.

use std::{sync::Arc, time::Duration};

use catena_client::{Kv, request};
use catena_util::task::{join_all, spawn};
use framework::fake_store::{Availability, FakeStore};
use tokio::time::{Instant, sleep};

use crate::{
    Discovery, Instance, RegisterOptions, Registrar, Registration, RegistrationState, Registry,
    RegistryOptions, ServiceName,
};

const HOUR: Duration = Duration::from_secs(3600);

/// The longest pause between attempts.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// How long an attempt takes if the store hangs.
const ATTEMPT_MAX: Duration = Duration::from_secs(2);

/// All registrations retry within this time after the store has recovered.
const SPREAD: Duration = Duration::from_millis(500);

/// Timers fire up to a millisecond late.
const TICK: Duration = Duration::from_millis(1);

pub(super) fn service() -> ServiceName {
    ServiceName::new("user").unwrap()
}

pub(super) fn registry(store: &FakeStore) -> Registry {
    Registry::new(store.kv(), RegistryOptions::default()).unwrap()
}

pub(super) fn instance(number: usize) -> Instance {
    let endpoint = format!("grpc://10.0.0.{number}:1").parse().unwrap();
    Instance::new(service(), &format!("{number:03}"), vec![endpoint])
}

pub(super) async fn register(registry: &Registry, number: usize) -> Registration {
    let registration = registry
        .register(instance(number), RegisterOptions::default())
        .await
        .unwrap();
    wait_until_registered(&registration).await;
    registration
}

pub(super) async fn wait_until_registered(registration: &Registration) {
    let mut state = registration.state();
    let is_registered =
        |state: &RegistrationState| matches!(state, RegistrationState::Registered { .. });
    state.wait_for(is_registered).await.unwrap();
}

/// The longest time between two attempts, and the number of attempts.
fn attempts(store: &FakeStore, since: Instant) -> (Duration, usize) {
    let at = store.grants_since(since);
    let gaps = at.windows(2).map(|pair| pair[1] - pair[0]);
    (gaps.max().unwrap_or_default(), at.len())
}

#[tokio::test(start_paused = true)]
async fn registration_survives_an_hour_of_outage() {
    for (availability, gap_max, count) in [
        (Availability::Refused, PAUSE_MAX, 3_000..4_300),
        (Availability::Hanging, PAUSE_MAX + ATTEMPT_MAX, 1_000..1_500),
    ] {
        let store = FakeStore::new();
        let registry = registry(&store);
        let registration = register(&registry, 1).await;
        let mut watcher = registry.watch(&service()).await.unwrap();
        let known = watcher.next().await.unwrap();
        assert_eq!(known.all.len(), 1);
        let least = spawn(async move {
            let mut least = usize::MAX;
            while let Ok(change) = watcher.next().await {
                least = least.min(change.all.len());
            }
            least
        });

        store.set(availability);
        let down = Instant::now();
        sleep(HOUR).await;
        let state = registration.state().borrow().clone();
        assert!(matches!(state, RegistrationState::Lost { .. }), "{state:?}");
        let lost = down + RegisterOptions::default().ttl + PAUSE_MAX;
        let (gap, tried) = attempts(&store, lost);
        println!("{availability:?}: {tried} attempts in an hour, {gap:?} apart at most");
        assert!(gap <= gap_max + 2 * TICK, "{availability:?}: {gap:?}");
        assert!(count.contains(&tried), "{availability:?}: {tried}");
        // The last known instances remain available.
        let snapshot = registry.instances(&service()).await.unwrap();
        assert!(snapshot.stale && snapshot.synced);
        assert!(Arc::ptr_eq(&snapshot.instances, &known.all));

        store.set(Availability::Up);
        let up = Instant::now();
        wait_until_registered(&registration).await;
        println!("{availability:?}: back after {:?}", up.elapsed());
        assert!(up.elapsed() <= Duration::from_secs(5));
        // In the end no key is outdated or duplicated.
        sleep(Duration::from_secs(60)).await;
        let snapshot = registry.instances(&service()).await.unwrap();
        assert!(!snapshot.stale);
        assert!(Arc::ptr_eq(&snapshot.instances, &known.all));
        assert_eq!(store.keys(), ["/registry/v1/default/user/001"]);
        // The watcher saw the instance all the time.
        registry.close().await;
        assert_eq!(least.await.unwrap(), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn retries_after_recovery_are_prompt_and_spread() {
    const INSTANCES: usize = 200;
    let store = FakeStore::new();
    let registry = registry(&store);
    let all = join_all((0..INSTANCES).map(|number| register(&registry, number))).await;
    store.set(Availability::Refused);
    // Long enough for all leases to expire, and for all pauses to reach their maximum.
    sleep(Duration::from_secs(120)).await;
    store.set(Availability::Up);
    let up = Instant::now();
    join_all(all.iter().map(wait_until_registered)).await;
    println!("{INSTANCES} were back after {:?}", up.elapsed());
    assert!(up.elapsed() <= Duration::from_secs(5));

    let answered = store.answered_since(up).unwrap();
    let tried = store.grants_since(up);
    assert_eq!(
        tried.len(),
        INSTANCES,
        "each instance was registered at its first attempt"
    );
    let last = *tried.iter().max().unwrap();
    assert!(last <= answered + SPREAD + TICK, "{:?}", last - answered);
    let mut moments = tried.clone();
    moments.sort();
    moments.dedup();
    assert!(moments.len() > INSTANCES / 4, "{} moments", moments.len());
    assert_eq!(store.keys().len(), INSTANCES);
    registry.close().await;
}

#[tokio::test(start_paused = true)]
async fn snapshot_is_up_to_date_after_an_outage_without_writes() {
    let store = FakeStore::new();
    let registry = registry(&store);
    let is_stale = async || registry.instances(&service()).await.unwrap().stale;
    assert!(!is_stale().await);
    // Discovery or the monitor of the store may be the first to notice that the store is back.
    for _ in 0..20 {
        store.set(Availability::Refused);
        sleep(Duration::from_secs(10)).await;
        assert!(is_stale().await);
        store.set(Availability::Up);
        sleep(Duration::from_secs(10)).await;
        assert!(!is_stale().await);
    }
}

#[tokio::test(start_paused = true)]
async fn instances_are_kept_after_a_restore_with_a_higher_revision() {
    let store = FakeStore::new();
    let registry = registry(&store);

    // No process registers this instance again.
    store
        .put(request::put("/services/user/1", "h:1"))
        .await
        .unwrap();

    let before = registry.instances(&service()).await.unwrap();
    assert_eq!(before.instances.len(), 1);
    store.set(Availability::Refused);
    sleep(Duration::from_secs(10)).await;
    store.restore_empty(1_000_000_000);
    store.set(Availability::Up);
    sleep(Duration::from_secs(10)).await;

    let after = registry.instances(&service()).await.unwrap();
    assert!(after.revision > 1_000_000_000 && after.stale);
    assert!(Arc::ptr_eq(&before.instances, &after.instances));
    sleep(RegistryOptions::default().keep_last).await;

    let later = registry.instances(&service()).await.unwrap();
    assert!(later.instances.is_empty() && !later.stale);
}
