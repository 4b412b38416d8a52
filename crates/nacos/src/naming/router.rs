//! The routes.

use std::sync::Arc;

use axum::{Router, middleware::from_fn};
use catena_app::App;
use catena_middleware::fixed_route::with_timeout;
use catena_registry::{Registry, RegistryOptions};

use super::{discovery, hosts::Hosts, names::Service, registration};
use crate::{
    cache::Cache,
    error::{Result, TOO_MANY_NAMESPACES, TOO_MANY_SERVICES},
    feed::Feed,
    routes::{
        DEREGISTER_INSTANCE, LIST_INSTANCES, LIST_SERVICES, READ_INSTANCE, READ_NAMING_STATUS,
        REGISTER_INSTANCE, RENEW_INSTANCE, UPDATE_INSTANCE,
    },
};

/// The most namespaces that clients can use within ten minutes. Each needs a few tasks.
pub(crate) const NAMESPACES_MAX: usize = 128;

/// The most services that clients can follow within ten minutes. The registry follows a service for
/// up to ten further minutes, and must have room left for the services of the gateway's routes.
const SERVICES_MAX: usize = 1500;

/// The state of the handlers.
#[derive(Clone)]
pub(crate) struct Naming {
    pub(super) app: App,
    registries: Arc<Cache<String, Registry>>,
    pub(super) feeds: Arc<Cache<Service, Feed<Hosts>>>,
}

/// The routes with which clients of Nacos register and find instances.
pub fn naming_router(app: &App) -> Router {
    Naming::new(app).router()
}

impl Naming {
    pub(crate) fn new(app: &App) -> Self {
        Self {
            app: app.clone(),
            registries: Arc::new(Cache::new(NAMESPACES_MAX, &TOO_MANY_NAMESPACES)),
            feeds: Arc::new(Cache::new(SERVICES_MAX, &TOO_MANY_SERVICES)),
        }
    }

    /// The registry of a namespace.
    pub(super) fn registry(&self, namespace: &str) -> Result<Arc<Registry>> {
        if namespace == self.app.namespace() {
            return Ok(Arc::new(self.app.registry()));
        }
        self.registries.get_or_create(&namespace.to_owned(), || {
            let options = RegistryOptions {
                namespace: namespace.to_owned(),
                ..RegistryOptions::default()
            };
            Ok(Registry::new(self.app.kv(), options)?)
        })
    }

    pub(crate) fn router(self) -> Router {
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
            .with_state(self)
    }
}
