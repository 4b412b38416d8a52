//! [`Server`]: everything that a gateway serves to clients of Nacos.

use std::sync::Arc;

use axum::{Router, middleware::from_fn_with_state, routing::get};
use catena_app::{App, Service};
use catena_config::ConfigCenter;

use crate::{
    PREFIX,
    access::{Guard, authorize},
    config::Nacos,
    grpc, login, namespaces,
    naming::Naming,
    probes,
};

/// The HTTP routes and the gRPC service, with their shared state.
pub struct Server {
    app: App,
    documents: Nacos,
    naming: Naming,
    /// `None` without authentication.
    guard: Option<Arc<Guard>>,
}

impl Server {
    /// `modules` are the names of the built-in services, whose documents no group reaches.
    pub fn new(app: &App, center: ConfigCenter, modules: Vec<&'static str>) -> Self {
        let guard = app.authenticator().map(|authenticator| Guard {
            authenticator,
            public: app.namespace().into(),
        });
        Self {
            app: app.clone(),
            documents: Nacos::new(center, app.namespace(), app.closing(), &modules),
            naming: Naming::new(app),
            guard: guard.map(Arc::new),
        }
    }

    /// Starts the health checks of persistent instances, and the expiry of operators' changes.
    pub fn start_checks(&self) {
        let checks = self.naming.clone().run_checks();
        drop(catena_util::task::spawn(
            self.app.closing().run_until_cancelled_owned(checks),
        ));
    }

    /// The HTTP routes. They check tokens themselves.
    fn router(&self) -> Router {
        let mut router = self
            .documents
            .clone()
            .router()
            .merge(self.naming.clone().router())
            .merge(namespaces::router(&self.app, self.documents.clone()));
        if let Some(guard) = &self.guard {
            router = router.route_layer(from_fn_with_state(guard.clone(), authorize));
        }
        router
            .merge(login::router(self.app.authenticator()))
            .merge(probes::router(&self.app))
    }

    /// The service with the HTTP routes.
    pub fn http(&self) -> Service {
        Service::new("nacos")
            // Many scripts wait for the page of Nacos' console.
            .http(self.router().route(PREFIX, get(probes::liveness)))
            .audited(&self.app)
            .forms_below(PREFIX)
            .without_time_limit(PREFIX)
            .checked_by_handlers(PREFIX)
            .without_registration()
    }

    /// The service for clients of version 2 and later. They expect it [`GRPC_PORT_OFFSET`] above the
    /// port of the HTTP routes.
    ///
    /// [`GRPC_PORT_OFFSET`]: crate::GRPC_PORT_OFFSET
    pub fn grpc(&self) -> Service {
        let (documents, naming) = (self.documents.clone(), self.naming.clone());
        grpc::service(&self.app, documents, naming, self.guard.clone())
    }
}
