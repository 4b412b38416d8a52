//! A real fault raises an alert, which reaches a webhook and a real Alertmanager.

use std::{
    fs,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Result, ensure};
use axum::{
    Json, Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use framework::{RunningTool, Tool, case, catena_binary, free_port, programs};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::{net::TcpListener, time::sleep};

use super::health::{add_collector, notified, wait_for_status};
use crate::{
    Case,
    fixture::Chain,
    gateway::{Gateway, items},
    poll,
};

pub(crate) const CASES: &[Case] = &[
    case!(dead_service_alerts_until_it_is_back),
    case!(expiry_is_heard_through_a_silenced_warning_and_a_failover),
    case!(test_alert_and_status_name_the_receiver_that_fails),
];

/// A busy machine can make any request slow, so the latency has a generous objective.
const OBJECTIVES: &str = "collector:\n  objectives:\n    - latency: 200s\n";

/// The notifications that a webhook has accepted. It refuses the first one.
#[derive(Clone, Default)]
pub(crate) struct Webhook(Arc<Mutex<Vec<Value>>>);

impl Webhook {
    /// A webhook that also accepts the first notification.
    pub(crate) fn accepting_all() -> Self {
        Self(Arc::new(Mutex::new(vec![Value::Null])))
    }

    pub(crate) async fn start() -> Result<(Self, String)> {
        let (webhook, listener) = (Self::default(), TcpListener::bind("127.0.0.1:0").await?);
        let url = format!("http://{}/", listener.local_addr()?);
        tokio::spawn(webhook.clone().serve(listener));
        Ok((webhook, url))
    }

    pub(crate) async fn serve(self, listener: TcpListener) -> Result<()> {
        let receive = async move |headers: HeaderMap, Json(mut body): Json<Value>| {
            body["is_signed"] = headers.contains_key("webhook-signature").into();
            let mut all = self.0.lock();
            if all.is_empty() {
                all.push(Value::Null);
                return StatusCode::SERVICE_UNAVAILABLE;
            }
            all.push(body);
            StatusCode::OK
        };
        Ok(axum::serve(listener, Router::new().route("/", post(receive))).await?)
    }

    /// The incidents of the notifications with this status whose text contains `part`.
    pub(crate) fn about(&self, status: &str, part: &str) -> Vec<Value> {
        let all = self.0.lock();
        let has_part = |it: &&Value| it["text"].as_str().is_some_and(|text| text.contains(part));
        let all = all
            .iter()
            .filter(|it| it["status"] == status)
            .filter(has_part);
        all.map(|it| it["incident"].clone()).collect()
    }

    /// The incidents of the notifications with this status that blame the inventory service.
    fn incidents(&self, status: &str) -> Vec<Value> {
        let all = self.about(status, "").into_iter();
        all.filter(|it| it["causes"][0]["name"] == "catena-inventory")
            .collect()
    }
}

struct Alertmanager {
    api: Gateway,
    _running: RunningTool,
}

impl Alertmanager {
    fn start(chain: &Chain) -> Result<Self> {
        let (address, file) = (format!("127.0.0.1:{}", free_port()), chain.path("am.yml"));
        fs::write(&file, "route: {receiver: none}\nreceivers: [{name: none}]")?;
        let running = programs::alertmanager()?.spawn(&[
            format!("--config.file={file}"),
            format!("--storage.path={}", chain.path("am")),
            format!("--web.listen-address={address}"),
            "--cluster.listen-address=".to_owned(),
        ])?;
        Ok(Self {
            api: Gateway::at(address),
            _running: running,
        })
    }

    /// Waits until the alerts of an incident have this state, or until it has none.
    async fn wait_for(&self, incident: &Value, state: Option<&str>) -> Result<()> {
        let path = format!("/api/v2/alerts?filter=incident%3D{incident}");
        poll(&format!("Alertmanager has {state:?}"), async || {
            let alerts = self.api.request("GET", &path, "", "").await.ok()?.body;
            let first = items(&alerts).first();
            (first.and_then(|it| it["status"]["state"].as_str()) == state).then_some(())
        })
        .await
    }
}

async fn dead_service_alerts_until_it_is_back(chain: &mut Chain) -> Result<()> {
    let (alertmanager, (webhook, url)) = (Alertmanager::start(chain)?, Webhook::start().await?);
    chain.add("rest", &["gateway", "order", "payment", "notification"])?;
    chain.add("inventory", &["inventory"])?;
    chain.wait_until_ready().await?;
    chain.gateway.add_product("tea", 10).await?;
    publish_objectives(chain).await?;

    let address = &alertmanager.api.address;
    chain.set("collector-alertmanager", &format!("http://{address}"));
    chain.set("collector-webhook", &url);
    chain.set("collector-webhook-secret", &"A".repeat(32));
    chain.set("collector-database", &chain.sqlite("collector"));
    chain.set("collector-resolution", "100ms");
    chain.add("collector", &["collector"])?;

    let gateway = chain.gateway.clone();
    let load = async {
        loop {
            let _fails_during_the_fault = gateway.request("GET", "/products/tea", "", "").await;
            sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        result = fail_and_recover(chain, &webhook, &alertmanager) => result,
        () = load => unreachable!(),
    }
}

async fn publish_objectives(chain: &Chain) -> Result<()> {
    let file = chain.path("objectives.yaml");
    let put = format!("config put collector objectives.yaml {file}");
    fs::write(&file, OBJECTIVES)?;
    chain.ctl(&put).await?;
    fs::write(&file, OBJECTIVES.replace("latency: 200s", "success: 100"))?;
    poll("an invalid objective is refused", async || {
        let error = chain.catena(&format!("ctl {put}")).await.ok()?.stderr;
        error.contains("entry 1: success: expected").then_some(())
    })
    .await
}

async fn fail_and_recover(
    chain: &mut Chain,
    webhook: &Webhook,
    alertmanager: &Alertmanager,
) -> Result<()> {
    let has = |text: &'static str| move |lines: &[String]| lines.iter().any(|it| it.contains(text));
    let objective = has("catena-inventory * 99% within 200000ms");
    chain.ctl_until("alerts objectives", objective).await?;

    chain.kill("inventory")?;
    let firing = poll("the webhook is notified", async || {
        webhook.incidents("firing").pop()
    });
    let id = &firing.await?["id"];
    ensure!(webhook.0.lock()[1]["is_signed"] == true);
    alertmanager.wait_for(id, Some("active")).await?;

    let silence = format!("alerts silence {id} --severity critical --author ann --comment known");
    chain.ctl(&silence).await?;
    alertmanager.wait_for(id, Some("suppressed")).await?;
    chain.kill("collector")?;
    chain.start("collector")?;
    let shown = chain.ctl(&format!("alerts show {id}")).await?;
    ensure!(has(": silenced")(&shown), "{shown:?}");
    ensure!(has("1. service catena-inventory")(&shown), "{shown:?}");
    let silences = chain.ctl("alerts silences --json").await?.concat();
    for silence in items(&serde_json::from_str(&silences)?) {
        let unsilence = format!("alerts unsilence {}", silence["id"]);
        chain.ctl(&unsilence).await?;
    }
    alertmanager.wait_for(id, Some("active")).await?;

    chain.start("inventory")?;
    let count = |status| {
        let incidents = webhook.incidents(status);
        incidents.iter().filter(|it| it["id"] == *id).count()
    };
    poll("the incident is resolved", async || {
        (count("resolved") > 0).then_some(())
    })
    .await?;
    let is_opening = |it: &&Value| it["reason"] == "opened" && it["incident"]["id"] == *id;
    let openings = webhook.0.lock().iter().filter(is_opening).count();
    assert_eq!([openings, count("resolved")], [1, 1]);
    alertmanager.wait_for(id, None).await
}

async fn expiry_is_heard_through_a_silenced_warning_and_a_failover(
    chain: &mut Chain,
) -> Result<()> {
    let (alertmanager, (webhook, url)) = (Alertmanager::start(chain)?, Webhook::start().await?);
    let (key, [key_file, file]) = (
        rcgen::KeyPair::generate()?,
        ["key.pem", "cert.pem"].map(|it| chain.path(it)),
    );
    let issue = |seconds| -> Result<()> {
        let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()])?;
        params.not_after =
            rcgen::date_time_ymd(1970, 1, 1) + UNIX_EPOCH.elapsed()? + Duration::from_secs(seconds);
        Ok(fs::write(&file, params.self_signed(&key)?.pem())?)
    };
    fs::write(&key_file, key.serialize_pem())?;
    issue(3600)?;
    chain.set(
        "collector-alertmanager",
        &format!("http://{}", alertmanager.api.address),
    );
    chain.set("collector-webhook", &url);
    chain.set("collector-repeat-interval", "1s");
    add_collector(chain, "first")?;
    chain.add_with(
        "services",
        &["chat", "inventory"],
        &["--tls-cert", &file, "--tls-key", &key_file],
    )?;
    let id = notified(&webhook, "firing", "also used by").await?;
    notified(&webhook, "firing", "(reminder)").await?;
    chain.ctl(&format!("alerts silence {id}")).await?;
    alertmanager
        .wait_for(&id.into(), Some("suppressed"))
        .await?;

    chain
        .process("first")?
        .signal(rustix::process::Signal::TERM)?;
    add_collector(chain, "second")?;
    issue(3)?;
    assert_eq!(notified(&webhook, "firing", "has expired").await?, id);
    let alerts = &webhook.about("firing", "more severe")[0]["alerts"];
    assert_eq!(
        items(alerts)
            .iter()
            .filter(|it| it["kind"] == "certificate")
            .count(),
        1
    );
    let path = "/api/v2/alerts?silenced=false&filter=severity%3Dcritical&filter=alertname%3Dcatena_certificate";
    poll("Alertmanager notifies", async || {
        let alerts = alertmanager
            .api
            .request("GET", path, "", "")
            .await
            .ok()?
            .body;
        items(&alerts).first().map(|_| ())
    })
    .await
}

