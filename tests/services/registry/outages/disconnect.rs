//! A process that is disconnected from the store while the store keeps running.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use catena_registry::{
    Discovery, Layout, RegisterOptions, Registrar, Registration, RegistrationState, Registry,
    RegistryOptions,
};
use framework::wait_until;

use crate::fixture::{
    Case, Fixture, SHORT_TTL, STEP_TIMEOUT, SwitchableKv, case, check_ids, ids, next,
    wait_for_change, wait_for_ids, wait_for_state, wait_registered,
};

pub(crate) const CASES: &[Case] = &[
    case!(short_disconnect_keeps_the_lease),
    case!(registration_returns_after_a_long_disconnect),
    case!(readiness_follows_the_connection),
    case!(update_while_disconnected_is_written_later),
    case!(deregistration_while_disconnected_returns_an_error),
    case!(known_instances_are_kept_and_marked_stale),
    case!(instance_deleted_during_a_disconnect_is_removed),
    case!(compaction_during_a_disconnect_causes_one_change),
    case!(registration_starts_without_the_store),
    case!(start_without_the_store_uses_the_cache_file),
    case!(cache_file_is_ignored_if_the_store_answers),
];

/// A process whose connection to the store can be interrupted.
struct Process {
    switch: Arc<SwitchableKv>,
    registry: Registry,
}

impl Process {
    fn new(fixture: &Fixture, options: RegistryOptions) -> Result<Self> {
        let switch = SwitchableKv::new(fixture.kv.clone());
        let registry = Registry::new(switch.clone(), options)?;
        Ok(Self { switch, registry })
    }

    async fn register(&self, fixture: &Fixture) -> Result<Registration> {
        let options = RegisterOptions {
            ttl: SHORT_TTL,
            ..RegisterOptions::default()
        };
        Ok(self.registry.register(fixture.instance(1), options).await?)
    }
}

fn is_lost(state: &RegistrationState) -> bool {
    matches!(state, RegistrationState::Lost { .. })
}

async fn short_disconnect_keeps_the_lease(fixture: &Fixture) -> Result<()> {
    let process = Process::new(fixture, fixture.options())?;
    let registration = process
        .registry
        .register(fixture.instance(1), RegisterOptions::default())
        .await?;
    let (lease, _) = wait_registered(&registration).await?;

    let mut watcher = process.registry.watch(&fixture.service).await?;
    wait_for_ids(&mut watcher, &["1"]).await?;
    process.switch.disconnect();
    process.switch.connect(fixture.kv.clone());
    fixture
        .put(&format!("/services/{}/2", fixture.service), "h:2")
        .await?;
    wait_for_ids(&mut watcher, &["1", "2"]).await?;
    ensure!(wait_registered(&registration).await?.0 == lease);
    Ok(())
}

async fn registration_returns_after_a_long_disconnect(fixture: &Fixture) -> Result<()> {
    let process = Process::new(fixture, fixture.options())?;
    let registration = process.register(fixture).await?;
    let (lease, _) = wait_registered(&registration).await?;
    process.switch.disconnect();
    wait_for_state(&registration, "lost", is_lost).await?;
    fixture.wait_for_key(&fixture.native_key(1), false).await?;
    process.switch.connect(fixture.kv.clone());
    let (now, _) = wait_registered(&registration).await?;
    let kv = fixture
        .get(&fixture.native_key(1))
        .await?
        .expect("the key exists");
    ensure!(now != lease && kv.lease == now);
    Ok(())
}

async fn readiness_follows_the_connection(fixture: &Fixture) -> Result<()> {
    let process = Process::new(fixture, fixture.options())?;
    let registration = process.register(fixture).await?;
    wait_registered(&registration).await?;
    process.switch.disconnect();

    let readiness = || process.registry.readiness();
    wait_until("the registry is not ready", STEP_TIMEOUT, async || {
        (!readiness().is_ready()).then_some(())
    })
    .await?;
    ensure!(readiness().reasons[0].contains(fixture.service.as_str()));

    wait_until("the store is down", STEP_TIMEOUT, async || {
        (!process.registry.is_store_up()).then_some(())
    })
    .await?;

    let mut metrics = String::new();
    process.registry.write_metrics(&mut metrics);
    ensure!(
        metrics.contains("catena_registration_losses_total 1"),
        "{metrics}"
    );
    ensure!(metrics.contains("catena_registry_store_up 0"), "{metrics}");

    process.switch.connect(fixture.kv.clone());
    wait_until("the registry is ready", STEP_TIMEOUT, async || {
        (readiness().is_ready() && process.registry.is_store_up()).then_some(())
    })
    .await
}

async fn update_while_disconnected_is_written_later(fixture: &Fixture) -> Result<()> {
    let process = Process::new(fixture, fixture.options())?;
    let registration = process.register(fixture).await?;
    wait_registered(&registration).await?;
    process.switch.disconnect();
    wait_for_state(&registration, "lost", is_lost).await?;
    registration.update(|instance| instance.weight = 5).await?;
    process.switch.connect(fixture.kv.clone());

    wait_registered(&registration).await?;
    ensure!(
        fixture
            .text(&fixture.native_key(1))
            .await?
            .contains("\"weight\":5")
    );
    Ok(())
}

async fn deregistration_while_disconnected_returns_an_error(fixture: &Fixture) -> Result<()> {
    let process = Process::new(fixture, fixture.options())?;
    let registration = process.register(fixture).await?;
    wait_registered(&registration).await?;
    process.switch.disconnect();
    let refused = registration.deregister().await;
    ensure!(refused.is_err_and(|error| error.reason() == "STORE_UNAVAILABLE"));
    // The registration disappears when its lease expires.
    fixture.wait_for_key(&fixture.native_key(1), false).await
}

