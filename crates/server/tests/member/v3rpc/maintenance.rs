//! Service Maintenance.

use catena_api::etcd::etcdserverpb::{self as pb, downgrade_request::DowngradeAction};
use tonic::Code;

use crate::fixture::{MemberFixture, assert_error, with_timeout};

#[tokio::test]
async fn status_describes_the_member() {
    let fixture = MemberFixture::start().await;
    fixture.put("a", "1").await;

    let status = fixture
        .maintenance()
        .status(pb::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(status.header.unwrap().revision, 2);
    assert_eq!(
        (status.version.as_str(), status.storage_version.as_str()),
        ("3.7.1", "3.7.0")
    );

    assert_eq!(
        (status.leader, status.is_learner),
        (fixture.member.id(), false)
    );
    assert_eq!(status.raft_index, status.raft_applied_index);
    assert!(status.raft_term >= 1 && status.raft_index >= 3);
    assert_eq!(status.db_size_quota, 2_147_483_648);
    assert_eq!(status.errors, [""; 0]);
    assert_eq!(status.downgrade_info, Some(pb::DowngradeInfo::default()));
}

#[tokio::test]
async fn downgrade_is_validated_but_not_executed() {
    let fixture = MemberFixture::start().await;
    let downgrade = |action: DowngradeAction, version: &str| pb::DowngradeRequest {
        action: action.into(),
        version: version.to_owned(),
    };

    let mut maintenance = fixture.maintenance();
    with_timeout(async {
        let decided = || downgrade(DowngradeAction::Cancel, "");
        while maintenance.downgrade(decided()).await.is_err() {
            tokio::task::yield_now().await;
        }
    })
    .await;

    for version in ["3.6", "3.6.0"] {
        let valid = maintenance
            .downgrade(downgrade(DowngradeAction::Validate, version))
            .await;
        assert_eq!(valid.unwrap().into_inner().version, "3.7");
    }

    let refused = maintenance
        .downgrade(downgrade(DowngradeAction::Validate, "3.5"))
        .await;
    let text = "etcdserver: invalid downgrade target version";
    assert_error(refused, Code::InvalidArgument, text);

    let refused = maintenance
        .downgrade(downgrade(DowngradeAction::Validate, "x"))
        .await;
    let text = "etcdserver: wrong downgrade target version format";
    assert_error(refused, Code::InvalidArgument, text);

    let refused = maintenance
        .downgrade(downgrade(DowngradeAction::Enable, "3.6"))
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::Unimplemented);

    let unknown = pb::DowngradeRequest {
        action: 9,
        version: "3.6".to_owned(),
    };
    let refused = maintenance.downgrade(unknown).await;
    assert_error(refused, Code::Unknown, "etcdserver: unknown method");
}

#[tokio::test]
async fn snapshot_is_a_bbolt_file_with_a_digest() {
    use catena_runtime::{Disk, OpenMode, SystemDisk};
    use catena_store::bbolt::{DigestCheck, Reader};

    let fixture = MemberFixture::start().await;
    for number in 0..100 {
        fixture.put(&format!("k{number}"), &"v".repeat(1000)).await;
    }
    let mut stream = fixture
        .maintenance()
        .snapshot(pb::SnapshotRequest {})
        .await
        .unwrap()
        .into_inner();
    let (mut file, mut remaining) = (Vec::new(), u64::MAX);
    while let Some(message) = with_timeout(stream.message()).await.unwrap() {
        assert_eq!((message.header, message.version.as_str()), (None, "3.7.0"));
        assert!(message.remaining_bytes <= remaining);
        remaining = message.remaining_bytes;
        file.extend(message.blob);
    }
    assert_eq!((remaining, file.len() % 512), (0, 32));
    let path = fixture.dir.path().join("snapshot.db");
    std::fs::write(&path, &file).unwrap();
    let opened = SystemDisk.open(&path, OpenMode::Read).unwrap();
    let status = Reader::open(opened, DigestCheck::Required)
        .unwrap()
        .status()
        .unwrap();
    assert_eq!((status.revision, status.version.as_str()), (101, "3.7.0"));
}
