//! Streams, over HTTP and over WebSockets.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::{Engine, engine::general_purpose::STANDARD};
use framework::{Cluster, Setup, free_port, http_get, wait_until};
use futures_util::{SinkExt, StreamExt};
use hyper::{Request, Version};
use ring::digest::{SHA256, digest};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Message, client::IntoClientRequest},
};

use super::client::{address, base64, call, post, send};
use crate::session::{Case, Session, case};

/// Time limit for a member to notice that a client has left.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) const CASES: &[Case] = &[
    case!(watch_stays_open_until_the_client_leaves).members(1),
    case!(observe_reports_each_value_of_the_leader).members(1),
    case!(snapshot_arrives_whole).members(1),
    case!(grpc_timeout_ends_a_call).members(1),
    case!(lock_is_given_up_when_the_client_leaves).members(1),
    case!(websocket_carries_messages_in_both_directions).members(1),
    case!(websocket_answers_a_single_request_and_closes)
        .members(1)
        .catena_only(),
    case!(invalid_message_ends_a_stream).members(1),
    case!(gateway_moves_to_the_http_urls).members(1),
];

type Socket = WebSocketStream<TcpStream>;

pub(super) async fn connect(s: &Session<'_>, path: &str, protocol: Option<&str>) -> Result<Socket> {
    let mut request = format!("ws://{}/v3/{path}", address(s)).into_client_request()?;
    if let Some(protocol) = protocol {
        request
            .headers_mut()
            .insert("sec-websocket-protocol", protocol.parse()?);
    }
    let stream = TcpStream::connect(address(s)).await?;
    Ok(client_async(request, stream).await?.0)
}

/// Sends a message, and returns the next one of the member.
pub(super) async fn exchange(socket: &mut Socket, request: Value) -> Result<Value> {
    socket.send(Message::text(request.to_string())).await?;
    receive(socket).await
}

async fn receive(socket: &mut Socket) -> Result<Value> {
    let message = socket.next().await.context("the WebSocket has closed")??;
    ensure!(
        message.is_text() && !message.to_text()?.contains('\n'),
        "{message:?}"
    );
    Ok(serde_json::from_str(message.to_text()?)?)
}

fn create_watch(key: &str) -> Value {
    json!({"create_request": {"key": base64(key)}})
}

async fn wait_until_no_watch_is_open(s: &Session<'_>) -> Result<()> {
    wait_until("no watch is open", CLEANUP_TIMEOUT, async || {
        let metrics = http_get(&address(s), "/metrics").await.ok()?.body;
        metrics
            .contains("\netcd_debugging_mvcc_watcher_total 0\n")
            .then_some(())
    })
    .await
}

async fn watch_stays_open_until_the_client_leaves(s: &Session<'_>) -> Result<()> {
    let mut watch = post(s, "watch", create_watch("a")).await?;
    ensure!(watch.status == 200 && watch.header("content-type") == Some("application/json"));
    ensure!(watch.json().await?["result"]["created"] == true);

    let put = s.puts(&[("a", "1")]).await?;
    let kv = json!({
        "key": base64("a"),
        "create_revision": put.to_string(),
        "mod_revision": put.to_string(),
        "version": "1",
        "value": base64("1"),
    });

    let events = watch.json().await?["result"]["events"].take();
    ensure!(events == json!([{"kv": kv}]), "{events}");
    s.client.delete("a").await?;

    let kv = json!({"key": base64("a"), "mod_revision": (put + 1).to_string()});
    let events = watch.json().await?["result"]["events"].take();
    ensure!(events == json!([{"type": "DELETE", "kv": kv}]), "{events}");
    drop(watch);
    wait_until_no_watch_is_open(s).await
}

async fn observe_reports_each_value_of_the_leader(s: &Session<'_>) -> Result<()> {
    let (name, lease) = (base64("e"), s.client.grant(600, 0).await?.id);
    let campaign = json!({"name": name, "lease": lease, "value": base64("1")});
    let leader = call(s, "election/campaign", campaign).await?["leader"].take();
    let mut observe = post(s, "election/observe", json!({"name": name})).await?;
    ensure!(observe.json().await?["result"]["kv"]["value"] == base64("1"));
    let proclaim = json!({"leader": leader, "value": base64("2")});
    call(s, "election/proclaim", proclaim).await?;
    ensure!(observe.json().await?["result"]["kv"]["value"] == base64("2"));
    Ok(())
}

async fn snapshot_arrives_whole(s: &Session<'_>) -> Result<()> {
    s.client.put("a", "v".repeat(200_000)).await?;
    let mut snapshot = post(s, "maintenance/snapshot", "").await?;
    let mut file = Vec::new();
    while let Some(line) = snapshot.line().await? {
        let message: Value = serde_json::from_str(&line)?;
        let blob = message["result"]["blob"].as_str().context("a blob")?;
        file.extend(STANDARD.decode(blob)?);
    }
    ensure!(file.len() > 200_000, "{} bytes", file.len());
    let (database, checksum) = file.split_at(file.len() - 32);
    ensure!(digest(&SHA256, database).as_ref() == checksum);
    Ok(())
}

