//! The store restarts, is restored from an older backup, or loses its data.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use catena_client::{KeepAlive, LeaseState, request};
use catena_registry::{
    Change, Discovery, Layout, RegisterOptions, Registrar, Registration, RegistrationState,
    Registry, Watcher,
};
use framework::wait_until;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use crate::fixture::{
    DedicatedCase as Case, DedicatedStore, Fixture, RECOVERY_LIMIT, SHORT_TTL, STEP_TIMEOUT, case,
    ids, latency_limit, next, wait_for_change, wait_for_ids, wait_for_state, wait_registered,
};

pub(crate) const CASES: &[Case] = &[
    case!(registration_survives_a_store_restart),
    case!(registration_returns_after_a_long_outage),
    case!(registrations_return_to_a_wiped_store),
    case!(registrations_are_corrected_in_a_restored_store),
    case!(watcher_detects_a_restored_store),
    case!(two_hundred_registrations_return_after_an_outage),
    case!(writes_are_applied_at_most_once),
    case!(watches_and_renewals_resume),
    case!(instance_that_answers_stays_until_its_client_can_return),
];

async fn register(fixture: &Fixture, number: u16, ttl: Duration) -> Result<Registration> {
    let options = RegisterOptions {
        ttl,
        ..RegisterOptions::default()
    };
    let registration = fixture
        .registry()?
        .register(fixture.instance(number), options)
        .await?;
    wait_registered(&registration).await?;
    Ok(registration)
}

/// Skips changes until one fulfils `wanted`. No change may have fewer than `instances` instances.
async fn wait_without_removal(
    watcher: &mut Watcher,
    instances: usize,
    wanted: impl Fn(&Change) -> bool,
) -> Result<Change> {
    loop {
        let change = next(watcher).await?;
        ensure!(change.all.len() >= instances, "{:?}", ids(&change));
        if wanted(&change) {
            return Ok(change);
        }
    }
}

/// Waits until the registry has read the replaced store, whose revisions start again. Instances
/// deleted before that are kept, because their deletion was not observed.
async fn wait_for_reread(registry: &Registry, fixture: &Fixture, before: i64) -> Result<()> {
    wait_until(
        "the replaced store has been read",
        STEP_TIMEOUT,
        async || {
            let snapshot = registry.instances(&fixture.service).await.ok()?;
            (snapshot.revision < before).then_some(())
        },
    )
    .await
}

async fn registration_survives_a_store_restart(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let registration = register(&fixture, 1, Duration::from_secs(60)).await?;
    let (lease, _) = wait_registered(&registration).await?;
    let mut watcher = fixture.watch().await?;
    wait_for_ids(&mut watcher, &["1"]).await?;
    store.kill()?;
    store.restart().await?;
    fixture
        .put(&format!("/services/{}/2", fixture.service), "h:2")
        .await?;
    let change = wait_without_removal(&mut watcher, 1, |change| change.all.len() == 2).await?;
    ensure!(change.all[0].epoch == registration.instance().epoch);
    ensure!(wait_registered(&registration).await?.0 == lease);
    Ok(())
}

async fn registration_returns_after_a_long_outage(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let registration = register(&fixture, 1, SHORT_TTL).await?;
    let mut watcher = fixture.watch().await?;
    wait_for_ids(&mut watcher, &["1"]).await?;
    store.kill()?;

    let lost = |state: &RegistrationState| matches!(state, RegistrationState::Lost { attempt, .. } if *attempt > 1);
    wait_for_state(&registration, "lost", lost).await?;
    let change = wait_without_removal(&mut watcher, 1, |change| change.stale).await?;
    ensure!(change.all[0].epoch == registration.instance().epoch);
    store.restart().await?;

    let (lease, _) = wait_registered(&registration).await?;
    let kv = fixture
        .get(&fixture.native_key(1))
        .await?
        .context("the key exists")?;
    ensure!(kv.lease == lease);

    // By then, every lease from before the outage has expired.
    tokio::time::sleep(2 * SHORT_TTL).await;
    ensure!(fixture.get(&fixture.native_key(1)).await?.is_some());

    let snapshot = fixture.registry()?.instances(&fixture.service).await?;
    ensure!(snapshot.instances.len() == 1 && !snapshot.stale);
    Ok(())
}

async fn registrations_return_to_a_wiped_store(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    // Makes the old history longer than the new one will be at first.
    for number in 0..30 {
        fixture.put("filler", &number.to_string()).await?;
    }

    let registration = register(&fixture, 1, Duration::from_secs(10)).await?;
    // An instance without a process that would register it again.
    fixture
        .put(&format!("/services/{}/lost", fixture.service), "h:9")
        .await?;

    let registry = fixture.registry()?;
    let mut watcher = registry.watch(&fixture.service).await?;
    let before = wait_for_ids(&mut watcher, &["1", "lost"]).await?;

    store.wipe()?;
    store.restart().await?;
    fixture.wait_for_key(&fixture.native_key(1), true).await?;
    wait_registered(&registration).await?;
    wait_for_reread(&registry, &fixture, before.revision).await?;

    let change = wait_without_removal(&mut watcher, 2, |change| change.stale).await?;
    ensure!(ids(&change) == ["1", "lost"]);

    // Deletions in the new history are applied.
    registration.deregister().await?;
    let change = wait_for_ids(&mut watcher, &["lost"]).await?;
    ensure!(change.stale);
    Ok(())
}

