//! Operations and their arguments. Fields are named as in the file.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::{Value, json};

/// An operation with its arguments.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "op", content = "args", rename_all = "snake_case")]
pub enum Args {
    /// Reads keys.
    Get(Get),
    /// Writes a key.
    Put(Put),
    /// Deletes keys.
    Delete(Delete),
    /// Applies several operations atomically.
    Txn(Txn),
    /// Compacts old revisions.
    Compact(Compact),
    /// Grants a lease.
    LeaseGrant(LeaseGrant),
    /// Ends a lease, which deletes its keys.
    LeaseRevoke(LeaseId),
    /// Renews a lease.
    LeaseKeepalive(LeaseId),
    /// Reads the remaining time of a lease.
    LeaseTtl(LeaseTtl),
    /// Lists the ids of all leases.
    Leases {},
    /// Reads the hash of all pairs.
    Hashkv(HashKv),
    /// Any other call, such as `member_add` or `defrag`: recorded, but not checked.
    #[serde(untagged)]
    Other(Other),
}

impl Default for Args {
    fn default() -> Self {
        Args::Get(Get::default())
    }
}

/// A range request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Get {
    /// First key.
    #[serde(with = "json::bytes")]
    pub key: Bytes,
    /// End of the interval. Empty: only `key`; `\0`: all keys from `key` on.
    #[serde(with = "json::bytes", skip_serializing_if = "Bytes::is_empty")]
    pub range_end: Bytes,
    /// Revision to read at, 0 for the current one.
    #[serde(skip_serializing_if = "json::is_zero")]
    pub revision: i64,
    /// Maximum number of pairs, 0 for all.
    #[serde(skip_serializing_if = "json::is_zero")]
    pub limit: i64,
    /// Sort order.
    #[serde(skip_serializing_if = "json::is_default")]
    pub sort_order: SortOrder,
    /// Field to sort by.
    #[serde(skip_serializing_if = "json::is_default")]
    pub sort_target: SortTarget,
    /// Whether the member may answer from its local state.
    #[serde(skip_serializing_if = "json::is_default")]
    pub serializable: bool,
    /// Omit the values.
    #[serde(skip_serializing_if = "json::is_default")]
    pub keys_only: bool,
    /// Return only the number of keys.
    #[serde(skip_serializing_if = "json::is_default")]
    pub count_only: bool,
    /// Lowest `mod_revision`, 0 for any.
    #[serde(skip_serializing_if = "json::is_zero")]
    pub min_mod_revision: i64,
    /// Highest `mod_revision`, 0 for any.
    #[serde(skip_serializing_if = "json::is_zero")]
    pub max_mod_revision: i64,
    /// Lowest `create_revision`, 0 for any.
    #[serde(skip_serializing_if = "json::is_zero")]
    pub min_create_revision: i64,
    /// Highest `create_revision`, 0 for any.
    #[serde(skip_serializing_if = "json::is_zero")]
    pub max_create_revision: i64,
}

/// Order of a sort.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SortOrder {
    /// No order requested.
    #[default]
    None,
    /// Smallest first.
    Ascend,
    /// Largest first.
    Descend,
}

/// Field that a sort compares.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The revision of creation.
    Create,
    /// The revision of the last write.
    Mod,
    /// The value.
    Value,
}

/// A put.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Put {
    /// The key.
    #[serde(with = "json::bytes")]
    pub key: Bytes,
    /// Its new value, which begins with the operation's token.
    pub value: Value,
    /// The lease to attach the key to, or 0.
    #[serde(with = "json::lease", skip_serializing_if = "json::is_zero")]
    pub lease: i64,
    /// Whether to return the previous pair.
    #[serde(skip_serializing_if = "json::is_default")]
    pub prev_kv: bool,
    /// Keep the current value.
    #[serde(skip_serializing_if = "json::is_default")]
    pub ignore_value: bool,
    /// Keep the current lease.
    #[serde(skip_serializing_if = "json::is_default")]
    pub ignore_lease: bool,
}

/// A delete.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Delete {
    /// First key.
    #[serde(with = "json::bytes")]
    pub key: Bytes,
    /// End of the interval, as in [`Get`].
    #[serde(with = "json::bytes", skip_serializing_if = "Bytes::is_empty")]
    pub range_end: Bytes,
    /// Whether to return the deleted pairs.
    #[serde(skip_serializing_if = "json::is_default")]
    pub prev_kv: bool,
}

/// A transaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Txn {
    /// Conditions; `success` runs if all hold.
    pub compare: Vec<Compare>,
    /// Operations that run if the conditions hold.
    pub success: Branch,
    /// Operations that run otherwise.
    pub failure: Branch,
}

/// One branch of a transaction: only [`Args::Get`], [`Args::Put`], [`Args::Delete`] and
/// [`Args::Txn`].
pub type Branch = Vec<Args>;

/// A condition on a key, or on each key of an interval.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Compare {
    /// First key.
    #[serde(with = "json::bytes", default)]
    pub key: Bytes,
    /// End of the interval, as in [`Get`].
    #[serde(with = "json::bytes", default, skip_serializing_if = "Bytes::is_empty")]
    pub range_end: Bytes,
    /// How the current value must compare with the operand.
    pub result: CompareResult,
    /// The field that is compared, and the operand.
    #[serde(flatten)]
    pub operand: Operand,
}

