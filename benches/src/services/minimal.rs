//! Minimal axum and tonic servers: only the handlers and the query.

use std::str::FromStr;

use anyhow::Result;
use axum::{Json, Router, routing::get, serve::ListenerExt};
use catena_api::example::{
    UserRequest, UserResponse,
    user_service_server::{UserService, UserServiceServer},
};
use serde::Serialize;
use sqlx::{
    ConnectOptions, SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions},
};
use tokio::net::TcpListener;
use tonic::{Request, Response, Status, transport::Server};

use super::server_process::print_addresses;
use crate::baseline::incoming;

/// The same number of connections as the user service has.
const CONNECTIONS: u32 = 10;

/// The query of the user service.
const QUERY: &str = "SELECT id, name, email, age FROM users WHERE id = $1";

struct Row {
    id: i64,
    name: String,
    age: Option<i32>,
}

#[derive(Serialize)]
struct PingJson {
    message: &'static str,
}

/// The gRPC service on a database.
struct Users(SqlitePool);

async fn find_user(pool: &SqlitePool, id: i64) -> sqlx::Result<Option<Row>> {
    let found: Option<(i64, String, String, Option<i32>)> =
        sqlx::query_as(QUERY).bind(id).fetch_optional(pool).await?;
    Ok(found.map(|(id, name, _email, age)| Row { id, name, age }))
}

#[tonic::async_trait]
impl UserService for Users {
    async fn get_user(
        &self,
        request: Request<UserRequest>,
    ) -> Result<Response<UserResponse>, Status> {
        let id = request.into_inner().user_id.parse();
        let id = id.map_err(|_error| Status::invalid_argument("not an id"))?;
        let found = find_user(&self.0, id)
            .await
            .map_err(|error| Status::internal(error.to_string()))?;
        let row = found.ok_or_else(|| Status::not_found("no such user"))?;
        Ok(Response::new(UserResponse {
            name: row.name,
            age: row.age.unwrap_or_default(),
            id: row.id,
        }))
    }
}

/// Runs axum and tonic until the process is killed, and prints their addresses in this order.
pub(super) async fn serve(database: &str) -> Result<()> {
    let options = SqliteConnectOptions::from_str(database)?
        .journal_mode(SqliteJournalMode::Wal)
        .disable_statement_logging();
    let pool = SqlitePoolOptions::new()
        .max_connections(CONNECTIONS)
        .connect_with(options)
        .await?;

    let http = TcpListener::bind("127.0.0.1:0").await?;
    let grpc = TcpListener::bind("127.0.0.1:0").await?;
    print_addresses(&[http.local_addr()?, grpc.local_addr()?])?;

    let router = Router::new().route("/ping", get(async || Json(PingJson { message: "pong" })));
    let services = Server::builder()
        .add_service(UserServiceServer::new(Users(pool)))
        .serve_with_incoming(incoming(grpc));
    let http = http.tap_io(|connection| {
        // Fails only if the connection is already closed.
        let _ = connection.set_nodelay(true);
    });
    tokio::select! {
        ended = axum::serve(http, router) => Ok(ended?),
        ended = services => Ok(ended?),
    }
}
