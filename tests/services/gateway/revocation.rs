//! Event streams, downloads and WebSockets end when the session of their client ends.

use std::{convert::Infallible, net::SocketAddr, pin::pin};

use axum::{
    Router,
    body::Body,
    extract::{State, WebSocketUpgrade, ws::Message},
    response::{Response, Sse, sse::Event},
    routing::get,
};
use bytes::Bytes;
use catena_app::auth::revoke;
use catena_config::{Change, ConfigCenter, DocumentName, ExpectedVersion};
use framework::wait_until;
use futures_util::{StreamExt, stream};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
    time::timeout,
};

use crate::fixture::{
    STEP_TIMEOUT, TestGateway,
    http_client::{Client, VERSIONS},
};

/// The gateway's own stream, with the events of an application's documents.
const OWN_STREAM: &str = "/v1/config/default/shop/events";

/// Streams of a service behind the gateway. The download has a known length.
const FORWARDED_EVENTS: &str = "/news/events";
const FORWARDED_DOWNLOAD: &str = "/news/download";
const FORWARDED_SOCKET: &str = "/news/socket";

/// An open response.
enum Stream {
    Events(Incoming),
    WebSocket(TcpStream),
}

impl Stream {
    /// The next bytes. `None` if the stream was ended by the gateway.
    async fn next(&mut self) -> Option<Bytes> {
        let next = async {
            match self {
                Self::Events(body) => {
                    let frame = body.frame().await.expect("the stream is not complete");
                    frame.ok()?.into_data().ok()
                }
                Self::WebSocket(stream) => {
                    let mut bytes = vec![0; 4096];
                    let length = stream.read(&mut bytes).await.unwrap_or_default();
                    bytes.truncate(length);
                    (length > 0).then(|| bytes.into())
                }
            }
        };
        timeout(STEP_TIMEOUT, next).await.unwrap()
    }

    /// Reads until a text arrives.
    async fn wait_for(&mut self, text: &str) {
        let mut received = Vec::new();
        while !String::from_utf8_lossy(&received).contains(text) {
            received.extend(self.next().await.expect("the stream has ended"));
        }
    }

    async fn wait_for_end(&mut self) {
        while self.next().await.is_some() {}
    }
}

/// Opens all kinds of streams.
async fn open_streams(gateway: &TestGateway, authorization: &str) -> Vec<Stream> {
    let address = |path| match path {
        OWN_STREAM => gateway.admin_address(),
        _ => gateway.address(),
    };

    let mut streams = Vec::new();
    for path in [OWN_STREAM, FORWARDED_EVENTS, FORWARDED_DOWNLOAD] {
        for version in VERSIONS {
            let mut client = Client::connect(version, address(path)).await;
            let headers = [("authorization", authorization)];
            let request = client.request("GET", path, &headers, "");
            let response = client.begin(request).await.unwrap();
            assert_eq!(response.status(), 200, "{path}");
            streams.push(Stream::Events(response.into_body()));
        }
    }

    for path in [OWN_STREAM, FORWARDED_SOCKET] {
        let mut stream = TcpStream::connect(address(path)).await.unwrap();
        let handshake = format!(
            "GET {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: {authorization}\r\n\
            connection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
            sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        stream.write_all(handshake.as_bytes()).await.unwrap();

        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(stream.read_u8().await.unwrap());
        }
        assert!(head.starts_with(b"HTTP/1.1 101 "), "{path}");
        streams.push(Stream::WebSocket(stream));
    }
    streams
}

/// The texts that the service behind the gateway sends to its clients.
type Texts = watch::Receiver<&'static str>;

async fn next_text(mut texts: Texts) -> Option<(&'static str, Texts)> {
    texts.changed().await.ok()?;
    let text = *texts.borrow_and_update();
    Some((text, texts))
}

async fn send_events(
    State(texts): State<Texts>,
) -> Sse<impl futures_util::Stream<Item = Result<Event, Infallible>>> {
    let texts = stream::unfold(texts, next_text);
    Sse::new(texts.map(|text| Ok(Event::default().data(text))))
}

async fn send_download(State(texts): State<Texts>) -> Response {
    let texts = stream::unfold(texts, next_text);
    let body = Body::from_stream(texts.map(Ok::<_, Infallible>));
    let response = Response::builder().header("content-length", "1000000");
    response.body(body).unwrap()
}

async fn send_messages(State(texts): State<Texts>, upgrade: WebSocketUpgrade) -> Response {
    upgrade.on_upgrade(async move |mut socket| {
        let mut texts = pin!(stream::unfold(texts, next_text));
        while let Some(text) = texts.next().await {
            let _disconnected = socket.send(Message::Text(text.into())).await;
        }
    })
}

/// Starts a service that sends each text to all its clients.
async fn start_service(texts: Texts) -> SocketAddr {
    let router = Router::new()
        .route(FORWARDED_EVENTS, get(send_events))
        .route(FORWARDED_DOWNLOAD, get(send_download))
        .route(FORWARDED_SOCKET, get(send_messages))
        .with_state(texts);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async { axum::serve(listener, router).await });
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn open_streams_end_with_their_session() {
    let gateway = TestGateway::with_authentication().await;
    let (sender, texts) = watch::channel("");
    let url = format!("http://{}", start_service(texts).await);
    gateway.set_routes(json!([{"path": "/news/{*rest}", "url": url}]));
    let ann = gateway.log_in("ann", &["admin"]).await;
    let bob = gateway.log_in("bob", &["admin", "metrics"]).await;
    let mut ann_streams = open_streams(&gateway, &ann).await;
    let mut bob_streams = open_streams(&gateway, &bob).await;

    let kv = gateway.app.kv();
    let token = ann.strip_prefix("Bearer ").unwrap();
    revoke(&*kv, "default", token).await.unwrap();
    for stream in &mut ann_streams {
        stream.wait_for_end().await;
    }

    sender.send("published").unwrap();
    let name = DocumentName::new("default", "shop", "main.yaml").unwrap();
    let change = Change {
        content: "a: 1".into(),
        ..Change::default()
    };
    let center = ConfigCenter::new(kv);
    let published = center.publish(&name, change, ExpectedVersion::Any);
    published.await.unwrap();
    for stream in &mut bob_streams {
        stream.wait_for("published").await;
    }
    let mut client = gateway.admin_client().await;
    let headers = [("authorization", &bob[..])];
    // Ann's event streams and downloads count as requests with status 401: two for each path. Clients
    // can see the end of a stream before it is counted.
    let metrics = wait_until("six streams are counted", STEP_TIMEOUT, async || {
        let metrics = client.call_with("GET", "/metrics", &headers, "").await.body;
        let lines = metrics.lines();
        let ended = lines.filter(|line| line.contains("status=\"401\""));
        let ended = ended.map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap());
        (ended.sum::<u32>() == 6).then_some(metrics)
    });
    let metrics = metrics.await.unwrap();
    assert!(!metrics.contains("status=\"5"), "{metrics}");
}
