//! The records of the audit log.

use std::time::Duration;

use catena_audit::{Query, Record};
use catena_client::{
    Kv, Options, Remote,
    actor::Actor,
    pb::{LeaseGrantRequest, PutRequest, TxnRequest},
    request::{self, Operation},
};
use catena_server::{AuditConfig, MemberOptions};
use futures_util::FutureExt;
use tempfile::TempDir;

use crate::fixture::{MemberFixture, with_timeout};

async fn start() -> (TempDir, MemberFixture, Remote) {
    let dir = tempfile::tempdir().unwrap();
    let mut options = MemberOptions::default();
    options.audit = Some(AuditConfig::new(dir.path()));
    let fixture = MemberFixture::start_with_options(options).await;
    let kv = Remote::connect(&[fixture.url("")], Options::default()).unwrap();
    (dir, fixture, kv)
}

async fn search(kv: &dyn Kv, prefix: &str) -> Vec<Record<'static>> {
    let query = Query {
        target: prefix.to_owned(),
        is_prefix: true,
        limit: 100,
        ..Query::default()
    };
    let found = catena_audit::search(kv, &query).await.unwrap();
    assert!(found.gaps.is_empty(), "{:?}", found.gaps);
    found.records
}

async fn lines(kv: &dyn Kv, prefix: &str) -> Vec<String> {
    let line = |it: &Record<'_>| format!("{} {} {}", it.action, it.what(), it.result.name());
    search(kv, prefix).await.iter().map(line).collect()
}

async fn put_leased(kv: &dyn Kv, keys: &[&'static str], id: i64, ttl: i64) -> bool {
    kv.lease_grant(LeaseGrantRequest { id, ttl }).await.unwrap();
    let put = |key: &&'static str| PutRequest {
        lease: id,
        ..request::put(*key, "")
    };
    let txn = TxnRequest {
        success: keys.iter().map(|key| put(key).op()).collect(),
        ..TxnRequest::default()
    };
    kv.txn(txn).await.is_ok()
}

#[tokio::test]
async fn only_keys_that_have_changed_are_recorded() {
    let (_dir, _fixture, kv) = start().await;
    let txn = TxnRequest {
        compare: vec![request::modified_at("/a", 99)],
        success: vec![request::put("/never", "").op()],
        failure: vec![request::put("/a", "").op(), request::delete("/none").op()],
    };
    kv.txn(txn).await.unwrap();
    for _ in 0..2 {
        kv.delete_range(request::delete_prefix("/")).await.unwrap();
    }
    assert_eq!(lines(&kv, "/").await, ["put /a ok", "delete /a ok"]);
}

#[tokio::test]
async fn the_end_of_a_lease_is_recorded_except_for_registrations() {
    let (_dir, _fixture, kv) = start().await;
    assert!(put_leased(&kv, &["/a", "/services/a", "/services/b"], 1, 600).await);
    kv.delete_range(request::delete("/services/b"))
        .await
        .unwrap();
    kv.lease_revoke(1).await.unwrap();

    let revoked = "delete /a (lease 0000000000000001 revoked) ok";
    let expected = ["put /a ok", "delete /services/b ok", revoked];
    assert_eq!(lines(&kv, "/").await, expected);

    with_timeout(async {
        // On a busy machine, the lease can expire before the put.
        while !put_leased(&kv, &["/b"], 2, 1).await {}
        let expired = "delete /b (lease 0000000000000002 expired) ok".to_owned();
        while !lines(&kv, "/b").await.contains(&expired) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_lease_for_a_permanent_key_is_no_routine() {
    let (_dir, _fixture, kv) = start().await;
    kv.put(request::put("/services/a", "")).await.unwrap();
    for lease in [1, 2] {
        assert!(put_leased(&kv, &["/services/a"], lease, 600).await);
    }
    assert_eq!(lines(&kv, "/").await, ["put /services/a ok"; 2]);
}

#[tokio::test]
async fn the_last_key_of_a_large_deletion_is_found() {
    let (_dir, _fixture, kv) = start().await;
    for group in 10..21 {
        let put = |number| request::put(format!("/{group}{number:02}"), "").op();
        let txn = TxnRequest {
            success: (0..100).map(put).collect(),
            ..TxnRequest::default()
        };
        kv.txn(txn).await.unwrap();
    }
    kv.delete_range(request::delete_prefix("/")).await.unwrap();

    let last = search(&kv, "/2099").await.pop().unwrap();
    assert_eq!(
        [last.action, last.detail],
        ["delete", "100 keys in this range"]
    );
}

#[tokio::test]
async fn a_write_whose_client_has_left_is_recorded() {
    let (_dir, fixture, kv) = start().await;
    let embedded = fixture.member.kv();
    let expected = match embedded.put(request::put("/a", "")).now_or_never() {
        Some(_) => "put /a ok",
        None => "put /a unknown",
    };
    assert_eq!(lines(&kv, "/").await, [expected]);
}

#[tokio::test]
async fn a_client_cannot_hide_behind_what_it_claims() {
    let (_dir, _fixture, kv) = start().await;
    let put = async {
        Actor::identify("ann");
        kv.put(request::put("/a", "")).await.unwrap();
    };
    Actor::new("192.0.2.1:5".parse().unwrap()).scope(put).await;

    let forged = Record {
        user: "root".into(),
        credentials: "internal".into(),
        target: "/b".into(),
        ..Record::default()
    };
    catena_audit::report(&kv, &[forged]).await.unwrap();

    let records = search(&kv, "/").await;
    assert_eq!(records[0].who(), "ann via (anonymous)");
    assert!(
        records[0]
            .origin()
            .starts_with("192.0.2.1:5 via 127.0.0.1:")
    );
    assert_eq!(
        (&*records[1].who(), records[1].reported),
        ("(anonymous)", true)
    );
}

#[tokio::test]
async fn a_member_without_a_log_says_so() {
    let fixture = MemberFixture::start().await;
    let found = catena_audit::search(&*fixture.member.kv(), &Query::default()).await;
    let gap = found.unwrap().gaps.pop().unwrap();
    assert!(gap.is_unavailable && gap.text.contains("--audit-log-dir"));
}
