//! Undoes some revisions, from the history of the running store.

use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use catena_api::KeyValueView;
use catena_app::module::Module;
use catena_key_roots::Kind;
use catena_text::printable;

use super::{
    changes::{Action, Change, WRITTEN_SINCE, kind_of, show_and_apply},
    command::{Earlier, RecoverOptions, Recovery},
    history::{History, Revisions, Touched},
};
use crate::records::Records;

pub(super) async fn undo(options: &RecoverOptions, modules: &[&'static dyn Module]) -> Result<()> {
    let (app, store) = options.connection.open()?;
    let prefix = options.prefix.as_deref().unwrap_or_default();
    let first = options
        .undo
        .iter()
        .map(|range| *range.start())
        .min()
        .unwrap_or_default();

    let history = History::read(&store, &options.undo, prefix).await;
    let Some(history) = history.context("cannot read the history of the store")? else {
        let advice = match newest_backup_before(&Records::new(&app), first).await {
            Some(backup) => format!("the newest backup from before it is {backup}"),
            None => {
                "no running backup service has a backup from before it; `catena backup verify` \
                shows the revision of your own files"
                    .to_owned()
            }
        };
        bail!(
            "the history before revision {first} is compacted, so recover the keys with \
             `catena backup recover BACKUP --prefix PREFIX`: {advice}"
        );
    };
    ensure!(
        !history.keys.is_empty(),
        "these revisions have changed no key with the prefix {prefix:?}"
    );

    let changes = reverse(&history, options.leased);
    let values = history.keys.into_iter();
    let values = values.filter_map(|(key, touched)| Some((key, touched.before?.value)));
    let recovery = Recovery {
        options,
        earlier: Earlier::History(values.collect()),
        origin: format!("the store before revision {first}"),
        modules,
    };
    show_and_apply(&recovery, Arc::new(store), changes).await?;

    if options.apply {
        let records = Records::new(&app);
        let ended = end_reports(&records, &options.undo, prefix).await;
        ended.context("the keys are back, but `catena status` may still report their deletion")?;
    }
    Ok(())
}

/// Deletes the reports of the deletions that are undone as a whole.
async fn end_reports(records: &Records, undone: &[Revisions], prefix: &str) -> Result<()> {
    for deletion in records.read().await?.deletions {
        let is_chosen = undone
            .iter()
            .any(|range| range.contains(&deletion.revision));
        if is_chosen && deletion.prefix.starts_with(prefix) {
            records.delete_deletion(&deletion).await?;
        }
    }
    Ok(())
}

/// Its path and its machine.
async fn newest_backup_before(records: &Records, revision: i64) -> Option<String> {
    let reports = records.read().await.ok()?;
    let backups = reports.instances.values().flat_map(|instance| {
        let earlier = instance
            .revisions
            .iter()
            .filter(|(_, saved_at)| **saved_at < revision);
        earlier.map(move |(name, _)| (name, instance))
    });
    let (name, instance) = backups.max_by_key(|(name, _)| *name)?;
    Some(printable(&format!("{}/{name} on {}", instance.dir, instance.machine)).into_owned())
}

/// Whether a secret has the form that Catena gives it. Any other value was typed by a person.
fn is_generated(secret: &KeyValueView) -> bool {
    secret.value.len() == 32 && secret.value.iter().all(u8::is_ascii_hexdigit)
}

/// One change for each key that differs from what it was before.
fn reverse(history: &History, restores_leased: bool) -> Vec<Change> {
    let mut changes = Vec::new();
    for (key, touched) in &history.keys {
        let Touched {
            before,
            after,
            is_written_since,
            recreated_at,
            ..
        } = touched;
        let content = |pair: &KeyValueView| (pair.value.clone(), pair.lease);
        let kind = kind_of(key);
        if before.as_ref().map(content) == after.as_ref().map(content) {
            continue;
        }

        let has_lease = before.iter().chain(after).any(|pair| pair.lease != 0);
        let action = if kind == Kind::SharedSecret && recreated_at.is_some() {
            // A service has only created the missing secret. Other programs still use the old one.
            Action::Replace
        } else if *is_written_since || history.has_successor(key) {
            WRITTEN_SINCE
        } else if has_lease
            && !restores_leased
            && !matches!(kind, Kind::Revocation | Kind::TokenRecord)
        {
            // The owner of a lock may have given it up, and would never delete it again.
            Action::Skip("it has a lease; --leased includes it")
        } else if after.is_none() && kind != Kind::OfDocument {
            // Unlike a backup, the history has the latest value of what was deleted.
            Action::Create
        } else if kind == Kind::SharedSecret && before.is_some() && !after.iter().any(is_generated)
        {
            Action::Replace
        } else {
            Action::to_restore(kind, before.is_some(), after.is_some())
        };
        changes.push(Change {
            action,
            key: key.clone(),
            earlier: before.clone(),
            seen_at: recreated_at.unwrap_or(after.as_ref().map_or(0, |pair| pair.mod_revision)),
        });
    }
    changes
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use catena_api::{Event, EventType};
    use proptest::{collection::vec, option, prelude::*, test_runner::RngSeed};

    use super::*;

    /// One revision: the key, its new value or its deletion, and whether it is undone.
    type Write = (u8, Option<u8>, bool);

    /// The values of the keys after the writes, and the history of the store.
    fn play(writes: &[Write]) -> (BTreeMap<u8, u8>, History) {
        let (mut values, mut history) = (BTreeMap::new(), History::default());
        for (revision, &(key, value, is_chosen)) in (2..).zip(writes) {
            let pair = |value: Option<u8>| {
                KeyValueView {
                    key: vec![key].into(),
                    value: Vec::from_iter(value).into(),
                    mod_revision: revision,
                    ..KeyValueView::default()
                }
                .encode()
            };
            let (kind, previous) = match value {
                Some(value) => (EventType::Put, values.insert(key, value)),
                None => (EventType::Delete, values.remove(&key)),
            };
            let previous = previous.map(|value| pair(Some(value)));
            let chosen = Vec::from_iter(is_chosen.then_some(revision..=revision));
            history.add(
                &Event::new(kind, &pair(value), previous.as_ref()),
                &chosen,
                "",
            );
        }
        (values, history)
    }

    /// Y7.
    #[test]
    fn deleted_secret_returns_unless_somebody_has_replaced_it_since() {
        let pair = |value: &'static str, mod_revision| {
            let view = KeyValueView {
                key: "/observe/v1/default/ingest-key".into(),
                value: value.into(),
                mod_revision,
                ..KeyValueView::default()
            };
            view.encode()
        };
        let deletion = Event::new(EventType::Delete, &pair("", 3), Some(&pair("old", 2)));
        let creation = Event::new(EventType::Put, &pair("new", 4), None);
        let replacement = Event::new(EventType::Put, &pair("chosen", 5), Some(&pair("new", 4)));

        let mut history = History::default();
        for (event, action, seen_at) in [
            (deletion, Action::Create, 0),
            (creation, Action::Replace, 4),
            (replacement, WRITTEN_SINCE, 0),
        ] {
            history.add(&event, &[3..=3, 9..=9], "");
            let change = reverse(&history, false).remove(0);
            assert_eq!((change.action, change.seen_at), (action, seen_at));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(89), ..ProptestConfig::default() })]

        /// Y7.
        #[test]
        fn undo_leaves_what_the_other_revisions_have_written(
            writes in vec((0..4_u8, option::of(0..3_u8), any::<bool>()), 0..20),
        ) {
            let (mut values, history) = play(&writes);
            for change in reverse(&history, false) {
                match (change.action, change.earlier) {
                    (Action::Create | Action::Replace, Some(pair)) => values.extend([(change.key[0], pair.value[0])]),
                    (Action::Delete, None) => values.retain(|key, _| *key != change.key[0]),
                    (action, _) => prop_assert!(matches!(action, Action::Keep(_))),
                }
            }

            let others = Vec::from_iter(writes.into_iter().filter(|(.., is_chosen)| !is_chosen));
            prop_assert_eq!(values, play(&others).0);
        }
    }
}
