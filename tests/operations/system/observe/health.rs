//! Machines and services die: `catena status` says so, and the default alerts reach their receivers.

use std::{fs, sync::Arc};

use anyhow::{Context, Result, ensure};
use axum::{
    Json, Router,
    extract::Path,
    http::StatusCode,
    routing::{delete, get},
};
use framework::{RunningTool, Tool, case, catena_binary, free_port};
use parking_lot::Mutex;
use rustix::process::Signal;
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::spawn_blocking};

use super::alerts::Webhook;
use crate::{Case, fixture::Chain, gateway::items, poll};

pub(crate) const CASES: &[Case] = &[
    case!(secure_cluster_reports_a_dead_member_and_a_lost_quorum),
    case!(lost_service_and_its_silence_outlive_the_collector),
    case!(service_of_another_framework_is_expected_until_it_is_forgotten),
    case!(each_alertmanager_has_our_silences_after_errors_and_restarts),
];

/// The program, started by a shell after `prelude`.
fn catena_after(prelude: &str) -> Tool {
    let shell = Tool::new("/bin/sh".into()).leading_arg("-c");
    let shell = shell.leading_arg(&format!(r#"{prelude} && exec "$0" "$@""#));
    shell.leading_arg(&catena_binary().display().to_string())
}

/// Waits until `catena status` has this exit code, and a check with each `STATE CHECK SUBJECT`. Returns
/// these words for all checks.
pub(crate) async fn wait_for_status(
    catena: &Tool,
    code: i32,
    wanted: &[&str],
) -> Result<Vec<String>> {
    let mut last = None;
    let what = format!("the status has {wanted:?}");
    let found = poll(&what, async || {
        let catena = catena.clone();
        last = spawn_blocking(move || catena.run(&["status", "--json"]))
            .await
            .ok()?
            .ok();

        let output = last.as_ref().filter(|it| it.code == code)?;
        let status: Value = serde_json::from_str(&output.stdout).ok()?;
        let words = |it: &Value| format!("{} {} {}", it["state"], it["check"], it["subject"]);
        let checks = Vec::from_iter(
            items(&status["checks"])
                .iter()
                .map(|it| words(it).replace('"', "")),
        );
        let has = |start: &&str| checks.iter().any(|it| it.starts_with(start));
        wanted.iter().all(has).then_some(checks)
    });

    let found = found.await;
    found.with_context(|| format!("{last:?}"))
}

/// Waits for a notification, and returns the id of its incident.
pub(crate) async fn notified(webhook: &Webhook, status: &str, part: &str) -> Result<u64> {
    let id = async || webhook.about(status, part).pop()?["id"].as_u64();
    poll(&format!("{part:?} is {status}"), id).await
}

/// Waits until a collector has seen the service up.
pub(crate) async fn expected(chain: &Chain, service: &str) -> Result<()> {
    expected_below(chain, "services", service).await
}

async fn expected_below(chain: &Chain, folder: &str, service: &str) -> Result<()> {
    let key = format!("/observe/v1/default/{folder}/{service}");
    let get = format!("etcdctl get {key} --endpoints={}", chain.store.endpoints());
    let is_stored = async || {
        chain
            .catena(&get)
            .await
            .ok()?
            .stdout
            .contains(&key)
            .then_some(())
    };
    poll(&format!("the collector knows {service}"), is_stored).await
}

/// Creates the files of three machines, with free ports and a collector on each.
fn init_cluster(dir: &str) -> Result<()> {
    let hosts = "--hosts=127.0.0.1,127.0.0.2,127.0.0.3";
    Tool::new(catena_binary())
        .run(&["cluster", "init", hosts, "--dir", dir])?
        .ok()?;

    let ports = [2379, 2380].map(|port| (format!(":{port}"), format!("\0{}", free_port())));
    let machines = (1..=3).map(|number| format!("machines/127.0.0.{number}/catena.toml"));
    for file in machines.chain(["admin/env".to_owned()]) {
        let path = format!("{dir}/{file}");
        let text = fs::read_to_string(&path)?;
        let text = ports
            .iter()
            .fold(text, |text, (old, new)| text.replace(old, new));
        fs::write(path, text.replace('\0', ":"))?;
    }
    Ok(())
}

async fn secure_cluster_reports_a_dead_member_and_a_lost_quorum(chain: &Chain) -> Result<()> {
    let (dir, (webhook, url)) = (chain.path("cluster"), Webhook::start().await?);
    init_cluster(&dir)?;
    let start = |number: u8| -> Result<RunningTool> {
        catena_after(&format!("cd {dir}/machines/127.0.0.{number}")).spawn(&[
            "run",
            "catena.toml",
            "collector",
            &format!("--collector-listen=127.0.0.{number}:0"),
            "--collector-resolution=200ms",
            &format!("--collector-webhook={url}"),
        ])
    };
    let [_first, second, third] = [start(1)?, start(2)?, start(3)?];
    let admin = catena_after(&format!(". {dir}/admin/env"));
    let admin = admin.env("CATENA_SERVICES_CA", &format!("{dir}/admin/ca.pem"));
    let healthy = [
        "ok quorum",
        "ok member 127.0.0.3",
        "ok service catena-collector",
        "ok certificate 127.0.0.3",
        "ok certificate catena-collector",
        "ok incident",
    ];
    wait_for_status(&admin, 0, &healthy).await?;

    drop(third);
    let dead = "store 127.0.0.3: does not answer";
    notified(&webhook, "firing", dead).await?;
    wait_for_status(&admin, 1, &["ok quorum", "failure member 127.0.0.3"]).await?;

    second.signal(Signal::STOP)?;
    let lost = "or a majority is down; 1 of 3 members answer (not 127.0.0.";
    notified(&webhook, "firing", lost).await?;
    let checks = [
        "failure quorum",
        "failure member 127.0.0.2",
        "unknown service",
    ];
    wait_for_status(&admin, 1, &checks).await?;

    second.signal(Signal::CONT)?;
    let _third = start(3)?;
    // An alert has the last finding of its check, which can be that the member has no leader yet.
    notified(&webhook, "resolved", "store 127.0.0.3: ").await?;
    notified(&webhook, "resolved", "members answer").await?;
    wait_for_status(&admin, 0, &healthy).await.map(drop)
}

/// Starts a collector with a file of its own.
pub(super) fn add_collector(chain: &mut Chain, name: &str) -> Result<()> {
    let database = format!("--collector-database={}", chain.sqlite(name));
    let flags = [
        &*database,
        "--collector-resolution=200ms",
        "--collector-ttl=3s",
    ];
    chain.add_with(name, &["collector"], &flags)
}

async fn service_of_another_framework_is_expected_until_it_is_forgotten(
    chain: &mut Chain,
) -> Result<()> {
    let catena = Tool::new(catena_binary())
        .env("CATENA_ENDPOINTS", &chain.store.endpoints())
        .env("ETCDCTL_ENDPOINTS", &chain.store.endpoints());
    catena
        .run(&["etcdctl", "put", "/services/stock/1", "127.0.0.1:1"])?
        .ok()?;
    add_collector(chain, "first")?;
    expected_below(chain, "foreign-services", "stock").await?;

    catena.run(&["etcdctl", "del", "/services/stock/1"])?.ok()?;
    wait_for_status(&catena, 1, &["failure service stock"]).await?;

    // A collector that is behind could record the service again.
    chain.kill("first")?;
    let forget = ["ctl", "alerts", "forget", "stock"];
    catena.run(&forget)?.ok()?;
    let refusal = catena.run(&forget)?.err()?;
    ensure!(refusal.contains("no service stock"), "{refusal}");
    Ok(())
}

async fn lost_service_and_its_silence_outlive_the_collector(chain: &mut Chain) -> Result<()> {
    let (webhook, url) = Webhook::start().await?;
    let catena = Tool::new(catena_binary()).env("CATENA_ENDPOINTS", &chain.store.endpoints());
    wait_for_status(&catena, 0, &["ok quorum", "warning collector"]).await?;
    chain.set("collector-webhook", &url);
    add_collector(chain, "first")?;
    chain.add_with("crashes", &["chat"], &["--chat-ttl=3s"])?;
    chain.add("stops", &["inventory"])?;
    expected(chain, "chat").await?;
    expected(chain, "catena-inventory").await?;

    // An orderly shutdown may be the first half of a restart.
    let forget = "ctl alerts forget catena-inventory";
    let refusal = chain.catena(forget).await?.err()?;
    ensure!(refusal.contains("stop it first"), "{refusal}");
    chain.process("stops")?.signal(Signal::TERM)?;
    let stopped = "catena-inventory: no instance is up";
    notified(&webhook, "firing", stopped).await?;
    chain.catena(forget).await?.ok()?;
    notified(&webhook, "resolved", stopped).await?;
    let refusal = chain.catena(forget).await?.err()?;
    ensure!(refusal.contains("no service catena-inventory"), "{refusal}");

    chain.kill("crashes")?;
    let lost = "chat: no instance is up; the last ran on 127.0.0.1";
    let id = notified(&webhook, "firing", lost).await?;
    chain.ctl(&format!("alerts silence {id}")).await?;

    chain.kill("first")?;
    add_collector(chain, "second")?;
    let is_silenced = |lines: &[String]| lines.concat().contains(&format!("silenced {lost}"));
    chain
        .ctl_until(&format!("alerts show {id}"), is_silenced)
        .await?;
    let checks = wait_for_status(&catena, 1, &["failure service chat", "warning incident"]).await?;
    ensure!(!checks.concat().contains("inventory"), "{checks:?}");

    chain.ctl(&format!("alerts close {id}")).await?;
    // Only a collector that knows of the first notification sends the end of a silenced incident.
    assert_eq!(notified(&webhook, "resolved", lost).await?, id);
    wait_for_status(&catena, 0, &["ok incident"])
        .await
        .map(drop)
}

/// The silences of an Alertmanager. Every second deletion fails, beginning with the first.
#[derive(Default)]
struct Manager {
    silences: Vec<Value>,
    deletions: u32,
}

async fn start_manager() -> Result<(Arc<Mutex<Manager>>, String)> {
    let (manager, listener) = (
        Arc::<Mutex<Manager>>::default(),
        TcpListener::bind("127.0.0.1:0").await?,
    );
    let [listed, created, deleted] = [(); 3].map(|()| manager.clone());
    let list = async move || Json(listed.lock().silences.clone());
    let create = async move |Json(mut silence): Json<Value>| {
        let id = rand::random::<u64>().to_string();
        silence["id"] = id.clone().into();
        created.lock().silences.push(silence);
        Json(json!({ "silenceID": id }))
    };

    let remove = async move |Path(id): Path<String>| {
        let mut manager = deleted.lock();
        manager.deletions += 1;
        if manager.deletions % 2 == 1 {
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        manager.silences.retain(|it| it["id"] != id);
        StatusCode::OK
    };

    let routes = Router::new()
        .route("/api/v2/silences", get(list).post(create))
        .route("/api/v2/silence/{id}", delete(remove));
    let url = format!("http://{}", listener.local_addr()?);
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok((manager, url))
}

async fn each_alertmanager_has_our_silences_after_errors_and_restarts(
    chain: &mut Chain,
) -> Result<()> {
    let [(first, first_url), (second, second_url)] =
        [start_manager().await?, start_manager().await?];
    let foreign =
        json!({"id": "a", "comment": "Catena silence 1. ", "endsAt": "2000-01-01T00:00:00Z"});
    second.lock().silences.push(foreign);

    let counts = async |wanted: [usize; 2]| {
        let current = || [&first, &second].map(|it| it.lock().silences.len());
        poll(&format!("there are {wanted:?} silences"), async || {
            (current() == wanted).then_some(())
        })
        .await
    };

    // Nothing listens at the first URL.
    let urls = format!("http://127.0.0.1:{},{first_url},{second_url}", free_port());
    chain.set("collector-alertmanager", &urls);
    add_collector(chain, "collector")?;
    chain.ctl("alerts silences").await?;
    chain.ctl("alerts silence --service user").await?;
    counts([1, 2]).await?;
    first.lock().silences.clear();
    counts([1, 2]).await?;
    chain.ctl("alerts unsilence 1").await?;
    counts([0, 1]).await
}
