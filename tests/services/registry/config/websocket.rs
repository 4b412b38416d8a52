//! Configuration events over a WebSocket, with the Python package `websockets` and with a client
//! that reads nothing.

use std::{fs, net::SocketAddr, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use catena_config::{Change, ExpectedVersion};
use catena_middleware::serve::{ConnectionLimits, ServerHandle, serve};
use framework::{RunningTool, Tool, programs, wait_until};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
    time::{sleep, timeout},
};

use crate::{
    config::http_api::{Api, TXN_DOCUMENTS, events},
    fixture::{Case, Fixture, STEP_TIMEOUT, case},
};

pub(crate) const CASES: &[Case] = &[
    case!(websocket_checks_the_origin),
    case!(client_that_reads_nothing_is_disconnected),
];

/// Cases that need a store with a complete history.
pub(crate) const RESUME_CASES: &[Case] = &[
    case!(websocket_resumes_after_the_last_event),
    case!(websocket_resumes_within_a_revision),
];

/// The package of `websocket.py`.
pub(crate) const PACKAGE: &str = "websockets==15.0.1";

/// Idle timeout of HTTP connections. It must not apply to a WebSocket.
const IDLE: Duration = Duration::from_millis(500);

/// How long a client may accept no data.
const WRITE_IDLE: Duration = Duration::from_millis(500);

/// Serves the API on a socket.
async fn listen(api: &Api) -> Result<ServerHandle> {
    let limits = ConnectionLimits {
        head: IDLE,
        idle: IDLE,
        write_idle: WRITE_IDLE,
        ..ConnectionLimits::HTTP
    };
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    Ok(serve(listener, api.gateway.clone(), limits)?)
}

/// A running client that prints the events it receives.
pub(crate) struct Client {
    running: RunningTool,
}

impl Client {
    pub(crate) fn start(
        program: &Tool,
        api: &Api,
        at: SocketAddr,
        query: &str,
        headers: &[&str],
    ) -> Result<Self> {
        let url = format!("ws://{at}{}/events{query}", api.app);
        let running = program.spawn(&[&[url.as_str()], headers].concat())?;
        Ok(Self { running })
    }

    /// Waits until the client has printed `wanted` lines; returns all complete lines.
    async fn lines(&self, wanted: usize) -> Result<Vec<String>> {
        let lines = wait_until("the client prints", STEP_TIMEOUT, async || {
            let printed = self.running.output();
            let whole = printed.rfind('\n').map_or("", |end| &printed[..end]);
            let lines: Vec<_> = whole.lines().map(str::to_owned).collect();
            (lines.len() >= wanted).then_some(lines)
        });
        lines.await.with_context(|| self.running.output())
    }

    /// Like `lines`, parsed as JSON, without the line `pong` that follows the first message.
    pub(crate) async fn messages(&self, wanted: usize) -> Result<Vec<Value>> {
        let mut lines = self.lines(wanted + 1).await?;
        ensure!(lines.remove(1) == "pong", "{lines:?}");
        let parsed: Result<_, _> = lines
            .iter()
            .map(|line| serde_json::from_str(line))
            .collect();
        parsed.with_context(|| format!("{lines:?}"))
    }
}

fn versions(messages: &[Value]) -> Vec<u64> {
    let version = |message: &Value| message["data"]["version"].as_u64().unwrap_or_default();
    messages.iter().map(version).collect()
}

fn id(message: &Value) -> Result<&str> {
    let id = message["id"].as_str();
    id.with_context(|| format!("an id that is a text: {message}"))
}

async fn websocket_resumes_after_the_last_event(fixture: &Fixture) -> Result<()> {
    let program = programs::python("websocket.py", PACKAGE)?;
    let api = Api::new(fixture)?;
    let serving = listen(&api).await?;
    let at = serving.address();
    api.publish(1).await?;
    let client = Client::start(&program, &api, at, "", &[])?;
    let first = client.messages(1).await?.remove(0);
    ensure!(
        first["event"] == "documents" && first["data"]["main.toml"]["version"] == 1,
        "{first}"
    );
    // Longer than the idle timeout of HTTP connections.
    sleep(2 * IDLE).await;
    for n in 2..=4 {
        api.publish(n).await?;
    }
    let messages = client.messages(4).await?.split_off(1);
    ensure!(versions(&messages) == [2, 3, 4], "{messages:?}");

    // The server-sent events are the same.
    let header = [("last-event-id", id(&first)?)];
    let response = api.send("GET", "/events", &header, None).await?;
    let sse_events = events(&mut response.into_body(), 3).await?;
    let sse_events: Vec<_> = sse_events
        .iter()
        .map(|(id, kind, data)| json!({"id": id, "event": kind, "data": data}))
        .collect();
    ensure!(messages == sse_events, "{messages:?} and {sse_events:?}");

    drop(client);
    api.publish(5).await?;
    let last = id(&messages[1])?;
    let query = Client::start(&program, &api, at, &format!("?last-event-id={last}"), &[])?;
    let header = Client::start(&program, &api, at, "", &[&format!("Last-Event-ID={last}")])?;
    for client in [&query, &header] {
        let messages = client.messages(2).await?;
        ensure!(versions(&messages) == [4, 5], "{messages:?}");
    }
    api.closing.cancel();
    for mut client in [query, header] {
        let (code, printed) = client.running.wait().await?;
        ensure!(code == 0 && printed.ends_with("closed 1001\n"), "{printed}");
    }
    // All connections are closed.
    serving.stop_accepting();
    timeout(STEP_TIMEOUT, serving.finished()).await?;
    Ok(())
}

