//! Access rules and limits hold for every way to send a request.

use std::{fs, net::SocketAddr};

use axum::{Router, http::Request};
use catena_api::{
    example::{Join, Message, chat_service_client::ChatServiceClient, message::Frame},
    user::{DeleteUserRequest, users_client::UsersClient},
};
use catena_app::auth::AuthSettings;
use framework::{Cluster, RunningTool, Setup, Target, Tool, free_port, http_get, wait_until};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tonic::Code;

use crate::fixture::{
    deployment::STEP_TIMEOUT,
    http_client::{Client, Response, Version},
    testbed::channel,
};

/// `catena run gateway user chat` with the settings of `catena ctl auth init`. Below `/app` is a
/// service that returns the target and the `x-forwarded-for` that it gets.
struct Process {
    running: RunningTool,
    catena: Tool,
    /// The flag `--auth`, with the settings.
    auth: String,
    gateway: SocketAddr,
    user: SocketAddr,
    chat: SocketAddr,
    _store: Cluster,
    _directory: TempDir,
}

impl Process {
    async fn start(access: Value, policies: Value, flags: &[&str]) -> Self {
        let store = Cluster::start(Setup::new(Target::InProcess, 1)).await;
        let store = store.unwrap();
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("auth.yaml");
        let template = AuthSettings::template("catena").unwrap();
        fs::write(&file, format!("{template}  access: {access}\n")).unwrap();
        let catena = Tool::new(Target::Catena.program().unwrap())
            .env("CATENA_ENDPOINTS", &store.members[0].endpoint());
        let auth = format!("--auth={}", file.display());
        let address = || SocketAddr::from(([127, 0, 0, 1], free_port()));
        let (gateway, user, chat) = (address(), address(), address());
        let document = json!({"gateway": {
            "request-timeout": "60s",
            "call-timeout": "60s",
            "routes": [
                {"path": "/app/{*rest}", "url": format!("http://{}", echo_service().await)},
                {"path": "/catena.user.v1.Users/{method}", "url": format!("http://{user}")},
            ],
            "policies": {"paths": policies},
        }});
        let put = ["ctl", "config", "put", "gateway", "a.json", "-"];
        let put = catena.run_with_input(&put, &document.to_string());
        put.unwrap().ok().unwrap();
        let line = format!(
            "run gateway user chat {auth} --user-database=store: \
             --gateway-listen={gateway} --user-listen={user} --chat-listen={chat}"
        );
        let arguments: Vec<_> = line.split(' ').chain(flags.iter().copied()).collect();
        let running = catena.spawn(&arguments).unwrap();
        for address in [gateway, user, chat] {
            let ready = wait_until("the service is ready", STEP_TIMEOUT, async || {
                let response = http_get(&address.to_string(), "/readyz").await.ok()?;
                (response.status == 200).then_some(())
            });
            let ready = ready.await;
            ready.unwrap_or_else(|error| panic!("{error}: {}", running.output()));
        }
        Self {
            running,
            catena,
            auth,
            gateway,
            user,
            chat,
            _store: store,
            _directory: directory,
        }
    }

    /// The value of `Authorization` for `bob`.
    fn token(&self, scope: Option<&str>) -> String {
        let mut arguments = vec!["ctl", "auth", "token", "bob", &self.auth];
        arguments.extend(scope.into_iter().flat_map(|scope| ["--scope", scope]));
        let token = self.catena.run(&arguments).unwrap().ok().unwrap();
        format!("Bearer {}", token.trim())
    }

    /// The output of a command whose arguments are separated by spaces.
    fn run(&self, line: &str) -> String {
        let arguments: Vec<_> = line.split(' ').collect();
        self.catena.run(&arguments).unwrap().ok().unwrap()
    }

    /// Sends a request such as `GET /users` to the gateway.
    async fn send(&self, line: &str, headers: &[(&str, &str)], body: &str) -> Response {
        let (method, target) = line.split_once(' ').unwrap();
        let mut client = Client::connect(Version::Http1, self.gateway).await;
        client.call_with(method, target, headers, body).await
    }

