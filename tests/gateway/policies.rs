//! Overload protection: rate limits, pools, and changes of the settings while requests are served.

use std::{
    fs,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use axum::{Router, routing::get};
use catena_app::{
    App, AuthSource, Language, Settings,
    auth::{Account, Accounts},
};
use catena_client::Kv;
use catena_gateway::{LiveFeatureSettings, LiveFeatures, UserClient, config_api};
use catena_middleware::Error;
use catena_redis::{Redis, Script};
use catena_registry::config::{Change, ConfigCenter, DocumentName, ExpectedVersion};
use framework::{Cluster, Setup, Target, programs::RedisServer, wait_until};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tonic::{Code, Status};

use crate::fixture::http_client::{Client, VERSIONS, Version};

/// Time limit for any step.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// A gateway with policies.
struct ProtectedGateway {
    app: App,
    features: LiveFeatures,
    address: SocketAddr,
    /// Notified when a request for `/gate` has reached its handler.
    entered: Arc<Notify>,
    /// Notify it to let one request for `/gate` complete.
    gate: Arc<Notify>,
}

impl ProtectedGateway {
    async fn start(kv: Arc<dyn Kv>, policies: Value) -> Self {
        Self::start_with(kv, Settings::new("gateway"), None, policies).await
    }

    async fn start_with(
        kv: Arc<dyn Kv>,
        settings: Settings,
        redis: Option<Redis>,
        policies: Value,
    ) -> Self {
        // The language applies to the whole process, and other tests expect this one.
        let settings = settings.language(Language::Chinese);
        let app = App::with_store(kv, settings).unwrap();
        let features = LiveFeatures::with_redis(&app, redis);
        features.apply(&settings_with(policies));
        let (entered, gate) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let (enter, leave) = (entered.clone(), gate.clone());
        let pass_gate = async move || {
            enter.notify_one();
            leave.notified().await;
        };
        let routes = Router::new()
            .route("/hello", get(async || "hello"))
            .route("/gate", get(pass_gate))
            .merge(config_api::router(
                ConfigCenter::new(app.kv()),
                app.closing(),
            ));
        let users = UserClient::remote(app.grpc_client("user").unwrap());
        let definition = catena_gateway::definition(users, routes, Some(features.clone()))
            .without_time_limit("/gate")
            .without_time_limit(config_api::PREFIX)
            .listen("127.0.0.1:0", "--listen")
            .without_registration();
        let address = app.start(definition).await.unwrap().address();
        Self {
            app,
            features,
            address,
            entered,
            gate,
        }
    }

    fn apply(&self, policies: Value) {
        self.features.apply(&settings_with(policies));
    }

    async fn client(&self, version: Version) -> Client {
        Client::connect(version, self.address).await
    }

    /// The requests whose shared limits were checked without Redis.
    fn redis_fallbacks(&self) -> u64 {
        let metrics = self.app.metrics().render().unwrap();
        let mut lines = metrics.lines();
        let value =
            lines.find_map(|line| line.strip_prefix("catena_policy_redis_fallbacks_total "));
        value.unwrap().parse().unwrap()
    }

    /// Waits until a line of the metrics has this value.
    async fn wait_for_metric(&self, line: &str) {
        let metrics = self.app.metrics();
        let found = async || metrics.render().unwrap().contains(line).then_some(());
        wait_until(line, STEP_TIMEOUT, found).await.unwrap();
    }
}

fn settings_with(policies: Value) -> LiveFeatureSettings {
    LiveFeatureSettings {
        policies: serde_json::from_value(policies).unwrap(),
        ..LiveFeatureSettings::default()
    }
}

async fn store() -> Cluster {
    let setup = Setup::new(Target::InProcess, 1);
    Cluster::start(setup).await.unwrap()
}

fn kv(store: &Cluster) -> Arc<dyn Kv> {
    store.members[0].embedded().unwrap()
}

#[tokio::test]
async fn clients_learn_what_is_left_of_a_limit() {
    let store = store().await;
    let limit = json!({"rate": "2/h", "by": {"header": "x-key"}});
    let policies = json!({"paths": [{"path": "/hello", "limits": [limit]}]});
    let gateway = ProtectedGateway::start(kv(&store), policies).await;
    for version in VERSIONS {
        let mut client = gateway.client(version).await;
        let key = format!("secret-of-{version:?}");
        let headers = [("x-key", &*key), ("accept-language", "en")];
        for (status, remaining) in [(200, "1"), (200, "0"), (429, "0")] {
            let response = client.call_with("GET", "/hello", &headers, "").await;
            assert_eq!(response.status, status, "{response:?}");
            assert_eq!(response.headers["ratelimit-limit"], "2");
            assert_eq!(response.headers["ratelimit-remaining"], remaining);
            assert!(response.headers.contains_key("ratelimit-reset"));
            if status == 429 {
                assert_eq!(response.reason(), "RATE_LIMITED");
                assert!(response.headers.contains_key("retry-after"));
                assert_eq!(response.json()["message"], "too many requests: /hello");
            }
        }
        let response = client.call("GET", "/ping", None).await;
        assert_eq!(response.status, 200);
        assert!(!response.headers.contains_key("ratelimit-limit"));
    }
    let refused = r#"catena_policy_refused_total{policy="/hello",reason="RATE_LIMITED"} 2"#;
    gateway.wait_for_metric(refused).await;
}

#[tokio::test]
async fn grpc_clients_get_a_code_and_a_delay() {
    let store = store().await;
    let policies = json!({"paths": [{"path": "/shop.Orders/{method}", "limits": ["1/h"]}]});
    let gateway = ProtectedGateway::start(kv(&store), json!({})).await;
    let routes = json!([{"path": "/shop.Orders/{*rest}", "service": "shop"}]);
    gateway.features.apply(&LiveFeatureSettings {
        routes: serde_json::from_value(routes).unwrap(),
        ..settings_with(policies)
    });
    let mut client = gateway.client(Version::Http2).await;
    let headers = [("content-type", "application/grpc")];
    // The first call is allowed, although no instance of the service is registered.
    for is_allowed in [true, false] {
        let call = client.call_with("POST", "/shop.Orders/Create", &headers, "");
        let response = call.await;
        assert_eq!(response.headers["ratelimit-remaining"], "0");
        if !is_allowed {
            let status = Status::from_header_map(&response.headers).unwrap();
            assert_eq!(status.code(), Code::ResourceExhausted);
            let error = Error::from(status);
            assert_eq!((error.code(), error.reason()), (429, "RATE_LIMITED"));
            assert!(error.retry_after().is_some());
        }
    }
}

/// Services on kratos, for example, treat `%2F` as `/`.
#[tokio::test]
async fn an_encoded_slash_does_not_avoid_the_limits_of_a_path() {
    let store = store().await;
    let gateway = ProtectedGateway::start(kv(&store), json!({})).await;
    let routes = json!([{"path": "/{*rest}", "service": "nobody"}]);
    let policies = json!({"paths": [
        {"path": "/reports/{id}", "limits": ["1/h"]},
        {"path": "/files/{name}", "limits": ["1/h"]},
    ]});
    gateway.features.apply(&LiveFeatureSettings {
        routes: serde_json::from_value(routes).unwrap(),
        ..settings_with(policies)
    });
    let mut client = gateway.client(Version::Http1).await;
    for (path, reason) in [
        ("/reports%2F7", "NO_INSTANCE"),
        ("/reports/7", "RATE_LIMITED"),
        ("/reports%2f8", "RATE_LIMITED"),
        // Other services treat `%2F` as a part of the name.
        ("/files/a%2Fb", "NO_INSTANCE"),
        ("/files/c%2Fd", "RATE_LIMITED"),
        ("/other%2Ffile", "NO_INSTANCE"),
    ] {
        let response = client.call("GET", path, None).await;
        assert_eq!(response.reason(), reason, "{path}");
    }
}

#[tokio::test]
async fn each_user_has_a_limit() {
    let (store, dir) = (store().await, tempfile::tempdir().unwrap());
    let file = dir.path().join("auth.yaml");
    let secret = "0123456789abcdef0123456789abcdef";
    let text = format!(
        "auth:\n  issuers:\n  - issuer: test\n    audience: test\n    keys: [{{ id: a, algorithm: HS256, key: {secret} }}]\n  login: {{}}\n"
    );
    fs::write(&file, text).unwrap();
    let settings = Settings::new("gateway").auth(Some(AuthSource::File(file)));
    let limit = json!({"rate": "1/h", "by": "user"});
    let policies = json!({"paths": [{"path": "/hello", "limits": [limit]}]});
    let gateway = ProtectedGateway::start_with(kv(&store), settings, None, policies).await;
    let accounts = Accounts::new(kv(&store), gateway.app.namespace());
    let authenticator = gateway.app.authenticator().unwrap();
    let mut client = gateway.client(Version::Http1).await;
    for name in ["ann", "bob"] {
        let account = Account {
            name: name.to_owned(),
            scopes: Vec::new(),
        };
        accounts.put(&account, "password".to_owned()).await.unwrap();
        let log_in = async || {
            let tokens = authenticator.log_in(name, "password".to_owned(), None);
            tokens.await.ok()
        };
        let tokens = wait_until("login is ready", STEP_TIMEOUT, log_in).await;
        let token = format!("Bearer {}", tokens.unwrap().access);
        for status in [200, 429] {
            let headers = [("authorization", &*token)];
            let response = client.call_with("GET", "/hello", &headers, "").await;
            assert_eq!(response.status, status, "{name}: {response:?}");
        }
    }
}

#[tokio::test]
async fn full_pool_refuses_requests_at_once() {
    let store = store().await;
    let policies = json!({"paths": [{"path": "/gate", "serve": "pool", "workers": 1, "queue": 0}]});
    let gateway = ProtectedGateway::start(kv(&store), policies).await;
    for version in VERSIONS {
        let mut first = gateway.client(version).await;
        let request = first.request("GET", "/gate", &[], "");
        let first = tokio::spawn(async move { first.try_send(request).await });
        gateway.entered.notified().await;
        let mut second = gateway.client(version).await;
        let response = second.call("GET", "/gate", None).await;
        assert_eq!(
            (response.status, response.reason()),
            (503, "QUEUE_FULL".to_owned())
        );
        assert_eq!(response.headers["retry-after"], "1");
        // Other paths have no pool.
        assert_eq!(second.call("GET", "/hello", None).await.status, 200);
        gateway.gate.notify_one();
        assert_eq!(first.await.unwrap().unwrap().status, 200);
    }
}

#[tokio::test]
async fn long_polls_leave_their_worker() {
    let store = store().await;
    let document = DocumentName::new("default", "shop", "main.yaml").unwrap();
    let change = Change {
        content: "a: 1\n".into(),
        ..Change::default()
    };
    let center = ConfigCenter::new(kv(&store));
    let published = center.publish(&document, change, ExpectedVersion::Absent);
    published.await.unwrap();
    let path = "/v1/config/default/shop/main.yaml";
    let policies = json!({"paths": [
        {"path": "/v1/config/{*rest}", "serve": "pool", "workers": 1, "queue": 0},
    ]});
    let gateway = ProtectedGateway::start(kv(&store), policies).await;
    let mut waiting = gateway.client(Version::Http1).await;
    let request = waiting.request("GET", &format!("{path}?wait=60s&version=1"), &[], "");
    let poll = tokio::spawn(async move { waiting.try_send(request).await });
    gateway
        .wait_for_metric(r#"catena_requests_in_flight{protocol="http"} 1"#)
        .await;
    let mut client = gateway.client(Version::Http1).await;
    let read = async || {
        let response = client.call("GET", path, None).await;
        (response.status == 200).then_some(())
    };
    let served = wait_until("another request is served", STEP_TIMEOUT, read);
    served.await.unwrap();
    poll.abort();
}

/// Requests succeed the whole time, and a limit that has not changed is not forgotten.
#[tokio::test]
async fn settings_change_without_a_failed_request() {
    let store = store().await;
    let with = |hello: Value| {
        let used_up = json!({"path": "/ping", "limits": ["1/h"]});
        json!({"paths": [hello, used_up]})
    };
    let variants = [
        json!({"path": "/hello"}),
        json!({"path": "/hello", "serve": "pool", "workers": 4}),
        json!({"path": "/{*rest}", "serve": "guarded", "limits": ["1000000/s"]}),
        json!({"path": "/hello", "serve": "pool", "workers": 8, "queue": 0}),
    ];
    let gateway = ProtectedGateway::start(kv(&store), with(variants[0].clone())).await;
    let mut client = gateway.client(Version::Http1).await;
    assert_eq!(client.call("GET", "/ping", None).await.status, 200);
    let is_done = Arc::new(AtomicBool::new(false));
    let mut clients = Vec::new();
    for version in VERSIONS {
        let (mut client, is_done) = (gateway.client(version).await, is_done.clone());
        clients.push(tokio::spawn(async move {
            while !is_done.load(Ordering::Relaxed) {
                let response = client.call("GET", "/hello", None).await;
                assert_eq!(response.status, 200, "{response:?}");
            }
        }));
    }
    for round in 0..200 {
        gateway.apply(with(variants[round % variants.len()].clone()));
        assert_eq!(client.call("GET", "/ping", None).await.status, 429);
    }
    is_done.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }
}

#[tokio::test]
async fn gateways_share_a_limit() {
    let mut store = store().await;
    let limit = json!({"rate": "60/24h", "burst": 30, "by": "route", "shared": true});
    let policies = json!({"paths": [{"path": "/hello", "limits": [limit]}]});
    let mut clients = Vec::new();
    let mut gateways = Vec::new();
    for _ in 0..3 {
        let gateway = ProtectedGateway::start(kv(&store), policies.clone()).await;
        clients.push(gateway.client(Version::Http1).await);
        gateways.push(gateway);
    }
    let known = r#"catena_policy_limit_gateways{limit="60/24h by route",policy="/hello"} 3"#;
    for gateway in &gateways {
        gateway.wait_for_metric(known).await;
    }
    let mut allowed = 0;
    for _ in 0..20 {
        for client in &mut clients {
            let response = client.call("GET", "/hello", None).await;
            allowed += u32::from(response.status == 200);
        }
    }
    assert!((27..=33).contains(&allowed), "{allowed} requests");
    // Without the store, the gateways keep their shares.
    store.members[0].kill().unwrap();
    for client in &mut clients {
        assert_eq!(client.call("GET", "/hello", None).await.status, 429);
        assert_eq!(client.call("GET", "/ping", None).await.status, 200);
    }
}

/// Sends 15 requests for each of four users of a group, in turn to each gateway. Returns how many
/// requests of each user were allowed.
async fn allowed_in_group(clients: &mut [Client], group: &str) -> Vec<u32> {
    let mut allowed = Vec::new();
    for user in ["a", "b", "c", "d"] {
        let mut count = 0;
        for _ in 0..5 {
            for client in &mut *clients {
                let user = format!("{group}-{user}");
                let headers = [("x-group", group), ("x-user", &user)];
                let response = client.call_with("GET", "/hello", &headers, "").await;
                assert!(matches!(response.status, 200 | 429), "{response:?}");
                count += u32::from(response.status == 200);
            }
        }
        allowed.push(count);
    }
    allowed
}

#[tokio::test]
async fn gateways_count_requests_for_shared_limits_in_redis() -> anyhow::Result<()> {
    let Some(mut redis) = RedisServer::start("shared limits in Redis").await? else {
        return Ok(());
    };
    let store = store().await;
    let policies = json!({"paths": [{"path": "/hello", "limits": [
        {"rate": "30/24h", "burst": 30, "by": {"header": "x-group"}, "shared": true},
        {"rate": "10/24h", "burst": 10, "by": {"header": "x-user"}, "shared": true},
    ]}]});
    let mut clients = Vec::new();
    let mut gateways = Vec::new();
    for _ in 0..3 {
        let (settings, redis) = (Settings::new("gateway"), Redis::connect(&redis.url())?);
        let gateway =
            ProtectedGateway::start_with(kv(&store), settings, Some(redis), policies.clone());
        let gateway = gateway.await;
        clients.push(gateway.client(Version::Http1).await);
        gateways.push(gateway);
    }
    // On a busy machine, Redis can be too slow for a request. Then the result is not exact.
    let fallbacks = || -> u64 {
        gateways
            .iter()
            .map(|gateway| gateway.redis_fallbacks())
            .sum()
    };
    let mut attempts = 0;
    let allowed = wait_until("Redis answers in time", STEP_TIMEOUT, async || {
        attempts += 1;
        let before = fallbacks();
        let allowed = allowed_in_group(&mut clients, &format!("group-{attempts}")).await;
        (fallbacks() == before).then_some(allowed)
    });
    assert_eq!(allowed.await?, [10, 10, 10, 0]);

    let known = r#"catena_policy_limit_gateways{limit="30/24h by x-group",policy="/hello"} 3"#;
    for gateway in &gateways {
        gateway.wait_for_metric(known).await;
    }
    redis.kill();
    let allowed = allowed_in_group(&mut clients, "without-redis").await;
    let total: u32 = allowed.iter().sum();
    assert!((27..=33).contains(&total), "{allowed:?}");
    Ok(())
}

#[tokio::test]
async fn limits_in_redis_hold_after_its_clock_was_set_back() -> anyhow::Result<()> {
    let Some(server) = RedisServer::start("shared limits after a change of the clock").await?
    else {
        return Ok(());
    };
    let store = store().await;
    let redis = Redis::connect(&server.url())?;
    let policies = json!({"paths": [
        {"path": "/hello", "limits": [{"rate": "1/s", "shared": true}]},
    ]});
    let settings = Settings::new("gateway");
    let gateway = ProtectedGateway::start_with(kv(&store), settings, Some(redis.clone()), policies);
    let gateway = gateway.await;
    let mut client = gateway.client(Version::Http1).await;
    let response = client.call_with("GET", "/hello", &[], "").await;
    assert_eq!(response.status, 200);
    // Times that were stored before the change are in the future.
    let script = "for _, key in ipairs(redis.call('KEYS', '*')) do redis.call('SET', key, '9e15') end \
                  return {}";
    redis.run(&Script::new(script), &[], &[]).await;
    let allowed = wait_until("a request is allowed", STEP_TIMEOUT, async || {
        let response = client.call_with("GET", "/hello", &[], "").await;
        (response.status == 200).then_some(())
    });
    allowed.await
}
