//! Registration: keys, leases, updates, and recovery from changes by others.

use std::time::Duration;

use anyhow::{Result, ensure};
use catena_registry::{
    Discovery, Error, Layout, RegisterOptions, Registrar, RegistrationState, ServiceName, Status,
    Ulid,
};

use crate::fixture::{
    Case, Fixture, HISTORY_LOCK, case, instance, next, wait_for_ids, wait_for_state,
    wait_registered,
};

pub(crate) const CASES: &[Case] = &[
    case!(registration_is_written_with_its_lease),
    case!(registration_sets_epoch_and_time),
    case!(each_registration_has_its_own_lease),
    case!(deregistration_deletes_keys_and_lease),
    case!(dropped_registration_deletes_keys_and_lease),
    case!(closed_registry_deletes_its_registrations),
    case!(update_is_written),
    case!(update_cannot_change_the_identity),
    case!(invalid_update_is_refused),
    case!(draining_is_visible_to_watchers),
    case!(lease_is_renewed_beyond_its_ttl),
    case!(deleted_key_is_restored),
    case!(changed_value_is_corrected),
    case!(key_without_lease_is_attached_again),
    case!(revoked_lease_is_replaced),
    case!(all_deleted_keys_are_restored),
    case!(invalid_names_are_refused),
    case!(invalid_instances_are_refused),
    case!(invalid_namespace_is_refused),
    case!(one_process_registers_a_hundred_instances),
    case!(readiness_and_metrics_report_the_state),
];

async fn registration_is_written_with_its_lease(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let (lease, revision) = wait_registered(&registration).await?;
    let kv = fixture
        .get(&fixture.native_key(1))
        .await?
        .expect("the key exists");
    ensure!((kv.lease, kv.mod_revision) == (lease, revision), "{kv:?}");
    let ttl = fixture.ttl(lease).await?;
    ensure!((1..=10).contains(&ttl), "{ttl}");
    let written = Layout::Native.value(&registration.instance());
    ensure!(kv.value == written, "{kv:?}");
    Ok(())
}

async fn registration_sets_epoch_and_time(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let instance = registration.instance();
    ensure!(instance.epoch != Ulid::NIL && instance.registered_at_ms > 0);
    let snapshot = fixture.registry()?.instances(&fixture.service).await?;
    ensure!(snapshot.instances.len() == 1 && snapshot.synced && !snapshot.stale);
    let seen = &snapshot.instances[0];
    ensure!(
        seen.same_for_callers(&instance) && seen.revision > 0,
        "{seen:?}"
    );
    Ok(())
}

async fn each_registration_has_its_own_lease(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let options = RegisterOptions::default();
    let one = registry
        .register(fixture.instance(1), options.clone())
        .await?;
    let two = registry.register(fixture.instance(2), options).await?;
    ensure!(wait_registered(&one).await?.0 != wait_registered(&two).await?.0);
    one.deregister().await?;
    ensure!(fixture.get(&fixture.native_key(1)).await?.is_none());
    ensure!(fixture.get(&fixture.native_key(2)).await?.is_some());
    Ok(())
}

async fn deregistration_deletes_keys_and_lease(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &Layout::ALL).await?;
    let (lease, _) = wait_registered(&registration).await?;
    let mut state = registration.state();
    registration.deregister().await?;
    for layout in Layout::ALL {
        let key = fixture.key(layout, 1, lease);
        ensure!(fixture.get(&key).await?.is_none(), "{key}");
    }
    ensure!(fixture.ttl(lease).await? == -1);
    let stopped = state
        .wait_for(|state| *state == RegistrationState::Deregistered)
        .await;
    ensure!(stopped.is_ok());
    Ok(())
}

async fn dropped_registration_deletes_keys_and_lease(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let (lease, _) = wait_registered(&registration).await?;
    // Another registry exists, so the process does not end with the registration.
    let _registry = fixture.registry()?;
    drop(registration);
    fixture.wait_for_key(&fixture.native_key(1), false).await?;
    ensure!(fixture.ttl(lease).await? == -1);
    Ok(())
}

async fn closed_registry_deletes_its_registrations(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let one = registry
        .register(fixture.instance(1), RegisterOptions::default())
        .await?;
    wait_registered(&one).await?;

    let mut watcher = registry.watch(&fixture.service).await?;
    next(&mut watcher).await?;
    registry.close().await;
    ensure!(fixture.get(&fixture.native_key(1)).await?.is_none());

    let mut state = one.state();
    state
        .wait_for(|state| *state == RegistrationState::Deregistered)
        .await?;

    let ended = loop {
        if let Err(error) = watcher.next().await {
            break error;
        }
    };
    ensure!(ended == Error::Closed, "{ended}");
    ensure!(one.update(|_| {}).await == Err(Error::Closed));
    Ok(())
}

