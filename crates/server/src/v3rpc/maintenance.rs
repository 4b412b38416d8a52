//! Service `etcdserverpb.Maintenance`. [`super::snapshot`] implements its snapshot stream.

use std::{sync::Arc, time::Duration};

use catena_api::{
    errors,
    etcd::etcdserverpb::{
        self as pb, alarm_request::AlarmAction, downgrade_request::DowngradeAction,
        maintenance_server::Maintenance,
    },
    grpc_timeout,
};
use catena_store::{Request as StoreRequest, Response as StoreResponse};
use futures_util::{TryFutureExt, stream::BoxStream};
use http::HeaderMap;
use tonic::{Request, Response, Status, metadata::MetadataMap};

use crate::{
    CLUSTER_VERSION, ETCD_VERSION,
    auth::Caller,
    error::{engine_error_status, to_status},
    server::Server,
    v3rpc::snapshot,
    write::unexpected_response,
};

/// Handlers of the service.
#[derive(Clone)]
pub(crate) struct MaintenanceService(pub(crate) Arc<Server>);

#[tonic::async_trait]
impl Maintenance for MaintenanceService {
    async fn alarm(
        &self,
        request: Request<pb::AlarmRequest>,
    ) -> Result<Response<pb::AlarmResponse>, Status> {
        let Self(server) = self;
        let caller = Caller::of(&request);
        let request = request.into_inner();
        if request.action == i32::from(AlarmAction::Get) {
            // An alarm that was just set on another member must be listed, as in etcd.
            server.ensure_linearizable().await?;
            return Ok(Response::new(server.alarms(request.alarm)));
        }

        match server.write(&caller, StoreRequest::Alarm(request)).await? {
            (StoreResponse::Alarm(mut response), header) => {
                response.header = Some(header);
                Ok(Response::new(response))
            }
            _ => Err(unexpected_response()),
        }
    }

    async fn status(
        &self,
        _request: Request<pb::StatusRequest>,
    ) -> Result<Response<pb::StatusResponse>, Status> {
        Ok(Response::new(self.0.status()))
    }

    async fn defragment(
        &self,
        request: Request<pb::DefragmentRequest>,
    ) -> Result<Response<pb::DefragmentResponse>, Status> {
        let Self(server) = self;
        tracing::info!("starting defragment");
        if server.leader().is_some() {
            // The client may have requested a compaction from another member just before, which
            // this member must apply first. Without a quorum, it defragments what it has.
            let _up_to_date = server.ensure_linearizable().await;
        }

        let defragment = server.defragment().map_err(|error| {
            tracing::error!(%error, "failed to defragment");
            Status::unknown(error.to_string())
        });
        let (caller, name) = (Caller::of(&request), server.config.name.clone());
        server
            .audited(&caller, "defragment", name, defragment)
            .await?;
        tracing::info!("finished defragment");
        Ok(Response::new(pb::DefragmentResponse { header: None }))
    }

    async fn hash(
        &self,
        _request: Request<pb::HashRequest>,
    ) -> Result<Response<pb::HashResponse>, Status> {
        let Self(server) = self;
        let reader = server.reader.clone();
        let hashed = server.run_blocking("hash", move || reader.hash()).await?;
        Ok(Response::new(pb::HashResponse {
            header: Some(server.header(server.reader.revision())),
            hash: hashed.map_err(|fatal| engine_error_status(&fatal))?,
        }))
    }

    async fn hash_kv(
        &self,
        request: Request<pb::HashKvRequest>,
    ) -> Result<Response<pb::HashKvResponse>, Status> {
        let Self(server) = self;
        let revision = request.into_inner().revision;
        let reader = server.reader.clone();
        let hashed = server.run_blocking("hash-kv", move || reader.hash_kv(revision));
        let hashed = hashed
            .await?
            .map_err(|error| server.read_error_status(error))?;
        Ok(Response::new(pb::HashKvResponse {
            header: Some(server.header(hashed.revision)),
            hash: hashed.hash,
            compact_revision: hashed.compact_revision,
            hash_revision: hashed.hash_revision,
        }))
    }

    type SnapshotStream = BoxStream<'static, Result<pb::SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        request: Request<pb::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let Self(server) = self;
        let (caller, name) = (Caller::of(&request), server.config.name.clone());
        let open = snapshot::stream(server.clone());
        let stream = server.audited(&caller, "snapshot", name, open).await?;
        Ok(Response::new(stream))
    }

    async fn move_leader(
        &self,
        request: Request<pb::MoveLeaderRequest>,
    ) -> Result<Response<pb::MoveLeaderResponse>, Status> {
        let Self(server) = self;
        let limit = requested_timeout(request.metadata());
        let limit = limit.unwrap_or(server.config.request_timeout());

        let (caller, pb::MoveLeaderRequest { target_id }) = Caller::split(request);
        let transfer = async {
            let moved = server.node.move_leader(target_id);
            match server.with_timeout(limit, moved).await {
                Some(moved) => moved.map_err(to_status),
                None => Err(errors::TIMEOUT_LEADER_TRANSFER.into()),
            }
        };
        server
            .audited(&caller, "move-leader", format!("{target_id:x}"), transfer)
            .await?;
        Ok(Response::new(pb::MoveLeaderResponse { header: None }))
    }

    async fn downgrade(
        &self,
        request: Request<pb::DowngradeRequest>,
    ) -> Result<Response<pb::DowngradeResponse>, Status> {
        let Self(server) = self;
        let request = request.into_inner();
        let version = match DowngradeAction::try_from(request.action) {
            Ok(DowngradeAction::Validate) => server.check_downgrade(&request.version)?,
            Ok(DowngradeAction::Enable) => {
                server.check_downgrade(&request.version)?;
                let text = "etcdserver: downgrade is not implemented: save a snapshot, and restore it with the older version";
                return Err(Status::unimplemented(text));
            }
            // There is never a downgrade in progress, so there is nothing to cancel.
            Ok(DowngradeAction::Cancel) => server.cluster_minor()?,
            Err(_) => return Err(errors::UNKNOWN_METHOD.into()),
        };

        Ok(Response::new(pb::DowngradeResponse {
            header: Some(server.header(server.reader.revision())),
            version,
        }))
    }
}

