//! Two registrations with the same instance id.

use anyhow::{Context, Result, ensure};
use catena_client::{pb::PutRequest, request};
use catena_registry::{
    Error, Layout, OnConflict, RegisterOptions, Registrar, Registration, RegistrationState, Status,
};

use crate::fixture::{Case, Fixture, HISTORY_LOCK, case, wait_for_state, wait_registered};

pub(crate) const CASES: &[Case] = &[
    case!(second_registration_waits_for_the_first),
    case!(second_registration_fails_with_on_conflict_fail),
    case!(second_registration_replaces_the_first_on_takeover),
    case!(replaced_registration_returns_when_the_other_ends),
    case!(two_registrations_with_takeover_settle),
    case!(own_epoch_is_no_conflict),
    case!(restarted_process_waits_for_its_old_lease),
    case!(foreign_key_in_another_layout_is_a_conflict),
    case!(equal_value_in_another_layout_is_adopted),
    case!(waiting_registration_can_be_deregistered),
    case!(waiting_registration_writes_its_latest_state),
    case!(unreadable_value_is_a_conflict),
];

fn with(on_conflict: OnConflict) -> RegisterOptions {
    RegisterOptions {
        on_conflict,
        ..RegisterOptions::default()
    }
}

fn is_conflict(state: &RegistrationState) -> bool {
    matches!(state, RegistrationState::Conflict { .. })
}

/// Registers instance 1 with a new registry, as another process would.
async fn register(fixture: &Fixture, on_conflict: OnConflict) -> Result<Registration> {
    let registry = fixture.registry()?;
    Ok(registry
        .register(fixture.instance(1), with(on_conflict))
        .await?)
}

/// The epoch in the value of the native key.
async fn epoch(fixture: &Fixture) -> Result<String> {
    let value: serde_json::Value =
        serde_json::from_str(&fixture.text(&fixture.native_key(1)).await?)?;
    Ok(value["epoch"].as_str().context("an epoch")?.to_owned())
}

async fn second_registration_waits_for_the_first(fixture: &Fixture) -> Result<()> {
    let first = fixture.register(1, &[Layout::Native]).await?;
    let second = register(fixture, OnConflict::Wait).await?;
    let state = wait_for_state(&second, "in conflict", is_conflict).await?;
    let RegistrationState::Conflict {
        key, holder_epoch, ..
    } = state
    else {
        anyhow::bail!("{state:?}");
    };
    ensure!(holder_epoch == Some(first.instance().epoch) && key == fixture.native_key(1));
    ensure!(epoch(fixture).await? == first.instance().epoch.to_string());

    first.deregister().await?;
    wait_registered(&second).await?;
    ensure!(epoch(fixture).await? == second.instance().epoch.to_string());
    Ok(())
}

async fn second_registration_fails_with_on_conflict_fail(fixture: &Fixture) -> Result<()> {
    let first = fixture.register(1, &[Layout::Native]).await?;
    let error = register(fixture, OnConflict::Fail)
        .await
        .err()
        .context("an error")?;
    let error: Error = error.downcast()?;

    let holder = Some(first.instance().epoch);
    ensure!(
        matches!(&error, Error::Conflict { holder_epoch, .. } if *holder_epoch == holder),
        "{error}"
    );
    ensure!(error.reason() == "REGISTRATION_CONFLICT");

    // The lease that the failed registration was granted is not left attached to the key.
    let (lease, _) = wait_registered(&first).await?;
    let kv = fixture
        .get(&fixture.native_key(1))
        .await?
        .context("the key exists")?;
    ensure!(kv.lease == lease);
    Ok(())
}

async fn second_registration_replaces_the_first_on_takeover(fixture: &Fixture) -> Result<()> {
    let _first = fixture.register(1, &[Layout::Native]).await?;
    let second = register(fixture, OnConflict::Takeover).await?;
    wait_registered(&second).await?;
    ensure!(epoch(fixture).await? == second.instance().epoch.to_string());
    Ok(())
}

async fn replaced_registration_returns_when_the_other_ends(fixture: &Fixture) -> Result<()> {
    let first = fixture.register(1, &[Layout::Native]).await?;
    let second = register(fixture, OnConflict::Takeover).await?;
    wait_for_state(&first, "in conflict", is_conflict).await?;
    wait_registered(&second).await?;
    second.deregister().await?;
    wait_registered(&first).await?;
    ensure!(epoch(fixture).await? == first.instance().epoch.to_string());
    Ok(())
}

async fn two_registrations_with_takeover_settle(fixture: &Fixture) -> Result<()> {
    // A registration whose watch is compacted checks its keys, and reports a later revision.
    let _history = HISTORY_LOCK.read().await;
    let first = register(fixture, OnConflict::Takeover).await?;
    wait_registered(&first).await?;
    let second = register(fixture, OnConflict::Takeover).await?;
    wait_for_state(&first, "in conflict", is_conflict).await?;
    let before = wait_registered(&second).await?;
    // Twice the interval at which a waiting registration checks the key.
    tokio::time::sleep(std::time::Duration::from_secs(2)).await;
    ensure!(wait_registered(&second).await? == before);
    ensure!(is_conflict(&first.state().borrow()));
    Ok(())
}

