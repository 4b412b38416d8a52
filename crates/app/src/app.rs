//! [`App`]: the state that the services of a process share.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use catena_auth::Authenticator;
use catena_client::{Kv, Remote, RemoteBuilder};
use catena_config::{Config, ConfigOptions, StoreOptions, WatchedValue};
use catena_exporter::Exporter;
use catena_middleware::{
    Health, Language, Outbound,
    admit::host::Hosts,
    chain::ChainService,
    observe::RequestMetrics,
    serve::{ConnectionLimits, ServeOptions, ServerHandle, ServerTls, Threads, serve_on},
};
use catena_registry::{
    Endpoint, Instance, RegisterOptions, Registry, RegistryOptions, Scheme, ServiceName, channel,
};
use catena_telemetry::{
    metrics::Registry as MetricsRegistry,
    trace::{Recorder, Tracer},
};
use catena_upstream::Upstreams;
use catena_util::Opaque;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::{
    net::{TcpListener, lookup_host},
    sync::OnceCell,
};
use tokio_util::sync::CancellationToken;

use crate::{
    ProcessState, RunningService, Service, Settings, StartError,
    address::{default_route_address, instance_id, is_loopback, registered_address_and_id},
    authentication::Authentication,
    clients::Channels,
    gate::Gate,
    mesh::Membership,
    module::built_in,
    registration::{Registrant, RegistrationCheck, RegistrationHandle},
    resource_gauges::ResourceGauges,
    service::RegistrationSettings,
};

/// Time for the store to answer when configuration is first read. After that, the program starts
/// without the documents in the store.
pub(crate) const CONFIG_TIMEOUT: Duration = Duration::from_secs(5);

/// The state that the services of a process share: the store, the registry, readiness and metrics.
/// Clones share it.
#[derive(Clone)]
pub struct App {
    pub(crate) inner: Arc<Opaque<Inner>>,
}

pub(crate) struct Inner {
    pub(crate) settings: Settings,
    pub(crate) kv: Arc<dyn Kv>,
    pub(crate) registry: Registry,
    pub(crate) health: Health,
    metrics: Arc<MetricsRegistry>,
    request_metrics: Arc<RequestMetrics>,
    pub(crate) resources: ResourceGauges,
    pub(crate) recorder: Arc<Recorder>,
    /// Adds deadline, trace, language and authorization to gRPC calls.
    pub(crate) outbound: Outbound,
    pub(crate) registration_check: RegistrationCheck,
    /// The channels to other services.
    pub(crate) channels: Arc<Mutex<Channels>>,
    pub(crate) upstreams: Upstreams,
    /// The configuration, once it was read.
    config: OnceCell<Config>,
    /// Closed while the documents of [`App::config`] are unusable.
    gate: Gate,
    pub(crate) authentication: Option<Authentication>,
    pub(crate) membership: Option<Arc<Membership>>,
    /// Cancelled when shutdown begins.
    pub(crate) draining: CancellationToken,
    /// Cancelled when callers have noticed that the process stops.
    pub(crate) closing: CancellationToken,
    pub(crate) running: Mutex<Running>,
    #[cfg(feature = "queue")]
    pub(crate) queue: OnceCell<crate::messaging::OpenQueue>,
}

/// What shutdown must end.
#[derive(Default)]
pub(crate) struct Running {
    pub(crate) listeners: Vec<ServerHandle>,
    pub(crate) registrations: Vec<RegistrationHandle>,
    pub(crate) on_stop: Vec<BoxFuture<'static, ()>>,
    pub(crate) exporter: Option<Exporter>,
}

impl App {
    /// Reads the settings of the program from its arguments, the environment and a file, starts the
    /// log, and connects to the store. `--help` prints the settings and exits.
    ///
    /// `defaults` is the name of the program, or [`Settings`] with defaults of its own. The name is
    /// also the application whose configuration documents [`config`](Self::config) follows. Must be
    /// called within a tokio runtime.
    pub fn from_args(defaults: impl Into<Settings>) -> Result<Self, StartError> {
        catena_client::cadence::align();
        let settings = defaults.into().with_args()?;
        settings.start_log()?;
        Self::new(settings)
    }

    /// Connects to the store at [`Settings::endpoints`], which need not answer yet. Does not start
    /// the log. Must be called within a tokio runtime.
    pub fn new(settings: Settings) -> Result<Self, StartError> {
        let store = settings.with_store_tls(Remote::builder(&settings.endpoints))?;
        Self::with_store(Arc::new(store.connect()?), settings)
    }

