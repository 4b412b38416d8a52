//! Invalid documents: a centre with a parser refuses them, and they change nothing for a process
//! that starts later.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Context, Result, ensure};
use catena_config::{
    Change, Config, ConfigCenter, ConfigOptions, DocumentName, ExpectedVersion, GrayMatch,
    GrayRule, Keyring, Outcome, Parser, Reader, WatchedValue,
};
use framework::Target;
use serde_json::json;
use tokio::{
    process::Command,
    time::{sleep, timeout},
};

use super::center::options;
use crate::fixture::{Case, Fixture, STEP_TIMEOUT, SwitchableKv, case};

pub(crate) const CASES: &[Case] = &[
    case!(later_process_uses_the_last_valid_version_of_each_document),
    case!(documents_that_are_only_valid_together_are_kept),
    case!(invalid_gray_document_gives_way_to_the_published_one),
    case!(process_that_connects_late_uses_the_last_valid_version),
    case!(document_without_its_key_does_not_count_as_absent),
    case!(parser_decides_every_way_of_publishing),
    case!(faults_of_other_documents_do_not_block_a_publication),
    case!(check_sees_the_other_documents_despite_a_compaction),
    case!(values_that_only_the_service_knows_are_not_refused),
    case!(warning_is_reported_with_its_document),
    case!(ctl_reports_the_verdict_of_the_instances),
];

/// Cases that read earlier revisions, and therefore need a store that no other case compacts.
pub(crate) const REVISION_CASES: &[Case] = &[case!(
    versions_of_other_programs_are_found_until_a_compaction
)];

type Limits = BTreeMap<String, u64>;

/// Reads the table `limits`, and warns about other keys.
fn parse(reader: &Reader<'_>) -> catena_config::Result<Limits> {
    for key in reader.own_keys().iter().filter(|key| *key != "limits") {
        reader.warn(key, "unknown key");
    }
    let limits: Limits = reader.get("limits")?;
    assert!(!limits.contains_key("panic"), "a fault of the parser");
    match limits.contains_key("min") == limits.contains_key("max") {
        true => Ok(limits),
        false => Err(reader.invalid("limits", "needs both min and max")),
    }
}

fn plain_center(fixture: &Fixture) -> ConfigCenter {
    ConfigCenter::new(fixture.kv.clone())
}

fn checking_center(fixture: &Fixture) -> ConfigCenter {
    with_parser(plain_center(fixture))
}

fn with_parser(center: ConfigCenter) -> ConfigCenter {
    let parser: Parser<()> = Arc::new(|reader| parse(reader).map(drop));
    center.with_parser("user", json!({"limits": {}}), parser)
}

/// A name from `{application}/{document}`, or from a document of `user`.
fn name(fixture: &Fixture, name: &str) -> Result<DocumentName> {
    let (app, doc) = name.split_once('/').unwrap_or(("user", name));
    Ok(DocumentName::new(fixture.namespace(), app, doc)?)
}

async fn publish(center: &ConfigCenter, fixture: &Fixture, doc: &str, text: &str) -> Result<()> {
    let change = Change {
        content: text.to_owned().into(),
        ..Change::default()
    };
    let name = name(fixture, doc)?;
    center.publish(&name, change, ExpectedVersion::Any).await?;
    Ok(())
}

/// Publishes documents without a parser.
async fn store(fixture: &Fixture, documents: &[(&str, &str)]) -> Result<()> {
    for (doc, text) in documents {
        publish(&plain_center(fixture), fixture, doc, text).await?;
    }
    Ok(())
}

fn gray(content: &str) -> GrayRule {
    GrayRule {
        priority: 0,
        matches: GrayMatch {
            ids: vec!["u-1".to_owned()],
            ..GrayMatch::default()
        },
        format: None,
        content: content.to_owned(),
    }
}

/// Starts a process without a last good configuration.
async fn start(fixture: &Fixture) -> Result<(Config, WatchedValue<Limits>)> {
    let store = options(fixture.kv.clone(), fixture, "u-1").with_optional_store();
    let options = ConfigOptions {
        defaults: json!({"limits": {}}),
        store: Some(store),
        ..ConfigOptions::default()
    };
    let config = Config::open(options).await?;
    let limits = config.watch_with(Arc::new(parse))?;
    config.confirm();
    Ok((config, limits))
}

