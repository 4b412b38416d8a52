//! Service Lease.

use std::time::{Duration, Instant};

use catena_api::etcd::etcdserverpb as pb;
use tokio_stream::{StreamExt, iter};

use crate::fixture::{MemberFixture, TIMEOUT, put, with_timeout};

fn grant(id: i64, ttl: i64) -> pb::LeaseGrantRequest {
    pb::LeaseGrantRequest { id, ttl }
}

async fn attach(fixture: &MemberFixture, key: &str, lease: i64) {
    let attached = pb::PutRequest {
        lease,
        ..put(key, "v")
    };
    fixture.kv().put(attached).await.unwrap();
}

async fn time_to_live(fixture: &MemberFixture, id: i64) -> pb::LeaseTimeToLiveResponse {
    let request = pb::LeaseTimeToLiveRequest { id, keys: true };
    fixture
        .lease()
        .lease_time_to_live(request)
        .await
        .unwrap()
        .into_inner()
}

async fn renew(fixture: &MemberFixture, ids: &[i64]) -> Vec<pb::LeaseKeepAliveResponse> {
    let requests: Vec<_> = ids
        .iter()
        .map(|&id| pb::LeaseKeepAliveRequest { id })
        .collect();
    let answers = fixture
        .lease()
        .lease_keep_alive(iter(requests))
        .await
        .unwrap()
        .into_inner();
    answers.map(Result::unwrap).collect().await
}

/// The ids of all leases, ordered by remaining TTL.
async fn list(fixture: &MemberFixture) -> Vec<i64> {
    let request = pb::LeaseLeasesRequest {};
    let listed = fixture.lease().lease_leases(request).await.unwrap();
    let leases = listed.into_inner().leases;
    leases.iter().map(|lease| lease.id).collect()
}

#[tokio::test]
async fn time_to_live_returns_remaining_ttl_and_keys() {
    let fixture = MemberFixture::start().await;
    // This waits until the member manages leases. It extends those that were granted earlier.
    renew(&fixture, &[5]).await;
    fixture.lease().lease_grant(grant(5, 100)).await.unwrap();
    attach(&fixture, "b", 5).await;
    attach(&fixture, "a", 5).await;
    let shown = time_to_live(&fixture, 5).await;
    assert_eq!((shown.id, shown.granted_ttl), (5, 100));
    assert!((1..100).contains(&shown.ttl), "{shown:?}");
    assert_eq!(shown.keys, ["a", "b"]);
    let gone = time_to_live(&fixture, 6).await;
    assert_eq!((gone.id, gone.ttl, gone.granted_ttl), (6, -1, 0));
    assert_eq!(gone.header.unwrap().revision, 3);
}

#[tokio::test]
async fn renewals_are_answered_in_order_with_zero_for_unknown_leases() {
    let fixture = MemberFixture::start().await;
    for id in [1, 2, 3] {
        fixture
            .lease()
            .lease_grant(grant(id, 10 * id))
            .await
            .unwrap();
    }

    let answers = renew(&fixture, &[3, 9, 1, 3]).await;
    let pairs: Vec<_> = answers
        .iter()
        .map(|answer| (answer.id, answer.ttl))
        .collect();
    assert_eq!(pairs, [(3, 30), (9, 0), (1, 10), (3, 30)]);
    assert!(
        answers
            .iter()
            .all(|answer| answer.header.unwrap().revision == 1)
    );
}

#[tokio::test]
async fn leases_are_listed_by_remaining_ttl() {
    let fixture = MemberFixture::start().await;
    for (id, ttl) in [(1, 300), (2, 100), (3, 200)] {
        fixture.lease().lease_grant(grant(id, ttl)).await.unwrap();
    }
    for id in [1, 2, 3] {
        renew(&fixture, &[id]).await;
    }
    assert_eq!(list(&fixture).await, [2, 3, 1]);
}

#[tokio::test]
async fn expired_lease_is_revoked_with_its_keys() {
    const TTL_SECS: i64 = 3;
    let fixture = MemberFixture::start().await;
    let began = Instant::now();
    let granted = fixture.lease().lease_grant(grant(5, TTL_SECS)).await;
    attach(&fixture, "a", granted.unwrap().into_inner().id).await;
    while fixture.get("a").await.count == 1 {
        assert!(began.elapsed() < TIMEOUT);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(began.elapsed() >= Duration::from_secs(TTL_SECS as u64));
    assert_eq!(renew(&fixture, &[5]).await[0].ttl, 0);
    assert_eq!(time_to_live(&fixture, 5).await.ttl, -1);
}

#[tokio::test]
async fn remaining_ttl_survives_a_restart() {
    let fixture = MemberFixture::start_with(|config| config.engine = Default::default()).await;
    fixture.lease().lease_grant(grant(5, 60)).await.unwrap();
    fixture.lease().lease_grant(grant(6, 60)).await.unwrap();

    // Wait until some of the TTL has passed.
    with_timeout(async {
        while time_to_live(&fixture, 5).await.ttl > 57 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
    renew(&fixture, &[6]).await;

    let dir = fixture.stop().await;
    let fixture = MemberFixture::start_in(dir, |config| config.engine = Default::default()).await;
    // Lease 6 is read first, so that a delay between the two reads does not matter.
    let renewed = time_to_live(&fixture, 6).await;
    let shown = time_to_live(&fixture, 5).await;
    assert!(shown.ttl <= 58 && shown.ttl < renewed.ttl, "{shown:?}");
    assert_eq!(shown.granted_ttl, 60);

    for id in [6, 5] {
        assert_eq!(renew(&fixture, &[id]).await[0].ttl, 60);
    }
    assert_eq!(list(&fixture).await, [6, 5]);
}
