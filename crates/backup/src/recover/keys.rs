//! Recovers the keys with a prefix from a backup.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use anyhow::{Context, Result, ensure};
use catena_api::KeyValue;
use catena_app::auth::Accounts;
use catena_client::{Kv, request};
use catena_key_roots::Kind;
use catena_member_cli::snapshot;
use catena_terminal::print;

use super::{
    changes::{Action, BATCH_KEYS_MAX, Change, kind_of, show_and_apply, shown},
    command::Recovery,
};

pub(super) type Keys = BTreeMap<Vec<u8>, KeyValue>;

pub(super) async fn recover(recovery: &Recovery<'_>, snapshot: &Path, prefix: &str) -> Result<()> {
    let options = recovery.options;
    let saved = snapshot::keys(snapshot, prefix.as_bytes())?;
    ensure!(
        !saved.is_empty(),
        "the backup has no key with the prefix {prefix:?}"
    );
    if options.show {
        for (key, pair) in &saved {
            print(&format!("{}\n{}", shown(key), shown(&pair.value())));
        }
        return Ok(());
    }
    let store = options.connection.store()?.connect()?;
    let present = read(&store, prefix)
        .await
        .context("cannot read the store")?;

    let changes = compare(&saved, &present, options.delete);
    show_and_apply(recovery, Arc::new(store), changes).await
}

pub(super) async fn read(store: &dyn Kv, prefix: &str) -> Result<Keys> {
    let mut keys = Keys::new();
    let mut request = request::get_prefix(prefix.to_owned());
    request.limit = BATCH_KEYS_MAX as i64;
    loop {
        let page = store.range(request.clone()).await?;
        keys.extend(page.kvs.into_iter().map(|pair| (pair.key().to_vec(), pair)));
        match keys.last_key_value() {
            Some((last, _)) if page.more => request.key = [last, &b"\0"[..]].concat().into(),
            _ => return Ok(keys),
        }
    }
}

/// One change for each key that differs.
fn compare(saved: &Keys, present: &Keys, deletes: bool) -> Vec<Change> {
    let added = present.keys().filter(|key| !saved.contains_key(*key));
    let mut changes = Vec::new();

    for key in saved.keys().chain(added) {
        let old = saved.get(key).map(KeyValue::view);
        let new = present.get(key).map(KeyValue::view);
        let has_lease = old.iter().chain(&new).any(|pair| pair.lease != 0);

        let kind = kind_of(key);
        let action = match (&old, &new) {
            (Some(old), Some(new)) if old.value == new.value => continue,
            (Some(old), Some(new))
                if kind == Kind::Account && Accounts::are_equivalent(&old.value, &new.value) =>
            {
                continue;
            }
            _ if has_lease && kind != Kind::Revocation => Action::Skip("it has a lease"),
            (None, _)
                if !deletes && matches!(kind, Kind::Data | Kind::Account | Kind::Document) =>
            {
                Action::Keep("it is not in the backup")
            }
            _ => Action::to_restore(kind, old.is_some(), new.is_some()),
        };
        changes.push(Change {
            action,
            key: key.clone().into(),
            earlier: old,
            seen_at: new.map_or(0, |pair| pair.mod_revision),
        });
    }
    changes
}

#[cfg(test)]
mod tests {
    use catena_api::KeyValueView;

    use super::*;

    fn key(value: &'static str, lease: i64) -> Keys {
        let pair = KeyValueView {
            value: value.into(),
            lease,
            ..KeyValueView::default()
        };
        Keys::from([(b"key".to_vec(), pair.encode())])
    }

    /// Y4.
    #[test]
    fn revocations_and_versions_are_never_deleted() {
        for name in [
            "/auth/v1/default/revoked/id",
            "/certificates/v1/locked-out/id",
            "/config-history/v1/default/shop/app.yaml/2",
        ] {
            let present = key("a", 0).into_values().map(|pair| (name.into(), pair));
            let changes = compare(&Keys::new(), &present.collect(), true);
            assert!(matches!(changes[0].action, Action::Skip(_)), "{name}");
        }
    }

    /// Y3.
    #[test]
    fn lost_revocations_return_but_deleted_tokens_and_secrets_do_not() {
        for (name, lease, returns) in [
            ("/auth/v1/default/revoked/id", 7, true),
            ("/certificates/v1/locked-out/id", 0, true),
            ("/mesh/v1/default/tokens/shop/digest", 0, false),
            ("/observe/v1/default/ingest-key", 0, false),
        ] {
            let saved = key("a", lease)
                .into_values()
                .map(|pair| (name.into(), pair));
            let changes = compare(&saved.collect(), &Keys::new(), false);
            assert_eq!(changes[0].action == Action::Create, returns, "{name}");
        }
    }

    #[test]
    fn only_different_keys_without_a_lease_are_changed() {
        for (saved, present, deletes, expected) in [
            (key("a", 0), key("a", 0), true, None),
            (key("a", 0), key("b", 0), false, Some(Action::Replace)),
            (key("a", 0), Keys::new(), false, Some(Action::Create)),
            (
                Keys::new(),
                key("b", 0),
                false,
                Some(Action::Keep("it is not in the backup")),
            ),
            (Keys::new(), key("b", 0), true, Some(Action::Delete)),
            (
                Keys::new(),
                key("b", 7),
                true,
                Some(Action::Skip("it has a lease")),
            ),
            (
                key("a", 7),
                Keys::new(),
                false,
                Some(Action::Skip("it has a lease")),
            ),
        ] {
            let change = compare(&saved, &present, deletes).pop();
            assert_eq!(change.map(|change| change.action), expected);
        }
    }
}
