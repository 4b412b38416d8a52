//! The calls of a member that has no identity: for [founding](crate::founding), and for a [`Place`].

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use catena_api::peer::{
    DiscoverRequest, DiscoverResponse, Frame, HelloRequest, HelloResponse,
    door_server::{Door, DoorServer},
    rejoin_client::RejoinClient,
    rejoin_server::{Rejoin, RejoinServer},
};
use catena_tls::{PeerNames, TlsContext, socket_server_name};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tonic::{Request, Response, Status, service::Routes, transport::Uri};

use super::{dial::dial, level, network::TransportShared, server::HANDSHAKE_BYTES_MAX};
use crate::{Node, Place, PlaceError, PlaceRequest, founding::Standing, history::Side, wire};

/// Timeout of a connection, and of a whole call, during which the leader commits an entry.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The `ConnectInfo` of a peer connection: the names in the caller's certificate, if it was verified.
#[derive(Clone, Debug, Default)]
pub struct PeerCertificate(pub Option<Arc<PeerNames>>);

/// Why a member has not answered: its URL and the error.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoAnswer(String);

#[derive(Serialize, Deserialize)]
enum Question {
    /// With the id of the founder that asks.
    Standing(u64),
    Place(PlaceRequest),
    Side,
}

/// Asks a member whether it has data.
pub async fn ask_standing(url: &str, tls: &TlsContext, own_id: u64) -> Result<Standing, NoAnswer> {
    ask(url, tls, &Question::Standing(own_id), CALL_TIMEOUT).await
}

/// Asks a member for a place. Only the leader grants one.
pub async fn ask_place(
    url: &str,
    tls: &TlsContext,
    request: &PlaceRequest,
    election: Duration,
) -> Result<Result<Place, PlaceError>, NoAnswer> {
    // The leader handles one request at a time, and waits for an election timeout if a member is silent.
    let limit = CALL_TIMEOUT + 10 * election;
    ask(url, tls, &Question::Place(request.clone()), limit).await
}

/// Asks a member of another cluster whether that cluster has replaced this one.
pub(super) async fn ask_side(url: &str, tls: &TlsContext) -> Result<Side, NoAnswer> {
    ask(url, tls, &Question::Side, CALL_TIMEOUT).await
}

async fn ask<T: DeserializeOwned>(
    url: &str,
    tls: &TlsContext,
    question: &Question,
    limit: Duration,
) -> Result<T, NoAnswer> {
    let failed = |cause: &str| NoAnswer(format!("{url}: {cause}"));
    let call = async {
        let channel = dial(url, tls, CONNECT_TIMEOUT, |endpoint| endpoint).await;
        let channel = channel.map_err(|error| NoAnswer(error.to_string()))?;
        let frame = Frame {
            method: 0,
            body: wire::encode_message(question),
        };
        match RejoinClient::new(channel)
            .call(level::announcing(frame))
            .await
        {
            Ok(answer) => wire::decode_message(&answer.into_inner().body)
                .map_err(|error| failed(&error.to_string())),
            Err(status) => Err(failed(status.message())),
        }
    };
    let answer = tokio::time::timeout(limit, call).await;
    answer.unwrap_or_else(|_elapsed| Err(failed("no answer")))
}

/// A member without an identity, as its peer ports see it. Clones share the state.
#[derive(Clone)]
pub struct WaitingMember {
    standing: Standing,
    is_called: Arc<AtomicBool>,
}

impl From<Standing> for WaitingMember {
    fn from(standing: Standing) -> Self {
        Self {
            standing,
            is_called: Arc::default(),
        }
    }
}

impl WaitingMember {
    /// What it serves on its peer ports.
    pub fn routes(self) -> Routes {
        Routes::new(RejoinService::Waiting(self.standing).into_server())
            .add_service(DoorServer::new(self).max_decoding_message_size(HANDSHAKE_BYTES_MAX))
    }

    /// Whether a running cluster has tried to reach one of its members at this address.
    pub fn is_called(&self) -> bool {
        self.is_called.load(Ordering::Relaxed)
    }
}

#[tonic::async_trait]
impl Door for WaitingMember {
    async fn hello(&self, _: Request<HelloRequest>) -> Result<Response<HelloResponse>, Status> {
        self.is_called.store(true, Ordering::Relaxed);
        Err(Status::unimplemented("this member has no data"))
    }

    async fn discover(
        &self,
        _: Request<DiscoverRequest>,
    ) -> Result<Response<DiscoverResponse>, Status> {
        Err(Status::unimplemented("this member has no data"))
    }
}

/// Implements the gRPC service `Rejoin`.
pub(super) enum RejoinService {
    Running(Arc<TransportShared>, Node),
    Waiting(Standing),
}

impl RejoinService {
    pub(super) fn into_server(self) -> RejoinServer<Self> {
        RejoinServer::new(self).max_decoding_message_size(HANDSHAKE_BYTES_MAX)
    }

    fn standing(&self, founder: u64) -> Standing {
        match self {
            Self::Running(shared, _) => Standing::Running(shared.incarnations.of(founder)),
            Self::Waiting(standing) => *standing,
        }
    }

    async fn place(
        &self,
        request: &PlaceRequest,
        names: Option<&PeerNames>,
    ) -> Result<Place, PlaceError> {
        let Self::Running(_, node) = self else {
            return Err(PlaceError::NoQuorum);
        };
        if names.is_some_and(|names| !request.peer_urls.iter().any(|url| is_valid_for(names, url)))
        {
            return Err(PlaceError::ForeignCertificate);
        }
        node.grant_place(request).await
    }
}

fn is_valid_for(names: &PeerNames, url: &str) -> bool {
    match url.strip_prefix("unixs://") {
        Some(path) => names.is_valid_for(socket_server_name(path)),
        None => url
            .parse()
            .is_ok_and(|url: Uri| url.host().is_some_and(|host| names.is_valid_for(host))),
    }
}

#[tonic::async_trait]
impl Rejoin for RejoinService {
    async fn call(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        if let Self::Running(_, node) = self
            && let Some(text) = level::refusal(&request, node.level())
        {
            return Err(Status::failed_precondition(text));
        }

        let PeerCertificate(names) = request.extensions().get().cloned().unwrap_or_default();
        let question = wire::decode_message(&request.get_ref().body);
        let body = match question.map_err(|error| Status::invalid_argument(error.to_string()))? {
            Question::Standing(founder) => wire::encode_message(&self.standing(founder)),
            Question::Side => wire::encode_message(&match self {
                Self::Running(_, node) => node.side(),
                Self::Waiting(_) => Side::default(),
            }),
            Question::Place(request) => {
                wire::encode_message(&self.place(&request, names.as_deref()).await)
            }
        };
        Ok(Response::new(Frame { method: 0, body }))
    }
}
