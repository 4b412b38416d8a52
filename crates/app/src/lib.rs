//! The framework for services: settings, registration, readiness, logs, metrics, shutdown, and
//! clients of other services.
//!
//! The [`guide`] has examples of the usual tasks of a service.
//!
//! A service that registers itself and calls another one:
//!
//! ```no_run
//! use catena_app::{App, Result, Service, ServiceClient, Settings, StartError, Success, url_encode};
//! use catena_app::axum::{Router, extract::{Path, State}, routing::get};
//!
//! async fn welcome(hello: State<ServiceClient>, name: Path<String>) -> Result<Success<String>> {
//!     let greeting: String = hello.get(&format!("/hello/{}", url_encode(&name))).await?;
//!     Ok(Success::new(format!("{greeting} Welcome.")))
//! }
//!
//! #[tokio::main]
//! async fn main() -> Result<(), StartError> {
//!     let app = App::from_args(Settings::new("welcome").listen("127.0.0.1:8093"))?;
//!     let hello = app.http_client("hello")?;
//!     let routes = Router::new().route("/welcome/{name}", get(welcome)).with_state(hello);
//!     app.run(Service::new("welcome").http(routes)).await
//! }
//! ```
//!
//! It needs a store at `http://127.0.0.1:2379`, which `catena dev` starts. The service `hello` is
//! the example `rest` of this crate: `cargo run --example rest`. A program that only calls services
//! does not need [`App::run`].
//!
//! | you want to | look at |
//! |---|---|
//! | set addresses, the store or the log by flags, variables or a file | [`Settings`] |
//! | serve HTTP, gRPC or both on one port | [`Service`] |
//! | serve HTTPS, and gRPC over TLS | `--tls-cert` and `--tls-key`, or [`Service::tls`] |
//! | read and validate JSON, queries and forms | [`extract`], [`validate`], and the example `basics` |
//! | return an error with a status and a reason | [`Error`], [`Reason`] |
//! | require a token for requests, and find out who sent them | [`Settings::auth`], [`Service::access`], [`Identity`] |
//! | let web pages of other sites use a service | [`Service::cors`] |
//! | call another service | [`App::http_client`], [`App::grpc_client`], [`App::grpc_stream_client`] |
//! | change how calls to other services are protected | [`App::set_upstreams`], [`UpstreamSettings`] |
//! | read settings of your own, such as the path of a database | [`App::own_settings`] |
//! | follow configuration that changes while the program runs | [`App::config`] |
//! | use a database, and publish and consume messages (feature `queue`) | `Settings::database`, `App::messaging` |
//! | run the store in the same process | [`App::with_store`] |
//! | do something at the end, such as closing a database | [`App::on_stop`] |
//!
//! # What every service does
//!
//! - It answers `/healthz`, `/readyz` and `/metrics`. If it has gRPC methods, it also answers gRPC
//!   health checks.
//! - Each request has a deadline, a trace id, a log line and metrics by route. Errors are JSON
//!   envelopes, including those of axum's extractors and those for unknown paths.
//! - The instance is registered once it listens. The address that callers use is detected.
//! - At SIGINT or SIGTERM, callers learn that the instance is draining, running requests end, and
//!   the process exits. A second signal ends it at once.
//!
//! Handlers are those of axum 0.8 and tonic 0.14, which this crate re-exports.

mod address;
mod app;
mod attributes;
#[doc(hidden)]
pub mod audit;
mod authentication;
mod clients;
mod dispatcher;
mod error;
mod gate;
mod mesh;
#[cfg(feature = "queue")]
mod messaging;
#[doc(hidden)]
pub mod module;
mod plain_errors;
mod problem;
mod process_state;
mod registration;
mod resource_gauges;
mod routes;
mod run;
mod service;
mod settings;
mod tls;
mod traces;

#[cfg(all(doc, not(doctest)))]
#[doc = include_str!("guide.md")]
pub mod guide {}

pub use address::{default_route_address, instance_id};
pub use app::{App, listen_remedy};
pub use authentication::AuthSource;
#[doc(hidden)]
pub use authentication::common_access;
pub use catena_auth::{self as auth, Access, Identity};
pub use catena_client::Kv;
pub use catena_config::Keyring;
pub use catena_config::WatchedValue;
pub use catena_middleware::Transport;
pub use catena_middleware::{
    Deadline, Error, Health, Language, Outbound, Reason, RequestContext, Result, Success,
    cors::{Cors, CorsRules, OriginPattern},
    extract, reasons,
    serve::{ConnectionLimits, ServerTlsFiles},
    validate::{self, Violation},
};
#[doc(hidden)]
pub use catena_registry::{Discovery, ServiceName};
pub use catena_registry::{Layout, Registry, Scheme};
pub use catena_telemetry::log::LogConfig;
pub use catena_upstream::{
    BREAKER_OPEN, NO_INSTANCE, ResponseDeadline, ServiceClient, UpstreamSettings,
    balanced_transport, url_encode,
};
pub use error::StartError;
pub use mesh::Caller;
pub use plain_errors::ForwardedResponse;
#[doc(hidden)]
pub use problem::Problem;
pub use process_state::ProcessState;
pub use service::{RunningService, Service};
pub use settings::Settings;
pub use {axum, tonic};
#[cfg(feature = "queue")]
pub use {catena_data as data, catena_queue as queue};
