//! Entry points for the fuzzers in `tests/store/fuzz`.

use bytes::Bytes;
use catena_store::Command;

use crate::{
    proposals::batch,
    types::{EncodedBatch, Membership, SnapshotMeta, StoredMembership, TokioTypeConfig, Vote},
    wire::{
        self, AppendResponse, DecodeError, MemberRequest, ProposeResponse, SnapshotHead,
        SnapshotResponse, TakeoverRequest, TransferRequest, TransferResponse, VoteRequest,
        VoteResponse, WireType,
    },
};

/// All messages between members, and all records in the log.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs, reason = "the names are those of the messages")]
pub enum Message {
    VoteRequest,
    VoteResponse,
    TransferRequest,
    TransferResponse,
    AppendRequest,
    AppendResponse,
    SnapshotHead,
    SnapshotResponse,
    Propose,
    ProposeResponse,
    MemberRequest,
    Entry,
    Batch,
    Vote,
    StoredMembership,
    TakeoverRequest,
}

impl Message {
    /// All kinds of messages.
    pub const ALL: [Self; 16] = [
        Self::VoteRequest,
        Self::VoteResponse,
        Self::TransferRequest,
        Self::TransferResponse,
        Self::AppendRequest,
        Self::AppendResponse,
        Self::SnapshotHead,
        Self::SnapshotResponse,
        Self::Propose,
        Self::ProposeResponse,
        Self::MemberRequest,
        Self::Entry,
        Self::Batch,
        Self::Vote,
        Self::StoredMembership,
        Self::TakeoverRequest,
    ];

    /// Decodes a message as its receiver does, and encodes the result. The error is that of the
    /// receiver.
    pub fn reencode(self, bytes: Bytes) -> Result<Bytes, String> {
        self.read(bytes).map_err(|error| error.to_string())
    }

    fn read(self, bytes: Bytes) -> Result<Bytes, DecodeError> {
        Ok(match self {
            Self::VoteRequest => {
                let message = wire::decode_message::<VoteRequest>(&bytes)?;
                wire::encode_message(&VoteRequest::new(
                    &message.into_openraft::<TokioTypeConfig>()?,
                ))
            }
            Self::VoteResponse => {
                let message = wire::decode_message::<VoteResponse>(&bytes)?;
                wire::encode_message(&VoteResponse::new(
                    &message.into_openraft::<TokioTypeConfig>()?,
                ))
            }
            Self::TransferRequest => {
                let message = wire::decode_message::<TransferRequest>(&bytes)?;
                wire::encode_message(&TransferRequest::new(
                    &message.into_openraft::<TokioTypeConfig>()?,
                ))
            }
            Self::TransferResponse => {
                let message = wire::decode_message::<TransferResponse>(&bytes)?;
                wire::encode_message(&TransferResponse::new(
                    &message.into_openraft::<TokioTypeConfig>()?,
                ))
            }
            Self::AppendRequest => {
                wire::append_request(&wire::decode_append_request::<TokioTypeConfig>(bytes)?)
            }
            Self::AppendResponse => {
                let message = wire::decode_message::<AppendResponse>(&bytes)?;
                wire::encode_message(&AppendResponse::new(
                    &message.into_openraft::<TokioTypeConfig>()?,
                ))
            }
            Self::SnapshotHead => {
                let (vote, meta) = wire::decode_message::<SnapshotHead>(&bytes)?.into_parts()?;
                wire::encode_message(&SnapshotHead::new(&vote, &meta))
            }
            Self::SnapshotResponse => {
                wire::encode_message(&wire::decode_message::<SnapshotResponse>(&bytes)?)
            }
            Self::Propose => {
                let (fence, left_millis, commands) = wire::decode_propose(bytes)?;
                wire::propose(fence, left_millis, &commands)
            }
            Self::TakeoverRequest => {
                wire::encode_message(&wire::decode_message::<TakeoverRequest>(&bytes)?)
            }
            Self::ProposeResponse => {
                wire::encode_message(&wire::decode_message::<ProposeResponse>(&bytes)?)
            }
            Self::MemberRequest => {
                wire::encode_message(&wire::decode_message::<MemberRequest>(&bytes)?)
            }
            Self::Entry => wire::encode_entry(&wire::decode_entry(INDEX, bytes)?),
            Self::Batch => return self.batch(bytes),
            Self::Vote => wire::encode(&wire::decode::<Vote>(&bytes)?),
            Self::StoredMembership => wire::encode(&wire::decode::<StoredMembership>(&bytes)?),
        })
    }

    fn batch(self, bytes: Bytes) -> Result<Bytes, DecodeError> {
        let invalid = |_| DecodeError::Invalid("is not a batch of commands");
        let (batch_id, commands) = batch::decode(&EncodedBatch(bytes)).map_err(invalid)?;
        let commands: Vec<Bytes> = commands.iter().map(Command::encode).collect();
        Ok(batch::encode(batch_id, commands.iter()).0)
    }
}