async fn grpc_timeout_ends_a_call(s: &Session<'_>) -> Result<()> {
    let request = |timeout| Request::post("/v3/election/observe").header("grpc-timeout", timeout);
    let body = json!({"name": base64("nobody")});
    let mut response = send(&address(s), request("100m"), &body).await?;
    let line = response.json().await?;
    // If etcd's deadline passes before its call has begun, the error is not that of a stream.
    let error = line.get("error").unwrap_or(&line);
    ensure!(response.status == 504 && error["code"] == 4, "{line}");
    let mut response = send(&address(s), request("soon"), &body).await?;
    let error = response.json().await?;
    ensure!(
        error == json!({"code": 3, "message": "invalid grpc-timeout: soon"}),
        "{error}"
    );
    Ok(())
}

async fn lock_is_given_up_when_the_client_leaves(s: &Session<'_>) -> Result<()> {
    let lock = async || {
        let lease = s.client.grant(600, 0).await?.id;
        call(s, "lock/lock", json!({"name": base64("l"), "lease": lease})).await
    };
    let wait_for_keys = |count| {
        wait_until(
            "the number of keys of the lock",
            CLEANUP_TIMEOUT,
            async move || (s.client.get_prefix("l/").await.ok()?.count == count).then_some(()),
        )
    };

    lock().await?;
    tokio::select! {
        locked = lock() => anyhow::bail!("the second client did not wait: {locked:?}"),
        waiting = wait_for_keys(2) => waiting?,
    }
    wait_for_keys(1).await
}

async fn websocket_carries_messages_in_both_directions(s: &Session<'_>) -> Result<()> {
    let mut watch = connect(s, "watch", None).await?;
    ensure!(exchange(&mut watch, create_watch("a")).await?["result"]["created"] == true);
    ensure!(exchange(&mut watch, create_watch("b")).await?["result"]["watch_id"] == "1");
    let value = "v".repeat(400_000);
    s.client.put("b", value.clone()).await?;
    ensure!(receive(&mut watch).await?["result"]["events"][0]["kv"]["value"] == base64(value));
    watch.send(Message::Ping("hello".into())).await?;
    ensure!(watch.next().await.transpose()? == Some(Message::Pong("hello".into())));
    let cancelled = exchange(&mut watch, json!({"cancel_request": {"watch_id": 1}})).await?;
    ensure!(cancelled["result"]["canceled"] == true, "{cancelled}");
    drop(watch);

    let lease = s.client.grant(600, 0).await?.id;
    let mut keep_alive = connect(s, "lease/keepalive", None).await?;
    for _ in 0..2 {
        ensure!(exchange(&mut keep_alive, json!({"ID": lease})).await?["result"]["TTL"] == "600");
    }
    wait_until_no_watch_is_open(s).await
}

/// etcd waits for the end of the request, which a WebSocket does not have.
async fn websocket_answers_a_single_request_and_closes(s: &Session<'_>) -> Result<()> {
    s.puts(&[("a", "1")]).await?;
    for (request, field, value) in [
        (json!({"key": base64("a")}), "count", json!("1")),
        (json!({}), "code", json!(3)),
        (json!({"key": 1}), "code", json!(3)),
    ] {
        let mut socket = connect(s, "kv/range", None).await?;
        let response = exchange(&mut socket, request).await?;
        ensure!(response[field] == value, "{response}");
        ensure!(socket.next().await.context("a close frame")??.is_close());
    }
    Ok(())
}

async fn invalid_message_ends_a_stream(s: &Session<'_>) -> Result<()> {
    let mut response = post(s, "lease/keepalive", r#"{"ID":"x"}"#).await?;
    if s.differs("invalid-json-in-stream") {
        ensure!(response.status == 400 && response.json().await?["error"]["code"] == 3);
    } else {
        ensure!(response.status == 200);
    }
    ensure!(response.line().await?.is_none());
    Ok(())
}

async fn gateway_moves_to_the_http_urls(s: &Session<'_>) -> Result<()> {
    let address = format!("127.0.0.1:{}", free_port());
    let flag = format!("--listen-client-http-urls=http://{address}");
    let mut cluster = Cluster::prepare(Setup::new(s.cluster.setup.target, 1).flags(&[&flag]))?;
    cluster.members[0].start()?;

    let client = cluster.client(0)?;
    wait_until("the member serves gRPC", CLEANUP_TIMEOUT, async || {
        client.put("a", "0").await.ok()
    })
    .await?;

    let mut requests = vec![Request::post("/v3/watch")];
    // Without TLS, etcd has HTTP/2 only for gRPC.
    if s.cluster.setup.target.is_catena() {
        requests.push(Request::post(format!("http://{address}/v3/watch")).version(Version::HTTP_2));
    }

    for request in requests {
        let mut watch = send(&address, request, create_watch("a")).await?;
        ensure!(watch.json().await?["result"]["created"] == true);
        client.put("a", "1").await?;
        ensure!(watch.json().await?["result"]["events"][0]["kv"]["value"] == base64("1"));
    }

    let on_grpc_port = send(
        &cluster.members[0].address(),
        Request::post("/v3/lease/leases"),
        "",
    )
    .await;
    ensure!(!on_grpc_port.is_ok_and(|response| response.status == 200));
    Ok(())
}
