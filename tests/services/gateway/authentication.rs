//! Tokens, logins and keys, from the point of view of the gateway's clients.

use std::{
    fs,
    future::poll_fn,
    net::{IpAddr, TcpListener},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::{Duration, Instant},
};

use catena_app::{
    AuthSource, Keyring,
    auth::{Account, Accounts, AuthSettings, TOKEN_INVALID, revoke},
};
use catena_client::Kv;
use catena_config::{Change, ConfigCenter, DocumentName, ExpectedVersion};
use catena_redis::Redis;
use framework::{
    programs::{self, RedisServer},
    skip, wait_until,
};
use futures_util::FutureExt;
use serde_json::Value;
use tempfile::TempDir;

use crate::fixture::{
    Options, STEP_TIMEOUT, TestGateway, Transport, http_client::Response, start_store,
};

/// PyJWT, and what it needs for public keys.
const PACKAGES: &str = "pyjwt==2.15.1 cryptography==51.0.1 cffi==2.1.1 pycparser==3.12";

/// Starts a gateway that calls its user service over a socket. Both require tokens.
async fn start(kv: Arc<dyn Kv>, auth: AuthSource) -> TestGateway {
    let defaults = Options::default();
    let options = Options {
        store: Some(kv),
        settings: defaults.settings.auth(Some(auth)),
        transport: Transport::Channel,
        ..defaults
    };
    TestGateway::start_with(options).await
}

async fn get(gateway: &TestGateway, path: &str, token: &str) -> Response {
    let authorization = format!("Bearer {token}");
    let headers = [("authorization", authorization.as_str())];
    let mut client = match path {
        "/metrics" => gateway.admin_client().await,
        _ => gateway.client().await,
    };
    client.call_with("GET", path, &headers, "").await
}

async fn post(gateway: &TestGateway, path: &str, body: &Value) -> Response {
    let mut client = gateway.client().await;
    client.call("POST", path, Some(&body.to_string())).await
}

async fn log_in(gateway: &TestGateway, password: &str) -> Response {
    let body = serde_json::json!({"username": "ann", "password": password});
    post(gateway, "/auth/login", &body).await
}

/// Settings with a new key and logins.
fn template() -> String {
    AuthSettings::template("catena").unwrap()
}

