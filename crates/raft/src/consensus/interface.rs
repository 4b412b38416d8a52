//! The trait [`Consensus`] and its results.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Duplex, NetError, watch};

use crate::{
    Leadership, Status,
    history::Acknowledged,
    types::{EncodedBatch, LogId, Peer, Vote},
};

/// The result of appending a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    /// The batch was applied on this member.
    Applied,
    /// Not appended: this member is not the leader. Holds the leader's id, if known.
    NotLeader(Option<u64>),
    /// Not appended: this member leads but cannot write at the moment, as during a leadership
    /// transfer.
    NotNow,
    /// Appended, and not committed when the leader changed. The outcome is unknown.
    LeaderChanged,
    /// Consensus has stopped. The outcome is unknown.
    Stopped,
}

/// Why there is no read index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReadIndexError {
    /// This member is not the leader. Holds the leader's id, if known.
    NotLeader(Option<u64>),
    /// No quorum confirmed the leader in time.
    NoQuorum,
    /// Consensus has stopped.
    Stopped,
}

/// The result of a membership change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChangeOutcome {
    /// The change was applied on this member.
    Applied,
    /// Not appended: another change is in progress, or the leader is new. Trying again makes sense.
    Busy,
    /// Not appended: this member is not the leader. Holds the leader's id, if known.
    NotLeader(Option<u64>),
    /// Not committed when the leader changed. The outcome is unknown.
    Unknown,
    /// Not appended: openraft rejects the change.
    Refused(String),
    /// Consensus has stopped.
    Stopped,
}

/// The latest Raft configuration in the log, committed or not.
#[derive(Clone, Debug, Default)]
pub(crate) struct Configuration {
    /// The id of the entry that contains it.
    pub(crate) log_id: Option<LogId>,
    pub(crate) voters: BTreeSet<u64>,
    pub(crate) peers: BTreeMap<u64, Peer>,
}

/// openraft without its type parameters.
///
/// openraft is generic over the asynchronous runtime: a member runs it on tokio, a simulation on
/// virtual time. This trait hides the parameter from the rest of the crate. Its boxed futures are
/// created once for each batch, so their cost does not matter.
pub(crate) trait Consensus: Send + Sync + 'static {
    /// Appends a batch and waits until it is applied on this member. It is appended only if this
    /// member leads the term `fence`.
    fn write(&self, commands: EncodedBatch, fence: u64) -> BoxFuture<'_, WriteOutcome>;

    /// Returns the read index if these votes are enough to confirm this leader: each is the vote
    /// that the member had after the read began. If the members that voted for this leader are a
    /// quorum together with it, no other leader can have been elected before the read began.
    fn read_index_confirmed_by(&self, votes: Vec<(u64, Vote)>) -> BoxFuture<'_, Option<u64>>;

    /// Waits until openraft considers this leader confirmed by a quorum, so that it can write.
    /// Returns the term. This does not prove that there is no other leader: openraft may take old
    /// answers for new ones.
    fn confirm_leadership(&self, wait: Duration) -> BoxFuture<'_, Result<u64, ReadIndexError>>;

    /// Returns the term that this member leads if a quorum has answered heartbeats that were sent
    /// within `limit`. Sends nothing. The information may be slightly old; then the result may be
    /// `None` although a quorum has answered.
    fn confirmed_within(&self, limit: Duration) -> Option<u64>;

    /// The number of entries that are committed and not applied.
    fn backlog(&self) -> u64;

    /// The current status.
    fn status(&self) -> Status;

    /// The current leader as openraft reports it, even if the contact to it is lost.
    fn leadership(&self) -> Leadership;

    /// Updates `leadership` until consensus stops. While the contact to the leader is lost, it names
    /// no leader.
    fn track_leadership(&self, leadership: watch::Sender<Leadership>) -> BoxFuture<'static, ()>;

    /// Completes with the reason when consensus has stopped.
    fn stopped(&self) -> BoxFuture<'static, String>;

    /// The last entry that a member has acknowledged to this leader.
    fn matched(&self, id: u64) -> Option<Acknowledged>;

    /// The latest configuration.
    fn configuration(&self) -> Configuration;

    /// The time since a quorum last answered this leader.
    fn quorum_silence(&self) -> Option<Duration>;

    /// Appends a new configuration, with commands in the same entry. Fails unless entry `latest`
    /// contains the latest configuration.
    fn change(
        &self,
        latest: Option<LogId>,
        voters: BTreeSet<u64>,
        peers: BTreeMap<u64, Peer>,
        commands: EncodedBatch,
    ) -> BoxFuture<'_, ChangeOutcome>;

    /// Like [`Consensus::change`], but replaces only the addresses of one member.
    fn set_peer(
        &self,
        latest: Option<LogId>,
        id: u64,
        peer: Peer,
        commands: EncodedBatch,
    ) -> BoxFuture<'_, ChangeOutcome>;

    /// Asks another member to start an election at once. After this nothing is written until some
    /// member wins an election.
    fn transfer(&self, to: u64) -> BoxFuture<'_, ()>;

    /// The term and the index of the last entry in the log.
    fn last_entry(&self) -> BoxFuture<'_, Option<(u64, u64)>>;

    /// Starts an election that ignores the lease of `leader`, if this member still follows it in
    /// `term`.
    fn take_over(&self, leader: u64, term: u64) -> BoxFuture<'_, ()>;

    /// Bootstraps the cluster. Returns false if this member has a log or a vote already.
    fn initialize(&self, peers: BTreeMap<u64, Peer>) -> BoxFuture<'_, Result<bool, String>>;

    /// Whether this member has a log or a vote.
    fn is_initialized(&self) -> BoxFuture<'_, bool>;

    /// Takes a snapshot, and waits until openraft knows a snapshot that covers `last`.
    fn snapshot(&self, last: LogId) -> BoxFuture<'_, ()>;

    /// Purges the log up to an index that a snapshot covers.
    fn purge(&self, upto: u64) -> BoxFuture<'_, ()>;

    /// Answers a Raft call from another member.
    fn answer(&self, from: u64, method: u32, body: Bytes)
    -> BoxFuture<'_, Result<Bytes, NetError>>;

    /// Receives entries until either side closes the stream.
    fn receive_entries(&self, from: u64, stream: Duplex) -> BoxFuture<'static, ()>;

    /// Receives a snapshot.
    fn receive_snapshot(&self, from: u64, stream: Duplex) -> BoxFuture<'static, ()>;

    /// Stops openraft.
    fn shutdown(&self) -> BoxFuture<'_, ()>;
}
