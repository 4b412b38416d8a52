//! The peer port of a member that has no identity yet.

use std::time::Duration;

use catena_raft::transport::rejoin::WaitingMember;
use hyper::server::conn::http2;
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
    let mut connections = JoinSet::new();
    loop {
        if connections.len() == CONNECTIONS_MAX {
            connections.join_next().await;
        }

        match port.listener.accept().await {
            Ok(connection) => {
                let served = serve(connection, port.security.clone(), member.clone());
                connections.spawn(timeout(CONNECTION_TIMEOUT, served));
            }
            Err(error) => {
                tracing::warn!(%error, "failed to accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

async fn serve(connection: Connection, security: Security, member: WaitingMember) {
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
