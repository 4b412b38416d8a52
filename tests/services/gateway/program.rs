//! What only the program has: flags, commands, the log, and all built-in services together.

use catena_api::example::{Join, Message, chat_service_client::ChatServiceClient, message::Frame};
use framework::{Target, Tool, wait_until};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::{
    fixture::{
        STEP_TIMEOUT, channel,
        http_client::{Client, Version},
        with_token,
    },
    process::GatewayProcess,
};

const JSON: (&str, &str) = ("content-type", "application/json");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_token_names_the_sender_in_a_chat() {
    let process = GatewayProcess::start(json!([]), &[]).await;
    let token = process.token(None);
    let message = Message {
        room: "hall".to_owned(),
        from: "alice".to_owned(),
        text: "over gRPC".to_owned(),
        frame: Some(Frame::Join(Join::default())),
        ..Message::default()
    };
    let request = with_token(tokio_stream::once(message), &token);
    let mut client = ChatServiceClient::new(channel(process.chat));
    let response = client.bidirectional_chat(request).await.unwrap();
    let mut messages = response.into_inner();
    let _confirmation = messages.message().await.unwrap();
    assert_eq!(messages.message().await.unwrap().unwrap().from, "bob");

    let handshake = format!(
        "GET /chat HTTP/1.1\r\nhost: localhost\r\nauthorization: {token}\r\n\
         connection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
         sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    let opened = wait_until("the chat service is found", STEP_TIMEOUT, async || {
        let mut socket = TcpStream::connect(process.gateway).await.unwrap();
        socket.write_all(handshake.as_bytes()).await.unwrap();
        let head = read_until(&mut socket, "\r\n\r\n").await;
        head.starts_with("HTTP/1.1 101 ").then_some(socket)
    });
    let mut socket = opened.await.unwrap();
    let text = br#"{"room":"hall","from":"alice","text":"over a WebSocket"}"#;
    // A text frame with a mask of zeros.
    let head = [0x81, 0x80 | u8::try_from(text.len()).unwrap(), 0, 0, 0, 0];
    socket.write_all(&[&head[..], text].concat()).await.unwrap();
    let received = read_until(&mut socket, "}").await;
    assert!(received.contains(r#""from":"bob""#), "{received}");
}

async fn read_until(socket: &mut TcpStream, end: &str) -> String {
    let mut bytes = Vec::new();
    while !bytes.ends_with(end.as_bytes()) {
        let byte = timeout(STEP_TIMEOUT, socket.read_u8()).await;
        bytes.push(byte.unwrap().unwrap());
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_public_site_opens_no_built_in_service() {
    let paths = ["/{*rest}", "/{service}/{method}", "/admin/**"];
    let access = json!(paths.map(|path| json!({"path": path, "public": true})));
    let process = GatewayProcess::start(access, &[]).await;
    assert_eq!(process.send("GET /app/a", &[], "").await.status, 200);

    let table = process.run("routes").replace(['{', '}'], "");
    let annotated: Vec<_> = table
        .lines()
        .filter(|row| row.contains(" catena-"))
        .collect();
    assert!(annotated.len() > 10, "{table}");

    for row in annotated {
        let cells: Vec<_> = row.split_whitespace().collect();
        let line = format!("{} {}", cells[0], cells[2]);
        assert_eq!(process.send(&line, &[JSON], "").await.status, 401, "{line}");
    }

    for (service, path) in [
        (process.gateway, "/catena.user.v1.Users/Get"),
        (process.user, "/catena.user.v1.Users/Create"),
        (
            process.user,
            "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
        ),
        (process.chat, "/example.ChatService/BidirectionalChat"),
    ] {
        let mut client = Client::connect(Version::Http2, service).await;
        let response = client
            .call_with("POST", path, &[("content-type", "application/grpc")], "")
            .await;
        assert_eq!(response.headers["grpc-status"], "16", "{path}");
        let status = if service == process.gateway { 404 } else { 401 };
        assert_eq!(client.call("GET", "/metrics", None).await.status, status);
    }

    let shown = process.run(&format!("routes --path /v1/config/a/b {}", process.auth));
    for part in [
        "only the admin port",
        "open to a token with the scope admin",
    ] {
        assert!(shown.contains(part), "{shown}");
    }

    for (path, who, why) in [
        (
            "/app/a/b",
            "anyone",
            "auth.access.0 for /{*rest} makes it public",
        ),
        (
            "/users",
            "a token with the scope admin",
            "auth.manage-users",
        ),
        ("/products", "any valid token", "cannot open it"),
        (
            "/admin/balances/ann",
            "a token with the scope admin",
            "the service requires",
        ),
    ] {
        let shown = process.run(&format!("routes --path {path} {}", process.auth));
        assert!(
            shown.contains(&format!("Who may call it: {who}")),
            "{shown}"
        );
        assert!(shown.contains(why), "{shown}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_of_programs_are_listed_and_revoked_by_subject() {
    let process = GatewayProcess::start(json!([]), &[]).await;
    let status = async |token: &str| {
        process
            .send("GET /app", &[("authorization", token)], "")
            .await
            .status
    };

    let token = process.token(Some("metrics"));
    process.run(&format!("ctl auth token other {}", process.auth));

    let listed = process.run("ctl auth tokens --subject bob");
    assert!(
        listed.contains("metrics") && listed.lines().count() == 2,
        "{listed}"
    );
    assert_eq!(status(&token).await, 200);
    assert!(
        process
            .run("ctl auth revoke --subject bob")
            .contains("1 listed")
    );

    let refused = wait_until("the token is refused", STEP_TIMEOUT, async || {
        (status(&token).await == 401).then_some(())
    });
    refused.await.unwrap();

    let listed = process.run("ctl auth tokens");
    assert!(
        listed.contains("other") && listed.lines().count() == 2,
        "{listed}"
    );
    assert_eq!(status(&process.token(None)).await, 200);
}

#[test]
fn an_empty_value_does_not_turn_authentication_off() {
    let catena = || Tool::new(Target::Catena.program().unwrap());
    for refused in [
        catena().run(&["run", "--auth="]),
        catena().run(&["run", "--auth", " "]),
        catena().env("CATENA_AUTH", "").run(&["run"]),
    ] {
        let message = refused.unwrap().err().unwrap();
        assert!(message.contains("expected a file or `store`"), "{message}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rule_for_the_chat_applies_to_its_grpc_method() {
    let access = json!([{"path": "/chat", "scopes": ["support"]}]);
    let process = GatewayProcess::start(access, &[]).await;
    let token = process.token(None);
    let headers = [
        ("authorization", &token[..]),
        ("content-type", "application/grpc"),
    ];

    let mut client = Client::connect(Version::Http2, process.chat).await;
    let path = "/example.ChatService/BidirectionalChat";
    let response = client.call_with("POST", path, &headers, "").await;
    assert_eq!(response.headers["grpc-status"], "7");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn public_settings_reserve_the_management_of_users() {
    let process = GatewayProcess::start(json!([]), &[]).await;
    let public = process.run(&format!("ctl auth public {}", process.auth));
    let public: Value = serde_json::from_str(&public).unwrap();
    assert_eq!(public["auth"]["manage-users"], json!(["admin"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_has_the_client_behind_trusted_proxies() {
    let flags = ["--trusted-proxies=127.0.0.1,10.0.0.0/8"];
    let process = GatewayProcess::start(json!([]), &flags).await;
    let token = process.token(None);
    let headers = [
        ("authorization", &token[..]),
        ("x-forwarded-for", "192.0.2.1, 203.0.113.7:50001, 10.0.0.5"),
    ];

    process.send("GET /app/sms", &headers, "").await;
    let logged = process.running.wait_for_output("203.0.113.7:50001");
    logged.await.unwrap();
}