impl Server {
    /// The active alarms of a type; `NONE` selects all types.
    fn alarms(&self, kind: i32) -> pb::AlarmResponse {
        let mut alarms = self.reader.alarms();
        if kind != i32::from(pb::AlarmType::None) {
            alarms.retain(|alarm| alarm.alarm == kind);
        }
        pb::AlarmResponse {
            header: Some(self.header(self.reader.revision())),
            alarms,
        }
    }

    pub(crate) fn status(&self) -> pb::StatusResponse {
        let raft = self.node.status();
        let sizes = self.reader.sizes();
        let no_leader = raft.leader.is_none();
        let no_leader = no_leader.then(|| errors::NO_LEADER.text.to_owned());

        let alarms = self.reader.alarms();
        let errors = no_leader.into_iter().chain(alarms.iter().map(alarm_text));
        pb::StatusResponse {
            header: Some(self.header(self.reader.revision())),
            version: ETCD_VERSION.to_owned(),
            db_size: sizes.physical as i64,
            leader: raft.leader.unwrap_or_default(),
            raft_index: raft.committed,
            raft_term: raft.term,
            raft_applied_index: raft.applied,
            errors: errors.collect(),
            db_size_in_use: sizes.in_use as i64,
            is_learner: self.is_learner(),
            storage_version: CLUSTER_VERSION.to_owned(),
            db_size_quota: self.config.quota().map_or(-1, |quota| quota as i64),
            downgrade_info: Some(pb::DowngradeInfo::default()),
        }
    }

    /// The cluster version without the patch number.
    fn cluster_minor(&self) -> Result<String, Status> {
        let version = self.reader.cluster_version();
        let version = version.ok_or(errors::NO_DOWNGRADE_CLUSTER_VERSION)?;
        Ok(minor(&version).to_owned())
    }

    /// Checks whether a downgrade to `target` is valid, which must be one minor version lower.
    /// Returns the current version.
    fn check_downgrade(&self, target: &str) -> Result<String, Status> {
        let target = parse_version(target).ok_or(errors::DOWNGRADE_VERSION_FORMAT)?;
        let current = self.cluster_minor()?;
        let allowed =
            parse_version(&current).and_then(|(major, minor)| Some((major, minor.checked_sub(1)?)));
        if allowed == Some(target) {
            Ok(current)
        } else {
            Err(errors::DOWNGRADE_VERSION_INVALID.into())
        }
    }
}

/// Formats an alarm like etcd's `AlarmMember.String()`.
fn alarm_text(alarm: &pb::AlarmMember) -> String {
    let kind = pb::AlarmType::try_from(alarm.alarm).unwrap_or_default();
    format!("memberID:{} alarm:{}", alarm.member_id, kind.as_str_name())
}

/// Shortens `X.Y.Z` to `X.Y`.
pub(crate) fn minor(version: &str) -> &str {
    let end = version.match_indices('.').nth(1);
    end.map_or(version, |(end, _)| &version[..end])
}

/// Parses `X.Y` or `X.Y.Z` into major and minor version.
fn parse_version(text: &str) -> Option<(u32, u32)> {
    let numbers: Option<Vec<u32>> = text.split('.').map(|part| part.parse().ok()).collect();
    match numbers?.as_slice() {
        &[major, minor] | &[major, minor, _] => Some((major, minor)),
        _ => None,
    }
}

/// The client's timeout from the header `grpc-timeout`.
fn requested_timeout(metadata: &MetadataMap) -> Option<Duration> {
    let headers: &HeaderMap = metadata.as_ref();
    grpc_timeout::parse(headers.get("grpc-timeout")?.to_str().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_is_read_from_the_grpc_timeout_header() {
        let mut metadata = MetadataMap::new();
        assert_eq!(requested_timeout(&metadata), None);
        metadata.insert("grpc-timeout", "1500m".parse().unwrap());
        assert_eq!(
            requested_timeout(&metadata),
            Some(Duration::from_millis(1500))
        );
    }

    #[test]
    fn versions_have_two_or_three_numbers() {
        assert_eq!(parse_version("3.6"), Some((3, 6)));
        assert_eq!(parse_version("3.6.0"), Some((3, 6)));
        for wrong in ["", "3", "3.", "3.6.0.1", "v3.6", "3.x"] {
            assert_eq!(parse_version(wrong), None, "{wrong}");
        }
        assert_eq!(minor("3.7.0"), "3.7");
        assert_eq!(minor("3.7"), "3.7");
    }

    #[test]
    fn alarms_are_formatted_as_in_etcd() {
        let alarm = pb::AlarmMember {
            member_id: 10_276_657_743_932_975_437,
            alarm: 1,
        };
        assert_eq!(
            alarm_text(&alarm),
            "memberID:10276657743932975437 alarm:NOSPACE"
        );
    }
}