    /// Uses a store that the program has already, such as a member in the same process.
    pub fn with_store(kv: Arc<dyn Kv>, settings: Settings) -> Result<Self, StartError> {
        Language::set_default(settings.language);
        for warning in &settings.warnings {
            tracing::warn!("{warning}");
        }

        let options = RegistryOptions {
            namespace: settings.namespace.clone(),
            ..RegistryOptions::default()
        };
        let options = options.with_cache_file(settings.cache_file.clone());
        let registry = Registry::new(kv.clone(), options)?;
        let metrics = Arc::new(MetricsRegistry::new()?);
        let registry_metrics = registry.clone();
        metrics.add_writer(move |text| registry_metrics.write_metrics(text));

        let channels: Arc<Mutex<Channels>> = Arc::default();
        let known_channels = channels.clone();
        metrics.add_writer(move |text| {
            let channels = known_channels.lock().for_metrics();
            if !channels.is_empty() {
                channel::write_metrics(&channels, text);
            }
        });

        let upstreams = Upstreams::default();
        let known_upstreams = upstreams.clone();
        metrics.add_writer(move |text| known_upstreams.write_metrics(text));

        let resources = ResourceGauges::default();
        let known_resources = resources.clone();
        metrics.add_writer(move |text| known_resources.write(text));

        let health = Health::new();
        let membership = Membership::start(&settings, &kv, &registry, &health, &metrics)?;
        let authentication = settings.auth.clone().map(|source| {
            let file = settings.cache_file_with_suffix(".revoked");
            let authenticator =
                Authenticator::with_cache_file(kv.clone(), &settings.namespace, file);
            Authentication::new(source, authenticator)
        });

        Ok(Self {
            inner: Arc::new(Opaque::new(Inner {
                recorder: Recorder::new(settings.traces.sampling),
                settings,
                kv,
                registry,
                registration_check: RegistrationCheck::new(health.clone()),
                gate: Gate::new(health.clone(), "configuration"),
                health,
                channels,
                upstreams,
                resources,
                config: OnceCell::new(),
                authentication,
                membership: membership.map(Arc::new),
                request_metrics: Arc::new(RequestMetrics::register(&metrics)?),
                metrics,
                outbound: Outbound::default(),
                draining: CancellationToken::new(),
                closing: CancellationToken::new(),
                running: Mutex::default(),
                #[cfg(feature = "queue")]
                queue: OnceCell::new(),
            })),
        })
    }

    /// Starts a service: listens, and registers the instance in the background. The store need not
    /// answer yet.
    pub async fn start(&self, mut service: Service) -> Result<RunningService, StartError> {
        let mut process = self.process_state();
        let mesh_tls = self.join_mesh(&mut service)?;
        // Mutual TLS protects a service of the mesh from other machines and from web pages.
        let is_in_mesh = mesh_tls.is_some();

        let (tls, tls_files) = match mesh_tls {
            Some(tls) => {
                process.hosts = Hosts::Any;
                (Some(tls), None)
            }
            None => {
                let more = service.more_certificates.clone();
                self.inner
                    .settings
                    .tls
                    .server(service.tls.take(), more)?
                    .unzip()
            }
        };

        let listen = service.listen.as_ref();
        let listen = listen.unwrap_or(&self.inner.settings.listen);
        let listener = self.listen(listen, service.listen_flag, is_in_mesh).await?;
        let address = listener.local_addr()?;
        let mut schemes = Vec::new();
        schemes.extend(service.routes.has_http().then_some(Scheme::Http));
        schemes.extend(service.routes.has_grpc().then_some(Scheme::Grpc));
        if tls.is_some() {
            schemes = schemes.into_iter().map(Scheme::secure).collect();
        }

        let mut registration = std::mem::take(&mut service.registration);
        if service.listen.is_none() {
            // `--id` and `--advertise` are for the service at `--listen`, and not for a service
            // with an address of its own.
            let settings = &self.inner.settings;
            registration.id = registration.id.or_else(|| settings.id.clone());
            let advertise = || settings.advertise.clone();
            registration.advertise = registration.advertise.or_else(advertise);
        }

        let registrant = match service.should_register {
            true => {
                let flag = service.listen_flag;
                Some(self.registrant(&service.name, registration, &schemes, address, flag)?)
            }
            false => None,
        };
        let id = match &registrant {
            Some(registrant) => registrant.instance.id.clone(),
            None if service.listen.is_none() => self.own_id(address),
            None => self.instance_id(address.port()),
        };

        // The id contains the port, so it is not known earlier. New connections wait meanwhile.
        self.start_authentication(&id).await?;
        let (limits, options) = (service.connection_limits, service.serve_options());
        let before_serving = service.before_serving.take();
        service.gate.get_or_insert_with(|| self.inner.gate.clone());

        let tracer = match service.is_traced {
            true => self.tracer(&service.name),
            false => Tracer::quiet(&service.name),
        };
        tracer.set_instance(&id);
        self.start_exporter()?;
        if let Some((files, tls)) = tls_files.zip(tls.clone()) {
            self.inner
                .resources
                .add_certificates(&service.name, files, tls);
        }

        let quiet_paths = service.quiet_paths;
        let started = RunningService {
            address,
            id,
            scheme: schemes.last().copied().unwrap_or(Scheme::Http),
            routes: service
                .into_chained(&process)?
                .with_tracer(tracer)
                .with_quiet_paths(quiet_paths),
        };

        if let Some(prepare) = before_serving {
            prepare(started.clone()).await;
        }

        let handle = serve_routes(options, listener, started.routes.clone(), limits, tls)?;
        let mut running = self.inner.running.lock();
        running.listeners.push(handle);
        running
            .registrations
            .extend(registrant.map(Registrant::start));
        Ok(started)
    }

