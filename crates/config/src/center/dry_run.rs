//! [`AppParser`]: the dry run of a process.
//!
//! The process starts with the stored documents, and then receives all new versions at once. So other
//! invalid documents have no influence, exactly as in a real process.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::Value;

use super::{
    parsers::{NewVersion, Proposal},
    review::{Effect, Refusal},
};
use crate::{
    DocumentName, Error, Layer, Outcome, Parser, Result, SHARED, WatchedValue,
    apply::{Applier, Fallbacks, Snapshot, Startup, Warning, watched_value},
    documents::{Document, DocumentSet, ParsedDocument},
    seal::Unsealer,
    sources::{Scope, Source},
    tree,
};

/// How the processes of an application read their configuration.
#[derive(Clone)]
pub(super) struct AppParser {
    pub(super) application: String,
    pub(super) defaults: Value,
    pub(super) parser: Parser<()>,
}

/// A process that has started.
pub(super) struct Process {
    applier: Applier,
    /// The parser is in use as long as this value exists.
    _watched: WatchedValue<()>,
}

/// The stored documents of a scope, and the process that has started with them.
pub(super) struct Baseline {
    pub(super) stored: Vec<Document>,
    pub(super) process: Result<Process>,
}

impl Process {
    pub(super) fn snapshot(&self) -> Arc<Snapshot> {
        self.applier.current().load_full()
    }

    pub(super) fn rejects_any(&self) -> bool {
        let mut states = self.applier.report().into_values();
        states.any(|state| matches!(state.outcome, Outcome::Rejected(_)))
    }

    /// Replaces the stored documents.
    pub(super) fn receive(&mut self, documents: Vec<Document>) {
        self.applier.confirm();
        self.applier.apply(Source::Store, documents);
    }

    /// The first new version that the process has not applied, with the reason. Deletions come last.
    /// `_shared` may get lists for other programs, except by an apply, which would wait for this process in vain.
    fn rejection<'a>(
        &self,
        versions: &[&'a NewVersion],
        is_awaited: bool,
    ) -> Option<(&'a NewVersion, Error)> {
        let report = self.applier.report();
        let rejected = versions.iter().filter_map(|version| {
            let is_for_others =
                |new: &Document| !is_awaited && !new.id.is_own() && self.applier.is_in_effect(new);
            match &report
                .get(&(version.id.layer, version.id.name.clone()))?
                .outcome
            {
                Outcome::Rejected(error)
                    if !version.document.as_ref().is_some_and(is_for_others) =>
                {
                    Some((*version, error.clone()))
                }
                _ => None,
            }
        });
        rejected.min_by_key(|(version, _)| version.document.is_none())
    }
}

/// The stored documents with the new versions.
pub(super) fn with_versions(stored: &[Document], versions: &[&NewVersion]) -> Vec<Document> {
    let changed: BTreeSet<_> = versions.iter().map(|version| &version.id.name).collect();
    let kept = stored
        .iter()
        .filter(|document| !changed.contains(&document.id.name));
    let new = versions.iter().flat_map(|version| &version.document);
    kept.chain(new).cloned().collect()
}

impl AppParser {
    pub(super) fn reads(&self, name: &DocumentName) -> bool {
        [SHARED, &self.application].contains(&name.app().app())
    }

    pub(super) fn start(
        &self,
        mut documents: Vec<Document>,
        fallbacks: Fallbacks,
    ) -> Result<Process> {
        let defaults = Document::from_tree(Layer::Defaults, "defaults", &self.defaults);
        documents.push(defaults);
        let startup = Startup {
            fallbacks,
            unsealer: Unsealer::dry_run(),
            is_store_optional: true,
            ..Startup::default()
        };
        let mut applier = Applier::start(documents, startup)?;
        let parser = self.parser.clone();
        let parser: Parser<()> = Arc::new(move |reader| reader.check_known_values(&parser));
        let watched = applier.watch(&|snapshot| watched_value::parsed(snapshot, parser.clone()))?;
        Ok(Process {
            applier,
            _watched: watched.typed(),
        })
    }

