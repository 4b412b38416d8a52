//! Checks of leases that are independent of revisions.
//!
//! A renewal takes effect between call and return, so a lease lives at least until the call of its
//! last acknowledged renewal plus its TTL. A lease that has ended never comes back. An id that was
//! granted twice is not checked, since the two leases cannot be distinguished.

use std::collections::HashMap;

use catena_api::errors;

use super::{Guarantee, Violation, context::Context};
use crate::history::{Args, ChangeKind, History, LeaseId, Operation, Outcome, Phase, Reply};

const NS_PER_SECOND: u64 = 1_000_000_000;

/// The key in [`Meta::settings`](crate::history::Meta::settings) with the time for which keys may
/// outlive their lease after the last fault.
const LATE_MS: &str = "lease_late_ms";

/// All leases of a history.
#[derive(Default)]
pub(super) struct Leases {
    by_id: HashMap<i64, Lease>,
}

#[derive(Default)]
struct Lease {
    grants: usize,
    /// Acknowledged grants and renewals: (call, return, TTL), by call.
    renewals: Vec<(u64, u64, u64)>,
    /// Whether a grant or renewal has an unknown outcome, and so may take effect at any time.
    unknown: bool,
    /// Time of the first call of a revocation.
    revoking_ns: Option<u64>,
    /// The revision in which the lease ended, and when this was known.
    gone: Option<(i64, u64)>,
}

impl Leases {
    pub(super) fn new(history: &History) -> Self {
        let mut leases = Self::default();
        for operation in history.operations() {
            leases.learn(operation);
        }
        for lease in leases.by_id.values_mut() {
            lease.renewals.sort_unstable();
        }
        leases
    }

    fn learn(&mut self, operation: &Operation) {
        let call = operation.call_ns;
        let end = operation.return_ns.unwrap_or(u64::MAX);
        match (&operation.args, &operation.outcome) {
            (Args::LeaseGrant(_), Outcome::Ok(answer)) => {
                if let Reply::LeaseGrant(reply) = &answer.reply {
                    let lease = self.by_id.entry(reply.id).or_default();
                    lease.grants += 1;
                    lease.renewals.push((call, end, ttl_ns(reply.ttl)));
                }
            }
            (Args::LeaseGrant(grant), Outcome::Unknown(_)) => {
                self.by_id.entry(grant.id).or_default().unknown = true;
            }
            (Args::LeaseKeepalive(LeaseId { id }), Outcome::Ok(answer)) => {
                if let Reply::LeaseKeepalive { ttl: ttl @ 1.. } = answer.reply {
                    let lease = self.by_id.entry(*id).or_default();
                    lease.renewals.push((call, end, ttl_ns(ttl)));
                }
            }
            (Args::LeaseKeepalive(LeaseId { id }), Outcome::Unknown(_)) => {
                self.by_id.entry(*id).or_default().unknown = true;
            }
            // A failed revocation does not end the lease.
            (Args::LeaseRevoke(LeaseId { id }), Outcome::Ok(_) | Outcome::Unknown(_)) => {
                let revoking = &mut self.by_id.entry(*id).or_default().revoking_ns;
                *revoking = Some(revoking.map_or(call, |other| other.min(call)));
            }
            _ => {}
        }
    }

    /// Records that a lease had ended at a revision, which was known at `ns`.
    pub(super) fn record_end(&mut self, lease: i64, revision: i64, ns: u64) {
        let gone = &mut self.by_id.entry(lease).or_default().gone;
        let earlier = gone.is_none_or(|(_, other)| ns < other);
        if earlier {
            *gone = Some((revision, ns));
        }
    }

    /// Returns the call of a renewal that keeps the lease alive at `ns`, if there is one.
    pub(super) fn active_renewal(&self, lease: i64, ns: u64) -> Option<u64> {
        let lease = self.by_id.get(&lease).filter(|lease| lease.grants <= 1)?;
        let before = lease.renewals.iter().take_while(|(call, ..)| *call <= ns);
        before
            .filter(|(call, _, ttl)| call.saturating_add(*ttl) > ns)
            .map(|(call, ..)| *call)
            .next()
    }

    /// Whether the lease certainly existed during a whole operation.
    fn alive(&self, lease: i64, call: u64, end: u64) -> bool {
        let Some(lease) = self.by_id.get(&lease).filter(|lease| lease.grants <= 1) else {
            return false;
        };
        lease.revoking_ns.is_none_or(|revoking| revoking > end)
            && lease.renewals.iter().any(|(renewed, returned, ttl)| {
                *returned < call && end < renewed.saturating_add(*ttl)
            })
    }
}

fn ttl_ns(seconds: i64) -> u64 {
    u64::try_from(seconds)
        .unwrap_or(0)
        .saturating_mul(NS_PER_SECOND)
}

/// Checks renewals, errors and attached keys against the known lifetimes.
pub(super) fn check(context: &mut Context<'_>) {
    let found: Vec<_> = context
        .history
        .operations()
        .filter_map(|operation| {
            renewed_after_end(context, operation).or(denied(context, operation))
        })
        .chain(attached_after_end(context))
        .chain(late(context))
        .collect();
    context.violations.extend(found);
}

