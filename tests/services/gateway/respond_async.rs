//! Requests with `Prefer: respond-async`, which run in the background.

use std::{net::TcpListener, sync::Arc};

use axum::{Router, http::HeaderMap, routing::post};
use catena_app::{
    App, RunningService, StartError,
    auth::{self, Account, Accounts, SCOPE_MISSING, TOKEN_INVALID},
    module::{
        Context, Module,
        rest::{DocumentedRoute, Routes},
    },
};
use catena_client::{Kv, request};
use catena_gateway::ServiceRoutes;
use catena_middleware::admit::body::BodyLimits;
use framework::wait_until;
use serde_json::{Value, json};

use crate::fixture::{
    Gate, Killable, Options, STEP_TIMEOUT, TestGateway,
    http_client::{Client, Response, VERSIONS, Version},
    start_store,
};

const JSON: (&str, &str) = ("content-type", "application/json");
const ASYNC: (&str, &str) = ("prefer", "respond-async");

/// A route that accepts idempotency keys, because a service declares it.
static WITH_KEY: DocumentedRoute = DocumentedRoute::new("POST", "/once", "run a task once");

struct WorkModule;

#[tonic::async_trait]
impl Module for WorkModule {
    fn name(&self) -> &'static str {
        "work"
    }

    fn title(&self) -> &'static str {
        "Work"
    }

    fn serves(&self) -> &'static str {
        "work"
    }

    fn routes(&self) -> Option<&'static Routes> {
        static ROUTES: Routes = Routes {
            tag: "work",
            table: &[&WITH_KEY],
            operations: Vec::new,
            handlers: |_, _| unreachable!("`work_routes` has the handler"),
        };
        Some(&ROUTES)
    }

    async fn start(&self, _context: &Context<'_>) -> Result<RunningService, StartError> {
        unreachable!("only the gateway runs")
    }
}

/// More jobs than a gateway runs at once.
const MANY: usize = 20;

/// Starts a gateway on which requests for `/work` can become jobs.
async fn start(kv: &Arc<dyn Kv>) -> Killable<TestGateway> {
    start_with_policy(kv, json!({"path": "/{*rest}", "respond-async": true})).await
}

async fn start_with_policy(kv: &Arc<dyn Kv>, policy: Value) -> Killable<TestGateway> {
    let options = Options {
        store: Some(kv.clone()),
        routes: Some(work_routes),
        services: ServiceRoutes::new(&[&WorkModule], |_| true),
        body: BodyLimits {
            bytes_max: 4 << 20,
            ..BodyLimits::default()
        },
        ..Options::default()
    };

    Killable::start(async move || {
        let gateway = TestGateway::start_with(options).await;
        gateway.set_policies(json!({"paths": [policy]}));
        gateway
    })
    .await
}

/// Routes that wait at the gate, and return the body of their request.
fn work_routes(_app: &App, gate: &Gate) -> Router {
    let gate = gate.clone();
    let work = async move |body: String| {
        gate.pass().await;
        body
    };
    Router::new()
        .route("/work", post(work.clone()))
        .route(WITH_KEY.path, post(work))
}

/// Creates a job, and returns its path.
async fn create(client: &mut Client, body: &str) -> String {
    let response = client
        .call_with("POST", "/work", &[JSON, ASYNC], body)
        .await;
    location(&response)
}

/// The path of a job that was just accepted.
fn location(response: &Response) -> String {
    assert_eq!(response.status, 202, "{response:?}");
    assert_eq!(response.headers["preference-applied"], "respond-async");
    let job = response.json()["data"].clone();
    assert_eq!(job["state"], "queued");
    let location = response.headers["location"].to_str().unwrap();
    assert_eq!(location, format!("/jobs/{}", job["id"].as_str().unwrap()));
    location.to_owned()
}

/// Waits until a job is done, and returns its response.
async fn wait_for_response(client: &mut Client, path: &str, headers: &[(&str, &str)]) -> Value {
    wait_until("the job is done", STEP_TIMEOUT, async || {
        let job = client.call_with("GET", path, headers, "").await;
        assert_eq!(job.status, 200, "{job:?}");
        let job = job.json()["data"].clone();
        (job["state"] == "done").then(|| job["response"].clone())
    })
    .await
    .unwrap()
}

