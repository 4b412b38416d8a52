//! The history of a run: what clients, watchers, faults and members did, in the form in which it is
//! checked and stored.
//!
//! A [`History`] is a list of [`Record`]s: the configuration, each operation with its times and
//! outcome, each message of a watch, each fault, and the final state of every member. All clients
//! of a run share one [`Recorder`], which builds the history; [`crate::validate`] checks it. A
//! history is stored as JSON Lines, one record per line.
//!
//! [`History::defects`] checks three rules:
//!
//! - **One clock.** Every `*_ns` is in nanoseconds since the start of the run, in virtual or real
//!   time. A call is stamped before its first byte is sent, a return after the whole response is
//!   read.
//! - **Unknown outcomes are explicit.** [`outcome_of`] returns `fail` only if the server's error
//!   proves that nothing was executed. After an operation with an unknown outcome the client
//!   continues under a new number, because the old operation may still take effect.
//! - **Each write has a token.** The value of a put begins with a text that no other operation
//!   writes, up to an optional `#`. A transaction writes its token in each of its puts. The effect
//!   of a delete alone cannot be attributed, so a workload has few of them.
//!
//! A *witness* is a watch of all keys, without filters, with `prev_kv`. A run opens one on each
//! member from revision 1 before any client starts, and resumes it after the last revision
//! received. Together the witnesses receive every revision.

mod args;
mod classify;
mod convert;
mod defects;
mod json;
mod line;
mod operation;
mod recorder;
mod reply;
mod value;
mod watch;

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, path::Path};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use args::{
    Args, Branch, Compact, Compare, CompareResult, Delete, Get, HashKv, LeaseGrant, LeaseId,
    LeaseTtl, Operand, Other, Put, SortOrder, SortTarget, Txn,
};
pub use classify::{not_sent, outcome_of};
pub use operation::{Failure, Header, Operation, Outcome, Response};
pub use recorder::Recorder;
pub use reply::{
    DeleteReply, GetReply, HashKvReply, LeaseGrantReply, LeaseTtlReply, Pair, PutReply, Reply,
    TxnReply,
};
pub use value::Value;
pub use watch::{Change, ChangeKind, Filter, Scope, Watch, WatchArgs, WatchEvent};

/// The records of one run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    /// The records, in the order in which they were made.
    pub records: Vec<Record>,
}

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t", rename_all = "lowercase")]
#[allow(
    clippy::large_enum_variant,
    reason = "most records are of the largest kind"
)]
pub enum Record {
    /// The first record: the configuration of the run.
    Meta(Meta),
    /// An operation of a client.
    Op(Operation),
    /// What happened on a watch.
    Watch(Watch),
    /// Start or end of a fault.
    Fault(Fault),
    /// Start, readiness or exit of a member's process.
    Proc(ProcessRecord),
    /// The final state of a member.
    Final(FinalState),
    /// The last record. Without it the file is truncated.
    End(End),
}

/// The configuration of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Meta {
    /// Version of the format, 1.
    pub v: u64,
    /// Name of the run.
    pub run: String,
    /// The seed that repeats it.
    pub seed: String,
    /// Programs and their versions.
    pub versions: BTreeMap<String, String>,
    /// The members at the start.
    pub members: Vec<MemberInfo>,
    /// Heartbeat interval.
    pub heartbeat_ms: u64,
    /// Election timeout.
    pub election_ms: u64,
    /// Further settings; [`crate::validate`] documents those that it reads.
    pub settings: BTreeMap<String, Json>,
}

/// A member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberInfo {
    /// Its name, as in [`ProcessRecord::name`].
    pub name: String,
    /// Its id, as in [`Header::member`].
    #[serde(with = "json::id")]
    pub id: u64,
    /// Its client address, as in [`Operation::endpoint`].
    pub endpoint: String,
}