/// The scopes with which a token lists users.
fn admin() -> [String; 1] {
    ["admin".to_owned()]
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

    let (_store, kv) = start_store().await;
    let gateway = start(kv, AuthSource::File(path)).await;
    let tokens = cases["tokens"].as_array().unwrap();
    assert!(tokens.len() >= 40);

    for case in tokens {
        let response = get(&gateway, "/user/7", case["token"].as_str().unwrap()).await;
        let expected = if case["valid"] == true { 404 } else { 401 };
        assert_eq!(response.status, expected, "{}: {response:?}", case["name"]);
    }
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_ends_everywhere() {
    let (_store, kv) = start_store().await;
    let (_directory, auth) = settings_file();
    create_account(&kv, &["metrics"]).await;
    let mut gateways = Vec::new();
    for _ in 0..3 {
        gateways.push(start(kv.clone(), auth.clone()).await);
    }
    let wrong = log_in(&gateways[0], "open").await;
    assert_eq!((wrong.status, &wrong.reason()[..]), (401, "LOGIN_FAILED"));
    let tokens = log_in(&gateways[0], "open sesame").await;
    let (access, first) = (
        field(&tokens, "access_token"),
        field(&tokens, "refresh_token"),
    );
    for gateway in &gateways {
        assert_eq!(get(gateway, "/metrics", &access).await.status, 200);
    }

    let refresh = |token: &str| serde_json::json!({ "refresh_token": token });
    let renewed = post(&gateways[1], "/auth/refresh", &refresh(&first)).await;
    let second = field(&renewed, "refresh_token");
    assert_ne!(first, second);
    // Somebody has copied the first token, so neither client can continue.
    let reused = post(&gateways[2], "/auth/refresh", &refresh(&first)).await;
    assert_eq!(
        (reused.status, &reused.reason()[..]),
        (401, "TOKEN_INVALID")
    );
    let after = post(&gateways[0], "/auth/refresh", &refresh(&second)).await;
    assert_eq!(after.status, 401);
    for gateway in &gateways {
        wait_until(
            "the gateway knows the revocation",
            STEP_TIMEOUT,
            async || {
                let response = get(gateway, "/metrics", &access).await;
                (response.status == 401).then_some(())
            },
        )
        .await
        .unwrap();
    }

    let leases = async || kv.leases().await.unwrap().leases.len();
    let before = leases().await;
    let tokens = log_in(&gateways[0], "open sesame").await;
    let (access, token) = (
        field(&tokens, "access_token"),
        field(&tokens, "refresh_token"),
    );
    let logged_out = post(&gateways[0], "/auth/logout", &refresh(&token)).await;
    assert_eq!(logged_out.status, 204);
    // Only the revocation is left in the store.
    assert_eq!(leases().await, before + 1);
    assert_eq!(get(&gateways[0], "/metrics", &access).await.status, 401);

    // An administrator ends a login whose access token was seen somewhere.
    let tokens = log_in(&gateways[0], "open sesame").await;
    let (access, token) = (
        field(&tokens, "access_token"),
        field(&tokens, "refresh_token"),
    );
    revoke(&*kv, "default", &access).await.unwrap();
    let ended = post(&gateways[0], "/auth/refresh", &refresh(&token)).await;
    assert_eq!(ended.status, 401);
    let refused = wait_until("the token is refused", STEP_TIMEOUT, async || {
        let response = get(&gateways[1], "/metrics", &access).await;
        (response.status == 401).then_some(response.reason())
    });
    assert_eq!(refused.await.unwrap(), "TOKEN_INVALID");
    let again = revoke(&*kv, "default", "not.a token").await.unwrap_err();
    assert!(again.is(&TOKEN_INVALID));

    // A new password ends the logins with the old one.
    let tokens = log_in(&gateways[0], "open sesame").await;
    let (access, token) = (
        field(&tokens, "access_token"),
        field(&tokens, "refresh_token"),
    );
    create_account(&kv, &["metrics"]).await;
    let ended = post(&gateways[0], "/auth/refresh", &refresh(&token)).await;
    assert_eq!(ended.status, 401);
    assert_eq!(get(&gateways[0], "/metrics", &access).await.status, 401);
    for gateway in gateways {
        gateway.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_logout_continues_if_the_client_disconnects() {
    let (_store, kv) = start_store().await;
    let (_directory, auth) = settings_file();
    create_account(&kv, &["admin"]).await;
    let gateway = start(kv, auth).await;
    let tokens = log_in(&gateway, "open sesame").await;
    let access = field(&tokens, "access_token");
    assert_eq!(get(&gateway, "/users", &access).await.status, 200);

    // The server drops the future of a request when its client disconnects.
    let authenticator = gateway.app.authenticator().unwrap();
    let refresh = field(&tokens, "refresh_token");
    let _unfinished = authenticator.log_out(&refresh).now_or_never();

    wait_until("the access token is refused", STEP_TIMEOUT, async || {
        (get(&gateway, "/users", &access).await.status == 401).then_some(())
    })
    .await
    .unwrap();
    gateway.stop().await;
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
    let (_store, kv) = start_store().await;
    let (_directory, auth) = settings_file();
    create_account(&kv, &["admin"]).await;

    let gateway = start(kv, auth).await;
    let authenticator = gateway.app.authenticator().unwrap();
    for polls in 1..8 {
        // The number of logins is limited for each address.
        let address = IpAddr::from([127, 0, 0, polls]);
        let login = authenticator.log_in("ann", "open sesame".to_owned(), Some(address));
        let tokens = login.await.unwrap();
        authenticator.refresh(&tokens.refresh).await.unwrap();
        interrupt(authenticator.refresh(&tokens.refresh), polls).await;
        let refused = authenticator.refresh(&tokens.refresh).await.unwrap_err();
        assert!(refused.is(&TOKEN_INVALID), "{refused}");
        let response = get(&gateway, "/users", &tokens.access).await;
        assert_eq!(response.status, 401, "after {polls} polls: {response:?}");
    }
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passwords_cannot_be_guessed_quickly() {
    let (_store, kv) = start_store().await;
    let (_directory, auth) = settings_file();
    let gateway = start(kv, auth).await;

    let (start, mut guesses) = (Instant::now(), 0);
    let refused = loop {
        let response = log_in(&gateway, "guess").await;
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
    let response = post(&gateway, "/auth/login", &other).await;
    assert_eq!(response.reason(), "LOGIN_FAILED");
    gateway.stop().await;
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
    let (_store, kv) = start_store().await;
    let gateway = start(kv.clone(), AuthSource::Store).await;
    let early = get(&gateway, "/users", "any").await;
    assert_eq!((early.status, &early.reason()[..]), (503, "AUTH_NOT_READY"));

    let old = template();
    publish(&kv, &old).await;
    let read = async || {
        AuthSource::Store
            .read(kv.clone(), "default", Keyring::default())
            .await
    };
    let token = |settings: &AuthSettings| settings.sign("ann", &admin(), Duration::from_secs(600));
    let with_old = token(&read().await.unwrap()).unwrap();
    let accepts = async |token: &str| {
        wait_until(
            "the gateway follows the document",
            STEP_TIMEOUT,
            async || (get(&gateway, "/users", token).await.status == 200).then_some(()),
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
    assert_eq!(get(&gateway, "/users", &with_old).await.status, 200);

    publish(&kv, &new).await;
    wait_until("the old key is gone", STEP_TIMEOUT, async || {
        (get(&gateway, "/users", &with_old).await.status == 401).then_some(())
    })
    .await
    .unwrap();
    assert_eq!(get(&gateway, "/users", &with_new).await.status, 200);
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn published_keys_of_another_issuer_are_used() {
    let (_store, kv) = start_store().await;
    let (_directory, auth) = settings_file();
    let issuer = start(kv.clone(), auth.clone()).await;
    let settings = format!(
        "auth:\n  issuers:\n    - issuer: catena\n      audience: catena\n      jwks-url: http://{}/.well-known/jwks.json\n",
        issuer.address()
    );
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("auth.yaml");
    fs::write(&path, &settings).unwrap();
    let gateway = start(kv.clone(), AuthSource::File(path.clone())).await;
    let signing = auth.read(kv, "default", Keyring::default()).await.unwrap();
    let token = signing
        .sign("ann", &admin(), Duration::from_secs(60))
        .unwrap();
    assert_eq!(get(&gateway, "/users", &token).await.status, 200);

    // After a change of the settings, the known keys stay in use.
    issuer.stop().await;
    let rule = "  access: [{ path: '/users/{id}', scopes: [support] }]\n";
    fs::write(&path, settings + rule).unwrap();
    wait_until("the settings apply", STEP_TIMEOUT, async || {
        (get(&gateway, "/users/7", &token).await.status == 403).then_some(())
    })
    .await
    .unwrap();
    assert_eq!(get(&gateway, "/users", &token).await.status, 200);
    gateway.stop().await;
}

/// Otherwise, the client would get the status 504.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_do_not_wait_for_the_keys_of_other_issuers() {
    let (_store, kv) = start_store().await;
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

    let gateway = start(kv.clone(), AuthSource::File(path)).await;
    let (_directory, other) = settings_file();
    let other = other.read(kv, "default", Keyring::default()).await.unwrap();
    let token = other
        .sign("ann", &admin(), Duration::from_secs(60))
        .unwrap();
    let response = get(&gateway, "/users", &token).await;
    assert_eq!(response.reason(), "TOKEN_INVALID");
    gateway.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_that_another_gateway_has_verified_are_accepted() -> anyhow::Result<()> {
    let Some(mut server) = RedisServer::start("verified tokens in Redis").await? else {
        return Ok(());
    };
    let (_store, kv) = start_store().await;
    let (_directory, auth) = settings_file();
    create_account(&kv, &["admin"]).await;
    let issuer = start(kv.clone(), auth).await;
    let token = field(&log_in(&issuer, "open sesame").await, "access_token");
    let settings = format!(
        "auth:\n  issuers:\n    - issuer: catena\n      audience: catena\n      jwks-url: http://{}/.well-known/jwks.json\n",
        issuer.address()
    );
    let directory = tempfile::tempdir()?;
    let path = directory.path().join("auth.yaml");
    fs::write(&path, settings)?;
    let start_sharing = async |keys: &str| {
        let gateway = start(kv.clone(), AuthSource::File(path.clone())).await;
        let redis = Redis::connect(&server.url()).unwrap();
        let authenticator = gateway.app.authenticator().unwrap();
        authenticator.share_verified_tokens(redis, Keyring::parse(keys).unwrap());
        gateway
    };
    let keys = Keyring::generate();
    let first = start_sharing(&keys).await;
    assert_eq!(get(&first, "/users", &token).await.status, 200);

    // Gateways that start now cannot read the issuer's keys.
    issuer.stop().await;
    let (second, other_keys) = (
        start_sharing(&keys).await,
        start_sharing(&Keyring::generate()).await,
    );
    let accepted = wait_until("the token is accepted", STEP_TIMEOUT, async || {
        (get(&second, "/users", &token).await.status == 200).then_some(())
    });
    accepted.await?;
    assert_eq!(get(&other_keys, "/users", &token).await.status, 401);

    revoke(&*kv, "default", &token).await?;
    let refused = wait_until("the token is refused", STEP_TIMEOUT, async || {
        (get(&second, "/users", &token).await.status == 401).then_some(())
    });
    refused.await?;
    // Without Redis, a token with an unknown key is refused too.
    server.kill();
    assert_eq!(get(&other_keys, "/users", &token).await.status, 401);
    for gateway in [first, second, other_keys] {
        gateway.stop().await;
    }
    Ok(())
}

#[tokio::test]
async fn an_account_is_saved_only_if_its_tokens_are_accepted() {
    let (_store, kv) = start_store().await;
    let (_directory, auth) = settings_file();
    let gateway = start(kv.clone(), auth).await;
    create_account(&kv, &["admin", &"a".repeat(5000)]).await;
    let account = Account {
        name: "ann".to_owned(),
        scopes: vec!["a".repeat(6000)],
    };
    let accounts = Accounts::new(kv, "default");
    let refused = accounts.put(&account, "other".to_owned()).await;
    assert_eq!(refused.unwrap_err().reason(), "ACCOUNT_TOO_LARGE");
    let token = field(&log_in(&gateway, "open sesame").await, "access_token");
    assert_eq!(get(&gateway, "/users", &token).await.status, 200);
    gateway.stop().await;
}