#[tokio::test]
async fn a_job_runs_in_the_background() {
    let (_store, kv) = start_store().await;
    let gateway = start(&kv).await;
    for version in VERSIONS {
        let mut client = gateway.connect(version).await;
        let job = create(&mut client, "{}").await;
        gateway.gate.wait_for_request().await;
        let running = client.call("GET", &job, None).await.json();
        assert_eq!(running["data"]["state"], "running");
        gateway.gate.release(1);
        let response = wait_for_response(&mut client, &job, &[]).await;
        assert_eq!(
            (&response["status"], &response["body"]),
            (&json!(200), &json!("{}"))
        );
    }
}

/// As Java's client does with each first request of a connection.
#[tokio::test]
async fn a_client_that_offers_http2_can_create_jobs() {
    let (_store, kv) = start_store().await;
    let gateway = start(&kv).await;
    gateway.gate.release(1);
    let mut client = gateway.client().await;
    let offer = [
        ("connection", "Upgrade, HTTP2-Settings"),
        ("upgrade", "h2c"),
        ("http2-settings", "AAEAAEAAAAIAAAAB"),
    ];
    let headers = [&[JSON, ASYNC][..], &offer].concat();
    let accepted = client.call_with("POST", "/work", &headers, "{}").await;
    wait_for_response(&mut client, &location(&accepted), &[]).await;
}

#[tokio::test]
async fn the_preference_is_ignored_where_it_is_not_permitted() {
    let (_store, kv) = start_store().await;
    let gateway = start_with_policy(&kv, json!({"path": "/work"})).await;
    gateway.gate.release(1);
    let mut client = gateway.client().await;
    let response = client
        .call_with("POST", "/work", &[JSON, ASYNC], "{}")
        .await;
    assert_eq!((response.status, response.body.as_str()), (200, "{}"));
    assert!(!response.headers.contains_key("preference-applied"));
}

/// Some of the jobs are running when the gateway is killed, and the others are waiting.
#[tokio::test]
async fn another_gateway_finishes_the_jobs_of_a_killed_one() {
    let (_store, kv) = start_store().await;
    let killed = start(&kv).await;
    let mut client = killed.client().await;
    let mut jobs = Vec::new();
    for _ in 0..MANY {
        jobs.push(create(&mut client, "{}").await);
    }
    killed.gate.wait_for_request().await;
    drop(killed);

    let other = start(&kv).await;
    other.gate.release(MANY);
    let mut client = other.client().await;
    for job in &jobs {
        let response = wait_for_response(&mut client, job, &[]).await;
        assert_eq!(response["status"], 200);
    }
}

/// The leases of all keys with a prefix.
async fn leases(kv: &dyn Kv, prefix: &str) -> Vec<i64> {
    let range = kv.range(request::get_prefix(prefix.to_owned())).await;
    let kvs = range.unwrap().kvs;
    kvs.iter().map(|kv| kv.view().lease).collect()
}

/// The idempotency key is free as soon as another gateway can claim the job.
#[tokio::test]
async fn the_idempotency_key_of_a_job_has_the_lease_of_its_claim() {
    let (_store, kv) = start_store().await;
    let killed = start(&kv).await;
    let mut client = killed.client().await;
    let path = WITH_KEY.path;
    let accepted = client.call_with("POST", path, &[JSON, ASYNC], "{}").await;
    let job = location(&accepted);
    killed.gate.wait_for_request().await;
    let keys = leases(&*kv, "/idempotency/v1/").await;
    assert_eq!(keys.len(), 1);
    assert!(leases(&*kv, "/jobs/v1/").await.contains(&keys[0]));
    drop(killed);

    let other = start(&kv).await;
    other.gate.release(1);
    let mut client = other.client().await;
    let response = wait_for_response(&mut client, &job, &[]).await;
    assert_eq!(response["status"], 200);
}

