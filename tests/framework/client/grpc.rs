//! A gRPC client of one member, on the generated stubs.
//!
//! It does not retry, fail over or reconnect streams, so a test sees each answer of the member.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use catena_api::etcd::{
    electionpb::election_client::ElectionClient,
    etcdserverpb::{
        self as pb, auth_client::AuthClient, cluster_client::ClusterClient, kv_client::KvClient,
        lease_client::LeaseClient, maintenance_client::MaintenanceClient,
        watch_client::WatchClient,
    },
    health::health_client::HealthClient,
    lockpb::lock_client::LockClient,
};
use catena_tls::TlsContext;
use tonic::{Status, transport::Channel};

use super::connection::{Connection, Token, channel};

/// Longer than a member's own time limit for a request (7 s), so the test sees the member's error
/// and not a timeout of the client.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Large enough for every response.
const MESSAGE_BYTES_MAX: usize = 1 << 30;

/// A connection to one member; cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    token: Token,
}

impl Client {
    /// Returns a client of the member at this client URL. It connects on first use, and again after
    /// a failure.
    pub fn new(endpoint: &str) -> Result<Self> {
        Self::open(endpoint, None)
    }

    /// Like [`Client::new`], with TLS.
    pub(crate) fn with_tls(endpoint: &str, tls: TlsContext) -> Result<Self> {
        Self::open(endpoint, Some(tls))
    }

    fn open(endpoint: &str, tls: Option<TlsContext>) -> Result<Self> {
        Ok(Self {
            channel: channel(endpoint, tls)?,
            token: Token::default(),
        })
    }

    /// Returns a client on the same connection that sends this token with each call.
    pub fn with_token(&self, token: &str) -> Result<Self> {
        Ok(Self {
            channel: self.channel.clone(),
            token: Token(Some(token.parse()?)),
        })
    }

    /// Logs in, and returns the token.
    pub async fn login(&self, name: &str, password: &str) -> Result<String, Status> {
        let (name, password) = (name.to_owned(), password.to_owned());
        let request = with_timeout(pb::AuthenticateRequest { name, password });
        Ok(self.auth().authenticate(request).await?.into_inner().token)
    }

    fn connection(&self) -> Connection {
        Connection::new(self.channel.clone(), self.token.clone())
    }

