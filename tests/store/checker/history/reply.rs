//! Results of operations. Fields are named as in the file.

use bytes::Bytes;
use catena_api::KeyValue;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{Value, json};

/// The result of an operation, of the same kind as its [`Args`](super::Args).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "op", content = "result", rename_all = "snake_case")]
pub enum Reply {
    /// Of a get.
    Get(GetReply),
    /// Of a put.
    Put(PutReply),
    /// Of a delete.
    Delete(DeleteReply),
    /// Of a transaction.
    Txn(TxnReply),
    /// Of a compaction.
    Compact {},
    /// Of a grant.
    LeaseGrant(LeaseGrantReply),
    /// Of a revocation.
    LeaseRevoke {},
    /// Of a renewal: the new TTL in seconds, 0 if the lease does not exist.
    LeaseKeepalive {
        /// Seconds.
        ttl: i64,
    },
    /// Of a request for the remaining time.
    LeaseTtl(LeaseTtlReply),
    /// The ids of all leases.
    Leases {
        /// In the order of the response.
        #[serde(with = "json::leases")]
        ids: Vec<i64>,
    },
    /// Of a request for the hash.
    Hashkv(HashKvReply),
    /// Of any other call.
    #[serde(untagged)]
    Other {
        /// Its name in the file.
        op: String,
        /// As in the proto.
        #[serde(default)]
        result: Json,
    },
}

/// A key with its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pair {
    /// The key.
    #[serde(with = "json::bytes")]
    pub key: Bytes,
    /// Its value.
    pub value: Value,
    /// Revision in which the key was created.
    pub create_revision: i64,
    /// Revision of the last write.
    pub mod_revision: i64,
    /// Number of writes since the key was created.
    pub version: i64,
    /// The lease that the key is attached to, or 0.
    #[serde(with = "json::lease")]
    pub lease: i64,
}

/// The result of a get.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct GetReply {
    /// The pairs.
    pub kvs: Vec<Pair>,
    /// Number of keys in the interval, whatever the limit.
    pub count: i64,
    /// Whether the limit cut off some pairs.
    pub more: bool,
}

/// The result of a put.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PutReply {
    /// The previous pair, if requested.
    pub prev: Option<Pair>,
}

/// The result of a delete.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeleteReply {
    /// Number of deleted keys.
    pub deleted: i64,
    /// The deleted pairs, if requested.
    pub prevs: Vec<Pair>,
}

/// The result of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct TxnReply {
    /// Whether the conditions held.
    pub succeeded: bool,
    /// The results of the branch that ran.
    pub responses: Vec<Reply>,
}

/// The result of a grant.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseGrantReply {
    /// The lease.
    #[serde(with = "json::lease")]
    pub id: i64,
    /// Seconds.
    pub ttl: i64,
}

/// The remaining time of a lease.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseTtlReply {
    /// Remaining seconds, -1 if the lease does not exist.
    pub ttl: i64,
    /// Seconds granted.
    pub granted_ttl: i64,
    /// Its keys, if requested.
    #[serde(with = "json::list")]
    pub keys: Vec<Bytes>,
}

/// The hash of all pairs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HashKvReply {
    /// The hash.
    pub hash: u32,
    /// The revision hashed, 0 for the one of the header.
    pub hash_revision: i64,
    /// The compacted revision.
    pub compact_revision: i64,
}

impl From<&KeyValue> for Pair {
    fn from(kv: &KeyValue) -> Self {
        let view = kv.view();
        Self {
            key: view.key,
            value: Value::from(view.value).digested(),
            create_revision: view.create_revision,
            mod_revision: view.mod_revision,
            version: view.version,
            lease: view.lease,
        }
    }
}

impl Reply {
    /// Whether the result says that pairs changed. The result of a revocation never does.
    pub fn has_changes(&self) -> bool {
        match self {
            Reply::Put(_) => true,
            Reply::Delete(reply) => reply.deleted > 0,
            Reply::Txn(reply) => reply.responses.iter().any(Reply::has_changes),
            Reply::Get(_)
            | Reply::Compact {}
            | Reply::LeaseGrant(_)
            | Reply::LeaseRevoke {}
            | Reply::LeaseKeepalive { .. }
            | Reply::LeaseTtl(_)
            | Reply::Leases { .. }
            | Reply::Hashkv(_)
            | Reply::Other { .. } => false,
        }
    }
}
