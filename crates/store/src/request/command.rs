//! Commands, as the log carries them, and their outcomes.

use std::sync::Arc;

use bytes::Bytes;
use catena_api::{EventType, etcd::etcdserverpb as pb};
use prost::Message;
use serde::{Deserialize, Serialize};

use crate::{AuthChange, Identity, codec, error::Error, watch::EventBatch};

/// Position of an entry in the log.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Position {
    /// Term of the leader that wrote the entry.
    pub term: u64,
    /// Index of the entry. The first entry of a log has index 0, while clients see indexes that
    /// count from 1, as in etcd.
    pub index: u64,
}

/// A command: a change of the replicated state.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    /// The sender. The command is refused unless the sender may make the change when it is applied.
    pub identity: Identity,
    /// The change to make.
    pub request: Request,
}

/// The kinds of changes.
#[derive(Clone, Debug, PartialEq)]
pub enum Request {
    /// Writes a key.
    Put(pb::PutRequest),
    /// Deletes a range of keys.
    DeleteRange(pb::DeleteRangeRequest),
    /// A transaction: evaluates compares, then executes one of two lists of operations.
    Txn(pb::TxnRequest),
    /// Compacts the history up to a revision.
    Compact(pb::CompactionRequest),
    /// Grants a lease. The proposer has chosen the id and raised the time to live to the minimum.
    LeaseGrant(pb::LeaseGrantRequest),
    /// Revokes a lease and deletes its keys.
    LeaseRevoke(pb::LeaseRevokeRequest),
    /// Stores the remaining time of leases.
    LeaseCheckpoint(Vec<LeaseCheckpoint>),
    /// Activates, deactivates or lists alarms.
    Alarm(pb::AlarmRequest),
    /// Changes the recorded members. If Raft's membership changes too, both changes are in the same
    /// log entry.
    Member(MemberChange),
    /// Sets the cluster version, such as `3.7.0`.
    ClusterVersion(String),
    /// Changes users, roles or tokens. Release e09f6dc cannot decode it.
    Auth(AuthChange),
}

/// The remaining time of a lease. 0 seconds clears an earlier checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseCheckpoint {
    /// The lease.
    pub id: i64,
    /// Remaining seconds.
    pub remaining_ttl_secs: i64,
}

/// A member as the state machine records it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The id. It is not used again after the member was removed.
    pub id: u64,
    /// The name. Empty until the member has started and published it.
    pub name: String,
    /// URLs for the other members.
    pub peer_urls: Vec<String>,
    /// URLs for clients. Empty until the member has published them.
    pub client_urls: Vec<String>,
    /// Whether the member is a learner.
    pub is_learner: bool,
}

/// A change of the recorded members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Sets the cluster id and the first members.
    Bootstrap {
        /// The cluster id. It never changes.
        cluster_id: u64,
        /// The first members.
        members: Vec<Member>,
    },
    /// Adds a member.
    Add(Member),
    /// Removes a member. Its id cannot be used again.
    Remove {
        /// The member.
        id: u64,
    },
    /// Replaces the peer URLs.
    Update {
        /// The member.
        id: u64,
        /// The new URLs.
        peer_urls: Vec<String>,
    },
    /// Makes a learner a voter.
    Promote {
        /// The member.
        id: u64,
    },
    /// Publishes the name and the client URLs of a member that has started.
    Publish {
        /// The member.
        id: u64,
        /// The name.
        name: String,
        /// The client URLs.
        client_urls: Vec<String>,
    },
}

/// The response to a command. Headers are absent: the server adds them.
#[derive(Clone, Debug, PartialEq)]
pub enum Response {
    /// Response to [`Request::Put`].
    Put(pb::PutResponse),
    /// Response to [`Request::DeleteRange`].
    DeleteRange(pb::DeleteRangeResponse),
    /// Response to [`Request::Txn`]. The responses of its operations have the headers that etcd
    /// sets.
    Txn(pb::TxnResponse),
    /// Response to [`Request::Compact`].
    Compact(pb::CompactionResponse),
    /// Response to [`Request::LeaseGrant`].
    LeaseGrant(pb::LeaseGrantResponse),
    /// Response to [`Request::LeaseRevoke`].
    LeaseRevoke(pb::LeaseRevokeResponse),
    /// Response to [`Request::Alarm`].
    Alarm(pb::AlarmResponse),
    /// Response to all other requests.
    Done,
}

/// The outcome of one applied command.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The response, or an error that is the same on every member.
    pub result: Result<Response, Error>,
    /// Revision of the store after the command.
    pub revision: i64,
    /// Position of the command's entry in the log.
    pub position: Position,
    /// `None` if no key has changed.
    pub(crate) events: Option<Arc<EventBatch>>,
}

