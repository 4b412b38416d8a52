//! The HTTP API of the configuration centre, called in the gateway without a socket.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Result, ensure};
use axum::{
    Router,
    body::Body,
    http::{Request, Response},
};
use catena_app::{ProcessState, Service};
use catena_client::{
    Kv,
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_config::{ConfigCenter, DocumentName, ExpectedVersion};
use catena_gateway::{admin, nacos};
use catena_middleware::{Health, chain::ChainService, observe::RequestMetrics};
use catena_telemetry::metrics::Registry;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use crate::{
    config::center::rate,
    fixture::{Case, Fixture, STEP_TIMEOUT, SwitchableKv, case},
};

pub(crate) const CASES: &[Case] = &[
    case!(publication_needs_a_matching_version),
    case!(deletion_needs_a_matching_version),
    case!(versions_are_listed_compared_and_rolled_back),
    case!(long_poll_returns_on_publication_or_timeout),
    case!(gray_rules_are_set_promoted_and_aborted),
    case!(schema_violations_are_named),
    case!(invalid_event_id_is_refused),
    case!(foreign_web_pages_have_no_access),
];

/// Cases that need a store with a complete history.
pub(crate) const RESUME_CASES: &[Case] = &[
    case!(event_stream_resumes_after_the_last_event),
    case!(event_stream_resumes_within_a_revision),
    case!(event_streams_share_a_watch),
];

/// Documents that are published in one transaction.
pub(crate) const TXN_DOCUMENTS: [&str; 2] = ["one.toml", "two.toml"];

/// The API on the store of a case.
pub(crate) struct Api {
    pub(crate) gateway: ChainService<Router>,
    pub(crate) center: ConfigCenter,
    pub(crate) closing: CancellationToken,
    /// `/v1/config/{ns}/user`.
    pub(crate) app: String,
    pub(crate) name: DocumentName,
}

/// The routes of the configuration API or of Nacos, behind the middleware of their ports.
pub(crate) fn gateway(routes: Router) -> Result<ChainService<Router>> {
    let registry = Arc::new(Registry::new()?);
    let metrics = Arc::new(RequestMetrics::register(&registry)?);
    let service = Service::new("gateway")
        .http(routes)
        .forms_below(nacos::PREFIX)
        .without_time_limit(nacos::PREFIX)
        .without_time_limit(admin::CONFIG_PREFIX);
    Ok(service.into_chained(&ProcessState::new(Health::new(), registry, metrics))?)
}

impl Api {
    pub(crate) fn new(fixture: &Fixture) -> Result<Self> {
        Self::with_kv(fixture, fixture.kv.clone())
    }

    /// Like `new`, with another client of the store.
    fn with_kv(fixture: &Fixture, kv: Arc<dyn Kv>) -> Result<Self> {
        let center = ConfigCenter::new(kv);
        let closing = CancellationToken::new();
        Ok(Self {
            gateway: gateway(admin::config_router(center.clone(), closing.clone()))?,
            center,
            closing,
            app: format!("/v1/config/{}/user", fixture.namespace()),
            name: DocumentName::new(fixture.namespace(), "user", "main.toml")?,
        })
    }

    pub(crate) async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Value>,
    ) -> Result<Response<Body>> {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.app));
        let given = |name: &str| headers.iter().any(|(given, _)| *given == name);
        if !given("host") {
            request = request.header("host", "127.0.0.1:8080");
        }
        if body.is_some() && !given("content-type") {
            request = request.header("content-type", "application/json");
        }

        for (name, value) in headers {
            request = request.header(*name, *value);
        }

        let body = body.map_or(Body::empty(), |body| Body::from(body.to_string()));
        let answered = self.gateway.clone().oneshot(request.body(body)?);
        Ok(timeout(STEP_TIMEOUT, answered).await??)
    }

    /// Sends a request; returns the status, the entity tag and the JSON body, or null if there is
    /// no body.
    pub(crate) async fn call(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Value>,
    ) -> Result<(u16, String, Value)> {
        let response = self.send(method, path, headers, body).await?;
        let status = response.status().as_u16();
        let tag = response.headers().get("etag");
        let tag = tag.map(|tag| tag.to_str().map(str::to_owned));
        let tag = tag.transpose()?.unwrap_or_default();
        let bytes = response.into_body().collect().await?.to_bytes();
        let body = match bytes.is_empty() {
            true => Value::Null,
            false => serde_json::from_slice(&bytes)?,
        };
        Ok((status, tag, body))
    }

    pub(crate) async fn publish(&self, n: u64) -> Result<()> {
        self.center
            .publish(&self.name, rate(n), ExpectedVersion::Any)
            .await?;
        Ok(())
    }

    /// Publishes two documents, and then writes both again in one transaction, as a foreign program
    /// could. Returns the transaction's revision.
    pub(crate) async fn publish_in_one_txn(&self, fixture: &Fixture) -> Result<i64> {
        let mut success = Vec::new();
        for doc in TXN_DOCUMENTS {
            let name = self.name.app().document(doc)?;
            self.center
                .publish(&name, rate(1), ExpectedVersion::Any)
                .await?;
            for root in ["config", "config-meta"] {
                let key = format!("/{root}/v1/{}/user/{doc}", fixture.namespace());
                let current = fixture.text(&key).await?;
                success.push(request::put(key, current).op());
            }
        }

        let txn = TxnRequest {
            success,
            ..TxnRequest::default()
        };
        let answer = fixture.kv.txn(txn).await?;
        Ok(answer.header.context("a header")?.revision)
    }
}

