//! Many watchers of a large service: latency, completeness, and shared memory within a process.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_registry::{Change, Discovery, Instance, Layout, Watcher};
use framework::wait_until;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use crate::fixture::{Case, Fixture, STEP_TIMEOUT, case, latency_limit};

pub(crate) const CASES: &[Case] = &[case!(hundred_watchers_see_changes_of_a_thousand_instances)];

/// Number of processes, each with its own registry and its own watches.
const PROCESSES: usize = 10;

/// Watchers in each process.
const WATCHERS: usize = 10;

const INSTANCES: u16 = 1000;

/// Number of measured changes, each of another instance.
const CHANGES: u16 = 200;

/// Time limit within which 99 % of the changes must be seen.
const SEEN_LIMIT: Duration = Duration::from_millis(200);

/// Interval between changes.
const CHANGE_INTERVAL: Duration = Duration::from_millis(25);

/// Operations in one transaction; every store accepts this number.
const TXN_OPS: usize = 100;

/// The instance's weight identifies a measured change. Earlier weights are lower.
const FIRST_CHANGE: u32 = 1000;

/// What a watcher has seen.
#[derive(Default)]
struct Seen {
    /// The time of each measured change, by weight.
    at: BTreeMap<u32, Instant>,
    all: Option<Arc<[Arc<Instance>]>>,
}

type Shared = Arc<Mutex<Seen>>;

fn record_changes(mut watcher: Watcher) -> (Shared, AbortOnDropHandle<()>) {
    let seen = Shared::default();
    let task = tokio::spawn({
        let seen = seen.clone();
        async move {
            while let Ok(change) = watcher.next().await {
                record(&mut seen.lock(), change);
            }
        }
    });
    (seen, AbortOnDropHandle::new(task))
}

fn record(seen: &mut Seen, change: Change) {
    let now = Instant::now();
    for (_, new) in change.updated {
        if new.weight >= FIRST_CHANGE {
            seen.at.entry(new.weight).or_insert(now);
        }
    }
    seen.all = Some(change.all);
}

/// Instance `number` with the given weight.
fn instance_with_weight(fixture: &Fixture, number: u16, weight: u32) -> Instance {
    Instance {
        weight,
        ..fixture.instance(number)
    }
}

/// Writes the keys of instances directly, without leases, so that only the watchers are measured.
async fn write(fixture: &Fixture, instances: &[Instance]) -> Result<()> {
    for instances in instances.chunks(TXN_OPS) {
        let put = |instance: &Instance| {
            let key = Layout::Native.key(fixture.namespace(), instance, 0);
            request::put(key, Layout::Native.value(instance)).op()
        };
        let txn = TxnRequest {
            success: instances.iter().map(put).collect(),
            ..TxnRequest::default()
        };
        fixture.kv.txn(txn).await?;
    }
    Ok(())
}

/// Waits until every watcher has exactly these instances and weights.
async fn wait_for_all_watchers(
    watchers: &[Shared],
    expected: &BTreeMap<String, u32>,
) -> Result<()> {
    let knows = |seen: &Shared| {
        let all = seen.lock().all.clone().unwrap_or_default();
        let known = all.iter().map(|instance| (&instance.id, instance.weight));
        known.eq(expected.iter().map(|(id, weight)| (id, *weight)))
    };
    wait_until(
        "every watcher has all instances",
        STEP_TIMEOUT,
        async || watchers.iter().all(knows).then_some(()),
    )
    .await
}

async fn hundred_watchers_see_changes_of_a_thousand_instances(fixture: &Fixture) -> Result<()> {
    let mut instances: Vec<_> = (0..INSTANCES)
        .map(|number| instance_with_weight(fixture, number, 1))
        .collect();
    write(fixture, &instances).await?;
    let mut watchers = Vec::new();
    let mut tasks = Vec::new();
    for _ in 0..PROCESSES {
        let registry = fixture.registry()?;
        for _ in 0..WATCHERS {
            let (seen, task) = record_changes(registry.watch(&fixture.service).await?);
            watchers.push(seen);
            tasks.push(task);
        }
    }
    wait_for_all_watchers(&watchers, &by_id(&instances)).await?;

    let mut sent = BTreeMap::new();
    for change in 0..CHANGES {
        let weight = FIRST_CHANGE + u32::from(change);
        // Distributes the changes over the list.
        let number = change * 37 % INSTANCES;
        let instance = instance_with_weight(fixture, number, weight);
        instances[usize::from(number)] = instance.clone();
        sent.insert(weight, Instant::now());
        write(fixture, &[instance]).await?;
        sleep(CHANGE_INTERVAL).await;
    }
    wait_for_all_watchers(&watchers, &by_id(&instances)).await?;
    // Replaces ten instances, so that the list itself changes.
    for instance in instances.drain(..10) {
        let key = Layout::Native.key(fixture.namespace(), &instance, 0);
        fixture.delete(&key).await?;
    }
    let new = INSTANCES..INSTANCES + 10;
    instances.extend(new.map(|number| instance_with_weight(fixture, number, 2)));
    write(fixture, &instances[instances.len() - 10..]).await?;
    wait_for_all_watchers(&watchers, &by_id(&instances)).await?;

    let latencies = latencies(&watchers, &sent)?;
    let at = |percent: usize| latencies[(latencies.len() - 1) * percent / 100];
    println!(
        "{} watchers of {INSTANCES} instances: latency of a change {:?} (p50), {:?} (p99), {:?} (max)",
        watchers.len(),
        at(50),
        at(99),
        at(100)
    );
    ensure!(at(99) < latency_limit(SEEN_LIMIT), "p99 {:?}", at(99));
    // Watchers of one process share one list.
    for process in watchers.chunks(WATCHERS) {
        let lists: Vec<_> = process
            .iter()
            .filter_map(|seen| seen.lock().all.clone())
            .collect();
        ensure!(lists.windows(2).all(|pair| Arc::ptr_eq(&pair[0], &pair[1])));
    }
    Ok(())
}

fn by_id(instances: &[Instance]) -> BTreeMap<String, u32> {
    let pair = |instance: &Instance| (instance.id.clone(), instance.weight);
    instances.iter().map(pair).collect()
}

/// The latency of each change for each watcher, sorted. Fails if a watcher missed a change.
fn latencies(watchers: &[Shared], sent: &BTreeMap<u32, Instant>) -> Result<Vec<Duration>> {
    let mut latencies = Vec::new();
    for seen in watchers {
        let seen = seen.lock();
        for (change, sent) in sent {
            let at = seen
                .at
                .get(change)
                .with_context(|| format!("{change} was lost"))?;
            latencies.push(at.duration_since(*sent));
        }
    }
    latencies.sort();
    Ok(latencies)
}
