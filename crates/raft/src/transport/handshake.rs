//! The handshake at the beginning of a connection, and discovery.

use std::sync::Arc;

use catena_api::peer::{
    DiscoverRequest, DiscoverResponse, HelloRequest, HelloResponse, Member as PeerMember,
    door_server::Door,
};
use catena_store::Member;
use tonic::{Request, Response, Status};

use super::{
    PROTOCOL_VERSION,
    incarnations::IncarnationCheck,
    level::{self, PROTOCOL_VERSION_MAX},
    network::TransportShared,
    sessions::Sessions,
};
use crate::{Node, runtime::blocking, wire::method};

/// The beginning of the text that refuses a member of another cluster.
pub(super) const CLUSTER_MISMATCH: &str = "cluster ID mismatch";

/// Implements the gRPC service `Door`.
pub(super) struct HandshakeService {
    pub(super) shared: Arc<TransportShared>,
    pub(super) sessions: Arc<Sessions>,
    pub(super) node: Node,
}

impl HandshakeService {
    fn check(&self, hello: &HelloRequest) -> Result<(), String> {
        let own = &self.shared.identity;
        if !(PROTOCOL_VERSION..=PROTOCOL_VERSION_MAX).contains(&hello.protocol_version) {
            return Err(format!(
                "protocol version mismatch: {:x} speaks {}, {:x} speaks \
                 {PROTOCOL_VERSION_MAX}; upgrade the older one",
                hello.from, hello.protocol_version, own.member_id
            ));
        }

        if hello.cluster_id != own.cluster_id {
            // A restore with other members or another token gives the cluster another id.
            if self.shared.is_restored {
                self.shared.introducer.note_old_member(hello.from);
            }
            return Err(format!(
                "{CLUSTER_MISMATCH}: {:x} is in cluster {:x}, {:x} in cluster {:x}; check \
                 --initial-cluster and --initial-cluster-token",
                hello.from, hello.cluster_id, own.member_id, own.cluster_id
            ));
        }

        // This comes first, because all ids that a removed member knows may have been replaced.
        if self.node.reader().is_removed(hello.from) {
            return Err(method::removed_refusal(hello.from));
        }
        if hello.to != own.member_id || hello.from == own.member_id {
            return Err(format!(
                "member ID mismatch: {:x} tried to reach {:x} and reached {:x}; check the peer \
                 URLs",
                hello.from, hello.to, own.member_id
            ));
        }
        Ok(())
    }

    /// Checks that the member has the same data directory as before. The incarnation is recorded
    /// only once the member is listed in the store.
    async fn check_incarnation(&self, hello: &HelloRequest) -> Result<(), Status> {
        let (from, incarnation) = (hello.from, hello.incarnation);
        let is_listed = || self.node.reader().member(from).is_some();
        match self.shared.incarnations.check(from, incarnation) {
            IncarnationCheck::Matches => Ok(()),
            IncarnationCheck::Differs => {
                Err(Status::failed_precondition(method::data_loss_refusal(from)))
            }
            IncarnationCheck::Unknown if !is_listed() => Ok(()),
            // A stale incarnation would block the caller's own restore. So a restored member records
            // only the peers that accept its calls.
            IncarnationCheck::Unknown if self.shared.is_restored => {
                if self.shared.has_missed_restore(&self.node, from).await {
                    return Err(Status::failed_precondition(method::missed_restore_refusal(
                        from,
                    )));
                }
                Ok(())
            }
            IncarnationCheck::Unknown => self.shared.record_incarnation(from, incarnation).await,
        }
    }
}

impl TransportShared {
    /// Records the incarnation of a member.
    pub(super) async fn record_incarnation(
        self: &Arc<Self>,
        id: u64,
        incarnation: u64,
    ) -> Result<(), Status> {
        let shared = self.clone();
        let record = move || {
            let present = shared.addresses.ids();
            shared.incarnations.record(id, incarnation, &present)
        };
        blocking(&self.runtime, "record incarnation", record)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))
    }
}

#[tonic::async_trait]
impl Door for HandshakeService {
    async fn hello(
        &self,
        request: Request<HelloRequest>,
    ) -> Result<Response<HelloResponse>, Status> {
        let outdated = level::refusal(&request, self.node.level());
        let hello = request.into_inner();
        let log_refusal = |status: &Status| {
            tracing::warn!(
                from = format_args!("{:x}", hello.from),
                what = status.message(),
                "refused peer"
            );
        };

        self.check(&hello)
            .map_err(Status::failed_precondition)
            .inspect_err(log_refusal)?;
        self.check_incarnation(&hello)
            .await
            .inspect_err(log_refusal)?;
        if let Some(text) = outdated {
            return Err(Status::failed_precondition(text)).inspect_err(log_refusal);
        }

        let level = hello.protocol_version - PROTOCOL_VERSION;
        let adopted = self.node.adopt_level(level).await;
        adopted.map_err(|error| Status::unavailable(error.to_string()))?;

        let random = &self.shared.runtime.random;
        let session = format!("{:016x}{:016x}", random.next_u64(), random.next_u64());
        if !self.sessions.open(hello.from, session.clone()) {
            let status =
                Status::failed_precondition("too many members have sessions with this one");
            log_refusal(&status);
            return Err(status);
        }

        self.shared.handshakes.count(hello.from);
        Ok(Response::new(HelloResponse {
            incarnation: self.shared.identity.incarnation,
            session,
            has_links: true,
        }))
    }

    async fn discover(
        &self,
        request: Request<DiscoverRequest>,
    ) -> Result<Response<DiscoverResponse>, Status> {
        if let Some(text) = level::refusal(&request, self.node.level()) {
            return Err(Status::failed_precondition(text));
        }

        let members = self.node.reader().members();
        if members.present.is_empty() {
            return Err(Status::unavailable("the cluster is not bootstrapped yet"));
        }

        let member = |member: &Member| PeerMember {
            id: member.id,
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            is_learner: member.is_learner,
            met: self.shared.incarnations.is_known(member.id),
        };

        Ok(Response::new(DiscoverResponse {
            cluster_id: self.shared.identity.cluster_id,
            members: members.present.values().map(member).collect(),
        }))
    }
}