#[tokio::test]
async fn a_gateway_that_stops_releases_its_jobs() {
    let (_store, kv) = start_store().await;
    let stopped = start(&kv).await;
    let mut client = stopped.client().await;
    let job = create(&mut client, "{}").await;
    stopped.gate.wait_for_request().await;
    drop(client);
    stopped.app.shut_down().await;
    // The request and its place in the queue remain, without a claim.
    assert_eq!(leases(&*kv, "/jobs/v1/").await.len(), 2);

    let other = start(&kv).await;
    other.gate.release(1);
    let mut client = other.client().await;
    let response = wait_for_response(&mut client, &job, &[]).await;
    assert_eq!(response["status"], 200);
}

#[tokio::test]
async fn rate_limits_count_a_job_once() {
    let (_store, kv) = start_store().await;
    let limit = json!({"rate": "2/h", "burst": 2});
    let policy = json!({"path": "/work", "respond-async": true, "limits": [limit]});
    let gateway = start_with_policy(&kv, policy).await;
    gateway.gate.release(2);

    let mut client = gateway.client().await;
    for _ in 0..2 {
        let job = create(&mut client, "{}").await;
        let response = wait_for_response(&mut client, &job, &[]).await;
        assert_eq!(response["status"], 200);
    }

    let refused = client
        .call_with("POST", "/work", &[JSON, ASYNC], "{}")
        .await;
    assert_eq!(
        (refused.status, refused.reason().as_str()),
        (429, "RATE_LIMITED")
    );
}

#[tokio::test]
async fn jobs_have_limits() {
    let (_store, kv) = start_store().await;
    let gateway = start(&kv).await;
    let mut client = gateway.client().await;
    let large = "a".repeat((1 << 20) + 1);
    let refused = client
        .call_with("POST", "/work", &[JSON, ASYNC], &large)
        .await;
    assert_eq!(
        (refused.status, refused.reason().as_str()),
        (413, "JOB_TOO_LARGE")
    );

    // No job completes, so the queue becomes full.
    let refused = loop {
        let response = client
            .call_with("POST", "/work", &[JSON, ASYNC], "{}")
            .await;
        if response.status != 202 {
            break response;
        }
    };
    assert_eq!(
        (refused.status, refused.reason().as_str()),
        (503, "TOO_MANY_JOBS")
    );
    assert!(refused.headers.contains_key("retry-after"));
}

#[tokio::test]
async fn a_user_cannot_fill_the_queue() {
    let gateway = TestGateway::with_authentication().await;
    // This service never responds, so no job completes.
    let service = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", service.local_addr().unwrap());
    gateway.set_routes_and_policies(
        json!([{"path": "/work", "url": url, "timeout": "10m"}]),
        json!({"paths": [{"path": "/work", "respond-async": true}]}),
    );
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let alice = gateway.log_in("alice", &[]).await;
    let bob = gateway.log_in("bob", &[]).await;
    let (alice, bob) = (("authorization", &*alice), ("authorization", &*bob));

    let headers = [JSON, ASYNC, alice];
    for _ in 0..50 {
        let accepted = client.call_with("POST", "/work", &headers, "{}").await;
        assert_eq!(accepted.status, 202, "{accepted:?}");
    }
    let refused = client.call_with("POST", "/work", &headers, "{}").await;
    assert_eq!(
        (refused.status, refused.reason().as_str()),
        (429, "TOO_MANY_JOBS_OF_USER")
    );
    let headers = [JSON, ASYNC, bob];
    let accepted = client.call_with("POST", "/work", &headers, "{}").await;
    assert_eq!(accepted.status, 202, "{accepted:?}");
}