async fn update_is_written(fixture: &Fixture) -> Result<()> {
    let registration = fixture
        .register(1, &[Layout::Native, Layout::Kratos])
        .await?;
    let (lease, _) = wait_registered(&registration).await?;

    registration
        .update(|instance| {
            instance.weight = 7;
            instance
                .metadata
                .insert("color".to_owned(), "green".to_owned());
        })
        .await?;

    for layout in [Layout::Native, Layout::Kratos] {
        let kv = fixture
            .get(&fixture.key(layout, 1, 0))
            .await?
            .expect("the key exists");
        ensure!(kv.value == layout.value(&registration.instance()), "{kv:?}");
        ensure!(kv.lease == lease);
    }
    Ok(())
}

async fn update_cannot_change_the_identity(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let before = registration.instance();
    registration
        .update(|instance| {
            instance.id = "other".to_owned();
            instance.service = ServiceName::new("other").expect("a name");
            instance.epoch = Ulid::generate();
        })
        .await?;
    ensure!(registration.instance() == before);
    Ok(())
}

async fn invalid_update_is_refused(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let before = fixture.text(&fixture.native_key(1)).await?;
    let refused = registration
        .update(|instance| instance.endpoints.clear())
        .await;
    ensure!(refused.is_err_and(|error| error.reason() == "BAD_INSTANCE"));
    ensure!(fixture.text(&fixture.native_key(1)).await? == before);
    ensure!(registration.instance().endpoints.len() == 1);
    Ok(())
}

async fn draining_is_visible_to_watchers(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    let registration = fixture.register(1, &[Layout::Native]).await?;
    wait_for_ids(&mut watcher, &["1"]).await?;
    registration.drain(Duration::ZERO).await?;
    ensure!(*registration.state().borrow() == RegistrationState::Draining);
    let change = next(&mut watcher).await?;
    ensure!(change.updated.len() == 1, "{change:?}");
    ensure!(change.updated[0].1.status == Status::Draining);
    registration.deregister().await?;
    wait_for_ids(&mut watcher, &[]).await?;
    Ok(())
}

async fn lease_is_renewed_beyond_its_ttl(fixture: &Fixture) -> Result<()> {
    // A registration whose watch is compacted checks its keys, and reports a later revision.
    let _history = HISTORY_LOCK.read().await;
    let options = RegisterOptions {
        // The lease must not expire when the machine pauses for a second.
        ttl: Duration::from_secs(4),
        ..RegisterOptions::default()
    };

    let registration = fixture
        .registry()?
        .register(fixture.instance(1), options)
        .await?;
    let before = wait_registered(&registration).await?;
    let granted = fixture.ttl(before.0).await?;
    let long = Duration::from_secs(u64::try_from(granted)? + 2);
    tokio::time::sleep(long).await;
    ensure!(wait_registered(&registration).await? == before);
    ensure!(fixture.get(&fixture.native_key(1)).await?.is_some());
    Ok(())
}

async fn deleted_key_is_restored(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let (lease, revision) = wait_registered(&registration).await?;
    fixture.delete(&fixture.native_key(1)).await?;
    fixture.wait_for_key(&fixture.native_key(1), true).await?;
    let kv = fixture
        .get(&fixture.native_key(1))
        .await?
        .expect("the key exists");
    ensure!(kv.lease == lease && kv.mod_revision > revision, "{kv:?}");
    wait_for_state(&registration, "at the new revision", |state| {
        matches!(state, RegistrationState::Registered { revision, .. } if *revision == kv.mod_revision)
    })
    .await?;
    Ok(())
}

async fn changed_value_is_corrected(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let (key, value) = (
        fixture.native_key(1),
        Layout::Native.value(&registration.instance()),
    );
    let other = value.replace("\"weight\":100", "\"weight\":1");
    ensure!(other != value);
    fixture.put(&key, &other).await?;
    framework::wait_until(
        "the value is corrected",
        crate::fixture::STEP_TIMEOUT,
        async || (fixture.text(&key).await.ok()? == value).then_some(()),
    )
    .await
}

async fn key_without_lease_is_attached_again(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let (lease, _) = wait_registered(&registration).await?;
    let key = fixture.native_key(1);
    let value = fixture.text(&key).await?;
    fixture.put(&key, &value).await?;
    framework::wait_until(
        "the key has its lease again",
        crate::fixture::STEP_TIMEOUT,
        async || (fixture.get(&key).await.ok()??.lease == lease).then_some(()),
    )
    .await
}

