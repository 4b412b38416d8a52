//! [`Gate`]: refuses the requests of a service that lacks its configuration.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwapOption;
use catena_config::{Config, Outcome};
use catena_middleware::{Error, Health, Reason};
use catena_util::task::spawn;
use tokio_util::sync::CancellationToken;

use crate::routes::is_operational;

/// The process has not applied its configuration documents.
static NOT_CONFIGURED: Reason = Reason::new(
    503,
    "NOT_CONFIGURED",
    "服务尚未加载配置，请稍后重试",
    "the service has not loaded its configuration: try again later",
);

/// While the gate is closed, the process is not ready, and the service answers only its probes and
/// metrics. Clones share the state.
#[derive(Clone)]
pub(crate) struct Gate {
    health: Health,
    /// The name of the readiness check.
    check: &'static str,
    /// Why the gate is closed.
    problem: Arc<ArcSwapOption<String>>,
}

impl Gate {
    /// An open gate.
    pub(crate) fn new(health: Health, check: &'static str) -> Self {
        Self {
            health,
            check,
            problem: Arc::default(),
        }
    }

    /// Closes the gate for a reason, or opens it.
    pub(crate) fn set(&self, problem: Option<String>) {
        self.problem.store(problem.clone().map(Arc::new));
        self.health.set(self.check, problem.map_or(Ok(()), Err));
    }

    /// The response to a request while the gate is closed.
    pub(crate) fn refusal(&self, path: &str) -> Option<Error> {
        let problem = self.problem.load();
        let problem = problem.as_ref().filter(|_| !is_operational(path))?;
        let error = Error::of(&NOT_CONFIGURED).with_source(problem.as_str());
        Some(error.with_retry_after(Duration::from_secs(1)))
    }

    /// Keeps the gate closed while a configuration is unusable. After `closing`, the gate keeps its
    /// state.
    pub(crate) fn follow(&self, config: &Config, closing: CancellationToken) {
        let mut status = config.status();
        self.set(problem(config, false));
        let (gate, config) = (self.clone(), config.clone());
        // The task ends when the configuration has no problem: it cannot get one again.
        spawn(closing.run_until_cancelled_owned(async move {
            while config.problem().is_some() && status.changed().await.is_ok() {
                gate.set(problem(&config, false));
            }
            gate.set(problem(&config, false));
        }));
    }
}

/// Why a service must refuse requests. Unless it `needs_store`, it runs with its own settings while
/// the store has not answered yet.
pub(crate) fn problem(config: &Config, needs_store: bool) -> Option<String> {
    let has_rejected_document = || {
        let status = config.status();
        let report = &status.borrow().report;
        let mut outcomes = report.values().map(|state| &state.outcome);
        outcomes.any(|outcome| matches!(outcome, Outcome::Rejected(_)))
    };
    config
        .problem()
        .filter(|_| needs_store || has_rejected_document())
}
