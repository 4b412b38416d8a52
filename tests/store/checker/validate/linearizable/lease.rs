//! Models each lease by itself: it is granted once, exists for a while, and never comes back.

use std::collections::BTreeMap;

use catena_api::errors;

use super::search::{Call, Model};
use crate::history::{Args, History, Operation, Reply};

/// The state of a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum State {
    /// Not granted yet.
    NotGranted,
    /// Exists.
    Active,
    /// Ended, for good.
    Ended,
}

/// What a response says about a lease.
#[derive(Clone, Copy, Debug)]
pub(super) enum Op {
    /// The lease was granted.
    Granted,
    /// The lease existed.
    Found,
    /// The lease existed and was revoked.
    Revoked,
    /// The lease did not exist.
    NotFound,
}

/// The model of a lease.
pub(super) struct Lease {
    /// Whether a grant with an unknown outcome may have created it.
    maybe_granted: bool,
}

impl Model for Lease {
    type State = State;
    type Op = Op;

    fn step(&self, state: &State, op: &Op) -> Option<State> {
        let begun = match state {
            State::NotGranted if self.maybe_granted => State::Active,
            state => *state,
        };
        match (begun, op) {
            (State::NotGranted, Op::Granted) => Some(State::Active),
            (State::Active, Op::Found) => Some(State::Active),
            (State::Active, Op::Revoked) => Some(State::Ended),
            // The lease may have expired. [`by_revision`](super::super::by_revision) checks that it
            // did not expire too early.
            (State::Active | State::Ended, Op::NotFound) => Some(match state {
                State::NotGranted => State::NotGranted,
                State::Active | State::Ended => State::Ended,
            }),
            (State::NotGranted, Op::NotFound) => Some(State::NotGranted),
            (State::Active | State::Ended, Op::Granted)
            | (State::NotGranted | State::Ended, Op::Found | Op::Revoked) => None,
        }
    }

    fn is_neutral(&self, state: &State, op: &Op) -> bool {
        matches!((state, op), (State::Active, Op::Found))
    }
}

/// Returns the calls on each lease.
pub(super) fn calls(history: &History) -> BTreeMap<i64, (Lease, Vec<Call<Op>>)> {
    let mut leases: BTreeMap<i64, (Lease, Vec<Call<Op>>)> = BTreeMap::new();
    for operation in history.operations() {
        if let (Args::LeaseGrant(grant), true) = (&operation.args, operation.is_unknown()) {
            entry(&mut leases, grant.id).0.maybe_granted = true;
        }

        let Some(end) = operation.return_ns else {
            continue;
        };

        for (id, op) in lease_ops(operation) {
            entry(&mut leases, id).1.push(Call {
                id: operation.id,
                call_ns: operation.call_ns,
                return_ns: end,
                op,
            });
        }
    }
    leases
}

fn entry(
    leases: &mut BTreeMap<i64, (Lease, Vec<Call<Op>>)>,
    id: i64,
) -> &mut (Lease, Vec<Call<Op>>) {
    let new = || {
        let lease = Lease {
            maybe_granted: false,
        };
        (lease, Vec::new())
    };
    leases.entry(id).or_insert_with(new)
}

fn lease_ops(operation: &Operation) -> Vec<(i64, Op)> {
    let reply = operation.response().map(|answer| &answer.reply);
    let failure = operation.failure().map(|failure| failure.text.as_str());
    let missing = failure == Some(errors::LEASE_NOT_FOUND.text);
    match (&operation.args, reply) {
        (Args::LeaseGrant(_), Some(Reply::LeaseGrant(reply))) => vec![(reply.id, Op::Granted)],
        (Args::LeaseRevoke(lease), Some(_)) => vec![(lease.id, Op::Revoked)],
        (Args::LeaseRevoke(lease), None) if missing => vec![(lease.id, Op::NotFound)],
        (Args::LeaseKeepalive(lease), Some(Reply::LeaseKeepalive { ttl })) => match ttl {
            1.. => vec![(lease.id, Op::Found)],
            _ => vec![(lease.id, Op::NotFound)],
        },
        (Args::Put(put), None) if missing => vec![(put.lease, Op::NotFound)],
        (args, Some(reply)) => {
            let mut leases = Vec::new();
            collect_leases(args, reply, &mut leases);
            leases.into_iter().map(|lease| (lease, Op::Found)).collect()
        }
        _ => Vec::new(),
    }
}

/// Collects the leases that an operation attached keys to.
fn collect_leases(args: &Args, reply: &Reply, leases: &mut Vec<i64>) {
    match (args, reply) {
        (Args::Put(put), _) if put.lease != 0 => leases.push(put.lease),
        (Args::Txn(txn), Reply::Txn(reply)) => {
            for (op, reply) in txn.branch(reply.succeeded).iter().zip(&reply.responses) {
                collect_leases(op, reply, leases);
            }
        }
        _ => {}
    }
    leases.dedup();
}