async fn wait_until(config: &Config, is_reached: impl Fn() -> bool) -> Result<()> {
    let mut status = config.status();
    timeout(STEP_TIMEOUT, status.wait_for(|_| is_reached())).await??;
    Ok(())
}

fn expect(limits: &WatchedValue<Limits>, expected: &serde_json::Value) -> Result<()> {
    let found = json!(*limits.load());
    ensure!(found == *expected, "{found} is not {expected}");
    Ok(())
}

fn expect_refusal<T>(result: Result<T, impl ToString>, reason: &str) -> Result<()> {
    let error = result
        .err()
        .with_context(|| format!("accepted: {reason}"))?;
    let error = error.to_string();
    ensure!(error.contains(reason), "{error:?} lacks {reason:?}");
    Ok(())
}

async fn later_process_uses_the_last_valid_version_of_each_document(f: &Fixture) -> Result<()> {
    store(f, &[("deleted.yaml", "limits: {deleted: 1}")]).await?;
    let (center, deleted) = (plain_center(f), name(f, "deleted.yaml")?);
    center.delete(&deleted, ExpectedVersion::Any).await?;

    let documents = [
        ("a.yaml", "limits: {a: 1}"),
        ("never.yaml", "limits: {never: soon}"),
        ("_shared/b.yaml", "limits: {b: 1}"),
        ("a.yaml", "limits: {a: 2}"),
        ("list.yaml", "limits: {list: 1}"),
        ("list.yaml", "- limits: {list: 2}"),
        ("_shared/b.yaml", "limits: {b: '${nowhere}'}"),
        ("deleted.yaml", "limits: {panic: 1}"),
        ("c.yaml", "limits: {c: 1}"),
    ];

    store(f, &documents).await?;
    store(f, &[("a.yaml", "limits: {a: soon}"); 40]).await?;
    f.compact().await?;

    let (config, limits) = start(f).await?;
    expect(&limits, &json!({"a": 2, "b": 1, "c": 1, "list": 1}))?;
    ensure!(config.problem().is_none());

    let report = config.status().borrow().report.clone();
    let states = report.values();
    let rejected = states.filter(|state| matches!(state.outcome, Outcome::Rejected(_)));
    ensure!(rejected.count() == 5, "{report:?}");
    Ok(())
}

async fn documents_that_are_only_valid_together_are_kept(fixture: &Fixture) -> Result<()> {
    let documents = [
        ("min.yaml", "limits: {min: 1}"),
        ("max.yaml", "limits: {max: 2}"),
        ("min.yaml", "limits: {min: low}"),
        ("max.yaml", "limits: {max: high}"),
    ];
    store(fixture, &documents).await?;
    expect(&start(fixture).await?.1, &json!({"min": 1, "max": 2}))
}

async fn invalid_gray_document_gives_way_to_the_published_one(fixture: &Fixture) -> Result<()> {
    store(fixture, &[("a.yaml", "limits: {a: 1}")]).await?;
    let (name, rule) = (name(fixture, "a.yaml")?, gray("limits: {a: soon}"));
    let center = plain_center(fixture);
    center.set_gray_rule(&name, "canary", &rule).await?;
    let (config, limits) = start(fixture).await?;
    expect(&limits, &json!({"a": 1}))?;
    store(fixture, &[("a.yaml", "limits: {a: 2}")]).await?;
    wait_until(&config, || limits.load()["a"] == 2).await
}

async fn versions_of_other_programs_are_found_until_a_compaction(fixture: &Fixture) -> Result<()> {
    store(fixture, &[("b.yaml", "limits: {b: 1}")]).await?;
    store(fixture, &[("a.yaml", "limits: {a: 1}")]).await?;
    let key = format!("/config/v1/{}/user/a.yaml", fixture.namespace());
    fixture.put(&key, "limits: {a: 2}").await?;
    fixture.put(&key, "limits: {a: [").await?;
    let (config, limits) = start(fixture).await?;
    expect(&limits, &json!({"a": 2, "b": 1}))?;
    ensure!(config.problem().is_none());

    fixture.compact().await?;
    let (config, limits) = start(fixture).await?;
    let problem = config.problem().context("a lost version is no problem")?;
    ensure!(problem.contains("user/a.yaml"), "{problem}");
    store(fixture, &[("a.yaml", "limits: {a: soon}")]).await?;
    store(fixture, &[("b.yaml", "limits: {b: 2}")]).await?;
    wait_until(&config, || limits.load()["b"] == 2).await?;
    ensure!(config.problem().is_some());
    store(fixture, &[("a.yaml", "limits: {a: 3}")]).await?;
    wait_until(&config, || config.problem().is_none()).await?;
    expect(&limits, &json!({"a": 3, "b": 2}))
}

