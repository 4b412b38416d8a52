//! [`Mocks`]: a payment provider and a receiver of webhooks.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use axum::{
    Router,
    extract::{Path, State},
    routing::post,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use catena_queue::Message;
use catena_util::task::spawn;
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use ring::hmac;
use serde_json::Value;
use tokio::net::TcpListener;

use crate::{
    customers::POOR,
    faults::{Faults, Moment},
};

/// Signs webhooks, in base64.
pub(crate) const SECRET: &str = "c2VjcmV0IG9mIHRoZSB0ZXN0IG9mIGNyYXNoZXM=";

/// An executed request.
#[derive(Clone)]
pub(crate) struct Call {
    /// `charges`, `refunds` or `webhooks`.
    pub(crate) path: String,
    pub(crate) body: Value,
    /// How often the request came with the same key.
    pub(crate) count: usize,
}

pub(crate) struct Mocks {
    pub(crate) url: String,
    faults: Arc<Faults>,
    /// By idempotency key or id of the webhook.
    pub(crate) calls: Mutex<BTreeMap<String, Call>>,
    /// The status for the paths that execute no request.
    failures: Mutex<BTreeMap<String, StatusCode>>,
    /// The path and the order of all requests, executed or not.
    requests: Mutex<BTreeSet<(String, String)>>,
    /// Requests that a real server would refuse.
    pub(crate) errors: Mutex<Vec<String>>,
}

impl Mocks {
    pub(crate) async fn start(faults: Arc<Faults>) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mocks = Arc::new(Self {
            url: format!("http://{}", listener.local_addr().unwrap()),
            faults,
            calls: Mutex::default(),
            failures: Mutex::default(),
            requests: Mutex::default(),
            errors: Mutex::default(),
        });
        let routes = Router::new().route("/{path}", post(handle));
        spawn(axum::serve(listener, routes.with_state(mocks.clone())).into_future());
        mocks
    }

    /// Answers all requests for a path with this status, and does not execute them.
    pub(crate) fn fail(&self, path: &str, status: u16) {
        let status = StatusCode::from_u16(status).unwrap();
        self.failures.lock().insert(path.to_owned(), status);
    }

    pub(crate) fn recover(&self, path: &str) {
        self.failures.lock().remove(path);
    }

    pub(crate) fn was_asked(&self, path: &str, order: i64) -> bool {
        let request = (path.to_owned(), order.to_string());
        self.requests.lock().contains(&request)
    }

    /// The requests for an order that had different keys.
    pub(crate) fn calls_of(&self, path: &str, order: &str) -> Vec<Call> {
        let is_wanted = |call: &&Call| call.path == path && call.body["order_id"] == order;
        let calls = self.calls.lock();
        calls.values().filter(is_wanted).cloned().collect()
    }
}

/// For traps, a request is a message whose topic is its path, and whose key is its order.
async fn handle(
    State(mocks): State<Arc<Mocks>>,
    Path(path): Path<String>,
    headers: HeaderMap,
    text: String,
) -> StatusCode {
    let header = |name: &str| headers[name].to_str().unwrap().to_owned();
    let body: Value = serde_json::from_str(&text).unwrap();
    let order = body["order_id"].as_str().unwrap().to_owned();
    let message = [Message::new(&path, &order, text.clone())];
    mocks.faults.pass(Moment::BeforeCall, &message).await;

    let failure = mocks.failures.lock().get(&path).copied();
    mocks.requests.lock().insert((path.clone(), order.clone()));
    if let Some(status) = failure {
        return status;
    }

    let is_refused = body["user"] == POOR || mocks.failures.lock().contains_key("charges");
    let is_charged = !mocks.calls_of("charges", &order).is_empty();
    let (key, is_valid) = match &*path {
        "charges" if body["user"] == POOR => return StatusCode::PAYMENT_REQUIRED,
        "charges" => (header("idempotency-key"), true),
        // After an attempt with an unknown result, the service cannot know that nothing was charged.
        "refunds" if is_refused && !is_charged => return StatusCode::NOT_FOUND,
        "refunds" => (header("idempotency-key"), is_charged),
        _ => {
            let (id, time) = (header("webhook-id"), header("webhook-timestamp"));
            let is_valid = header("webhook-signature") == signature(&format!("{id}.{time}.{text}"));
            (id, is_valid)
        }
    };

    if !is_valid {
        mocks.errors.lock().push(format!("{path}: {text}"));
    }

    let count = 0;
    let call = Call { path, body, count };
    mocks.calls.lock().entry(key).or_insert(call).count += 1;
    mocks.faults.pass(Moment::AfterCall, &message).await;
    StatusCode::OK
}

fn signature(signed: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, &BASE64_STANDARD.decode(SECRET).unwrap());
    let tag = hmac::sign(&key, signed.as_bytes());
    format!("v1,{}", BASE64_STANDARD.encode(tag))
}
