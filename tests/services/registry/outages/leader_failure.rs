//! The leader of the store is killed repeatedly. Registrations, leases and watches must not be
//! affected.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use catena_client::{Watcher, request};
use catena_registry::{Layout, RegisterOptions, Registrar, Registration};
use framework::wait_until;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use crate::fixture::{
    DedicatedCase as Case, DedicatedStore, Fixture, STEP_TIMEOUT, case, wait_for_change,
    wait_registered,
};

pub(crate) const CASES: &[Case] = &[
    case!(registrations_succeed_while_the_leader_fails),
    case!(leases_survive_leader_failures),
    case!(watches_survive_leader_failures),
];

/// Number of registrations, each with its own lease.
const INSTANCES: u16 = 50;

/// TTL of the leases: longer than an election on a busy machine, so that only the change of leader
/// itself could end a lease.
const TTL: Duration = Duration::from_secs(12);

/// Number of leaders that are killed one after another.
const LEADERS: usize = 3;

/// Registers all instances concurrently.
async fn register(fixture: &Fixture) -> Result<Vec<Registration>> {
    let registry = fixture.registry()?;
    let one = |number| {
        let options = RegisterOptions {
            ttl: TTL,
            ..RegisterOptions::default()
        };
        registry.register(fixture.instance(number), options)
    };
    let all = join_all((0..INSTANCES).map(one)).await;
    Ok(all.into_iter().collect::<Result<_, _>>()?)
}

/// Waits until all instances are registered; returns the lease and key revision of each. Every key
/// must have its registration's lease.
async fn check_all_registered(fixture: &Fixture, all: &[Registration]) -> Result<Vec<(i64, i64)>> {
    let mut registered = Vec::new();
    for (number, registration) in all.iter().enumerate() {
        let (lease, _revision) = wait_registered(registration).await?;
        let key = fixture.native_key(u16::try_from(number)?);
        let kv = fixture.get(&key).await?.with_context(|| key.clone())?;
        ensure!(kv.lease == lease, "on {lease}, but {kv:?}");
        registered.push((lease, kv.mod_revision));
    }
    let prefix = format!("/registry/v1/{}/", fixture.namespace());
    let keys = fixture.kv.range(request::get_prefix(prefix)).await?;
    ensure!(keys.count == i64::from(INSTANCES), "{} keys", keys.count);
    Ok(registered)
}

async fn registrations_succeed_while_the_leader_fails(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let mut watcher = fixture.watch().await?;
    let registering = register(&fixture);
    let killing = async {
        // The leader is killed after some of the registrations were written.
        let prefix = format!("/registry/v1/{}/", fixture.namespace());
        let made = request::get_prefix(prefix);
        wait_until(
            "the first registrations are written",
            STEP_TIMEOUT,
            async || {
                let keys = fixture.kv.range(made.clone()).await.ok()?;
                (keys.count > 0).then_some(())
            },
        )
        .await?;
        store.kill_leader().await
    };

    let (all, killed) = tokio::join!(registering, killing);
    killed?;

    let all = all?;
    let registered = check_all_registered(&fixture, &all).await?;
    let whole = |change: &catena_registry::Change| change.all.len() == usize::from(INSTANCES);
    wait_for_change(&mut watcher, "all", whole).await?;
    store.restart().await?;
    ensure!(check_all_registered(&fixture, &all).await? == registered);
    Ok(())
}

/// A task that fails if an instance ever disappears.
fn check_no_removal(
    mut watcher: catena_registry::Watcher,
) -> AbortOnDropHandle<Result<std::convert::Infallible>> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        let mut most = 0;
        loop {
            let change = watcher.next().await?;
            ensure!(
                change.removed.is_empty() && change.all.len() >= most,
                "{change:?}"
            );
            most = change.all.len();
        }
    }))
}

