//! Overrides and settings that operators write, and the slots that consumers claim.

use anyhow::{Result, ensure};
use catena_registry::{
    Discovery, Layout, Override, RegisterOptions, Registrar, ServiceName, ServiceSettings, Status,
    Subscriber,
};
use framework::wait_until;

use crate::fixture::{
    Case, Fixture, STEP_TIMEOUT, case, next, wait_for_change, wait_for_ids, wait_registered,
};

pub(crate) const CASES: &[Case] = &[
    case!(override_applies_until_cleared),
    case!(override_outlives_the_registration),
    case!(override_applies_in_every_layout),
    case!(manually_written_override_is_applied),
    case!(service_settings_are_watched),
    case!(services_are_listed),
    case!(slots_are_the_lowest_free_numbers),
    case!(dropped_slot_is_released),
    case!(lost_slot_is_claimed_again),
];

fn with_weight(weight: u32) -> Override {
    Override {
        weight: Some(weight),
        ..Override::default()
    }
}

async fn override_applies_until_cleared(fixture: &Fixture) -> Result<()> {
    let _registration = fixture.register(1, &[Layout::Native]).await?;
    let operator = fixture.registry()?;
    let mut watcher = fixture.watch().await?;
    wait_for_ids(&mut watcher, &["1"]).await?;

    let drained = Override {
        enabled: Some(false),
        weight: Some(10),
        status: Some(Status::Draining),
    };
    operator
        .set_override(&fixture.service, "1", drained)
        .await?;

    let change = next(&mut watcher).await?;
    let now = &change.updated[0].1;
    ensure!((now.enabled, now.weight, now.status) == (false, 10, Status::Draining));
    operator.clear_override(&fixture.service, "1").await?;

    let change = next(&mut watcher).await?;
    ensure!(change.all[0].is_callable() && change.all[0].weight == 100);
    Ok(())
}

async fn override_outlives_the_registration(fixture: &Fixture) -> Result<()> {
    let first = fixture.register(1, &[Layout::Native]).await?;
    let operator = fixture.registry()?;
    operator
        .set_override(&fixture.service, "1", with_weight(7))
        .await?;
    first.deregister().await?;
    let _again = fixture.register(1, &[Layout::Native]).await?;
    let snapshot = fixture.registry()?.instances(&fixture.service).await?;
    ensure!(snapshot.instances[0].weight == 7);
    Ok(())
}

async fn override_applies_in_every_layout(fixture: &Fixture) -> Result<()> {
    let address = "127.9.9.9:80";
    fixture
        .put(&format!("/services/{}/x", fixture.service), address)
        .await?;
    fixture
        .put(&format!("{}/77", fixture.service), "127.9.9.8:80")
        .await?;

    let operator = fixture.registry()?;
    for id in ["x", "77"] {
        operator
            .set_override(&fixture.service, id, with_weight(3))
            .await?;
    }

    let snapshot = operator.instances(&fixture.service).await?;
    ensure!(snapshot.instances.len() == 2);
    ensure!(
        snapshot
            .instances
            .iter()
            .all(|instance| instance.weight == 3)
    );
    Ok(())
}