async fn registrations_are_corrected_in_a_restored_store(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let old = register(&fixture, 1, Duration::from_secs(60)).await?;
    store.back_up().await?;

    let new = register(&fixture, 2, Duration::from_secs(60)).await?;
    old.update(|instance| instance.weight = 7).await?;
    for number in 0..30 {
        fixture.put("filler", &number.to_string()).await?;
    }

    let registry = fixture.registry()?;
    let mut watcher = registry.watch(&fixture.service).await?;
    let before = wait_for_ids(&mut watcher, &["1", "2"]).await?;
    store.restore()?;
    store.restart().await?;

    // The missing registration is written again, and the outdated value is corrected.
    fixture.wait_for_key(&fixture.native_key(2), true).await?;
    wait_until(
        "the outdated value is corrected",
        STEP_TIMEOUT,
        async || {
            let value = fixture.text(&fixture.native_key(1)).await.ok()?;
            value.contains("\"weight\":7").then_some(())
        },
    )
    .await?;

    wait_registered(&new).await?;
    wait_for_reread(&registry, &fixture, before.revision).await?;
    drop(new);

    let change = wait_without_removal(&mut watcher, 1, |change| change.all.len() == 1).await?;
    ensure!(ids(&change) == ["1"]);
    Ok(())
}

async fn watcher_detects_a_restored_store(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    store.back_up().await?;
    fixture
        .put(&format!("/services/{}/1", fixture.service), "h:1")
        .await?;

    let mut watcher = fixture.watch().await?;
    let before = wait_for_ids(&mut watcher, &["1"]).await?;
    store.restore()?;
    store.restart().await?;

    // Other writers quickly raise the revision above the last one that was watched.
    for number in 0..100 {
        if fixture.put("filler", &number.to_string()).await? > before.revision + 10 {
            break;
        }
    }

    let change = wait_without_removal(&mut watcher, 1, |change| change.stale).await?;
    ensure!(ids(&change) == ["1"]);

    fixture
        .put(&format!("/services/{}/2", fixture.service), "h:2")
        .await?;
    wait_for_ids(&mut watcher, &["1", "2"]).await?;
    fixture
        .put(&format!("/services/{}/1", fixture.service), "h:1")
        .await?;
    wait_for_change(&mut watcher, "fresh", |change| !change.stale).await?;
    Ok(())
}

/// 200 registrations in one process return after an outage longer than their TTL.
async fn two_hundred_registrations_return_after_an_outage(
    store: &mut DedicatedStore,
) -> Result<()> {
    const INSTANCES: u16 = 200;
    // After a restart the store expires leases that are not renewed in time. This TTL leaves enough
    // time for all renewals on a busy machine.
    const TTL: Duration = Duration::from_secs(8);

    let fixture = store.fixture();
    let registry = fixture.registry()?;
    let mut watcher = fixture.watch().await?;
    let register = async |number| {
        let options = RegisterOptions {
            ttl: TTL,
            layouts: vec![Layout::Native],
            ..RegisterOptions::default()
        };
        registry.register(fixture.instance(number), options).await
    };

    let all = join_all((0..INSTANCES).map(register)).await;
    let all = all.into_iter().collect::<Result<Vec<_>, _>>()?;
    let count = |change: &Change| change.all.len() == usize::from(INSTANCES);
    wait_for_change(&mut watcher, "all", count).await?;

    // Watchers must never see fewer instances during the outage.
    let least = Arc::new(AtomicUsize::new(usize::MAX));
    let _following = tokio_util::task::AbortOnDropHandle::new(tokio::spawn({
        let least = least.clone();
        async move {
            while let Ok(change) = watcher.next().await {
                least.fetch_min(change.all.len(), Ordering::Relaxed);
            }
        }
    }));

    store.kill()?;
    let lost = |state: &RegistrationState| matches!(state, RegistrationState::Lost { .. });
    for registration in &all {
        wait_for_state(registration, "lost", lost).await?;
    }
    store.restart().await?;

    let start = Instant::now();
    for registration in &all {
        wait_registered(registration).await?;
    }

    let back = start.elapsed();
    println!("{INSTANCES} registrations returned {back:?} after the store");
    ensure!(
        back <= latency_limit(RECOVERY_LIMIT),
        "the registrations returned only after {back:?}"
    );

    let keys = fixture
        .kv
        .range(request::get_prefix(format!(
            "/registry/v1/{}/",
            fixture.namespace()
        )))
        .await?;
    ensure!(keys.count == i64::from(INSTANCES), "{}", keys.count);

    wait_until("the instances are up to date", STEP_TIMEOUT, async || {
        let snapshot = registry.instances(&fixture.service).await.ok()?;
        (!snapshot.stale && snapshot.instances.len() == usize::from(INSTANCES)).then_some(())
    })
    .await?;
    ensure!(least.load(Ordering::Relaxed) >= usize::from(INSTANCES));
    Ok(())
}

