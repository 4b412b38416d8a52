//! Commands for members and their storage.

mod alarm;
mod defrag;
mod downgrade;
mod endpoint;
mod endpoint_responses;
mod member;
mod member_responses;
mod move_leader;
mod snapshot;

use catena_api::etcd::etcdserverpb::{
    cluster_client::ClusterClient, maintenance_client::MaintenanceClient,
};
use catena_client::{
    Remote, Result, Retry,
    pb::{MemberListRequest, MemberListResponse, StatusRequest, StatusResponse},
};

pub(super) use self::{
    alarm::AlarmCommand,
    defrag::{DefragCommand, defragment},
    downgrade::DowngradeCommand,
    endpoint::EndpointCommand,
    member::MemberCommand,
    move_leader::MoveLeaderCommand,
    snapshot::SnapshotCommand,
};
use super::{failure::Failure, globals::GlobalFlags};

async fn member_list(store: &Remote, linearizable: bool) -> Result<MemberListResponse> {
    let request = MemberListRequest { linearizable };
    store
        .call(Retry::Always, request, |channel, request| async move {
            ClusterClient::new(channel).member_list(request).await
        })
        .await
}

async fn status(store: &Remote) -> Result<StatusResponse> {
    let request = StatusRequest {};
    store
        .call(Retry::Always, request, |channel, request| async move {
            MaintenanceClient::new(channel).status(request).await
        })
        .await
}

/// The endpoints in `--endpoints`, or those of all members if `cluster` is set.
async fn endpoints(cluster: bool, globals: &GlobalFlags) -> Result<Vec<String>, Failure> {
    if !cluster {
        return Ok(globals.endpoints());
    }

    let session = globals.connect().await?;
    let members = session
        .request(async |store| member_list(store, true).await)
        .await
        .map_err(|failure| {
            failure.within(
                "failed to fetch endpoints from etcd cluster member list: ",
                "",
            )
        })?;

    let urls = members
        .members
        .into_iter()
        .flat_map(|member| member.client_urls);
    Ok(urls.collect())
}
