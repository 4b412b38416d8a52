//! Service KV.

use catena_api::etcd::etcdserverpb::{self as pb, compare, request_op::Request};
use tonic::Code;

use crate::fixture::{MemberFixture, assert_error, get, prefix, put};

#[tokio::test]
async fn put_and_range_return_headers() {
    let fixture = MemberFixture::start().await;
    let first = fixture.put("a", "1").await;
    assert_eq!(first.revision, 2);
    assert_eq!(first.member_id, fixture.member.id());
    assert_eq!(first.cluster_id, fixture.member.cluster_id());
    assert!(first.raft_term >= 1);

    let read = fixture.get("a").await;
    assert_eq!(read.header.unwrap().revision, 2);
    assert_eq!((read.count, read.more), (1, false));

    let kv = read.kvs[0].view();
    assert_eq!((kv.create_revision, kv.mod_revision, kv.version), (2, 2, 1));

    let previous = pb::PutRequest {
        prev_kv: true,
        ..put("a", "2")
    };
    let response = fixture.kv().put(previous).await.unwrap().into_inner();
    assert_eq!(response.prev_kv.unwrap().value(), "1");

    let old = pb::RangeRequest {
        revision: 2,
        ..get("a")
    };
    let response = fixture.kv().range(old).await.unwrap().into_inner();
    assert_eq!(response.kvs[0].value(), "1");
    assert_eq!(response.header.unwrap().revision, 3);
}

fn op(request: Request) -> pb::RequestOp {
    pb::RequestOp {
        request: Some(request),
    }
}

fn absent(key: &str) -> pb::Compare {
    pb::Compare {
        result: compare::CompareResult::Equal.into(),
        target: compare::CompareTarget::Version.into(),
        key: key.to_owned().into(),
        target_union: Some(compare::TargetUnion::Version(0)),
        ..Default::default()
    }
}

#[tokio::test]
async fn read_only_txn_creates_no_revision_and_no_log_entry() {
    let fixture = MemberFixture::start().await;
    fixture.put("a", "1").await;

    let before = fixture
        .maintenance()
        .status(pb::StatusRequest {})
        .await
        .unwrap()
        .into_inner();

    let read = |serializable| {
        op(Request::RequestRange(pb::RangeRequest {
            serializable,
            ..get("a")
        }))
    };

    for serializable in [false, true] {
        let txn = pb::TxnRequest {
            success: vec![read(serializable)],
            ..Default::default()
        };
        let response = fixture.kv().txn(txn).await.unwrap().into_inner();
        assert!(response.succeeded);
        assert_eq!(response.header.unwrap().revision, 2);
    }

    let after = fixture
        .maintenance()
        .status(pb::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(after.raft_index, before.raft_index);
}

#[tokio::test]
async fn invalid_txn_requests_are_rejected() {
    let fixture = MemberFixture::start_with(|config| config.max_txn_ops = 2).await;
    let mut kv = fixture.kv();
    let put = |key: &str| op(Request::RequestPut(put(key, "1")));
    let txn = |success| pb::TxnRequest {
        success,
        ..Default::default()
    };
    let refused = kv.txn(txn(vec![put("a"), put("b"), put("c")])).await;
    let text = "etcdserver: too many operations in txn request";
    assert_error(refused, Code::InvalidArgument, text);

    let refused = kv.txn(txn(vec![put("a"), put("a")])).await;
    let text = "etcdserver: duplicate key given in txn request";
    assert_error(refused, Code::InvalidArgument, text);

    let refused = kv.txn(txn(vec![pb::RequestOp::default()])).await;
    assert_error(refused, Code::InvalidArgument, "etcdserver: key not found");

    let compare = pb::TxnRequest {
        compare: vec![absent("")],
        ..Default::default()
    };
    let refused = kv.txn(compare).await;
    assert_error(
        refused,
        Code::InvalidArgument,
        "etcdserver: key is not provided",
    );
}

#[tokio::test]
async fn range_stream_sends_chunks_and_a_final_header() {
    let fixture = MemberFixture::start().await;
    for number in 0..35 {
        fixture.put(&format!("k/{number:02}"), "v").await;
    }

    let mut stream = fixture
        .kv()
        .range_stream(prefix("k/"))
        .await
        .unwrap()
        .into_inner();

    let mut chunks = Vec::new();
    while let Some(message) = stream.message().await.unwrap() {
        chunks.push(message.range_response.unwrap());
    }

    let keys: usize = chunks.iter().map(|chunk| chunk.kvs.len()).sum();
    assert_eq!(keys, 35);
    assert!(chunks.len() > 1);

    let (last, others) = chunks.split_last().unwrap();
    assert_eq!(last.count, 35);
    assert_eq!(last.header.unwrap().revision, 36);
    assert_eq!(last.header.unwrap().member_id, fixture.member.id());
    assert!(
        others
            .iter()
            .all(|chunk| chunk.header.is_none() && chunk.count == 0)
    );
}