async fn websocket_resumes_within_a_revision(fixture: &Fixture) -> Result<()> {
    let program = programs::python("websocket.py", PACKAGE)?;
    let api = Api::new(fixture)?;
    let serving = listen(&api).await?;
    let at = serving.address();
    let revision = api.publish_in_one_txn(fixture).await?;
    let before = format!("?last-event-id={}", revision - 1);
    let client = Client::start(&program, &api, at, &before, &[])?;
    let messages = client.messages(1).await?;
    ensure!(id(&messages[0])? == format!("{revision}.1"), "{messages:?}");

    // The client disconnects after the first event of the transaction.
    drop(client);
    api.publish(1).await?;
    let [one, two] = TXN_DOCUMENTS;
    ensure!(messages[0]["data"]["doc"] == one, "{messages:?}");

    let query = format!("?last-event-id={revision}.1");
    let header = format!("Last-Event-ID={revision}.1");
    for client in [
        Client::start(&program, &api, at, &query, &[])?,
        Client::start(&program, &api, at, "", &[&header])?,
    ] {
        let messages = client.messages(1).await?;
        ensure!(
            id(&messages[0])? == format!("{revision}.2") && messages[0]["data"]["doc"] == two,
            "{messages:?}"
        );
        let messages = client.messages(2).await?;
        ensure!(messages[1]["data"]["doc"] == "main.toml", "{messages:?}");
    }
    Ok(())
}

async fn websocket_checks_the_origin(fixture: &Fixture) -> Result<()> {
    let program = programs::python("websocket.py", PACKAGE)?;
    let api = Api::new(fixture)?;
    let serving = listen(&api).await?;
    let at = serving.address();
    let own = format!("Origin=http://{at}");
    let own = Client::start(&program, &api, at, "", &[&own])?;
    ensure!(own.messages(1).await?[0]["event"] == "documents");
    let other = Client::start(&program, &api, at, "", &["Origin=http://evil.example"])?;
    ensure!(other.lines(1).await? == ["refused 403"]);
    Ok(())
}

/// Completes a WebSocket handshake and then reads nothing. The receive buffer is small, so that the
/// kernel accepts little data on the client's behalf.
async fn connect_without_reading(api: &Api, at: SocketAddr) -> Result<TcpStream> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(4096)?;
    let mut stream = socket.connect(at).await?;
    let handshake = format!(
        "GET {}/events HTTP/1.1\r\nHost: {at}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
        api.app
    );
    stream.write_all(handshake.as_bytes()).await?;

    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(timeout(STEP_TIMEOUT, stream.read_u8()).await??);
    }

    let head = String::from_utf8_lossy(&head);
    ensure!(head.starts_with("HTTP/1.1 101 "), "{head}");
    // The response to the example key of RFC 6455.
    ensure!(head.contains("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="), "{head}");
    Ok(stream)
}

/// Whether the server's end of a connection is in the state ESTABLISHED.
fn is_open(server: SocketAddr, client: SocketAddr) -> Result<bool> {
    let hex = |address: SocketAddr| match address {
        SocketAddr::V4(address) => Ok(format!(
            "{:08X}:{:04X}",
            u32::from_le_bytes(address.ip().octets()),
            address.port()
        )),
        SocketAddr::V6(_) => bail!("{address} is not an IPv4 address"),
    };
    let ends = format!("{} {} 01 ", hex(server)?, hex(client)?);
    Ok(fs::read_to_string("/proc/net/tcp")?.contains(&ends))
}

async fn client_that_reads_nothing_is_disconnected(fixture: &Fixture) -> Result<()> {
    // The longest accepted comment, of a character that occurs nowhere else.
    const COMMENT_BYTES: usize = 4096;
    const LETTER: char = '~';
    // More data than the kernel buffers for one connection.
    const PUBLICATIONS_MAX: usize = 5000;

    let api = Api::new(fixture)?;
    let serving = listen(&api).await?;
    let at = serving.address();
    let mut silent_client = connect_without_reading(&api, at).await?;
    let response = api.send("GET", "/events", &[], None).await?;
    let mut others = response.into_body();
    events(&mut others, 1).await?;

    let end = silent_client.local_addr()?;
    let mut messages = 0;
    while is_open(at, end)? {
        ensure!(
            messages < PUBLICATIONS_MAX,
            "the client was not disconnected"
        );

        let change = Change {
            content: format!("a = {messages}").into(),
            comment: LETTER.to_string().repeat(COMMENT_BYTES),
            ..Change::default()
        };
        api.center
            .publish(&api.name, change, ExpectedVersion::Any)
            .await?;

        // A client that reads still receives every event.
        events(&mut others, 1).await?;
        messages += 1;
    }
    ensure!(messages > 0);

    let mut taken = 0;
    let mut buffer = vec![0; 64 << 10];
    loop {
        match timeout(STEP_TIMEOUT, silent_client.read(&mut buffer)).await? {
            Ok(0) | Err(_) => break,
            Ok(bytes) => {
                let letters = buffer[..bytes].iter().filter(|byte| **byte == LETTER as u8);
                taken += letters.count();
            }
        }
    }

    let events = taken / COMMENT_BYTES;
    println!("{messages} events published, {events} buffered for the client that reads nothing");
    ensure!(
        taken < messages * COMMENT_BYTES,
        "the server buffered all events for the client"
    );
    Ok(())
}
