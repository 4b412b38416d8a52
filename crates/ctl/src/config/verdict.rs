//! Reports a publication, and what the running instances did with it.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Result, bail};
use catena_config::{
    Change, ConfigCenter, DocumentName, Error, ListenerOutcome, ListenerState, Meta,
};
use catena_text::printable;
use tokio::time::{Instant, sleep};

/// How long instances have to report a version. They need a fraction of a second, unless they have
/// crashed: then their record stays until its lease expires.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(3);

/// The pause between two reads of the verdicts grows from the first to the second of these.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(50);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// A document, and the version that instances must receive; `None` for its deletion.
pub(crate) type Awaited = (DocumentName, Option<u64>);

/// The state of a document at each instance; `None` if the instance has not received the document.
type States = BTreeMap<String, Option<ListenerState>>;

/// Prints that a version is published, waits for the instances, and prints their verdicts to
/// standard error. Fails if an instance rejects the version. `before` is the version before the command.
pub(super) async fn report(
    center: &ConfigCenter,
    name: &DocumentName,
    meta: &Meta,
    before: Option<u64>,
) -> Result<()> {
    let version = meta.version;
    if before == Some(version) {
        crate::print(&format!("{name}: unchanged, still version {version}"));
    } else {
        crate::print(&format!("{name}: version {version} is published"));
    }
    warn(center, name, None).await;

    let awaited = [(name.clone(), Some(version))];
    let states = match wait_for_listeners(center, &awaited, VERDICT_TIMEOUT).await {
        Ok(mut states) => states.pop().unwrap_or_default(),
        Err(error) => {
            crate::print_to_stderr(format!("cannot read the instances' verdicts: {error}"));
            return Ok(());
        }
    };

    if let Some((_, profile)) = name.app().app().split_once('@')
        && states.is_empty()
    {
        crate::print_to_stderr(format_args!(
            "warning: no running instance reads this document: only a program with --profile {profile} does"
        ));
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

/// The states of each document once all instances have received its version, or else at the timeout.
pub(crate) async fn wait_for_listeners(
    center: &ConfigCenter,
    awaited: &[Awaited],
    timeout: Duration,
) -> catena_config::Result<Vec<States>> {
    let start = Instant::now();
    let names: Vec<_> = awaited.iter().map(|(name, _)| name).collect();
    let mut last = Err(Error::Store(catena_client::Error::Deadline));
    loop {
        let left = timeout.saturating_sub(start.elapsed());
        let Ok(read) = tokio::time::timeout(left, center.listeners_of_documents(&names)).await
        else {
            return last;
        };
        match read {
            Ok(states) => last = Ok(states),
            Err(Error::Store(error)) if error.is_transient() => {}
            Err(error) => return Err(error),
        }

        let pause = (start.elapsed() / 4).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX);
        let next_read = start.elapsed() + pause;
        if let Ok(all) = &mut last
            && next_read >= VERDICT_TIMEOUT.min(timeout)
        {
            remove_other_profiles(awaited, all);
        }
        if next_read >= timeout
            || last
                .as_ref()
                .is_ok_and(|all| have_all_received(awaited, all))
        {
            return last;
        }
        sleep(pause).await;
    }
}

/// Instances that have not received the document of a profile by now have another profile.
fn remove_other_profiles(awaited: &[Awaited], all: &mut [States]) {
    for ((name, _), states) in awaited.iter().zip(all) {
        if name.app().app().contains('@') {
            states.retain(|_, state| state.is_some());
        }
    }
}

fn have_all_received(awaited: &[Awaited], all: &[States]) -> bool {
    awaited.iter().zip(all).all(|((_, version), states)| {
        states
            .values()
            .all(|state| has_received(state.as_ref(), *version))
    })
}

pub(crate) fn has_received(state: Option<&ListenerState>, version: Option<u64>) -> bool {
    match version {
        Some(version) => state.is_some_and(|state| state.version >= version),
        // An instance that rejects a deletion reports the document without a version.
        None => state.is_none_or(|state| state.version == 0),
    }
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
