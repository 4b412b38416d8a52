//! Service Watch.

use catena_api::{
    EventType,
    etcd::etcdserverpb::{self as pb, watch_request::RequestUnion},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Streaming};

use crate::fixture::{MemberFixture, put, with_timeout};

/// A watch stream.
struct Stream {
    requests: mpsc::Sender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
}

impl Stream {
    async fn open(fixture: &MemberFixture) -> Self {
        let (requests, received) = mpsc::channel(16);
        let responses = fixture
            .watch()
            .watch(ReceiverStream::new(received))
            .await
            .unwrap();
        Self {
            requests,
            responses: responses.into_inner(),
        }
    }

    async fn send_request(&self, union: RequestUnion) {
        let request = pb::WatchRequest {
            request_union: Some(union),
        };
        self.requests.send(request).await.unwrap();
    }

    async fn next(&mut self) -> pb::WatchResponse {
        with_timeout(self.responses.message())
            .await
            .unwrap()
            .unwrap()
    }

    /// Creates a watch, and waits for the confirmation.
    async fn create(&mut self, request: pb::WatchCreateRequest) -> pb::WatchResponse {
        self.send_request(RequestUnion::CreateRequest(request))
            .await;
        let response = self.next().await;
        assert!(response.created);
        response
    }
}

fn watch(key: &str) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: key.to_owned().into(),
        ..Default::default()
    }
}

#[tokio::test]
async fn events_have_a_header_with_their_revision() {
    let fixture = MemberFixture::start().await;
    let mut stream = Stream::open(&fixture).await;
    let created = stream.create(watch("a")).await;
    assert_eq!(created.watch_id, 0);
    assert_eq!(created.header.unwrap().revision, 1);
    assert_eq!(created.header.unwrap().member_id, fixture.member.id());

    fixture.put("a", "1").await;
    let response = stream.next().await;
    assert_eq!(response.header.unwrap().revision, 2);

    let event = &response.events[0];
    assert_eq!(
        (event.kind(), event.kv().unwrap().value()),
        (EventType::Put, "1".into())
    );

    let delete = pb::DeleteRangeRequest {
        key: "a".into(),
        ..Default::default()
    };
    fixture.kv().delete_range(delete).await.unwrap();

    let response = stream.next().await;
    assert_eq!(response.events[0].kind(), EventType::Delete);
}

#[tokio::test]
async fn canceled_watch_is_confirmed_and_sends_no_events() {
    let fixture = MemberFixture::start().await;
    let mut stream = Stream::open(&fixture).await;
    stream.create(watch("a")).await;
    stream.create(watch("a")).await;
    let cancel = RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 0 });
    stream.send_request(cancel).await;
    let canceled = stream.next().await;
    assert!(canceled.canceled);
    assert_eq!(canceled.watch_id, 0);
    let unknown = RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id: 9 });
    stream.send_request(unknown).await;
    fixture.put("a", "1").await;
    assert_eq!(stream.next().await.watch_id, 1);
}

#[tokio::test]
async fn compaction_cancels_a_watch_of_compacted_revisions() {
    let fixture = MemberFixture::start().await;
    for value in ["1", "2", "3"] {
        fixture.put("a", value).await;
    }

    let compact = pb::CompactionRequest {
        revision: 4,
        physical: false,
    };
    fixture.kv().compact(compact).await.unwrap();

    let mut stream = Stream::open(&fixture).await;
    let from = pb::WatchCreateRequest {
        start_revision: 2,
        ..watch("a")
    };
    stream.create(from).await;

    let response = stream.next().await;
    assert!(response.canceled);
    assert_eq!(
        (response.compact_revision, response.header.unwrap().revision),
        (4, 0)
    );
    assert_eq!(response.cancel_reason, "");
}

#[tokio::test]
async fn progress_request_is_answered_after_all_events() {
    let fixture = MemberFixture::start().await;
    fixture.put("b", "1").await;
    let mut stream = Stream::open(&fixture).await;
    stream.create(watch("a")).await;
    stream
        .send_request(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}))
        .await;
    let progress = stream.next().await;
    assert_eq!((progress.watch_id, progress.events.len()), (-1, 0));
    assert_eq!(progress.header.unwrap().revision, 2);
}

