//! [`Review`]: runs all checks.

use std::sync::Arc;

use catena_client::Kv;
use catena_config::{
    AppName, SHARED,
    center::review::{Draft, DraftDocument, Effect, Refusal, Reviewer},
};
use futures_util::future::BoxFuture;

use super::{Lookup, Names, application, names, overrides, units};
use crate::{
    App,
    module::{Module, Offer},
};

/// The names in the table `auth`, which belongs to no module.
const AUTH: Names = Names {
    services: &[],
    routes: &["access.*.path"],
    is_critical: true,
};

/// The most warnings about one document.
const WARNINGS_MAX: usize = 32;

pub(in crate::module) struct Review {
    modules: Vec<&'static dyn Module>,
    app: Option<App>,
    kv: Arc<dyn Kv>,
}

impl Review {
    pub(in crate::module) fn new(
        kv: Arc<dyn Kv>,
        modules: &[&'static dyn Module],
        app: Option<&App>,
    ) -> Self {
        Self {
            modules: modules.to_vec(),
            app: app.cloned(),
            kv,
        }
    }

    fn names(&self, effect: &Effect) -> Names {
        let mut modules = self.modules.iter();
        let module = modules.find(|module| module.name() == effect.application);
        module.map_or(AUTH, |module| module.names())
    }

    fn lookup<'a>(&'a self, draft: &'a Draft<'a>) -> Lookup<'a> {
        Lookup::new(&self.modules, self.app.as_ref(), draft)
    }
}

/// Why a document cannot be meant as it is, whatever it changes in a table.
fn unusable(draft: &Draft<'_>, document: &DraftDocument<'_>, effect: &Effect) -> Option<String> {
    let table = &effect.application;
    let is_new = |key: &&String| effect.before.get(key).is_none() && *key != "log-level";
    let keys = document
        .tree
        .as_object()
        .filter(|keys| !keys.contains_key(table));
    let other_key = keys.and_then(|keys| keys.keys().find(is_new));

    let (before, after) = (&effect.before[table], &effect.after[table]);
    // Single settings only return to their defaults.
    let mut values = before.as_object().into_iter().flatten();
    let lost = values.find(|(key, it)| (it.is_array() || it.is_object()) && after[key] != **it);
    // In an apply, another document can be the cause.
    let lost = lost.filter(|_| effect.had_table(document.name));
    match (lost, other_key) {
        (Some((lost, _)), _) if document.is_blank => Some(format!(
            "is empty, and would remove {table}.{lost}: if that is intended, delete the document"
        )),
        (Some((lost, _)), Some(key)) => Some(format!(
            "has the key {key} instead of {table}, and would remove {table}.{lost}: correct the key or \
             choose another file, or delete the document first"
        )),
        _ if draft.is_gray && table == catena_mesh::APPLICATION && before != after => Some(
            "cannot be a gray rule, because all members of the mesh share their rules: use `dry-run`"
                .to_owned(),
        ),
        _ => None,
    }
}

/// Running processes would keep their settings, and refuse all tokens after their next start.
async fn loss_of_authentication(draft: &Draft<'_>) -> Option<Refusal> {
    let effect = draft.effects.iter().find(|it| it.application == "auth")?;
    if effect.before["auth"].is_null() || !effect.after["auth"].is_null() {
        return None;
    }
    let application = AppName::new(draft.namespace, "auth").ok()?;
    let (instance, _) = draft
        .center
        .listeners(&application)
        .await
        .ok()?
        .pop_first()?;
    let message = format!(
        "would be removed, but {instance} runs with --auth store, and could not start without it"
    );
    Some(draft.refuse("auth", message))
}

impl Reviewer for Review {
    fn main_name(&self, application: &str) -> Option<&'static str> {
        application::main_name(&self.modules, application)
    }

    fn unused<'a>(&'a self, name: &'a AppName) -> BoxFuture<'a, Vec<&'static str>> {
        let application = name.app().split('@').next().unwrap_or_default();
        let mut readers = self.modules.clone();
        readers
            .retain(|module| module.has_routes() && [module.name(), SHARED].contains(&application));
        Box::pin(async move {
            match readers.is_empty() {
                true => Vec::new(),
                false => Offer::unused(&*self.kv, name.ns(), &readers).await,
            }
        })
    }

    fn refusal<'a>(&'a self, draft: &'a Draft<'a>) -> BoxFuture<'a, Option<Refusal>> {
        Box::pin(async move {
            for document in &draft.documents {
                let mut effects = draft.effects_of(document.name);
                if let Some(reason) = effects.find_map(|effect| unusable(draft, document, effect)) {
                    return Some(document.refuse("", reason));
                }
            }

            if let Some(refusal) = loss_of_authentication(draft).await {
                return Some(refusal);
            }
            // The other checks look for slips in new content.
            if draft.documents.is_empty() {
                return None;
            }

            let lookup = self.lookup(draft);
            for effect in &draft.effects {
                let names = self.names(effect);
                if let Some((path, message)) = overrides::refusal(effect, names.is_critical) {
                    return Some(draft.refuse(&path, message));
                }
                if let Some((path, message)) = names::refusal(&lookup, effect, names).await {
                    return Some(draft.refuse(&path, message));
                }
            }

            for document in &draft.documents {
                if let Some(refusal) = application::refusal(&lookup, document).await {
                    return Some(refusal);
                }
            }
            None
        })
    }

    fn warnings<'a>(&'a self, draft: &'a Draft<'a>) -> BoxFuture<'a, Vec<Vec<String>>> {
        Box::pin(async move {
            let lookup = self.lookup(draft);
            let mut by_document = Vec::new();
            for document in &draft.documents {
                let mut all = application::warnings(&lookup, document).await;
                let effects: Vec<_> = draft.effects_of(document.name).collect();
                for effect in effects {
                    all.extend(overrides::warnings(document, effect));
                    all.extend(units::warnings(&effect.application, &document.tree));
                    all.extend(
                        names::warnings(&lookup, document, effect, self.names(effect)).await,
                    );
                }
                let all = all.iter().take(WARNINGS_MAX);
                by_document.push(
                    all.map(|text| catena_text::printable(text).to_string())
                        .collect(),
                );
            }
            by_document
        })
    }
}
