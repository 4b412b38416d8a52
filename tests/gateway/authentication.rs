//! Authentication, from the point of view of the gateway's clients.

use std::{
    fs,
    future::poll_fn,
    net::{IpAddr, SocketAddr, TcpListener},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};

use catena_app::{
    App, AuthSource, Keyring, Language, Settings,
    auth::{Account, Accounts, AuthSettings, TOKEN_INVALID, revoke},
};
use catena_client::Kv;
use catena_gateway::{UserClient, routes};
use catena_middleware::Outbound;
use catena_redis::Redis;
use catena_registry::config::{Change, ConfigCenter, DocumentName, ExpectedVersion};
use catena_services::user::{UserOptions, UserService};
use framework::{Cluster, Setup, Target, programs, programs::RedisServer, skip, wait_until};
use futures_util::FutureExt;
use serde_json::Value;
use tempfile::TempDir;
use tonic::Code;

use crate::fixture::{
    full_gateway::FullGateway,
    http_client::{Client, Response, VERSIONS, Version},
    testbed::channel,
};

/// PyJWT, and what it needs for public keys.
const PACKAGES: &str = "pyjwt==2.15.1 cryptography==51.0.1 cffi==2.1.1 pycparser==3.12";

const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A gateway and a user service, each on a port of its own. Both require tokens.
struct Secured {
    app: App,
    user: UserService,
    gateway: SocketAddr,
    grpc: SocketAddr,
    _directory: TempDir,
}

impl Secured {
    async fn start(kv: Arc<dyn Kv>, auth: AuthSource) -> Self {
        // The language applies to the whole process, and other tests expect this one.
        let settings = Settings::new("secured")
            .language(Language::Chinese)
            .listen("127.0.0.1:0")
            .drain_delay(Duration::ZERO)
            .auth(Some(auth));
        let app = App::with_store(kv, settings).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let user = UserService::open(UserOptions {
            database: format!("sqlite:{}", directory.path().join("users.db").display()),
            age_min: 0,
            hosts: app.hosts(),
            health: app.health(),
            registry: app.metrics(),
            metrics: app.request_metrics(),
        });
        let user = user.await.unwrap();
        let service = user.definition().without_registration();
        let grpc = app.start(service).await.unwrap().address();
        let users = UserClient::remote(Outbound::default().transport(channel(grpc)));
        let login = routes::auth::router(app.authenticator().unwrap());
        let gateway = catena_gateway::definition(users, login, None).without_registration();
        let gateway = app.start(gateway).await.unwrap().address();
        Self {
            app,
            user,
            gateway,
            grpc,
            _directory: directory,
        }
    }

    async fn get(&self, path: &str, token: &str) -> Response {
        let mut client = Client::connect(Version::Http1, self.gateway).await;
        let authorization = format!("Bearer {token}");
        client
            .call_with("GET", path, &[("authorization", &authorization)], "")
            .await
    }

    async fn post(&self, path: &str, body: &Value) -> Response {
        let mut client = Client::connect(Version::Http1, self.gateway).await;
        client.call("POST", path, Some(&body.to_string())).await
    }

    async fn log_in(&self, password: &str) -> Response {
        let body = serde_json::json!({"username": "ann", "password": password});
        self.post("/auth/login", &body).await
    }

    async fn stop(self) {
        self.app.shut_down().await;
        self.user.close().await;
    }
}

async fn store() -> (Cluster, Arc<dyn Kv>) {
    let store = Cluster::start(Setup::new(Target::InProcess, 1)).await;
    let store = store.unwrap();
    let kv = store.members[0].embedded().unwrap();
    (store, kv)
}

/// Settings with a new key and logins, in which any token can list users.
fn template() -> String {
    let text = AuthSettings::template("catena").unwrap();
    text.replace("manage-users: [admin]", "manage-users: []")
}

/// Settings with logins, in a file.
fn settings_file() -> (TempDir, AuthSource) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("auth.yaml");
    fs::write(&path, template()).unwrap();
    (directory, AuthSource::File(path))
}

async fn create_account(kv: &Arc<dyn Kv>, scopes: &[&str]) {
    let account = Account {
        name: "ann".to_owned(),
        scopes: scopes.iter().map(|scope| (*scope).to_owned()).collect(),
    };
    let accounts = Accounts::new(kv.clone(), "default");
    accounts
        .put(&account, "open sesame".to_owned())
        .await
        .unwrap();
}