/// Result that a comparison must have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum CompareResult {
    /// Current value and operand are equal.
    Equal,
    /// The current value is greater.
    Greater,
    /// The current value is less.
    Less,
    /// They differ.
    NotEqual,
}

/// The field that a condition compares, and the operand.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "target", rename_all = "UPPERCASE")]
pub enum Operand {
    /// Number of writes since the key was created.
    Version {
        /// The operand.
        version: i64,
    },
    /// Revision in which the key was created.
    Create {
        /// The operand.
        create_revision: i64,
    },
    /// Revision of the last write.
    Mod {
        /// The operand.
        mod_revision: i64,
    },
    /// The value.
    Value {
        /// The operand.
        value: Value,
    },
    /// The lease.
    Lease {
        /// The operand.
        #[serde(with = "json::lease")]
        lease: i64,
    },
}

/// A compaction.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Compact {
    /// The lowest revision that stays readable.
    pub revision: i64,
    /// Whether to wait until the space is free.
    #[serde(skip_serializing_if = "json::is_default")]
    pub physical: bool,
}

/// A grant.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseGrant {
    /// Time to live in seconds.
    pub ttl: i64,
    /// The id, or 0 to let the member choose.
    #[serde(with = "json::lease", skip_serializing_if = "json::is_zero")]
    pub id: i64,
}

/// A lease.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseId {
    /// Its id.
    #[serde(with = "json::lease")]
    pub id: i64,
}

/// A request for the remaining time of a lease.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct LeaseTtl {
    /// Its id.
    #[serde(with = "json::lease")]
    pub id: i64,
    /// Whether to list its keys.
    #[serde(skip_serializing_if = "json::is_default")]
    pub keys: bool,
}

/// A request for the hash of all pairs.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HashKv {
    /// The revision to hash, 0 for the current one.
    pub revision: i64,
}

/// Any other call.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Other {
    /// Its name in the file.
    pub op: String,
    /// Its arguments.
    #[serde(default)]
    pub args: BTreeMap<String, Json>,
}

impl Args {
    /// The name of the operation in the file.
    pub fn name(&self) -> &str {
        match self {
            Args::Get(_) => "get",
            Args::Put(_) => "put",
            Args::Delete(_) => "delete",
            Args::Txn(_) => "txn",
            Args::Compact(_) => "compact",
            Args::LeaseGrant(_) => "lease_grant",
            Args::LeaseRevoke(_) => "lease_revoke",
            Args::LeaseKeepalive(_) => "lease_keepalive",
            Args::LeaseTtl(_) => "lease_ttl",
            Args::Leases {} => "leases",
            Args::Hashkv(_) => "hashkv",
            Args::Other(other) => &other.op,
        }
    }

    /// Whether the operation can change pairs.
    pub fn can_write(&self) -> bool {
        match self {
            Args::Put(_) | Args::Delete(_) | Args::LeaseRevoke(_) => true,
            Args::Txn(txn) => txn.ops().any(Args::can_write),
            Args::Get(_)
            | Args::Compact(_)
            | Args::LeaseGrant(_)
            | Args::LeaseKeepalive(_)
            | Args::LeaseTtl(_)
            | Args::Leases {}
            | Args::Hashkv(_)
            | Args::Other(_) => false,
        }
    }

    /// Whether the operation may be answered from an older state.
    pub(crate) fn is_serializable(&self) -> bool {
        match self {
            Args::Get(get) => get.serializable,
            // This includes a transaction without operations.
            Args::Txn(txn) => txn
                .ops()
                .all(|op| matches!(op, Args::Get(get) if get.serializable)),
            _ => false,
        }
    }

    /// Replaces long values by their digests, the form in which a history stores them.
    pub(crate) fn digest_values(&mut self) {
        match self {
            Args::Put(put) => put.value = std::mem::take(&mut put.value).digested(),
            Args::Txn(txn) => {
                txn.compare.iter_mut().for_each(Compare::digest_values);
                txn.success.iter_mut().for_each(Args::digest_values);
                txn.failure.iter_mut().for_each(Args::digest_values);
            }
            Args::Get(_)
            | Args::Delete(_)
            | Args::Compact(_)
            | Args::LeaseGrant(_)
            | Args::LeaseRevoke(_)
            | Args::LeaseKeepalive(_)
            | Args::LeaseTtl(_)
            | Args::Leases {}
            | Args::Hashkv(_)
            | Args::Other(_) => {}
        }
    }
}

impl Txn {
    /// The operations of both branches.
    pub fn ops(&self) -> impl Iterator<Item = &Args> {
        self.success.iter().chain(&self.failure)
    }

    /// The branch that ran.
    pub fn branch(&self, succeeded: bool) -> &Branch {
        match succeeded {
            true => &self.success,
            false => &self.failure,
        }
    }
}

impl Compare {
    fn digest_values(&mut self) {
        if let Operand::Value { value } = &mut self.operand {
            *value = std::mem::take(value).digested();
        }
    }
}
