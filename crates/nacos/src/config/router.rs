//! The routes.

use std::{sync::Arc, time::Duration};

use axum::{Router, extract::State, middleware::from_fn, response::Response};
use catena_config::ConfigCenter;
use catena_middleware::{
    error::{Error, reasons},
    fixed_route::{REQUEST_TIMEOUT, with_timeout},
};
use futures_util::{FutureExt, future::BoxFuture};
use tokio::{sync::Semaphore, time::timeout};
use tokio_util::sync::CancellationToken;

use super::{Client, documents, history, listener, search, transfer};
use crate::{
    error::Result,
    params::{Params, refused},
    routes::{self, Serve},
};

/// The time limit of requests for all documents of a namespace.
const BULK_TIMEOUT: Duration = Duration::from_secs(300);

/// The common prefix of the routes. The gateway's middleware must not apply a timeout to them,
/// because long polls wait. The other routes have a timeout of their own.
pub const PREFIX: &str = "/nacos/";

/// The most concurrent long polls: as many as connections over gRPC.
const WAITING_MAX: usize = 10_000;

/// The state of the handlers.
#[derive(Clone)]
pub(crate) struct Nacos {
    pub(crate) center: ConfigCenter,
    /// The namespace for clients that use the default one.
    pub(crate) public: Arc<str>,
    /// The names of the built-in services.
    pub(crate) modules: Arc<[&'static str]>,
    pub(super) waiting: Arc<Semaphore>,
    pub(super) closing: CancellationToken,
}

/// The routes for documents. Long polls end when `closing` is cancelled.
pub fn router(center: ConfigCenter, namespace: &str, closing: CancellationToken) -> Router {
    Nacos::new(center, namespace, closing, &[]).router()
}

impl Nacos {
    pub(crate) fn new(
        center: ConfigCenter,
        namespace: &str,
        closing: CancellationToken,
        modules: &[&'static str],
    ) -> Self {
        Self {
            modules: modules.into(),
            center,
            public: namespace.into(),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            closing,
        }
    }

    pub(crate) fn router(self) -> Router {
        Router::new()
            .serve(routes::READ_CONFIG_V2, documents::get)
            .serve(routes::PUBLISH_CONFIG_V2, documents::publish)
            .serve(routes::DELETE_CONFIG, documents::delete)
            .serve(routes::DELETE_CONFIG_V2, documents::delete)
            .serve(routes::DELETE_BETA, documents::delete_beta)
            .serve(routes::DESCRIBE_CONFIG, search::describe)
            .serve(routes::READ_BETA, search::describe_beta)
            .serve(routes::LIST_HISTORY, history::list)
            .serve(routes::READ_HISTORY, history::read)
            .serve(routes::READ_PREVIOUS, history::previous)
            .route_layer(from_fn(with_timeout))
            .serve(routes::READ_CONFIG, get)
            .serve(routes::PUBLISH_CONFIG, post)
            .serve(routes::SEARCH_CONFIGS, |state, params| {
                limited(BULK_TIMEOUT, search::search(state, params, None).boxed())
            })
            .serve(routes::LIST_CONFIGS, |state, params| {
                limited(BULK_TIMEOUT, search::list(state, params).boxed())
            })
            .serve(routes::EXPORT_CONFIGS, |state, params| {
                limited(BULK_TIMEOUT, transfer::export(state, params).boxed())
            })
            .serve(routes::IMPORT_CONFIGS, |state, params| {
                limited(BULK_TIMEOUT, transfer::import(state, params).boxed())
            })
            .serve(routes::LISTEN_TO_CONFIGS, listener::listen)
            .with_state(self)
    }
}

/// In version 1, parameters select the operation.
async fn get(state: State<Nacos>, client: Client, mut params: Params) -> Result<Response> {
    let (limit, handler) = if let mode @ Some(_) = params.take_optional("search") {
        (BULK_TIMEOUT, search::search(state, params, mode).boxed())
    } else if params.take_flag("export")? || params.take_flag("exportV2")? {
        (BULK_TIMEOUT, transfer::export(state, params).boxed())
    } else if let Some(show) = params.take_optional("show") {
        if show != "all" {
            return Err(refused("show", "must be all"));
        }
        (REQUEST_TIMEOUT, search::describe(state, params).boxed())
    } else if params.take_flag("beta")? {
        (
            REQUEST_TIMEOUT,
            search::describe_beta(state, params).boxed(),
        )
    } else {
        (
            REQUEST_TIMEOUT,
            documents::get(state, client, params).boxed(),
        )
    };
    limited(limit, handler).await
}

async fn post(state: State<Nacos>, mut params: Params) -> Result<Response> {
    match params.take_flag("import")? {
        true => limited(BULK_TIMEOUT, transfer::import(state, params).boxed()).await,
        false => limited(REQUEST_TIMEOUT, documents::publish(state, params).boxed()).await,
    }
}

async fn limited(
    limit: Duration,
    handler: BoxFuture<'static, Result<Response>>,
) -> Result<Response> {
    timeout(limit, handler)
        .await
        .map_err(|_late| Error::of(&reasons::DEADLINE_EXCEEDED))?
}
