//! Lease renewals over the network.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use catena_client::{KeepAlive, Kv, LeaseState, Options, Remote};

use crate::{
    fake_member::{Member, Received, Reply, Script},
    within,
};

fn hanging_member() -> Member {
    Member::start(Script {
        replies: VecDeque::from_iter((0..9).map(|_| Reply::Never)).into(),
        ..Script::default()
    })
}

#[tokio::test]
async fn renewal_carries_the_lease_and_requires_a_leader() {
    let member = Member::start(Script::default());
    let remote = Remote::connect(&[member.endpoint()], Options::default()).unwrap();
    let answer = within(remote.lease_renew(7)).await.unwrap();
    assert_eq!((answer.id, answer.ttl), (7, 10));
    assert_eq!(member.received(), [Received::Renew(7)]);
    let metadata = member.script.metadata.lock();
    assert_eq!(metadata.get("hasleader").unwrap(), "true");
}

#[tokio::test]
async fn renewal_fails_over_before_the_lease_expires() {
    let (hanging, healthy) = (hanging_member(), Member::start(Script::default()));
    let endpoints = [hanging.endpoint(), healthy.endpoint()];
    // On average, half of the clients start at the hanging member.
    for _ in 0..4 {
        let remote = Remote::connect(&endpoints, Options::default()).unwrap();
        let ttl = Duration::from_secs(3);
        let keep_alive = KeepAlive::start(Arc::new(remote), 7, ttl);
        let renewed = |state: &LeaseState| match state {
            LeaseState::Alive { ttl, .. } => ttl.as_secs() == 10,
            LeaseState::Lost(_) => false,
        };
        within(keep_alive.state().wait_for(renewed)).await.unwrap();
    }

    // A busy machine may answer too late, and then gets another request.
    assert!(healthy.received().len() >= 4);
}