fn content(text: &str) -> Option<Value> {
    Some(json!({"content": text, "author": "ops", "comment": "why"}))
}

async fn publication_needs_a_matching_version(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    let (status, _, body) = api.call("GET", "/main.toml", &[], None).await?;
    ensure!(
        (status, &body["reason"]) == (404, &json!("CONFIG_NOT_FOUND")),
        "{body}"
    );

    let (status, ..) = api.call("PUT", "/main.toml", &[], content("a = 1")).await?;
    ensure!(status == 428);

    let absent = [("if-none-match", "*")];
    let (status, tag, body) = api
        .call("PUT", "/main.toml", &absent, content("a = 1"))
        .await?;
    ensure!((status, &*tag) == (200, "\"1\""), "{body}");

    let (status, tag, body) = api
        .call("PUT", "/main.toml", &absent, content("a = 2"))
        .await?;
    ensure!((status, &*tag) == (412, "\"1\""), "{body}");
    ensure!(
        body["reason"] == "CONFIG_CONFLICT" && body["data"].is_null(),
        "{body}"
    );

    let first = [("if-match", "\"1\"")];
    let (status, tag, _) = api
        .call("PUT", "/main.toml", &first, content("a = 2"))
        .await?;
    ensure!((status, &*tag) == (200, "\"2\""));

    let (status, tag, _) = api
        .call("PUT", "/main.toml", &first, content("a = 3"))
        .await?;
    ensure!((status, &*tag) == (412, "\"2\""));

    let (status, tag, body) = api.call("GET", "/main.toml", &[], None).await?;
    ensure!((status, &*tag) == (200, "\"2\""));
    ensure!(
        body["code"] == 200 && body["message"] == "success",
        "{body}"
    );

    let data = &body["data"];
    ensure!(
        data["content"] == "a = 2" && data["version"] == 2 && data["format"] == "toml",
        "{data}"
    );
    ensure!(
        data["author"] == "ops" && data["comment"] == "why",
        "{data}"
    );

    let second = [("if-none-match", "W/\"1\", W/\"2\"")];
    let (status, tag, body) = api.call("GET", "/main.toml", &second, None).await?;
    ensure!((status, &*tag, body) == (304, "\"2\"", Value::Null));

    let (status, _, body) = api.call("GET", "", &[], None).await?;
    ensure!(
        status == 200 && body["data"]["main.toml"]["version"] == 2,
        "{body}"
    );

    let (status, _, body) = api.call("GET", "/main!", &[], None).await?;
    ensure!(
        (status, &body["reason"]) == (400, &json!("BAD_NAME")),
        "{body}"
    );

    let extra = Some(json!({"content": "a = 1", "colour": "red"}));
    let (status, _, body) = api.call("PUT", "/main.toml", &first, extra).await?;
    ensure!(status == 400, "{body}");
    Ok(())
}

