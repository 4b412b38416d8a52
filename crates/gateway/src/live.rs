//! The features of the gateway that configuration documents can change while it runs.

use std::sync::Arc;

use axum::{Router, extract::Request, response::Response};
use catena_app::{App, UpstreamSettings};
use catena_middleware::{
    chain::RequestHandler, future::boxed, headers::contains, lifecycle::record_route,
};
use catena_redis::Redis;
use catena_transcode::{AnnotatedRoutes, DescriptorSets, Transcoder};
use futures_util::future::BoxFuture;
use http::HeaderName;
use serde::Deserialize;
use tower::util::MapRequestLayer;

use crate::{
    idempotency::{self, IdempotencyKeys},
    jobs::{self, Jobs},
    policies::{Policies, PolicySettings},
    routing::{self, RouteOptions, Routing, RoutingSettings},
    transcode::own_paths,
    web::{Web, WebSettings},
};

/// The header with the idempotency key of a request.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static(idempotency::HEADER);

/// The settings of the features: the keys `routes`, `descriptor-sets`, `upstreams`, `policies` and
/// `web` of the table `gateway`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct LiveFeatureSettings {
    /// The routes to other services.
    pub routes: RoutingSettings,
    /// The schemas of gRPC services without reflection.
    #[serde(rename = "descriptor-sets")]
    pub descriptor_sets: DescriptorSets,
    /// How calls to services are protected.
    pub upstreams: UpstreamSettings,
    /// The protection from overload.
    pub policies: PolicySettings,
    /// The features for browsers.
    pub web: WebSettings,
}

/// The features. Clones share them.
#[derive(Clone)]
pub struct LiveFeatures {
    app: App,
    idempotency_keys: IdempotencyKeys,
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
        self.routing
            .apply(&settings.routes, &settings.web.sites, options);
        self.app.set_upstreams(&settings.upstreams);
        self.policies.apply(&settings.policies);
        self.web.apply(&settings.web);
        self.jobs.enable();
    }

    /// Creates the function that responds to requests. It applies the policies, then the configured
    /// routes, and passes all other requests on to `router`, which has the gateway's own routes.
    /// Each handler of `router` must call [`record_route`], which sets the route for logs and metrics.
    ///
    /// Also starts to run jobs, which use the same routes.
    pub(crate) fn handler(&self, router: Router) -> RequestHandler {
        let with_keys = self.idempotency_keys.wrap(router.clone());
        // If a response is stored for the key, the handler does not run, and cannot record its
        // route.
        let with_keys = with_keys.route_layer(MapRequestLayer::new(record_route));
        self.jobs
            .start(&self.app, with_keys.clone(), self.policies.clone());

        let state = Arc::new(ServiceState {
            policies: self.policies.clone(),
            jobs: self.jobs.clone(),
            router,
            router_with_keys: with_keys,
        });

        // One function applies the policies and the configured routes. A layer of `router` would
        // run only after a route was matched, and each layer clones all layers below it for every
        // request.
        Arc::new(move |request| respond(&state, request))
    }
}

/// The state of [`respond`].
struct ServiceState {
    policies: Policies,
    jobs: Jobs,
    /// The gateway's own routes.
    router: Router,
    /// The same routes, for requests with an idempotency key.
    router_with_keys: Router,
}

impl ServiceState {
    /// Responds to a request that its policies have admitted.
    fn route(&self, request: Request) -> BoxFuture<'static, Response> {
        let router = match contains(request.headers(), &IDEMPOTENCY_KEY) {
            true => &self.router_with_keys,
            false => &self.router,
        };
        routing::respond(request, router)
    }
}

/// Responds to a request if its policies allow that. Each case has a future of its own, so that a
/// request pays only for the steps that it needs.
fn respond(state: &Arc<ServiceState>, mut request: Request) -> BoxFuture<'static, Response> {
    if contains(request.headers(), &jobs::PREFER)
        && state.policies.permits_job(&request)
        && state.jobs.accepts(&request)
    {
        let state = state.clone();
        return Box::pin(async move {
            let accept = |request| state.jobs.accept(request);
            state.policies.accept_job(request, accept).await
        });
    }
    if state.policies.admits_everything() {
        return state.route(request);
    }

    let state = state.clone();
    boxed(|| async move {
        let (policies, handler) = (&state.policies, |request| state.route(request));
        let policy = policies.find(&request);
        let further = policies.find_further(&request, &policy);
        match further.as_ref().is_ok_and(Vec::is_empty) {
            true => policies.protect(policy, &mut request, handler).await,
            false => {
                let response = policies.protect_with_further(policy, further, request, handler);
                response.await
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn all_settings_are_optional() {
        for settings in [json!({}), json!({"policies": {}}), json!({"routes": []})] {
            serde_json::from_value::<LiveFeatureSettings>(settings).unwrap();
        }
    }
}
