//! Frequencies and properties of the generated operations.

/// Frequencies of the kinds of operations, as weights, and properties of the operations.
#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// Number of keys. Few, so that clients conflict.
    pub keys: u64,
    /// Puts of one key.
    pub put: u64,
    /// Deletes, in a transaction that also puts a marker.
    pub delete: u64,
    /// Deletes without a token; see the module's documentation.
    pub bare_delete: u64,
    /// Puts of several keys in one transaction.
    pub txn: u64,
    /// Transactions with a condition.
    pub compare_and_swap: u64,
    /// Nested transactions.
    pub nested: u64,
    /// Linearizable reads of one key.
    pub get: u64,
    /// Serializable reads.
    pub serializable: u64,
    /// Reads of an older revision.
    pub old_revision: u64,
    /// Reads of several keys, with limits, sorts and filters.
    pub range: u64,
    /// Compactions.
    pub compact: u64,
    /// Grants.
    pub grant: u64,
    /// Renewals, and requests for the remaining time.
    pub keepalive: u64,
    /// Revocations.
    pub revoke: u64,
    /// Puts with a lease.
    pub lease_put: u64,
    /// Shortest TTL in seconds.
    pub ttl_min: u64,
    /// Longest TTL in seconds.
    pub ttl_max: u64,
    /// Minimum distance of a compaction from the last known revision.
    pub compact_behind: u64,
    /// Size of long values in bytes; one write in 32 has one. 0 for none.
    pub long_value_bytes: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            keys: 24,
            put: 300,
            delete: 80,
            bare_delete: 4,
            txn: 80,
            compare_and_swap: 120,
            nested: 30,
            get: 200,
            serializable: 60,
            old_revision: 40,
            range: 60,
            compact: 4,
            grant: 8,
            keepalive: 20,
            revoke: 4,
            lease_put: 30,
            ttl_min: 2,
            ttl_max: 10,
            compact_behind: 50,
            long_value_bytes: 2_000,
        }
    }
}

/// A kind of operation.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Put,
    Delete,
    BareDelete,
    Txn,
    CompareAndSwap,
    Nested,
    Get,
    Serializable,
    OldRevision,
    Range,
    Compact,
    Grant,
    Keepalive,
    Revoke,
    LeasePut,
}

impl Settings {
    pub(super) fn weights(&self) -> [(Kind, u64); 15] {
        [
            (Kind::Put, self.put),
            (Kind::Delete, self.delete),
            (Kind::BareDelete, self.bare_delete),
            (Kind::Txn, self.txn),
            (Kind::CompareAndSwap, self.compare_and_swap),
            (Kind::Nested, self.nested),
            (Kind::Get, self.get),
            (Kind::Serializable, self.serializable),
            (Kind::OldRevision, self.old_revision),
            (Kind::Range, self.range),
            (Kind::Compact, self.compact),
            (Kind::Grant, self.grant),
            (Kind::Keepalive, self.keepalive),
            (Kind::Revoke, self.revoke),
            (Kind::LeasePut, self.lease_put),
        ]
    }
}
