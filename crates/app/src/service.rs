//! [`Service`]: what a program serves, and how it is registered.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use axum::{Router, response::IntoResponse};
use catena_auth::{Access, AccessRules, Operation};
use catena_middleware::{
    Chain, Limits, RouteLimits,
    admit::body::BodyLimits,
    chain::{ChainService, FindRules, RequestHandler},
    compression::Compression,
    cors::Cors,
    observe::AccessLog,
    serve::{ConnectionLimits, MoreCertificates, ServeOptions, ServerTlsFiles, Threads},
};
use catena_registry::{Layout, Scheme};
use futures_util::future::BoxFuture;
use tonic::server::NamedService;
use tower::{Layer, Service as TowerService};

use crate::{
    ProcessState, StartError,
    address::listen_address,
    audit::Reporter,
    authentication::common_access,
    dispatcher::Dispatcher,
    gate::Gate,
    mesh::{Guard, Role},
    module::Visitors,
    routes::Routes,
};

/// The streaming methods that every gRPC service has. They have no time limit.
const COMMON_STREAMS: [&str; 2] = ["/grpc.health.v1.Health/Watch", "/grpc.reflection."];

/// A service: its name, its routes, and how it is registered.
///
/// One port serves HTTP and gRPC. The address is [`Settings::listen`](crate::Settings::listen),
/// unless the service has its own.
pub struct Service {
    pub(crate) name: String,
    pub(crate) routes: Routes,
    route_limits: RouteLimits,
    body_limits: BodyLimits,
    /// The path below which HTML forms are accepted.
    forms: Option<&'static str>,
    any_content_at: Option<&'static str>,
    cors: Cors,
    access: AccessRules,
    compression: Option<Compression>,
    find_rules: Option<FindRules>,
    pub(crate) connection_limits: ConnectionLimits,
    threads: Threads,
    pub(crate) tls: Option<ServerTlsFiles>,
    pub(crate) more_certificates: MoreCertificates,
    access_log: Option<AccessLog>,
    pub(crate) listen: Option<String>,
    /// The flag that sets the address, for error messages.
    pub(crate) listen_flag: &'static str,
    pub(crate) should_register: bool,
    pub(crate) is_traced: bool,
    pub(crate) quiet_paths: Option<&'static str>,
    pub(crate) registration: RegistrationSettings,
    pub(crate) gate: Option<Gate>,
    pub(crate) mesh_role: Role,
    pub(crate) guard: Option<Arc<Guard>>,
    pub(crate) visitors: Option<Visitors>,
    reporter: Option<Reporter>,
    pub(crate) before_serving: Option<BeforeServing>,
    pub(crate) admin: Option<Box<Service>>,
}

/// Runs when a service has its address and id. Connections wait until it has finished.
pub(crate) type BeforeServing = Box<dyn FnOnce(RunningService) -> BoxFuture<'static, ()> + Send>;

/// How an instance is registered.
#[derive(Default)]
pub(crate) struct RegistrationSettings {
    pub(crate) id: Option<String>,
    pub(crate) advertise: Option<String>,
    pub(crate) layouts: Option<Vec<Layout>>,
    pub(crate) ttl: Option<Duration>,
    pub(crate) is_built_in: bool,
    /// Whether `layouts` are a built-in service's defaults, which make way for a team's own service.
    pub(crate) has_default_layouts: bool,
    /// A TTL from a source that needs the store. If it yields `None`, `ttl` applies.
    pub(crate) ttl_later: Option<BoxFuture<'static, Option<Duration>>>,
}