async fn revoked_lease_is_replaced(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::Native]).await?;
    let (lease, _) = wait_registered(&registration).await?;
    fixture.kv.lease_revoke(lease).await?;
    wait_for_state(
        &registration,
        "on another lease",
        |state| matches!(state, RegistrationState::Registered { lease: now, .. } if *now != lease),
    )
    .await?;

    let (now, _) = wait_registered(&registration).await?;
    let kv = fixture
        .get(&fixture.native_key(1))
        .await?
        .expect("the key exists");
    ensure!(kv.lease == now);
    Ok(())
}

async fn all_deleted_keys_are_restored(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &Layout::ALL).await?;
    let (lease, _) = wait_registered(&registration).await?;
    for layout in Layout::ALL {
        fixture.delete(&fixture.key(layout, 1, lease)).await?;
    }
    for layout in Layout::ALL {
        fixture
            .wait_for_key(&fixture.key(layout, 1, lease), true)
            .await?;
    }
    ensure!(wait_registered(&registration).await?.0 == lease);
    Ok(())
}

async fn invalid_names_are_refused(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    for id in ["", "A", "a/b", "-a", "a-", "ä"] {
        let mut instance = fixture.instance(1);
        instance.id = id.to_owned();
        let refused = registry
            .register(instance, RegisterOptions::default())
            .await;
        ensure!(
            refused.is_err_and(|error| error.reason() == "BAD_NAME"),
            "{id}"
        );
        ensure!(ServiceName::new(id).is_err());
    }
    Ok(())
}

async fn invalid_instances_are_refused(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let mut without_endpoint = fixture.instance(1);
    without_endpoint.endpoints.clear();

    let mut too_heavy = fixture.instance(1);
    too_heavy.weight = 10_001;
    let none = RegisterOptions {
        layouts: Vec::new(),
        ..RegisterOptions::default()
    };

    for (instance, options) in [
        (without_endpoint, RegisterOptions::default()),
        (too_heavy, RegisterOptions::default()),
        (fixture.instance(1), none),
    ] {
        let refused = registry.register(instance, options).await;
        ensure!(refused.is_err_and(|error| error.reason() == "BAD_INSTANCE"));
    }
    ensure!(fixture.get(&fixture.native_key(1)).await?.is_none());
    Ok(())
}

async fn invalid_namespace_is_refused(fixture: &Fixture) -> Result<()> {
    let options = catena_registry::RegistryOptions {
        namespace: "a/b".to_owned(),
        ..fixture.options()
    };
    let refused = catena_registry::Registry::new(fixture.kv.clone(), options);
    ensure!(refused.is_err_and(|error| error.reason() == "BAD_NAME"));
    Ok(())
}

async fn one_process_registers_a_hundred_instances(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let mut watcher = fixture.watch().await?;
    let register = async |number| {
        registry
            .register(
                instance(&fixture.service, number),
                RegisterOptions::default(),
            )
            .await
    };

    let all = futures_util::future::join_all((0..100).map(register)).await;
    let all = all.into_iter().collect::<Result<Vec<_>, _>>()?;
    for registration in &all {
        wait_registered(registration).await?;
    }
    crate::fixture::wait_for_change(&mut watcher, "all", |change| change.all.len() == 100).await?;
    registry.close().await;
    crate::fixture::wait_for_change(&mut watcher, "none", |change| change.all.is_empty()).await?;
    Ok(())
}

async fn readiness_and_metrics_report_the_state(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    ensure!(registry.readiness().is_ready());

    let registration = registry
        .register(fixture.instance(1), RegisterOptions::default())
        .await?;
    wait_registered(&registration).await?;
    registry.instances(&fixture.service).await?;
    ensure!(registry.readiness().is_ready() && registry.is_store_up());

    let mut metrics = String::new();
    registry.write_metrics(&mut metrics);
    let service = &fixture.service;
    for line in [
        format!(
            "catena_registration_state{{service=\"{service}\",id=\"1\",state=\"registered\"}} 1"
        ),
        "catena_registration_losses_total 0".to_owned(),
        "catena_registry_store_up 1".to_owned(),
        format!("catena_discovery_instances{{service=\"{service}\"}} 1"),
        format!("catena_discovery_stale{{service=\"{service}\"}} 0"),
    ] {
        ensure!(
            metrics.lines().any(|printed| printed == line),
            "{line} in\n{metrics}"
        );
    }

    // A second registration of the same instance waits, and its registry is not ready.
    let other = fixture.registry()?;
    let waiting = other
        .register(fixture.instance(1), RegisterOptions::default())
        .await?;

    let conflict = |state: &RegistrationState| matches!(state, RegistrationState::Conflict { .. });
    wait_for_state(&waiting, "in conflict", conflict).await?;
    ensure!(!other.readiness().is_ready());
    Ok(())
}