async fn leases_survive_leader_failures(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let all = register(&fixture).await?;
    let registered = check_all_registered(&fixture, &all).await?;
    let seen = check_no_removal(fixture.watch().await?);
    let start = Instant::now();

    for _ in 0..LEADERS {
        store.kill_leader().await?;
        // A successful renewal shows that there is a new leader.
        let (lease, _) = registered[0];
        wait_until("a lease is renewed", STEP_TIMEOUT, async || {
            fixture.kv.lease_renew(lease).await.ok()
        })
        .await?;
        store.restart().await?;
    }

    // By then, each lease that the last leader did not renew has expired.
    tokio::time::sleep(2 * TTL).await;
    // The leases are the same, and the keys were not rewritten.
    ensure!(check_all_registered(&fixture, &all).await? == registered);

    println!(
        "{INSTANCES} leases of {TTL:?} survived {LEADERS} leader failures in {:?}",
        start.elapsed()
    );
    if seen.is_finished() {
        let Err(error) = seen.await?;
        return Err(error.context("an instance disappeared"));
    }
    Ok(())
}

/// Reads the events of a key up to the value `last`; returns revision and value of each.
async fn read_events(mut watcher: Watcher, last: String) -> Result<Vec<(i64, String)>> {
    let mut events = Vec::new();
    loop {
        for event in watcher.next().await?.events {
            let kv = event.kv().context("events carry a pair")?.view();
            events.push((kv.mod_revision, String::from_utf8(kv.value.to_vec())?));
        }
        if events.last().is_some_and(|(_, value)| *value == last) {
            return Ok(events);
        }
    }
}

async fn watches_survive_leader_failures(store: &mut DedicatedStore) -> Result<()> {
    const LAST: &str = "last:1";
    let fixture = store.fixture();
    let key = Layout::Plain.key(fixture.namespace(), &fixture.instance(1), 0);
    let raw = fixture.kv.watch(request::watch(key.clone())).await?;
    let raw = AbortOnDropHandle::new(tokio::spawn(read_events(raw, LAST.to_owned())));
    let mut watcher = fixture.watch().await?;

    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn({
        let (kv, key, stop) = (fixture.kv.clone(), key.clone(), stop.clone());
        async move {
            // Revisions of the acknowledged writes. Others may have been applied as well.
            let mut answered = BTreeMap::new();
            let mut number = 0;
            while !stop.load(Ordering::Relaxed) {
                number += 1;
                let value = format!("h:{number}");
                match kv.put(request::put(key.clone(), value.clone())).await {
                    Ok(put) => {
                        answered.insert(put.header.unwrap_or_default().revision, value);
                    }
                    Err(_without_leader) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
            answered
        }
    });
    for _ in 0..LEADERS {
        let before = version(&fixture, &key, 0).await?;
        version(&fixture, &key, before + 20).await?;
        store.kill_leader().await?;
        let before = version(&fixture, &key, 0).await?;
        version(&fixture, &key, before + 20).await?;
        store.restart().await?;
    }
    stop.store(true, Ordering::Relaxed);
    let answered = timeout(STEP_TIMEOUT, writer).await??;
    wait_until("the last write is answered", STEP_TIMEOUT, async || {
        fixture.put(&key, LAST).await.ok()
    })
    .await?;
    let events = timeout(STEP_TIMEOUT, raw).await???;
    println!(
        "{} writes were acknowledged, {} events received",
        answered.len(),
        events.len()
    );
    ensure!(
        events.windows(2).all(|pair| pair[0].0 < pair[1].0),
        "events were repeated or out of order"
    );
    let events: BTreeMap<_, _> = events.into_iter().collect();
    let lost = answered
        .iter()
        .find(|(revision, value)| events.get(revision) != Some(value));
    ensure!(lost.is_none(), "no event for {lost:?}");
    // The watcher of the service arrives at the final state of the store.
    let at_last = |change: &catena_registry::Change| {
        let [only] = &*change.all else {
            return false;
        };
        !change.stale && only.endpoints[0].address() == LAST
    };
    wait_for_change(&mut watcher, LAST, at_last).await?;
    Ok(())
}

/// Waits until a key has at least version `least`; returns its version.
async fn version(fixture: &Fixture, key: &str, least: i64) -> Result<i64> {
    wait_until("the writer makes progress", STEP_TIMEOUT, async || {
        let kv = fixture.get(key).await.ok()?;
        let version = kv.map_or(0, |kv| kv.version);
        (version >= least).then_some(version)
    })
    .await
}
