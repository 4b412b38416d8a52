//! Requests about the cluster, which `rebuild` and `migrate` share. All of them may be repeated.

use catena_api::etcd::etcdserverpb::{
    self as pb, alarm_request::AlarmAction, cluster_client::ClusterClient,
    maintenance_client::MaintenanceClient,
};
use catena_client::{Remote, Result, Retry};

/// The status of one member. Needs no quorum.
pub(crate) async fn status(store: &Remote) -> Result<pb::StatusResponse> {
    let request = pb::StatusRequest {};
    let call = store.call(Retry::Always, request, |channel, request| async move {
        MaintenanceClient::new(channel).status(request).await
    });
    call.await
}

/// The members, confirmed by a quorum.
pub(crate) async fn members(store: &Remote) -> Result<pb::MemberListResponse> {
    let request = pb::MemberListRequest { linearizable: true };
    let call = store.call(Retry::Always, request, |channel, request| async move {
        ClusterClient::new(channel).member_list(request).await
    });
    call.await
}

/// Lists, raises or clears alarms of the type CORRUPT. Returns their member ids.
pub(crate) async fn alarm(store: &Remote, action: AlarmAction, member_id: u64) -> Result<Vec<u64>> {
    let request = pb::AlarmRequest {
        action: action.into(),
        member_id,
        alarm: pb::AlarmType::Corrupt.into(),
    };
    let call = store.call(Retry::Always, request, |channel, request| async move {
        MaintenanceClient::new(channel).alarm(request).await
    });
    Ok(call.await?.alarms.iter().map(|it| it.member_id).collect())
}