#[tokio::test]
async fn large_response_is_fragmented_if_requested() {
    let fixture = MemberFixture::start_with(|config| config.max_request_bytes = 1 << 20).await;
    let mut stream = Stream::open(&fixture).await;
    let fragmented = pb::WatchCreateRequest {
        start_revision: 2,
        fragment: true,
        range_end: vec![0].into(),
        ..watch("k")
    };

    // Each value is slightly smaller than a request may be, so a response with both exceeds the
    // limit.
    for key in ["k1", "k2"] {
        fixture
            .kv()
            .put(put(key, &"v".repeat(900 << 10)))
            .await
            .unwrap();
    }
    stream.create(fragmented).await;

    let (mut events, mut fragments) = (0, Vec::new());
    while events < 2 {
        let response = stream.next().await;
        events += response.events.len();
        fragments.push(response.fragment);
    }
    // The last fragment is not marked.
    assert_eq!(fragments, [true, false]);
}

#[tokio::test]
async fn stopping_member_closes_its_streams() {
    let fixture = MemberFixture::start().await;
    let mut stream = Stream::open(&fixture).await;
    stream.create(watch("a")).await;
    let (_, ended) = tokio::join!(
        fixture.member.stop(),
        with_timeout(stream.responses.message())
    );
    let status = ended.unwrap_err();
    assert_eq!(
        (status.code(), status.message()),
        (Code::Unavailable, "etcdserver: server stopped")
    );
}

#[tokio::test]
async fn slow_stream_does_not_delay_others() {
    let fixture = MemberFixture::start().await;
    let mut slow = Stream::open(&fixture).await;
    slow.create(watch("k")).await;

    let value = "v".repeat(100 << 10);
    // Far more than the buffers of the connection can hold, and the client does not read yet.
    for _ in 0..100 {
        fixture.put("k", &value).await;
    }

    let mut quick = Stream::open(&fixture).await;
    quick.create(watch("other")).await;
    fixture.put("other", "1").await;
    assert_eq!(quick.next().await.events.len(), 1);

    let mut seen = 0;
    while seen < 100 {
        seen += slow.next().await.events.len();
    }
}

/// Streams that send equal responses share the encoded bytes. No stream may receive those of
/// another.
#[tokio::test]
async fn streams_of_one_connection_get_their_own_responses() {
    const STREAMS: i64 = 40;
    const PUTS: usize = 30;

    let fixture = MemberFixture::start().await;
    fixture.put("k", "before").await;

    let mut streams = Vec::new();
    for number in 0..STREAMS {
        let mut stream = Stream::open(&fixture).await;
        let request = pb::WatchCreateRequest {
            watch_id: number % 4,
            prev_kv: number % 3 == 0,
            ..watch(if number % 5 == 0 { "other" } else { "k" })
        };
        stream.create(request).await;
        streams.push(stream);
    }

    for number in 0..PUTS {
        fixture.put("k", &number.to_string()).await;
        fixture.put("other", &number.to_string()).await;
    }

    for (number, stream) in (0..STREAMS).zip(&mut streams) {
        let (key, before) = match number % 5 {
            0 => ("other", None),
            _ => ("k", Some("before".to_owned())),
        };

        let (mut values, mut previous) = (Vec::new(), Vec::new());
        while values.len() < PUTS {
            let response = stream.next().await;
            assert_eq!(response.watch_id, number % 4);
            for event in response.events {
                let kv = event.kv().unwrap();
                assert_eq!(kv.key(), key);
                values.push(kv.value());
                previous.push(event.prev_kv().map(|kv| kv.value()));
            }
        }

        let put = |number: usize| bytes::Bytes::from(number.to_string());
        assert_eq!(values, (0..PUTS).map(put).collect::<Vec<_>>());

        let expected = std::iter::once(before.map(Into::into))
            .chain((0..PUTS - 1).map(|number| Some(put(number))))
            .map(|value| value.filter(|_| number % 3 == 0));
        assert_eq!(previous, expected.collect::<Vec<_>>(), "stream {number}");
    }
}

/// Pending responses are sent together, in several batches.
#[tokio::test]
async fn accumulated_events_arrive_complete_and_in_order() {
    const PUTS: i64 = 300;

    let fixture = MemberFixture::start().await;
    let mut stream = Stream::open(&fixture).await;
    for key in ["k", "l"] {
        stream.create(watch(key)).await;
    }

    let value = "v".repeat(1000);
    let put = |number: i64| put(if number % 2 == 0 { "k" } else { "l" }, &value);
    for number in 0..PUTS {
        fixture.kv().put(put(number)).await.unwrap();
    }

    let mut next = [2, 3];
    while next.iter().min() < Some(&(PUTS + 2)) {
        let response = stream.next().await;
        let next = &mut next[response.watch_id as usize];
        for event in response.events {
            assert_eq!(event.kv().unwrap().view().mod_revision, *next);
            *next += 2;
        }
    }
}
