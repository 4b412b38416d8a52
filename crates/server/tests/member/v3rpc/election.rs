//! Service Election.

use catena_api::etcd::electionpb::{
    CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest,
};
use tonic::Code;

use crate::fixture::{MemberFixture, assert_error, with_timeout};

fn name() -> LeaderRequest {
    LeaderRequest {
        name: "name".into(),
    }
}

async fn campaign(fixture: &MemberFixture, value: &'static str) -> LeaderKey {
    let request = CampaignRequest {
        name: "name".into(),
        lease: 0,
        value: value.into(),
    };
    let won = with_timeout(fixture.election().campaign(request))
        .await
        .unwrap();
    won.into_inner().leader.unwrap()
}

#[tokio::test]
async fn leader_can_proclaim_and_resign() {
    let fixture = MemberFixture::start().await;
    let mut observer = fixture
        .election()
        .observe(name())
        .await
        .unwrap()
        .into_inner();

    let leader = campaign(&fixture, "first").await;
    assert_eq!((leader.name.as_ref(), leader.rev), (&b"name"[..], 2));

    let seen = with_timeout(observer.message()).await.unwrap().unwrap();
    assert_eq!(seen.kv.unwrap().value(), "first");

    let proclaim = ProclaimRequest {
        leader: Some(leader.clone()),
        value: "second".into(),
    };
    fixture.election().proclaim(proclaim.clone()).await.unwrap();

    let seen = with_timeout(observer.message()).await.unwrap().unwrap();
    assert_eq!(seen.kv.unwrap().value(), "second");

    let found = fixture
        .election()
        .leader(name())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(found.kv.unwrap().key(), leader.key);

    let resign = ResignRequest {
        leader: Some(leader),
    };
    fixture.election().resign(resign.clone()).await.unwrap();
    fixture.election().resign(resign).await.unwrap();

    let refused = fixture.election().proclaim(proclaim).await;
    assert_error(refused, Code::Unknown, "election: not leader");
    let refused = fixture.election().leader(name()).await;
    assert_error(refused, Code::Unknown, "election: no leader");
}
