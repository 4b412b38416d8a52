//! Readiness and graceful shutdown of a process.
//!
//! A process is ready if none of its named checks fails. Each check is updated by the component
//! that it describes: `database` by the user service, `registration` by the registration.
//!
//! Shutdown has an order that prevents requests to an instance that has stopped:
//!
//! ```text
//!   announce (registry: draining) ─► wait until callers know ─► revoke the lease ─► stop accepting ─► finish requests
//! ```

use std::{collections::BTreeMap, future::Future, sync::Arc, time::Duration};

use axum::{
    Json, Router,
    extract::{MatchedPath, Request, State},
    response::{IntoResponse, Response},
    routing::get,
};
use catena_telemetry::metrics::{CONTENT_TYPE, Registry};
use http::{StatusCode, header};
use serde::Serialize;
use tokio::sync::watch;
use tower::util::MapRequestLayer;

use crate::{
    error::{Error, Result},
    request::RequestContext,
    serve::ServerHandle,
};

/// How long shutdown waits for callers to learn that the instance is draining.
pub const PROPAGATION: Duration = Duration::from_secs(2);

/// The check that fails once shutdown has begun.
pub(crate) const DRAINING: &str = "draining";

/// The checks of a process. Clones share them.
#[derive(Clone, Debug)]
pub struct Health {
    checks: Arc<watch::Sender<Checks>>,
    selection: Option<Arc<dyn CheckSelection>>,
}

/// Chooses the checks that `/readyz` of one port reports.
#[doc(hidden)]
pub trait CheckSelection: std::fmt::Debug + Send + Sync {
    /// Removes the checks that do not count.
    fn select(&self, checks: &mut Checks);
}

/// Checks by name: `None` if the check passes, otherwise why it fails.
pub type Checks = BTreeMap<&'static str, Option<String>>;

impl Health {
    /// Creates the state without checks, which is ready.
    pub fn new() -> Self {
        Self {
            checks: Arc::new(watch::Sender::new(Checks::new())),
            selection: None,
        }
    }

    /// The same checks, of which [`probes`] report only some.
    #[doc(hidden)]
    pub fn with_selection(self, selection: Option<Arc<dyn CheckSelection>>) -> Self {
        Self { selection, ..self }
    }

    /// Updates a check.
    pub fn set(&self, check: &'static str, state: Result<(), String>) {
        let state = state.err();
        self.checks.send_if_modified(|checks| {
            let is_changed = checks.get(check) != Some(&state);
            checks.insert(check, state);
            is_changed
        });
    }

    /// Whether all checks pass.
    pub fn is_ready(&self) -> bool {
        self.checks.borrow().values().all(Option::is_none)
    }

    /// The checks, and their changes.
    pub fn subscribe(&self) -> watch::Receiver<Checks> {
        self.checks.subscribe()
    }
}

impl Default for Health {
    fn default() -> Self {
        Self::new()
    }
}

/// The response of `/healthz` and `/readyz`.
#[derive(Serialize)]
struct Readiness {
    status: &'static str,
    checks: BTreeMap<&'static str, String>,
}

/// The routes `/healthz`, `/readyz` and `/metrics`.
pub fn operations(health: Health, registry: Arc<Registry>) -> Router {
    Router::new()
        .route("/metrics", get(metrics).with_state(registry))
        .route_layer(MapRequestLayer::new(record_route))
        .merge(probes(health))
}

/// The routes `/healthz` and `/readyz`.
pub fn probes(health: Health) -> Router {
    Router::new()
        .route(
            "/healthz",
            get(async || {
                Json(Readiness {
                    status: "alive",
                    checks: BTreeMap::new(),
                })
            }),
        )
        .route("/readyz", get(readiness).with_state(health))
        .route_layer(MapRequestLayer::new(record_route))
}

/// Records the matched route in the request's context, for the log and the metrics. All routers
/// within the chain use it as a layer, unless their handlers record the routes themselves.
pub fn record_route(request: Request) -> Request {
    let route = request.extensions().get::<MatchedPath>();
    if let (Some(route), Some(context)) = (route, RequestContext::current()) {
        context.set_route(route.as_str());
    }
    request
}

async fn readiness(State(health): State<Health>) -> Response {
    let mut checks = health.checks.borrow().clone();
    if let Some(selection) = &health.selection {
        selection.select(&mut checks);
    }
    let ready = checks.values().all(Option::is_none);
    let text = |state: Option<String>| state.unwrap_or_else(|| "ok".to_owned());
    let body = Readiness {
        status: if ready { "ready" } else { "not ready" },
        checks: checks
            .into_iter()
            .map(|(name, state)| (name, text(state)))
            .collect(),
    };

    let status = if ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    (status, Json(body)).into_response()
}

async fn metrics(State(registry): State<Arc<Registry>>) -> Result<Response> {
    let text = registry.render().map_err(Error::internal)?;
    Ok(([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response())
}

/// Shuts down in the order that the module documentation shows. `announce` and `revoke` update the
/// registry. A process that is not registered passes futures that do nothing.
pub async fn shut_down(
    health: &Health,
    announce: impl Future<Output = ()>,
    drain_delay: Duration,
    revoke: impl Future<Output = ()>,
    listeners: Vec<ServerHandle>,
) {
    start_draining(health, &listeners);
    announce.await;
    tokio::time::sleep(drain_delay).await;
    revoke.await;
    finish_requests(listeners).await;
}

/// The first step of a shutdown: the process is no longer ready, and asks clients not to reuse connections.
#[doc(hidden)]
pub fn start_draining(health: &Health, listeners: &[ServerHandle]) {
    health.set(DRAINING, Err("the process is stopping".to_owned()));
    listeners.iter().for_each(ServerHandle::start_draining);
}

/// The last step of a shutdown: closes the listeners, and waits for their connections.
#[doc(hidden)]
pub async fn finish_requests(listeners: Vec<ServerHandle>) {
    for listener in &listeners {
        listener.stop_accepting();
    }
    for listener in listeners {
        listener.finished().await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use http_body_util::BodyExt;
    use tower::ServiceExt;

    use super::*;

    async fn readyz(health: &Health) -> (u16, String) {
        let router = operations(health.clone(), Arc::new(Registry::new().unwrap()));
        let request = http::Request::get("/readyz")
            .body(axum::body::Body::empty())
            .unwrap();
        let response = router.oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        (status, String::from_utf8(bytes.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn readiness_lists_failed_checks() {
        let health = Health::new();
        health.set("database", Ok(()));
        assert_eq!(
            readyz(&health).await,
            (
                200,
                r#"{"status":"ready","checks":{"database":"ok"}}"#.to_owned()
            )
        );
        health.set("registration", Err("lease lost".to_owned()));
        let (status, text) = readyz(&health).await;
        assert_eq!(status, 503);
        assert!(text.contains(r#""registration":"lease lost""#), "{text}");
    }

    #[tokio::test]
    async fn shutdown_has_an_order() {
        let health = Health::new();
        let events = Mutex::new(Vec::new());
        let began = tokio::time::Instant::now();
        let announce = async { events.lock().unwrap().push(("announced", began.elapsed())) };
        let revoke = async { events.lock().unwrap().push(("revoked", began.elapsed())) };
        let drain_delay = Duration::from_millis(50);
        shut_down(&health, announce, drain_delay, revoke, Vec::new()).await;
        assert!(!health.is_ready());
        let events = events.into_inner().unwrap();
        assert_eq!([events[0].0, events[1].0], ["announced", "revoked"]);
        assert!(events[1].1 - events[0].1 >= drain_delay);
    }
}
