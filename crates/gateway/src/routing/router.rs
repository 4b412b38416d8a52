//! [`Routing`]: the configured routes of a running gateway, with the clients of their upstreams.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::{ArcSwap, Guard};
use axum::body::Body;
use catena_acme::Acme;
use catena_app::{
    App, StartError,
    auth::{AuthSettings, Authenticator, BuiltInRoute, PublicChallenge, SettingsOfRoute},
    module::Context,
};
use catena_middleware::{
    RequestContext,
    admit::content,
    chain::RouteRules,
    compression::Compression,
    error::{Error, Result, reasons},
    protocol::Protocol,
};
use catena_registry::ServiceName;
use catena_transcode::{AnnotatedMatch, AnnotatedRoutes, Transcoder};
use http::{Request, Uri, uri::PathAndQuery};

use super::{
    RouteOptions, RoutingSettings, SingleWriter,
    decision::{Choice, Decider, Decision, GatewayFacts, Sender},
    forward::{Route, UpstreamClient},
    found_route::{Found, FoundRoute},
    identity::Vouchers,
    options::Shared,
    region_check::RegionCheck,
    settings::Address,
    start_page::StartPage,
};
use crate::{
    acme_challenge::Challenge, endpoints::Group, policies::PolicyVersion, web::SiteSettings,
};

/// The configured routes. Clones share them.
#[derive(Clone)]
pub struct Routing {
    app: App,
    authenticator: Option<Authenticator>,
    /// The groups of its own routes that the gateway serves.
    pub(crate) served: Arc<OnceLock<Vec<Group>>>,
    pub(crate) acme: Arc<OnceLock<Arc<Acme>>>,
    pub(crate) start_page: Arc<OnceLock<StartPage>>,
    transcoder: Transcoder,
    compression: Compression,
    routes: Arc<ArcSwap<Routes>>,
    /// The routes of built-in services. They apply if no configured route does.
    pub(crate) annotated: Arc<ArcSwap<AnnotatedRoutes>>,
    pub(super) single_writer: SingleWriter,
}

/// The routes of one version of the settings. Requests in progress keep theirs.
#[derive(Default)]
pub(crate) struct Routes {
    decider: Decider,
    pub(crate) policies: Option<PolicyVersion>,
    pub(crate) auth: Option<SettingsOfRoute>,
    request_timeout: Option<Duration>,
    /// In the order of the settings.
    routes: Vec<Arc<Route>>,
    /// The clients of all services. The next version of the settings uses them again.
    upstreams: HashMap<Address, Arc<UpstreamClient>>,
}

impl Routes {
    /// Names the route in the log line and the metrics of the current request.
    pub(crate) fn record(&self, choice: &Choice<'_>) {
        if let Choice::Route(index) = choice
            && let Some(context) = RequestContext::current()
        {
            let route = &self.routes[*index];
            context.set_route(route.label());
            if let Some(request) = context.gateway() {
                request.set_route(route.settings.clone());
            }
        }
    }
}

impl Routing {
    pub(crate) fn new(app: &App, transcoder: Transcoder, compression: Compression) -> Self {
        Self {
            app: app.clone(),
            authenticator: app.authenticator(),
            served: Arc::default(),
            acme: Arc::default(),
            start_page: Arc::default(),
            transcoder,
            compression,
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
    pub(crate) fn apply(
        &self,
        settings: &RoutingSettings,
        sites: &[SiteSettings],
        policies: Option<PolicyVersion>,
        options: RouteOptions,
    ) {
        let shared = Arc::new(Shared {
            options,
            transcoder: self.transcoder.clone(),
            compression: self.compression.clone(),
            stop_deadline: self.app.stop_deadline(),
            vouchers: Vouchers::of(settings.listed()),
        });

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

        let routes = settings
            .routes
            .iter()
            .zip(settings.labels())
            .map(|(route, label)| {
                Arc::new(Route::new(
                    route.clone(),
                    label.into(),
                    &mut upstream,
                    shared.clone(),
                ))
            });
        let routes = routes.collect();

        self.routes.store(Arc::new(Routes {
            decider: Decider::new(settings, sites, &shared.options.folders),
            policies,
            auth: shared.options.auth.clone(),
            request_timeout: shared.options.request_timeout,
            routes,
            upstreams,
        }));
    }

    /// Whether a configured route applies to `GET path`, for a client that sends the headers of
    /// `request`.
    pub(crate) fn has_route(&self, path: &'static str, request: &Request<Body>) -> bool {
        let mut uri = request.uri().clone().into_parts();
        uri.path_and_query = Some(PathAndQuery::from_static(path));
        let mut get = Request::new(());
        *get.uri_mut() = Uri::from_parts(uri).unwrap_or_default();
        *get.headers_mut() = request.headers().clone();
        self.routes.load().decider.table.find(&get).is_some()
    }

    /// The routes for the next request.
    pub(crate) fn current(&self) -> Guard<Arc<Routes>> {
        self.routes.load()
    }

    /// Finds the route and the site of a request.
    pub(crate) fn decide<'a>(
        &self,
        routes: &'a Routes,
        sender: Sender,
        request: &Request<Body>,
    ) -> Decision<'a> {
        let decide = |auth: Option<&AuthSettings>| {
            let gateway = GatewayFacts {
                served: self.served.get().map_or(&[], Vec::as_slice),
                has_authentication: self.authenticator.is_some(),
                auth,
            };
            routes.decider.decide(gateway, sender, request)
        };
        match &self.authenticator {
            Some(authenticator) => authenticator.with_settings(decide),
            None => decide(None),
        }
    }

