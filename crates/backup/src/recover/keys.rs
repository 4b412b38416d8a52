//! Recovers the keys with a prefix.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use catena_api::KeyValue;
use catena_app::auth::Accounts;
use catena_client::{
    Kv,
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_member_cli::snapshot;
use catena_terminal::{print, print_to_stderr};

use super::{
    command::{NOT_APPLIED, Recovery},
    document,
    owner::Owner,
};

/// A transaction stays below the default limits of a store: 128 operations and 1.5 MiB.
const BATCH_KEYS_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 << 10;

type Keys = BTreeMap<Vec<u8>, KeyValue>;

/// What happens to a key that differs from the backup.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Create,
    Replace,
    Delete,
    /// The key is not in the backup, and `--delete` is not given.
    Keep,
    /// The key stays as it is, for this reason.
    Skip(&'static str),
}

struct Change {
    action: Action,
    key: Bytes,
    /// `None` deletes the key.
    value: Option<Bytes>,
    /// The revision of the key in the store; 0 if it is absent.
    seen_at: i64,
}

pub(super) async fn recover(recovery: &Recovery<'_>, prefix: &str) -> Result<()> {
    let Recovery {
        options, snapshot, ..
    } = recovery;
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

    let mut changes = compare(&saved, &present, options.delete);
    for change in &changes {
        print(&describe(change));
    }
    changes.retain(|change| !matches!(change.action, Action::Keep | Action::Skip(_)));

    let restores_account = |change: &Change| {
        change.value.is_some() && matches!(Owner::of(&change.key), Owner::Account { .. })
    };
    if changes.iter().any(restores_account) {
        print_to_stderr(
            "warning: accounts get the passwords and scopes of the backup, so access that you have \
             ended since can return; their tokens stay revoked",
        );
    }

    if changes.is_empty() {
        print("there is nothing to change");
    } else if options.apply {
        let count = changes.len();
        apply(recovery, Arc::new(store), changes).await?;
        print(&format!("changed keys: {count}"));
    } else {
        print(NOT_APPLIED);
    }
    Ok(())
}

fn shown(bytes: &[u8]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) => catena_text::printable(text).into_owned(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}

async fn read(store: &dyn Kv, prefix: &str) -> Result<Keys> {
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

        let action = match (&old, &new, Owner::of(key)) {
            (Some(old), Some(new), _) if old.value == new.value => continue,
            (Some(old), Some(new), Owner::Account { .. })
                if Accounts::are_equivalent(&old.value, &new.value) =>
            {
                continue;
            }
            _ if has_lease => Action::Skip("it has a lease"),
            (.., Owner::Catena(reason)) => Action::Skip(reason),
            (Some(_), Some(_), _) => Action::Replace,
            (Some(_), None, _) => Action::Create,
            _ if !deletes => Action::Keep,
            (.., Owner::Document(_)) => Action::Skip("`catena ctl config rm` deletes a document"),
            _ => Action::Delete,
        };
        changes.push(Change {
            action,
            key: key.clone().into(),
            value: old.map(|pair| pair.value),
            seen_at: new.map_or(0, |pair| pair.mod_revision),
        });
    }
    changes
}

fn describe(change: &Change) -> String {
    let key = shown(&change.key);
    match change.action {
        Action::Create => format!("create  {key}"),
        Action::Replace => format!("replace {key}"),
        Action::Delete => format!("delete  {key}"),
        Action::Keep => format!("keep    {key} (it is not in the backup)"),
        Action::Skip(reason) => format!("skip    {key} ({reason})"),
    }
}

/// Changes accounts and documents as their own commands do. Documents come last, because they can be refused.
async fn apply(recovery: &Recovery<'_>, store: Arc<dyn Kv>, changes: Vec<Change>) -> Result<()> {
    let mut copies = Vec::new();
    let mut documents = Vec::new();

    for change in changes {
        match Owner::of(&change.key) {
            Owner::Account { namespace, name } => {
                let accounts = Accounts::new(store.clone(), namespace);
                let changed = match &change.value {
                    Some(value) => accounts.recover(name, value).await,
                    None => accounts.delete(name).await.map(drop),
                };
                changed.with_context(|| format!("cannot change the account {name:?}"))?;
            }
            Owner::Document(name) => documents.push(name),
            Owner::Application | Owner::Catena(_) => copies.push(change),
        }
    }
    copy(&*store, &copies).await?;

    let mut refused = 0;
    for name in documents {
        if let Err(error) = document::recover(recovery, &name).await {
            print_to_stderr(format_args!("cannot recover {name}: {error:#}"));
            refused += 1;
        }
    }
    ensure!(
        refused == 0,
        "documents that are not recovered: {refused}; all other keys are"
    );
    Ok(())
}

async fn copy(store: &dyn Kv, changes: &[Change]) -> Result<()> {
    let mut done = 0;
    while done < changes.len() {
        let txn = next_batch(&changes[done..]);
        let count = txn.success.len();
        let progress = format!(
            "stopped after {done} of {} keys; to continue, run the command again",
            changes.len()
        );

        let response = store.txn(txn).await.with_context(|| progress.clone())?;
        ensure!(
            response.succeeded,
            "somebody else has just changed one of the keys: {progress}"
        );
        done += count;
    }
    Ok(())
}

fn next_batch(changes: &[Change]) -> TxnRequest {
    let mut txn = TxnRequest::default();
    let mut bytes = 0;

    for change in changes.iter().take(BATCH_KEYS_MAX) {
        let Change { key, value, .. } = change;
        bytes += 2 * key.len() + value.as_ref().map_or(0, Bytes::len);
        if bytes > BATCH_BYTES_MAX && !txn.success.is_empty() {
            break;
        }

        let is_unchanged = request::modified_at(key.clone(), change.seen_at);
        txn.compare.push(is_unchanged);
        txn.success.push(match value {
            Some(value) => request::put(key.clone(), value.clone()).op(),
            None => request::delete(key.clone()).op(),
        });
    }
    txn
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

    #[test]
    fn only_different_keys_without_a_lease_are_changed() {
        for (saved, present, deletes, expected) in [
            (key("a", 0), key("a", 0), true, None),
            (key("a", 0), key("b", 0), false, Some(Action::Replace)),
            (key("a", 0), Keys::new(), false, Some(Action::Create)),
            (Keys::new(), key("b", 0), false, Some(Action::Keep)),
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