    /// Deletes a user that does not exist, over gRPC and gRPC-web. Returns the status of both calls.
    async fn delete_by_grpc(&self, token: &str) -> Code {
        let request = with_token(DeleteUserRequest { id: 7 }, token);
        let deleted = UsersClient::new(channel(self.user)).delete(request).await;
        let code = deleted.unwrap_err().code();
        let headers = [
            ("authorization", token),
            ("content-type", "application/grpc-web"),
        ];
        let line = "POST /catena.user.v1.Users/Delete";
        let response = self.send(line, &headers, "\0\0\0\0\x02\x08\x07").await;
        let status = response.headers["grpc-status"].as_bytes();
        assert_eq!(Code::from_bytes(status), code);
        code
    }
}

async fn echo_service() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let router = Router::new().fallback(async |request: Request<axum::body::Body>| {
        let forwarded = request.headers()["x-forwarded-for"].to_str().unwrap();
        format!("{} for {forwarded}", request.uri())
    });
    tokio::spawn(async { axum::serve(listener, router).await });
    address
}

fn with_token<T>(message: T, token: &str) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let metadata = request.metadata_mut();
    metadata.insert("authorization", token.parse().unwrap());
    request
}

const JSON: (&str, &str) = ("content-type", "application/json");

/// Requests that some services read as `DELETE /app/item/1` or `GET /app/getReport`.
const SPELLINGS: [(&str, Option<&str>); 19] = [
    ("DELETE /app/item;v=1/1", None),
    ("DELETE /app/item%3Bv=1/1", None),
    ("DELETE /app/;v/item/1", None),
    ("DELETE /app/item/1;v/x", None),
    ("DELETE /app/item\\1", None),
    ("DELETE /app/item%5c1", None),
    ("DELETE /app/item%2F1;a%2Fb", None),
    ("DELETE /app/item;a%2Fb/1", None),
    ("DELETE /app/ITEM/1", None),
    ("DELETE /app/%49tem/1", None),
    ("DELETE /app/%C4%B1tem/1", None),
    ("GET /app/getreport", None),
    ("GET /app/GETREPORT;a", None),
    ("POST /app/item/1?a=b&_method=delete", None),
    ("POST /app/item/1?%5Fmethod=%44ELETE", None),
    ("POST /app/item/1", Some("x-http-method-override")),
    ("POST /app/item/1", Some("x_http_method_override")),
    ("GET /app/Item;v/1", Some("x-http-method")),
    ("PUT /app/item/1", Some("x-method-override")),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn access_rules_hold_for_all_spellings() {
    let access = json!([
        {"path": "/app/item/{id}", "methods": ["DELETE"], "scopes": ["admin"]},
        {"path": "/app/getReport", "scopes": ["admin"]},
        {"path": "/app/Pub/{*rest}", "public": true},
    ]);
    let process = Process::start(access, json!([]), &[]).await;
    let (plain, admin) = (process.token(None), process.token(Some("admin")));
    for (line, name) in SPELLINGS {
        let send = async |token: &str| {
            let mut headers = vec![("authorization", token)];
            headers.extend(name.map(|name| (name, "patch, Delete")));
            process.send(line, &headers, "").await
        };
        assert_eq!(send(&plain).await.status, 403, "{line} {name:?}");
        let (_method, target) = line.split_once(' ').unwrap();
        assert_eq!(send(&admin).await.body, format!("{target} for 127.0.0.1"));
    }
    for (line, status) in [
        ("GET /app/Pub/A%2Fb;v=1", 200),
        ("GET /app/pub/a", 401),
        ("GET /app/Pub/..;/getReport", 400),
        ("GET /app/Pub/%2e.%3Bv/getReport", 400),
        ("GET /app/Pub/a%2Fb%5Cc\\d%3Be/f;g/h", 400),
    ] {
        assert_eq!(process.send(line, &[], "").await.status, status, "{line}");
    }
    let preflight = [("access-control-request-method", "PUT")];
    for (query, status) in [("", 200), ("?_method=DELETE", 401)] {
        let line = format!("OPTIONS /app/item/1{query}");
        assert_eq!(process.send(&line, &preflight, "").await.status, status);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn limits_hold_for_all_spellings() {
    let policies = json!([
        {"path": "/app/{*rest}", "limits": ["1000/s"], "respond-async": true},
        {"path": "/app/item/{id}", "methods": ["DELETE"], "limits": ["1/24h"]},
        {"path": "/app/getReport", "limits": ["1/24h"]},
    ]);
    let process = Process::start(json!([]), policies, &[]).await;
    let token = process.token(None);
    let headers = [("authorization", &token[..]), ("prefer", "respond-async")];
    for line in ["DELETE /app/item/1", "GET /app/getReport"] {
        assert_eq!(process.send(line, &headers, "").await.status, 200, "{line}");
    }
    for (line, name) in SPELLINGS {
        let mut headers = headers.to_vec();
        headers.extend(name.map(|name| (name, "DELETE")));
        let response = process.send(line, &headers, "").await;
        assert_eq!(response.status, 429, "{line} {name:?}");
    }
    let other = process.send("DELETE /app/Other;v", &headers, "").await;
    assert_eq!(other.status, 202);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rule_applies_to_all_paths_of_its_operation() {
    let access = json!([
        {"path": "/users/{id}", "methods": ["GET", "DELETE"], "scopes": ["support"]},
        {"path": "/catena.user.v1.Users/Create", "methods": ["POST"], "scopes": ["support"]},
        {"path": "/example.UserService/GetUser", "public": true},
        {"path": "/chat", "scopes": ["support"]},
    ]);
    let process = Process::start(access, json!([]), &[]).await;
    let (plain, support) = (process.token(None), process.token(Some("support")));
    for (line, status) in [
        ("GET /user/7", 404),
        ("HEAD /user/7", 404),
        ("DELETE /users/7", 404),
        ("POST /users", 400),
    ] {
        for (token, status) in [(&plain, 403), (&support, status)] {
            let headers = [("authorization", &token[..]), JSON];
            let response = process.send(line, &headers, "").await;
            assert_eq!(response.status, status, "{line}");
        }
    }
    assert_eq!(process.delete_by_grpc(&plain).await, Code::PermissionDenied);
    assert_eq!(process.delete_by_grpc(&support).await, Code::NotFound);
    let headers = [
        ("authorization", &plain[..]),
        ("content-type", "application/grpc"),
    ];
    for (service, method, path) in [
        (process.user, "PUT", "/catena.user.v1.Users/Create"),
        (process.user, "POST", "/example.UserService/GetUser"),
        (
            process.chat,
            "POST",
            "/example.ChatService/BidirectionalChat",
        ),
    ] {
        let mut client = Client::connect(Version::Http2, service).await;
        let response = client.call_with(method, path, &headers, "").await;
        assert_eq!(response.headers["grpc-status"], "7", "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_settings_reserve_the_management_of_users() {
    // Neither a catch-all nor a public rule for another path replaces `manage-users`.
    let access = json!([
        {"path": "/{*rest}"},
        {"path": "/readyz", "public": true},
        {"path": "/catena.user.v1.Users/List", "public": true},
    ]);
    let process = Process::start(access, json!([]), &[]).await;
    let (plain, admin) = (process.token(None), process.token(Some("admin")));
    let alice = r#"{"name":"Alice","email":"alice@example.com"}"#;
    for (line, token, status) in [
        ("POST /users", &plain, 201),
        ("GET /users/1", &plain, 200),
        ("GET /users", &plain, 403),
        ("PUT /users/1", &plain, 403),
        ("PATCH /users/1", &plain, 403),
        ("DELETE /users/1", &plain, 403),
        ("GET /users", &admin, 200),
        ("PATCH /users/1", &admin, 200),
        ("DELETE /users/1", &admin, 204),
    ] {
        let headers = [("authorization", &token[..]), JSON];
        let body = if line.starts_with('P') { alice } else { "" };
        let response = process.send(line, &headers, body).await;
        assert_eq!(response.status, status, "{line}");
    }
    assert_eq!(process.delete_by_grpc(&plain).await, Code::PermissionDenied);
    assert_eq!(process.delete_by_grpc(&admin).await, Code::NotFound);
    let public = process
        .catena
        .run(&["ctl", "auth", "public", &process.auth])
        .unwrap();
    let public: Value = serde_json::from_str(&public.ok().unwrap()).unwrap();
    assert_eq!(public["auth"]["manage-users"], json!(["admin"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_token_names_the_sender_in_a_chat() {
    let process = Process::start(json!([]), json!([]), &[]).await;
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
async fn trusted_proxies_report_the_address_of_the_client() {
    let policies = json!([
        {"path": "/app/sms", "limits": ["1/24h"]},
        {"path": "/app/job", "respond-async": true},
    ]);
    let flags = ["--trusted-proxies=127.0.0.1,10.0.0.0/8"];
    let process = Process::start(json!([]), policies, &flags).await;
    let token = process.token(None);
    let send = async |line: &str, forwarded: &str, body: &str| {
        let headers = [
            ("authorization", &token[..]),
            ("x-forwarded-for", forwarded),
            ("prefer", "respond-async"),
            JSON,
        ];
        process.send(line, &headers, body).await
    };
    let chain = "192.0.2.1, 203.0.113.7:50001, 10.0.0.5";
    let expected = "for 203.0.113.7, 10.0.0.5, 127.0.0.1";
    let response = send("GET /app/sms", chain, "").await;
    assert_eq!(response.body, format!("/app/sms {expected}"));
    let logged = process.running.wait_for_output("203.0.113.7:50001");
    logged.await.unwrap();
    for (forwarded, status) in [("192.0.2.2, 203.0.113.7", 429), ("203.0.113.8", 200)] {
        assert_eq!(send("GET /app/sms", forwarded, "").await.status, status);
    }

    let job = send("POST /app/job", chain, "{}").await;
    let read = format!("GET {}", job.headers["location"].to_str().unwrap());
    let finished = wait_until("the job has run", STEP_TIMEOUT, async || {
        let response = send(&read, chain, "").await;
        response.body.contains(expected).then_some(())
    });
    finished.await.unwrap();

    let guess = r#"{"username":"alice","password":"guess"}"#;
    let refused = wait_until("logins are refused", STEP_TIMEOUT, async || {
        let response = send("POST /auth/login", "192.0.2.1", guess).await;
        (response.status == 429).then_some(())
    });
    refused.await.unwrap();
    let other = send("POST /auth/login", "192.0.2.2", guess).await;
    assert_eq!(other.reason(), "LOGIN_FAILED");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_listed_proxies_are_believed() {
    let access = json!([{"path": "/app/sms", "public": true}]);
    let policies = json!([{"path": "/app/sms", "limits": ["1/24h"]}]);
    for (flags, expected) in [
        (&[][..], "192.0.2.1, 127.0.0.1"),
        (&["--trusted-proxies=10.0.0.0/8"], "127.0.0.1"),
    ] {
        let process = Process::start(access.clone(), policies.clone(), flags).await;
        let send = async |forwarded: &str| {
            let headers = [("x-forwarded-for", forwarded)];
            process.send("GET /app/sms", &headers, "").await
        };
        let response = send("192.0.2.1").await;
        assert_eq!(response.body, format!("/app/sms for {expected}"));
        assert_eq!(send("192.0.2.2").await.status, 429);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_limit_by_a_header_ignores_the_port_of_an_address() {
    let limit = json!({"rate": "1/24h", "by": {"header": "x-forwarded-for"}});
    let policies = json!([{"path": "/ping", "limits": [limit]}]);
    let process = Process::start(json!([]), policies, &[]).await;
    for (forwarded, status) in [
        ("203.0.113.7", 200),
        ("203.0.113.7:50001", 429),
        ("203.0.113.8:50001, 10.0.0.5", 200),
        ("203.0.113.8:50002, 10.0.0.5:80", 429),
        ("2001:db8::1", 200),
        ("[2001:DB8::2]:50001", 429),
        ("key:1", 200),
        ("key:2", 200),
    ] {
        let headers = [("x-forwarded-for", forwarded)];
        let response = process.send("GET /ping", &headers, "").await;
        assert_eq!(response.status, status, "{forwarded}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_public_site_opens_no_built_in_service() {
    let paths = ["/{*rest}", "/{service}/{method}", "/admin/**"];
    let access = json!(paths.map(|path| json!({"path": path, "public": true})));
    let process = Process::start(access, json!([]), &[]).await;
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
        assert_eq!(client.call("GET", "/metrics", None).await.status, 401);
    }
    for (path, who, why) in [
        (
            "/app/a/b",
            "anyone",
            "auth.access.0 for /{*rest} makes it public",
        ),
        (
            "/v1/config/a/b",
            "a token with the scope admin",
            "the default for /v1/config/",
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
    let process = Process::start(json!([]), json!([]), &[]).await;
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