async fn deletion_needs_a_matching_version(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    let delete = async |condition: &[(&str, &str)]| {
        let (status, tag, body) = api.call("DELETE", "/main.toml", condition, None).await?;
        anyhow::Ok((status, tag, body["reason"].clone()))
    };
    for absent in [("if-match", "*"), ("if-match", "\"1\"")] {
        let (status, _, reason) = delete(&[absent]).await?;
        ensure!((status, &reason) == (404, &json!("CONFIG_NOT_FOUND")));
    }

    api.publish(1).await?;
    api.publish(2).await?;
    ensure!(delete(&[]).await?.0 == 428);

    for other in [("if-match", "\"1\""), ("if-none-match", "*")] {
        let (status, tag, reason) = delete(&[other]).await?;
        ensure!((status, &*tag, &reason) == (412, "\"2\"", &json!("CONFIG_CONFLICT")));
    }

    let (status, ..) = api.call("GET", "/main.toml", &[], None).await?;
    ensure!(
        status == 200,
        "the document was deleted despite the wrong version"
    );

    let (status, _, reason) = delete(&[("if-match", "\"2\"")]).await?;
    ensure!((status, &reason) == (204, &Value::Null));

    let (status, ..) = api.call("GET", "/main.toml", &[], None).await?;
    ensure!(status == 404);
    ensure!(delete(&[("if-match", "*")]).await?.0 == 404);

    let (_, _, body) = api.call("GET", "/main.toml/history", &[], None).await?;
    let versions = body["data"].as_array().context("a list")?;
    ensure!(versions.len() == 2, "{body}");

    let absent = [("if-none-match", "*")];
    let (status, tag, _) = api
        .call("PUT", "/main.toml", &absent, content("a = 1"))
        .await?;
    ensure!(
        (status, &*tag) == (200, "\"3\""),
        "version numbers did not continue"
    );
    Ok(())
}

async fn versions_are_listed_compared_and_rolled_back(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    for n in 1..=3 {
        api.publish(n).await?;
    }

    let (_, _, body) = api.call("GET", "/main.toml/history", &[], None).await?;
    let versions: Vec<_> = body["data"].as_array().context("a list")?.iter().collect();
    ensure!(versions.len() == 3 && versions[0]["version"] == 3, "{body}");

    let (_, _, body) = api.call("GET", "/main.toml/history/1", &[], None).await?;
    ensure!(body["data"]["content"] == "[limits]\nrate = 1\n", "{body}");

    let (_, _, body) = api
        .call("GET", "/main.toml/diff?from=1&to=3", &[], None)
        .await?;
    let expected = json!([{"path": "limits.rate", "before": 1, "after": 3}]);
    ensure!(body["data"] == expected, "{body}");

    let back = |to: u64| Some(json!({ "to": to }));
    let stale = [("if-match", "\"2\"")];
    let (status, ..) = api
        .call("POST", "/main.toml/rollback", &stale, back(1))
        .await?;
    ensure!(status == 412);

    let (status, tag, _) = api
        .call("POST", "/main.toml/rollback", &[], back(1))
        .await?;
    ensure!((status, &*tag) == (200, "\"4\""));

    let (status, ..) = api
        .call("POST", "/main.toml/rollback", &[], back(99))
        .await?;
    ensure!(status == 404);

    let (_, _, body) = api.call("GET", "/listeners", &[], None).await?;
    ensure!(body["data"] == json!({}), "{body}");
    Ok(())
}

