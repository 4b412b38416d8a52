//! The log line of a slow call. It names the client and the key, and never a value or a token.

use std::time::Duration;

use bytes::Bytes;
use catena_api::etcd::etcdserverpb::{self as pb, request_op::Request as Op};
use catena_audit::key_text;
use tonic::Code;

use super::rpc_table::Rpc;
use crate::clients::ClientId;

/// Longer keys are cut off.
const KEY_CHARS_MAX: usize = 256;

/// The key or the range that a call is about; empty if it has none.
#[derive(Default)]
pub(crate) struct CallKeys {
    key: Bytes,
    range_end: Bytes,
}

impl CallKeys {
    pub(crate) fn new(key: &Bytes, range_end: &Bytes) -> Self {
        Self {
            key: key.clone(),
            range_end: range_end.clone(),
        }
    }

    /// The keys of the first operation, or else of the first compare.
    pub(crate) fn of_txn(txn: &pb::TxnRequest) -> Self {
        let first = txn.success.first().or(txn.failure.first());
        match (
            first.and_then(|op| op.request.as_ref()),
            txn.compare.first(),
        ) {
            (Some(Op::RequestRange(range)), _) => Self::new(&range.key, &range.range_end),
            (Some(Op::RequestPut(put)), _) => Self::new(&put.key, &Bytes::new()),
            (Some(Op::RequestDeleteRange(delete)), _) => Self::new(&delete.key, &delete.range_end),
            (Some(Op::RequestTxn(nested)), _) => Self::of_txn(nested),
            (None, Some(compare)) => Self::new(&compare.key, &compare.range_end),
            (None, None) => Self::default(),
        }
    }
}

#[cold]
pub(super) fn log(rpc: &Rpc, client: &ClientId, keys: &CallKeys, code: Code, took: Duration) {
    tracing::warn!(
        method = format!("/{}/{}", rpc.service.name(), rpc.method),
        time_spent = ?took,
        code = ?code,
        remote = client.address,
        user = (!client.user.is_empty()).then_some(&client.user),
        key = loggable(&keys.key),
        range_end = loggable(&keys.range_end),
        "request stats"
    );
}

/// Some of Catena's own keys end in a secret, which `key_text` hides.
fn loggable(key: &[u8]) -> Option<String> {
    (!key.is_empty()).then(|| key_text(key).chars().take(KEY_CHARS_MAX).collect())
}
