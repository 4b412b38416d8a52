//! Request size limits, the storage quota, request metadata, and compression.

use std::{io::Write, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_runtime::{BoxFuture, Clock, Runtime, SystemClock};
use catena_server::Member;
use flate2::{Compression, write::GzEncoder};
use futures_util::stream;
use http_body_util::StreamBody;
use hyper::body::Frame;
use prost::Message;
use tonic::{Code, Request, Status, body::Body};
use tower::{Service, ServiceExt};

use crate::fixture::{MemberFixture, assert_error, config, connect, get, put, with_timeout};

#[tokio::test]
async fn large_requests_are_rejected_by_size() {
    let fixture = MemberFixture::start().await;
    let put_of = |bytes: usize| put("k", &"v".repeat(bytes));
    fixture.kv().put(put_of(1_572_864 - 64)).await.unwrap();

    let refused = fixture.kv().put(put_of(1_572_864)).await;
    assert_error(
        refused,
        Code::InvalidArgument,
        "etcdserver: request is too large",
    );

    let beyond = put_of(3 << 20);
    let length = beyond.encoded_len();
    let text = format!("grpc: received message larger than max ({length} vs. 2097152)");
    assert_error(
        fixture.kv().put(beyond).await,
        Code::ResourceExhausted,
        &text,
    );
    assert_eq!(fixture.get("k").await.kvs[0].value().len(), 1_572_864 - 64);
}

#[tokio::test]
async fn quota_below_the_size_of_an_empty_database_counts_the_data() {
    let fixture = MemberFixture::start_with(|config| {
        (config.engine, config.quota_bytes) = (catena_store::backend::Engine::Redb, 16 << 10);
    })
    .await;
    fixture.put("small", "v").await;
    let large = fixture.kv().put(put("large", &"v".repeat(16 << 10))).await;
    let text = "etcdserver: mvcc: database space exceeded";
    assert_error(large, Code::ResourceExhausted, text);
}

#[tokio::test]
async fn full_database_rejects_writes_and_raises_the_alarm() {
    // The in-memory engine has no files, so its size is that of the data.
    let fixture = MemberFixture::start_with(|config| config.quota_bytes = 256 << 10).await;
    let mut refused = None;
    for number in 0..100 {
        let written = fixture
            .kv()
            .put(put(&format!("k{number}"), &"v".repeat(16 << 10)))
            .await;
        if let Err(status) = written {
            refused = Some(status);
            break;
        }
    }

    let refused = refused.expect("the quota is smaller than what was written");
    let text = "etcdserver: mvcc: database space exceeded";
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::ResourceExhausted, text)
    );

    // The quota is checked before the request is validated. The second request would fit, but the
    // alarm is active. The first has the size of the quota, because a flush can make a little room.
    for refused in [put("", &"v".repeat(256 << 10)), put("k", "")] {
        let refused = fixture.kv().put(refused).await;
        assert_error(refused, Code::ResourceExhausted, text);
    }

    let grant = pb::LeaseGrantRequest { id: 1, ttl: 60 };
    assert_error(
        fixture.lease().lease_grant(grant).await,
        Code::ResourceExhausted,
        text,
    );

    let alarms = fixture
        .maintenance()
        .alarm(pb::AlarmRequest::default())
        .await
        .unwrap()
        .into_inner();

    let expected = pb::AlarmMember {
        member_id: fixture.member.id(),
        alarm: pb::AlarmType::Nospace.into(),
    };
    assert_eq!(alarms.alarms, [expected]);

    let status = fixture
        .maintenance()
        .status(pb::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        status.errors,
        [format!("memberID:{} alarm:NOSPACE", fixture.member.id())]
    );

    fixture.get("k0").await;
    let delete = pb::DeleteRangeRequest {
        key: "k0".into(),
        ..Default::default()
    };
    fixture.kv().delete_range(delete).await.unwrap();
}