async fn own_epoch_is_no_conflict(fixture: &Fixture) -> Result<()> {
    // The response to an earlier attempt was lost: its key exists, with a lease that no process
    // knows.
    let first = fixture.register(1, &[Layout::Native]).await?;
    let (lease, _) = wait_registered(&first).await?;
    let again = fixture
        .registry()?
        .register(first.instance(), with(OnConflict::Fail))
        .await?;
    let (now, _) = wait_registered(&again).await?;

    let kv = fixture
        .get(&fixture.native_key(1))
        .await?
        .context("the key exists")?;
    ensure!(kv.value == Layout::Native.value(&first.instance()));
    ensure!(now != lease);
    Ok(())
}

async fn restarted_process_waits_for_its_old_lease(fixture: &Fixture) -> Result<()> {
    // A killed process leaves a key with another epoch and a lease that is no longer renewed.
    let granted = fixture.kv.lease_grant(request::grant(2)).await?;
    let mut former = fixture.instance(1);
    former.epoch = catena_registry::Ulid::generate();

    let put = request::put(fixture.native_key(1), Layout::Native.value(&former));
    let put = PutRequest {
        lease: granted.id,
        ..put
    };
    fixture.kv.put(put).await?;

    let now = register(fixture, OnConflict::Wait).await?;
    wait_for_state(&now, "in conflict", is_conflict).await?;
    wait_registered(&now).await?;
    ensure!(epoch(fixture).await? == now.instance().epoch.to_string());
    Ok(())
}

async fn foreign_key_in_another_layout_is_a_conflict(fixture: &Fixture) -> Result<()> {
    let mut other = fixture.instance(2);
    other.id = "1".to_owned();
    let key = fixture.key(Layout::Kratos, 1, 0);
    fixture.put(&key, &Layout::Kratos.value(&other)).await?;

    let options = RegisterOptions {
        layouts: vec![Layout::Native, Layout::Kratos],
        ..RegisterOptions::default()
    };
    let waiting = fixture
        .registry()?
        .register(fixture.instance(1), options)
        .await?;
    let state = wait_for_state(&waiting, "in conflict", is_conflict).await?;
    ensure!(
        matches!(state, RegistrationState::Conflict { key: held, holder_epoch: None, .. } if held == key)
    );
    ensure!(fixture.get(&fixture.native_key(1)).await?.is_none());

    fixture.delete(&key).await?;
    wait_registered(&waiting).await?;
    Ok(())
}

async fn equal_value_in_another_layout_is_adopted(fixture: &Fixture) -> Result<()> {
    // The value has this instance's own address, so it is from an earlier run.
    let key = fixture.key(Layout::Plain, 1, 0);
    fixture
        .put(&key, &Layout::Plain.value(&fixture.instance(1)))
        .await?;
    let registration = fixture.register(1, &[Layout::Plain]).await?;
    let (lease, _) = wait_registered(&registration).await?;
    ensure!(fixture.get(&key).await?.context("the key exists")?.lease == lease);
    Ok(())
}

async fn waiting_registration_can_be_deregistered(fixture: &Fixture) -> Result<()> {
    let first = fixture.register(1, &[Layout::Native]).await?;
    let second = register(fixture, OnConflict::Wait).await?;
    wait_for_state(&second, "in conflict", is_conflict).await?;
    second.deregister().await?;
    ensure!(epoch(fixture).await? == first.instance().epoch.to_string());
    Ok(())
}

async fn waiting_registration_writes_its_latest_state(fixture: &Fixture) -> Result<()> {
    let first = fixture.register(1, &[Layout::Native]).await?;
    let second = register(fixture, OnConflict::Wait).await?;
    wait_for_state(&second, "in conflict", is_conflict).await?;
    second
        .update(|instance| instance.status = Status::Starting)
        .await?;
    first.deregister().await?;

    wait_registered(&second).await?;
    ensure!(
        fixture
            .text(&fixture.native_key(1))
            .await?
            .contains("\"status\":\"starting\"")
    );
    Ok(())
}

async fn unreadable_value_is_a_conflict(fixture: &Fixture) -> Result<()> {
    fixture.put(&fixture.native_key(1), "nonsense").await?;
    let waiting = register(fixture, OnConflict::Wait).await?;
    wait_for_state(&waiting, "in conflict", is_conflict).await?;
    ensure!(fixture.text(&fixture.native_key(1)).await? == "nonsense");
    fixture.delete(&fixture.native_key(1)).await?;
    wait_registered(&waiting).await?;
    Ok(())
}