async fn test_alert_and_status_name_the_receiver_that_fails(chain: &mut Chain) -> Result<()> {
    let (alertmanager, (webhook, url)) = (Alertmanager::start(chain)?, Webhook::start().await?);
    let catena = Tool::new(catena_binary()).env("CATENA_ENDPOINTS", &chain.store.endpoints());
    chain.set(
        "collector-alertmanager",
        &format!("http://{}", alertmanager.api.address),
    );
    chain.set("collector-webhook", &format!("{url}?token=S3CR"));
    add_collector(chain, "collector")?;
    wait_for_status(&catena, 0, &["ok incident"]).await?;

    let error = chain.catena("ctl alerts test").await?.err()?;
    ensure!(
        error.contains("webhook http://127.0.0.1/***: the receiver answered 503"),
        "{error}"
    );
    wait_for_status(&catena, 1, &["failure receiver webhook"]).await?;
    let shown = error + &chain.catena("status --json").await?.stdout;
    ensure!(!shown.contains("S3CR"), "{shown}");

    assert_eq!(chain.ctl("alerts test").await?.len(), 2);
    notified(&webhook, "firing", "this is a test alert").await?;
    alertmanager.wait_for(&0.into(), Some("active")).await?;
    wait_for_status(&catena, 0, &["ok incident"]).await?;

    drop(alertmanager);
    chain.ctl("alerts silence --all").await?;
    wait_for_status(&catena, 1, &["failure receiver alertmanager 1"])
        .await
        .map(drop)
}
