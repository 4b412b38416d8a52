//! Service Health.

use catena_api::etcd::health::{HealthCheckRequest, health_check_response::ServingStatus};
use tonic::Code;

use crate::fixture::{MemberFixture, assert_error, with_timeout};

fn service(service: &str) -> HealthCheckRequest {
    HealthCheckRequest {
        service: service.to_owned(),
    }
}

#[tokio::test]
async fn only_the_whole_member_has_a_health_status() {
    let fixture = MemberFixture::start().await;
    let healthy = fixture
        .health()
        .check(service(""))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(healthy.status(), ServingStatus::Serving);

    let unknown = fixture.health().check(service("other")).await;
    assert_error(unknown, Code::NotFound, "unknown service");

    let mut watched = fixture
        .health()
        .watch(service(""))
        .await
        .unwrap()
        .into_inner();
    let first = with_timeout(watched.message()).await.unwrap().unwrap();
    assert_eq!(first.status(), ServingStatus::Serving);
}