async fn process_that_connects_late_uses_the_last_valid_version(fixture: &Fixture) -> Result<()> {
    let documents = [
        ("a.yaml", "limits: {a: 1}"),
        ("a.yaml", "limits: {a: soon}"),
        ("b.yaml", "limits: {b: 1}"),
    ];
    store(fixture, &documents).await?;

    let switch = SwitchableKv::new(fixture.kv.clone());
    switch.disconnect();

    let store = options(switch.clone(), fixture, "u-1")
        .with_cold_start_timeout(std::time::Duration::ZERO)
        .with_optional_store();
    let options = ConfigOptions {
        store: Some(store),
        ..ConfigOptions::default()
    };
    let config = Config::open(options).await?;
    let limits = config.watch::<Limits>("limits")?;

    config.confirm();
    ensure!(config.problem().is_some());
    switch.connect(fixture.kv.clone());
    wait_until(&config, || config.problem().is_none()).await?;
    expect(&limits, &json!({"a": 1, "b": 1}))
}

async fn document_without_its_key_does_not_count_as_absent(fixture: &Fixture) -> Result<()> {
    let keys = Keyring::parse(&Keyring::generate())?;
    let sealed = keys.seal(&name(fixture, "a.yaml")?, "limits.a", "7")?;
    store(
        fixture,
        &[("a.yaml", &format!("limits: {{a: '{sealed}'}}"))],
    )
    .await?;
    let problem = start(fixture).await?.0.problem().unwrap_or_default();
    ensure!(problem.contains("does not have"), "{problem}");
    Ok(())
}

async fn parser_decides_every_way_of_publishing(fixture: &Fixture) -> Result<()> {
    let center = checking_center(fixture);
    let (invalid, reason) = ("limits: {a: soon}", "limits.a: expected a whole number");
    for (doc, text, reason) in [
        ("a.yaml", invalid, reason),
        ("user@prod/a.yaml", invalid, reason),
        ("_shared/a.yaml", invalid, reason),
        (
            "a.yaml",
            "limits: {min: 1}",
            "limits: needs both min and max",
        ),
        ("a.yaml", "Limits: {a: 1}", "Limits: unknown key"),
        ("a.yaml", "- limits: {a: 1}", "a list"),
        ("a.yaml", "limits: {panic: 1}", "panic"),
        ("a", "limits: {a: 1}", "plain text"),
        ("_shared/a", "[limits]\na = 1", "plain text"),
    ] {
        expect_refusal(publish(&center, fixture, doc, text).await, reason)?;
    }

    for (doc, text) in [
        ("order/a.yaml", invalid),
        ("_shared/other.yaml", "other: 1"),
        ("_shared/list.yaml", "- 1"),
        ("banner.txt", "note: closed today"),
    ] {
        publish(&center, fixture, doc, text).await?;
    }

    store(fixture, &[("a.yaml", invalid)]).await?;
    publish(&center, fixture, "a.yaml", "limits: {a: 1}").await?;
    let (name, any) = (name(fixture, "a.yaml")?, ExpectedVersion::Any);
    expect_refusal(center.rollback(&name, 1, "", any).await, reason)?;

    let rule = gray(invalid);
    expect_refusal(center.set_gray_rule(&name, "r", &rule).await, reason)?;
    let forced = center.clone().without_parsers();
    forced.set_gray_rule(&name, "r", &rule).await?;
    expect_refusal(center.promote(&name, "r", "", any).await, reason)
}

async fn faults_of_other_documents_do_not_block_a_publication(fixture: &Fixture) -> Result<()> {
    let documents = [("a.yaml", "limits: {a: soon}"), ("z.yaml", "policies: 1")];
    store(fixture, &documents).await?;
    let center = checking_center(fixture);
    publish(&center, fixture, "b.yaml", "limits: {b: 1}").await?;
    let published = publish(&center, fixture, "b.yaml", "limits: {b: soon}").await;
    expect_refusal(published, "limits.b")
}