async fn known_instances_are_kept_and_marked_stale(fixture: &Fixture) -> Result<()> {
    let _registration = fixture.register(1, &[Layout::Native]).await?;
    let process = Process::new(fixture, fixture.options())?;
    let mut watcher = process.registry.watch(&fixture.service).await?;
    let before = next(&mut watcher).await?;
    process.switch.disconnect();

    let stale = next(&mut watcher).await?;
    ensure!(
        stale.stale && stale.synced && Arc::ptr_eq(&stale.all, &before.all),
        "{stale:?}"
    );

    let snapshot = process.registry.instances(&fixture.service).await?;
    ensure!(snapshot.stale && snapshot.instances.len() == 1);
    process.switch.connect(fixture.kv.clone());

    let fresh = next(&mut watcher).await?;
    ensure!(
        !fresh.stale && Arc::ptr_eq(&fresh.all, &before.all),
        "{fresh:?}"
    );
    Ok(())
}

async fn instance_deleted_during_a_disconnect_is_removed(fixture: &Fixture) -> Result<()> {
    let key = |id: &str| format!("/services/{}/{id}", fixture.service);
    fixture.put(&key("1"), "h:1").await?;
    fixture.put(&key("2"), "h:2").await?;
    let process = Process::new(fixture, fixture.options())?;
    let mut watcher = process.registry.watch(&fixture.service).await?;
    check_ids(&next(&mut watcher).await?, &["1", "2"])?;
    process.switch.disconnect();
    fixture.delete(&key("1")).await?;
    process.switch.connect(fixture.kv.clone());
    let change = wait_for_ids(&mut watcher, &["2"]).await?;
    ensure!(!change.stale && change.removed.len() == 1);
    Ok(())
}

async fn compaction_during_a_disconnect_causes_one_change(fixture: &Fixture) -> Result<()> {
    let key = |id: &str| format!("/services/{}/{id}", fixture.service);
    fixture.put(&key("1"), "h:1").await?;
    fixture.put(&key("2"), "h:2").await?;

    let process = Process::new(fixture, fixture.options())?;
    let mut watcher = process.registry.watch(&fixture.service).await?;
    check_ids(&next(&mut watcher).await?, &["1", "2"])?;
    process.switch.disconnect();
    fixture.delete(&key("1")).await?;
    fixture.delete(&key("2")).await?;
    fixture.put(&key("3"), "h:3").await?;
    fixture.compact().await?;
    process.switch.connect(fixture.kv.clone());

    let change = wait_for_change(&mut watcher, "another set of instances", |change| {
        ids(change) != ["1", "2"]
    })
    .await?;
    check_ids(&change, &["3"])?;
    ensure!((change.added.len(), change.removed.len()) == (1, 2));
    Ok(())
}

async fn registration_starts_without_the_store(fixture: &Fixture) -> Result<()> {
    let options = RegistryOptions {
        start_wait: Duration::from_millis(200),
        ..fixture.options()
    };
    let process = Process::new(fixture, options)?;
    process.switch.disconnect();

    let registration = process.register(fixture).await?;
    let waits = matches!(
        &*registration.state().borrow(),
        RegistrationState::Registering {
            last_error: Some(_),
            ..
        }
    );
    ensure!(waits);

    let mut watcher = process.registry.watch(&fixture.service).await?;
    let unknown = next(&mut watcher).await?;
    ensure!(!unknown.synced && unknown.stale && unknown.all.is_empty());
    ensure!(!process.registry.instances(&fixture.service).await?.synced);
    process.switch.connect(fixture.kv.clone());
    wait_registered(&registration).await?;

    let change = wait_for_ids(&mut watcher, &["1"]).await?;
    ensure!(change.synced && !change.stale);
    Ok(())
}

async fn start_without_the_store_uses_the_cache_file(fixture: &Fixture) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let options = RegistryOptions {
        cache_file: Some(dir.path().join("known.json")),
        ..fixture.options()
    };

    let registration = fixture.register(1, &[Layout::Native]).await?;
    let former = Process::new(fixture, options.clone())?;
    ensure!(
        former
            .registry
            .instances(&fixture.service)
            .await?
            .instances
            .len()
            == 1
    );

    former.registry.close().await;
    drop(former);
    let process = Process::new(fixture, options)?;
    process.switch.disconnect();

    let mut watcher = process.registry.watch(&fixture.service).await?;
    let recalled = next(&mut watcher).await?;
    ensure!(
        !recalled.synced && recalled.stale && recalled.all.len() == 1,
        "{recalled:?}"
    );
    ensure!(recalled.all[0].epoch == registration.instance().epoch);

    let snapshot = process.registry.instances(&fixture.service).await?;
    ensure!(!snapshot.synced && snapshot.instances.len() == 1);
    process.switch.connect(fixture.kv.clone());
    wait_for_change(&mut watcher, "the state of the store", |change| {
        change.synced && change.all.len() == 1
    })
    .await?;
    Ok(())
}

async fn cache_file_is_ignored_if_the_store_answers(fixture: &Fixture) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let options = RegistryOptions {
        cache_file: Some(dir.path().join("known.json")),
        ..fixture.options()
    };
    let key = format!("/services/{}/1", fixture.service);
    fixture.put(&key, "h:1").await?;

    let former = Process::new(fixture, options.clone())?;
    ensure!(
        former
            .registry
            .instances(&fixture.service)
            .await?
            .instances
            .len()
            == 1
    );

    former.registry.close().await;
    drop(former);
    fixture.delete(&key).await?;

    let process = Process::new(fixture, options)?;
    let mut watcher = process.registry.watch(&fixture.service).await?;
    let change = next(&mut watcher).await?;
    ensure!(change.synced && change.all.is_empty(), "{change:?}");
    Ok(())
}
