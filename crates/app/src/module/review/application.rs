//! Documents in an application that nobody follows, or that the service of their settings does not.

use catena_config::{
    AppName, Error, SHARED,
    center::review::{DraftDocument, Refusal},
};
use futures_util::future::join;
use serde_json::Value;

use super::{
    Lookup,
    names::{nearest, with_suggestion},
};
use crate::module::{
    Module,
    settings::{has_documents, keys},
};

/// The application that `--auth store` follows, and the keys of its table that restrict access.
const AUTH: (&str, [&str; 2]) = ("auth", ["access", "manage-users"]);

/// The application of a service's documents, for its name in the registry.
pub fn main_name(modules: &[&dyn Module], application: &str) -> Option<&'static str> {
    let mut modules = modules.iter().filter(|module| has_documents(**module));
    let module = modules.find(|module| module.registered_name() == application)?;
    Some(module.name()).filter(|name| *name != application)
}

/// Refuses a new document under the other name of an application. It comes from a client that does
/// not translate that name. An apply must have no misplaced settings at all, because the rest of it would
/// take effect without them.
pub(super) async fn refusal(lookup: &Lookup<'_>, document: &DraftDocument<'_>) -> Option<Refusal> {
    if let Some(main) = main_name(lookup.modules, document.name.app().app()) {
        let stored = lookup.draft.center.get(document.name).await;
        let is_new = matches!(stored, Err(Error::Absent { .. }));
        return is_new
            .then(|| document.refuse("", format!("publish it in the application {main}")));
    }

    if let Some((name, _profile)) = document.name.app().app().split_once('@')
        && used_modules(lookup).any(|module| module.name() == name && is_for(module, document))
    {
        let message = format!(
            "has no effect, because built-in services read no profile: publish it in the application \
             {name}, in the namespace of its environment"
        );
        return Some(document.refuse("", message));
    }

    lookup.draft.apply?;
    let table = misplaced_tables(lookup, document).pop()?;
    let application = document.name.app().app();
    let message = format!("has no effect in {application}: move it into the directory {table}");
    Some(document.refuse(table, message))
}

/// Whether a document has settings of a built-in service. A team's own service can have the same name.
fn is_for(module: &dyn Module, document: &DraftDocument<'_>) -> bool {
    has_documents(module)
        && (has_settings(module, &document.tree) || has_any(&document.tree, &["log-level"]))
}

/// The tables in a document whose service does not read the documents of that application.
fn misplaced_tables(lookup: &Lookup<'_>, document: &DraftDocument<'_>) -> Vec<&'static str> {
    let application = document.name.app().app();
    let mut tables = Vec::new();
    if has_any(&document.tree[AUTH.0], &AUTH.1) && !reads(AUTH.0, application) {
        tables.push(AUTH.0);
    }

    for module in used_modules(lookup).filter(|module| has_documents(*module)) {
        let name = module.name();
        let is_its_profile = application.split_once('@').is_some_and(|it| it.0 == name);
        if has_any(&document.tree[name], module.tables()) && !reads(name, application)
            || is_its_profile && has_settings(module, &document.tree)
        {
            tables.push(name);
        }
    }
    tables
}

