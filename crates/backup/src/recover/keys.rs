//! Recovers the keys with a prefix.

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use catena_api::KeyValue;
use catena_client::{
    Kv,
    pb::TxnRequest,
    request::{self, Operation},
};
use catena_member_cli::snapshot;
use catena_terminal::print;

use super::{RecoverOptions, command::NOT_APPLIED};

/// A transaction stays below the default limits of a store: 128 operations and 1.5 MiB.
const BATCH_KEYS_MAX: usize = 100;
const BATCH_BYTES_MAX: usize = 512 << 10;

type Keys = BTreeMap<Vec<u8>, KeyValue>;

struct Change {
    key: Bytes,
    /// `None` deletes the key.
    value: Option<Bytes>,
    /// The revision of the key in the store; 0 if it is absent.
    seen_at: i64,
}

pub(super) async fn recover(options: &RecoverOptions, snapshot: &Path, prefix: &str) -> Result<()> {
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
    if changes.is_empty() {
        print("there is nothing to change");
    } else if options.apply {
        apply(&store, &changes).await?;
        print(&format!("changed keys: {}", changes.len()));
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
    let (mut request, mut keys) = (request::get_prefix(prefix.to_owned()), Keys::new());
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

/// Prints a line for each key that differs. A key with a lease belongs to a process, and is left alone.
fn compare(saved: &Keys, present: &Keys, deletes: bool) -> Vec<Change> {
    let mut changes = Vec::new();
    for key in saved
        .keys()
        .chain(present.keys().filter(|key| !saved.contains_key(*key)))
    {
        let [old, new] = [saved, present].map(|keys| keys.get(key).map(KeyValue::view));
        let has_lease = old.iter().chain(&new).any(|pair| pair.lease != 0);
        let (action, reason_to_skip) = match (&old, &new) {
            (Some(old), Some(new)) if old.value == new.value => continue,
            _ if has_lease => ("skip", " (it has a lease)"),
            (Some(_), Some(_)) => ("replace", ""),
            (Some(_), None) => ("create", ""),
            (None, _) if deletes => ("delete", ""),
            (None, _) => ("keep", " (it is not in the backup)"),
        };
        print(&format!("{action:8}{}{reason_to_skip}", shown(key)));
        if reason_to_skip.is_empty() {
            changes.push(Change {
                key: key.clone().into(),
                value: old.map(|pair| pair.value),
                seen_at: new.map_or(0, |pair| pair.mod_revision),
            });
        }
    }
    changes
}

async fn apply(store: &dyn Kv, changes: &[Change]) -> Result<()> {
    let mut done = 0;
    while done < changes.len() {
        let txn = next_batch(&changes[done..]);
        let (count, progress) = (
            txn.success.len(),
            format!(
                "stopped after {done} of {} keys; to continue, run the command again",
                changes.len()
            ),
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
    let (mut txn, mut bytes) = (TxnRequest::default(), 0);
    for Change {
        key,
        value,
        seen_at,
    } in changes.iter().take(BATCH_KEYS_MAX)
    {
        bytes += 2 * key.len() + value.as_ref().map_or(0, Bytes::len);
        if bytes > BATCH_BYTES_MAX && !txn.success.is_empty() {
            break;
        }
        txn.compare
            .push(request::modified_at(key.clone(), *seen_at));
        txn.success.push(match value {
            Some(value) => request::put(key.clone(), value.clone()).op(),
            None => request::delete(key.clone()).op(),
        });
    }
    txn
}