#[tokio::test]
async fn a_request_for_a_configured_route_can_be_a_job() {
    let gateway = TestGateway::start().await;
    let describe = async |headers: HeaderMap, body: String| {
        let text = |name: &str| headers[name].to_str().unwrap().to_owned();
        format!("{body} {} {}", text("x-forwarded-host"), text("user-agent"))
    };
    let router = Router::new().route("/orders", post(describe));
    let _shop = gateway.service(("shop", ""), router).await;
    let set_path = |path: &str| {
        gateway.set_routes_and_policies(
            json!([{"path": path, "host": "localhost", "service": "shop"}]),
            json!({"paths": [{"path": "/orders", "respond-async": true}]}),
        );
    };
    set_path("/orders");
    gateway.wait_for("/orders").await;
    let agent = ("user-agent", "test");
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let headers = [JSON, ASYNC, agent];
        let accepted = client.call_with("POST", "/orders", &headers, "{}").await;
        let job = location(&accepted);
        let response = wait_for_response(&mut client, &job, &[]).await;
        assert_eq!(response["body"], "{} localhost test");

        // The store must not contain the key, so the request runs at once.
        let headers = [JSON, ASYNC, agent, ("x-api-key", "secret")];
        let response = client.call_with("POST", "/orders", &headers, "{}").await;
        assert_eq!(
            (response.status, response.body.as_str()),
            (200, "{} localhost test")
        );
    }

    // With this route, the service gets the requests for `/jobs/{id}`.
    set_path("/{*rest}");
    let mut client = gateway.client().await;
    let headers = [JSON, ASYNC, agent];
    let response = client.call_with("POST", "/orders", &headers, "{}").await;
    assert_eq!(response.status, 200, "{response:?}");
}

#[tokio::test]
async fn only_its_creator_can_read_a_job() {
    let gateway = TestGateway::with_authentication().await;
    gateway.set_policies(json!({"paths": [{"path": "/users", "respond-async": true}]}));
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let alice = gateway.log_in("alice", &[]).await;
    let bob = gateway.log_in("bob", &[]).await;
    let (alice, bob) = (("authorization", &*alice), ("authorization", &*bob));

    let user = json!({"name": "alice", "email": "alice@example.com"}).to_string();
    let headers = [JSON, ASYNC, alice];
    let accepted = client.call_with("POST", "/users", &headers, &user).await;
    let job = location(&accepted);
    let response = wait_for_response(&mut client, &job, &[alice]).await;
    assert_eq!(response["status"], 201);
    assert_eq!(response["body"]["data"]["name"], "alice");

    for (path, user) in [(job.as_str(), bob), ("/jobs/unknown", alice)] {
        let response = client.call_with("GET", path, &[user], "").await;
        assert_eq!(
            (response.status, response.reason().as_str()),
            (404, "JOB_NOT_FOUND")
        );
    }
    assert_eq!(client.call("GET", &job, None).await.status, 401);
}

/// Jobs run with saved identities.
#[tokio::test]
async fn a_saved_identity_ends_with_its_session_and_its_account() {
    let gateway = TestGateway::with_authentication().await;
    let kv = gateway.app.kv();
    let accounts = Accounts::new(kv.clone(), "default");
    let authenticator = gateway.app.authenticator().unwrap();
    for (name, expected) in [
        ("revoked", &TOKEN_INVALID),
        ("deleted", &TOKEN_INVALID),
        ("restricted", &SCOPE_MISSING),
    ] {
        let authorization = gateway.log_in(name, &["admin"]).await;
        let token = authorization.strip_prefix("Bearer ").unwrap();
        let identity = authenticator.verify(token).await.unwrap();
        let saved = authenticator.save(&identity).unwrap();
        let (restored, _) = authenticator.restore(&saved, STEP_TIMEOUT).await.unwrap();
        assert_eq!(restored.subject(), name);

        match name {
            "revoked" => auth::revoke(&*kv, "default", token).await.unwrap(),
            "deleted" => assert!(accounts.delete(name).await.unwrap()),
            _ => {
                let account = Account {
                    name: name.to_owned(),
                    scopes: Vec::new(),
                };
                accounts.put(&account, "secret".to_owned()).await.unwrap();
            }
        }

        let error = authenticator.restore(&saved, STEP_TIMEOUT).await;
        assert!(error.unwrap_err().is(expected), "{name}");
    }
}
