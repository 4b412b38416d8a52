//! The features of the gateway that configuration documents can change while it runs.

use std::sync::Arc;

use axum::Router;
use catena_app::App;
use catena_middleware::{
    chain::{FindRules, RequestHandler},
    lifecycle::record_route,
};
use catena_redis::Redis;
use catena_transcode::{AnnotatedRoutes, Transcoder};
use tower::util::MapRequestLayer;

use crate::{
    LiveFeatureSettings,
    endpoints::Endpoint,
    idempotency::IdempotencyKeys,
    jobs::Jobs,
    policies::Policies,
    routing::{RouteOptions, Routing, Sender},
    steps::{self, Steps},
    transcode::own_paths,
    web::Web,
};

/// The features. Clones share them.
#[derive(Clone)]
pub struct LiveFeatures {
    app: App,
    pub(crate) idempotency_keys: IdempotencyKeys,
    transcoder: Transcoder,
    pub(crate) jobs: Jobs,
    pub(crate) routing: Routing,
    policies: Policies,
    pub(crate) web: Web,
}

impl LiveFeatures {
    /// Creates the features without settings.
    pub fn new(app: &App) -> Self {
        Self::with_redis(app, None)
    }

    /// Creates the features without settings. With `redis`, the gateways count there how much of
    /// their shared rate limits is used, so all of them must use the same Redis.
    pub fn with_redis(app: &App, redis: Option<Redis>) -> Self {
        let transcoder = Transcoder::new(app);
        let web = Web::new();
        let routing = Routing::new(app, transcoder.clone(), web.compression.clone());
        Self {
            app: app.clone(),
            idempotency_keys: IdempotencyKeys::new(app),
            jobs: Jobs::new(app, routing.clone()),
            routing,
            transcoder,
            policies: Policies::new(app, redis),
            web,
        }
    }

    /// Serves the routes that a service declares with the annotations `google.api.http`. Call it at
    /// the start. Configured routes take precedence, and [`apply`](Self::apply) keeps these routes.
    ///
    /// `service` is the name in the registry. `descriptors` is an encoded `FileDescriptorSet`, and
    /// `grpc_services` are the full names of the gRPC services in it that belong to the service.
    ///
    /// Fails, and adds no route, if an annotation is invalid or repeats another route.
    pub fn serve_annotated(
        &self,
        service: &str,
        descriptors: &[u8],
        grpc_services: &[&str],
    ) -> Result<(), String> {
        let mut routes = AnnotatedRoutes::clone(&self.routing.annotated.load());
        routes.add(service, descriptors, grpc_services, &own_paths())?;
        self.routing.annotated.store(Arc::new(routes));
        Ok(())
    }

    /// Uses these settings from the next request on. Jobs run only after the first call.
    pub fn apply(&self, settings: &LiveFeatureSettings) {
        self.apply_with(settings, RouteOptions::default());
    }

    pub(crate) fn apply_with(&self, settings: &LiveFeatureSettings, options: RouteOptions) {
        self.transcoder
            .set_descriptor_sets(&settings.descriptor_sets);
        let policies = self.policies.apply(&settings.policies);
        self.routing
            .apply(&settings.routes, &settings.web.sites, policies, options);
        self.app.set_upstreams(&settings.upstreams);
        self.web.apply(&settings.web);
        self.jobs.enable();
    }

    /// Creates the function with which the middleware finds the route of a request, and its rules.
    pub(crate) fn find_rules(&self) -> FindRules {
        let routing = self.routing.clone();
        Arc::new(move |request| steps::choose_route(&routing, Sender::Client, request))
    }

    /// Creates the function that responds to requests. `router` has the gateway's own routes. Each of
    /// its handlers must call [`record_route`], which sets the route for logs and metrics.
    ///
    /// Also starts to run jobs, which use the same routes.
    pub(crate) fn handler(&self, router: Router, endpoints: &[Endpoint]) -> RequestHandler {
        let with_keys = self.idempotency_keys.wrap(router.clone(), endpoints);
        // If a response is stored for the key, the handler does not run, and cannot record its
        // route.
        let with_keys = with_keys.route_layer(MapRequestLayer::new(record_route));

        let steps = Arc::new(Steps {
            routing: self.routing.clone(),
            policies: self.policies.clone(),
            jobs: self.jobs.clone(),
            router,
            router_with_keys: with_keys,
        });
        self.jobs.start(&self.app, steps.clone());
        steps.into_handler()
    }
}
