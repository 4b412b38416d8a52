//! [`Routing`]: handles the requests for configured routes, before those for the gateway's own
//! routes.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use arc_swap::ArcSwap;
use axum::{Router, body::Body};
use catena_app::{
    App, StartError,
    auth::{AuthSettings, Authenticator, BuiltInRoute},
    module::Context,
};
use catena_middleware::{
    RequestContext,
    admit::content,
    chain::{FindRules, RouteRules},
    error::{Error, Result, reasons},
    future::boxed,
    protocol::Protocol,
};
use catena_registry::ServiceName;
use catena_transcode::{AnnotatedMatch, AnnotatedRoutes, Transcoder};
use futures_util::{FutureExt, future::BoxFuture};
use http::{Request, Response, Uri, uri::PathAndQuery};
use tower::ServiceExt;

use super::{
    RouteSettings, RoutingSettings, SingleWriter,
    forward::{Route, UpstreamClient},
    region_check::RegionCheck,
    settings::Address,
    table::RouteTable,
};
use crate::routes::Group;

/// Paths that always belong to the gateway. Configured routes do not apply to them.
pub(crate) const RESERVED_PATHS: [&str; 3] = ["/healthz", "/readyz", "/metrics"];

/// The configured routes. Clones share them.
#[derive(Clone)]
pub struct Routing {
    app: App,
    authenticator: Option<Authenticator>,
    /// The groups of its own routes that the gateway serves.
    pub(crate) served: Arc<OnceLock<Vec<Group>>>,
    transcoder: Transcoder,
    routes: Arc<ArcSwap<Routes>>,
    /// The routes of built-in services. They apply if no configured route does.
    pub(crate) annotated: Arc<ArcSwap<AnnotatedRoutes>>,
    pub(super) single_writer: SingleWriter,
}

/// The routes of one version of the settings. Requests in progress keep theirs.
#[derive(Default)]
struct Routes {
    table: RouteTable,
    /// In the order of the settings.
    routes: Vec<Arc<Route>>,
    /// The clients of all services. The next version of the settings uses them again.
    upstreams: HashMap<Address, Arc<UpstreamClient>>,
}

/// The extension of requests that have a configured or an annotated route.
#[derive(Clone)]
enum FoundRoute {
    Configured(Arc<Route>),
    SingleWriter(Arc<Route>, SingleWriter),
    Annotated(AnnotatedMatch, Transcoder),
}

impl Routing {
    pub(crate) fn new(app: &App, transcoder: Transcoder) -> Self {
        Self {
            app: app.clone(),
            authenticator: app.authenticator(),
            served: Arc::default(),
            transcoder,
            routes: Arc::default(),
            annotated: Arc::default(),
            single_writer: SingleWriter::default(),
        }
    }

    /// Makes this a gateway of a region, until the process stops.
    pub(crate) fn join_region(
        &self,
        context: &Context<'_>,
        region: String,
    ) -> Result<(), StartError> {
        self.single_writer.follow(context, region.clone())?;
        let (app, routing) = (self.app.clone(), self.clone());
        context.spawn(
            RegionCheck {
                app,
                routing,
                region,
            }
            .run(),
        );
        Ok(())
    }

    /// The registered services behind the routes with a single writer.
    pub(super) fn single_writer_services(&self) -> Vec<ServiceName> {
        let routes = self.routes.load();
        let routes = routes.routes.iter().filter(|it| it.is_single_writer());
        routes.flat_map(|it| it.services()).collect()
    }

    /// Uses these routes from the next request on.
    pub(crate) fn apply(&self, settings: &RoutingSettings) {
        let previous = self.routes.load();
        let mut upstreams = HashMap::new();
        let mut upstream = |address: Address| -> Arc<UpstreamClient> {
            let known = previous.upstreams.get(&address).cloned();
            let create = || Arc::new(UpstreamClient::new(self.app.clone(), address.clone()));
            let upstream = upstreams.entry(address.clone());
            upstream
                .or_insert_with(|| known.unwrap_or_else(create))
                .clone()
        };
        let routes = settings.routes.iter().map(|route| {
            let (transcoder, closing) = (self.transcoder.clone(), self.app.closing());
            Arc::new(Route::new(
                route.clone(),
                &mut upstream,
                transcoder,
                closing,
            ))
        });
        let routes = routes.collect();
        self.routes.store(Arc::new(Routes {
            table: RouteTable::new(&settings.routes),
            routes,
            upstreams,
        }));
    }

