//! Key layouts of different registries, written and read in any combination.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use catena_registry::{Discovery, Layout, RegisterOptions, Registrar, RegistrationState, Status};

use crate::fixture::{
    Case, Fixture, case, ids, next, wait_for_change, wait_for_ids, wait_for_state, wait_registered,
};

pub(crate) const CASES: &[Case] = &[
    case!(all_layouts_are_written_at_one_revision_with_one_lease),
    case!(values_match_each_layout_exactly),
    case!(each_layout_is_discovered),
    case!(instance_in_all_layouts_is_listed_once),
    case!(instances_in_different_layouts_are_merged),
    case!(go_zero_key_changes_with_the_lease),
    case!(draining_deletes_the_keys_of_foreign_layouts),
    case!(starting_instance_has_no_keys_in_foreign_layouts),
    case!(kratos_value_is_discovered),
    case!(go_zero_value_is_discovered),
    case!(grpc_naming_value_is_discovered),
    case!(plain_value_is_discovered),
    case!(native_value_is_discovered),
    case!(unreadable_values_are_skipped_and_counted),
];

async fn all_layouts_are_written_at_one_revision_with_one_lease(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &Layout::ALL).await?;
    let (lease, revision) = wait_registered(&registration).await?;
    for layout in Layout::ALL {
        let key = fixture.key(layout, 1, lease);
        let kv = fixture.get(&key).await?.with_context(|| key.clone())?;
        ensure!(
            (kv.lease, kv.mod_revision) == (lease, revision),
            "{key}: {kv:?}"
        );
    }
    Ok(())
}

async fn values_match_each_layout_exactly(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &Layout::ALL).await?;
    let (lease, _) = wait_registered(&registration).await?;
    let name = &fixture.service;
    let expected = [
        (
            format!("/microservices/{name}/1"),
            format!(
                r#"{{"id":"1","name":"{name}","version":"","metadata":null,"endpoints":["grpc://127.1.0.1:50051"]}}"#
            ),
        ),
        (
            format!("{name}/127.1.0.1:50051"),
            r#"{"Op":0,"Addr":"127.1.0.1:50051","Metadata":null}"#.to_owned(),
        ),
        (format!("{name}/{lease}"), "127.1.0.1:50051".to_owned()),
        (format!("/services/{name}/1"), "127.1.0.1:50051".to_owned()),
    ];

    for (key, value) in expected {
        ensure!(fixture.text(&key).await? == value, "{key}");
    }
    Ok(())
}

async fn each_layout_is_discovered(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    for layout in Layout::ALL {
        let registration = fixture.register(1, &[layout]).await?;
        let one = |change: &catena_registry::Change| change.all.len() == 1;
        let change = wait_for_change(&mut watcher, layout.as_str(), one).await?;
        let endpoints = &change.all[0].endpoints;
        ensure!(
            endpoints
                .iter()
                .any(|endpoint| endpoint.to_string() == "grpc://127.1.0.1:50051")
        );
        registration.deregister().await?;
        wait_for_ids(&mut watcher, &[]).await?;
    }
    Ok(())
}

async fn instance_in_all_layouts_is_listed_once(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &Layout::ALL).await?;
    let snapshot = fixture.registry()?.instances(&fixture.service).await?;
    ensure!(snapshot.instances.len() == 1, "{snapshot:?}");
    ensure!(snapshot.instances[0].same_for_callers(&registration.instance()));
    Ok(())
}

async fn instances_in_different_layouts_are_merged(fixture: &Fixture) -> Result<()> {
    let mut registrations = Vec::new();
    for (number, layout) in (1..).zip(Layout::ALL) {
        registrations.push(fixture.register(number, &[layout]).await?);
    }
    registrations.push(
        fixture
            .register(6, &[Layout::Plain, Layout::GoZero])
            .await?,
    );

    let snapshot = fixture.registry()?.instances(&fixture.service).await?;
    let addresses: BTreeSet<_> = snapshot
        .instances
        .iter()
        .map(|instance| instance.endpoints[0].address())
        .collect();

    let expected: BTreeSet<_> = (1..=6)
        .map(|number| format!("127.1.0.{number}:50051"))
        .collect();
    ensure!(
        addresses == expected && snapshot.instances.len() == 6,
        "{snapshot:?}"
    );
    Ok(())
}

async fn go_zero_key_changes_with_the_lease(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &[Layout::GoZero]).await?;
    let (lease, _) = wait_registered(&registration).await?;
    fixture.kv.lease_revoke(lease).await?;

    let state = wait_for_state(
        &registration,
        "on another lease",
        |state| matches!(state, RegistrationState::Registered { lease: now, .. } if *now != lease),
    )
    .await?;
    let RegistrationState::Registered { lease: now, .. } = state else {
        anyhow::bail!("{state:?}");
    };

    ensure!(
        fixture
            .get(&fixture.key(Layout::GoZero, 1, now))
            .await?
            .is_some()
    );
    ensure!(
        fixture
            .get(&fixture.key(Layout::GoZero, 1, lease))
            .await?
            .is_none()
    );
    Ok(())
}