    /// Fails if a process would reject one of the new versions, or warn of it. Returns `None` if no process
    /// can start, neither with the new versions nor without them.
    pub(super) fn dry_run(
        &self,
        scope: &Scope,
        baseline: Baseline,
        proposal: &Proposal<'_>,
    ) -> Result<Option<Effect>, Refusal> {
        let versions = proposal.versions_in(scope);
        let documents = with_versions(&baseline.stored, &versions);

        let (process, before, warnings_before) = match baseline.process {
            Ok(mut process) => {
                let before = process.snapshot();
                let warnings = process.applier.warnings();
                process.receive(documents.clone());
                (process, Some(before), warnings)
            }
            // No process can start so far, because a required value is missing.
            Err(before) => match self.start(documents.clone(), Fallbacks::default()) {
                Ok(process) => (process, None, BTreeSet::new()),
                // Another document may follow.
                Err(Error::Missing { .. }) => return Ok(None),
                Err(error) if error == before => return Ok(None),
                Err(error) => return Err(blame(documents, error)),
            },
        };

        match process.rejection(&versions, proposal.apply.is_some_and(|it| it.has_store)) {
            Some((version, error)) if version.document.is_none() => {
                return Err(still_needed(version, &error.to_string()));
            }
            Some((_, error)) => return Err(blame(documents, error)),
            None => {}
        }

        let warnings = process.applier.warnings();
        refuse_warnings(warnings.difference(&warnings_before), &versions)?;

        let mut effect = self.effect(scope, before, process.snapshot());
        effect.warnings = warnings.into_iter().collect();
        self.check_placeholders(&mut effect, &versions, proposal)?;
        Ok(Some(effect))
    }

    fn effect(&self, scope: &Scope, old: Option<Arc<Snapshot>>, new: Arc<Snapshot>) -> Effect {
        let none = DocumentSet::default();
        let old_documents = old.as_ref().map_or(&none, |snapshot| &snapshot.documents);
        let before = old_documents.merged();
        let after = new.documents.merged();
        Effect {
            application: self.application.clone(),
            overrides_before: old_documents.overrides(&self.application, &before),
            overrides: new.documents.overrides(&self.application, &after),
            before,
            after,
            warnings: Vec::new(),
            scope: scope.clone(),
            old,
            new,
        }
    }

    /// Refuses a placeholder that loses its value by a deletion, or that an apply leaves without one. After a
    /// single publication, another document with the value may follow.
    fn check_placeholders(
        &self,
        effect: &mut Effect,
        versions: &[&NewVersion],
        proposal: &Proposal<'_>,
    ) -> Result<(), Refusal> {
        let deletion = versions.iter().find(|version| version.document.is_none());
        if deletion.is_none() && proposal.apply.is_none() {
            return Ok(());
        }
        let mut unresolved = tree::unresolved_keys(&effect.after);
        if unresolved.is_empty() {
            return Ok(());
        }
        let earlier = tree::unresolved_keys(&effect.before);
        unresolved.retain(|key, _| !earlier.contains_key(key));

        for (key, path) in unresolved {
            let document = effect.new.documents.origin(&path);
            // Each application can have its own value for a placeholder in `_shared`.
            let is_shared = document
                .iter()
                .any(|name| name.split('/').next() == Some(SHARED));
            if is_shared && path.split('.').next() != Some(&*self.application) {
                continue;
            }

            match (proposal.apply, deletion) {
                (Some(apply), _) if !apply.has_store => effect.warnings.push(Warning {
                    document,
                    path,
                    message: format!(
                        "the folder has no value for ${{{key}}}, so the store must have it"
                    ),
                    is_advice: true,
                }),
                (None, Some(deletion)) => {
                    let fault = format!("the placeholder in {path} has no value");
                    return Err(still_needed(deletion, &fault));
                }
                _ => {
                    return Err(Refusal {
                        document,
                        error: Error::Unresolved { path, key },
                    });
                }
            }
        }
        Ok(())
    }
}

/// Refuses to delete a document that others need. Processes would keep them all until their next start, and
/// would then start without the others too.
fn still_needed(deletion: &NewVersion, fault: &str) -> Refusal {
    let message = format!("is still needed: without it, {fault}");
    Refusal::of(&deletion.name, Error::explained("", message))
}

/// Finds the document that has the value of an error.
fn blame(documents: Vec<Document>, error: Error) -> Refusal {
    let parsed = documents.into_iter().filter_map(|document| {
        let id = document.id.clone();
        let parsed = ParsedDocument::parse(Arc::new(document), &Unsealer::dry_run());
        Some((id, parsed.ok()?))
    });
    let documents = DocumentSet(parsed.collect());
    Refusal {
        document: error.path().and_then(|path| documents.origin(path)),
        error,
    }
}

/// Fails if there are warnings that belong to a new version, or to no document.
fn refuse_warnings<'a>(
    warnings: impl Iterator<Item = &'a Warning>,
    versions: &[&NewVersion],
) -> Result<(), Refusal> {
    let is_about = |warning: &Warning, version: &NewVersion| {
        let document = warning.document.as_ref();
        version.document.is_some() && document.is_none_or(|name| *name == version.id.name)
    };
    let mut own = warnings
        .filter(|warning| !warning.is_advice)
        .filter(|warning| versions.iter().any(|version| is_about(warning, version)));
    let Some(first) = own.next() else {
        return Ok(());
    };

    let others: String = own.map(|warning| format!("; {warning}")).collect();
    Err(Refusal {
        document: first.document.clone(),
        error: Error::explained(&first.path, first.message.clone() + &others),
    })
}
