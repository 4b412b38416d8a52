//! [`Routing`]: handles the requests for configured routes, before those for the gateway's own
//! routes.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use arc_swap::ArcSwap;
use axum::{Router, body::Body, response::IntoResponse};
use catena_acme::Acme;
use catena_app::{
    App, StartError,
    auth::{AuthSettings, Authenticator, BuiltInRoute, PublicChallenge},
    module::Context,
};
use catena_middleware::{
    RequestContext,
    admit::content,
    chain::{FindRules, RouteRules},
    compression::Compression,
    error::{Error, Result, reasons},
    future::boxed,
    path::{HostPatterns, for_host},
    protocol::Protocol,
};
use catena_registry::ServiceName;
use catena_transcode::{AnnotatedMatch, AnnotatedRoutes, Transcoder};
use futures_util::{FutureExt, future::BoxFuture};
use http::{Method, Request, Response, Uri, uri::PathAndQuery};
use tower::ServiceExt;

use super::{
    RouteOptions, RouteSettings, RoutingSettings, SingleWriter, files,
    forward::{Route, UpstreamClient},
    options::Shared,
    own_endpoints::is_own_path,
    preflight,
    region_check::RegionCheck,
    reply,
    restrictions::Restrictions,
    settings::Address,
    site::Site,
    start_page::{self, StartPage},
    table::RouteTable,
};
use crate::{https::Challenge, routes::Group, web::SiteSettings};

/// Paths that always belong to the gateway. Configured routes do not apply to them.
pub(crate) const RESERVED_PATHS: [&str; 3] = ["/healthz", "/readyz", "/metrics"];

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
struct Routes {
    table: RouteTable,
    restrictions: Restrictions,
    sites: Vec<(HostPatterns, Arc<Site>)>,
    /// The routes that serve files.
    folder_routes: Vec<Arc<RouteSettings>>,
    /// The value of `--gateway-folders`.
    allowed_folders: Vec<PathBuf>,
    request_timeout: Option<Duration>,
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
    /// Configured routes have the path, but only for these methods.
    OtherMethods(Vec<Method>),
    Challenge(Box<Challenge>),
    StartPage(String),
}