async fn long_poll_returns_on_publication_or_timeout(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    api.publish(1).await?;

    let poll = |wait: &str, version: u64| format!("/main.toml?wait={wait}&version={version}");
    let (status, tag, _) = api.call("GET", &poll("20s", 9), &[], None).await?;
    ensure!(
        (status, &*tag) == (200, "\"1\""),
        "the current version was not returned immediately"
    );

    let (status, tag, _) = api.call("GET", &poll("0s", 9), &[], None).await?;
    ensure!((status, &*tag) == (200, "\"1\""), "{status}");

    let (status, tag, body) = api.call("GET", &poll("50ms", 1), &[], None).await?;
    ensure!((status, &*tag) == (304, "\"1\""), "{status}: {body}");

    let path = poll("60s", 1);
    let (waited, published) = tokio::join!(api.call("GET", &path, &[], None), api.publish(2));
    published?;
    let (status, tag, body) = waited?;
    ensure!((status, &*tag) == (200, "\"2\""), "{body}");

    let path = poll("60s", 2);
    let close = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        api.closing.cancel();
    };
    let (waited, ()) = tokio::join!(api.call("GET", &path, &[], None), close);
    ensure!(waited?.0 == 304, "the shutdown did not end the long poll");

    let (status, ..) = api.call("GET", "/main.toml?wait=1s", &[], None).await?;
    ensure!(status == 400);
    Ok(())
}

/// Reads server-sent events until there are `wanted`; returns the id, type and data of each.
pub(crate) async fn events(body: &mut Body, wanted: usize) -> Result<Vec<(String, String, Value)>> {
    let mut text = String::new();
    let mut found = Vec::new();
    while found.len() < wanted {
        let frame = timeout(STEP_TIMEOUT, body.frame())
            .await?
            .context("the stream ended")??;
        text.push_str(std::str::from_utf8(frame.data_ref().context("data")?)?);

        while let Some((event, rest)) = text.split_once("\n\n") {
            let field = |name: &str| {
                let mut lines = event.lines();
                lines.find_map(|line| {
                    line.strip_prefix(name)?
                        .strip_prefix(": ")
                        .map(str::to_owned)
                })
            };

            if let (Some(id), Some(kind), Some(data)) = (field("id"), field("event"), field("data"))
            {
                found.push((id, kind, serde_json::from_str(&data)?));
            }
            text = rest.to_owned();
        }
    }
    Ok(found)
}

/// Opens an event stream that continues after the event `seen`.
async fn resume_events(api: &Api, seen: &str) -> Result<Body> {
    let header = [("last-event-id", seen)];
    let response = api.send("GET", "/events", &header, None).await?;
    ensure!(response.status() == 200, "{response:?}");
    Ok(response.into_body())
}

async fn event_stream_resumes_after_the_last_event(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    api.publish(1).await?;
    let response = api.send("GET", "/events", &[], None).await?;
    ensure!(response.headers()["content-type"] == "text/event-stream");

    let mut body = response.into_body();
    let first = events(&mut body, 1).await?;
    ensure!(
        first[0].1 == "documents" && first[0].2["main.toml"]["version"] == 1,
        "{first:?}"
    );

    for n in 2..=4 {
        api.publish(n).await?;
    }

    let received = events(&mut body, 3).await?;
    let versions: Vec<_> = received
        .iter()
        .map(|(_, _, data)| data["version"].clone())
        .collect();
    ensure!(versions == [json!(2), json!(3), json!(4)], "{received:?}");
    ensure!(
        received[0].1 == "published" && received[0].2["doc"] == "main.toml",
        "{received:?}"
    );
    ensure!(
        received[0].2.get("content").is_none(),
        "the event contains the document's content"
    );

    drop(body);
    api.publish(5).await?;

    let last = &received[1].0;
    let mut body = resume_events(&api, last).await?;
    let received = events(&mut body, 2).await?;
    let versions: Vec<_> = received
        .iter()
        .map(|(_, _, data)| data["version"].clone())
        .collect();
    ensure!(versions == [json!(4), json!(5)], "{received:?}");
    api.closing.cancel();

    let end = timeout(STEP_TIMEOUT, async {
        while body.frame().await.is_some() {}
    });
    end.await.context("the shutdown did not end the stream")?;
    Ok(())
}

