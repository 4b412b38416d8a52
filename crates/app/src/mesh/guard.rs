//! [`Guard`]: admits the calls that the rules of the mesh allow.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use axum::extract::Request;
use catena_mesh::{Call, Condition, ServiceRules, service_of};
use catena_middleware::{Error, Reason, Result, reasons, serve::PeerUri};
use catena_telemetry::metrics::prometheus::IntCounterVec;

static MESH_DENIED: Reason = Reason::new(
    403,
    "MESH_DENIED",
    "网格规则拒绝了此调用",
    "the rules of the mesh deny this call",
);

/// The service that has sent a request, as its certificate of the mesh proves. Handlers get it with
/// `Extension<Caller>`, if the program runs with `--mesh-token`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller(String);

impl Caller {
    /// The name of the service in the registry.
    pub fn service(&self) -> &str {
        &self.0
    }
}

pub(crate) struct Guard {
    /// The enforced condition, and that of the dry run. `None` until the rules are known.
    conditions: ArcSwapOption<(Condition, Option<Condition>)>,
    denied: IntCounterVec,
}

impl Guard {
    pub(super) fn new(denied: IntCounterVec) -> Arc<Self> {
        let conditions = ArcSwapOption::empty();
        Arc::new(Self { conditions, denied })
    }

    pub(super) fn set(&self, rules: &ServiceRules) {
        let conditions = (rules.enforced(), rules.dry_run());
        self.conditions.store(Some(Arc::new(conditions)));
    }

    /// Adds the [`Caller`] to a request that is admitted.
    pub(crate) fn admit(&self, request: &mut Request) -> Result<()> {
        let path = request.uri().path();
        // The kubelet and Prometheus have no certificate of the mesh.
        if matches!(path, "/healthz" | "/readyz" | "/metrics") {
            return Ok(());
        }

        let identity = request.extensions().get::<PeerUri>();
        let Some(caller) = identity.and_then(|it| service_of(&it.0)) else {
            let message = "the caller has no certificate of the mesh: start it with --mesh-token";
            return Err(Error::of(&MESH_DENIED).with_message(message));
        };

        let conditions = self.conditions.load();
        let Some((enforced, dry_run)) = conditions.as_deref() else {
            let error = Error::of(&reasons::UNAVAILABLE).with_retry_after(Duration::from_secs(1));
            return Err(error.with_source("the rules of the mesh are not known yet"));
        };

        let call = Call {
            caller,
            method: request.method().as_str(),
            path,
            headers: request.headers(),
        };
        if dry_run.as_ref().is_some_and(|it| !it.holds(&call)) {
            self.denied.with_label_values(&[caller, "dry-run"]).inc();
        }
        if !enforced.holds(&call) {
            self.denied.with_label_values(&[caller, "enforced"]).inc();
            return Err(Error::of(&MESH_DENIED).with_metadata("caller", caller));
        }

        let caller = Caller(caller.to_owned());
        request.extensions_mut().insert(caller);
        Ok(())
    }
}
