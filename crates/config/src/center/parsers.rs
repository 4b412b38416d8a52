//! Refuses documents that the processes of an application would reject.
//!
//! The check is a dry run of such a process: it starts with the stored documents, and then receives
//! the new one. So other invalid documents have no influence, exactly as in a real process.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use catena_client::{
    pb::{Compare, compare::CompareResult},
    request,
};
use serde_json::Value;

use super::{
    ConfigCenter,
    config_center::retry_compacted,
    invariant::Edit,
    review::{Draft, Effect},
};
use crate::{
    DocumentName, Error, Format, Layer, Outcome, Parser, Result, SHARED,
    apply::{Applier, Fallbacks, Startup, Warning, watched_value},
    documents::{Document, DocumentId, DocumentSet, KeyKind},
    seal::Unsealer,
    sources::{Scope, Source, read_published},
    tree,
};

/// How the processes of an application read their configuration.
#[derive(Clone)]
pub(super) struct AppParser {
    pub(super) application: String,
    defaults: Value,
    parser: Parser<()>,
}

impl ConfigCenter {
    /// Checks the documents of an application, of its profiles and of `_shared` before they are
    /// published, rolled back, given to some instances or promoted.
    ///
    /// `parser` reads the new document, merged with `defaults` and the other stored documents. The
    /// document is refused if the parser fails, or if the document introduces a warning. Faults of
    /// other documents do not count. Neither do errors about sealed values and unresolved
    /// placeholders, because only the application knows their values.
    #[must_use]
    pub fn with_parser(mut self, application: &str, defaults: Value, parser: Parser<()>) -> Self {
        Arc::make_mut(&mut self.parsers).push(AppParser {
            application: application.to_owned(),
            defaults,
            parser,
        });
        self
    }

    /// The same centre without the checks of [`with_parser`](Self::with_parser), for documents that
    /// are meant for a newer version of an application. A document still cannot add a hole to the rules
    /// of the gateway.
    #[must_use]
    pub fn without_parsers(mut self) -> Self {
        self.parsers = Arc::default();
        self.reviewer = None;
        self
    }

    /// Checks new content with the parsers of the applications that would use it, with the reviewer
    /// and with the invariant. Returns the conditions under which the result holds.
    pub(super) async fn check_with_parsers(
        &self,
        name: &DocumentName,
        format: Format,
        content: &Bytes,
        is_gray: bool,
    ) -> Result<Vec<Compare>> {
        let (draft, mut conditions) = self.draft(name, format, content, is_gray).await?;
        if let Some(reviewer) = &self.reviewer
            && let Some((path, message)) = reviewer.refusal(&draft).await
        {
            return Err(Error::explained(&path, message));
        }

        let new = new_document(name, format, content, is_gray);
        let edit = Edit {
            name,
            new: Some(&new),
        };
        conditions.extend(self.check_invariant(edit).await?);
        Ok(conditions)
    }