/// Reads events up to the first one of `main.toml`; returns the id and document of each.
async fn events_up_to_main(body: &mut Body) -> Result<Vec<(String, String)>> {
    let mut received = Vec::new();
    loop {
        for (id, _, data) in events(body, 1).await? {
            let doc = data["doc"].as_str().context("a document")?;
            received.push((id, doc.to_owned()));
        }
        if received.iter().any(|(_, doc)| doc == "main.toml") {
            return Ok(received);
        }
    }
}

async fn event_stream_resumes_within_a_revision(fixture: &Fixture) -> Result<()> {
    let switch = SwitchableKv::new(fixture.kv.clone());
    let api = Api::with_kv(fixture, switch.clone())?;
    let response = api.send("GET", "/events", &[], None).await?;
    let mut body = response.into_body();
    let known = events(&mut body, 1).await?;
    ensure!(known[0].1 == "documents", "{known:?}");
    let revision = api.publish_in_one_txn(fixture).await?;
    let (first, second) = (format!("{revision}.1"), format!("{revision}.2"));
    // The first two events are the separate publications. The client disconnects after the first
    // event of the transaction.
    let received = events(&mut body, 3).await?;
    ensure!(received[2].0 == first, "{received:?}");
    drop(body);
    api.publish(1).await?;
    let [one, two] = TXN_DOCUMENTS;
    for (seen, expected) in [
        (format!("{revision}.0"), &[one, two, "main.toml"][..]),
        (first.clone(), &[two, "main.toml"]),
        (second.clone(), &["main.toml"]),
        (format!("{revision}.{}", u64::MAX), &["main.toml"]),
        (revision.to_string(), &["main.toml"]),
    ] {
        let received = events_up_to_main(&mut resume_events(&api, &seen).await?).await?;
        let docs: Vec<_> = received.iter().map(|(_, doc)| doc).collect();
        ensure!(docs == expected, "after {seen}: {received:?}");
        let second_event = received.iter().find(|(_, doc)| doc == two);
        ensure!(
            second_event.is_none_or(|(id, _)| *id == second),
            "{received:?}"
        );
    }

    // When the gateway itself has to resume its watch, it does not repeat events either.
    let mut body = resume_events(&api, &first).await?;
    let received = events(&mut body, 1).await?;
    ensure!(received[0].0 == second, "{received:?}");
    switch.disconnect();
    switch.connect(fixture.kv.clone());
    for version in 1..=2 {
        let received = events(&mut body, 1).await?;
        ensure!(
            received[0].2["doc"] == "main.toml" && received[0].2["version"] == version,
            "{received:?}"
        );
        api.publish(version + 1).await?;
    }
    Ok(())
}

async fn invalid_event_id_is_refused(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    for wrong in [
        "",
        ".",
        "7.",
        ".2",
        "-1.2",
        "7.2.1",
        "%2B7",
        "9223372036854775808",
        "7.18446744073709551616",
        "99999999999999999999999999999999.99999999999999999999999999999999",
    ] {
        let path = format!("/events?last-event-id={wrong}");
        let (status, _, body) = api.call("GET", &path, &[], None).await?;
        ensure!(
            (status, &body["details"][0]["field"]) == (400, &json!("last-event-id")),
            "{wrong}: {body}"
        );
        // An invalid id in the header is ignored.
        let mut body = resume_events(&api, wrong).await?;
        ensure!(events(&mut body, 1).await?[0].1 == "documents", "{wrong}");
    }

    // An id in the future comes from a store that was restored since. The client starts again.
    for late in [
        "9223372036854775807",
        "9223372036854775806.1",
        "9223372036854775807.18446744073709551615",
    ] {
        let path = format!("/events?last-event-id={late}");
        let response = api.send("GET", &path, &[], None).await?;
        ensure!(response.status() == 200, "{late}: {response:?}");
        let first = events(&mut response.into_body(), 1).await?;
        ensure!(first[0].1 == "documents", "{late}: {first:?}");
    }
    Ok(())
}

