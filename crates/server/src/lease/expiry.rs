//! The task that revokes expired leases, and writes checkpoints of the others, while this member is
//! the leader.

use std::{sync::Arc, time::Duration};

use catena_api::etcd::etcdserverpb as pb;
use catena_raft::{LEADER_LEASE_MAX, ProposeError};
use catena_store::{Command, LeaseChange, LeaseCheckpoint, LeaseFeed, Request};

use super::lessor::ObsoleteCheckpoint;
use crate::{audit::AuditedWrite, server::Server};

/// Interval between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum number of leases revoked per check.
const REVOKES_MAX: usize = 500;

/// Maximum number of leases in one checkpoint command.
const CHECKPOINTS_MAX: usize = 1000;

/// Runs until the member stops.
pub(crate) async fn run(server: Arc<Server>) {
    let mut feed = server.reader.lease_feed();
    let mut leadership = server.leadership_changes();
    let mut next_check = server.runtime.clock.sleep(CHECK_INTERVAL);
    loop {
        let led = leadership.borrow_and_update().led_term();
        if led != server.lessor.term() {
            server.lessor.demote();
            if led.is_some() {
                promote(&server, &mut feed).await;
            }
        }

        tokio::select! {
            // The timer must not starve when changes arrive continuously.
            biased;
            changed = leadership.changed() => if changed.is_err() { return },
            () = &mut next_check => {
                next_check = server.runtime.clock.sleep(CHECK_INTERVAL);
                // After a long check, the lessor does not know yet which leases were revoked. If a
                // client has granted one of them again, the new lease must not be revoked.
                if let Some(change) = feed.try_next() {
                    apply_changes(&server, &mut feed, change);
                }
                // A check in progress is aborted when leadership changes. The revocations of a
                // former leader would be rejected in any case.
                tokio::select! {
                    biased;
                    () = check_leases(&server) => {}
                    _ = leadership.changed() => {}
                }
            }
            change = feed.next() => match change {
                Some(change) => apply_changes(&server, &mut feed, change),
                None => return,
            },
        }
    }
}

/// Starts managing leases, after a quorum has confirmed this member as the leader, and it has
/// applied all entries of its predecessors. If that fails, the next check tries again.
async fn promote(server: &Server, feed: &mut LeaseFeed) {
    let Ok(term) = server.node.confirm_leader().await else {
        return;
    };
    if server.node.ensure_linearizable().await.is_err() {
        return;
    }

    // These changes are already included in the list that is read next.
    while feed.try_next().is_some() {}

    let now = server.runtime.clock.now();
    let leases = server.reader.leases();

    // A former leader that is cut off may still acknowledge renewals, for up to its leader lease.
    let extension = server.config.election.max(LEADER_LEASE_MAX);
    server.lessor.promote(term, now, extension, &leases);
    tracing::info!(
        term,
        leases = leases.len(),
        "this member now expires leases"
    );
}

fn apply_changes(server: &Server, feed: &mut LeaseFeed, first: LeaseChange) {
    let now = server.runtime.clock.now();
    let mut next = Some(first);
    while let Some(change) = next {
        match change {
            LeaseChange::Rescan => server.lessor.reconcile(now, &server.reader.leases()),
            LeaseChange::Granted { .. } => server.metrics.leases_granted.inc(),
            LeaseChange::Revoked { .. } => server.metrics.leases_revoked.inc(),
            LeaseChange::Checkpointed { .. } => {}
        }
        server.lessor.apply(now, change);
        next = feed.try_next();
    }
}

/// Revokes expired leases, and writes the checkpoints that are due.
async fn check_leases(server: &Server) {
    let Some(term) = server.lessor.term() else {
        return;
    };

    // The holders may be renewing their leases at followers that cannot reach this member.
    if server.node.may_be_unreachable() {
        return;
    }

    let now = server.runtime.clock.now();
    let expired = server.lessor.expired(now, REVOKES_MAX);
    if !expired.is_empty() {
        revoke(server, term, &expired).await;
    }

    let now = server.runtime.clock.now();
    let until = now + server.config.request_timeout();
    let checkpoints = server.lessor.due_checkpoints(now, until, CHECKPOINTS_MAX);
    if !checkpoints.is_empty()
        && let Err(error) = checkpoint(server, term, &checkpoints).await
    {
        tracing::debug!(%error, "failed to checkpoint leases");
    }
}

/// Revokes leases in one log entry. It is not an error if a client has revoked one of them
/// meanwhile.
async fn revoke(server: &Server, term: u64, expired: &[i64]) {
    let revoke = |&id: &i64| {
        let request = pb::LeaseRevokeRequest { id };
        server.own_command(Request::LeaseRevoke(request))
    };
    let commands: Vec<Command> = expired.iter().map(revoke).collect();

    let audit = |command: &Command| AuditedWrite::begin_expiry(server, &command.request);
    let audited: Vec<_> = commands.iter().filter_map(audit).collect();
    match server.node.propose_as_leader(term, &commands).await {
        Ok(outcomes) => {
            server.metrics.leases_expired.inc_by(outcomes.len() as u64);
            for (mut audited, outcome) in audited.into_iter().zip(&outcomes) {
                audited.end(Ok(outcome));
            }
        }
        // The next check tries again.
        Err(error) => {
            tracing::warn!(leases = expired.len(), %error, "failed to revoke expired leases");
        }
    }
}

async fn checkpoint(
    server: &Server,
    term: u64,
    checkpoints: &[LeaseCheckpoint],
) -> Result<(), ProposeError> {
    let command = Command::new(Request::LeaseCheckpoint(checkpoints.to_vec()));
    let proposed = server.node.propose_as_leader(term, &[command]).await;
    server.lessor.checkpoints_stored(checkpoints);
    proposed.map(drop)
}

/// Makes the Raft node checkpoint all leases before it transfers leadership, so that the next
/// leader continues with the same deadlines. The hook holds a weak reference, since `server` owns
/// the node.
pub(crate) fn checkpoint_before_transfer(server: &Arc<Server>) {
    let server_ref = Arc::downgrade(server);
    server.node.before_transfer(move || {
        let server = server_ref.upgrade();
        Box::pin(async move {
            if let Some(server) = server {
                checkpoint_all(&server).await;
            }
        })
    });
}

/// Writes a checkpoint of every lease.
async fn checkpoint_all(server: &Server) {
    let Some(term) = server.lessor.term() else {
        return;
    };
    let now = server.runtime.clock.now();
    let until = now + server.config.request_timeout();
    let checkpoints = server.lessor.all_checkpoints(now, until);
    for part in checkpoints.chunks(CHECKPOINTS_MAX) {
        if let Err(error) = checkpoint(server, term, part).await {
            tracing::warn!(%error, "failed to checkpoint leases");
            return;
        }
    }
}

/// Clears the checkpoints of leases that are about to be renewed. If this fails, the lessor assumes
/// that they are still in the store.
pub(crate) async fn clear_checkpoints(
    server: &Server,
    term: u64,
    checkpoints: &[ObsoleteCheckpoint],
) -> Result<(), ProposeError> {
    for part in checkpoints.chunks(CHECKPOINTS_MAX) {
        let clear = |checkpoint: &ObsoleteCheckpoint| LeaseCheckpoint {
            id: checkpoint.id,
            remaining_ttl_secs: 0,
        };
        let cleared = part.iter().map(clear).collect();
        let command = Command::new(Request::LeaseCheckpoint(cleared));
        server.node.propose_as_leader(term, &[command]).await?;
        server.lessor.checkpoints_cleared(part);
    }
    Ok(())
}
