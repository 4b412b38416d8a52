//! A gateway that is stopped lets the streams of upstreams finish.

use std::time::Duration;

use axum::{
    Router,
    extract::{WebSocketUpgrade, ws::close_code},
    routing::get,
};
use framework::wait_until;
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

use super::fixture::{Killable, Options, STEP_TIMEOUT, TestGateway};

/// The text `a` from a client, with a mask of zeros, and from a server.
const FROM_CLIENT: [u8; 7] = [0x81, 0x81, 0, 0, 0, 0, b'a'];
const FROM_SERVER: [u8; 3] = [0x81, 1, b'a'];

/// Starts a gateway, and opens a WebSocket to a service that returns each message.
async fn open_websocket(
    stop_timeout: Duration,
) -> (
    TestGateway,
    Killable<catena_registry::Registration>,
    BufReader<TcpStream>,
) {
    let mut options = Options::default();
    options.settings = options.settings.stop_timeout(stop_timeout);
    let gateway = TestGateway::start_with(options).await;

    let echo = async |upgrade: WebSocketUpgrade| {
        upgrade.on_upgrade(async |mut socket| {
            while let Some(Ok(message)) = socket.recv().await {
                let _has_left = socket.send(message).await;
            }
        })
    };
    let service = gateway
        .service(("echo", ""), Router::new().route("/echo", get(echo)))
        .await;
    gateway.set_routes(json!([{"path": "/echo", "service": "echo"}]));
    gateway.wait_for("/echo").await;

    let request = "GET /echo HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
                   sec-websocket-version: 13\r\nsec-websocket-key: a\r\n\r\n";
    let mut socket = BufReader::new(TcpStream::connect(gateway.address()).await.unwrap());
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert_ne!(socket.read_line(&mut head).await.unwrap(), 0, "{head}");
    }
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");
    (gateway, service, socket)
}

/// G17.
#[tokio::test]
async fn websocket_works_until_its_client_leaves_a_stopping_gateway() {
    let (gateway, _service, mut socket) = open_websocket(Duration::from_secs(3600)).await;
    let talk = async {
        let is_refused = async || TcpStream::connect(gateway.address()).await.err();
        wait_until("the port is closed", STEP_TIMEOUT, is_refused)
            .await
            .unwrap();

        socket.write_all(&FROM_CLIENT).await.unwrap();
        let mut answer = [0; FROM_SERVER.len()];
        socket.read_exact(&mut answer).await.unwrap();
        assert_eq!(answer, FROM_SERVER);
        drop(socket);
    };
    tokio::join!(gateway.app.shut_down(), talk);
}

#[tokio::test]
async fn websocket_is_told_when_the_stop_timeout_has_passed() {
    let (gateway, _service, mut socket) = open_websocket(Duration::from_millis(100)).await;
    let close_frame = async {
        let mut frame = [0; 4];
        socket.read_exact(&mut frame).await.unwrap();
        drop(socket);
        frame
    };
    let ((), frame) = tokio::join!(gateway.app.shut_down(), close_frame);
    assert_eq!(frame[2..], close_code::AWAY.to_be_bytes());
}
