//! The configuration centre and processes that watch their configuration.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_client::{Kv, request};
use catena_config::{
    AppName, Change, Config, ConfigCenter, ConfigOptions, DocumentName, Error, ExpectedVersion,
    Format, GrayMatch, GrayRule, ListenerOutcome, StoreOptions, StoreState, WatchedValue,
    center::PUBLISHED_BYTES_MAX,
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::timeout;

use crate::fixture::{Case, Fixture, STEP_TIMEOUT, SwitchableKv, case};

pub(crate) const CASES: &[Case] = &[
    case!(concurrent_publications_of_one_version_have_one_winner),
    case!(unconditional_publications_all_succeed),
    case!(publication_reaches_watchers),
    case!(invalid_document_is_reported_and_not_applied),
    case!(layers_merge_in_order),
    case!(rollback_creates_a_new_version),
    case!(history_is_bounded),
    case!(gray_rule_is_promoted_to_all_instances),
    case!(gray_rule_is_aborted),
    case!(schema_is_enforced_on_publication),
    case!(watch_recovers_after_compaction),
    case!(start_without_the_store_uses_the_last_good_copy),
    case!(last_good_copy_without_documents_is_used),
    case!(first_start_without_the_store_fails_with_the_reason),
    case!(start_without_the_store_can_use_defaults),
    case!(manually_written_document_is_applied),
    case!(deleted_document_no_longer_applies),
    case!(deleted_document_no_longer_applies_to_gray_instances),
    case!(document_size_is_limited),
];

/// The configuration section that the tests watch.
#[derive(Debug, PartialEq, Deserialize)]
pub(crate) struct Limits {
    pub(crate) rate: u64,
}

/// Store options of a process that watches its configuration.
pub(crate) fn options(kv: Arc<dyn Kv>, fixture: &Fixture, instance: &str) -> StoreOptions {
    StoreOptions::new(kv, fixture.namespace(), "user", instance)
}

pub(crate) async fn open(store: StoreOptions) -> Result<Config> {
    let options = ConfigOptions {
        store: Some(store),
        ..ConfigOptions::default()
    };
    Ok(Config::open(options).await?)
}

pub(crate) fn main_document(fixture: &Fixture) -> Result<DocumentName> {
    Ok(DocumentName::new(fixture.namespace(), "user", "main.toml")?)
}

pub(crate) fn rate(rate: u64) -> Change {
    change(&format!("[limits]\nrate = {rate}\n"))
}

fn change(text: &str) -> Change {
    Change {
        content: text.to_owned().into(),
        ..Change::default()
    }
}

/// Waits until the watched rate is `wanted`.
pub(crate) async fn wait_for_rate(watched: &WatchedValue<Limits>, wanted: u64) -> Result<()> {
    let mut watched = watched.clone();
    let found = async {
        while watched.load().rate != wanted {
            watched.changed().await?;
        }
        anyhow::Ok(())
    };
    timeout(STEP_TIMEOUT, found)
        .await
        .with_context(|| format!("rate {wanted} is not applied, but {}", watched.load().rate))?
}

/// Waits until the status fulfils `wanted`.
async fn wait_for_status(
    config: &Config,
    wanted: impl Fn(&catena_config::Status) -> bool,
) -> Result<()> {
    let mut status = config.status();
    let found = status.wait_for(wanted);
    timeout(STEP_TIMEOUT, found)
        .await
        .context("the status did not change as expected")??;
    Ok(())
}

async fn concurrent_publications_of_one_version_have_one_winner(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    ensure!(
        center
            .publish(&name, rate(0), ExpectedVersion::Absent)
            .await?
            .version
            == 1
    );

    let again = center
        .publish(&name, rate(0), ExpectedVersion::Absent)
        .await;
    ensure!(
        matches!(again, Err(Error::Conflict { current: 1, .. })),
        "{again:?}"
    );

    for version in 1..6 {
        let publish = (0..4).map(|n| {
            center.publish(
                &name,
                rate(10 * version + n),
                ExpectedVersion::Version(version),
            )
        });
        let published = join_all(publish).await;
        let won: Vec<_> = published.iter().flatten().collect();
        ensure!(
            won.len() == 1 && won[0].version == version + 1,
            "{published:?}"
        );

        for lost in published
            .iter()
            .filter_map(|published| published.as_ref().err())
        {
            ensure!(matches!(lost, Error::Conflict { .. }), "{lost}");
        }

        let current = center.get(&name).await?.revision;
        ensure!(current.meta == *won[0]);
    }
    Ok(())
}

async fn unconditional_publications_all_succeed(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    let publish = (0..8).map(|n| center.publish(&name, rate(n), ExpectedVersion::Any));
    let mut versions = Vec::new();
    for published in join_all(publish).await {
        versions.push(published?.version);
    }
    versions.sort_unstable();
    ensure!(versions == (1..=8).collect::<Vec<_>>(), "{versions:?}");
    Ok(())
}

async fn publication_reaches_watchers(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center.publish(&name, rate(1), ExpectedVersion::Any).await?;

    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;
    ensure!(watched.load().rate == 1);
    center
        .publish(&name, rate(2), ExpectedVersion::Version(1))
        .await?;
    wait_for_rate(&watched, 2).await?;
    ensure!(config.get::<u64>("limits.rate")? == 2);

    let sources = config.explain("limits.rate");
    ensure!(
        sources.len() == 1 && sources[0].version == 2 && sources[0].document == "user/main.toml"
    );

    wait_for_listener(
        &center,
        fixture,
        "u-1",
        "main.toml",
        2,
        ListenerOutcome::Applied,
    )
    .await?;
    config.close().await?;

    let app = AppName::new(fixture.namespace(), "user")?;
    ensure!(
        center.listeners(&app).await?.is_empty(),
        "the listener's record was not deleted"
    );
    Ok(())
}

pub(crate) async fn wait_for_listener(
    center: &ConfigCenter,
    fixture: &Fixture,
    instance: &str,
    doc: &str,
    version: u64,
    state: ListenerOutcome,
) -> Result<()> {
    let app = AppName::new(fixture.namespace(), "user")?;
    framework::wait_until("the listener's record", STEP_TIMEOUT, async || {
        let listeners = center.listeners(&app).await.ok()?;
        let listener = listeners.get(instance)?.get(doc)?;
        (listener.version == version && listener.state == state).then_some(())
    })
    .await
}

async fn invalid_document_is_reported_and_not_applied(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    let unreadable = center
        .publish(&name, change("rate = ?"), ExpectedVersion::Any)
        .await;
    ensure!(
        matches!(unreadable, Err(Error::Unreadable { line: 1, .. })),
        "{unreadable:?}"
    );

    center
        .publish(&name, rate(1), ExpectedVersion::Absent)
        .await?;

    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;
    let bad = change("[limits]\nrate = 'hunter2'\n");
    center
        .publish(&name, bad, ExpectedVersion::Version(1))
        .await?;

    wait_for_listener(
        &center,
        fixture,
        "u-1",
        "main.toml",
        2,
        ListenerOutcome::Rejected,
    )
    .await?;

    let app = AppName::new(fixture.namespace(), "user")?;
    let listeners = format!("{:?}", center.listeners(&app).await?);
    ensure!(
        listeners.contains("limits.rate") && !listeners.contains("hunter2"),
        "{listeners}"
    );
    ensure!(watched.load().rate == 1);
    ensure!(config.get::<u64>("limits.rate")? == 1);

    // A process that starts now uses the last valid version.
    let fresh = open(options(fixture.kv.clone(), fixture, "u-2")).await?;
    ensure!(fresh.watch::<Limits>("limits")?.load().rate == 1);

    center
        .publish(&name, rate(3), ExpectedVersion::Version(2))
        .await?;
    wait_for_rate(&watched, 3).await?;

    wait_for_listener(
        &center,
        fixture,
        "u-1",
        "main.toml",
        3,
        ListenerOutcome::Applied,
    )
    .await
}

async fn layers_merge_in_order(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let put = async |app: &str, text: &str| {
        let name = DocumentName::new(fixture.namespace(), app, "main.yaml")?;
        center
            .publish(&name, change(text), ExpectedVersion::Any)
            .await?;
        anyhow::Ok(())
    };
    put("user@eu", "c: profile\n").await?;
    put("user", "b: app\nc: app\n").await?;
    put("_shared", "a: shared\nb: shared\nc: shared\n").await?;
    put("user-admin", "a: another's\n").await?;

    let config = Config::open(ConfigOptions {
        defaults: serde_json::json!({"a": "default", "d": "${a}-${b}-${c}"}),
        flags: vec![("e".to_owned(), "${d}!".to_owned())],
        store: Some(StoreOptions {
            profile: Some("eu".to_owned()),
            ..options(fixture.kv.clone(), fixture, "u-1")
        }),
        ..ConfigOptions::default()
    })
    .await?;

    let e = config.watch::<String>("e")?;
    ensure!(*e.load() == "shared-app-profile!", "{}", e.load());

    // A later change of a weaker layer does not override a stronger one.
    put("_shared", "a: late\nb: late\nc: late\n").await?;

    let mut changes = e.clone();
    timeout(STEP_TIMEOUT, changes.changed()).await??;
    ensure!(*e.load() == "late-app-profile!", "{}", e.load());
    Ok(())
}

async fn rollback_creates_a_new_version(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    for n in 1..=3 {
        center.publish(&name, rate(n), ExpectedVersion::Any).await?;
    }

    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;
    let newest = center.get(&name).await?.revision.meta.version;
    let difference = center.diff(&name, 1, newest).await?;
    ensure!(
        difference.len() == 1 && difference[0].path == "limits.rate",
        "{difference:?}"
    );

    let stale = center
        .rollback(&name, 1, "ops", ExpectedVersion::Version(1))
        .await;
    ensure!(matches!(stale, Err(Error::Conflict { .. })), "{stale:?}");

    let meta = center
        .rollback(&name, 1, "ops", ExpectedVersion::Version(newest))
        .await?;
    ensure!(meta.version == newest + 1 && meta.comment == "rollback to 1");
    wait_for_rate(&watched, 1).await?;
    ensure!(center.diff(&name, 1, newest + 1).await?.is_empty());

    let missing = center
        .rollback(&name, 99, "ops", ExpectedVersion::Any)
        .await;
    ensure!(matches!(missing, Err(Error::Absent { .. })), "{missing:?}");
    Ok(())
}

async fn history_is_bounded(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    for n in 0..110 {
        center.publish(&name, rate(n), ExpectedVersion::Any).await?;
    }

    let versions: Vec<_> = center
        .history(&name)
        .await?
        .iter()
        .map(|meta| meta.version)
        .collect();
    ensure!(
        versions == (11..=110).rev().collect::<Vec<_>>(),
        "{versions:?}"
    );

    // The history is stored under keys of its own and is therefore not affected by compaction.
    fixture.compact().await?;
    let old = center.version(&name, 11).await?;
    ensure!(old.content == rate(10).content && old.meta.format == Format::Toml);
    Ok(())
}

fn gray(ids: &[&str], content: &Change) -> GrayRule {
    GrayRule {
        priority: 0,
        matches: GrayMatch {
            ids: ids.iter().map(|id| (*id).to_owned()).collect(),
            ..GrayMatch::default()
        },
        format: None,
        content: String::from_utf8_lossy(&content.content).into_owned(),
    }
}

async fn gray_rule_is_promoted_to_all_instances(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center
        .publish(&name, rate(1), ExpectedVersion::Absent)
        .await?;

    let mut watched = Vec::new();
    let mut configs = Vec::new();
    for instance in ["u-1", "u-2"] {
        let config = open(options(fixture.kv.clone(), fixture, instance)).await?;
        watched.push(config.watch::<Limits>("limits")?);
        configs.push(config);
    }

    center
        .set_gray_rule(&name, "first", &gray(&["u-1"], &rate(2)))
        .await?;
    wait_for_rate(&watched[0], 2).await?;
    ensure!(watched[1].load().rate == 1);

    let refused = center
        .set_gray_rule(&name, "bad", &gray(&["u-1"], &change("?")))
        .await;
    ensure!(
        matches!(refused, Err(Error::Unreadable { .. })),
        "{refused:?}"
    );

    let meta = center
        .promote(&name, "first", "ops", ExpectedVersion::Version(1))
        .await?;
    ensure!(meta.version == 2);

    wait_for_rate(&watched[1], 2).await?;
    ensure!(watched[0].load().rate == 2);
    ensure!(center.gray_rules(&name).await?.is_empty());

    let again = center
        .promote(&name, "first", "ops", ExpectedVersion::Any)
        .await;
    ensure!(matches!(again, Err(Error::Absent { .. })), "{again:?}");
    Ok(())
}

async fn gray_rule_is_aborted(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center
        .publish(&name, rate(1), ExpectedVersion::Absent)
        .await?;
    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;
    center
        .set_gray_rule(&name, "all", &gray(&["u-1"], &rate(2)))
        .await?;
    wait_for_rate(&watched, 2).await?;
    center.remove_gray_rule(&name, "all").await?;
    wait_for_rate(&watched, 1).await
}

async fn schema_is_enforced_on_publication(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    let schema =
        br#"{"properties":{"limits":{"properties":{"rate":{"type":"integer","minimum":1}}}}}"#;
    center.set_schema(&name, Some(schema)).await?;

    let refused = center
        .publish(&name, rate(0), ExpectedVersion::Absent)
        .await;
    let Err(Error::Refused(violations)) = refused else {
        anyhow::bail!("{refused:?}");
    };

    ensure!(violations[0].path == "limits.rate" && violations[0].rule == "minimum");
    ensure!(
        center
            .publish(&name, rate(1), ExpectedVersion::Absent)
            .await?
            .schema
    );

    let stricter = br#"{"required":["server"]}"#;
    ensure!(
        center.set_schema(&name, Some(stricter)).await.is_err(),
        "the schema was accepted although the current document violates it"
    );

    center.set_schema(&name, None).await?;
    center
        .publish(&name, rate(0), ExpectedVersion::Version(1))
        .await?;
    Ok(())
}

async fn watch_recovers_after_compaction(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center.publish(&name, rate(0), ExpectedVersion::Any).await?;

    let switch = SwitchableKv::new(fixture.kv.clone());
    let config = open(options(switch.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;
    let seen = Arc::new(Mutex::new(Vec::new()));
    let all = seen.clone();
    let _subscription =
        watched.on_change(move |limits: &Arc<Limits>| all.lock().push(limits.rate))?;

    switch.disconnect();
    wait_for_status(&config, |status| {
        matches!(status.store, StoreState::Stale(_))
    })
    .await?;
    ensure!(watched.load().rate == 0, "the known configuration was lost");

    for n in 1..=20 {
        center.publish(&name, rate(n), ExpectedVersion::Any).await?;
    }

    fixture.compact().await?;
    switch.connect(fixture.kv.clone());
    wait_for_rate(&watched, 20).await?;
    wait_for_status(&config, |status| status.store == StoreState::Followed).await?;

    let seen = seen.lock().clone();
    ensure!(seen.is_sorted(), "{seen:?}");
    Ok(())
}

async fn start_without_the_store_uses_the_last_good_copy(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center.publish(&name, rate(1), ExpectedVersion::Any).await?;

    let dir = tempfile::tempdir()?;
    let switch = SwitchableKv::new(fixture.kv.clone());
    let store = || StoreOptions {
        last_good: Some(dir.path().join("last-good.json")),
        patience: Duration::from_millis(100),
        ..options(switch.clone(), fixture, "u-1")
    };
    let config = open(store()).await?;
    let watched = config.watch::<Limits>("limits")?;

    config.confirm();
    center.publish(&name, rate(2), ExpectedVersion::Any).await?;
    wait_for_rate(&watched, 2).await?;
    config.close().await?;

    // A later invalid document does not replace the last good copy.
    center
        .publish(
            &name,
            change("[limits]\nrate = 'no'\n"),
            ExpectedVersion::Any,
        )
        .await?;

    let config = open(store()).await?;
    ensure!(
        config.watch::<Limits>("limits")?.load().rate == 2,
        "the last good copy was not used"
    );
    config.close().await?;
    switch.disconnect();

    let config = open(store()).await?;
    let watched = config.watch::<Limits>("limits")?;
    ensure!(watched.load().rate == 2);
    ensure!(matches!(
        config.status().borrow().store,
        StoreState::Stale(_)
    ));

    center.publish(&name, rate(4), ExpectedVersion::Any).await?;
    switch.connect(fixture.kv.clone());
    wait_for_rate(&watched, 4).await
}

async fn last_good_copy_without_documents_is_used(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let dir = tempfile::tempdir()?;
    let own = || ConfigOptions {
        defaults: serde_json::json!({"limits": {"rate": 1}}),
        store: Some(StoreOptions {
            last_good: Some(dir.path().join("last-good.json")),
            ..options(fixture.kv.clone(), fixture, "u-1")
        }),
        ..ConfigOptions::default()
    };

    let config = Config::open(own()).await?;
    ensure!(config.watch::<Limits>("limits")?.load().rate == 1);
    config.confirm();
    config.close().await?;

    // The first document of the application is invalid.
    let bad = change("[limits]\nrate = 'no'\n");
    center
        .publish(&main_document(fixture)?, bad, ExpectedVersion::Absent)
        .await?;

    let config = Config::open(own()).await?;
    ensure!(
        config.watch::<Limits>("limits")?.load().rate == 1,
        "the last good copy was not used"
    );
    Ok(())
}

async fn first_start_without_the_store_fails_with_the_reason(fixture: &Fixture) -> Result<()> {
    let switch = SwitchableKv::new(fixture.kv.clone());
    switch.disconnect();

    let store = StoreOptions {
        cold_patience: Duration::from_millis(200),
        ..options(switch.clone(), fixture, "u-1")
    };
    let error = open(store)
        .await
        .err()
        .context("opening succeeded without a configuration")?;
    ensure!(
        error.to_string().contains("disconnected by the test"),
        "the reason is missing: {error}"
    );
    Ok(())
}

async fn start_without_the_store_can_use_defaults(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    let switch = SwitchableKv::new(fixture.kv.clone());
    switch.disconnect();
    let own = |cold_patience| ConfigOptions {
        defaults: serde_json::json!({"limits": {"rate": 1}}),
        store: Some(StoreOptions {
            cold_patience,
            begins_without: true,
            ..options(switch.clone(), fixture, "u-1")
        }),
        ..ConfigOptions::default()
    };
    let config = Config::open(own(Duration::from_millis(200))).await?;
    let watched = config.watch::<Limits>("limits")?;
    ensure!(watched.load().rate == 1);
    ensure!(matches!(
        config.status().borrow().store,
        StoreState::Stale(_)
    ));
    config.confirm();
    ensure!(config.problem().is_some());
    center.publish(&name, rate(2), ExpectedVersion::Any).await?;
    switch.connect(fixture.kv.clone());
    wait_for_status(&config, |_| config.problem().is_none()).await?;
    ensure!(watched.load().rate == 2);
    config.close().await?;

    // With an invalid document the process starts with the last valid version, and reports the
    // rejection.
    let bad = change("[limits]\nrate = 'no'\n");
    center.publish(&name, bad, ExpectedVersion::Any).await?;
    let config = Config::open(own(STEP_TIMEOUT)).await?;
    let watched = config.watch::<Limits>("limits")?;
    config.confirm();
    ensure!(watched.load().rate == 2);
    wait_for_listener(
        &center,
        fixture,
        "u-1",
        "main.toml",
        2,
        ListenerOutcome::Rejected,
    )
    .await?;
    center.publish(&name, rate(3), ExpectedVersion::Any).await?;
    wait_for_rate(&watched, 3).await
}

async fn manually_written_document_is_applied(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center
        .publish(&name, rate(1), ExpectedVersion::Absent)
        .await?;

    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Limits>("limits")?;
    let key = format!("/config/v1/{}/user/main.toml", fixture.namespace());
    fixture
        .kv
        .put(request::put(key, "[limits]\nrate = 9\n"))
        .await?;
    wait_for_rate(&watched, 9).await?;
    ensure!(center.get(&name).await?.revision.meta.version == 0);

    let conflict = center
        .publish(&name, rate(2), ExpectedVersion::Version(1))
        .await;
    ensure!(
        matches!(conflict, Err(Error::Conflict { current: 0, .. })),
        "{conflict:?}"
    );

    // Version numbers are never reused.
    ensure!(
        center
            .publish(&name, rate(2), ExpectedVersion::Version(0))
            .await?
            .version
            == 2
    );
    wait_for_rate(&watched, 2).await
}

async fn deleted_document_no_longer_applies(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center
        .publish(&name, rate(1), ExpectedVersion::Absent)
        .await?;
    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let watched = config.watch::<Option<u64>>("limits.rate")?;
    ensure!(*watched.load() == Some(1));
    let key = format!("/config/v1/{}/user/main.toml", fixture.namespace());
    fixture.kv.delete_range(request::delete(key)).await?;
    let mut changes = watched.clone();
    timeout(STEP_TIMEOUT, changes.changed()).await??;
    ensure!(watched.load().is_none());
    Ok(())
}

async fn deleted_document_no_longer_applies_to_gray_instances(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    center
        .publish(&name, rate(1), ExpectedVersion::Absent)
        .await?;
    center
        .set_gray_rule(&name, "first", &gray(&["u-1"], &rate(2)))
        .await?;

    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    let mut watched = config.watch::<Option<u64>>("limits.rate")?;
    ensure!(*watched.load() == Some(2));
    center.delete(&name, ExpectedVersion::Any).await?;

    let next = timeout(STEP_TIMEOUT, watched.changed()).await??;
    ensure!(next.is_none(), "the deleted document was applied: {next:?}");
    Ok(())
}

async fn document_size_is_limited(fixture: &Fixture) -> Result<()> {
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = main_document(fixture)?;
    let long = |bytes: usize| Change {
        author: "\u{1}".repeat(4096),
        comment: "\u{1}".repeat(4096),
        ..change(&format!("a = '{}'", "x".repeat(bytes - 6)))
    };
    let larger = long(PUBLISHED_BYTES_MAX + 1);
    let larger = center.publish(&name, larger, ExpectedVersion::Absent).await;
    ensure!(matches!(larger, Err(Error::TooMuch { .. })), "{larger:?}");

    center
        .publish(&name, long(PUBLISHED_BYTES_MAX), ExpectedVersion::Absent)
        .await?;

    let config = open(options(fixture.kv.clone(), fixture, "u-1")).await?;
    ensure!(config.get::<String>("a")?.len() == PUBLISHED_BYTES_MAX - 6);
    Ok(())
}
