//! The configuration of running processes when the store restarts, is restored from an older
//! backup, or loses its data.

use anyhow::{Result, ensure};
use catena_config::{ConfigCenter, ExpectedVersion};

use crate::{
    config::{
        center::{Limits, main_document, open, options, rate, wait_for_rate},
        http_api::{Api, events},
    },
    fixture::{DedicatedCase as Case, DedicatedStore, case},
};

pub(crate) const CASES: &[Case] = &[
    case!(configuration_survives_a_store_restart),
    case!(configuration_survives_an_older_backup),
    case!(configuration_survives_a_wiped_store),
    case!(event_streams_notice_an_older_backup),
    case!(event_streams_notice_a_wiped_store),
];

async fn configuration_survives_a_store_restart(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(&fixture)?;
    center.publish(&name, rate(1), ExpectedVersion::Any).await?;
    let config = open(options(fixture.kv.clone(), &fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;
    store.kill()?;
    ensure!(watched.load().rate == 1);
    store.restart().await?;
    center
        .publish(&name, rate(2), ExpectedVersion::Version(1))
        .await?;
    wait_for_rate(&watched, 2).await
}

async fn configuration_survives_an_older_backup(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(&fixture)?;
    center.publish(&name, rate(1), ExpectedVersion::Any).await?;
    store.back_up().await?;

    let config = open(options(fixture.kv.clone(), &fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;

    for n in 2..=5 {
        center.publish(&name, rate(n), ExpectedVersion::Any).await?;
    }

    wait_for_rate(&watched, 5).await?;
    store.restore()?;
    store.restart().await?;
    ensure!(center.get(&name).await?.revision.meta.version == 1);
    ensure!(
        watched.load().rate == 5,
        "an older version replaced a newer one"
    );

    // New publications apply, even though their version numbers are lower.
    center
        .publish(&name, rate(7), ExpectedVersion::Version(1))
        .await?;
    wait_for_rate(&watched, 7).await
}

async fn configuration_survives_a_wiped_store(store: &mut DedicatedStore) -> Result<()> {
    let fixture = store.fixture();
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(&fixture)?;
    center.publish(&name, rate(3), ExpectedVersion::Any).await?;
    let config = open(options(fixture.kv.clone(), &fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;
    store.wipe()?;
    store.restart().await?;
    ensure!(center.get(&name).await.is_err());
    ensure!(watched.load().rate == 3);
    center
        .publish(&name, rate(4), ExpectedVersion::Absent)
        .await?;
    wait_for_rate(&watched, 4).await
}

/// A client that has seen version 5 learns that version 1 is the current one again, and then gets
/// new publications.
async fn event_streams_notice_an_older_backup(store: &mut DedicatedStore) -> Result<()> {
    let api = Api::new(&store.fixture())?;
    api.publish(1).await?;
    store.back_up().await?;

    let response = api.send("GET", "/events", &[], None).await?;
    let mut body = response.into_body();
    events(&mut body, 1).await?;
    for n in 2..=5 {
        api.publish(n).await?;
    }

    let seen = events(&mut body, 4).await?;
    ensure!(seen[3].2["version"] == 5, "{seen:?}");
    store.restore()?;
    store.restart().await?;

    let restored = events(&mut body, 1).await?;
    ensure!(
        restored[0].1 == "documents" && restored[0].2["main.toml"]["version"] == 1,
        "{restored:?}"
    );
    api.publish(7).await?;

    let published = events(&mut body, 1).await?;
    ensure!(published[0].2["version"] == 2, "{published:?}");
    Ok(())
}

async fn event_streams_notice_a_wiped_store(store: &mut DedicatedStore) -> Result<()> {
    let api = Api::new(&store.fixture())?;
    api.publish(1).await?;

    let response = api.send("GET", "/events", &[], None).await?;
    let mut body = response.into_body();
    events(&mut body, 1).await?;
    store.wipe()?;
    store.restart().await?;

    let wiped = events(&mut body, 1).await?;
    ensure!(
        wiped[0].1 == "documents" && wiped[0].2 == serde_json::json!({}),
        "{wiped:?}"
    );
    api.publish(1).await?;

    let published = events(&mut body, 1).await?;
    ensure!(published[0].1 == "published", "{published:?}");
    Ok(())
}
