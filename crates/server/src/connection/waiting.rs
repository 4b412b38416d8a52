//! The peer and metrics ports of a member that has no identity yet.

use std::time::Duration;

use axum::{Router, routing::get};
use catena_raft::transport::rejoin::WaitingMember;
use catena_runtime::BoxFuture;
use http::StatusCode;
use hyper::server::conn::{http1, http2};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    service::TowerToHyperService,
};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{
    Port, Security,
    listener::{ACCEPT_RETRY_DELAY, Connection},
};

/// Each other member has a few connections, and each connection has one short call.
const CONNECTIONS_MAX: usize = 64;
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// Tells the other members the standing of this one. Never completes.
pub(crate) async fn serve_while_waiting(port: Port, member: WaitingMember) {
    let serve = |connection| serve_peer(connection, port.security.clone(), member.clone());
    accept(&port, |connection| Box::pin(serve(connection))).await;
}

/// Tells Kubernetes that the member is alive, but not ready. The port has no TLS. Never completes.
pub(crate) async fn serve_probes_while_waiting(port: Port) {
    accept(&port, |connection| Box::pin(serve_probe(connection))).await;
}

async fn accept(port: &Port, serve: impl Fn(Connection) -> BoxFuture<'static, ()>) {
    let mut connections = JoinSet::new();
    loop {
        if connections.len() == CONNECTIONS_MAX {
            connections.join_next().await;
        }

        match port.listener.accept().await {
            Ok(connection) => {
                connections.spawn(timeout(CONNECTION_TIMEOUT, serve(connection)));
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn serve_probe(connection: Connection) {
    let not_ready = "this member has no usable data, and waits: see its log\n";
    let routes = Router::new()
        .route("/livez", get("ok\n"))
        .fallback((StatusCode::SERVICE_UNAVAILABLE, not_ready));

    let stream = TokioIo::new(connection.into_stream());
    let served = http1::Builder::new()
        .keep_alive(false)
        .serve_connection(stream, TowerToHyperService::new(routes));
    let _caller_reports_it = served.await;
}

async fn serve_peer(connection: Connection, security: Security, member: WaitingMember) {
    let remote_addr = connection.peer();
    match security.handshake(connection.into_stream()).await {
        Ok(opened) => {
            let service = TowerToHyperService::new(member.routes());
            let served = http2::Builder::new(TokioExecutor::new())
                .serve_connection(TokioIo::new(opened.stream), service);
            let _caller_reports_it = served.await;
        }
        Err(refusal) if refusal.is_probe => {}
        Err(error) => tracing::warn!(remote_addr, %error, "rejected connection on peer endpoint"),
    }
}
