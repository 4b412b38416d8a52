//! Refuses a change of the documents that adds a hole.
//!
//! The checks need the routes and the access rules together. Gateways with `--auth store` follow the
//! documents of `auth`. Gateways with `--auth FILE` keep a copy of the file's access rules at
//! [`file_rules_key`], so that every publisher sees them.

use std::collections::{BTreeMap, HashSet};

use catena_app::{auth::AccessRules, module::Offer};
use catena_config::{
    ConfigCenter,
    center::invariant::{Invariant, Tables, read},
};
use catena_middleware::path::holes::Holes;
use serde_json::Value;

use super::{find_holes, stand_ins::with_stand_ins};
use crate::{LiveFeatureSettings, NAME, routing::document::Group};

/// The application whose documents `--auth store` follows.
pub(super) const AUTH: &str = "auth";

/// The most holes that one refusal describes.
const DESCRIBED_MAX: usize = 3;

/// No change of the documents adds a hole.
pub(crate) const INVARIANT: Invariant = Invariant {
    applications: &[NAME, AUTH],
    key: file_rules_key,
    violation,
};

/// The key with the list `auth.access` of the gateways' file, in JSON. Its value is `null` if the last
/// gateway to write it has no such file.
pub(super) fn file_rules_key(namespace: &str) -> String {
    format!("/{}/v1/{namespace}/access-rules", Offer::KEY_ROOT)
}

/// The key of each stored setting with a hole, and a message. There are none if the store does not let
/// the caller read the settings.
pub async fn stored_holes(center: &ConfigCenter, namespace: &str) -> Vec<(String, String)> {
    match center.tables_of_invariant(namespace).await {
        Ok(tables) => holes_of(&tables).describe(),
        Err(_) => Vec::new(),
    }
}

fn violation(before: &Tables, after: &Tables) -> Option<(String, String)> {
    let mut added = holes_of(after)
        .without(&holes_of(before))
        .describe()
        .into_iter();
    let (key, mut message) = added.next()?;
    for (key, further) in added.by_ref().take(DESCRIBED_MAX - 1) {
        message += &format!("; {key}: {further}");
    }
    if added.len() > 0 {
        message += &format!("; {} more settings have holes", added.len());
    }
    Some((key, message))
}

fn holes_of(stored: &Tables) -> Holes {
    let gateway = stored.table(NAME);
    let known = |key| with_stand_ins(key, &gateway[key]).filter(|value| !value.is_null());
    let mut tables = LiveFeatureSettings {
        routes: known("routes")
            .and_then(|routes| read(&routes))
            .unwrap_or_default(),
        policies: known("policies")
            .and_then(|policies| read(&policies))
            .unwrap_or_default(),
        groups: groups_of(gateway),
        ..LiveFeatureSettings::default()
    };
    // A gateway rejects documents with a conflict, so they open no hole.
    let _conflict = tables.join_groups();

    let published = published_rules(stored);
    let of_file = serde_json::from_slice::<Option<AccessRules>>(&stored.value_of_key);
    match of_file.ok().flatten() {
        Some(of_file) => {
            let mut holes = find_holes(&tables, &of_file);
            holes.append(unused_rules(&published, &of_file));
            holes
        }
        None => find_holes(&tables, &published),
    }
}

fn groups_of(gateway: &Value) -> BTreeMap<String, Group> {
    let groups = gateway["groups"].as_object().into_iter().flatten();
    groups
        .filter_map(|(name, group)| Some((name.clone(), read(&with_stand_ins("", group)?)?)))
        .collect()
}

/// The access rules in the documents of `auth`.
pub(super) fn published_rules(stored: &Tables) -> AccessRules {
    let rules = with_stand_ins("access", &stored.table(AUTH)["access"]);
    rules.and_then(|rules| read(&rules)).unwrap_or_default()
}

/// The published access rules that do nothing at gateways with these rules in their file.
pub(super) fn unused_rules(published: &AccessRules, of_file: &AccessRules) -> Holes {
    let message = "the gateways read their access rules from a file, which lacks this rule: add it to \
        that file first, or start the gateways with --auth store";
    let in_file: HashSet<_> = of_file.texts().map(|(_, text)| text).collect();

    let mut holes = Holes::default();
    for (key, text) in published.texts() {
        if !in_file.contains(&text) {
            holes.add_setting(key, text, message.to_owned());
        }
    }
    holes
}