async fn check_sees_the_other_documents_despite_a_compaction(fixture: &Fixture) -> Result<()> {
    store(fixture, &[("a.yaml", "limits: {min: 1, max: 2}")]).await?;
    let switch = SwitchableKv::new(fixture.kv.clone());
    let center = with_parser(ConfigCenter::new(switch.clone()));
    switch.compact_next_listing();
    // Without `a.yaml`, this document lacks `min`.
    publish(&center, fixture, "b.yaml", "limits: {max: 3}").await
}

async fn values_that_only_the_service_knows_are_not_refused(fixture: &Fixture) -> Result<()> {
    let keys = Keyring::parse(&Keyring::generate())?;
    let sealed = keys.seal(&name(fixture, "a.yaml")?, "limits.b", "7")?;
    let center = checking_center(fixture);
    let text = format!("limits: {{b: '{sealed}', c: '${{rate}}'}}");
    publish(&center, fixture, "a.yaml", &text).await?;
    let published = publish(&center, fixture, "b.yaml", "limits: {a: soon}").await;
    expect_refusal(published, "limits.a")?;
    let published = publish(&center, fixture, "b.yaml", "limits: {z: soon}").await;
    expect_refusal(published, "limits.z")
}

async fn warning_is_reported_with_its_document(fixture: &Fixture) -> Result<()> {
    let documents = [
        ("a.yaml", "{limits: {a: 1}, policies: 1}"),
        ("b.yaml", "limits: {b: 1}"),
    ];
    store(fixture, &documents).await?;

    let (config, limits) = start(fixture).await?;
    expect(&limits, &json!({"a": 1, "b": 1}))?;
    ensure!(config.warnings() == ["user/a.yaml: policies: unknown key"]);

    let (center, name) = (plain_center(fixture), name(fixture, "a.yaml")?);
    let reported = async {
        loop {
            let mut states = center.document_listeners(&name).await?;
            let state = states.remove("u-1").flatten();
            if state.is_some_and(|state| state.error == "warning: policies: unknown key") {
                return anyhow::Ok(());
            }
            sleep(STEP_TIMEOUT / 200).await;
        }
    };

    timeout(STEP_TIMEOUT, reported).await??;
    store(fixture, &[("a.yaml", "limits: {a: 1}")]).await?;
    wait_until(&config, || config.warnings().is_empty()).await
}

/// Runs `catena ctl config`. Returns whether it has succeeded, and both of its outputs.
async fn ctl(fixture: &Fixture, args: &[&str]) -> Result<(bool, String)> {
    let output = Command::new(Target::Catena.program()?)
        .args(["ctl", "--endpoints", &fixture.endpoint])
        .args(["--namespace", fixture.namespace(), "config"])
        .args(args)
        .output()
        .await?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    Ok((output.status.success(), text))
}

async fn ctl_reports_the_verdict_of_the_instances(fixture: &Fixture) -> Result<()> {
    let (config, _limits) = start(fixture).await?;
    let (center, document) = (plain_center(fixture), name(fixture, "a.yaml")?);
    let listed = async {
        while center.document_listeners(&document).await?.is_empty() {
            sleep(STEP_TIMEOUT / 200).await;
        }
        anyhow::Ok(())
    };
    timeout(STEP_TIMEOUT, listed).await??;

    let file = tempfile::NamedTempFile::new()?;
    let path = file.path().to_str().context("the path is not UTF-8")?;
    for (app, text, succeeds, verdict) in [
        ("user", "limits: {a: 1}", true, "u-1: applied\n"),
        ("user", "other: 1", true, "u-1: applied: warning: other"),
        (
            "user",
            "limits: {\"\\e\": b}",
            false,
            "u-1: rejected: limits.\\u{1b}",
        ),
        ("_shared", "limits: {a: b}", false, "user/u-1: rejected"),
    ] {
        std::fs::write(path, text)?;
        let put = ["put", app, "a.yaml", path, "--force", "--comment=\u{1b}[2J"];
        let (has_succeeded, output) = ctl(fixture, &put).await?;
        ensure!(has_succeeded == succeeds, "{text}: {output}");
        ensure!(
            output.contains("is published") && output.contains(verdict),
            "{output}"
        );
    }

    let (_, history) = ctl(fixture, &["history", "user", "a.yaml"]).await?;
    ensure!(history.contains("\\u{1b}[2J") && !history.contains('\u{1b}'));
    Ok(config.close().await?)
}
