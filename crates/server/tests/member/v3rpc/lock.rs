//! Service Lock.

use std::time::Duration;

use catena_api::etcd::{
    etcdserverpb as pb,
    lockpb::{LockRequest, UnlockRequest},
};

use crate::fixture::{MemberFixture, with_timeout};

fn lock(lease: i64) -> LockRequest {
    LockRequest {
        name: "name".into(),
        lease,
    }
}

async fn grant(fixture: &MemberFixture, id: i64) {
    let request = pb::LeaseGrantRequest { id, ttl: 60 };
    fixture.lease().lease_grant(request).await.unwrap();
}

#[tokio::test]
async fn unlock_passes_the_lock_to_the_next_waiter() {
    let fixture = MemberFixture::start().await;
    grant(&fixture, 0xa).await;
    grant(&fixture, 0xb).await;

    let first = fixture.lock().lock(lock(0xa)).await.unwrap().into_inner();
    assert_eq!(first.key, "name/a");
    assert_eq!(first.header.unwrap().revision, 2);

    let mut waiter = fixture.lock();
    let mut second = Box::pin(waiter.lock(lock(0xb)));
    let early = tokio::time::timeout(Duration::from_millis(200), &mut second).await;
    assert!(early.is_err(), "the lock is held");

    fixture
        .lock()
        .unlock(UnlockRequest { key: first.key })
        .await
        .unwrap();

    let second = with_timeout(second).await.unwrap().into_inner();
    assert_eq!(second.key, "name/b");
}
