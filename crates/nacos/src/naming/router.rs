//! The routes.

use std::sync::Arc;

use axum::{Router, middleware::from_fn};
use catena_app::App;
use catena_middleware::fixed_route::with_timeout;
use catena_registry::Registry;

use super::{
    discovery::{self, RecentServices},
    registration,
    store::Store,
};
use crate::routes::{
    DEREGISTER_INSTANCE, LIST_INSTANCES, LIST_SERVICES, READ_INSTANCE, READ_NAMING_STATUS,
    REGISTER_INSTANCE, RENEW_INSTANCE, UPDATE_INSTANCE,
};

/// The state of the handlers.
#[derive(Clone)]
pub(super) struct Naming {
    pub(super) namespace: Arc<str>,
    pub(super) registry: Registry,
    pub(super) store: Store,
    pub(super) recent: Arc<RecentServices>,
}

/// The routes with which clients of Nacos register and find instances, in the namespace of `app`.
pub fn naming_router(app: &App) -> Router {
    let namespace: Arc<str> = app.namespace().into();
    let naming = Naming {
        store: Store::new(app.kv(), namespace.clone()),
        namespace,
        registry: app.registry(),
        recent: Arc::default(),
    };
    Router::new()
        .route(
            REGISTER_INSTANCE.path,
            REGISTER_INSTANCE.to(registration::register),
        )
        .route(
            UPDATE_INSTANCE.path,
            UPDATE_INSTANCE.to(registration::update),
        )
        .route(
            DEREGISTER_INSTANCE.path,
            DEREGISTER_INSTANCE.to(registration::deregister),
        )
        .route(RENEW_INSTANCE.path, RENEW_INSTANCE.to(registration::beat))
        .route(READ_INSTANCE.path, READ_INSTANCE.to(discovery::instance))
        .route(LIST_INSTANCES.path, LIST_INSTANCES.to(discovery::instances))
        .route(LIST_SERVICES.path, LIST_SERVICES.to(discovery::services))
        .route(
            READ_NAMING_STATUS.path,
            READ_NAMING_STATUS.to(discovery::status),
        )
        .route_layer(from_fn(with_timeout))
        .with_state(naming)
}
