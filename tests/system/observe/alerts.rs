//! A real fault raises an alert, which reaches a webhook and a real Alertmanager.

use std::{fs, sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use axum::{
    Json, Router,
    http::{HeaderMap, StatusCode},
    routing::post,
};
use framework::{RunningTool, case, free_port, programs};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::{net::TcpListener, time::sleep};

use crate::{
    Case,
    fixture::Chain,
    gateway::{Gateway, items},
    poll,
};

pub(crate) const CASES: &[Case] = &[case!(dead_service_alerts_until_it_is_back)];

/// A busy machine can make any request slow, so the latency has a generous objective.
const OBJECTIVES: &str = "collector:\n  objectives:\n    - latency: 200s\n";

/// The notifications that a webhook has accepted. It refuses the first one.
#[derive(Clone, Default)]
pub(crate) struct Webhook(Arc<Mutex<Vec<Value>>>);

impl Webhook {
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

    let silence = format!("alerts silence {id} --author ann --comment known");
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
    assert_eq!([count("firing"), count("resolved")], [1, 1]);
    alertmanager.wait_for(id, None).await
}