    /// Serves routes without TLS, authentication and `/metrics`, until the process stops.
    #[doc(hidden)]
    pub async fn serve_plain(
        &self,
        address: &str,
        flag: &str,
        routes: ChainService<axum::Router>,
        limits: ConnectionLimits,
    ) -> Result<(), StartError> {
        let listener = self.listen(address, flag, false).await?;
        let routes = routes.with_trusted_proxies(self.inner.settings.trusted_proxies.clone());
        let handle = serve_routes(Threads::Shared.into(), listener, routes, limits, None)?;
        self.inner.running.lock().listeners.push(handle);
        Ok(())
    }

    /// Listens on an address. If other machines can reach it, the mesh, authentication or
    /// `--insecure` is required.
    async fn listen(
        &self,
        address: &str,
        flag: &str,
        is_in_mesh: bool,
    ) -> Result<TcpListener, StartError> {
        let error = |reason| StartError::Listen {
            address: address.to_owned(),
            reason,
        };
        let listener = TcpListener::bind(address)
            .await
            .map_err(|cause| error(format!("{cause}: {}", listen_remedy(address, flag, &cause))))?;
        let is_local = listener.local_addr()?.ip().is_loopback();
        match is_local || is_in_mesh || self.inner.settings.allows_other_machines() {
            true => Ok(listener),
            false => Err(StartError::Setting(unprotected(address, flag))),
        }
    }

    /// The instance to register.
    fn registrant(
        &self,
        service: &str,
        settings: RegistrationSettings,
        schemes: &[Scheme],
        listening: SocketAddr,
        listen_flag: &str,
    ) -> Result<Registrant, StartError> {
        let own = &self.inner.settings;
        // A service at `--user-listen` has the flag `--user-advertise`.
        let advertise_flag = listen_flag.replace("listen", "advertise");
        let host = own.host.as_deref();
        let known = registered_address_and_id(settings.advertise, settings.id, listening, host);
        let (address, id) = known.ok_or_else(|| {
            StartError::Setting(format!(
                "cannot detect the address of this machine for callers of the service: \
                 set it with {advertise_flag} HOST:PORT"
            ))
        })?;
        let endpoints = schemes.iter().map(|scheme| Endpoint::at(*scheme, &address));
        let endpoints = endpoints.collect::<Result<Vec<_>, _>>()?;

        if is_loopback(&address) && !own.has_local_store() {
            tracing::warn!(
                address,
                "only callers on this machine can reach this instance, but the store is not on a \
                 loopback address: set the addresses with {listen_flag} and {advertise_flag}"
            );
        }

        // Ids follow the same rules as service names.
        ServiceName::new(&id)?;
        let mut instance = Instance::new(ServiceName::new(service)?, &id, endpoints);
        own.attributes.apply_to(&mut instance);
        if settings.is_built_in {
            built_in::mark(&mut instance);
        }

        let defaults = RegisterOptions::default();
        let layouts = own.layouts.clone().or(settings.layouts);
        Ok(Registrant {
            registry: self.registry(),
            instance,
            options: RegisterOptions {
                ttl: settings.ttl.unwrap_or(own.ttl),
                layouts: layouts.unwrap_or(defaults.layouts.clone()),
                ..defaults
            },
            ttl_later: settings.ttl_later,
            is_yielding: settings.has_default_layouts && own.layouts.is_none(),
            check: self.inner.registration_check.clone(),
            draining: self.inner.draining.clone(),
        })
    }