/// Every write is applied at most once, which the key's version shows.
async fn writes_are_applied_at_most_once(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let kv = fixture.kv.clone();
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn({
        let stop = stop.clone();
        async move {
            let (mut done, mut unknown) = (0, 0);
            while !stop.load(Ordering::Relaxed) {
                match kv.put(request::put("counted", "")).await {
                    Ok(_) => done += 1,
                    Err(error) if error.is_unknown_outcome() => unknown += 1,
                    Err(_no_effect) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
            (done, unknown)
        }
    });

    for _ in 0..3 {
        let before = version(&fixture, 0).await?;
        version(&fixture, before + 1).await?;
        store.kill()?;
        store.restart().await?;
    }

    let before = version(&fixture, 0).await?;
    version(&fixture, before + 1).await?;
    stop.store(true, Ordering::Relaxed);

    let (done, unknown) = timeout(STEP_TIMEOUT, writer).await??;
    let version = version(&fixture, 0).await?;
    println!("{done} writes acknowledged, {unknown} with unknown outcome, {version} applied");
    ensure!(
        (done..=done + unknown).contains(&version),
        "{done} {unknown} {version}"
    );
    Ok(())
}

/// Waits until the counted key has at least version `least`; returns its version.
async fn version(fixture: &Fixture, least: i64) -> Result<i64> {
    wait_until("the writer makes progress", STEP_TIMEOUT, async || {
        let kv = fixture.get("counted").await.ok()?;
        let version = kv.map_or(0, |kv| kv.version);
        (version >= least).then_some(version)
    })
    .await
}

async fn watches_and_renewals_resume(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let lease = fixture.kv.lease_grant(request::grant(60)).await?;
    let ttl = Duration::from_secs(u64::try_from(lease.ttl)?);
    let keep_alive = KeepAlive::start(fixture.kv.clone(), lease.id, ttl);
    let mut state = keep_alive.state();

    let mut watcher = fixture.watch().await?;
    let mut expected = Vec::new();
    for number in 0..3 {
        fixture
            .put(&format!("/services/{}/{number}", fixture.service), "h:1")
            .await?;
        expected.push(number.to_string());
        let expected: Vec<_> = expected.iter().map(String::as_str).collect();
        wait_for_ids(&mut watcher, &expected).await?;
        store.kill()?;
        store.restart().await?;
    }

    let renewed = fixture.kv.lease_renew(lease.id).await?;
    ensure!(renewed.ttl == lease.ttl && fixture.ttl(lease.id).await? > 0);
    ensure!(matches!(
        *state.borrow_and_update(),
        LeaseState::Alive { .. }
    ));
    Ok(())
}

/// Three programs have registered themselves. After the outage, the client of `late` still backs off,
/// `dead` has crashed, and `leaving` deregisters.
async fn instance_that_answers_stays_until_its_client_can_return(
    store: &mut DedicatedStore,
) -> Result<()> {
    const TTL: Duration = Duration::from_secs(12);

    let fixture = store.fixture();
    let key = |id: &str| format!("{}/{id}", fixture.service);
    let start_program = async |id: &str, ttl: Duration| {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let lease = fixture
            .kv
            .lease_grant(request::grant(ttl.as_secs().try_into()?))
            .await?
            .id;
        let mut put = request::put(key(id), listener.local_addr()?.to_string());
        put.lease = lease;
        fixture.kv.put(put).await?;
        anyhow::Ok((listener, lease))
    };
    let late = start_program("late", TTL).await?;
    let dead = start_program("dead", TTL).await?;
    // A long lease looks like one that is renewed.
    let (_still_open, leaving) = start_program("leaving", 100 * TTL).await?;
    let mut watcher = fixture.watch().await?;
    wait_for_ids(&mut watcher, &["dead", "late", "leaving"]).await?;

    store.kill()?;
    wait_for_change(&mut watcher, "the outage", |change| change.stale).await?;
    drop(dead);
    store.restart().await?;
    fixture.wait_for_key(&key("late"), false).await?;
    wait_for_ids(&mut watcher, &["late", "leaving"]).await?;

    fixture.kv.lease_revoke(leaving).await?;
    wait_for_ids(&mut watcher, &["late"]).await?;
    drop(late);
    wait_for_ids(&mut watcher, &[]).await.map(drop)
}
