//! Method numbers of the peer protocol, and the texts with which a member is refused.
//!
//! The number 7 is retired.

/// Requests a vote.
pub(crate) const VOTE: u32 = 1;
/// Requests a pre-vote: whether a vote would be granted.
pub(crate) const PRE_VOTE: u32 = 2;
/// Requests that a member starts an election at once.
pub(crate) const TRANSFER: u32 = 3;
/// A heartbeat. Its connection carries no entries, so entries never delay it.
pub(crate) const HEARTBEAT: u32 = 4;
/// A stream of log entries.
pub(crate) const APPEND: u32 = 5;
/// A stream that carries a snapshot.
pub(crate) const SNAPSHOT: u32 = 6;
/// Requests a read index from the leader.
pub(crate) const READ_INDEX: u32 = 8;
/// A forwarded membership change.
pub(crate) const MEMBERS: u32 = 9;
/// Requests the current vote of a member.
pub(crate) const GET_VOTE: u32 = 10;
/// Exchanges the level of the cluster.
pub(crate) const LEVEL: u32 = 11;
/// A stream of calls, each with its own method. The transport serves it.
pub(crate) const CALLS: u32 = 12;
/// A forwarded batch of proposals that may be appended only in the term that it names.
pub(crate) const PROPOSE: u32 = 13;
/// Asks a voter whether the sender may replace a failed leader.
pub(crate) const TAKEOVER: u32 = 14;
/// Exchanges reports on the history and the disks of two members.
pub(crate) const REPORT: u32 = 15;

/// The beginning of the text that refuses a removed member. The member stops when it reads this.
const REMOVED: &str = "member was removed from the cluster";

/// The beginning of the text that refuses a member that has lost its data. The member stops when it
/// reads this.
const DATA_LOSS: &str = "member has lost its data";

/// The text for a member that was removed.
pub(crate) fn removed_refusal(id: u64) -> String {
    format!(
        "{REMOVED}: {id:x} cannot rejoin under this id; remove its data directory and add it again \
         with `etcdctl member add`"
    )
}

/// The text for a member whose data directory is not the one it had before.
pub(crate) fn data_loss_refusal(id: u64) -> String {
    format!(
        "{DATA_LOSS}: {id:x} had another data directory before, with votes and entries that it \
         has acknowledged; rebuild it with Catena's `rebuild`, or remove it with `etcdctl member \
         remove {id:x}` and add it again"
    )
}

/// The text for a member that has missed the restore of its cluster. It begins like
/// [`data_loss_refusal`], so the member stops when it reads this.
pub(crate) fn missed_restore_refusal(id: u64) -> String {
    format!(
        "{DATA_LOSS}: the cluster was restored from a snapshot, and {id:x} still has the data from \
         before; rebuild it with Catena's `rebuild`, or restore the same snapshot on it"
    )
}

/// The text for a method that this member does not have.
pub(crate) fn unknown_method_refusal(method: u32) -> String {
    format!("unknown method {method}")
}

/// Whether a text says that the reader was removed.
pub(crate) fn is_removed_refusal(refusal: &str) -> bool {
    refusal.starts_with(REMOVED)
}

/// Whether a text says that the reader has lost its data.
pub(crate) fn is_data_loss_refusal(refusal: &str) -> bool {
    refusal.starts_with(DATA_LOSS)
}