/// The index of decoded entries, which their bytes do not contain.
const INDEX: u64 = 7;

/// At least one valid message of each kind.
pub fn examples() -> Vec<(Message, Bytes)> {
    use std::collections::{BTreeMap, BTreeSet};

    use openraft::raft::{
        AppendEntriesRequest, StreamAppendError, TransferLeaderError, TransferLeaderRequest,
        VoteRequest as RaftVoteRequest, VoteResponse as RaftVoteResponse,
    };

    use crate::types::{Entry, Payload, Peer};

    let vote = Vote::new_committed(7, 1);
    let id = |index| wire::log_id(6, index);
    let peer = |n: u64| Peer {
        name: format!("m{n}"),
        peer_urls: vec![format!("http://127.0.0.1:{n}")],
    };
    let peers: BTreeMap<u64, Peer> = (1..=4).map(|id| (id, peer(id))).collect();
    let joint = vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])];
    let membership = Membership::new(joint, peers).expect("every voter is a peer");
    let commands = ["3.6.0", "3.7.0"].map(|version| {
        Command::new(catena_store::Request::ClusterVersion(version.to_owned())).encode()
    });
    let batch_id = batch::BatchId {
        proposer_id: 3,
        seq: 4,
    };
    let commands = batch::encode(batch_id, commands.iter());
    let entry = |index: u64, change: bool| Entry {
        log_id: id(index),
        payload: Payload {
            commands: commands.clone(),
            membership: change.then(|| std::sync::Arc::new(membership.clone())),
        },
    };
    let append = AppendEntriesRequest::<TokioTypeConfig> {
        vote,
        prev_log_id: Some(id(4)),
        entries: vec![entry(5, false), entry(6, true)],
        leader_commit: Some(id(4)),
    };
    let stored = StoredMembership::new(Some(id(3)), membership.clone());
    let meta = SnapshotMeta {
        last_log_id: Some(id(9)),
        last_membership: stored.clone(),
    };
    let votes = RaftVoteResponse::<TokioTypeConfig>::new(vote, Some(id(2)), true);
    let transfer = TransferLeaderRequest::<TokioTypeConfig>::new(vote, 2, Some(id(5)));
    let changed = TransferLeaderError::VoteChanged {
        expected: vote,
        actual: vote,
    };
    let urls = vec!["http://127.0.0.1:5".to_owned()];
    let plain = |request: &MemberRequest| wire::encode_message(request);
    vec![
        (
            Message::VoteRequest,
            wire::encode_message(&VoteRequest::new(&RaftVoteRequest::<TokioTypeConfig>::new(
                vote,
                Some(id(2)),
            ))),
        ),
        (
            Message::VoteResponse,
            wire::encode_message(&VoteResponse::new(&votes)),
        ),
        (
            Message::TransferRequest,
            wire::encode_message(&TransferRequest::new(&transfer)),
        ),
        (
            Message::TransferResponse,
            wire::encode_message(&TransferResponse::new::<TokioTypeConfig>(&Ok(()))),
        ),
        (
            Message::TransferResponse,
            wire::encode_message(&TransferResponse::new::<TokioTypeConfig>(&Err(changed))),
        ),
        (Message::AppendRequest, wire::append_request(&append)),
        (
            Message::AppendResponse,
            wire::encode_message(&AppendResponse::new::<TokioTypeConfig>(&Ok(Some(id(6))))),
        ),
        (
            Message::AppendResponse,
            wire::encode_message(&AppendResponse::new::<TokioTypeConfig>(&Err(
                StreamAppendError::HigherVote(vote),
            ))),
        ),
        (
            Message::SnapshotHead,
            wire::encode_message(&SnapshotHead::new(&vote, &meta)),
        ),
        (
            Message::SnapshotResponse,
            wire::encode_message(&SnapshotResponse::Installed(vote.to_wire())),
        ),
        (Message::Propose, wire::propose(7, 500, &commands)),
        (
            Message::ProposeResponse,
            wire::encode_message(&ProposeResponse::LeaderChanged { term: 7 }),
        ),
        (
            Message::MemberRequest,
            plain(&MemberRequest::AddVoter {
                id: 5,
                peer_urls: urls.clone(),
            }),
        ),
        (
            Message::MemberRequest,
            plain(&MemberRequest::Update {
                id: 5,
                peer_urls: urls,
            }),
        ),
        (
            Message::MemberRequest,
            plain(&MemberRequest::Promote { id: 5 }),
        ),
        (Message::Entry, wire::encode_entry(&entry(INDEX, true))),
        (Message::Batch, commands.0.clone()),
        (Message::Vote, wire::encode(&vote)),
        (Message::StoredMembership, wire::encode(&stored)),
        (
            Message::TakeoverRequest,
            wire::encode_message(&TakeoverRequest {
                term: 7,
                last_entry: Some((7, 6)),
                is_port_closed: true,
            }),
        ),
    ]
}