impl Service {
    /// A service without routes. Other services find its instances under this name. It is usually
    /// the name in [`App::from_args`](crate::App::from_args), under which configuration is
    /// published.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            routes: Routes::default(),
            route_limits: RouteLimits::default(),
            body_limits: BodyLimits::default(),
            forms: None,
            any_content_at: None,
            cors: Cors::default(),
            access: AccessRules::new(),
            compression: None,
            find_rules: None,
            connection_limits: ConnectionLimits::HTTP,
            threads: Threads::Shared,
            tls: None,
            more_certificates: MoreCertificates::default(),
            access_log: None,
            listen: None,
            listen_flag: "--listen",
            should_register: true,
            is_traced: true,
            quiet_paths: None,
            registration: RegistrationSettings::default(),
            gate: None,
            mesh_role: Role::Member,
            guard: None,
            visitors: None,
            reporter: None,
            before_serving: None,
            admin: None,
        }
    }

    /// Adds HTTP routes. A fallback and layers of the router are kept.
    #[must_use]
    pub fn http(mut self, router: Router) -> Self {
        self.routes.add_http(router);
        self
    }

    /// Responds to HTTP requests with a function, which replaces the routes of
    /// [`http`](Self::http). This is for programs that choose among several routers.
    #[must_use]
    pub fn http_handler(mut self, handler: RequestHandler) -> Self {
        self.routes.set_http_handler(handler);
        self
    }

    /// Adds a gRPC service, such as `GreeterServer::new(greeter)`.
    #[must_use]
    pub fn grpc<S>(mut self, service: S) -> Self
    where
        S: TowerService<http::Request<tonic::body::Body>, Error = Infallible>
            + NamedService
            + Clone
            + Send
            + Sync
            + 'static,
        S::Response: IntoResponse,
        S::Future: Send + 'static,
    {
        self.routes.add_grpc(service);
        self
    }

    /// Adds an encoded `FileDescriptorSet`, so that tools such as grpcurl can list and call the
    /// gRPC services by reflection.
    #[must_use]
    pub fn descriptors(mut self, encoded: &'static [u8]) -> Self {
        self.routes.add_descriptors(encoded);
        self
    }

    /// Sets the time limit of requests. Callers can only request a shorter one. Default: 3 seconds.
    ///
    /// When the limit has passed, the handler is dropped at its current `await`. Put work that must
    /// not be interrupted into one transaction, or into a separate task.
    #[must_use]
    pub fn time_limit(mut self, limit: Duration) -> Self {
        self.route_limits.default = Some(limit);
        self
    }

    /// Removes the time limit of paths with this prefix, for streams and long polls. The path of a
    /// gRPC method is `/package.Service/Method`.
    #[must_use]
    pub fn without_time_limit(mut self, prefix: &'static str) -> Self {
        self.route_limits.prefixes.push((prefix, None));
        self
    }

    /// Sets the time limits of all requests, by path.
    #[must_use]
    pub fn route_limits(mut self, limits: RouteLimits) -> Self {
        self.route_limits = limits;
        self
    }

    /// Sets the limits that [`RunningService::set_limits`] can change later.
    #[must_use]
    pub fn limits(mut self, limits: Limits) -> Self {
        self.route_limits.default = limits.route;
        self.body_limits = limits.body;
        self
    }

    /// Accepts HTML forms below a path, as some third-party clients send them. Any web page can
    /// send forms, so requests from browsers are refused there.
    #[must_use]
    pub fn forms_below(mut self, path: &'static str) -> Self {
        self.forms = Some(path);
        self
    }

    /// For a path whose handler checks the content type itself. It must refuse HTML forms.
    #[doc(hidden)]
    #[must_use]
    pub fn any_content_at(mut self, path: &'static str) -> Self {
        self.any_content_at = Some(path);
        self
    }

    /// Lets web pages of other sites use the service, as far as the rules of `cors` allow. The
    /// rules can change while the service runs.
    #[must_use]
    pub fn cors(mut self, cors: Cors) -> Self {
        self.cors = cors;
        self
    }

    /// Compresses responses with gzip for clients that accept it. [`Compression::set`] turns this
    /// on and off while the service runs.
    #[must_use]
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = Some(compression);
        self
    }

    /// Sets what requests for a path need if authentication is on. Default: a valid token, with any
    /// scope. The settings for authentication take precedence. A catch-all does not open `/metrics`.
    ///
    /// `path` is a pattern such as `/users/{id}`, or `/files/{*rest}` for `/files` and everything
    /// below it, or the name of a gRPC method.
    ///
    /// # Panics
    ///
    /// Panics if the path is invalid.
    #[must_use]
    pub fn access(mut self, path: &str, access: Access) -> Self {
        self.access = self.access.with(path, access);
        self
    }

    /// Changes the access rules of the program.
    #[doc(hidden)]
    #[must_use]
    pub fn map_access(mut self, change: impl FnOnce(AccessRules) -> AccessRules) -> Self {
        self.access = change(self.access);
        self
    }

    /// For routes below a path whose handlers check tokens themselves. Rules in the settings for
    /// authentication still apply.
    #[doc(hidden)]
    #[must_use]
    pub fn checked_by_handlers(mut self, prefix: &'static str) -> Self {
        self.access = self.access.checked_by_handlers(prefix);
        self
    }

    /// Adds operations of built-in services, whose REST routes and gRPC methods share their access rules.
    #[doc(hidden)]
    #[must_use]
    pub fn operations(mut self, operations: Vec<Operation>) -> Self {
        self.access = self.access.with_operations(operations);
        self
    }

    /// Sets the function that finds the rules for a request, if routes can change while the service
    /// runs. [`RouteRules`](catena_middleware::chain::RouteRules) replace the time limit and other
    /// settings of the service for one route.
    #[must_use]
    pub fn find_rules(mut self, find: FindRules) -> Self {
        self.find_rules = Some(find);
        self
    }

    /// Sets the limits of each connection.
    #[must_use]
    pub fn connection_limits(mut self, limits: ConnectionLimits) -> Self {
        self.connection_limits = limits;
        self
    }

    /// Sets where the connections run.
    #[doc(hidden)]
    #[must_use]
    pub fn threads(mut self, threads: Threads) -> Self {
        self.threads = threads;
        self
    }

    /// Accepts only TLS, so that callers must use `https` or `grpcs`. Default: the files in
    /// `--tls-cert` and `--tls-key`, if they are set.
    #[must_use]
    pub fn tls(mut self, files: Option<ServerTlsFiles>) -> Self {
        self.tls = files;
        self
    }

    /// Adds certificates for further names. The service then accepts only TLS.
    #[doc(hidden)]
    #[must_use]
    pub fn more_certificates(mut self, certificates: MoreCertificates) -> Self {
        self.more_certificates = certificates;
        self
    }

    /// Sets the access log of a gateway.
    #[doc(hidden)]
    #[must_use]
    pub fn access_log(mut self, log: Option<AccessLog>) -> Self {
        self.access_log = log;
        self
    }

    pub(crate) fn serve_options(&self) -> ServeOptions {
        // The clients of a gateway can be on slow networks.
        ServeOptions {
            threads: self.threads,
            sends_pings: self.find_rules.is_none(),
        }
    }

    /// Sets the address to listen on, `host:port`. `flag` is the flag of the program that sets it,
    /// such as `--shop-listen`. Error messages name it, and `--shop-advertise` for the address that
    /// callers use.
    #[must_use]
    pub fn listen(mut self, address: &str, flag: &'static str) -> Self {
        self.listen = Some(listen_address(address));
        self.listen_flag = flag;
        self
    }

    /// Leaves `/metrics` to the routes of the program, for a port that strangers can reach.
    #[doc(hidden)]
    #[must_use]
    pub fn without_metrics(mut self) -> Self {
        self.routes.omits_metrics = true;
        self
    }

    /// Adds an admin port: a second port of the same instance, with the routes, access rules and
    /// address of `admin`. Default for the address: a free port on loopback.
    ///
    /// The port has TLS with `--tls-cert`. Without that flag, it has the TLS of this service, unless
    /// it is on loopback.
    #[must_use]
    pub fn admin(mut self, admin: Service) -> Self {
        self.admin = Some(Box::new(admin));
        self
    }

    /// Sets the id of the instance. Default: made from its address.
    #[must_use]
    pub fn id(mut self, id: Option<String>) -> Self {
        self.registration.id = id;
        self
    }

    /// Sets the address that callers use, if it differs from the one that the service listens on.
    #[must_use]
    pub fn advertise(mut self, address: Option<String>) -> Self {
        self.registration.advertise = address;
        self
    }

    /// Registers the instance in the layouts of other frameworks as well, so that their programs
    /// find it.
    #[must_use]
    pub fn layouts(mut self, layouts: Vec<Layout>) -> Self {
        self.registration.layouts = Some(layouts);
        self
    }

    /// Sets the time after which an instance that was killed disappears from the registry.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.registration.ttl = Some(ttl);
        self
    }

    /// Waits for a TTL from a source that needs the store, such as a configuration document. If the
    /// future yields `None`, [`ttl`](Self::ttl) applies.
    #[must_use]
    pub fn ttl_later(
        mut self,
        ttl: impl Future<Output = Option<Duration>> + Send + 'static,
    ) -> Self {
        self.registration.ttl_later = Some(Box::pin(ttl));
        self
    }

    /// Does not register the service. Others cannot find it through the registry.
    #[must_use]
    pub fn without_registration(mut self) -> Self {
        self.should_register = false;
        self
    }

    /// For a service that is polled for the spans and figures of the others. Its own requests have
    /// neither, and are only logged if they fail.
    #[doc(hidden)]
    #[must_use]
    pub fn without_traces(mut self) -> Self {
        self.is_traced = false;
        self
    }

    /// Like [`without_traces`](Self::without_traces), for the paths with this prefix.
    #[doc(hidden)]
    #[must_use]
    pub fn quiet_paths(mut self, prefix: &'static str) -> Self {
        self.quiet_paths = Some(prefix);
        self
    }

    /// For a built-in service: its changes and refusals go to the store's audit log.
    #[doc(hidden)]
    #[must_use]
    pub fn audited(mut self, app: &crate::App) -> Self {
        self.reporter = Some(Reporter::start(app.kv()));
        self
    }

    /// For a service whose clients have no certificate of the mesh, even if its process has one.
    #[doc(hidden)]
    #[must_use]
    pub fn without_mesh(mut self) -> Self {
        self.mesh_role = Role::Outside;
        self
    }

    /// For the control plane of the mesh, which serves with these credentials.
    #[doc(hidden)]
    #[must_use]
    pub fn control_plane(mut self, credentials: &catena_mesh::Credentials) -> Self {
        self.mesh_role = Role::control_plane(credentials);
        self
    }

    /// The routes behind the middleware, for a program that serves them itself with
    /// [`serve`](catena_middleware::serve::serve). [`App::start`](crate::App::start) does both.
    ///
    /// Fails if the descriptors of the gRPC services are invalid.
    pub fn into_chained(
        mut self,
        process: &ProcessState,
    ) -> Result<ChainService<Router>, StartError> {
        let prefixes = &mut self.route_limits.prefixes;
        prefixes.extend(COMMON_STREAMS.map(|method| (method, None)));

        let chain = Chain {
            metrics: process.request_metrics.clone(),
            hosts: process.hosts.clone(),
            grpc: self.routes.has_grpc(),
            forms: self.forms,
            body: self.body_limits,
            limits: self.route_limits,
            cors: self.cors,
            find_rules: self.find_rules,
            any_content_at: self.any_content_at,
        };

        let dispatcher = Dispatcher {
            authentication: process
                .authenticator
                .as_ref()
                .map(|authenticator| authenticator.middleware(self.access, common_access())),
            compression: self.compression,
            gate: self.gate,
            guard: self.guard,
            routers: self.routes.into_routers(process)?,
            visitors: self.visitors,
            reporter: self.reporter,
        };

        let service = chain.layer(Router::new()).with_access_log(self.access_log);
        let service = service.with_handler(dispatcher.into_handler());
        Ok(service.with_trusted_proxies(process.trusted_proxies.clone()))
    }
}

impl std::fmt::Debug for Service {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Service")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// A service that listens.
#[derive(Clone)]
pub struct RunningService {
    pub(crate) address: SocketAddr,
    pub(crate) id: String,
    /// The scheme of gRPC if the service has gRPC methods, and otherwise that of HTTP.
    pub(crate) scheme: Scheme,
    pub(crate) routes: ChainService<Router>,
    pub(crate) admin: Option<Box<RunningService>>,
}

impl RunningService {
    /// The address that it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address of its [admin port](Service::admin), if it has one.
    pub fn admin_address(&self) -> Option<SocketAddr> {
        self.admin.as_ref().map(|admin| admin.address)
    }

    pub(crate) fn url(&self) -> String {
        format!("{}://{}", self.scheme.as_str(), self.address)
    }

    /// The id of the instance in the registry.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Changes the limits of requests. Requests in progress keep theirs.
    pub fn set_limits(&self, limits: Limits) {
        self.routes.set_limits(limits);
        if let Some(admin) = &self.admin {
            admin.set_limits(limits);
        }
    }
}

impl std::fmt::Debug for RunningService {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RunningService")
            .field("address", &self.address)
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}
