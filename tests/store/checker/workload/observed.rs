//! What a workload has learned from the responses of its operations.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::history::{Args, LeaseId, Operation, Outcome, Pair, Reply};

/// Number of ended leases that are kept, to send requests about leases that do not exist.
const ENDED_MAX: usize = 16;

/// What a workload has learned from the responses of its operations.
#[derive(Debug, Default)]
pub(super) struct Observed {
    /// The highest revision in a response.
    pub(super) revision: i64,
    /// The highest revision that a compaction was requested for, unless it failed.
    pub(super) compacted: i64,
    /// Leases that should exist.
    pub(super) leases: Vec<i64>,
    /// Leases that have ended.
    pub(super) ended: Vec<i64>,
    /// The last known pair of each key.
    pub(super) pairs: BTreeMap<Bytes, Pair>,
}

impl Observed {
    pub(super) fn observe(&mut self, ended: &Operation) {
        match (&ended.args, &ended.outcome) {
            (Args::Compact(compact), Outcome::Ok(_) | Outcome::Unknown(_)) => {
                self.compacted = self.compacted.max(compact.revision);
            }
            (Args::LeaseRevoke(LeaseId { id }), _) => self.end(*id),
            _ => {}
        }

        let Outcome::Ok(answer) = &ended.outcome else {
            return;
        };

        self.revision = self.revision.max(answer.header.revision.unwrap_or(0));
        match (&ended.args, &answer.reply) {
            (_, Reply::LeaseGrant(reply)) => self.leases.push(reply.id),
            (Args::LeaseKeepalive(LeaseId { id }), Reply::LeaseKeepalive { ttl: ..=0 }) => {
                self.end(*id);
            }
            (Args::Get(_), reply) => self.read(reply),
            (Args::Txn(_), Reply::Txn(reply)) => {
                reply.responses.iter().for_each(|reply| self.read(reply));
            }
            _ => {}
        }
    }

    fn read(&mut self, reply: &Reply) {
        if let Reply::Get(reply) = reply {
            for pair in &reply.kvs {
                self.pairs.insert(pair.key.clone(), pair.clone());
            }
        }
    }

    fn end(&mut self, lease: i64) {
        self.leases.retain(|id| *id != lease);
        self.ended.push(lease);
        if self.ended.len() > ENDED_MAX {
            self.ended.remove(0);
        }
    }
}