fn field(response: &Response, name: &str) -> String {
    let body = response.json();
    let value = body["data"][name].as_str();
    value.unwrap_or_else(|| panic!("{response:?}")).to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_of_another_library_are_judged_correctly() {
    let program = match programs::python("tokens.py", PACKAGES) {
        Ok(program) => program,
        Err(missing) => {
            skip("tokens_of_another_library_are_judged_correctly", &missing).unwrap();
            return;
        }
    };
    let output = program.run::<&str>(&[]).unwrap().ok().unwrap();
    let cases: Value = serde_json::from_str(&output).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("auth.json");
    fs::write(&path, cases["settings"].to_string()).unwrap();
    let (_store, kv) = store().await;
    let secured = Secured::start(kv, AuthSource::File(path)).await;
    let tokens = cases["tokens"].as_array().unwrap();
    assert!(tokens.len() >= 40);
    for case in tokens {
        let response = secured.get("/users", case["token"].as_str().unwrap()).await;
        let expected = if case["valid"] == true { 200 } else { 401 };
        assert_eq!(response.status, expected, "{}: {response:?}", case["name"]);
    }
    secured.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_path_needs_its_scope() {
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    let secured = Secured::start(kv.clone(), auth.clone()).await;
    let settings = auth.read(kv, "default", Keyring::default()).await.unwrap();
    let sign = |scopes: &[&str]| {
        let scopes: Vec<String> = scopes.iter().map(|scope| (*scope).to_owned()).collect();
        settings
            .sign("robot", &scopes, Duration::from_secs(60))
            .unwrap()
    };
    let (plain, metrics) = (sign(&[]), sign(&["metrics"]));
    for version in VERSIONS {
        let mut client = Client::connect(version, secured.gateway).await;
        for (path, token, status, reason) in [
            ("/ping", None, 200, ""),
            ("/healthz", None, 200, ""),
            ("/users", None, 401, "TOKEN_MISSING"),
            ("/unknown", None, 401, "TOKEN_MISSING"),
            ("/users", Some(&plain), 200, ""),
            ("/unknown", Some(&plain), 404, "ROUTE_NOT_FOUND"),
            ("/metrics", Some(&plain), 403, "SCOPE_MISSING"),
            ("/metrics", Some(&metrics), 200, ""),
            (
                "/v1/config/default/shop",
                Some(&metrics),
                403,
                "SCOPE_MISSING",
            ),
        ] {
            let authorization = token.map(|token| format!("bearer {token}"));
            let headers = authorization
                .iter()
                .map(|value| ("authorization", &value[..]));
            let headers: Vec<_> = headers.collect();
            let response = client.call_with("GET", path, &headers, "").await;
            assert_eq!(response.status, status, "{path}: {response:?}");
            if status >= 400 {
                assert_eq!(response.reason(), reason, "{path}");
            }
            let challenge = response.headers.get("www-authenticate");
            let challenge = challenge.map(|value| value.to_str().unwrap());
            let expected = match reason {
                "TOKEN_MISSING" => Some("Bearer"),
                "SCOPE_MISSING" if path == "/metrics" => {
                    Some(r#"Bearer error="insufficient_scope", scope="metrics""#)
                }
                "SCOPE_MISSING" => Some(r#"Bearer error="insufficient_scope", scope="admin""#),
                _ => None,
            };
            assert_eq!(challenge, expected, "{path}");
        }
    }
    secured.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpc_needs_a_token_too() {
    use catena_api::example::{UserRequest, user_service_client::UserServiceClient};

    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    let secured = Secured::start(kv.clone(), auth.clone()).await;
    let settings = auth.read(kv, "default", Keyring::default()).await.unwrap();
    let token = settings
        .sign("robot", &[], Duration::from_secs(60))
        .unwrap();
    let mut client = UserServiceClient::new(channel(secured.grpc));
    let request = || {
        tonic::Request::new(UserRequest {
            user_id: "7".to_owned(),
        })
    };
    let refused = client.get_user(request()).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    let mut authorized = request();
    let value = format!("Bearer {token}").parse().unwrap();
    authorized.metadata_mut().insert("authorization", value);
    let answered = client.get_user(authorized).await.unwrap_err();
    assert_eq!(answered.code(), Code::NotFound);
    secured.stop().await;
}

/// gRPC servers do not check the HTTP method, so a request that looks like a browser's preflight
/// request could call any method.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn grpc_methods_cannot_be_called_with_a_preflight_request() {
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    let secured = Secured::start(kv, auth).await;
    let mut client = Client::connect(Version::Http2, secured.grpc).await;
    // A gRPC frame with the user id "7".
    let message = "\0\0\0\0\x03\n\x017";
    for (kind, status, code) in [
        ("application/grpc", 200, Some("16")),
        ("application/json", 401, None),
    ] {
        let headers = [
            ("content-type", kind),
            ("origin", "https://shop.example.com"),
            ("access-control-request-method", "POST"),
        ];
        let path = "/example.UserService/GetUser";
        let response = client.call_with("OPTIONS", path, &headers, message).await;
        assert_eq!(response.status, status, "{response:?}");
        let found = response.headers.get("grpc-status");
        assert_eq!(found.map(|code| code.to_str().unwrap()), code, "{kind}");
    }
    secured.stop().await;
}

/// `curl --http2` and Java's HTTP client send such requests.
#[tokio::test]
async fn public_page_needs_no_token_if_the_client_offers_http2() {
    let gateway = FullGateway::with_authentication().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    for (protocol, status) in [("h2c", 200), ("WebSocket", 401)] {
        let headers = [("connection", "upgrade"), ("upgrade", protocol)];
        let response = client.call_with("GET", "/chat", &headers, "").await;
        assert_eq!(response.status, status, "{protocol}");
    }
}

#[tokio::test]
async fn public_pages_of_the_gateway_are_not_public_in_other_services() {
    let gateway = FullGateway::with_authentication().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let paths = ["/docs", "/openapi.json", "/chat", "/ping"];
    for path in paths {
        assert_eq!(client.call("GET", path, None).await.status, 200, "{path}");
    }
    gateway.set_routes(serde_json::json!([{"path": "/{*rest}", "service": "nobody"}]));
    // `/healthz/` leads to the service, since only `/healthz` is the gateway's own path.
    for path in paths.iter().chain(&["/auth/users", "/", "/healthz/"]) {
        let response = client.call("GET", path, None).await;
        assert_eq!(response.reason(), "TOKEN_MISSING", "{path}");
    }
    // The service can have rules of its own for pages of other sites.
    let headers = [
        ("origin", "https://shop.example.com"),
        ("access-control-request-method", "PUT"),
    ];
    let preflight = client.call_with("OPTIONS", "/items", &headers, "").await;
    assert_eq!(preflight.reason(), "NO_INSTANCE");
}

/// Services on kratos, for example, treat `%2F` as `/`.
#[tokio::test]
async fn an_encoded_slash_does_not_avoid_the_rule_for_a_path() {
    let gateway = FullGateway::with_authentication().await;
    gateway.set_routes(serde_json::json!([{"path": "/{*rest}", "service": "nobody"}]));
    let ann = gateway.log_in("ann", &[]).await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    for (path, reason) in [
        ("/v1/config/shop", "SCOPE_MISSING"),
        ("/v1%2Fconfig/shop", "SCOPE_MISSING"),
        ("/v1%2fconfig%2Fshop", "SCOPE_MISSING"),
        ("/items%2Fshop", "NO_INSTANCE"),
    ] {
        let headers = [("authorization", &ann[..])];
        let response = client.call_with("GET", path, &headers, "").await;
        assert_eq!(response.reason(), reason, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_ends_everywhere() {
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    create_account(&kv, &["metrics"]).await;
    let mut gateways = Vec::new();
    for _ in 0..3 {
        gateways.push(Secured::start(kv.clone(), auth.clone()).await);
    }
    let wrong = gateways[0].log_in("open").await;
    assert_eq!((wrong.status, &wrong.reason()[..]), (401, "LOGIN_FAILED"));
    let tokens = gateways[0].log_in("open sesame").await;
    let (access, first) = (
        field(&tokens, "access_token"),
        field(&tokens, "refresh_token"),
    );
    for gateway in &gateways {
        assert_eq!(gateway.get("/metrics", &access).await.status, 200);
    }

    let refresh = |token: &str| serde_json::json!({ "refresh_token": token });
    let renewed = gateways[1].post("/auth/refresh", &refresh(&first)).await;
    let second = field(&renewed, "refresh_token");
    assert_ne!(first, second);
    // Somebody has copied the first token, so neither client can continue.
    let reused = gateways[2].post("/auth/refresh", &refresh(&first)).await;
    assert_eq!(
        (reused.status, &reused.reason()[..]),
        (401, "TOKEN_INVALID")
    );
    let after = gateways[0].post("/auth/refresh", &refresh(&second)).await;
    assert_eq!(after.status, 401);
    for gateway in &gateways {
        wait_until(
            "the gateway knows the revocation",
            STEP_TIMEOUT,
            async || {
                let response = gateway.get("/metrics", &access).await;
                (response.status == 401).then_some(())
            },
        )
        .await
        .unwrap();
    }

    let leases = async || kv.leases().await.unwrap().leases.len();
    let before = leases().await;
    let tokens = gateways[0].log_in("open sesame").await;
    let (access, token) = (
        field(&tokens, "access_token"),
        field(&tokens, "refresh_token"),
    );
    let logged_out = gateways[0].post("/auth/logout", &refresh(&token)).await;
    assert_eq!(logged_out.status, 204);
    // Only the revocation is left in the store.
    assert_eq!(leases().await, before + 1);
    assert_eq!(gateways[0].get("/metrics", &access).await.status, 401);

    // An administrator ends a login whose access token was seen somewhere.
    let tokens = gateways[0].log_in("open sesame").await;
    let (access, token) = (
        field(&tokens, "access_token"),
        field(&tokens, "refresh_token"),
    );
    revoke(&*kv, "default", &access).await.unwrap();
    let ended = gateways[0].post("/auth/refresh", &refresh(&token)).await;
    assert_eq!(ended.status, 401);
    let refused = wait_until("the token is refused", STEP_TIMEOUT, async || {
        let response = gateways[1].get("/metrics", &access).await;
        (response.status == 401).then_some(response.reason())
    });
    assert_eq!(refused.await.unwrap(), "TOKEN_INVALID");
    let again = revoke(&*kv, "default", "not.a token").await.unwrap_err();
    assert!(again.is(&TOKEN_INVALID));

    // A new password ends the logins with the old one.
    let tokens = gateways[0].log_in("open sesame").await;
    let (access, token) = (
        field(&tokens, "access_token"),
        field(&tokens, "refresh_token"),
    );
    create_account(&kv, &["metrics"]).await;
    let ended = gateways[0].post("/auth/refresh", &refresh(&token)).await;
    assert_eq!(ended.status, 401);
    assert_eq!(gateways[0].get("/metrics", &access).await.status, 401);
    for gateway in gateways {
        gateway.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_logout_continues_if_the_client_disconnects() {
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    create_account(&kv, &[]).await;
    let secured = Secured::start(kv, auth).await;
    let tokens = secured.log_in("open sesame").await;
    let access = field(&tokens, "access_token");
    assert_eq!(secured.get("/users", &access).await.status, 200);
    // The server drops the future of a request when its client disconnects.
    let authenticator = secured.app.authenticator().unwrap();
    let refresh = field(&tokens, "refresh_token");
    let _unfinished = authenticator.log_out(&refresh).now_or_never();
    wait_until("the access token is refused", STEP_TIMEOUT, async || {
        (secured.get("/users", &access).await.status == 401).then_some(())
    })
    .await
    .unwrap();
    secured.stop().await;
}

/// Polls a future up to this many times, and drops it, as a server does when a client disconnects.
async fn interrupt(work: impl Future, polls: u8) {
    let mut work = pin!(work);
    let mut polled = 0;
    poll_fn(|cx| {
        polled += 1;
        match work.as_mut().poll(cx).is_pending() && polled < polls {
            true => Poll::Pending,
            false => Poll::Ready(()),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refresh_token_that_was_used_twice_ends_its_session_also_after_an_interruption() {
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    create_account(&kv, &[]).await;
    let secured = Secured::start(kv, auth).await;
    let authenticator = secured.app.authenticator().unwrap();
    for polls in 1..8 {
        // The number of logins is limited for each address.
        let address = IpAddr::from([127, 0, 0, polls]);
        let login = authenticator.log_in("ann", "open sesame".to_owned(), Some(address));
        let tokens = login.await.unwrap();
        authenticator.refresh(&tokens.refresh).await.unwrap();
        interrupt(authenticator.refresh(&tokens.refresh), polls).await;
        let refused = authenticator.refresh(&tokens.refresh).await.unwrap_err();
        assert!(refused.is(&TOKEN_INVALID), "{refused}");
        let response = secured.get("/users", &tokens.access).await;
        assert_eq!(response.status, 401, "after {polls} polls: {response:?}");
    }
    secured.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_cannot_be_guessed_quickly() {
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    let secured = Secured::start(kv, auth).await;
    let (start, mut guesses) = (Instant::now(), 0);
    let refused = loop {
        let response = secured.log_in("guess").await;
        if response.status != 401 {
            break response;
        }
        guesses += 1;
        // Five guesses are allowed at once, and then one every twelve seconds. A slow machine may
        // need more than twelve seconds for the first five.
        let allowed = 5 + start.elapsed().as_secs() / 12;
        assert!(
            guesses <= allowed,
            "{guesses} guesses in {:?}",
            start.elapsed()
        );
    };
    assert!(guesses >= 5, "only {guesses} guesses are allowed");
    assert_eq!(
        (refused.status, &refused.reason()[..]),
        (429, "TOO_MANY_LOGINS")
    );
    assert!(refused.headers.contains_key("retry-after"));
    // Behind a proxy, all clients have the same address. The others can still log in.
    let other = serde_json::json!({"username": "bob", "password": "guess"});
    let response = secured.post("/auth/login", &other).await;
    assert_eq!(response.reason(), "LOGIN_FAILED");
    secured.stop().await;
}

/// Publishes the settings of authentication in the document that all services follow.
async fn publish(kv: &Arc<dyn Kv>, text: &str) {
    let center = ConfigCenter::new(kv.clone());
    let name = DocumentName::new("default", "auth", "auth.yaml").unwrap();
    let change = Change {
        content: text.to_owned().into(),
        ..Change::default()
    };
    let published = center.publish(&name, change, ExpectedVersion::Any);
    published.await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_is_replaced_without_refusing_a_token() {
    let (_store, kv) = store().await;
    let secured = Secured::start(kv.clone(), AuthSource::Store).await;
    let early = secured.get("/users", "any").await;
    assert_eq!((early.status, &early.reason()[..]), (503, "AUTH_NOT_READY"));

    let old = template();
    publish(&kv, &old).await;
    let read = async || {
        AuthSource::Store
            .read(kv.clone(), "default", Keyring::default())
            .await
    };
    let token = |settings: &AuthSettings| settings.sign("ann", &[], Duration::from_secs(600));
    let with_old = token(&read().await.unwrap()).unwrap();
    let accepts = async |token: &str| {
        wait_until(
            "the gateway follows the document",
            STEP_TIMEOUT,
            async || (secured.get("/users", token).await.status == 200).then_some(()),
        )
        .await
        .unwrap();
    };
    accepts(&with_old).await;

    // The new key signs from now on, and the old one still verifies.
    let new = template().replace("\"1\"", "\"2\"");
    let key = |text: &str| {
        let begin = text.find("        - id").unwrap();
        let end = text.find("  login:").unwrap();
        text[begin..end].to_owned()
    };
    let both = new.replace(&key(&new), &(key(&new) + &key(&old)));
    publish(&kv, &both).await;
    let with_new = token(&read().await.unwrap()).unwrap();
    accepts(&with_new).await;
    assert_eq!(secured.get("/users", &with_old).await.status, 200);

    publish(&kv, &new).await;
    wait_until("the old key is gone", STEP_TIMEOUT, async || {
        (secured.get("/users", &with_old).await.status == 401).then_some(())
    })
    .await
    .unwrap();
    assert_eq!(secured.get("/users", &with_new).await.status, 200);
    secured.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn published_keys_of_another_issuer_are_used() {
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    let issuer = Secured::start(kv.clone(), auth.clone()).await;
    let settings = format!(
        "auth:\n  issuers:\n    - issuer: catena\n      audience: catena\n      jwks-url: http://{}/.well-known/jwks.json\n",
        issuer.gateway
    );
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("auth.yaml");
    fs::write(&path, &settings).unwrap();
    let secured = Secured::start(kv.clone(), AuthSource::File(path.clone())).await;
    let signing = auth.read(kv, "default", Keyring::default()).await.unwrap();
    let token = signing.sign("ann", &[], Duration::from_secs(60)).unwrap();
    assert_eq!(secured.get("/users", &token).await.status, 200);

    // After a change of the settings, the known keys stay in use.
    issuer.stop().await;
    let rule = "  access: [{ path: '/users/{id}', scopes: [admin] }]\n";
    fs::write(&path, settings + rule).unwrap();
    wait_until("the settings apply", STEP_TIMEOUT, async || {
        (secured.get("/users/7", &token).await.status == 403).then_some(())
    })
    .await
    .unwrap();
    assert_eq!(secured.get("/users", &token).await.status, 200);
    secured.stop().await;
}

/// Otherwise, the client would get the status 504.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_do_not_wait_for_the_keys_of_other_issuers() {
    let (_store, kv) = store().await;
    // Connections are accepted by the system, but nobody responds.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let issuer = serde_json::json!({
        "issuer": "silent",
        "audience": "shop",
        "jwks-url": format!("http://{}/", silent.local_addr().unwrap()),
    });
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("auth.json");
    let settings = serde_json::json!({"auth": {"issuers": [issuer]}});
    fs::write(&path, settings.to_string()).unwrap();
    let secured = Secured::start(kv.clone(), AuthSource::File(path)).await;
    let (_directory, other) = settings_file();
    let other = other.read(kv, "default", Keyring::default()).await.unwrap();
    let token = other.sign("ann", &[], Duration::from_secs(60)).unwrap();
    let response = secured.get("/users", &token).await;
    assert_eq!(response.reason(), "TOKEN_INVALID");
    secured.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_that_another_gateway_has_verified_are_accepted() -> anyhow::Result<()> {
    let Some(mut server) = RedisServer::start("verified tokens in Redis").await? else {
        return Ok(());
    };
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    create_account(&kv, &[]).await;
    let issuer = Secured::start(kv.clone(), auth).await;
    let token = field(&issuer.log_in("open sesame").await, "access_token");
    let settings = format!(
        "auth:\n  issuers:\n    - issuer: catena\n      audience: catena\n      jwks-url: http://{}/.well-known/jwks.json\n",
        issuer.gateway
    );
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("auth.yaml");
    fs::write(&path, settings)?;
    let start = async |keys: &str| {
        let gateway = Secured::start(kv.clone(), AuthSource::File(path.clone())).await;
        let redis = Redis::connect(&server.url()).unwrap();
        let authenticator = gateway.app.authenticator().unwrap();
        authenticator.share_verified_tokens(redis, Keyring::parse(keys).unwrap());
        gateway
    };
    let keys = Keyring::generate();
    let first = start(&keys).await;
    assert_eq!(first.get("/users", &token).await.status, 200);

    // Gateways that start now cannot read the issuer's keys.
    issuer.stop().await;
    let (second, other_keys) = (start(&keys).await, start(&Keyring::generate()).await);
    let accepted = wait_until("the token is accepted", STEP_TIMEOUT, async || {
        (second.get("/users", &token).await.status == 200).then_some(())
    });
    accepted.await?;
    assert_eq!(other_keys.get("/users", &token).await.status, 401);

    revoke(&*kv, "default", &token).await?;
    let refused = wait_until("the token is refused", STEP_TIMEOUT, async || {
        (second.get("/users", &token).await.status == 401).then_some(())
    });
    refused.await?;
    // Without Redis, a token with an unknown key is refused too.
    server.kill();
    assert_eq!(other_keys.get("/users", &token).await.status, 401);
    for gateway in [first, second, other_keys] {
        gateway.stop().await;
    }
    Ok(())
}

#[tokio::test]
async fn an_account_is_saved_only_if_its_tokens_are_accepted() {
    let (_store, kv) = store().await;
    let (_directory, auth) = settings_file();
    let secured = Secured::start(kv.clone(), auth).await;
    create_account(&kv, &[&"a".repeat(5000)]).await;
    let account = Account {
        name: "ann".to_owned(),
        scopes: vec!["a".repeat(6000)],
    };
    let accounts = Accounts::new(kv, "default");
    let refused = accounts.put(&account, "other".to_owned()).await;
    assert_eq!(refused.unwrap_err().reason(), "ACCOUNT_TOO_LARGE");
    let token = field(&secured.log_in("open sesame").await, "access_token");
    assert_eq!(secured.get("/users", &token).await.status, 200);
    secured.stop().await;
}
