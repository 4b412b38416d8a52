//! Tests of lease expiry on the leader. The test sets the time.

use std::{collections::HashMap, time::Duration};

use catena_store::{LeaseChange, LeaseCheckpoint, LeaseView};

use super::{
    lessor::{Lessor, Renewal},
    spread::spread,
};

const NOW: Duration = Duration::from_secs(1000);

fn lease(id: i64, ttl_secs: i64, remaining_ttl_secs: i64) -> LeaseView {
    LeaseView {
        id,
        ttl_secs,
        remaining_ttl_secs,
        keys: Vec::new(),
    }
}

fn primary(leases: &[LeaseView]) -> Lessor {
    let lessor = Lessor::default();
    lessor.promote(7, NOW, Duration::from_secs(1), leases);
    lessor
}

fn after(secs: f64) -> Duration {
    NOW + Duration::from_secs_f64(secs)
}

#[test]
fn leases_never_expire_on_a_follower() {
    let lessor = Lessor::default();
    lessor.apply(NOW, LeaseChange::Granted { id: 1, ttl_secs: 1 });
    assert_eq!(lessor.renew(NOW, 1), Renewal::NotPrimary);
    assert_eq!(lessor.remaining_secs(NOW, 1), None);
    assert!(lessor.expired(after(99.0), 9).is_empty());
    let lessor = primary(&[lease(1, 5, 0)]);
    lessor.demote();
    assert!(lessor.expired(after(99.0), 9).is_empty());
    assert_eq!(lessor.by_deadline(), None);
}

#[test]
fn promotion_extends_the_checkpoint_or_the_whole_ttl() {
    let lessor = primary(&[lease(1, 60, 0), lease(2, 60, 10)]);
    assert_eq!(lessor.remaining_secs(NOW, 1), Some((7, Some(61))));
    assert_eq!(lessor.remaining_secs(NOW, 2), Some((7, Some(11))));
    assert_eq!(lessor.by_deadline(), Some(vec![2, 1]));
}

#[test]
fn remaining_time_is_truncated() {
    let lessor = primary(&[]);
    lessor.apply(
        NOW,
        LeaseChange::Granted {
            id: 1,
            ttl_secs: 10,
        },
    );
    assert_eq!(lessor.remaining_secs(after(0.1), 1), Some((7, Some(9))));
    assert_eq!(lessor.remaining_secs(after(9.5), 1), Some((7, Some(0))));
    assert_eq!(lessor.remaining_secs(after(11.5), 1), Some((7, Some(-1))));
    assert_eq!(lessor.remaining_secs(NOW, 2), Some((7, None)));
}

#[test]
fn expired_leases_are_ordered_and_bounded() {
    let lessor = primary(&[lease(3, 2, 0), lease(1, 1, 0), lease(2, 60, 0)]);
    assert_eq!(lessor.expired(after(1.9), 9), [] as [i64; 0]);
    assert_eq!(lessor.expired(after(5.0), 9), [1, 3]);
    assert_eq!(lessor.expired(after(5.0), 1), [1]);
    lessor.apply(after(5.0), LeaseChange::Revoked { id: 1 });
    assert_eq!(lessor.expired(after(5.0), 9), [3]);
}

#[test]
fn renewal_extends_the_deadline_but_not_of_expired_leases() {
    let lessor = primary(&[lease(1, 10, 0)]);
    assert_eq!(lessor.renew(after(9.0), 1), Renewal::Renewed(10));
    assert_eq!(lessor.expired(after(18.9), 9), [] as [i64; 0]);
    assert_eq!(lessor.renew(after(19.0), 1), Renewal::Expired);
    assert_eq!(lessor.renew(NOW, 2), Renewal::Unknown);
}

#[test]
fn renewal_that_shortens_the_deadline_is_checked_in_time() {
    let lessor = Lessor::default();
    lessor.promote(7, NOW, Duration::from_secs(60), &[lease(1, 10, 0)]);
    assert_eq!(lessor.renew(NOW, 1), Renewal::Renewed(10));
    assert_eq!(lessor.expired(after(10.0), 9), [1]);
}

#[test]
fn lease_expires_once_after_many_renewals() {
    let lessor = primary(&[lease(1, 10, 0), lease(2, 4, 0)]);
    for second in 1..30 {
        assert_eq!(
            lessor.renew(after(f64::from(second)), 1),
            Renewal::Renewed(10)
        );
    }
    assert_eq!(lessor.expired(after(39.0), 9), [2, 1]);
    assert_eq!(lessor.by_deadline(), Some(vec![2, 1]));
    lessor.apply(after(39.0), LeaseChange::Revoked { id: 1 });
    assert_eq!(lessor.expired(after(99.0), 9), [2]);
}

#[test]
fn checkpoint_is_cleared_before_a_renewal() {
    let lessor = primary(&[lease(1, 10, 5)]);
    assert_eq!(lessor.renew(after(1.0), 1), Renewal::MustClearCheckpoint);
    lessor.checkpoints_cleared(&lessor.checkpointed(after(1.0), &[1]));
    assert_eq!(lessor.renew(after(1.0), 1), Renewal::Renewed(10));
}

#[test]
fn checkpoint_that_is_written_while_another_is_cleared_is_cleared_too() {
    let lessor = primary(&[lease(1, 60, 30)]);
    let now = after(5.0);
    let first = lessor.checkpointed(now, &[1]);
    let checkpoints = lessor.due_checkpoints(now, after(12.0), 9);
    assert_eq!(checkpoints.len(), 1);

    lessor.checkpoints_cleared(&first);
    assert_eq!(lessor.renew(now, 1), Renewal::CheckpointPending);
    lessor.checkpoints_stored(&checkpoints);
    lessor.checkpoints_cleared(&first);

    let cleared = LeaseChange::Checkpointed {
        id: 1,
        remaining_ttl_secs: 0,
    };
    lessor.apply(now, cleared);
    assert_eq!(lessor.renew(now, 1), Renewal::MustClearCheckpoint);
    lessor.checkpoints_cleared(&lessor.checkpointed(now, &[1]));
    assert_eq!(lessor.renew(now, 1), Renewal::Renewed(60));
}