    /// The stub of the service KV.
    pub fn kv(&self) -> KvClient<Connection> {
        KvClient::new(self.connection())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The stub of the service Watch.
    pub fn watch(&self) -> WatchClient<Connection> {
        WatchClient::new(self.connection()).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The stub of the service Lease.
    pub fn lease(&self) -> LeaseClient<Connection> {
        LeaseClient::new(self.connection())
    }

    /// The stub of the service Cluster.
    pub fn cluster(&self) -> ClusterClient<Connection> {
        ClusterClient::new(self.connection())
    }

    /// The stub of the service Maintenance.
    pub fn maintenance(&self) -> MaintenanceClient<Connection> {
        MaintenanceClient::new(self.connection())
    }

    /// The stub of the service Auth.
    pub fn auth(&self) -> AuthClient<Connection> {
        AuthClient::new(self.connection())
    }

    /// The stub of the service Lock.
    pub fn lock(&self) -> LockClient<Connection> {
        LockClient::new(self.connection())
    }

    /// The stub of the service Election.
    pub fn election(&self) -> ElectionClient<Connection> {
        ElectionClient::new(self.connection())
    }

    /// The stub of gRPC's health service.
    pub fn health(&self) -> HealthClient<Connection> {
        HealthClient::new(self.connection())
    }

    /// Sends a range request.
    pub async fn range(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
        Ok(self.kv().range(with_timeout(request)).await?.into_inner())
    }

    /// Reads one key, linearizable.
    pub async fn get(&self, key: impl Into<Bytes>) -> Result<pb::RangeResponse, Status> {
        self.range(pb::RangeRequest {
            key: key.into(),
            ..Default::default()
        })
        .await
    }

    /// Reads every key that begins with `prefix`.
    pub async fn get_prefix(&self, prefix: impl Into<Bytes>) -> Result<pb::RangeResponse, Status> {
        let key = prefix.into();
        let range_end = prefix_end(&key);
        self.range(pb::RangeRequest {
            key,
            range_end,
            ..Default::default()
        })
        .await
    }

    /// Sends a put request.
    pub async fn put_with(&self, request: pb::PutRequest) -> Result<pb::PutResponse, Status> {
        Ok(self.kv().put(with_timeout(request)).await?.into_inner())
    }

    /// Puts a key without options.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<pb::PutResponse, Status> {
        let (key, value) = (key.into(), value.into());
        self.put_with(pb::PutRequest {
            key,
            value,
            ..Default::default()
        })
        .await
    }

    /// Sends a delete request.
    pub async fn delete_with(
        &self,
        request: pb::DeleteRangeRequest,
    ) -> Result<pb::DeleteRangeResponse, Status> {
        Ok(self
            .kv()
            .delete_range(with_timeout(request))
            .await?
            .into_inner())
    }

    /// Deletes one key.
    pub async fn delete(&self, key: impl Into<Bytes>) -> Result<pb::DeleteRangeResponse, Status> {
        self.delete_with(pb::DeleteRangeRequest {
            key: key.into(),
            ..Default::default()
        })
        .await
    }

    /// Sends a transaction.
    pub async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, Status> {
        Ok(self.kv().txn(with_timeout(request)).await?.into_inner())
    }

    /// Compacts and waits until the space is free.
    pub async fn compact(&self, revision: i64) -> Result<pb::CompactionResponse, Status> {
        let request = pb::CompactionRequest {
            revision,
            physical: true,
        };
        Ok(self.kv().compact(with_timeout(request)).await?.into_inner())
    }

    /// Returns the current revision, by a linearizable read of a key that never exists.
    pub async fn revision(&self) -> Result<i64, Status> {
        let response = self.get("\0nothing").await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Grants a lease; with id 0 the member chooses the id.
    pub async fn grant(&self, ttl: i64, id: i64) -> Result<pb::LeaseGrantResponse, Status> {
        let request = pb::LeaseGrantRequest { ttl, id };
        Ok(self
            .lease()
            .lease_grant(with_timeout(request))
            .await?
            .into_inner())
    }

    /// Revokes a lease.
    pub async fn revoke(&self, id: i64) -> Result<pb::LeaseRevokeResponse, Status> {
        Ok(self
            .lease()
            .lease_revoke(with_timeout(pb::LeaseRevokeRequest { id }))
            .await?
            .into_inner())
    }

    /// Returns the ids of all leases.
    pub async fn leases(&self) -> Result<Vec<i64>, Status> {
        let request = with_timeout(pb::LeaseLeasesRequest {});
        let response = self.lease().lease_leases(request).await?.into_inner();
        Ok(response.leases.iter().map(|lease| lease.id).collect())
    }

    /// Returns the remaining time and the keys of a lease.
    pub async fn time_to_live(&self, id: i64) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        Ok(self
            .lease()
            .lease_time_to_live(with_timeout(request))
            .await?
            .into_inner())
    }

    /// Renews a lease once, on a stream of its own; `None` if the stream ended without a response.
    pub async fn keep_alive(&self, id: i64) -> Result<Option<pb::LeaseKeepAliveResponse>, Status> {
        let requests = tokio_stream::iter([pb::LeaseKeepAliveRequest { id }]);
        self.lease()
            .lease_keep_alive(with_timeout(requests))
            .await?
            .into_inner()
            .message()
            .await
    }

    /// Returns the member's status.
    pub async fn status(&self) -> Result<pb::StatusResponse, Status> {
        Ok(self
            .maintenance()
            .status(with_timeout(pb::StatusRequest {}))
            .await?
            .into_inner())
    }

    /// Returns HashKV at a revision, 0 for the current one.
    pub async fn hash_kv(&self, revision: i64) -> Result<pb::HashKvResponse, Status> {
        let request = pb::HashKvRequest { revision };
        Ok(self
            .maintenance()
            .hash_kv(with_timeout(request))
            .await?
            .into_inner())
    }

    /// Lists the members, linearizable.
    pub async fn members(&self) -> Result<Vec<pb::Member>, Status> {
        let request = pb::MemberListRequest { linearizable: true };
        Ok(self
            .cluster()
            .member_list(with_timeout(request))
            .await?
            .into_inner()
            .members)
    }
}

fn with_timeout<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(ANSWER_TIMEOUT);
    request
}

/// Returns the `range_end` that selects all keys that begin with `prefix`.
pub fn prefix_end(prefix: &[u8]) -> Bytes {
    let kept = prefix.iter().rposition(|byte| *byte != 0xff);
    kept.map_or(Bytes::from_static(b"\0"), |last| {
        let mut end = prefix[..=last].to_vec();
        end[last] += 1;
        end.into()
    })
}
