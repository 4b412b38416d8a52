//! The routes.

use std::sync::Arc;

use axum::{Router, middleware::from_fn};
use catena_app::App;
use catena_middleware::fixed_route::with_timeout;
use catena_registry::{Registry, RegistryOptions};

use super::{
    catalog, definitions, discovery, hosts::Hosts, names::Service, overrides, registration,
};
use crate::{
    cache::Cache,
    error::{Result, TOO_MANY_NAMESPACES, TOO_MANY_SERVICES},
    feed::Feed,
    probes,
    routes::{self, Serve},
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
    Naming::new(app).router().merge(probes::router(app))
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
            .serve(routes::REGISTER_INSTANCE, registration::register)
            .serve(routes::DEREGISTER_INSTANCE, registration::deregister)
            .serve(routes::RENEW_INSTANCE, registration::beat)
            .serve(routes::UPDATE_INSTANCE, overrides::update)
            .serve(routes::PATCH_INSTANCE, overrides::update)
            .serve(routes::CHANGE_METADATA, overrides::change_metadata)
            .serve(routes::SET_HEALTH, definitions::set_health)
            .serve(routes::READ_INSTANCE, discovery::instance)
            .serve(routes::LIST_INSTANCES, discovery::instances)
            .serve(routes::LIST_SERVICES, discovery::services)
            .serve(routes::LIST_ALL_INSTANCES, catalog::instances)
            .serve(routes::SEARCH_SERVICES, catalog::services)
            .serve(routes::LIST_TARGETS, catalog::targets)
            .serve(routes::READ_SERVICE, definitions::read)
            .serve(routes::WRITE_SERVICE, definitions::write)
            .serve(routes::DELETE_SERVICE, definitions::delete)
            .serve(routes::UPDATE_CLUSTER, definitions::update_cluster)
            .route_layer(from_fn(with_timeout))
            .with_state(self)
    }
}
