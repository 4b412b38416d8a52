//! The messages between members.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult, TransferLeaderError,
};
use serde::{Deserialize, Serialize};

use super::{
    codec::{DecodeError, WireType, decode_message, encode_message, take, take_sized},
    entry::{decode_entry, encode_entry},
    wire_types::{WireLogId, WireStoredMembership, WireVote},
};
use crate::types::{EncodedBatch, LogId, SnapshotMeta, StoredMembership, TypeConfig, Vote};

/// A request for a vote or pre-vote.
#[derive(Serialize, Deserialize)]
pub(crate) struct VoteRequest {
    vote: WireVote,
    last: Option<WireLogId>,
    /// The leader itself has requested this election, so the voters do not wait until its lease
    /// ends.
    transfer: bool,
}

impl VoteRequest {
    pub(crate) fn new<C: TypeConfig>(request: &openraft::raft::VoteRequest<C>) -> Self {
        Self {
            vote: request.vote.to_wire(),
            last: request.last_log_id.as_ref().map(WireType::to_wire),
            transfer: request.leadership_transfer,
        }
    }

    pub(crate) fn into_openraft<C: TypeConfig>(
        self,
    ) -> Result<openraft::raft::VoteRequest<C>, DecodeError> {
        let last = self.last.map(LogId::from_wire).transpose()?;
        let mut request = openraft::raft::VoteRequest::new(Vote::from_wire(self.vote)?, last);
        request.leadership_transfer = self.transfer;
        Ok(request)
    }
}

/// The response to a [`VoteRequest`].
#[derive(Serialize, Deserialize)]
pub(crate) struct VoteResponse {
    vote: WireVote,
    granted: bool,
    last: Option<WireLogId>,
}

impl VoteResponse {
    pub(crate) fn new<C: TypeConfig>(answer: &openraft::raft::VoteResponse<C>) -> Self {
        Self {
            vote: answer.vote.to_wire(),
            granted: answer.vote_granted,
            last: answer.last_log_id.as_ref().map(WireType::to_wire),
        }
    }

    pub(crate) fn into_openraft<C: TypeConfig>(
        self,
    ) -> Result<openraft::raft::VoteResponse<C>, DecodeError> {
        let last = self.last.map(LogId::from_wire).transpose()?;
        Ok(openraft::raft::VoteResponse::new(
            Vote::from_wire(self.vote)?,
            last,
            self.granted,
        ))
    }
}

/// A request to start an election at once.
#[derive(Serialize, Deserialize)]
pub(crate) struct TransferRequest {
    from: WireVote,
    to: u64,
    last: Option<WireLogId>,
}

impl TransferRequest {
    pub(crate) fn new<C: TypeConfig>(request: &openraft::raft::TransferLeaderRequest<C>) -> Self {
        Self {
            from: request.from_leader().to_wire(),
            to: *request.to_node_id(),
            last: request.last_log_id().map(WireType::to_wire),
        }
    }

    pub(crate) fn into_openraft<C: TypeConfig>(
        self,
    ) -> Result<openraft::raft::TransferLeaderRequest<C>, DecodeError> {
        let last = self.last.map(LogId::from_wire).transpose()?;
        let from = Vote::from_wire(self.from)?;
        Ok(openraft::raft::TransferLeaderRequest::new(
            from, self.to, last,
        ))
    }
}

/// The response to a [`TransferRequest`].
#[derive(Serialize, Deserialize)]
pub(crate) enum TransferResponse {
    Started,
    VoteChanged {
        expected: WireVote,
        actual: WireVote,
    },
    LogNotFlushed {
        expected: Option<WireLogId>,
        actual: Option<WireLogId>,
    },
}

impl TransferResponse {
    pub(crate) fn new<C: TypeConfig>(answer: &openraft::raft::TransferLeaderResponse<C>) -> Self {
        match answer {
            Ok(()) => Self::Started,
            Err(TransferLeaderError::VoteChanged { expected, actual }) => Self::VoteChanged {
                expected: expected.to_wire(),
                actual: actual.to_wire(),
            },
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => Self::LogNotFlushed {
                expected: expected.as_ref().map(WireType::to_wire),
                actual: actual.as_ref().map(WireType::to_wire),
            },
        }
    }