    /// Leaves a [`FoundRoute`] in a request, and what the middleware must know about that route. Returns
    /// its rules, or `None` if neither a configured nor an annotated route matches.
    pub(crate) fn prepare(
        &self,
        routes: &Routes,
        decision: Decision<'_>,
        request: &mut Request<Body>,
    ) -> Result<Option<RouteRules>> {
        match decision.choice {
            Choice::Route(index) => {
                let route = &routes.routes[index];
                decision.check_fixed_error(&route.settings, request)?;
                Ok(Some(self.prepare_configured(route.clone(), request)))
            }
            // The gateway has no gRPC services of its own.
            _ if Protocol::of(request) == Protocol::Grpc => Err(Error::of(&reasons::UNIMPLEMENTED)),
            Choice::Methods(route, methods) => {
                // The answer gets the `response-headers` of this route.
                RequestContext::at_gateway(|request| request.set_route(route.clone()));
                leave(request, Found::OtherMethods(methods));
                Ok(Some(RouteRules {
                    is_forwarded: true,
                    ..route.rules()
                }))
            }
            Choice::BuiltIn => {
                let timeout = routes.request_timeout;
                let timeout = timeout.filter(|_| decision.sender != Sender::Job);
                let annotated = self.find_annotated(request, timeout);
                Ok(annotated.or_else(|| self.find_start_page(request)))
            }
        }
    }

    fn prepare_configured(&self, route: Arc<Route>, request: &mut Request<Body>) -> RouteRules {
        route.keep_encoding_if_needed(request);
        route.settings.mark_token_use(request.extensions_mut());
        let rules = route.settings.rules();
        if !rules.is_forwarded {
            content::postpone(request);
        }

        let found = if route.is_single_writer() {
            Found::SingleWriter(route, self.single_writer.clone())
        } else {
            Found::Configured(route)
        };
        leave(request, found);
        rules
    }

    /// No route and no access rule applies to the challenges of the gateway's own orders.
    pub(crate) fn find_challenge(&self, request: &mut Request<Body>) -> Option<RouteRules> {
        let challenge =
            Challenge::of(self.acme.get(), request).filter(Challenge::is_for_own_host)?;
        Some(answer_publicly(request, Found::Challenge(challenge.into())))
    }

    /// A browser has no token, and the page has only links.
    fn find_start_page(&self, request: &mut Request<Body>) -> Option<RouteRules> {
        let text = self.start_page.get()?.text_for(request)?;
        Some(RouteRules {
            is_for_host: false,
            ..answer_publicly(request, Found::StartPage(text))
        })
    }

    fn find_annotated(
        &self,
        request: &mut Request<Body>,
        timeout: Option<Duration>,
    ) -> Option<RouteRules> {
        let found = self.annotated.load().find(request)?;
        if let (AnnotatedMatch::Route(route), Some(context)) = (&found, RequestContext::current()) {
            context.set_route(route.label.clone());
        }

        let is_stream = matches!(&found, AnnotatedMatch::Route(route)
            if route.method.is_server_streaming() || route.method.is_client_streaming());
        leave(request, Found::Annotated(found, self.transcoder.clone()));
        request.extensions_mut().insert(BuiltInRoute);
        content::postpone(request);

        Some(RouteRules {
            timeout: timeout.filter(|_| !is_stream),
            body_bytes_max: None,
            is_for_host: false,
            is_forwarded: false,
        })
    }
}

fn leave(request: &mut Request<Body>, found: Found) {
    request.extensions_mut().insert(FoundRoute(found));
}

/// Lets the gateway answer a request itself, whatever the access rules say.
fn answer_publicly(request: &mut Request<Body>, found: Found) -> RouteRules {
    leave(request, found);
    request.extensions_mut().insert(PublicChallenge);
    RouteRules {
        timeout: None,
        body_bytes_max: None,
        is_for_host: true,
        is_forwarded: false,
    }
}