async fn draining_deletes_the_keys_of_foreign_layouts(fixture: &Fixture) -> Result<()> {
    let registration = fixture.register(1, &Layout::ALL).await?;
    let (lease, _) = wait_registered(&registration).await?;
    registration.drain(std::time::Duration::ZERO).await?;
    for layout in Layout::ALL {
        let exists = fixture.get(&fixture.key(layout, 1, lease)).await?.is_some();
        ensure!(exists == (layout == Layout::Native), "{layout:?}");
    }
    let snapshot = fixture.registry()?.instances(&fixture.service).await?;
    ensure!(snapshot.instances.len() == 1);
    ensure!(snapshot.instances[0].status == Status::Draining);
    Ok(())
}

async fn starting_instance_has_no_keys_in_foreign_layouts(fixture: &Fixture) -> Result<()> {
    let mut starting = fixture.instance(1);
    starting.status = Status::Starting;
    let options = RegisterOptions {
        layouts: vec![Layout::Native, Layout::Kratos],
        ..RegisterOptions::default()
    };
    let registration = fixture.registry()?.register(starting, options).await?;
    wait_registered(&registration).await?;

    let kratos = fixture.key(Layout::Kratos, 1, 0);
    ensure!(fixture.get(&fixture.native_key(1)).await?.is_some());
    ensure!(fixture.get(&kratos).await?.is_none());
    registration
        .update(|instance| instance.status = Status::Up)
        .await?;
    ensure!(fixture.get(&kratos).await?.is_some());
    Ok(())
}

async fn kratos_value_is_discovered(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    let name = &fixture.service;
    let value = format!(
        r#"{{"id":"Host-7","name":"{name}","version":"v2","metadata":{{"weight":"30","k":"\u003cv\u003e"}},"endpoints":["http://10.1.1.1:8000?isSecure=false","grpcs://10.1.1.1:9000"]}}"#
    );
    fixture
        .put(&format!("/microservices/{name}/Host-7"), &value)
        .await?;

    let change = wait_for_ids(&mut watcher, &["Host-7"]).await?;
    let instance = &change.all[0];
    ensure!((instance.weight, instance.version.as_str()) == (30, "v2"));
    ensure!(instance.metadata["k"] == "<v>" && instance.metadata.len() == 1);

    let endpoints: Vec<_> = instance.endpoints.iter().map(ToString::to_string).collect();
    ensure!(endpoints == ["http://10.1.1.1:8000", "grpcs://10.1.1.1:9000"]);
    Ok(())
}

async fn go_zero_value_is_discovered(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    let key = format!("{}/7587862094724130561", fixture.service);
    fixture.put(&key, "10.1.1.1:8080").await?;
    let change = wait_for_ids(&mut watcher, &["7587862094724130561"]).await?;
    ensure!(change.all[0].endpoints[0].to_string() == "grpc://10.1.1.1:8080");
    Ok(())
}

async fn grpc_naming_value_is_discovered(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    let key = format!("{}/10.1.1.1:50051", fixture.service);
    fixture
        .put(
            &key,
            r#"{"Op":0,"Addr":"10.1.1.1:50051","Metadata":{"zone":"a"}}"#,
        )
        .await?;
    let change = wait_for_ids(&mut watcher, &["10.1.1.1:50051"]).await?;
    ensure!(change.all[0].metadata["zone"] == "a");
    Ok(())
}

async fn plain_value_is_discovered(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    let key = format!("/services/{}/1", fixture.service);
    fixture.put(&key, "192.168.1.100:8080").await?;
    let change = wait_for_ids(&mut watcher, &["1"]).await?;
    ensure!(change.all[0].endpoints[0].address() == "192.168.1.100:8080");
    Ok(())
}

async fn native_value_is_discovered(fixture: &Fixture) -> Result<()> {
    let mut watcher = fixture.watch().await?;
    let name = &fixture.service;
    let value = format!(r#"{{"v":1,"id":"1","service":"{name}","endpoints":["http://h:1"]}}"#);
    fixture.put(&fixture.native_key(1), &value).await?;
    let change = wait_for_ids(&mut watcher, &["1"]).await?;
    let instance = &change.all[0];
    ensure!(instance.is_callable() && instance.weight == 100 && instance.revision > 0);
    Ok(())
}

async fn unreadable_values_are_skipped_and_counted(fixture: &Fixture) -> Result<()> {
    let name = &fixture.service;
    for key in [
        fixture.native_key(1),
        format!("/microservices/{name}/1"),
        format!("{name}/127.1.0.1:80"),
        // This is ordinary data.
        format!("{name}/1"),
        format!("/services/{name}/1"),
    ] {
        fixture.put(&key, "{nonsense").await?;
    }

    let _registration = fixture.register(2, &[Layout::Native]).await?;
    let registry = fixture.registry()?;
    let snapshot = registry.instances(name).await?;
    ensure!(
        snapshot.skipped == 4 && snapshot.instances.len() == 1,
        "{snapshot:?}"
    );

    let mut metrics = String::new();
    registry.write_metrics(&mut metrics);
    let line = format!("catena_discovery_skipped_values{{service=\"{name}\"}} 4");
    ensure!(metrics.contains(&line), "{metrics}");

    // A value counts as soon as it is readable.
    let mut watcher = registry.watch(name).await?;
    next(&mut watcher).await?;
    fixture
        .put(&format!("/services/{name}/1"), "127.1.0.9:80")
        .await?;

    let change = next(&mut watcher).await?;
    ensure!(ids(&change) == ["1", "2"], "{change:?}");
    Ok(())
}
