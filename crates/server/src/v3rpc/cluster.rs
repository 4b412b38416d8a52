//! Service `etcdserverpb.Cluster`.

use std::sync::Arc;

use catena_api::{
    errors,
    etcd::etcdserverpb::{self as pb, cluster_server::Cluster},
};
use catena_store::Member;
use catena_text::MemberUrl;
use futures_util::TryFutureExt;
use tonic::{Request, Response, Status};

use crate::{auth::Caller, error::to_status, server::Server};

/// No member is added if there is no leader for this number of election timeouts. By default, this
/// is less than the timeout of etcdctl.
const LEADERLESS_ELECTIONS_MAX: u32 = 3;

/// Handlers of the service.
#[derive(Clone)]
pub(crate) struct ClusterService(pub(crate) Arc<Server>);

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_add(
        &self,
        request: Request<pb::MemberAddRequest>,
    ) -> Result<Response<pb::MemberAddResponse>, Status> {
        let Self(server) = self;
        let caller = Caller::of(&request);
        let pb::MemberAddRequest {
            peer_urls,
            is_learner,
        } = request.into_inner();
        let mut peer_urls = parse_urls(&peer_urls)?;
        peer_urls.sort_unstable();

        let target = peer_urls.join(",");
        let add = async {
            if server.config.strict_reconfig {
                check_quorum(server).await?;
            }
            let added = if is_learner {
                server.node.add_learner(peer_urls).await
            } else {
                server.node.add_member(peer_urls).await
            };
            added.map_err(to_status)
        };

        let (member, members) = server.audited(&caller, "member-add", target, add).await?;
        tracing::info!(
            added_peer_id = format!("{:x}", member.id),
            added_peer_peer_urls = ?member.peer_urls,
            is_learner,
            "added member"
        );
        Ok(Response::new(pb::MemberAddResponse {
            header: Some(server.header(0)),
            member: Some(to_proto(member)),
            members: to_sorted_proto(members),
        }))
    }

    async fn member_remove(
        &self,
        request: Request<pb::MemberRemoveRequest>,
    ) -> Result<Response<pb::MemberRemoveResponse>, Status> {
        let Self(server) = self;
        let (caller, pb::MemberRemoveRequest { id }) = Caller::split(request);
        let remove = server.node.remove_member(id).map_err(to_status);
        let members = server
            .audited(&caller, "member-remove", format!("{id:x}"), remove)
            .await?;
        tracing::info!(removed_remote_peer_id = format!("{id:x}"), "removed member");
        Ok(Response::new(pb::MemberRemoveResponse {
            header: Some(server.header(0)),
            members: to_sorted_proto(members),
        }))
    }

    async fn member_update(
        &self,
        request: Request<pb::MemberUpdateRequest>,
    ) -> Result<Response<pb::MemberUpdateResponse>, Status> {
        let Self(server) = self;
        let (caller, pb::MemberUpdateRequest { id, peer_urls }) = Caller::split(request);
        let peer_urls = parse_urls(&peer_urls)?;
        let update = server.node.update_member(id, peer_urls).map_err(to_status);
        let members = server
            .audited(&caller, "member-update", format!("{id:x}"), update)
            .await?;
        Ok(Response::new(pb::MemberUpdateResponse {
            header: Some(server.header(0)),
            members: to_sorted_proto(members),
        }))
    }

    async fn member_list(
        &self,
        request: Request<pb::MemberListRequest>,
    ) -> Result<Response<pb::MemberListResponse>, Status> {
        let Self(server) = self;
        if request.into_inner().linearizable {
            server.ensure_linearizable().await?;
        }
        let members = server.reader.members();
        Ok(Response::new(pb::MemberListResponse {
            header: Some(server.header(0)),
            members: members.present.values().cloned().map(to_proto).collect(),
        }))
    }

    async fn member_promote(
        &self,
        request: Request<pb::MemberPromoteRequest>,
    ) -> Result<Response<pb::MemberPromoteResponse>, Status> {
        let Self(server) = self;
        let (caller, pb::MemberPromoteRequest { id }) = Caller::split(request);
        let promote = async {
            let promoted = server.node.promote_member(id).await;
            server.metrics.count_promotion(&promoted);
            promoted.map_err(to_status)
        };
        let members = server
            .audited(&caller, "member-promote", format!("{id:x}"), promote)
            .await?;

        tracing::info!(promoted_member_id = format!("{id:x}"), "promote member");
        Ok(Response::new(pb::MemberPromoteResponse {
            header: Some(server.header(0)),
            members: to_sorted_proto(members),
        }))
    }
}

/// Fails if there is no leader and none is elected soon. Without this check, the client would wait
/// until its own timeout and not learn the reason.
async fn check_quorum(server: &Server) -> Result<(), Status> {
    let mut leadership = server.leadership_changes();
    let elected = async move {
        let leader = leadership.wait_for(|known| known.leader.is_some());
        leader.await.is_ok()
    };
    let limit = LEADERLESS_ELECTIONS_MAX * server.config.election;
    match server.with_timeout(limit, elected).await {
        Some(_) => Ok(()),
        None => Err(errors::UNHEALTHY.into()),
    }
}

/// Requires at least one peer URL, and that all are valid. Returns them as other members need them,
/// without spaces. etcd does not check the URLs of an update, and an invalid URL crashes the other
/// members.
fn parse_urls(urls: &[String]) -> Result<Vec<String>, Status> {
    let parse = |text: &String| {
        // Only flags may omit the scheme.
        text.split_once("://")?;
        Some(text.parse::<MemberUrl>().ok()?.to_string())
    };
    let parsed: Option<Vec<String>> = urls.iter().map(parse).collect();
    parsed
        .filter(|urls| !urls.is_empty())
        .ok_or_else(|| errors::BAD_URLS.into())
}

pub(crate) fn to_proto(member: Member) -> pb::Member {
    pb::Member {
        id: member.id,
        name: member.name,
        peer_urls: member.peer_urls,
        client_urls: member.client_urls,
        is_learner: member.is_learner,
    }
}

fn to_sorted_proto(mut members: Vec<Member>) -> Vec<pb::Member> {
    members.sort_by_key(|member| member.id);
    members.into_iter().map(to_proto).collect()
}