fn used_modules(lookup: &Lookup<'_>) -> impl Iterator<Item = &'static dyn Module> {
    let modules = lookup.modules.iter().copied();
    modules.filter(|module| !lookup.draft.unused.contains(&module.name()))
}

/// Whether a service reads the documents of an application.
fn reads(service: &str, application: &str) -> bool {
    application == service || application == SHARED
}

fn has_any(table: &Value, keys: &[&str]) -> bool {
    keys.iter().any(|key| !table[key].is_null())
}

fn has_settings(module: &dyn Module, tree: &Value) -> bool {
    let mut settings: Vec<_> = keys(module).iter().map(|key| key.name).collect();
    settings.extend(module.tables());
    has_any(&tree[module.name()], &settings)
}

pub(super) async fn warnings(lookup: &Lookup<'_>, document: &DraftDocument<'_>) -> Vec<String> {
    let application = document.name.app().app();
    if let Some(main) = main_name(lookup.modules, application) {
        return vec![format!(
            "the document has no effect under the name {application}: \
             publish it in the application {main}, and delete it here"
        )];
    }
    if application == "DEFAULT_GROUP" {
        let advice = "clients of Nacos do not get this document: publish it in the application default_group, and delete it here";
        return vec![advice.to_owned()];
    }

    let elsewhere = |table: &str| {
        format!("{table}: has no effect in {application}: publish it in the application {table}")
    };
    let misplaced = misplaced_tables(lookup, document).into_iter();
    let mut warnings: Vec<_> = misplaced.map(elsewhere).collect();
    if has_any(&document.tree[AUTH.0], &AUTH.1) && reads(AUTH.0, application) {
        warnings.extend(gateways_without_auth_documents(lookup).await);
    }

    for module in used_modules(lookup) {
        let (name, own) = (module.name(), module.registered_name());
        if !has_documents(module) {
            let has_settings = has_settings(module, &document.tree) && reads(name, application);
            if (application == own && own != name) || has_settings {
                warnings.push(format!(
                    "the built-in service {name} reads no documents: use its flags, variables or settings file"
                ));
            }
        } else if application == name && !module.is_local() {
            warnings.extend(unread_keys(name, &document.tree));
        }
    }

    let has_parser = lookup.draft.effects_of(document.name).next().is_some();
    if warnings.is_empty() && !has_parser {
        warnings.extend(similar_application(lookup, application).await);
    }
    warnings.extend(similar_namespace(lookup).await);
    warnings
}

/// Access rules in the store do nothing for a gateway that reads its own from a file.
async fn gateways_without_auth_documents(lookup: &Lookup<'_>) -> Option<String> {
    let listeners = async |application| {
        let name = AppName::new(lookup.namespace(), application).ok()?;
        lookup.draft.center.listeners(&name).await.ok()
    };
    let (followers, gateways) = (listeners(AUTH.0).await?, listeners("gateway").await?);
    // The ids cannot be compared: a process follows these documents under that of its first service.
    (followers.len() < gateways.len()).then(|| {
        "auth: some gateways do not follow these rules: start them with --auth store, or add the rules to their file".to_owned()
    })
}

/// A namespace in which nothing follows documents, with a name like that of one in use.
async fn similar_namespace(lookup: &Lookup<'_>) -> Option<String> {
    let (own, used) = (
        lookup.namespace(),
        lookup
            .names_below("/config-listener/v1/".to_owned())
            .await?,
    );
    let near = nearest(own, &used).filter(|_| !used.contains(own))?;
    let problem = format!("no service follows documents in the namespace {own}");
    Some(with_suggestion(problem, Some(near)))
}

/// The top-level keys of a document that lacks the table of its service.
fn unread_keys(table: &str, tree: &Value) -> Option<String> {
    let keys = tree.as_object().filter(|keys| !keys.contains_key(table))?;
    let key = keys.keys().find(|key| *key != "log-level")?;
    Some(format!(
        "{key}: has no effect, except through placeholders: write the settings below the key {table}"
    ))
}

/// Any name of an application is valid, so only a name that is similar to a known one is reported.
async fn similar_application(lookup: &Lookup<'_>, application: &str) -> Option<String> {
    let application = application.split('@').next()?;
    let listeners = lookup.names_below(format!("/config-listener/v1/{}/", lookup.namespace()));
    let (followed, registered) = join(listeners, lookup.registered()).await;
    // Without the lists, a program's own name could be reported.
    lookup.app?;
    let mut known = followed.unwrap_or_default();
    known.extend(registered.into_iter().flatten());
    known.retain(|name| main_name(lookup.modules, name).is_none());
    known.extend(lookup.modules.iter().map(|it| it.name().to_owned()));
    known.extend([SHARED, AUTH.0].map(str::to_owned));
    let near = nearest(application, &known).filter(|_| !known.contains(application))?;
    let problem = format!("no service follows the application {application}");
    Some(with_suggestion(problem, Some(near)))
}
