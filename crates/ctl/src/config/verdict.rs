//! Reports a publication, and what the running instances did with it.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, bail};
use catena_config::{Change, ConfigCenter, DocumentName, ListenerOutcome, ListenerState, Meta};
use catena_text::printable;
use tokio::time::{Instant, sleep, timeout_at};

/// How long instances have to report a version. They need a fraction of a second, unless they have
/// crashed: then their record stays until its lease expires.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(3);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The state of a document at each instance; `None` if the instance has not received the document.
type States = BTreeMap<String, Option<ListenerState>>;

/// Prints that a version is published, waits for the instances, and prints their verdicts to
/// standard error. Fails if an instance rejects the version.
pub(super) async fn report(center: &ConfigCenter, name: &DocumentName, meta: &Meta) -> Result<()> {
    let version = meta.version;
    crate::print(&format!("{name}: version {version} is published"));
    warn(center, name, None).await;

    let mut states = wait_for_listeners(center, name, version).await;
    if name.app().app().contains('@') {
        // These instances have another profile.
        states.retain(|_, state| state.is_some());
    }

    let mut instances_by_verdict: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (instance, state) in &states {
        let verdict = verdict(state.as_ref(), version);
        let instances = instances_by_verdict.entry(verdict).or_default();
        instances.push(instance);
    }
    for (verdict, instances) in instances_by_verdict {
        crate::print_to_stderr(printable(&format!("{}: {verdict}", instances.join(", "))));
    }

    let mut states = states.values().flatten();
    if states.any(|state| state.version == version && state.state == ListenerOutcome::Rejected) {
        bail!(
            "version {version} is rejected, and these instances keep the last valid version: \
             publish a corrected document, or undo the change with `catena ctl config rollback`"
        );
    }
    Ok(())
}

/// Prints the warnings about the stored document, or about a change to it.
pub(super) async fn warn(center: &ConfigCenter, name: &DocumentName, change: Option<&Change>) {
    for warning in center.warnings(name, change).await {
        crate::print_to_stderr(format_args!("warning: {warning}"));
    }
}

/// The states once all instances have received a version, or else at the timeout.
async fn wait_for_listeners(center: &ConfigCenter, name: &DocumentName, version: u64) -> States {
    let deadline = Instant::now() + VERDICT_TIMEOUT;
    let has_received = |state: &Option<ListenerState>| {
        state.as_ref().is_some_and(|state| state.version >= version)
    };

    let mut states = States::new();
    while let Ok(read) = timeout_at(deadline, center.document_listeners(name)).await {
        match read {
            Ok(read) => states = read,
            Err(error) => {
                crate::print_to_stderr(format!("cannot read the instances' verdicts: {error}"));
                break;
            }
        }
        if states.values().all(has_received) || Instant::now() >= deadline {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    states
}

fn verdict(state: Option<&ListenerState>, version: u64) -> String {
    match state.filter(|state| state.version >= version) {
        None => format!("no answer within {VERDICT_TIMEOUT:?}"),
        Some(state) if state.version > version => format!("has version {}", state.version),
        Some(state) if state.error.is_empty() => outcome_name(state.state).to_owned(),
        Some(state) => format!("{}: {}", outcome_name(state.state), state.error),
    }
}

pub(super) fn outcome_name(outcome: ListenerOutcome) -> &'static str {
    match outcome {
        ListenerOutcome::Applied => "applied",
        ListenerOutcome::Rejected => "rejected",
        ListenerOutcome::RestartRequired => "restart required",
    }
}