#[test]
fn lease_that_is_being_revoked_is_not_renewed_by_a_late_caller() {
    let lessor = primary(&[]);
    lessor.add_if_missing(NOW, 1, || Some(10));
    assert_eq!(lessor.expired(after(10.0), 9), [1]);
    assert_eq!(lessor.renew(after(9.9), 1), Renewal::Expired);
}

#[test]
fn only_leases_of_the_store_are_added() {
    let lessor = primary(&[]);
    lessor.add_if_missing(NOW, 1, || None);
    assert_eq!(lessor.renew(NOW, 1), Renewal::Unknown);
    lessor.add_if_missing(NOW, 1, || Some(10));
    lessor.add_if_missing(NOW, 1, || Some(20));
    assert_eq!(lessor.renew(NOW, 1), Renewal::Renewed(10));
}

#[test]
fn pending_checkpoint_delays_a_renewal() {
    let lessor = primary(&[lease(1, 60, 0)]);
    let checkpoints = lessor.due_checkpoints(after(5.0), after(12.0), 9);
    assert_eq!(lessor.renew(after(5.0), 1), Renewal::CheckpointPending);
    assert_eq!(lessor.checkpointed(after(5.0), &[1]), []);
    assert_eq!(lessor.renew(after(12.0), 1), Renewal::MustClearCheckpoint);
    assert_eq!(lessor.checkpointed(after(12.0), &[1]).len(), 1);
    lessor.checkpoints_stored(&checkpoints);
    assert_eq!(lessor.renew(after(5.0), 1), Renewal::MustClearCheckpoint);
}

/// F6
#[test]
fn renewal_that_waits_for_a_slow_checkpoint_keeps_its_lease() {
    let lessor = primary(&[lease(1, 10, 0)]);
    let checkpoints = lessor.due_checkpoints(after(7.0), after(14.0), 9);
    assert_eq!(lessor.renew(after(9.0), 1), Renewal::CheckpointPending);

    lessor.checkpoints_stored(&checkpoints);
    let obsolete = lessor.checkpointed(after(9.5), &[1]);
    assert_eq!(lessor.due_checkpoints(after(10.0), after(17.0), 9), []);
    assert!(lessor.expired(after(12.0), 9).is_empty());

    lessor.checkpoints_cleared(&obsolete);
    assert_eq!(lessor.renew(after(12.0), 1), Renewal::Renewed(10));
}

#[test]
fn leases_renewed_in_time_are_never_checkpointed() {
    let lessor = primary(&[lease(1, 60, 0)]);
    assert_eq!(lessor.renew(NOW, 1), Renewal::Renewed(60));
    for round in 1..20 {
        let now = after(f64::from(round) * 20.0);
        assert_eq!(lessor.due_checkpoints(now, now, 9), []);
        assert_eq!(lessor.renew(now, 1), Renewal::Renewed(60));
    }
}

#[test]
fn leases_without_renewal_are_checkpointed_repeatedly() {
    let lessor = primary(&[]);
    lessor.apply(
        NOW,
        LeaseChange::Granted {
            id: 1,
            ttl_secs: 60,
        },
    );
    assert_eq!(lessor.due_checkpoints(after(2.9), NOW, 9), []);

    let checkpoint = |remaining_ttl_secs| LeaseCheckpoint {
        id: 1,
        remaining_ttl_secs,
    };
    assert_eq!(lessor.due_checkpoints(after(3.0), NOW, 9), [checkpoint(57)]);
    assert_eq!(lessor.due_checkpoints(after(3.5), NOW, 9), []);
    assert_eq!(lessor.due_checkpoints(after(6.5), NOW, 9), [checkpoint(54)]);
    assert_eq!(lessor.all_checkpoints(after(7.0), NOW), [checkpoint(53)]);
    assert_eq!(lessor.due_checkpoints(after(61.0), NOW, 9), []);
}

#[test]
fn reconcile_removes_and_adds_leases() {
    let lessor = primary(&[lease(1, 10, 0), lease(2, 10, 0)]);
    lessor.reconcile(after(4.0), &[lease(2, 10, 3), lease(3, 20, 0)]);
    assert_eq!(lessor.renew(after(4.0), 1), Renewal::Unknown);
    assert_eq!(lessor.renew(after(4.0), 2), Renewal::MustClearCheckpoint);
    assert_eq!(lessor.remaining_secs(after(4.5), 3), Some((7, Some(19))));
}

#[test]
fn many_leases_with_the_same_deadline_are_spread() {
    let leases: Vec<_> = (1..=3000).map(|id| lease(id, 10, 0)).collect();
    let mut by_second = HashMap::new();
    for (_, left) in spread(&leases) {
        *by_second.entry(left.as_secs()).or_insert(0) += 1;
    }

    assert_eq!(spread(&leases).len(), 3000);
    assert!(
        by_second.values().all(|count| *count <= 750),
        "{by_second:?}"
    );
    assert!(
        by_second.keys().all(|secs| (10..=14).contains(secs)),
        "{by_second:?}"
    );

    let few: Vec<_> = (1..1000).map(|id| lease(id, 10, 0)).collect();
    assert!(spread(&few).iter().all(|(_, left)| left.as_secs() == 10));
}