/// The start or the end of a fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Fault {
    /// Time.
    pub ns: u64,
    /// Name of the fault.
    pub name: String,
    /// Start or end.
    pub phase: Phase,
    /// The affected members.
    #[serde(default)]
    pub targets: Vec<String>,
    /// Its parameters.
    #[serde(default)]
    pub args: BTreeMap<String, Json>,
    /// Evidence that the fault took effect; required at the end.
    #[serde(default)]
    pub proof: Option<Proof>,
}

/// Phase of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Phase {
    /// The fault starts.
    Start,
    /// The fault ends.
    End,
}

/// Evidence that a fault took effect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Proof {
    /// What was measured.
    pub kind: String,
    /// The measured value.
    pub value: Json,
}

/// An event of a member's process.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ProcessRecord {
    /// Time.
    pub ns: u64,
    /// The member's name.
    pub name: String,
    /// The member's id, if known: needed for members that [`Meta::members`] does not list.
    #[serde(default, with = "json::maybe_id")]
    pub member: Option<u64>,
    /// The event.
    pub event: ProcessEvent,
    /// The process id, 0 in a simulation.
    #[serde(default)]
    pub pid: u64,
    /// Identifies the process among those of this member. It is not the incarnation of the member's
    /// data directory.
    #[serde(default)]
    pub incarnation: u64,
    /// Exit status, for [`ProcessEvent::Exit`].
    #[serde(default)]
    pub exit: Option<i64>,
}

/// An event of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProcessEvent {
    /// It was started.
    Start,
    /// It answers requests.
    Ready,
    /// It ended.
    Exit,
}

/// The state of a member after all faults have ended and no client writes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct FinalState {
    /// The member's address.
    pub endpoint: String,
    /// The id of the member.
    #[serde(with = "json::id")]
    pub member: u64,
    /// Its revision.
    pub revision: i64,
    /// Its compacted revision, or -1.
    pub compact_revision: i64,
    /// HashKV at `hash_revision`.
    pub hash: u32,
    /// The revision that was hashed.
    pub hash_revision: i64,
    /// All pairs.
    pub kvs: Vec<Pair>,
}

/// The last record.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct End {
    /// Time.
    pub ns: u64,
    /// Lines of the file, including this one.
    pub lines: u64,
    /// Number of operations.
    pub ops: u64,
    /// Number of operations with an unknown outcome.
    pub unknown: u64,
}

impl History {
    /// The operations.
    pub fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.records.iter().filter_map(|record| match record {
            Record::Op(operation) => Some(operation),
            _ => None,
        })
    }

    /// The events on watches.
    pub fn watches(&self) -> impl Iterator<Item = &Watch> {
        self.records.iter().filter_map(|record| match record {
            Record::Watch(watch) => Some(watch),
            _ => None,
        })
    }

    /// The faults.
    pub fn faults(&self) -> impl Iterator<Item = &Fault> {
        self.records.iter().filter_map(|record| match record {
            Record::Fault(fault) => Some(fault),
            _ => None,
        })
    }

    /// The events of processes.
    pub fn processes(&self) -> impl Iterator<Item = &ProcessRecord> {
        self.records.iter().filter_map(|record| match record {
            Record::Proc(process) => Some(process),
            _ => None,
        })
    }

    /// The final states of the members.
    pub fn final_states(&self) -> impl Iterator<Item = &FinalState> {
        self.records.iter().filter_map(|record| match record {
            Record::Final(last) => Some(last),
            _ => None,
        })
    }

    /// The configuration of the run.
    pub fn meta(&self) -> Option<&Meta> {
        self.records.iter().find_map(|record| match record {
            Record::Meta(meta) => Some(meta),
            _ => None,
        })
    }

    /// Writes the history as JSON Lines.
    pub fn write_to(&self, path: &Path) -> Result<()> {
        json::write(&self.records, path).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Reads a file that [`History::write_to`] wrote. An invalid line is an error; a truncated file
    /// is not, and is reported by [`History::defects`].
    pub fn read_from(path: &Path) -> Result<Self> {
        let records =
            json::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        Ok(Self { records })
    }
}