/// The address of a job was checked when the job was accepted, and jobs have their own timeout.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Sender {
    Client,
    Job,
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
        options: RouteOptions,
    ) {
        let shared = Arc::new(Shared {
            options,
            transcoder: self.transcoder.clone(),
            compression: self.compression.clone(),
            closing: self.app.closing(),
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

        let folders = &shared.options.folders;
        let sites = sites.iter().map(|settings| {
            let site = Site {
                settings: settings.clone(),
                folders: folders.clone(),
            };
            (settings.hosts.clone(), Arc::new(site))
        });
        let folder_routes = settings
            .routes
            .iter()
            .filter(|route| route.folder().is_some());

        self.routes.store(Arc::new(Routes {
            table: RouteTable::new(&settings.routes),
            restrictions: Restrictions::new(&settings.routes),
            sites: sites.collect(),
            folder_routes: folder_routes.cloned().collect(),
            allowed_folders: folders.clone(),
            request_timeout: shared.options.request_timeout,
            routes,
            upstreams,
        }));
    }

    /// Returns the function with which the middleware finds the route of a request, and its rules.
    pub(crate) fn find_rules(&self) -> FindRules {
        let routing = self.clone();
        Arc::new(move |request: &mut Request<Body>| routing.find_for(Sender::Client, request))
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

    /// Finds the route of a job's request.
    pub(crate) fn find(&self, request: &mut Request<Body>) -> Result<Option<RouteRules>> {
        self.find_for(Sender::Job, request)
    }

    /// Finds the route of a request, for [`respond`]. Returns its rules, or `None` if neither a
    /// configured nor an annotated route matches.
    fn find_for(&self, sender: Sender, request: &mut Request<Body>) -> Result<Option<RouteRules>> {
        if RESERVED_PATHS.contains(&request.uri().path()) {
            return Ok(None);
        }

        if let Some(rules) = self.find_challenge(request) {
            return Ok(Some(rules));
        }

        let routes = self.routes.load();
        let site = for_host(&routes.sites, request).filter(|_| sender == Sender::Client);
        if let Some(site) = site {
            site.offer_pages(request);
        }

        let found = routes
            .table
            .find(request)
            .map(|index| &routes.routes[index]);
        let Some(route) = found.filter(|route| !self.keeps(request, &route.settings)) else {
            // Operators need the gateway's own paths to end the maintenance.
            if let Some(site) = site
                && !is_own_path(request.uri().path(), self.served())
            {
                site.check_open(request)?;
            }

            let timeout = routes.request_timeout.filter(|_| sender == Sender::Client);
            return match Protocol::of(request) {
                Protocol::Http => Ok(self
                    .find_other_methods(&routes.table, request)
                    .or_else(|| self.find_annotated(request, timeout))
                    .or_else(|| self.find_start_page(request))),
                // The gateway has no gRPC services of its own.
                Protocol::Grpc => Err(Error::of(&reasons::UNIMPLEMENTED)),
            };
        };

        if let Some(method) = preflight::announced_method(request)
            && let Some(index) = routes.table.find_as(&method, request)
            && !preflight::may_answer(&route.settings, &routes.routes[index].settings)
        {
            return Ok(Some(answer_with_methods(
                request,
                &routes.routes[index].settings,
                vec![method],
            )));
        }

        if let Some(folder) = route.settings.folder()
            && (self.authenticator.is_some() || !routes.restrictions.is_empty())
            && let Some(file) = folder.locate(&route.settings, &routes.allowed_folders, request)
        {
            let aliases = files::aliases(&file, &route.settings, &routes.folder_routes, request);
            request.extensions_mut().insert(aliases);
        }

        // A refusal is recorded for the route too.
        let verdict = routes.restrictions.check(sender, &route.settings, request);
        let route = match verdict {
            Ok(Some(block)) => routes.routes[block].clone(),
            Ok(None) | Err(_) => route.clone(),
        };
        if let Some(context) = RequestContext::current() {
            context.set_route(route.label());
            if let Some(request) = context.gateway() {
                request.set_route(route.settings.clone());
            }
        }

        verdict?;
        if let Some(site) = site {
            site.admit(&route.settings, request)?;
        }
        route.keep_encoding_if_needed(request);

        route.settings.mark_token_use(request.extensions_mut());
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

    /// No route and no access rule applies to the challenges of the gateway's own orders.
    fn find_challenge(&self, request: &mut Request<Body>) -> Option<RouteRules> {
        let challenge =
            Challenge::of(self.acme.get(), request).filter(Challenge::is_for_own_host)?;
        Some(answer_publicly(
            request,
            FoundRoute::Challenge(challenge.into()),
        ))
    }

    /// A browser has no token, and the page has only links.
    fn find_start_page(&self, request: &mut Request<Body>) -> Option<RouteRules> {
        let text = self.start_page.get()?.text_for(request)?;
        Some(RouteRules {
            is_for_host: false,
            ..answer_publicly(request, FoundRoute::StartPage(text))
        })
    }

    fn served(&self) -> &[Group] {
        self.served.get().map_or(&[], Vec::as_slice)
    }

    /// Whether the gateway answers a request itself, although a route matches.
    fn keeps(&self, request: &Request<Body>, route: &RouteSettings) -> bool {
        let yields = |auth: Option<&AuthSettings>| route.yields(request, self.served(), auth);
        match &self.authenticator {
            Some(authenticator) => authenticator.with_settings(yields),
            None => yields(None),
        }
    }

    /// Keeps a request with a wrong method from reaching a built-in service with the same path.
    fn find_other_methods(
        &self,
        table: &RouteTable,
        request: &mut Request<Body>,
    ) -> Option<RouteRules> {
        let routes = table.other_methods(request);
        let announced = preflight::announced_method(request).and_then(|method| {
            routes
                .iter()
                .find(|route| route.conditions.methods.contains(&method))
        });
        let deciding = *announced.or(routes.first())?;
        if is_own_path(request.uri().path(), self.served()) {
            return None;
        }

        let methods = routes
            .iter()
            .flat_map(|route| route.conditions.methods.clone());
        Some(answer_with_methods(request, deciding, methods.collect()))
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
        let found = FoundRoute::Annotated(found, self.transcoder.clone());
        request.extensions_mut().insert(found);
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

/// Lets the gateway answer with the allowed methods, and with the `response-headers` of a route.
fn answer_with_methods(
    request: &mut Request<Body>,
    route: &Arc<RouteSettings>,
    methods: Vec<Method>,
) -> RouteRules {
    RequestContext::at_gateway(|request| request.set_route(route.clone()));
    request
        .extensions_mut()
        .insert(FoundRoute::OtherMethods(methods));
    RouteRules {
        is_forwarded: true,
        ..route.rules()
    }
}

/// Lets the gateway answer a request itself, whatever the access rules say.
fn answer_publicly(request: &mut Request<Body>, found: FoundRoute) -> RouteRules {
    request.extensions_mut().insert(found);
    request.extensions_mut().insert(PublicChallenge);
    RouteRules {
        timeout: None,
        body_bytes_max: None,
        is_for_host: true,
        is_forwarded: false,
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
        FoundRoute::OtherMethods(allowed) => Box::pin(std::future::ready(reply::other_methods(
            request.method(),
            &allowed,
        ))),
        FoundRoute::StartPage(text) => Box::pin(std::future::ready(start_page::response(text))),
        FoundRoute::Challenge(challenge) => boxed(|| async move {
            let answer = challenge.answer().await;
            answer
                .ok_or_else(|| Error::of(&reasons::NOT_FOUND))
                .into_response()
        }),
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