    /// The id of the service at `--listen`, whether it is registered or not. In the configuration
    /// centre, it is the id of the process.
    fn own_id(&self, listening: SocketAddr) -> String {
        let own = &self.inner.settings;
        let (advertise, id) = (own.advertise.clone(), own.id.clone());
        let known = registered_address_and_id(advertise, id, listening, own.host.as_deref());
        // With a shared store, instances on several machines may all listen on 127.0.0.1.
        let known = known.filter(|(address, _id)| own.has_local_store() || !is_loopback(address));
        match known {
            Some((_address, id)) => id,
            None => self.instance_id(listening.port()),
        }
    }

    /// The id of an instance without an address in the registry. It contains the machine's address,
    /// because instances on several machines may all listen on 127.0.0.1.
    fn instance_id(&self, port: u16) -> String {
        let id = self.inner.settings.id.clone();
        id.unwrap_or_else(|| {
            let host = self.inner.settings.host.clone();
            let host = host.or_else(default_route_address);
            let host = host.unwrap_or_else(|| "127.0.0.1".to_owned());
            instance_id(&format!("{host}-{port}"))
        })
    }

    /// The service's own settings that it needs at the start, such as the path of a database: the
    /// table `[config]` of the settings file, overridden by variables such as
    /// `CATENA_CONFIG__DATABASE`.
    pub async fn own_settings<T: DeserializeOwned>(&self) -> Result<T, StartError> {
        let config = Config::open(self.local_config()).await?;
        Ok(config.get("")?)
    }

    /// The service's configuration, kept up to date. It has three layers, the strongest last: the
    /// table `[config]` of the settings file, the documents that `catena ctl config` or Nacos
    /// clients publish for the service, and variables such as `CATENA_CONFIG__DATABASE`. An invalid
    /// document changes nothing, and the store shows why it was rejected. A program that starts
    /// later uses the last valid version of that document. If that version is unknown, the program
    /// is not ready, and refuses requests until the document is corrected.
    ///
    /// `T` must be readable from an empty document, so give its fields `#[serde(default)]`. If the
    /// store does not answer within five seconds, the program continues without its documents, or
    /// with those of the last run if [`Settings::cache_file`] is set.
    ///
    /// Gray rules, which give some instances other documents, select the program by the id of the
    /// service at `--listen`, or by its labels.
    pub async fn config<T>(&self) -> Result<WatchedValue<T>, StartError>
    where
        T: DeserializeOwned + Send + Sync + 'static,
    {
        let config = self.inner.config.get_or_try_init(|| self.open_config());
        let config = config.await?;
        let value = config.watch("")?;
        // The program accepts this configuration, so it may be cached for the next start.
        config.confirm();
        self.inner.gate.follow(config, self.closing());
        Ok(value)
    }

    async fn open_config(&self) -> Result<Config, StartError> {
        let settings = &self.inner.settings;
        let addresses = lookup_host(&settings.listen).await;
        let instance = match addresses.ok().and_then(|mut addresses| addresses.next()) {
            Some(address) if address.port() != 0 => self.own_id(address),
            // The service gets its port, and so its id, only when it starts.
            _ => self.instance_id(0),
        };

        let config = Config::open(ConfigOptions {
            store: Some(self.documents_of(&settings.name, &instance)),
            keys: settings.keyring.clone(),
            ..self.local_config()
        });
        let config = config.await?;
        self.close_on_stop(&config);
        Ok(config)
    }

    /// How an instance of this process follows the documents of an application.
    pub(crate) fn documents_of(&self, application: &str, instance: &str) -> StoreOptions {
        let settings = &self.inner.settings;
        let mut store = StoreOptions::new(self.kv(), &settings.namespace, application, instance)
            .with_cold_start_timeout(CONFIG_TIMEOUT)
            .with_optional_store();
        store.last_good = settings.cache_file_for(application);
        store.identity.labels = settings.attributes.labels.clone();
        store
    }

    /// Closes a configuration at the end of shutdown. This also deletes the record in the store
    /// that says which versions of the documents this instance has applied.
    pub(crate) fn close_on_stop(&self, config: &Config) {
        let config = config.clone();
        self.on_stop(async move {
            if let Err(error) = config.close().await {
                tracing::warn!(%error, "cannot save the last good configuration");
            }
        });
    }