    pub(crate) fn into_openraft<C: TypeConfig>(
        self,
    ) -> Result<openraft::raft::TransferLeaderResponse<C>, DecodeError> {
        Ok(match self {
            Self::Started => Ok(()),
            Self::VoteChanged { expected, actual } => Err(TransferLeaderError::VoteChanged {
                expected: Vote::from_wire(expected)?,
                actual: Vote::from_wire(actual)?,
            }),
            Self::LogNotFlushed { expected, actual } => Err(TransferLeaderError::LogNotFlushed {
                expected: expected.map(LogId::from_wire).transpose()?,
                actual: actual.map(LogId::from_wire).transpose()?,
            }),
        })
    }
}

/// Asks a voter whether the sender may replace the leader of `term`. The response is a `bool`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct TakeoverRequest {
    pub(crate) term: u64,
    /// The term and the index of the sender's last entry.
    pub(crate) last_entry: Option<(u64, u64)>,
    /// Whether the leader has refused the sender's connection. Otherwise the leader is silent.
    pub(crate) is_port_closed: bool,
}

#[derive(Serialize, Deserialize)]
struct AppendHead {
    vote: WireVote,
    prev: Option<WireLogId>,
    commit: Option<WireLogId>,
    entries: u32,
}

/// Encodes an append request: the head, then the entries.
pub(crate) fn append_request<C: TypeConfig>(request: &AppendEntriesRequest<C>) -> Bytes {
    let head = encode_message(&AppendHead {
        vote: request.vote.to_wire(),
        prev: request.prev_log_id.as_ref().map(WireType::to_wire),
        commit: request.leader_commit.as_ref().map(WireType::to_wire),
        entries: request.entries.len() as u32,
    });

    let entries: Vec<(u64, Bytes)> = request
        .entries
        .iter()
        .map(|entry| (entry.log_id.index, encode_entry(entry)))
        .collect();
    let bytes: usize = entries.iter().map(|(_, entry)| 8 + 4 + entry.len()).sum();
    let mut out = BytesMut::with_capacity(4 + head.len() + bytes);
    out.put_u32_le(head.len() as u32);
    out.put_slice(&head);

    for (index, entry) in entries {
        out.put_u64_le(index);
        out.put_u32_le(entry.len() as u32);
        out.put_slice(&entry);
    }
    out.freeze()
}

/// Decodes an append request. openraft does not check the order of its entries, so this does.
pub(crate) fn decode_append_request<C: TypeConfig>(
    mut bytes: Bytes,
) -> Result<AppendEntriesRequest<C>, DecodeError> {
    let head: AppendHead = decode_message(&take_sized(&mut bytes)?)?;
    let prev_log_id = head.prev.map(LogId::from_wire).transpose()?;
    let mut last = prev_log_id;

    let mut entries = Vec::new();
    for _ in 0..head.entries {
        let index = take(&mut bytes, 8)?.get_u64_le();
        let entry = decode_entry(index, take_sized(&mut bytes)?)?;
        let expected = last.map_or(0, |last| last.index.saturating_add(1));
        if index != expected || last.is_some_and(|last| entry.log_id < last) {
            return Err(DecodeError::Invalid("has entries in the wrong order"));
        }
        last = Some(entry.log_id);
        entries.push(entry);
    }

    if !bytes.is_empty() {
        return Err(DecodeError::Invalid("has bytes after the last entry"));
    }

    let vote = Vote::from_wire(head.vote)?;
    if !vote.committed {
        return Err(DecodeError::Invalid("is not from a leader"));
    }

    Ok(AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit: head.commit.map(LogId::from_wire).transpose()?,
    })
}

/// The response to an append request.
#[derive(Serialize, Deserialize)]
pub(crate) enum AppendResponse {
    Matched(Option<WireLogId>),
    Conflict(WireLogId),
    HigherVote(WireVote),
}

impl AppendResponse {
    pub(crate) fn new<C: TypeConfig>(result: &StreamAppendResult<C>) -> Self {
        match result {
            Ok(matched) => Self::Matched(matched.as_ref().map(WireType::to_wire)),
            Err(StreamAppendError::Conflict(at)) => Self::Conflict(at.to_wire()),
            Err(StreamAppendError::HigherVote(vote)) => Self::HigherVote(vote.to_wire()),
        }
    }

