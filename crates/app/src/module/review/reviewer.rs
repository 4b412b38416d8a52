//! [`Review`]: runs all checks.

use std::sync::Arc;

use catena_client::Kv;
use catena_config::{
    DocumentName, SHARED,
    center::review::{Draft, Effect, Reviewer},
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
        Lookup {
            modules: &self.modules,
            app: self.app.as_ref(),
            draft,
        }
    }
}

/// Why a document cannot be meant as it is, whatever it changes in a table.
fn unusable(draft: &Draft<'_>, effect: &Effect) -> Option<String> {
    let table = &effect.application;
    let is_new = |key: &&String| effect.before.get(key).is_none() && *key != "log-level";
    let keys = draft
        .tree
        .as_object()
        .filter(|keys| !keys.contains_key(table));
    let other_key = keys.and_then(|keys| keys.keys().find(is_new));

    let (before, after) = (&effect.before[table], &effect.after[table]);
    // Single settings only return to their defaults.
    let mut values = before.as_object().into_iter().flatten();
    let lost = values.find(|(key, it)| (it.is_array() || it.is_object()) && after[key] != **it);
    match (lost, other_key) {
        (Some((lost, _)), _) if draft.is_blank => Some(format!(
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

impl Reviewer for Review {
    fn main_name(&self, application: &str) -> Option<&'static str> {
        application::main_name(&self.modules, application)
    }

    fn unused<'a>(&'a self, name: &'a DocumentName) -> BoxFuture<'a, Vec<&'static str>> {
        let application = name.app().app().split('@').next().unwrap_or_default();
        let mut readers = self.modules.clone();
        readers
            .retain(|module| module.has_routes() && [module.name(), SHARED].contains(&application));
        Box::pin(async move {
            match readers.is_empty() {
                true => Vec::new(),
                false => Offer::unused(&*self.kv, name.app().ns(), &readers).await,
            }
        })
    }

    fn refusal<'a>(&'a self, draft: &'a Draft<'a>) -> BoxFuture<'a, Option<(String, String)>> {
        Box::pin(async move {
            let lookup = self.lookup(draft);
            for effect in &draft.effects {
                let names = self.names(effect);
                if let Some(reason) = unusable(draft, effect) {
                    return Some((String::new(), reason));
                }
                if let Some(refusal) = overrides::refusal(effect, names.is_critical) {
                    return Some(refusal);
                }
                if let Some(refusal) = names::refusal(&lookup, effect, names).await {
                    return Some(refusal);
                }
            }
            application::refusal(&lookup).await
        })
    }

    fn warnings<'a>(&'a self, draft: &'a Draft<'a>) -> BoxFuture<'a, Vec<String>> {
        Box::pin(async move {
            let lookup = self.lookup(draft);
            let mut all = application::warnings(&lookup).await;
            for effect in &draft.effects {
                all.extend(overrides::warnings(draft, effect));
                all.extend(units::warnings(&effect.application, &draft.tree));
                all.extend(names::warnings(&lookup, effect, self.names(effect)).await);
            }
            let all = all.iter().take(WARNINGS_MAX);
            all.map(|text| catena_text::printable(text).to_string())
                .collect()
        })
    }
}