impl Outcome {
    /// The keys that the command has changed, each with its new lease or 0.
    pub fn changed_keys(&self) -> impl Iterator<Item = (EventType, &[u8], i64)> {
        let events = self.events.iter().flat_map(|batch| batch.events());
        events.map(|event| (event.kind(), event.key(), event.lease()))
    }
}

/// The encoding in the log and between members: bincode, with protobuf messages as byte strings.
#[derive(Serialize, Deserialize)]
struct EncodedCommand {
    identity: Identity,
    request: EncodedRequest,
}

#[derive(Serialize, Deserialize)]
enum EncodedRequest {
    Put(Bytes),
    DeleteRange(Bytes),
    Txn(Bytes),
    Compact(Bytes),
    LeaseGrant(Bytes),
    LeaseRevoke(Bytes),
    LeaseCheckpoint(Vec<LeaseCheckpoint>),
    Alarm(Bytes),
    Member(MemberChange),
    ClusterVersion(String),
    Auth(AuthChange),
}

/// Bytes of an encoded command beside its message, without a user: format version, variant and
/// length.
const ENCODING_OVERHEAD_BYTES: usize = 16;

/// Bytes of an encoded user beside its name: the length of the name and the auth revision.
const USER_OVERHEAD_BYTES: usize = 12;

impl Command {
    /// A command of an anonymous sender.
    pub fn new(request: Request) -> Self {
        Self {
            identity: Identity::Anonymous,
            request,
        }
    }

    /// Whether applying the command may take long. A command on a range of keys or on all keys of a
    /// lease may touch the whole store.
    pub fn may_take_long(&self) -> bool {
        match &self.request {
            Request::DeleteRange(delete) => !delete.range_end.is_empty(),
            Request::Txn(txn) => touches_interval(txn),
            Request::LeaseRevoke(_) => true,
            Request::Put(_)
            | Request::Compact(_)
            | Request::LeaseGrant(_)
            | Request::LeaseCheckpoint(_)
            | Request::Alarm(_)
            | Request::Member(_)
            | Request::Auth(_)
            | Request::ClusterVersion(_) => false,
        }
    }

    /// Encodes the command for the log.
    pub fn encode(&self) -> Bytes {
        let bytes = |message: Vec<u8>| Bytes::from(message);
        let request = match &self.request {
            Request::Put(m) => EncodedRequest::Put(bytes(m.encode_to_vec())),
            Request::DeleteRange(m) => EncodedRequest::DeleteRange(bytes(m.encode_to_vec())),
            Request::Txn(m) => EncodedRequest::Txn(bytes(m.encode_to_vec())),
            Request::Compact(m) => EncodedRequest::Compact(bytes(m.encode_to_vec())),
            Request::LeaseGrant(m) => EncodedRequest::LeaseGrant(bytes(m.encode_to_vec())),
            Request::LeaseRevoke(m) => EncodedRequest::LeaseRevoke(bytes(m.encode_to_vec())),
            Request::LeaseCheckpoint(list) => EncodedRequest::LeaseCheckpoint(list.clone()),
            Request::Alarm(m) => EncodedRequest::Alarm(bytes(m.encode_to_vec())),
            Request::Member(change) => EncodedRequest::Member(change.clone()),
            Request::ClusterVersion(version) => EncodedRequest::ClusterVersion(version.clone()),
            Request::Auth(change) => EncodedRequest::Auth(change.clone()),
        };

        let message_bytes = match &request {
            EncodedRequest::Put(m) | EncodedRequest::DeleteRange(m) | EncodedRequest::Txn(m) => {
                m.len()
            }
            _ => 0,
        };

        let encoded = EncodedCommand {
            identity: self.identity.clone(),
            request,
        };
        let user_bytes = self
            .identity
            .user()
            .map_or(0, |user| user.len() + USER_OVERHEAD_BYTES);
        codec::encode_with_capacity(
            &encoded,
            message_bytes + user_bytes + ENCODING_OVERHEAD_BYTES,
        )
    }

