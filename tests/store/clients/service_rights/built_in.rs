//! The gateway, the user service and the chat service, each in a process with its own user.

use anyhow::{Context, Result, ensure};
use framework::{RunningTool, Target, free_port, http_request_with, wait_until};
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::{net::TcpStream, time::timeout};
use tokio_tungstenite::{client_async, tungstenite::client::IntoClientRequest};

use super::store::{STEP_TIMEOUT, Store};

/// Turns on the features of the gateway that use the store.
const GATEWAY_DOCUMENT: &str = "gateway:
  upstreams: { user: { subset: 1 } }
  policies:
    paths:
      - { path: /users, methods: [POST], respond-async: true }
      - { path: /ping, limits: [{ rate: 1/h, shared: true }] }
";

/// A client of the gateway.
struct Client {
    address: String,
    authorization: String,
}

impl Client {
    /// Sends a request such as `GET /ping`, and returns the status and the body, if it is JSON.
    async fn send(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Result<(u16, Value)> {
        let (method, path) = line.split_once(' ').context("no method")?;
        let mut headers = headers.to_vec();
        headers.push(("authorization", self.authorization.as_str()));
        headers.retain(|(_, value)| !value.is_empty());
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        let response = http_request_with(&self.address, method, path, &headers, &body).await?;
        let body = serde_json::from_str(&response.body).unwrap_or_default();
        Ok((response.status, body))
    }

    /// Repeats a request until it has this status, and returns the field `data` of the response.
    async fn expect(
        &self,
        status: u16,
        line: &str,
        headers: &[(&str, &str)],
        body: &Value,
    ) -> Result<Value> {
        let what = format!("{line} has status {status}");
        let mut last = None;
        let data = wait_until(&what, STEP_TIMEOUT, async || {
            let response = last.insert(self.send(line, headers, body).await);
            let (found, body) = response.as_ref().ok()?;
            (*found == status).then(|| body["data"].clone())
        });
        data.await
            .with_context(|| format!("last response: {last:?}"))
    }

    async fn get(&self, status: u16, path: &str) -> Result<Value> {
        self.expect(status, &format!("GET {path}"), &[], &Value::Null)
            .await
    }

    /// Sends a text to a chat room, and waits until it comes back.
    async fn chat(&self) -> Result<()> {
        let mut request = format!("ws://{}/chat", self.address).into_client_request()?;
        request
            .headers_mut()
            .insert("authorization", self.authorization.parse()?);

        let stream = TcpStream::connect(&self.address).await?;
        let (mut socket, _response) = client_async(request, stream).await?;
        let message = json!({"room": "lobby", "from": "ann", "text": "good morning"});
        socket.send(message.to_string().into()).await?;

        loop {
            let message = timeout(STEP_TIMEOUT, socket.next()).await?;
            if message
                .context("the chat has ended")??
                .to_text()?
                .contains("good morning")
            {
                return Ok(());
            }
        }
    }
}

fn run(store: &Store, service: &str, flags: &[&str]) -> Result<RunningTool> {
    let program = store.program(&format!("{service}~default"))?;
    program.spawn(&[&["run", service, "--log-level=debug"], flags].concat())
}

pub(super) async fn built_in_services_do_their_jobs(target: Target) -> Result<()> {
    let (store, dir) = (Store::start(target).await?, tempfile::tempdir()?);
    for arguments in ["gateway", "user --auth-documents", "chat --auth-documents"] {
        store.grant(arguments)?;
    }
    let file = dir.path().join("auth.yaml").display().to_string();
    let auth = format!("--auth={file}");
    store.ctl(&format!("auth init {file}"), "")?.ok()?;
    let public = store.ctl(&format!("auth public {auth}"), "")?.ok()?;
    store.ctl("config put auth public.yaml -", &public)?.ok()?;
    store
        .ctl("config put gateway a.yaml -", GATEWAY_DOCUMENT)?
        .ok()?;
    let account = ["ctl", "auth", "put", "ann", "--scope=admin"];
    let as_gateway = store.program("gateway~default")?;
    as_gateway.run_with_input(&account, "secret")?.ok()?;

    let address = format!("127.0.0.1:{}", free_port());
    let listen = format!("--gateway-listen={address}");
    let [admin, nacos] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let flags = [
        &auth,
        &listen,
        "--gateway-admin-listen",
        &admin,
        "--gateway-nacos-listen",
        &nacos,
    ];
    let services = [
        run(&store, "gateway", &flags)?,
        run(
            &store,
            "user",
            &[
                "--auth=store",
                "--user-listen=127.0.0.1:0",
                "--user-database=store:",
            ],
        )?,
        run(
            &store,
            "chat",
            &["--auth=store", "--chat-listen=127.0.0.1:0"],
        )?,
    ];
    let used = use_services(&store, address, admin, nacos).await;
    // Background tasks only log their errors.
    for service in &services {
        let log = service.output();
        let denied = log.lines().find(|line| line.contains("permission denied"));
        ensure!(denied.is_none(), "{denied:?}");
    }
    used
}

async fn use_services(store: &Store, address: String, admin: String, nacos: String) -> Result<()> {
    for service in ["user", "chat"] {
        store
            .wait_for_key(&format!("/registry/v1/default/{service}/"), "\"up\"")
            .await?;
    }
    let authorization = String::new();
    let mut client = Client {
        address,
        authorization,
    };
    let login = json!({"username": "ann", "password": "secret"});
    let tokens = client.expect(200, "POST /auth/login", &[], &login).await?;
    let token = tokens["access_token"].as_str().context("no token")?;
    client.authorization = format!("Bearer {token}");
    let [admin, nacos] = [admin, nacos].map(|address| Client {
        address,
        authorization: client.authorization.clone(),
    });

    use_users(&client).await?;
    wait_until("a chat message is delivered", STEP_TIMEOUT, async || {
        client.chat().await.ok()
    })
    .await?;
    store
        .wait_for_key("/chat/v1/default/lobby/", "good morning")
        .await?;

    let publish = "PUT /v1/config/default/user/a.json";
    let published = admin
        .send(
            publish,
            &[("if-none-match", "*")],
            &json!({"content": "{}"}),
        )
        .await?;
    ensure!(published.0 / 100 == 2, "{published:?}");
    store
        .wait_for_key("/config-listener/v1/default/user/", "a.json")
        .await?;
    admin.get(200, "/v1/config/default/user/listeners").await?;
    admin
        .get(200, "/v1/config/default/user/a.json/history")
        .await?;

    // The gateway reports its demand only while clients exceed the limit.
    let pings = async { while client.get(429, "/ping").await.is_ok() {} };
    tokio::select! {
        () = pings => anyhow::bail!("the shared limit has no effect"),
        reported = store.wait_for_key("/limits/v1/default/", "") => reported?,
    }
    store
        .wait_for_key("/registry-client/v1/default/user/", "")
        .await?;
    store
        .wait_for_key("/config-listener/v1/default/auth/", "applied")
        .await?;

    store.grant("gateway --nacos")?;
    let register = "POST /nacos/v1/ns/instance?serviceName=shop&ip=127.0.0.1&port=1";
    nacos.expect(200, register, &[], &Value::Null).await?;
    nacos
        .get(200, "/nacos/v1/ns/service/list?pageNo=1&pageSize=9")
        .await?;

    let session = json!({"refresh_token": tokens["refresh_token"]});
    let ended = client.send("POST /auth/logout", &[], &session).await?;
    ensure!(ended.0 / 100 == 2, "{ended:?}");
    client.get(401, "/users").await.map(drop)
}

/// Creates a user with an idempotency key, and another one in a job.
async fn use_users(client: &Client) -> Result<()> {
    client.get(200, "/users").await?;
    let ann = json!({"name": "Ann", "email": "ann@example.com"});
    let key = [("idempotency-key", "1")];
    let created = client.expect(201, "POST /users", &key, &ann).await?;
    let replayed = client.expect(201, "POST /users", &key, &ann).await?;
    ensure!(
        created["name"] == "Ann" && replayed == created,
        "{replayed}"
    );

    let bob = json!({"name": "Bob", "email": "bob@example.com"});
    let job = client
        .expect(202, "POST /users", &[("prefer", "respond-async")], &bob)
        .await?;
    let job = format!("/jobs/{}", job["id"].as_str().context("no job")?);
    wait_until("the job is done", STEP_TIMEOUT, async || {
        (client.get(200, &job).await.ok()?["state"] == "done").then_some(())
    })
    .await?;
    let users = client.get(200, "/users").await?.to_string();
    ensure!(users.contains("Ann") && users.contains("Bob"), "{users}");
    Ok(())
}
