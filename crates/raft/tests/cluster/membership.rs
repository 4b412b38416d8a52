//! Membership changes.

use std::time::{Duration, Instant};

use catena_raft::{LinearizableReadError, MemberError, MoveError, Node, Role, StopCause};
use catena_store::backend::Engine;
use framework::until;

use crate::cluster::{Cluster, WAIT_MAX, get, publish, put_with_retry, url};

/// Waits until the leader has made a new member a voter, and transfers leadership to that member.
///
/// The role of the new member does not show whether it votes: until it has received the first
/// entries of the log, it reports the role of a follower.
async fn move_leader_to_new_voter(leader: &Node, id: u64) {
    let begin = Instant::now();
    while let Err(error) = leader.move_leader(id).await {
        assert_eq!(error, MoveError::BadTransferee);
        assert!(begin.elapsed() < WAIT_MAX, "the new member does not vote");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn added_member_votes_when_it_has_caught_up() {
    let mut cluster = Cluster::new(1, |_| {}).await;
    let first = cluster.ids[0];
    for n in 0..50 {
        put_with_retry(cluster.node(first), &format!("k{n}"), "v").await;
    }
    let (member, members) = cluster.node(first).add_member(vec![url(1)]).await.unwrap();
    assert_eq!(members.len(), 2);
    assert!(!member.is_learner);
    // The new member has not started. It does not count for the quorum yet.
    put_with_retry(cluster.node(first), "alone", "1").await;

    cluster.start(member.id).await;
    until("the new member to have all keys", || {
        get(cluster.node(member.id), "alone").is_some()
    })
    .await;
    put_with_retry(cluster.node(member.id), "together", "1").await;
    cluster.wait_equal().await;
    until("the new member to report the role of a follower", || {
        cluster.node(member.id).status().role == Role::Follower
    })
    .await;
    move_leader_to_new_voter(cluster.node(first), member.id).await;
    cluster.shutdown().await;
}

/// A member that rebuilds its state from the log also applies the configuration of the time when it
/// was the only member.
#[tokio::test]
async fn first_member_reads_with_a_quorum_after_a_restart() {
    let mut cluster = Cluster::new(1, |config| config.engine = Engine::Memory).await;
    let first = cluster.ids[0];
    let (second, _) = cluster.node(first).add_member(vec![url(1)]).await.unwrap();
    cluster.start(second.id).await;
    move_leader_to_new_voter(cluster.node(first), second.id).await;
    cluster.stop(first).await;
    cluster.start(first).await;

    let leader = cluster.leader().await;
    if leader != first {
        cluster.node(leader).move_leader(first).await.unwrap();
    }
    put_with_retry(cluster.node(first), "a", "1").await;
    cluster.network.isolate(first, true);

    let read = cluster.node(first).ensure_linearizable().await;
    assert_eq!(read.unwrap_err(), LinearizableReadError::Timeout);
    cluster.network.isolate(first, false);
    cluster.shutdown().await;
}

#[tokio::test]
async fn learner_is_promoted_and_removed_member_stops() {
    let mut cluster = Cluster::new(3, |_| {}).await;
    let follower = cluster.follower().await;
    // Every member accepts membership changes.
    let (learner, _) = cluster
        .node(follower)
        .add_learner(vec![url(7)])
        .await
        .unwrap();
    let early = cluster.node(follower).promote_member(learner.id).await;
    assert_eq!(early.unwrap_err(), MemberError::LearnerNotReady);
    cluster.start(learner.id).await;
    until("a learner", || {
        cluster.node(learner.id).status().role == Role::Learner
    })
    .await;
    put_with_retry(cluster.node(learner.id), "a", "1").await;
    let published = publish(learner.id, "m7");
    cluster.node(learner.id).propose(published).await.unwrap();
    loop {
        match cluster.node(follower).promote_member(learner.id).await {
            Ok(members) => {
                assert!(members.iter().all(|member| !member.is_learner));
                break;
            }
            Err(error) => assert_eq!(error, MemberError::LearnerNotReady),
        }
    }
    let again = cluster.node(follower).promote_member(learner.id).await;
    assert_eq!(again.unwrap_err(), MemberError::NotLearner);

    let left = cluster
        .node(follower)
        .remove_member(learner.id)
        .await
        .unwrap();
    assert_eq!(left.len(), 3);
    let known = cluster.node(follower).reader().is_removed(learner.id);
    assert!(known, "a member answers before it shows the change");
    let reason = cluster.node(learner.id).stopped().await;
    assert!(
        matches!(reason, StopCause::Removed | StopCause::Refused(_)),
        "{reason}"
    );
    let again = cluster.node(follower).remove_member(learner.id).await;
    assert_eq!(again.unwrap_err(), MemberError::NotFound);
    cluster.shutdown().await;
}

#[tokio::test]
async fn removed_leader_hands_over_and_stops() {
    let mut cluster = Cluster::new(3, |_| {}).await;
    let leader = cluster.leader().await;
    let other = cluster.follower().await;
    cluster.node(leader).remove_member(leader).await.unwrap();
    assert_eq!(cluster.node(leader).stopped().await, StopCause::Removed);
    cluster.stop(leader).await;
    put_with_retry(cluster.node(other), "a", "1").await;
    assert_eq!(cluster.node(other).reader().members().present.len(), 2);
    // A removed member finds the removal in its own state, also after a restart.
    cluster.start(leader).await;
    assert_eq!(cluster.node(leader).stopped().await, StopCause::Removed);
    cluster.shutdown().await;
}

#[tokio::test]
async fn urls_are_updated_and_not_shared() {
    let cluster = Cluster::new(3, |_| {}).await;
    let follower = cluster.follower().await;
    let taken = cluster.node(follower).add_member(vec![url(0)]).await;
    assert_eq!(taken.unwrap_err(), MemberError::PeerUrlExists);
    let members = cluster
        .node(follower)
        .update_member(follower, vec![url(9)])
        .await
        .unwrap();
    let moved = members.iter().find(|member| member.id == follower).unwrap();
    assert_eq!(moved.peer_urls, [url(9)]);
    put_with_retry(cluster.node(follower), "a", "1").await;
    cluster.wait_equal().await;
    cluster.shutdown().await;
}

#[tokio::test]
async fn healthy_member_is_not_removed_just_after_another_has_died() {
    let mut cluster = Cluster::new(3, |_| {}).await;
    let (leader, dead) = (cluster.leader().await, cluster.follower().await);
    for &id in &cluster.ids {
        let published = cluster.node(leader).propose(publish(id, &format!("m{id}")));
        published.await.unwrap();
    }

    let healthy = *cluster
        .ids
        .iter()
        .find(|id| ![leader, dead].contains(id))
        .unwrap();
    cluster.stop(dead).await;

    let removed = cluster.node(leader).remove_member(healthy).await;
    assert_eq!(removed.unwrap_err(), MemberError::Unhealthy);
    cluster.shutdown().await;
}
