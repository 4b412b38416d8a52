//! The fake store, on which other crates run their tests, responds like a member.

use catena_client::{
    Kv, Result, Watcher,
    pb::{
        self,
        range_request::{SortOrder, SortTarget},
        watch_create_request::FilterType,
    },
    request::{self, Operation},
};
use framework::fake_store::FakeStore;

use crate::fixture::{MemberFixture, with_timeout};

const LEASE: i64 = 7;
const UNKNOWN_LEASE: i64 = 8;

#[derive(Clone, Debug)]
enum Call {
    Range(pb::RangeRequest),
    Put(pb::PutRequest),
    Delete(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Grant(i64),
    Renew(i64),
    TimeToLive(i64),
    Revoke(i64),
}

impl Call {
    /// Describes the response, without the fields that depend on the member or on the clock.
    async fn send(self, kv: &dyn Kv) -> Result<String> {
        let (header, body) = match self {
            Self::Range(request) => {
                let response = kv.range(request).await?;
                (response.header, describe(response))
            }
            Self::Put(request) => (kv.put(request).await?.header, String::new()),
            Self::Delete(request) => {
                let response = kv.delete_range(request).await?;
                (response.header, response.deleted.to_string())
            }
            Self::Txn(request) => {
                let response = kv.txn(request).await?;
                let ranges = response.responses.iter().map(request::range_response);
                let ranges = Vec::from_iter(ranges.map(describe));
                (
                    response.header,
                    format!("{} {ranges:?}", response.succeeded),
                )
            }
            Self::Grant(id) => {
                let lease = kv
                    .lease_grant(pb::LeaseGrantRequest { id, ttl: 600 })
                    .await?;
                (lease.header, format!("{} {}", lease.id, lease.ttl))
            }
            Self::Renew(id) => {
                let lease = kv.lease_renew(id).await?;
                (lease.header, format!("{} {}", lease.id, lease.ttl))
            }
            Self::TimeToLive(id) => {
                let request = pb::LeaseTimeToLiveRequest { id, keys: false };
                let lease = kv.lease_time_to_live(request).await?;
                (
                    lease.header,
                    format!("{} {}", lease.ttl.signum(), lease.granted_ttl),
                )
            }
            Self::Revoke(id) => (kv.lease_revoke(id).await?.header, String::new()),
        };
        Ok(format!("revision {}: {body}", header.unwrap().revision))
    }
}

fn describe(range: pb::RangeResponse) -> String {
    let kvs = Vec::from_iter(range.kvs.iter().map(pb::KeyValue::view));
    format!("{kvs:?}, count {}, more {}", range.count, range.more)
}

fn put(key: &'static str, lease: i64) -> pb::PutRequest {
    pb::PutRequest {
        lease,
        ..request::put(key, "value")
    }
}

fn txn(compare: pb::Compare, mut success: Vec<pb::RequestOp>) -> Call {
    success.push(request::get_prefix("k/").op());
    Call::Txn(pb::TxnRequest {
        compare: vec![compare],
        success,
        failure: vec![request::get("k/a").op()],
    })
}

/// No write creates two keys in `k/`, because their order by create revision would be undefined.
fn writes() -> Vec<Call> {
    let always = || request::absent("none");
    vec![
        Call::Put(put("k/c", 0)),
        Call::Put(put("k/c", 0)),
        Call::Put(put("k/b", UNKNOWN_LEASE)),
        Call::Grant(LEASE),
        Call::Grant(LEASE),
        Call::Put(put("k/b", LEASE)),
        txn(always(), vec![put("k/a", LEASE).op(), put("z", 0).op()]),
        txn(request::absent("k/a"), vec![put("k/a", 0).op()]),
        txn(request::created_at("k/c", 2), Vec::new()),
        txn(request::modified_at("k/c", 2), Vec::new()),
        txn(
            request::modified_at("k/c", 3),
            vec![request::delete("k/c").op(), put("k/d", 0).op()],
        ),
        txn(always(), vec![put("k/e", 0).op(), put("k/e", 0).op()]),
        txn(
            always(),
            vec![put("k/e", 0).op(), put("z", UNKNOWN_LEASE).op()],
        ),
        Call::Delete(request::delete("none")),
        Call::Put(put("k/c", 0)),
        Call::Revoke(LEASE),
        Call::Revoke(LEASE),
        Call::Delete(request::delete_prefix("k/")),
    ]
}

fn reads() -> Vec<Call> {
    let range = |change: fn(&mut pb::RangeRequest)| {
        let mut request = request::get_prefix("k/");
        change(&mut request);
        Call::Range(request)
    };

    vec![
        Call::Range(request::get("k/c")),
        range(|request| request.range_end = "\0".into()),
        range(|request| request.limit = 2),
        range(|request| request.keys_only = true),
        range(|request| request.count_only = true),
        range(|request| request.revision = 6),
        range(|request| request.min_mod_revision = 4),
        range(|request| request.max_mod_revision = 4),
        range(|request| {
            request.set_sort_target(SortTarget::Create);
            request.set_sort_order(SortOrder::Ascend);
            request.min_create_revision = 3;
        }),
        range(|request| {
            request.set_sort_target(SortTarget::Create);
            request.set_sort_order(SortOrder::Descend);
            request.max_create_revision = 4;
            request.limit = 1;
        }),
        Call::Renew(LEASE),
        Call::TimeToLive(LEASE),
    ]
}

#[tokio::test]
async fn fake_store_responds_like_a_member() {
    let fixture = MemberFixture::start().await;
    let real = fixture.member.kv();
    let fake = FakeStore::new();

    for (step, write) in writes().into_iter().enumerate() {
        for call in [write].into_iter().chain(reads()) {
            let expected = call.clone().send(&*real).await;
            let found = call.clone().send(&fake).await;
            assert_eq!(found, expected, "step {step}: {call:?}");
        }
    }
}

type Events = Vec<(pb::EventType, pb::KeyValueView)>;

async fn events_until(mut watcher: Watcher, last_key: &str) -> Events {
    let mut events = Events::new();
    while events.last().is_none_or(|(_, kv)| kv.key != last_key) {
        for event in with_timeout(watcher.next()).await.unwrap().events {
            events.push((event.kind(), event.kv().unwrap().view()));
        }
    }
    events
}

/// The events of a watch that runs during the writes, and of a filtered watch of their history.
async fn watch_writes(kv: &dyn Kv) -> [Events; 2] {
    kv.put(put("k/first", 0)).await.unwrap();
    let live = kv.watch(request::watch_prefix("k/")).await.unwrap();
    for write in writes() {
        let _some_are_refused = write.send(kv).await;
    }
    kv.put(put("k/last", 0)).await.unwrap();

    let past_puts = pb::WatchCreateRequest {
        start_revision: 4,
        filters: vec![FilterType::Nodelete.into()],
        ..request::watch_prefix("k/")
    };
    let past = kv.watch(past_puts).await.unwrap();
    [
        events_until(live, "k/last").await,
        events_until(past, "k/last").await,
    ]
}

#[tokio::test]
async fn fake_store_sends_the_events_of_a_member() {
    let fixture = MemberFixture::start().await;
    let expected = watch_writes(&*fixture.member.kv()).await;
    assert_eq!(watch_writes(&FakeStore::new()).await, expected);
}