async fn event_streams_share_a_watch(fixture: &Fixture) -> Result<()> {
    let switch = SwitchableKv::new(fixture.kv.clone());
    let api = Api::with_kv(fixture, switch.clone())?;
    api.publish(1).await?;

    let mut streams = Vec::new();
    for _ in 0..50 {
        let response = api.send("GET", "/events", &[], None).await?;
        let headers = response.headers();
        // Without these headers, proxies hold events back.
        ensure!(headers["x-accel-buffering"] == "no", "{headers:?}");
        ensure!(
            headers["cache-control"] == "no-cache, no-transform",
            "{headers:?}"
        );
        streams.push(response.into_body());
    }
    api.publish(2).await?;

    for stream in &mut streams {
        let received = events(stream, 2).await?;
        ensure!(
            received[0].1 == "documents" && received[1].2["version"] == 2,
            "{received:?}"
        );
    }

    let watches = switch.watches();
    ensure!(
        watches <= 2,
        "50 event streams have created {watches} watches"
    );
    Ok(())
}

async fn gray_rules_are_set_promoted_and_aborted(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    api.publish(1).await?;

    let rule = |name: &str, percent: u64| {
        Some(
            json!({"rule": name, "match": {"percent": percent}, "content": "[limits]\nrate = 9\n"}),
        )
    };
    let (status, _, body) = api
        .call("POST", "/main.toml/gray", &[], rule("tenth", 10))
        .await?;
    ensure!(status == 200, "{body}");

    let (status, _, body) = api
        .call("POST", "/main.toml/gray", &[], rule("tenth", 101))
        .await?;
    ensure!(
        (status, &body["details"][0]["field"]) == (422, &json!("match.percent")),
        "{body}"
    );

    let misspelt = json!({"rule": "x", "match": {"ids": ["a"]}, "priorty": 5, "content": ""});
    let (status, _, body) = api
        .call("POST", "/main.toml/gray", &[], Some(misspelt))
        .await?;
    ensure!(status == 400, "{body}");

    let (_, _, body) = api.call("GET", "/main.toml/gray", &[], None).await?;
    ensure!(body["data"]["tenth"]["match"]["percent"] == 10.0, "{body}");

    let promoted = api.call(
        "POST",
        "/main.toml/gray/tenth/promote",
        &[],
        Some(json!({})),
    );
    let (status, tag, _) = promoted.await?;
    ensure!((status, &*tag) == (200, "\"2\""));

    let (status, ..) = api
        .call("DELETE", "/main.toml/gray/tenth", &[], None)
        .await?;
    ensure!(status == 404, "the promoted rule still exists");

    api.call("POST", "/main.toml/gray", &[], rule("half", 50))
        .await?;
    let (status, ..) = api
        .call("DELETE", "/main.toml/gray/half", &[], None)
        .await?;
    ensure!(status == 200);
    Ok(())
}

async fn schema_violations_are_named(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    let schema = json!({"required": ["port"], "properties": {"port": {"type": "integer"}}});
    let (status, _, body) = api
        .call("PUT", "/main.toml/schema", &[], Some(schema))
        .await?;
    ensure!(status == 200, "{body}");

    let any = [("if-none-match", "*")];
    let (status, _, body) = api
        .call("PUT", "/main.toml", &any, content("port = 'hunter2'"))
        .await?;
    ensure!(
        (status, &body["details"][0]["field"]) == (422, &json!("port")),
        "{body}"
    );
    ensure!(!body.to_string().contains("hunter2"), "{body}");

    let (status, _, body) = api
        .call("PUT", "/main.toml", &any, content("port = ?"))
        .await?;
    ensure!(
        (status, &body["reason"]) == (422, &json!("CONFIG_UNREADABLE")),
        "{body}"
    );

    let (status, ..) = api.call("DELETE", "/main.toml/schema", &[], None).await?;
    ensure!(status == 200);

    let (status, ..) = api
        .call("PUT", "/main.toml", &any, content("port = 'a'"))
        .await?;
    ensure!(status == 200);
    Ok(())
}