/// Finds a renewal that succeeded after the lease was known to have ended.
fn renewed_after_end(context: &Context<'_>, operation: &Operation) -> Option<Violation> {
    let Args::LeaseKeepalive(LeaseId { id }) = operation.args else {
        return None;
    };

    let answer = operation.response()?;
    let lease = context
        .leases
        .by_id
        .get(&id)
        .filter(|lease| lease.grants <= 1)?;
    let (_, gone_ns) = lease.gone?;
    match answer.reply {
        Reply::LeaseKeepalive { ttl: 1.. } if operation.call_ns > gone_ns => {
            let what = format!("lease {id:x} was renewed after it was gone");
            Some(Violation::new(Guarantee::L3, operation.call_ns, what).op(operation.id))
        }
        _ => None,
    }
}

/// Finds an operation that failed because its lease had ended, while the lease certainly existed.
fn denied(context: &Context<'_>, operation: &Operation) -> Option<Violation> {
    let not_found = || {
        operation
            .failure()
            .is_some_and(|failure| failure.text == errors::LEASE_NOT_FOUND.text)
    };

    let ids = match &operation.args {
        Args::LeaseKeepalive(LeaseId { id }) => {
            match operation.response().map(|answer| &answer.reply) {
                Some(Reply::LeaseKeepalive { ttl: ..=0 }) => vec![*id],
                _ => return None,
            }
        }
        Args::LeaseRevoke(LeaseId { id }) if not_found() => vec![*id],
        args @ (Args::Put(_) | Args::Txn(_)) if not_found() => attached_leases(args),
        _ => return None,
    };

    let (call, end) = (operation.call_ns, operation.return_ns?);
    let first = ids.first()?;
    let all_alive = ids.iter().all(|id| context.leases.alive(*id, call, end));
    all_alive.then(|| {
        let what = format!("lease {first:x} was said to be gone before its time");
        Violation::new(Guarantee::L1, end, what).op(operation.id)
    })
}

/// The leases that an operation attaches keys to, in both branches of a transaction.
fn attached_leases(args: &Args) -> Vec<i64> {
    match args {
        Args::Put(put) if put.lease != 0 => vec![put.lease],
        Args::Txn(txn) => txn.ops().flat_map(attached_leases).collect(),
        _ => Vec::new(),
    }
}

/// Finds keys that were attached to a lease after its end.
fn attached_after_end(context: &Context<'_>) -> Vec<Violation> {
    let mut found = Vec::new();
    for (revision, entry) in context.log.entries(0, context.log.last()) {
        let put = |change: &&crate::history::Change| {
            change.kind == ChangeKind::Put && change.kv.lease != 0
        };
        for change in entry.changes.iter().filter(put) {
            let lease = context.leases.by_id.get(&change.kv.lease);
            let gone = lease
                .filter(|lease| lease.grants <= 1)
                .and_then(|lease| lease.gone);
            if gone.is_some_and(|(gone, _)| revision > gone) {
                let what = format!(
                    "{:?} was attached to lease {:x} after it was gone",
                    change.kv.key, change.kv.lease
                );
                let violation = Violation::new(Guarantee::L3, entry.seen_ns, what);
                found.push(violation.revision(revision));
            }
        }
    }
    found
}

/// Finds leases that still have keys at the end of the run, long after they should have expired.
fn late(context: &Context<'_>) -> Vec<Violation> {
    let setting = context
        .history
        .meta()
        .and_then(|meta| meta.settings.get(LATE_MS));
    let (Some(bound_ms), Some(end_ns)) =
        (setting.and_then(|json| json.as_u64()), end(context.history))
    else {
        return Vec::new();
    };

    let ends = context
        .history
        .faults()
        .filter(|fault| fault.phase == Phase::End);
    let quiet_ns = ends.map(|fault| fault.ns).max().unwrap_or(0);

    let state = context.log.at(context.log.last());
    let mut found = Vec::new();
    for (id, lease) in &context.leases.by_id {
        let due = lease
            .renewals
            .iter()
            .map(|(_, end, ttl)| end.saturating_add(*ttl))
            .max();
        let Some(due) = due.filter(|_| !lease.unknown) else {
            continue;
        };

        let latest = due.max(quiet_ns).saturating_add(bound_ms * 1_000_000);
        let left = state.revoked(*id).len();
        if left > 0 && latest < end_ns {
            let late_ms = (end_ns - due) / 1_000_000;
            let what = format!("lease {id:x} is {late_ms} ms late and has {left} keys");
            found.push(Violation::new(Guarantee::L2, end_ns, what));
        }
    }

    found.sort_by(|one, other| one.what.cmp(&other.what));
    found
}

fn end(history: &History) -> Option<u64> {
    match history.records.last() {
        Some(crate::history::Record::End(end)) => Some(end.ns),
        _ => None,
    }
}