    /// The layers of the configuration that need no store.
    fn local_config(&self) -> ConfigOptions {
        ConfigOptions {
            defaults: self.inner.settings.config.clone(),
            environment: catena_config::environment("CATENA_CONFIG", std::env::vars_os()),
            ..ConfigOptions::default()
        }
    }

    /// Runs a future at the end of shutdown, after the last request and before the registry closes.
    /// The last requests can take up to 30 seconds.
    pub fn on_stop(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.inner.running.lock().on_stop.push(Box::pin(work));
    }

    /// The store.
    pub fn kv(&self) -> Arc<dyn Kv> {
        self.inner.kv.clone()
    }

    /// The namespace, which separates environments that share the store.
    pub fn namespace(&self) -> &str {
        &self.inner.settings.namespace
    }

    /// The registry.
    pub fn registry(&self) -> Registry {
        self.inner.registry.clone()
    }

    /// The readiness of the process. Services add checks of their own.
    pub fn health(&self) -> Health {
        self.inner.health.clone()
    }

    /// The metrics that `/metrics` returns.
    pub fn metrics(&self) -> Arc<MetricsRegistry> {
        self.inner.metrics.clone()
    }

    /// The metrics of requests.
    pub fn request_metrics(&self) -> Arc<RequestMetrics> {
        self.inner.request_metrics.clone()
    }

    /// Cancelled during shutdown, to end streams and long polls. By then, callers have noticed that
    /// the process stops, so they connect to other instances.
    pub fn closing(&self) -> CancellationToken {
        self.inner.closing.clone()
    }

    /// The part of this state that the middleware of the services needs.
    fn process_state(&self) -> ProcessState {
        ProcessState::new(self.health(), self.metrics(), self.request_metrics())
            .with_hosts(self.hosts())
            .with_authenticator(self.authenticator())
            .with_trusted_proxies(self.inner.settings.trusted_proxies.clone())
    }

    /// The accepted values of the `Host` header. With authentication, all values are accepted,
    /// because a web page of another site has no token.
    pub fn hosts(&self) -> Hosts {
        match self.inner.settings.allows_other_machines() {
            true => Hosts::Any,
            false => Hosts::Loopback(Vec::new()),
        }
    }
}

impl Settings {
    /// Applies `--cacert`, `--cert` and `--key`.
    pub(crate) fn with_store_tls(
        &self,
        mut store: RemoteBuilder,
    ) -> Result<RemoteBuilder, StartError> {
        let tls = &self.store_tls;
        if !tls.ca.is_empty() {
            let ca = std::fs::read(&tls.ca).map_err(|error| {
                StartError::Setting(format!("cannot read --cacert {}: {error}", tls.ca))
            })?;
            store = store.ca_certificate(ca);
        }

        match (tls.certificate.as_str(), tls.key.as_str()) {
            ("", "") => {}
            ("", _) | (_, "") => {
                let text = "--cert and --key belong together: set both, or neither";
                return Err(StartError::Setting(text.to_owned()));
            }
            (certificate, key) => store = store.client_certificate_files(certificate, key),
        }
        Ok(store)
    }
}

impl std::fmt::Debug for App {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("App")
            .field("settings", &self.inner.settings)
            .finish_non_exhaustive()
    }
}

/// Serves routes. This function is not generic, so the server is compiled once, in this crate, and
/// not in every program.
fn serve_routes(
    options: ServeOptions,
    listener: TcpListener,
    routes: ChainService<axum::Router>,
    limits: ConnectionLimits,
    tls: Option<ServerTls>,
) -> std::io::Result<ServerHandle> {
    serve_on(options, listener, routes, limits, tls)
}

/// The error for an address that other machines can reach without authentication.
pub(crate) fn unprotected(address: &str, flag: &str) -> String {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    format!(
        "other machines can reach {address} without authentication: turn it on with --auth, set \
         {flag} to a loopback address, such as 127.0.0.1:{port}, or allow access with --insecure"
    )
}

/// What to do if a process cannot listen on an address, which `flag` sets.
pub fn listen_remedy(address: &str, flag: &str, error: &std::io::Error) -> String {
    let port = address.rsplit_once(':').map_or("", |(_, port)| port);
    match error.kind() {
        std::io::ErrorKind::AddrInUse => {
            let command = catena_util::platform::command_to_find_listener(port);
            format!(
                "`{command}` shows the process that listens there: stop it, or set another \
                 address with {flag}"
            )
        }
        std::io::ErrorKind::PermissionDenied => {
            format!(
                "only privileged processes may use ports below 1024: set a higher one with {flag}"
            )
        }
        _ => format!("set an address of this machine with {flag}; `ip address` lists them"),
    }
}