async fn foreign_web_pages_have_no_access(fixture: &Fixture) -> Result<()> {
    let api = Api::new(fixture)?;
    let any = ("if-match", "*");
    let headers = [any, ("host", "evil.example")];
    let (status, ..) = api
        .call("PUT", "/main.toml", &headers, content("a = 1"))
        .await?;
    ensure!(status == 421, "{status}");

    for kind in ["text/plain", "application/x-www-form-urlencoded"] {
        let headers = [any, ("content-type", kind)];
        let (status, ..) = api
            .call("PUT", "/main.toml", &headers, content("a = 1"))
            .await?;
        ensure!(status == 415, "{kind}: {status}");
    }

    let (status, ..) = api.call("GET", "/main.toml", &[], None).await?;
    ensure!(status == 404, "a document was published");
    no_web_page_deletes(&api).await?;

    // A WebSocket would let a page of a foreign origin read the events.
    let handshake = [
        ("connection", "upgrade"),
        ("upgrade", "websocket"),
        ("sec-websocket-version", "13"),
        ("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ=="),
    ];

    for (foreign, refused) in [
        (("origin", "http://evil.example"), 403),
        (("origin", "http://127.0.0.1:3000"), 403),
        (("origin", "null"), 403),
        (("host", "evil.example"), 421),
    ] {
        let headers = [&handshake[..], &[foreign]].concat();
        let (status, _, body) = api.call("GET", "/events", &headers, None).await?;
        ensure!(status == refused, "{foreign:?}: {body}");
    }

    let (status, _, body) = api.call("GET", "/events", &handshake[..2], None).await?;
    ensure!(
        status == 400,
        "an incomplete handshake was accepted: {body}"
    );
    Ok(())
}

/// Web pages cannot delete documents. Forms cannot send `DELETE`, and scripts only after a
/// successful CORS preflight request.
async fn no_web_page_deletes(api: &Api) -> Result<()> {
    let any = ("if-match", "*");
    api.publish(1).await?;

    for origin in ["http://evil.example", "http://127.0.0.1:3000", "null"] {
        let asks = [
            ("origin", origin),
            ("access-control-request-method", "DELETE"),
            ("access-control-request-headers", "if-match"),
        ];
        let answer = api.send("OPTIONS", "/main.toml", &asks, None).await?;
        let mut names = answer.headers().keys();
        ensure!(
            !names.any(|name| name.as_str().starts_with("access-control-")),
            "{origin}: {answer:?}"
        );
    }

    let (status, ..) = api
        .call(
            "DELETE",
            "/main.toml",
            &[any, ("host", "evil.example")],
            None,
        )
        .await?;
    ensure!(status == 421, "{status}");

    let headers = [any, ("content-type", "text/plain")];
    let (status, ..) = api
        .call("DELETE", "/main.toml", &headers, content("a = 1"))
        .await?;
    ensure!(status == 415, "{status}");

    // Method overrides, which some frameworks accept from forms, have no effect.
    for header in ["x-http-method-override", "x-method-override"] {
        let headers = [any, (header, "DELETE")];
        let (status, ..) = api
            .call("POST", "/main.toml?_method=DELETE", &headers, content(""))
            .await?;
        ensure!(status == 405, "{header}: {status}");
    }

    let (status, ..) = api.call("GET", "/main.toml", &[], None).await?;
    ensure!(status == 200, "the document was deleted");
    Ok(())
}
