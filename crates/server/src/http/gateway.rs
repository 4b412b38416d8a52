//! Connects the JSON gateway with the gRPC services of this member.

use std::sync::Arc;

use axum::{Router, extract::Request, routing::any};
use catena_api::errors;
use catena_json_gateway::{Backend, ByteStream, Gateway, Limits, Reservation};
use catena_runtime::BoxFuture;
use http::Response;
use tonic::{Status, body::Body};

use crate::{
    clients::ClientConnection,
    connection::Incoming,
    metrics::RejectReason,
    server::{Server, StartStage},
    v3rpc::{Services, grpc::memory_budget::MemoryBudget},
};

/// The paths of the gateway; none if it is switched off.
pub(super) fn routes(server: &Arc<Server>, services: &Services) -> Router {
    let config = &server.config;
    if !server.options.http.json_gateway {
        return Router::new();
    }

    let limits = Limits {
        // Base64 makes values a third larger. The rest is room for names and white space.
        json_bytes_max: config.receive_bytes_max().saturating_mul(2),
        // In etcd, all calls of the gateway share one gRPC connection.
        calls_max: match config.max_concurrent_streams {
            0 => usize::MAX,
            max => max as usize,
        },
    };

    let backend = LocalServices {
        server: server.clone(),
        services: Arc::new(services.clone()),
    };
    let gateway = Arc::new(Gateway::new(Box::new(backend), limits));
    let handler = any(move |request: Request| gateway.handle(request));
    ["/v3/", "/v3/{*path}", "/v3beta/", "/v3beta/{*path}"]
        .into_iter()
        .fold(Router::new(), |router, path| {
            router.route(path, handler.clone())
        })
}

/// The services that gRPC clients reach, called without a connection.
#[derive(Clone)]
struct LocalServices {
    server: Arc<Server>,
    services: Arc<Services>,
}

impl Backend for LocalServices {
    fn call(&self, request: http::Request<ByteStream>) -> BoxFuture<'static, Response<Body>> {
        let Self { server, services } = self.clone();
        Box::pin(async move {
            // Like gRPC connections, calls wait while the member starts.
            tokio::select! {
                biased;
                () = server.admits_clients(StartStage::Serving) => {}
                () = server.stopping.cancelled() => return Status::from(errors::STOPPED).into_http(),
            }

            let info = request.extensions().get().cloned().unwrap_or_default();
            let connection = ClientConnection::new(info);
            let response = services
                .call(request.map(Incoming::Local), &connection)
                .await;
            connection.keep_client();
            response.map(Body::new)
        })
    }

    fn reserve_for_request(&self) -> Reservation {
        self.reserve(&self.server.request_memory, RejectReason::RequestBytes)
    }

    fn reserve_for_response(&self) -> Reservation {
        self.reserve(&self.server.websocket_memory, RejectReason::ResponseBytes)
    }
}

impl LocalServices {
    fn reserve(&self, budget: &MemoryBudget, reason: RejectReason) -> Reservation {
        let (mut reservation, server) = (budget.reserve(), self.server.clone());
        Box::new(move |bytes| {
            if reservation.try_resize(bytes) {
                return Ok(());
            }
            server.metrics.count_rejection(reason);
            Err(errors::TOO_MANY_REQUESTS.into())
        })
    }
}