    /// Runs the parsers. Also returns the conditions that the documents they have seen are unchanged.
    pub(super) async fn draft<'a>(
        &'a self,
        name: &'a DocumentName,
        format: Format,
        content: &Bytes,
        is_gray: bool,
    ) -> Result<(Draft<'a>, Vec<Compare>)> {
        let app = name.app().app();
        let (application, profile) = match app.split_once('@') {
            Some((application, profile)) => (application, Some(profile)),
            None => (app, None),
        };
        let new = new_document(name, format, content, is_gray);

        let (mut effects, mut conditions) = (Vec::new(), Vec::new());
        let unused = self.unused(name).await;
        for parser in self.parsers.iter() {
            if (app != SHARED && parser.application != application)
                || unused.contains(&&*parser.application)
            {
                continue;
            }
            let scope = Scope::new(name.app().ns(), &parser.application, profile)?;
            let (stored, fallbacks) = self.read_others(scope, &mut conditions).await?;
            effects.extend(parser.dry_run(stored, fallbacks, &new)?);
        }

        // Plain text has no keys.
        let parsed = (format != Format::Text).then(|| format.parse(name.doc(), content).ok());
        let tree = parsed
            .flatten()
            .and_then(|it| it.into_tree(name.doc()).ok());
        let draft = Draft {
            center: self,
            name,
            tree: tree.unwrap_or_default(),
            is_blank: content.trim_ascii().is_empty(),
            is_gray,
            effects,
            unused,
        };
        Ok((draft, conditions))
    }

    async fn unused(&self, name: &DocumentName) -> Vec<&'static str> {
        match &self.reviewer {
            Some(reviewer) => reviewer.unused(name).await,
            None => Vec::new(),
        }
    }

    /// Whether an application with a parser uses this document.
    pub(super) fn has_parser(&self, name: &DocumentName) -> bool {
        self.parsers.iter().any(|parser| parser.reads(name))
    }

    /// Refuses to delete a document that others need. Processes would keep them all until their next
    /// start, and would then start without the others too.
    pub(super) async fn check_deletion(&self, name: &DocumentName) -> Result<()> {
        let deleted = full_name(name);
        let unused = self.unused(name).await;
        for parser in self.parsers.iter().filter(|parser| parser.reads(name)) {
            if unused.contains(&&*parser.application) {
                continue;
            }
            let scope = Scope::new(name.app().ns(), &parser.application, None)?;
            let (before, _) = self.read_others(scope, &mut Vec::new()).await?;
            let mut after = before.clone();
            after.retain(|document| *document.id.name != deleted);
            let (before, after) = (parser.faults(before), parser.faults(after));
            if let Some(fault) = after.difference(&before).next() {
                let message = format!("is still needed: without it, {fault}");
                return Err(Error::explained("", message));
            }
        }
        Ok(())
    }

    /// Reads the documents of a scope, and adds the conditions that they are unchanged. The weakest
    /// layers are left out as far as the publisher has no permission to read them.
    pub(super) async fn read_others(
        &self,
        mut scope: Scope,
        conditions: &mut Vec<Compare>,
    ) -> Result<(Vec<Document>, Fallbacks)> {
        while !scope.apps.is_empty() {
            let read = || async { Ok(read_published(&*self.kv, &scope).await?) };
            match retry_compacted(read).await {
                Ok((stored, histories, revision)) => {
                    let prefixes = scope.apps.iter().map(|it| it.1.prefix(KeyKind::Document));
                    conditions.extend(prefixes.map(|prefix| unchanged_since(prefix, revision)));
                    let fallbacks = Fallbacks {
                        histories,
                        last_good: Vec::new(),
                    };
                    return Ok((stored, fallbacks));
                }
                Err(Error::Store(error)) if error.is_transient() || error.is_compacted() => {
                    return Err(error.into());
                }
                Err(_denied) => drop(scope.apps.remove(0)),
            }
        }
        Ok(Default::default())
    }
}

/// A version of a document that is not stored yet.
fn new_document(name: &DocumentName, format: Format, content: &Bytes, is_gray: bool) -> Document {
    let app = name.app().app();
    let layer = match app {
        _ if is_gray => Layer::Gray,
        _ if app.contains('@') => Layer::Profile,
        SHARED => Layer::Shared,
        _ => Layer::App,
    };
    Document {
        id: DocumentId {
            layer,
            name: full_name(name).into(),
        },
        format,
        bytes: content.clone(),
        // Differs from every stored version.
        version: u64::MAX,
        at_ms: u64::MAX,
        apply: None,
    }
}

fn full_name(name: &DocumentName) -> String {
    format!("{}/{}", name.app().app(), name.doc())
}

/// The condition that no key with this prefix was written after a revision.
fn unchanged_since(prefix: String, revision: i64) -> Compare {
    let range = request::get_prefix(prefix);
    Compare {
        result: CompareResult::Less.into(),
        range_end: range.range_end,
        ..request::modified_at(range.key, revision + 1)
    }
}

impl AppParser {
    pub(super) fn reads(&self, name: &DocumentName) -> bool {
        [SHARED, &self.application].contains(&name.app().app())
    }

    /// The documents that a process would reject, and the values of its table that it may not find.
    fn faults(&self, documents: Vec<Document>) -> BTreeSet<String> {
        let Ok((applier, _watched)) = self.start(documents, Fallbacks::default()) else {
            return BTreeSet::new();
        };

        let rejected = applier.report().into_iter();
        let rejected = rejected.filter(|(_, state)| matches!(state.outcome, Outcome::Rejected(_)));
        let mut faults =
            BTreeSet::from_iter(rejected.map(|((_, name), _)| format!("{name} is invalid")));

        let (snapshot, table) = (applier.current().load_full(), &self.application);
        let mut values = vec![(table.clone(), &snapshot.tree[table])];
        while let Some((path, value)) = values.pop() {
            match value {
                Value::Object(map) => {
                    values.extend(map.iter().map(|(key, it)| (tree::join(&path, key), it)))
                }
                Value::Array(list) => values.extend(
                    (0..)
                        .zip(list)
                        .map(|(index, it)| (format!("{path}.{index}"), it)),
                ),
                Value::String(text) if text.contains(tree::UNKNOWN) => {
                    faults.insert(format!("the placeholder in {path} has no value"));
                }
                _ => {}
            }
        }
        faults
    }

