//! Sealed values in documents: processes with the key decrypt them, and they appear nowhere in
//! plain text.

use std::fs;

use anyhow::{Context, Result, ensure};
use catena_config::{
    Change, Config, ConfigCenter, ConfigOptions, Error, ExpectedVersion, GrayMatch, GrayRule,
    Keyring, ListenerOutcome, SealError, StoreOptions, WatchedValue,
};
use serde_json::json;

use crate::{
    config::center::{Limits, main_document, options, wait_for_listener, wait_for_rate},
    fixture::{Case, Fixture, case},
};

pub(crate) const CASES: &[Case] = &[
    case!(sealed_value_opens_with_its_key),
    case!(document_with_an_unreadable_sealed_value_is_rejected),
    case!(damaged_sealed_value_is_not_published),
];

/// A value that occurs nowhere else, so any occurrence in output is a leak.
const SECRET: u64 = 48_151_623;

fn keys() -> Result<Keyring> {
    Ok(Keyring::parse(&Keyring::generate())?)
}

fn sealed(keys: &Keyring, fixture: &Fixture, rate: u64) -> Result<Change> {
    let envelope = keys.seal(&main_document(fixture)?, "limits.rate", &rate.to_string())?;
    Ok(document(&envelope))
}

fn document(rate: &str) -> Change {
    Change {
        content: format!("[limits]\nrate = '{rate}'\n").into(),
        ..Change::default()
    }
}

async fn open(store: StoreOptions, keys: &Keyring) -> Result<(Config, WatchedValue<Limits>)> {
    let config = Config::open(ConfigOptions {
        store: Some(store),
        keys: keys.clone(),
        ..ConfigOptions::default()
    });
    let config = config.await?;
    let watched = config.watch("limits")?;
    config.confirm();
    Ok((config, watched))
}

async fn sealed_value_opens_with_its_key(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    let keys = keys()?;
    // Publishing needs no key, and schemas are not applied to sealed values.
    let schema =
        br#"{"properties":{"limits":{"properties":{"rate":{"type":"integer","maximum":9}}}}}"#;
    center.set_schema(&name, Some(schema)).await?;
    center
        .publish(
            &name,
            sealed(&keys, fixture, SECRET)?,
            ExpectedVersion::Absent,
        )
        .await?;
    let dir = tempfile::tempdir()?;
    let last_good = dir.path().join("last-good.json");
    let store = StoreOptions {
        last_good: Some(last_good.clone()),
        ..options(fixture.kv.clone(), fixture, "u-1")
    };
    let (config, watched) = open(store.clone(), &keys).await?;
    ensure!(watched.load().rate == SECRET);
    ensure!(config.get::<u64>("limits.rate")? == SECRET);

    // The value in a gray rule, in a promoted document, and after a rollback.
    let gray = GrayRule {
        priority: 0,
        matches: GrayMatch {
            ids: vec!["u-1".to_owned()],
            ..GrayMatch::default()
        },
        format: None,
        content: String::from_utf8(sealed(&keys, fixture, SECRET + 1)?.content.to_vec())?,
    };
    center.set_gray_rule(&name, "first", &gray).await?;
    wait_for_rate(&watched, SECRET + 1).await?;
    center
        .promote(&name, "first", "ops", ExpectedVersion::Any)
        .await?;
    wait_for_listener(
        &center,
        fixture,
        "u-1",
        "main.toml",
        2,
        ListenerOutcome::Applied,
    )
    .await?;
    ensure!(watched.load().rate == SECRET + 1);
    center
        .rollback(&name, 1, "ops", ExpectedVersion::Any)
        .await?;
    wait_for_rate(&watched, SECRET).await?;

    let difference = center.diff(&name, 1, 2).await?;
    let mask = json!(format!(
        "enc:v1:{}:***",
        keys.ids().next().context("an id")?
    ));
    ensure!(
        difference.len() == 1 && difference[0].after.as_ref() == Some(&mask),
        "{difference:?}"
    );
    let explained = config.explain("limits.rate");
    ensure!(explained.len() == 1 && explained[0].value == mask);
    let stored = format!("{:?}", center.get(&name).await?.revision.content);
    config.close().await?;
    let last_good_copy = fs::read_to_string(&last_good)?;
    let listeners = format!("{:?}", center.listeners(name.app()).await?);
    for (location, text) in [
        ("store", stored),
        ("disk", last_good_copy),
        ("listeners", listeners),
    ] {
        ensure!(!text.contains(&SECRET.to_string()), "{location}: {text}");
    }
    // The last good copy can be decrypted again.
    let (_config, watched) = open(store, &keys).await?;
    ensure!(watched.load().rate == SECRET);
    Ok(())
}

async fn document_with_an_unreadable_sealed_value_is_rejected(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    let (own_keys, foreign_keys) = (keys()?, keys()?);
    center
        .publish(&name, document("5"), ExpectedVersion::Absent)
        .await?;

    let store = options(fixture.kv.clone(), fixture, "u-1");
    let (config, watched) = open(store, &own_keys).await?;
    let ids: Vec<String> = [&own_keys, &foreign_keys]
        .iter()
        .flat_map(|keys| keys.ids().map(str::to_owned))
        .collect();
    let [own, other] = &ids[..] else {
        anyhow::bail!("{ids:?}");
    };

    let moved = own_keys.seal(&main_document(fixture)?, "limits.other", "7")?;
    let wrong = [
        (
            sealed(&foreign_keys, fixture, SECRET)?,
            format!("the key \"{other}\", which this process does not have: it has {own}"),
        ),
        (
            document(&moved),
            format!("limits.rate cannot be decrypted with the key \"{own}\""),
        ),
    ];

    for (n, (change, why)) in wrong.into_iter().enumerate() {
        let version = n as u64 + 2;
        center.publish(&name, change, ExpectedVersion::Any).await?;
        wait_for_listener(
            &center,
            fixture,
            "u-1",
            "main.toml",
            version,
            ListenerOutcome::Rejected,
        )
        .await?;

        let listeners = center.listeners(name.app()).await?;
        let error = &listeners["u-1"]["main.toml"].error;
        ensure!(error.contains(&why), "{error}");
        ensure!(watched.load().rate == 5);
    }

    center
        .publish(&name, sealed(&own_keys, fixture, 6)?, ExpectedVersion::Any)
        .await?;
    wait_for_rate(&watched, 6).await?;

    // A process that starts without the key fails, and does not start with another value.
    let store = options(fixture.kv.clone(), fixture, "u-2");
    let error = open(store, &Keyring::default()).await.err();
    let error = error.context("opening succeeded without the key")?;
    ensure!(format!("{error:#}").contains("it has none"), "{error:#}");
    config.close().await?;
    Ok(())
}

async fn damaged_sealed_value_is_not_published(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    let envelope = keys()?.seal(&name, "limits.rate", "5")?;
    for (text, expected) in [
        (&envelope[..envelope.len() - 5], SealError::Damaged),
        ("enc:v1:", SealError::Damaged),
        ("enc:v2:a:AAAA", SealError::OtherForm),
    ] {
        let refused = center
            .publish(&name, document(text), ExpectedVersion::Any)
            .await;
        let Err(Error::Sealed { path, fault }) = refused else {
            anyhow::bail!("{text}: {refused:?}");
        };
        ensure!(path == "limits.rate" && fault == expected, "{fault:?}");
    }
    ensure!(matches!(center.get(&name).await, Err(Error::Absent { .. })));
    Ok(())
}