    /// Decodes a command from the log.
    pub fn decode(encoded: &Bytes) -> Result<Self, codec::DecodeError> {
        let EncodedCommand { identity, request } = codec::decode(encoded)?;
        let request = match request {
            EncodedRequest::Put(m) => Request::Put(pb::PutRequest::decode(m)?),
            EncodedRequest::DeleteRange(m) => {
                Request::DeleteRange(pb::DeleteRangeRequest::decode(m)?)
            }
            EncodedRequest::Txn(m) => Request::Txn(pb::TxnRequest::decode(m)?),
            EncodedRequest::Compact(m) => Request::Compact(pb::CompactionRequest::decode(m)?),
            EncodedRequest::LeaseGrant(m) => Request::LeaseGrant(pb::LeaseGrantRequest::decode(m)?),
            EncodedRequest::LeaseRevoke(m) => {
                Request::LeaseRevoke(pb::LeaseRevokeRequest::decode(m)?)
            }
            EncodedRequest::LeaseCheckpoint(list) => Request::LeaseCheckpoint(list),
            EncodedRequest::Alarm(m) => Request::Alarm(pb::AlarmRequest::decode(m)?),
            EncodedRequest::Member(change) => Request::Member(change),
            EncodedRequest::ClusterVersion(version) => Request::ClusterVersion(version),
            EncodedRequest::Auth(change) => Request::Auth(change),
        };
        Ok(Self { identity, request })
    }
}

fn touches_interval(txn: &pb::TxnRequest) -> bool {
    use pb::request_op::Request as Op;
    let compares_interval = |compare: &pb::Compare| !compare.range_end.is_empty();
    let op_touches_interval = |op: &pb::RequestOp| match &op.request {
        Some(Op::RequestRange(range)) => !range.range_end.is_empty(),
        Some(Op::RequestDeleteRange(delete)) => !delete.range_end.is_empty(),
        Some(Op::RequestTxn(inner)) => touches_interval(inner),
        Some(Op::RequestPut(_)) | None => false,
    };
    txn.compare.iter().any(compares_interval)
        || txn
            .success
            .iter()
            .chain(&txn.failure)
            .any(op_touches_interval)
}

#[cfg(test)]
mod tests {
    use pb::request_op::Request as Op;

    use super::*;

    fn txn(success: Vec<Op>, compares: Vec<pb::Compare>) -> pb::TxnRequest {
        let op = |request| pb::RequestOp {
            request: Some(request),
        };
        pb::TxnRequest {
            compare: compares,
            success: success.into_iter().map(op).collect(),
            ..Default::default()
        }
    }

