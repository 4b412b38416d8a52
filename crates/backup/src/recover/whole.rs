//! Lets a service add the changes that keep its keys consistent, or refuse the recovery.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, anyhow};
use catena_api::KeyValueView;
use catena_app::module::{Module, RootKeys};
use catena_client::Kv;
use catena_key_roots::{Key, Root};

use super::{
    changes::{Action, Change},
    keys::{self, Keys},
};

/// Replaces the changes below each root whose service wants to complete them.
pub(super) async fn complete(
    store: &dyn Kv,
    modules: &[&'static dyn Module],
    changes: &mut Vec<Change>,
) -> Result<()> {
    let mut completions = BTreeMap::new();
    for change in changes.iter().filter(|change| change.action.writes()) {
        let Some(root) = Root::of(&change.key) else {
            continue;
        };
        let owns_root = |module: &dyn Module| {
            module
                .key_roots()
                .iter()
                .any(|own| own.prefix == root.prefix)
        };
        let mut owners = modules.iter().filter(|module| owns_root(**module));
        if let Some(complete) = owners.find_map(|module| module.complete_recovery()) {
            completions.insert(root.prefix_in(Key::of(&change.key).namespace), complete);
        }
    }

    for (prefix, complete) in completions {
        let present = keys::read(store, &prefix).await;
        let present = present.context("cannot read the store")?;
        let planned = planned_keys(&prefix, &present, changes);
        let mut completed = planned.clone();
        complete(&mut completed).map_err(|reason| anyhow!("nothing was changed: {reason}"))?;

        let names: BTreeSet<_> = planned.keys().chain(completed.keys()).collect();
        let corrected = names
            .into_iter()
            .filter(|name| planned.get(*name) != completed.get(*name));
        let corrected: BTreeMap<_, _> = corrected
            .map(|name| (format!("{prefix}{name}").into_bytes(), completed.get(name)))
            .collect();
        changes.retain(|change| !corrected.contains_key(&change.key[..]));
        for (key, value) in corrected {
            changes.extend(change_to(key, value.cloned(), &present));
        }
        changes.sort_by(|a, b| a.key.cmp(&b.key));
    }
    Ok(())
}

/// The keys below a prefix after the changes.
fn planned_keys(prefix: &str, present: &Keys, changes: &[Change]) -> RootKeys {
    let name_of = |key: &[u8]| Some(str::from_utf8(key).ok()?.strip_prefix(prefix)?.to_owned());
    let pairs = present.iter();
    let mut planned: RootKeys = pairs
        .filter_map(|(key, pair)| Some((name_of(key)?, pair.value())))
        .collect();

    for change in changes.iter().filter(|change| change.action.writes()) {
        match (name_of(&change.key), &change.earlier) {
            (Some(name), Some(earlier)) => drop(planned.insert(name, earlier.value.clone())),
            (Some(name), None) => drop(planned.remove(&name)),
            (None, _) => {}
        }
    }
    planned
}

/// The change that gives a key this value, or deletes it. `None` if the store is in that state.
fn change_to(key: Vec<u8>, value: Option<bytes::Bytes>, present: &Keys) -> Option<Change> {
    let present = present.get(&key).map(|pair| pair.view());
    let action = match (&value, &present) {
        (None, None) => return None,
        (Some(value), Some(present)) if *value == present.value => return None,
        (Some(_), Some(_)) => Action::Replace,
        (Some(_), None) => Action::Create,
        (None, Some(_)) => Action::Delete,
    };
    Some(Change {
        action,
        key: key.into(),
        earlier: value.map(|value| KeyValueView {
            value,
            ..KeyValueView::default()
        }),
        seen_at: present.map_or(0, |pair| pair.mod_revision),
    })
}
