//! Watching the instances of a service.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Result, ensure};
use catena_client::{
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_registry::{Discovery, Layout, Registry, RegistryOptions, ServiceName};
use futures_util::StreamExt;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use crate::fixture::{
    Case, Fixture, case, check_ids, instance, next, wait_for_change, wait_for_ids,
};

pub(crate) const CASES: &[Case] = &[
    case!(first_change_is_immediate_even_without_instances),
    case!(first_change_has_all_instances),
    case!(changes_list_added_updated_and_removed_instances),
    case!(removal_of_the_last_instance_is_applied),
    case!(unchanged_instance_is_not_reallocated),
    case!(rewritten_equal_value_causes_no_update),
    case!(one_transaction_is_one_change),
    case!(service_with_a_longer_name_is_not_included),
    case!(instances_are_found_among_application_data),
    case!(namespaces_are_separate),
    case!(watchers_of_one_registry_share_instances),
    case!(slow_watcher_sees_the_latest_state),
    case!(change_stream_ends_with_the_registry),
    case!(watcher_survives_compaction),
    case!(first_change_after_compaction_is_complete),
    case!(snapshots_use_the_watched_state),
    case!(watcher_converges_after_random_changes),
    case!(thousand_instances_are_watched),
];

/// A key in the plain layout, whose values are just addresses.
fn key(fixture: &Fixture, id: &str) -> String {
    format!("/services/{}/{id}", fixture.service)
}

async fn first_change_is_immediate_even_without_instances(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    let change = next(&mut watcher).await?;
    ensure!(change.all.is_empty() && change.synced && !change.stale && change.revision > 0);
    Ok(())
}

async fn first_change_has_all_instances(fixture: &Fixture) -> Result<()> {
    for number in 1..=3 {
        fixture
            .put(&key(fixture, &number.to_string()), &format!("h:{number}"))
            .await?;
    }
    let mut watcher = fixture.watch().await?;
    let change = next(&mut watcher).await?;
    check_ids(&change, &["1", "2", "3"])?;
    ensure!(change.added.len() == 3 && change.updated.is_empty() && change.removed.is_empty());
    Ok(())
}

async fn changes_list_added_updated_and_removed_instances(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    next(&mut watcher).await?;

    let revision = fixture.put(&key(fixture, "1"), "h:1").await?;
    let change = next(&mut watcher).await?;
    ensure!(
        change.added.len() == 1 && change.all.len() == 1,
        "{change:?}"
    );
    ensure!(change.revision >= revision && change.added[0].revision == revision);
    fixture.put(&key(fixture, "1"), "h:2").await?;

    let change = next(&mut watcher).await?;
    let (old, new) = &change.updated[0];
    let addresses = [old, new].map(|instance| instance.endpoints[0].address());
    ensure!(addresses == ["h:1", "h:2"] && change.added.is_empty());
    fixture.delete(&key(fixture, "1")).await?;

    let change = next(&mut watcher).await?;
    ensure!(change.removed.len() == 1 && change.all.is_empty() && !change.stale);
    Ok(())
}

async fn removal_of_the_last_instance_is_applied(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let mut watcher = fixture.watch().await?;
    wait_for_ids(&mut watcher, &["1"]).await?;
    registration.deregister().await?;
    let change = wait_for_ids(&mut watcher, &[]).await?;
    ensure!(change.synced && !change.stale);
    Ok(())
}

async fn unchanged_instance_is_not_reallocated(fixture: &Fixture) -> Result<()> {
    fixture.put(&key(fixture, "1"), "h:1").await?;
    let mut watcher = fixture.watch().await?;
    let before = next(&mut watcher).await?;
    fixture.put(&key(fixture, "2"), "h:2").await?;
    let after = next(&mut watcher).await?;
    check_ids(&after, &["1", "2"])?;
    ensure!(Arc::ptr_eq(&before.all[0], &after.all[0]));
    Ok(())
}

async fn rewritten_equal_value_causes_no_update(fixture: &Fixture) -> Result<()> {
    fixture.put(&key(fixture, "1"), "h:1").await?;
    let mut watcher = fixture.watch().await?;
    next(&mut watcher).await?;
    fixture.put(&key(fixture, "1"), "h:1").await?;
    fixture.put(&key(fixture, "2"), "h:2").await?;
    let change = next(&mut watcher).await?;
    ensure!(
        change.added.len() == 1 && change.updated.is_empty(),
        "{change:?}"
    );
    Ok(())
}

async fn one_transaction_is_one_change(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    next(&mut watcher).await?;
    let put =
        |number: u16| request::put(key(fixture, &number.to_string()), format!("h:{number}")).op();
    fixture
        .kv
        .txn(TxnRequest {
            success: (1..=50).map(put).collect(),
            ..TxnRequest::default()
        })
        .await?;
    let change = next(&mut watcher).await?;
    ensure!(change.added.len() == 50, "{}", change.added.len());
    Ok(())
}

async fn service_with_a_longer_name_is_not_included(fixture: &Fixture) -> Result<()> {
    let longer = ServiceName::new(&format!("{}-admin", fixture.service))?;
    for layout in Layout::ALL {
        let other = instance(&longer, 1);
        let key = layout.key(fixture.namespace(), &other, 7);
        fixture.put(&key, &layout.value(&other)).await?;
    }

    let registry = fixture.registry()?;
    ensure!(
        registry
            .instances(&fixture.service)
            .await?
            .instances
            .is_empty()
    );
    ensure!(registry.instances(&longer).await?.instances.len() == 1);
    Ok(())
}

async fn instances_are_found_among_application_data(fixture: &Fixture) -> Result<()> {
    let service = &fixture.service;
    for number in 0..150 {
        fixture
            .put(&format!("{service}/items/{number}/name"), "tea")
            .await?;
    }
    fixture.put(&format!("{service}/node-1"), "h:1").await?;

    let mut watcher = fixture.watch().await?;
    check_ids(&next(&mut watcher).await?, &["node-1"])?;
    fixture.put(&format!("{service}/node-2"), "h:2").await?;
    check_ids(&next(&mut watcher).await?, &["node-1", "node-2"])
}

async fn namespaces_are_separate(fixture: &Fixture) -> Result<()> {
    let _here = fixture.register(1, &[Layout::Native]).await?;
    let options = RegistryOptions {
        namespace: format!("{}-other", fixture.namespace()),
        ..fixture.options()
    };
    let other = Registry::new(fixture.kv.clone(), options)?;
    ensure!(
        other
            .instances(&fixture.service)
            .await?
            .instances
            .is_empty()
    );
    Ok(())
}

async fn watchers_of_one_registry_share_instances(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    fixture.put(&key(fixture, "1"), "h:1").await?;
    let mut one = registry.watch(&fixture.service).await?;
    let mut two = registry.watch(&fixture.service).await?;
    let (first, second) = (next(&mut one).await?, next(&mut two).await?);
    ensure!(Arc::ptr_eq(&first.all, &second.all));
    fixture.put(&key(fixture, "2"), "h:2").await?;
    wait_for_ids(&mut one, &["1", "2"]).await?;
    wait_for_ids(&mut two, &["1", "2"]).await?;
    Ok(())
}

async fn slow_watcher_sees_the_latest_state(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let mut slow = registry.watch(&fixture.service).await?;
    let mut fast = registry.watch(&fixture.service).await?;
    next(&mut slow).await?;

    for number in 1..=5 {
        fixture
            .put(&key(fixture, "1"), &format!("h:{number}"))
            .await?;
        wait_for_change(&mut fast, "an address", |change| {
            change
                .all
                .first()
                .is_some_and(|one| one.endpoints[0].port == number)
        })
        .await?;
    }

    let change = next(&mut slow).await?;
    ensure!(change.added.len() == 1 && change.updated.is_empty());
    ensure!(change.all[0].endpoints[0].port == 5);
    Ok(())
}

async fn change_stream_ends_with_the_registry(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let changes = registry.watch(&fixture.service).await?.into_stream();
    let mut changes = std::pin::pin!(changes);
    let first = changes.next().await;
    ensure!(first.is_some_and(|change| change.synced));
    registry.close().await;
    ensure!(changes.next().await.is_none());
    Ok(())
}

async fn watcher_survives_compaction(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    next(&mut watcher).await?;
    for number in 1..=5 {
        fixture
            .put(&key(fixture, &number.to_string()), &format!("h:{number}"))
            .await?;
        fixture.compact().await?;
    }
    wait_for_ids(&mut watcher, &["1", "2", "3", "4", "5"]).await?;
    Ok(())
}

async fn first_change_after_compaction_is_complete(fixture: &Fixture) -> Result<()> {
    fixture.put(&key(fixture, "1"), "h:1").await?;
    fixture.put(&key(fixture, "2"), "h:2").await?;
    fixture.delete(&key(fixture, "1")).await?;
    fixture.compact().await?;
    let mut watcher = fixture.watch().await?;
    check_ids(&next(&mut watcher).await?, &["2"])
}

async fn snapshots_use_the_watched_state(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let mut watcher = registry.watch(&fixture.service).await?;
    fixture.put(&key(fixture, "1"), "h:1").await?;
    let change = wait_for_ids(&mut watcher, &["1"]).await?;
    let snapshot = registry.instances(&fixture.service).await?;
    ensure!(Arc::ptr_eq(&snapshot.instances, &change.all));
    Ok(())
}

/// After random writes, deletions and compactions, a watcher has exactly the instances in the
/// store.
async fn watcher_converges_after_random_changes(fixture: &Fixture) -> Result<()> {
    const STEPS: u32 = 150;

    let seed = rand::random();
    println!("{}: seed {seed}", fixture.service);

    let mut rng = SmallRng::seed_from_u64(seed);
    let mut watcher = fixture.watch().await?;
    let mut expected = BTreeMap::new();
    for step in 0..STEPS {
        let id = rng.random_range(0..10).to_string();
        match rng.random_range(0..10) {
            0..6 => {
                let address = format!("h:{}", 1000 + step);
                fixture.put(&key(fixture, &id), &address).await?;
                expected.insert(id, address);
            }
            6..9 => {
                fixture.delete(&key(fixture, &id)).await?;
                expected.remove(&id);
            }
            _ => {
                fixture.compact().await?;
            }
        }
    }

    // A last change, so that there is one to wait for.
    fixture.put(&key(fixture, "end"), "h:1").await?;
    expected.insert("end".to_owned(), "h:1".to_owned());
    wait_for_change(&mut watcher, "the state of the store", |change| {
        let known = change.all.iter();
        let known = known.map(|one| (one.id.clone(), one.endpoints[0].address()));
        known.collect::<BTreeMap<_, _>>() == expected
    })
    .await?;
    Ok(())
}

async fn thousand_instances_are_watched(fixture: &Fixture) -> Result<()> {
    const INSTANCES: u16 = 1000;
    // etcd allows 128 operations in a transaction.
    const AT_ONCE: usize = 100;

    let mut watcher = fixture.watch().await?;
    let numbers: Vec<u16> = (0..INSTANCES).collect();
    for numbers in numbers.chunks(AT_ONCE) {
        let put = |number: &u16| {
            let instance = fixture.instance(*number);
            request::put(fixture.native_key(*number), Layout::Native.value(&instance)).op()
        };
        let success = numbers.iter().map(put).collect();
        fixture
            .kv
            .txn(TxnRequest {
                success,
                ..TxnRequest::default()
            })
            .await?;
    }

    let all = |change: &catena_registry::Change| change.all.len() == usize::from(INSTANCES);
    wait_for_change(&mut watcher, "all", all).await?;
    let start = tokio::time::Instant::now();
    fixture.delete(&fixture.native_key(7)).await?;

    let change = next(&mut watcher).await?;
    println!(
        "latency of a change with a thousand instances: {:?}",
        start.elapsed()
    );
    ensure!(change.removed.len() == 1);
    Ok(())
}
