//! The routes.

use std::sync::Arc;

use axum::{Router, middleware::from_fn};
use catena_config::ConfigCenter;
use catena_middleware::fixed_route::with_timeout;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::{documents, listener};
use crate::routes::{
    DELETE_CONFIG, DELETE_CONFIG_V2, LISTEN_TO_CONFIGS, PUBLISH_CONFIG, PUBLISH_CONFIG_V2,
    READ_CONFIG, READ_CONFIG_V2,
};

/// The common prefix of the routes. The gateway's middleware must not apply a timeout to them,
/// because long polls wait. The other routes have a timeout of their own.
pub const PREFIX: &str = "/nacos/";

/// The most concurrent long polls. Each has a connection and some watches.
const WAITING_MAX: usize = 1024;

/// The state of the handlers.
#[derive(Clone)]
pub(crate) struct Nacos {
    pub(crate) center: ConfigCenter,
    /// The namespace for clients that use the default one.
    pub(crate) public: Arc<str>,
    pub(super) waiting: Arc<Semaphore>,
    pub(super) closing: CancellationToken,
}

/// The routes for documents. Long polls end when `closing` is cancelled.
pub fn router(center: ConfigCenter, namespace: &str, closing: CancellationToken) -> Router {
    Nacos::new(center, namespace, closing).router()
}

impl Nacos {
    pub(crate) fn new(center: ConfigCenter, namespace: &str, closing: CancellationToken) -> Self {
        Self {
            center,
            public: namespace.into(),
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            closing,
        }
    }

    pub(crate) fn router(self) -> Router {
        let waiting = Router::new().route(
            LISTEN_TO_CONFIGS.path,
            LISTEN_TO_CONFIGS.to(listener::listen),
        );
        let immediate = Router::new()
            .route(READ_CONFIG.path, READ_CONFIG.to(documents::get))
            .route(PUBLISH_CONFIG.path, PUBLISH_CONFIG.to(documents::publish))
            .route(DELETE_CONFIG.path, DELETE_CONFIG.to(documents::delete))
            .route(READ_CONFIG_V2.path, READ_CONFIG_V2.to(documents::get_json))
            .route(
                PUBLISH_CONFIG_V2.path,
                PUBLISH_CONFIG_V2.to(documents::publish_json),
            )
            .route(
                DELETE_CONFIG_V2.path,
                DELETE_CONFIG_V2.to(documents::delete_json),
            )
            .route_layer(from_fn(with_timeout));
        waiting.merge(immediate).with_state(self)
    }
}