    /// Returns the function with which the middleware finds the route of a request, and its rules.
    pub(crate) fn find_rules(&self) -> FindRules {
        let routing = self.clone();
        Arc::new(move |request: &mut Request<Body>| routing.find(request))
    }

    /// Whether a configured route applies to `GET path`, for a client that sends the headers of
    /// `request`.
    pub(crate) fn has_route(&self, path: &'static str, request: &Request<Body>) -> bool {
        let mut uri = request.uri().clone().into_parts();
        uri.path_and_query = Some(PathAndQuery::from_static(path));
        let mut get = Request::new(());
        *get.uri_mut() = Uri::from_parts(uri).unwrap_or_default();
        *get.headers_mut() = request.headers().clone();
        self.routes.load().table.find(&get).is_some()
    }

    /// Finds the route of a request, for [`respond`]. Returns its rules, or `None` if neither a
    /// configured nor an annotated route matches.
    pub(crate) fn find(&self, request: &mut Request<Body>) -> Result<Option<RouteRules>> {
        if RESERVED_PATHS.contains(&request.uri().path()) {
            return Ok(None);
        }
        let routes = self.routes.load();
        let found = routes
            .table
            .find(request)
            .map(|index| &routes.routes[index]);
        let Some(route) = found.filter(|route| !self.keeps(request, &route.settings)) else {
            return match Protocol::of(request) {
                Protocol::Http => Ok(self.find_annotated(request)),
                // The gateway has no gRPC services of its own.
                Protocol::Grpc => Err(Error::of(&reasons::UNIMPLEMENTED)),
            };
        };
        let route = route.clone();
        if let Some(context) = RequestContext::current() {
            context.set_route(route.label());
        }
        route.keep_encoding_if_needed(request);
        let rules = route.settings.rules();
        if !rules.is_forwarded {
            content::postpone(request);
        }
        request
            .extensions_mut()
            .insert(match route.is_single_writer() {
                true => FoundRoute::SingleWriter(route, self.single_writer.clone()),
                false => FoundRoute::Configured(route),
            });
        Ok(Some(rules))
    }

    /// Whether the gateway answers a request itself, although a route matches.
    fn keeps(&self, request: &Request<Body>, route: &RouteSettings) -> bool {
        let served = self.served.get().map_or(&[][..], Vec::as_slice);
        let yields = |auth: Option<&AuthSettings>| route.yields(request, served, auth);
        match &self.authenticator {
            Some(authenticator) => authenticator.with_settings(yields),
            None => yields(None),
        }
    }

    fn find_annotated(&self, request: &mut Request<Body>) -> Option<RouteRules> {
        let found = self.annotated.load().find(request)?;
        if let (AnnotatedMatch::Route(route), Some(context)) = (&found, RequestContext::current()) {
            context.set_route(route.label.clone());
        }
        let found = FoundRoute::Annotated(found, self.transcoder.clone());
        request.extensions_mut().insert(found);
        request.extensions_mut().insert(BuiltInRoute);
        content::postpone(request);
        Some(RouteRules {
            timeout: None,
            body_bytes_max: None,
            is_for_host: false,
            is_forwarded: false,
        })
    }
}

/// Responds to a request by the route that [`Routing::find`] has found, or else by `router`.
pub(crate) fn respond(
    mut request: Request<Body>,
    router: &Router,
) -> BoxFuture<'static, Response<Body>> {
    let Some(found) = request.extensions_mut().remove::<FoundRoute>() else {
        let response = router.clone().oneshot(request);
        return Box::pin(response.map(|Ok(response)| response));
    };
    let protocol = Protocol::of(&request);
    let error_response = move |error| protocol.error_response(error);
    match found {
        FoundRoute::Configured(route) => boxed(|| async move {
            let response = route.respond(&mut request, protocol).await;
            response.unwrap_or_else(error_response)
        }),
        FoundRoute::SingleWriter(route, writer) => boxed(|| async move {
            let response = writer.respond(&route, request, protocol).await;
            response.unwrap_or_else(error_response)
        }),
        FoundRoute::Annotated(found, transcoder) => boxed(|| async move {
            let response = transcoder.call_built_in(found, request).await;
            response.unwrap_or_else(error_response)
        }),
    }
}
