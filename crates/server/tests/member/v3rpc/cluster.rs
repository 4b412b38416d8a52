//! Service Cluster, on a single member.

use catena_api::etcd::etcdserverpb as pb;
use tonic::Code;

use crate::fixture::{MemberFixture, assert_error};

#[tokio::test]
async fn invalid_member_changes_are_rejected() {
    let fixture = MemberFixture::start().await;
    let mut cluster = fixture.cluster();
    let add = |urls: &[&str]| pb::MemberAddRequest {
        peer_urls: urls.iter().map(|&url| url.to_owned()).collect(),
        is_learner: false,
    };

    for bad in [&[][..], &["nonsense"], &["http://127.0.0.1:1/path"]] {
        let refused = cluster.member_add(add(bad)).await;
        assert_error(
            refused,
            Code::InvalidArgument,
            "etcdserver: given member URLs are invalid",
        );
    }

    let taken = cluster.member_add(add(&["http://localhost:2380"])).await;
    assert_error(
        taken,
        Code::FailedPrecondition,
        "etcdserver: Peer URLs already exists",
    );

    let unknown = cluster
        .member_remove(pb::MemberRemoveRequest { id: 9 })
        .await;
    assert_error(unknown, Code::NotFound, "etcdserver: member not found");

    let unknown = cluster
        .member_promote(pb::MemberPromoteRequest { id: 9 })
        .await;
    assert_error(unknown, Code::NotFound, "etcdserver: member not found");

    let update = pb::MemberUpdateRequest {
        id: 9,
        peer_urls: vec!["http://127.0.0.1:9".to_owned()],
    };
    let unknown = cluster.member_update(update).await;
    assert_error(unknown, Code::NotFound, "etcdserver: member not found");

    let last = pb::MemberRemoveRequest {
        id: fixture.member.id(),
    };
    let refused = cluster.member_remove(last).await;
    let text = "etcdserver: re-configuration failed due to not enough started members";
    assert_error(refused, Code::FailedPrecondition, text);
}
