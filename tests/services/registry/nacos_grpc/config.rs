//! Documents, their pushes, and the archives of Nacos' console.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use catena_config::{ConfigCenter, DocumentName, Format, GrayMatch, GrayRule};
use framework::{NacosClient, Tool, catena_binary, eventually};
use serde_json::json;

use super::{Gateway, document, is_notification, listening};
use crate::fixture::{Case, Fixture, STEP_TIMEOUT, case};

pub(crate) const CASES: &[Case] = &[
    case!(listeners_are_notified_and_listed),
    case!(gray_rules_select_clients_by_their_labels),
];

pub(crate) const COMMAND_CASES: &[Case] = &[case!(archive_moves_documents_to_another_namespace)];

async fn listeners_are_notified_and_listed(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let center = ConfigCenter::new(fixture.kv.clone());
    let name = DocumentName::new(fixture.namespace(), "SHOP", "a.yaml")?;
    let wait_for_versions = async |expected: &[u64]| {
        eventually("the listeners", STEP_TIMEOUT, async || {
            let states = center.document_listeners(&name).await?;
            let versions = states.values().flatten().map(|state| state.version);
            ensure!(versions.eq(expected.iter().copied()), "{states:?}");
            Ok(())
        })
        .await
    };
    let (publisher, mut client) = (gateway.connect().await?, gateway.connect().await?);
    let missing = client.call("ConfigQuery", document(json!({}))).await?;
    ensure!(
        missing["kind"] == "ConfigQueryResponse" && missing["errorCode"] == 300,
        "{missing}"
    );
    let unchanged = client
        .ok("ConfigBatchListen", listening(json!({"tenant": "public"})))
        .await?;
    ensure!(unchanged["changedConfigs"] == json!([]), "{unchanged}");

    let creation = document(json!({"content": "a: 1", "casMd5": "0"}));
    publisher.ok("ConfigPublish", creation.clone()).await?;
    let conflict = publisher.call("ConfigPublish", creation).await?;
    ensure!(
        conflict["kind"] == "ConfigPublishResponse" && conflict["errorCode"] == 412,
        "{conflict}"
    );
    let push = client.push(is_notification).await?;
    ensure!(
        push["tenant"] == "public" && push["dataId"] == "a.yaml",
        "{push}"
    );
    let outdated = client
        .ok("ConfigBatchListen", listening(json!({"tenant": "public"})))
        .await?;
    ensure!(
        outdated["changedConfigs"] == json!([document(json!({"tenant": "public"}))]),
        "{outdated}"
    );
    let read = client.ok("ConfigQuery", document(json!({}))).await?;
    ensure!(
        read["content"] == "a: 1" && read["contentType"] == "yaml",
        "{read}"
    );
    wait_for_versions(&[0]).await?;
    let current = listening(json!({"tenant": "public", "md5": read["md5"]}));
    ensure!(client.ok("ConfigBatchListen", current).await?["changedConfigs"] == json!([]));
    wait_for_versions(&[1]).await?;
    // A publication of another document does not wait for this client.
    ensure!(
        center
            .document_listeners(&name.app().document("b.yaml")?)
            .await?
            .is_empty()
    );

    publisher.ok("ConfigRemove", document(json!({}))).await?;
    client.push(is_notification).await?;
    ensure!(client.call("ConfigQuery", document(json!({}))).await?["errorCode"] == 300);
    drop(client);
    wait_for_versions(&[]).await
}

async fn gray_rules_select_clients_by_their_labels(fixture: &Fixture) -> Result<()> {
    let gateway = Gateway::start(fixture).await?;
    let other = gateway.connect().await?;
    let mut canary = NacosClient::connect(&gateway.grpc, json!({"app_track": "canary"})).await?;
    other
        .ok("ConfigPublish", document(json!({"content": "a: 1"})))
        .await?;
    let read = async |client: &NacosClient| client.ok("ConfigQuery", document(json!({}))).await;
    let md5 = read(&canary).await?["md5"].take();
    canary
        .ok("ConfigBatchListen", listening(json!({"md5": md5})))
        .await?;

    let rule = GrayRule {
        priority: 0,
        matches: GrayMatch {
            labels: BTreeMap::from([("track".to_owned(), "canary".to_owned())]),
            ..GrayMatch::default()
        },
        format: None,
        content: "a: 2".to_owned(),
    };
    let name = DocumentName::new(fixture.namespace(), "SHOP", "a.yaml")?;
    ConfigCenter::new(fixture.kv.clone())
        .set_gray_rule(&name, "first", &rule)
        .await?;
    canary.push(is_notification).await?;
    ensure!(read(&canary).await?["content"] == "a: 2" && read(&other).await?["content"] == "a: 1");

    let beta = json!({"content": "a: 3", "additionMap": {"betaIps": "127.0.0.1", "tag": ""}});
    other.ok("ConfigPublish", document(beta)).await?;
    ensure!(read(&canary).await?["content"] == "a: 3");
    Ok(())
}

async fn archive_moves_documents_to_another_namespace(fixture: &Fixture) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let (from, to) = (fixture.namespace(), format!("{}-Copy", fixture.namespace()));
    let ctl = |namespace: &str, line: &str, input: &str| {
        let line = line.replace("FILE", &dir.path().join("a.zip").to_string_lossy());
        let line = format!(
            "ctl --endpoints {} --namespace {namespace} config {line}",
            fixture.endpoint
        );
        Tool::new(catena_binary()).run_with_input(&Vec::from_iter(line.split(' ')), input)
    };
    ctl(from, "put default_group rates - --format yaml", "a: 1")?.ok()?;
    ctl(from, "put SHOP b.json -", "{}")?.ok()?;
    ctl(from, "put _shared c.json -", "{}")?.ok()?;
    ctl(from, "put nacos.gateway d.json -", "[]")?.ok()?;
    ensure!(ctl(from, "export FILE", "")?.ok()?.contains("3 exported"));

    ctl(&to, "put SHOP b.json -", r#"{"b": 1}"#)?.ok()?;
    ensure!(ctl(&to, "import FILE", "")?.err()?.contains("SHOP/b.json"));
    for (existing, expected) in [
        ("skip", "2 published, 0 unchanged, 1 skipped"),
        ("overwrite", "1 published, 2 unchanged, 0 skipped"),
    ] {
        let printed = ctl(&to, &format!("import FILE --existing {existing}"), "")?.ok()?;
        ensure!(printed.contains(expected), "{printed}");
    }
    ensure!(ctl(&to, "get nacos.gateway d.json", "")?.ok()?.trim() == "[]");
    let name = DocumentName::new(&to, "default_group", "rates")?;
    let copy = ConfigCenter::new(fixture.kv.clone())
        .get(&name)
        .await?
        .revision;
    ensure!(copy.content == "a: 1" && copy.meta.format == Format::Yaml);
    Ok(())
}