    pub(crate) fn into_openraft<C: TypeConfig>(self) -> Result<StreamAppendResult<C>, DecodeError> {
        Ok(match self {
            Self::Matched(matched) => Ok(matched.map(LogId::from_wire).transpose()?),
            Self::Conflict(at) => Err(StreamAppendError::Conflict(LogId::from_wire(at)?)),
            Self::HigherVote(vote) => Err(StreamAppendError::HigherVote(Vote::from_wire(vote)?)),
        })
    }
}

/// The head of a snapshot. Its data follows.
#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    vote: WireVote,
    last: Option<WireLogId>,
    membership: WireStoredMembership,
}

impl SnapshotHead {
    pub(crate) fn new(vote: &Vote, meta: &SnapshotMeta) -> Self {
        Self {
            vote: vote.to_wire(),
            last: meta.last_log_id.as_ref().map(WireType::to_wire),
            membership: meta.last_membership.to_wire(),
        }
    }

    pub(crate) fn into_parts(self) -> Result<(Vote, SnapshotMeta), DecodeError> {
        let meta = SnapshotMeta {
            last_log_id: self.last.map(LogId::from_wire).transpose()?,
            last_membership: StoredMembership::from_wire(self.membership)?,
        };
        Ok((Vote::from_wire(self.vote)?, meta))
    }
}

/// The response to a frame of a snapshot.
#[derive(Serialize, Deserialize)]
pub(crate) enum SnapshotResponse {
    /// The frame is written. Also sent from time to time while the snapshot is installed.
    Received,
    /// The last frame was received. The snapshot is installed, unless this vote is higher than the
    /// sender's.
    Installed(WireVote),
}

/// Encodes a forwarded batch with its fence, and the time until its deadline.
pub(crate) fn propose(fence: u64, left_millis: u32, commands: &EncodedBatch) -> Bytes {
    let mut out = BytesMut::with_capacity(8 + 4 + commands.0.len());
    out.put_u64_le(fence);
    out.put_u32_le(left_millis);
    out.put_slice(&commands.0);
    out.freeze()
}

/// Decodes a forwarded batch into the arguments of [`propose`].
pub(crate) fn decode_propose(mut bytes: Bytes) -> Result<(u64, u32, EncodedBatch), DecodeError> {
    let fence = take(&mut bytes, 8)?.get_u64_le();
    let left_millis = take(&mut bytes, 4)?.get_u32_le();
    Ok((fence, left_millis, EncodedBatch(bytes)))
}

/// The response to a forwarded batch. It contains no outcomes, since the proposer applies the entry
/// itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ProposeResponse {
    /// The leader has committed and applied the batch.
    Applied,
    /// Not appended: the receiver is not the leader. Holds the leader's id, if known.
    NotLeader(Option<u64>),
    /// Not appended: the leader cannot write at the moment.
    NotNow,
    /// Not appended: the leader is overloaded.
    TooMany,
    /// Appended, and not committed when the leader changed. The outcome is unknown.
    LeaderChanged {
        /// The term in which it was appended.
        term: u64,
    },
    /// The outcome is unknown: the leader stops, or the deadline has passed.
    Unknown,
    /// Not appended: the batch cannot be decoded, or has a command that may not be forwarded.
    Malformed,
}

/// A membership change, forwarded to the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MemberRequest {
    /// Adds a member that becomes a voter once it has caught up.
    AddVoter {
        /// The new id.
        id: u64,
        /// The addresses on which it will listen.
        peer_urls: Vec<String>,
    },
    /// Adds a learner.
    AddLearner {
        /// The new id.
        id: u64,
        /// The addresses on which it will listen.
        peer_urls: Vec<String>,
    },
    /// Removes a member permanently.
    Remove {
        /// The member's id.
        id: u64,
    },
    /// Promotes a learner to a voter.
    Promote {
        /// The member's id.
        id: u64,
    },
    /// Replaces the peer URLs of a member.
    Update {
        /// The member's id.
        id: u64,
        /// The new addresses.
        peer_urls: Vec<String>,
    },
}