async fn manually_written_override_is_applied(fixture: &Fixture) -> Result<()> {
    let _registration = fixture.register(1, &[Layout::Native]).await?;
    let key = format!(
        "/registry-override/v1/{}/{}/1",
        fixture.namespace(),
        fixture.service
    );
    fixture.put(&key, r#"{"enabled":false}"#).await?;

    let mut watcher = fixture.watch().await?;
    wait_for_change(&mut watcher, "disabled", |change| {
        change
            .all
            .first()
            .is_some_and(|one| !one.enabled && one.weight == 100)
    })
    .await?;

    // An unreadable override has no effect.
    fixture.put(&key, "nonsense").await?;
    wait_for_change(&mut watcher, "enabled", |change| change.all[0].enabled).await?;
    Ok(())
}

async fn service_settings_are_watched(fixture: &Fixture) -> Result<()> {
    let operator = fixture.registry()?;
    let mut watcher = fixture.watch().await?;
    ensure!(*next(&mut watcher).await?.settings == ServiceSettings::default());

    let settings = ServiceSettings {
        panic_threshold: Some(0.5),
        lb: Some("p2c-ewma".to_owned()),
        subset: Some(25),
        ..ServiceSettings::default()
    };
    operator.set_settings(&fixture.service, &settings).await?;
    ensure!(*next(&mut watcher).await?.settings == settings);

    let key = format!(
        "/registry-service/v1/{}/{}",
        fixture.namespace(),
        fixture.service
    );

    let value = r#"{"panic_threshold":0.5,"lb":"p2c-ewma","subset":25}"#;
    ensure!(fixture.text(&key).await? == value);
    fixture.delete(&key).await?;
    ensure!(*next(&mut watcher).await?.settings == ServiceSettings::default());
    Ok(())
}

async fn services_are_listed(fixture: &Fixture) -> Result<()> {
    let _registration = fixture
        .register(1, &[Layout::Native, Layout::Kratos])
        .await?;
    let other = ServiceName::new(&format!("{}-other", fixture.service))?;
    fixture.put(&format!("/services/{other}/1"), "h:1").await?;

    let services = fixture.registry()?.services().await?;
    let keys = |name: &ServiceName| {
        let found = services.iter().find(|info| info.name == *name);
        found.map(|info| info.keys)
    };
    ensure!(
        keys(&fixture.service) == Some(2) && keys(&other) == Some(1),
        "{services:?}"
    );
    Ok(())
}

async fn slots_are_the_lowest_free_numbers(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let mut slots = Vec::new();
    for (number, consumer) in ["a", "b", "c"].into_iter().enumerate() {
        let slot = registry.claim_slot(&fixture.service, consumer);
        let mut held = slot.number();
        let held = held.wait_for(Option::is_some).await?.unwrap_or_default();
        ensure!(usize::try_from(held)? == number);
        slots.push(slot);
    }

    let expected = (0..)
        .zip(["a", "b", "c"])
        .map(|(slot, consumer)| Subscriber {
            slot,
            consumer: consumer.to_owned(),
        });
    ensure!(registry.subscribers(&fixture.service).await? == expected.collect::<Vec<_>>());

    let key = format!(
        "/registry-client/v1/{}/{}/1",
        fixture.namespace(),
        fixture.service
    );
    ensure!(fixture.text(&key).await? == "b");
    Ok(())
}

async fn dropped_slot_is_released(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let first = registry.claim_slot(&fixture.service, "a");
    first.number().wait_for(Option::is_some).await?;
    drop(first);
    wait_until("the slot is free", STEP_TIMEOUT, async || {
        let left = registry.subscribers(&fixture.service).await.ok()?;
        left.is_empty().then_some(())
    })
    .await?;

    let second = registry.claim_slot(&fixture.service, "b");
    ensure!(
        second
            .number()
            .wait_for(Option::is_some)
            .await
            .is_ok_and(|number| *number == Some(0))
    );
    Ok(())
}

async fn lost_slot_is_claimed_again(fixture: &Fixture) -> Result<()> {
    let registry = fixture.registry()?;
    let slot = registry.claim_slot(&fixture.service, "a");
    slot.number().wait_for(Option::is_some).await?;

    let key = format!(
        "/registry-client/v1/{}/{}/0",
        fixture.namespace(),
        fixture.service
    );

    let lease = fixture
        .get(&key)
        .await?
        .map(|kv| kv.lease)
        .unwrap_or_default();
    fixture.kv.lease_revoke(lease).await?;
    wait_until("the slot is claimed again", STEP_TIMEOUT, async || {
        let kv = fixture.get(&key).await.ok()??;
        (kv.lease != lease).then_some(())
    })
    .await?;

    // The lost lease does not affect registrations of the same process.
    let registration = registry
        .register(fixture.instance(1), RegisterOptions::default())
        .await?;
    wait_registered(&registration).await?;
    Ok(())
}