    /// The application's table in a running process, before a change and after it.
    pub(super) fn tables(
        &self,
        stored: Vec<Document>,
        fallbacks: Fallbacks,
        edit: Option<Edit<'_>>,
    ) -> (Value, Value) {
        let table = |applier: &Applier| applier.current().load().tree[&self.application].clone();
        let Ok((mut applier, _watched)) = self.start(stored.clone(), fallbacks) else {
            return Default::default();
        };

        let before = table(&applier);
        if let Some(Edit { name, new }) = edit {
            let (mut after, changed) = (stored, full_name(name));
            after.retain(|document| *document.id.name != changed);
            after.extend(new.cloned());
            applier.confirm();
            applier.apply(Source::Store, after);
        }
        (before, table(&applier))
    }

    /// The stored documents, merged.
    pub(super) async fn merged(&self, center: &ConfigCenter, ns: &str) -> Option<Value> {
        let scope = Scope::new(ns, &self.application, None).ok()?;
        let (stored, fallbacks) = center.read_others(scope, &mut Vec::new()).await.ok()?;
        let (applier, _watched) = self.start(stored, fallbacks).ok()?;
        Some(documents(&applier).merged())
    }

    /// Returns `None` if no process can start, neither with the new document nor without it.
    fn dry_run(
        &self,
        stored: Vec<Document>,
        fallbacks: Fallbacks,
        new: &Document,
    ) -> Result<Option<Effect>> {
        let mut after = stored.clone();
        after.retain(|document| document.id.name != new.id.name);
        after.push(new.clone());

        let (applier, _watched, warnings_before, before) = match self.start(stored, fallbacks) {
            Ok((mut applier, watched)) => {
                let (warnings, before) = (applier.warnings(), documents(&applier));
                applier.confirm();
                applier.apply(Source::Store, after);
                (applier, watched, warnings, before)
            }
            // No process can start so far, because a required value is missing.
            Err(before) => match self.start(after, Fallbacks::default()) {
                Ok((applier, watched)) => {
                    (applier, watched, Default::default(), Default::default())
                }
                // Another document may follow.
                Err(Error::Missing { .. }) => return Ok(None),
                Err(error) if error == before => return Ok(None),
                Err(error) => return Err(error),
            },
        };

        // `_shared` may have lists for other programs.
        let is_for_others = !new.id.is_own() && applier.is_in_effect(new);
        let state = applier
            .report()
            .remove(&(new.id.layer, new.id.name.clone()));
        if let Some(Outcome::Rejected(error)) = state.map(|state| state.outcome)
            && !is_for_others
        {
            return Err(error);
        }

        let warnings = applier.warnings();
        refuse_warnings(warnings.difference(&warnings_before), &new.id.name)?;

        let is_own = |warning: &&Warning| warning.document.as_ref() == Some(&new.id.name);
        let after = documents(&applier);
        Ok(Some(Effect {
            application: self.application.clone(),
            before: before.merged(),
            after: after.merged(),
            overrides_before: before.overrides(&self.application),
            overrides: after.overrides(&self.application),
            warnings: Vec::from_iter(warnings.iter().filter(is_own).map(Warning::to_string)),
        }))
    }

    /// Starts the dry run of a process. The parser is in use as long as the returned value exists.
    fn start(
        &self,
        mut documents: Vec<Document>,
        fallbacks: Fallbacks,
    ) -> Result<(Applier, crate::WatchedValue<()>)> {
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
        Ok((applier, watched.typed()))
    }
}

/// The documents in effect.
fn documents(applier: &Applier) -> DocumentSet {
    applier.current().load().documents.clone()
}

/// Fails if there are warnings that do not belong to another document.
fn refuse_warnings<'a>(warnings: impl Iterator<Item = &'a Warning>, document: &str) -> Result<()> {
    let mut own = warnings
        .filter(|warning| !warning.is_advice)
        .filter(|warning| warning.document.as_deref().is_none_or(|n| n == document));
    let Some(first) = own.next() else {
        return Ok(());
    };
    let others = own.map(|warning| format!("; {warning}"));
    Err(Error::explained(
        &first.path,
        first.message.clone() + &others.collect::<String>(),
    ))
}
