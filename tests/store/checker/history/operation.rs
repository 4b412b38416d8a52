//! Operations and their outcomes.

use catena_api::etcd::etcdserverpb::ResponseHeader;
use serde::{Deserialize, Serialize};

use super::{Args, Reply, line::Line};

/// An operation of a client.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(into = "Line", try_from = "Line")]
pub struct Operation {
    /// Unique, and ascending in the order of calls.
    pub id: u64,
    /// The client. It has at most one open operation, and its number is not used again after an
    /// unknown outcome.
    pub client: u64,
    /// The address of the member that was called.
    pub endpoint: String,
    /// Time before the first byte was sent.
    pub call_ns: u64,
    /// Time after the whole response was read; `None` exactly if the outcome is unknown.
    pub return_ns: Option<u64>,
    /// What was asked.
    pub args: Args,
    /// The outcome.
    pub outcome: Outcome,
    /// The unique text that the operation writes. Every operation that can write has one, except
    /// deletes and revocations.
    pub token: Option<String>,
}

/// The outcome of an operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// It was executed; this is the whole response.
    Ok(Response),
    /// It was not executed and will not be: the server's error proves it.
    Fail(Failure),
    /// It may have been executed, or may be executed later.
    Unknown(Option<Failure>),
}

/// A complete response.
#[derive(Clone, Debug, PartialEq)]
pub struct Response {
    /// The result.
    pub reply: Reply,
    /// The fields of its header.
    pub header: Header,
}

/// Fields of a response header; all absent if the response has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// `header.revision`.
    pub revision: Option<i64>,
    /// `header.raft_term`.
    pub term: Option<u64>,
    /// `header.member_id`: the member that responded.
    pub member: Option<u64>,
}

/// The error of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    /// Name of the gRPC code.
    pub code: String,
    /// Exact text.
    pub text: String,
}

impl From<Option<ResponseHeader>> for Header {
    fn from(header: Option<ResponseHeader>) -> Self {
        header.map_or(Header::default(), |header| Header {
            revision: Some(header.revision),
            term: Some(header.raft_term),
            member: Some(header.member_id),
        })
    }
}

impl Operation {
    /// The response, if the operation was executed.
    pub fn response(&self) -> Option<&Response> {
        match &self.outcome {
            Outcome::Ok(answer) => Some(answer),
            Outcome::Fail(_) | Outcome::Unknown(_) => None,
        }
    }

    /// The error, if the operation was certainly not executed.
    pub fn failure(&self) -> Option<&Failure> {
        match &self.outcome {
            Outcome::Fail(failure) => Some(failure),
            Outcome::Ok(_) | Outcome::Unknown(_) => None,
        }
    }

    /// The revision of the response header, for operations whose header has the revision in which
    /// they took effect.
    pub(crate) fn effect_revision(&self) -> Option<i64> {
        let revision = self.response()?.header.revision;
        match self.args {
            Args::Get(_)
            | Args::Put(_)
            | Args::Delete(_)
            | Args::Txn(_)
            | Args::Compact(_)
            | Args::LeaseGrant(_)
            | Args::LeaseRevoke(_) => revision,
            Args::LeaseKeepalive(_)
            | Args::LeaseTtl(_)
            | Args::Leases {}
            | Args::Hashkv(_)
            | Args::Other(_) => None,
        }
    }

    /// Whether the outcome is unknown.
    pub fn is_unknown(&self) -> bool {
        matches!(self.outcome, Outcome::Unknown(_))
    }
}