    /// Every later version has to read these commands in logs, and exchanges them with members of
    /// release e09f6dc. The messages inside are those of etcd, and are empty here.
    #[test]
    fn commands_have_the_bytes_of_version_0_1_0() {
        let member = Member {
            id: 5,
            name: "e".to_owned(),
            peer_urls: vec!["http://e:1".to_owned()],
            ..Member::default()
        };

        let checkpoint = LeaseCheckpoint {
            id: 7,
            remaining_ttl_secs: 30,
        };
        let bootstrap = MemberChange::Bootstrap {
            cluster_id: 9,
            members: vec![member.clone()],
        };

        let update = MemberChange::Update {
            id: 6,
            peer_urls: vec!["u".to_owned()],
        };
        let publish = MemberChange::Publish {
            id: 6,
            name: "f".to_owned(),
            client_urls: vec!["u".to_owned()],
        };

        let commands: [(Request, &'static [u8]); 15] = [
            (Request::Put(Default::default()), b"\x01\0\0\0"),
            (Request::DeleteRange(Default::default()), b"\x01\0\x01\0"),
            (Request::Txn(Default::default()), b"\x01\0\x02\0"),
            (Request::Compact(Default::default()), b"\x01\0\x03\0"),
            (Request::LeaseGrant(Default::default()), b"\x01\0\x04\0"),
            (Request::LeaseRevoke(Default::default()), b"\x01\0\x05\0"),
            (
                Request::LeaseCheckpoint(vec![checkpoint]),
                b"\x01\0\x06\x01\x0e\x3c",
            ),
            (Request::Alarm(Default::default()), b"\x01\0\x07\0"),
            (
                Request::Member(bootstrap),
                b"\x01\0\x08\0\x09\x01\x05\x01e\x01\x0ahttp://e:1\0\0",
            ),
            (
                Request::Member(MemberChange::Add(member)),
                b"\x01\0\x08\x01\x05\x01e\x01\x0ahttp://e:1\0\0",
            ),
            (
                Request::Member(MemberChange::Remove { id: 6 }),
                b"\x01\0\x08\x02\x06",
            ),
            (Request::Member(update), b"\x01\0\x08\x03\x06\x01\x01u"),
            (
                Request::Member(MemberChange::Promote { id: 6 }),
                b"\x01\0\x08\x04\x06",
            ),
            (
                Request::Member(publish),
                b"\x01\0\x08\x05\x06\x01f\x01\x01u",
            ),
            (
                Request::ClusterVersion("3.7.0".to_owned()),
                b"\x01\0\x09\x053.7.0",
            ),
        ];

        for (request, bytes) in commands {
            let command = Command::new(request);
            assert_eq!(command.encode(), bytes, "{command:?}");
            let decoded = Command::decode(&Bytes::from_static(bytes)).unwrap();
            assert_eq!(decoded, command);
        }
    }

    /// Every later version has to read these in logs.
    #[test]
    fn identities_and_changes_of_users_have_fixed_bytes() {
        use AuthChange::*;

        let login = || crate::AuthInfo {
            user: "u".into(),
            auth_revision: 7,
        };
        let identities: [(Identity, &[u8]); 4] = [
            (Identity::Signed(login()), b"\x01\x01u\x07"),
            (Identity::Session(login()), b"\x02\x01u\x07"),
            (Identity::Certificate("u".into()), b"\x03\x01u"),
            (Identity::Member, b"\x04"),
        ];

        for (identity, bytes) in identities {
            let command = Command {
                identity,
                request: Request::Put(Default::default()),
            };
            assert_eq!(command.encode(), [b"\x01", bytes, b"\0\0"].concat());
            assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        }

        let (user, role) = (|| "u".to_owned(), || "r".to_owned());
        let (key, end, hash) = (|| "a".into(), || "b".into(), || "h".into());
        let id = crate::TokenId {
            expires_at: 9,
            digest: [8; 32],
        };

        let token = [&b"\x02\x09"[..], &[8; 32], b"\x01u\x07\x06"].concat();
        let changes: [(AuthChange, &[u8]); 12] = [
            (Enable, b"\0"),
            (Disable, b"\x01"),
            (
                IssueToken {
                    id,
                    login: login(),
                    now: 6,
                },
                &token,
            ),
            (
                AddUser {
                    user: user(),
                    password_hash: Some(hash()),
                },
                b"\x03\x01u\x01\x01h",
            ),
            (DeleteUser { user: user() }, b"\x04\x01u"),
            (
                ChangePassword {
                    user: user(),
                    password_hash: hash(),
                },
                b"\x05\x01u\x01h",
            ),
            (
                GrantRole {
                    user: user(),
                    role: role(),
                },
                b"\x06\x01u\x01r",
            ),
            (
                RevokeRole {
                    user: user(),
                    role: role(),
                },
                b"\x07\x01u\x01r",
            ),
            (AddRole { role: role() }, b"\x08\x01r"),
            (DeleteRole { role: role() }, b"\x09\x01r"),
            (
                GrantPermission {
                    role: role(),
                    perm_type: 1,
                    key: key(),
                    range_end: end(),
                },
                b"\x0a\x01r\x02\x01a\x01b",
            ),
            (
                RevokePermission {
                    role: role(),
                    key: key(),
                    range_end: end(),
                },
                b"\x0b\x01r\x01a\x01b",
            ),
        ];

        for (change, bytes) in changes {
            let command = Command::new(Request::Auth(change));
            assert_eq!(
                command.encode(),
                [b"\x01\0\x0a", bytes].concat(),
                "{command:?}"
            );
            assert_eq!(Command::decode(&command.encode()).unwrap(), command);
        }
    }

    #[test]
    fn commands_on_intervals_may_take_long() {
        let end = Bytes::from_static(b"z");
        let takes_long = |request| Command::new(request).may_take_long();
        let range = |range_end: &Bytes| {
            Op::RequestRange(pb::RangeRequest {
                range_end: range_end.clone(),
                ..Default::default()
            })
        };
        let one = txn(vec![range(&Bytes::new())], Vec::new());
        assert!(!takes_long(Request::Put(pb::PutRequest::default())));
        assert!(!takes_long(Request::DeleteRange(Default::default())));
        assert!(!takes_long(Request::Txn(one.clone())));
        assert!(!takes_long(Request::Txn(txn(
            vec![Op::RequestTxn(one)],
            Vec::new()
        ))));

        let many = txn(vec![range(&end)], Vec::new());
        let compare = pb::Compare {
            range_end: end.clone(),
            ..Default::default()
        };
        let delete = pb::DeleteRangeRequest {
            range_end: end,
            ..Default::default()
        };
        assert!(takes_long(Request::Txn(txn(
            vec![Op::RequestTxn(many.clone())],
            Vec::new()
        ))));
        assert!(takes_long(Request::Txn(many)));
        assert!(takes_long(Request::Txn(txn(Vec::new(), vec![compare]))));
        assert!(takes_long(Request::DeleteRange(delete)));
        assert!(takes_long(Request::LeaseRevoke(Default::default())));
    }
}
