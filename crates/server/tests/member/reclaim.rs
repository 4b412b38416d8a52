//! Members that compact and defragment near their quota.

use std::time::Duration;

use catena_api::etcd::etcdserverpb as pb;
use catena_client::request;
use catena_store::backend::Engine;
use tonic::Code;

use crate::fixture::{MemberFixture, get, put, with_timeout};

pub(crate) const QUOTA_BYTES: i64 = 16 << 20;

const VALUE_BYTES: usize = 100_000;

async fn start(engine: Engine) -> MemberFixture {
    MemberFixture::start_with(|config| (config.engine, config.quota_bytes) = (engine, QUOTA_BYTES))
        .await
}

pub(crate) async fn wait_for_room(fixture: &MemberFixture) {
    with_timeout(async {
        loop {
            let status = fixture.maintenance().status(pb::StatusRequest {}).await;
            let status = status.unwrap().into_inner();
            if status.db_size < QUOTA_BYTES * 3 / 4 && status.errors.is_empty() {
                return;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

/// Overwrites one key through `writer` until twice the quota is written, and waits for `reclaiming`
/// if it falls behind. Returns the last revision.
pub(crate) async fn write_twice_the_quota(
    writer: &MemberFixture,
    reclaiming: &MemberFixture,
) -> i64 {
    let value = "v".repeat(VALUE_BYTES);
    let mut revision = 0;
    for _ in 0..2 * QUOTA_BYTES as usize / VALUE_BYTES {
        // On a busy machine, the writes can be faster than the member that reclaims.
        let written = async {
            loop {
                match writer.kv().put(put("large", &value)).await {
                    Ok(response) => break response.into_inner().header.unwrap().revision,
                    Err(status) => assert_eq!(status.code(), Code::ResourceExhausted, "{status}"),
                }
                with_timeout(reclaiming.kv().range(get("kept")))
                    .await
                    .unwrap();
                wait_for_room(reclaiming).await;
            }
        };

        revision = with_timeout(written).await;
        tokio::time::sleep(Duration::from_millis(20)).await;
        wait_for_room(reclaiming).await;
    }
    revision
}

pub(crate) async fn is_readable_at(fixture: &MemberFixture, revision: i64) -> bool {
    let request = pb::RangeRequest {
        revision,
        ..get("large")
    };
    fixture.kv().range(request).await.is_ok()
}

#[tokio::test]
async fn old_versions_make_room_with_both_engines() {
    for engine in [Engine::Redb, Engine::Sled] {
        let mut fixture = start(engine).await;
        fixture.member.compact_near_quota();
        let first = fixture.put("kept", "1").await.revision;
        let watcher = fixture.member.kv().watch(request::watch("kept")).await;
        let mut watcher = watcher.unwrap();
        for _ in 0..5 {
            fixture.put("large", &"v".repeat(VALUE_BYTES)).await;
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
        assert!(is_readable_at(&fixture, first).await, "{engine:?}");

        let last = write_twice_the_quota(&fixture, &fixture).await;
        assert!(!is_readable_at(&fixture, first).await, "{engine:?}");
        assert!(is_readable_at(&fixture, last - 2).await, "{engine:?}");
        assert_eq!(fixture.get("kept").await.kvs[0].value(), "1");
        fixture.put("kept", "2").await;
        assert_eq!(with_timeout(watcher.next()).await.unwrap().events.len(), 1);
    }
}

#[tokio::test]
async fn a_member_that_history_has_filled_accepts_writes_again() {
    let mut fixture = start(Engine::Redb).await;
    let value = "v".repeat(VALUE_BYTES);
    while fixture.kv().put(put("large", &value)).await.is_ok() {}
    fixture.member.compact_near_quota();
    wait_for_room(&fixture).await;
    fixture.put("large", &value).await;
}

#[tokio::test]
async fn a_full_member_accepts_writes_after_keys_are_deleted() {
    let fixture = MemberFixture::start_with(|config| config.engine = Engine::Redb).await;
    let value = "v".repeat(VALUE_BYTES);
    for number in 0..=QUOTA_BYTES as usize / VALUE_BYTES {
        fixture.put(&format!("large{number}"), &value).await;
    }

    let dir = fixture.stop().await;
    let mut fixture = MemberFixture::start_in(dir, |config| {
        (config.engine, config.quota_bytes) = (Engine::Redb, QUOTA_BYTES)
    })
    .await;
    assert!(fixture.kv().put(put("large", "1")).await.is_err());
    fixture.member.compact_near_quota();

    // The first round finds nothing to free.
    with_timeout(async {
        let none = "etcd_disk_backend_defrag_duration_seconds_count 0";
        while crate::http::get(&fixture, "/metrics")
            .await
            .1
            .contains(none)
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;

    let all = request::delete_prefix("large");
    fixture.member.kv().delete_range(all).await.unwrap();
    wait_for_room(&fixture).await;
    fixture.put("large", &value).await;
}

#[tokio::test]
async fn alarm_that_is_raised_after_a_round_is_cleared() {
    let mut fixture = start(Engine::Redb).await;
    fixture.member.compact_near_quota();
    let raise = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: fixture.member.id(),
        alarm: pb::AlarmType::Nospace.into(),
    };
    fixture.maintenance().alarm(raise).await.unwrap();
    wait_for_room(&fixture).await;
    fixture.put("large", "1").await;
}

#[tokio::test]
async fn automatic_defragmentation_clears_the_alarm_of_a_former_member() {
    let mut fixture = start(Engine::Redb).await;
    let raise = pb::AlarmRequest {
        action: pb::alarm_request::AlarmAction::Activate.into(),
        member_id: fixture.member.id() ^ 1,
        alarm: pb::AlarmType::Nospace.into(),
    };
    fixture.maintenance().alarm(raise).await.unwrap();
    fixture.member.defragment_automatically();
    wait_for_room(&fixture).await;
    fixture.put("large", "1").await;
}

#[tokio::test]
async fn compaction_of_every_second_record_hardly_grows_the_file() {
    let fixture = start(Engine::Redb).await;
    let (value, mut revision) = ("v".repeat(20_000), 0);
    for number in 0..250 {
        fixture.put(&format!("kept{number}"), &value).await;
        revision = fixture.put("overwritten", &value).await.revision;
    }

    let physical = true;
    fixture
        .kv()
        .compact(pb::CompactionRequest { revision, physical })
        .await
        .unwrap();

    let status = fixture.maintenance().status(pb::StatusRequest {}).await;
    let size = status.unwrap().into_inner().db_size;
    assert!(size < 11_500_000, "{size} bytes after writing 10 MB");
}
