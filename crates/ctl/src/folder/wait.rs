//! Waits until the running instances have applied an apply.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Result, bail};
use catena_config::{ConfigCenter, DocumentName, ListenerOutcome, ListenerState, SHARED};
use catena_text::printable;

use crate::config::verdict::{Awaited, has_received, wait_for_listeners};

/// What an instance did with the documents, best first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Applied,
    RestartRequired,
    NoAnswer,
    Rejected(String),
}

impl Verdict {
    fn of(state: Option<&ListenerState>, version: Option<u64>) -> Self {
        match state {
            _ if !has_received(state, version) => Self::NoAnswer,
            // A later version has its own publisher.
            Some(state) if state.version == version.unwrap_or(0) => match state.state {
                ListenerOutcome::Applied => Self::Applied,
                ListenerOutcome::RestartRequired => Self::RestartRequired,
                ListenerOutcome::Rejected => Self::Rejected(state.error.clone()),
            },
            _ => Self::Applied,
        }
    }
}

/// Prints the verdict of each instance. Fails if one rejects a document, or does not answer in time.
pub(super) async fn wait(
    center: &ConfigCenter,
    awaited: &[Awaited],
    timeout: Duration,
) -> Result<()> {
    let states = wait_for_listeners(center, awaited, timeout).await;
    let states = states
        .context("the documents are published, but the instances' verdicts cannot be read")?;

    let mut verdicts: BTreeMap<String, Verdict> = BTreeMap::new();
    let mut warnings = BTreeMap::new();
    for ((name, version), states) in awaited.iter().zip(&states) {
        for (instance, state) in states {
            let instance = instance_name(name, instance);
            let verdict = Verdict::of(state.as_ref(), *version);
            if let Some(state) = state
                .as_ref()
                .filter(|state| verdict < Verdict::NoAnswer && !state.error.is_empty())
            {
                warnings
                    .entry(&state.error)
                    .or_insert_with(|| instance.clone());
            }
            if verdicts.get(&instance).is_none_or(|known| *known < verdict) {
                verdicts.insert(instance, verdict);
            }
        }
    }

    let mut instances_by_verdict: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (instance, verdict) in &verdicts {
        instances_by_verdict
            .entry(verdict)
            .or_default()
            .push(instance);
    }
    for (verdict, instances) in &instances_by_verdict {
        let text = match verdict {
            Verdict::Applied => "applied".to_owned(),
            Verdict::RestartRequired => "restart required".to_owned(),
            Verdict::NoAnswer => format!("no answer within {timeout:?}"),
            Verdict::Rejected(error) => format!("rejected: {error}"),
        };
        crate::print(&printable(&format!("{}: {text}", instances.join(", "))));
    }
    for (warning, instance) in warnings {
        crate::print_to_stderr(printable(&format!("{instance}: {warning}")));
    }

    match verdicts.values().max() {
        Some(Verdict::Rejected(_)) => bail!(
            "the documents are published, but these instances reject them, and keep their earlier versions: \
             apply corrected files, or take the change back with --undo"
        ),
        Some(Verdict::NoAnswer) => bail!(
            "the documents are published, but not all instances have answered: repeat the command to wait again"
        ),
        Some(Verdict::Applied | Verdict::RestartRequired) | None => Ok(()),
    }
}

/// Describes each instance that keeps an earlier version of these documents.
pub(super) async fn rejections(
    center: &ConfigCenter,
    documents: &[Awaited],
) -> Result<Vec<String>> {
    let names: Vec<_> = documents.iter().map(|(name, _)| name).collect();
    let states = center.listeners_of_documents(&names).await?;
    let mut found = BTreeMap::new();
    for ((name, version), states) in documents.iter().zip(states) {
        for (instance, state) in states {
            if let Verdict::Rejected(error) = Verdict::of(state.as_ref(), *version) {
                let instance = instance_name(name, &instance);
                let text = format!("{instance} rejects the last apply: {error}");
                found.entry(instance).or_insert(text);
            }
        }
    }
    Ok(found.into_values().collect())
}

/// `{application}/{instance}`, which the listeners of `_shared` have as their name already.
fn instance_name(document: &DocumentName, instance: &str) -> String {
    match document.app().app().split('@').next() {
        Some(SHARED) | None => instance.to_owned(),
        Some(application) => format!("{application}/{instance}"),
    }
}