#[tokio::test]
async fn request_metadata_is_checked() {
    let fixture = MemberFixture::start().await;
    let mut request = Request::new(get("a"));
    request
        .metadata_mut()
        .insert("hasleader", "true".parse().unwrap());
    request
        .metadata_mut()
        .insert("client-api-version", "3.7.1".parse().unwrap());
    fixture.kv().range(request).await.unwrap();

    let mut request = Request::new(get("a"));
    let raw = http::HeaderValue::from_bytes(&[0xff]).unwrap();
    request
        .metadata_mut()
        .as_mut()
        .insert("client-api-version", raw);

    let refused = fixture.kv().range(request).await;
    let text = "etcdserver: invalid client api version";
    assert_error(refused, Code::InvalidArgument, text);
}

/// Calls a unary RPC with a message compressed by gzip. Returns the status in the response headers;
/// a response with a message has none.
async fn call_compressed(
    fixture: &MemberFixture,
    path: &str,
    message: &impl Message,
) -> Option<Code> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(&message.encode_to_vec()).unwrap();
    let message = encoder.finish().unwrap();
    let length = (message.len() as u32).to_be_bytes();
    let body = [&[1][..], &length, &message].concat();
    let request = http::Request::post(fixture.url(path))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("grpc-encoding", "gzip")
        .body(Body::new(http_body_util::Full::from(body)))
        .unwrap();
    let mut channel = fixture.channel.clone();
    let response = channel.ready().await.unwrap().call(request).await.unwrap();
    Status::from_header_map(response.headers()).map(|status| status.code())
}

#[tokio::test]
async fn compressed_requests_are_answered() {
    let fixture = MemberFixture::start().await;
    let value = "v".repeat(10_000);
    let put = call_compressed(&fixture, "/etcdserverpb.KV/Put", &put("k", &value)).await;
    assert_eq!(put, None);
    assert_eq!(fixture.get("k").await.kvs[0].value(), value.as_bytes());
    // tonic serves this one.
    let status = pb::StatusRequest {};
    let path = "/etcdserverpb.Maintenance/Status";
    assert_eq!(call_compressed(&fixture, path, &status).await, None);
}

/// A clock that shortens waits of 30 seconds, the time in which a client must send a message.
struct ImpatientClock(SystemClock);

impl Clock for ImpatientClock {
    fn now(&self) -> Duration {
        self.0.now()
    }

    fn unix_secs(&self) -> u64 {
        self.0.unix_secs()
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        match duration.as_secs() {
            30 => self.0.sleep(duration / 100),
            _ => self.0.sleep(duration),
        }
    }
}

/// A client that has disappeared after the head of its request must not hold a write permit until
/// its connection is closed.
#[tokio::test]
async fn call_without_a_message_ends() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Runtime {
        clock: Arc::new(ImpatientClock(SystemClock::new())),
        ..Runtime::system()
    };
    let member = Member::start(config(&dir), runtime).await.unwrap();
    with_timeout(member.ready()).await;

    let mut channel = connect(&member).await;
    let nothing = StreamBody::new(stream::pending::<Result<Frame<Bytes>, Status>>());
    let address = member.client_addrs()[0];
    let request = http::Request::post(format!("http://{address}/etcdserverpb.KV/Put"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Body::new(nothing))
        .unwrap();
    let response = with_timeout(channel.ready().await.unwrap().call(request)).await;
    let status = Status::from_header_map(response.unwrap().headers()).unwrap();
    assert_eq!(status.code(), Code::DeadlineExceeded);
}

/// F4. The responses exceed the memory of their pool, and the last ones even exceed it alone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_reads_take_turns_instead_of_failing() {
    let fixture = MemberFixture::start().await;
    for key in ["large/a", "large/b"] {
        fixture.put(key, &"v".repeat(1 << 20)).await;
    }

    let read = async |copies: usize| {
        let range = pb::request_op::Request::RequestRange(crate::fixture::prefix("large/"));
        let txn = pb::TxnRequest {
            success: vec![
                pb::RequestOp {
                    request: Some(range)
                };
                copies
            ],
            ..Default::default()
        };
        let mut kv = fixture.kv().max_decoding_message_size(usize::MAX);
        let response = kv.txn(txn).await.unwrap().into_inner();
        assert_eq!(prost::Message::encoded_len(&response) >> 20, 2 * copies);
    };
    futures_util::future::join_all([25, 25, 25, 65, 65].map(read)).await;
}
