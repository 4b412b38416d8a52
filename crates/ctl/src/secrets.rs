//! Replaces the secrets that Catena's processes share through the store.

use anyhow::{Context, Result};
use catena_client::{
    Kv,
    pb::{DeleteRangeRequest, PutRequest, RangeRequest, TxnRequest},
    request::{self, Operation},
};
use catena_key_roots::{backup_secret, shared_secrets};

/// `catena ctl auth replace-secrets`.
pub(crate) async fn replace_secrets(kv: &dyn Kv, namespace: &str) -> Result<()> {
    let missing = prepare(kv, namespace).await;
    let missing = missing.context("cannot replace the secrets")?;

    let keys = shared_secrets(namespace);
    for key in &keys {
        let written = kv.put(put_random(key)).await;
        written.with_context(|| format!("cannot replace {key}"))?;
        if missing.contains(key) {
            crate::print(&format!("{key}: created"));
        } else {
            crate::print(&format!("{key}: replaced"));
        }
    }

    if missing == keys {
        crate::print(&format!(
            "the namespace {namespace} had no shared secret: check --namespace"
        ));
    } else {
        crate::print(
            "Catena's processes follow by themselves. If other programs send traces with the \
             collector's key, give them the new one: `catena ctl trace key` prints it",
        );
    }
    Ok(())
}

/// `catena ctl auth replace-secrets --sessions`.
pub(crate) async fn end_sessions(kv: &dyn Kv, namespace: &str) -> Result<()> {
    let response = kv.delete_range(delete_sessions(namespace)).await;
    let ended = response.context("cannot end the sessions")?.deleted;
    crate::print(&format!(
        "ended sessions: {ended}; their access tokens work until they expire, unless the signing \
         key is replaced"
    ));
    Ok(())
}

/// Replaces the secrets and ends all sessions, unless the store has seen this `--secrets-id` before.
/// Returns whether this call has done so. A member that knows the id needs no quorum.
pub async fn replace_secrets_once(
    kv: &dyn Kv,
    namespace: &str,
    id: &str,
) -> catena_client::Result<bool> {
    let record = format!("/auth/v1/{namespace}/secrets-ids/{id}");
    // A member that is catching up may lack the record, although the cluster has it.
    for serializable in [true, false] {
        let read = RangeRequest {
            serializable,
            ..request::get(record.clone())
        };
        if kv.range(read).await?.count > 0 {
            return Ok(false);
        }
    }

    prepare(kv, namespace).await?;
    let keys = shared_secrets(namespace);
    let mut writes = Vec::from_iter(keys.iter().map(|key| put_random(key).op()));
    writes.push(delete_sessions(namespace).op());
    writes.push(request::put(record.clone(), "").op());

    let replace = TxnRequest {
        compare: vec![request::absent(record)],
        success: writes,
        failure: Vec::new(),
    };
    Ok(kv.txn(replace).await?.succeeded)
}

/// The steps before a replacement. Returns the keys of the secrets that were missing.
async fn prepare(kv: &dyn Kv, namespace: &str) -> catena_client::Result<Vec<String>> {
    // The name of the folder for backups is derived from the first value of the backup service's secret.
    let [secret, first_value] = backup_secret(namespace);
    if let Some(found) = kv.range(request::get(secret)).await?.kvs.pop() {
        create(kv, request::put(first_value, found.value())).await?;
    }

    // A missing secret may have been deleted by mistake. An undo of that deletion would bring the old
    // value back, unless the key was both created and replaced since.
    let mut missing = Vec::new();
    for key in shared_secrets(namespace) {
        if create(kv, put_random(&key)).await? {
            missing.push(key);
        }
    }
    Ok(missing)
}

/// Returns `false`, and writes nothing, if the key exists.
async fn create(kv: &dyn Kv, put: PutRequest) -> catena_client::Result<bool> {
    let txn = TxnRequest {
        compare: vec![request::absent(put.key.clone())],
        success: vec![put.op()],
        failure: Vec::new(),
    };
    Ok(kv.txn(txn).await?.succeeded)
}

fn put_random(key: &str) -> PutRequest {
    request::put(key.to_owned(), format!("{:032x}", rand::random::<u128>()))
}

/// Refresh tokens are random, so they outlast a new signing key.
fn delete_sessions(namespace: &str) -> DeleteRangeRequest {
    request::delete_prefix(format!("/auth/v1/{namespace}/sessions/"))
}
