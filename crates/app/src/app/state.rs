//! Creates an [`App`], and gives access to its parts.

use std::{sync::Arc, time::Duration};

use catena_auth::Authenticator;
use catena_client::{Kv, Remote};
use catena_config::Config;
use catena_exporter::Exporter;
use catena_middleware::{
    Health, Language, Outbound, admit::host::Hosts, observe::RequestMetrics, serve::ServerHandle,
};
use catena_registry::{Registry, RegistryOptions, channel};
use catena_telemetry::{metrics::Registry as MetricsRegistry, trace::Recorder};
use catena_upstream::Upstreams;
use catena_util::Opaque;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;

use crate::{
    Settings, StartError,
    authentication::Authentication,
    clients::Channels,
    gate::Gate,
    mesh::Membership,
    registration::{RegistrationCheck, RegistrationHandle},
    resource_gauges::ResourceGauges,
};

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
    pub(super) config: OnceCell<Config>,
    /// Closed while the documents of [`App::config`] are unusable.
    pub(super) gate: Gate,
    pub(crate) authentication: Option<Authentication>,
    pub(crate) membership: Option<Arc<Membership>>,
    /// Cancelled when shutdown begins.
    pub(crate) draining: CancellationToken,
    /// Cancelled when callers have noticed that the process stops.
    pub(crate) closing: CancellationToken,
    pub(crate) stop_deadline: CancellationToken,
    pub(crate) running: Mutex<Running>,
    #[cfg(feature = "queue")]
    pub(crate) queue: OnceCell<crate::messaging::OpenQueue>,
}

/// What shutdown must end.
#[derive(Default)]
pub(crate) struct Running {
    pub(crate) listeners: Vec<ServerHandle>,
    /// The longest time that the connections of a listener have to finish.
    pub(crate) stop_timeout: Duration,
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
                stop_deadline: CancellationToken::new(),
                running: Mutex::default(),
                #[cfg(feature = "queue")]
                queue: OnceCell::new(),
            })),
        })
    }

    /// Runs a future at the end of shutdown, after the last request and before the registry closes.
    /// The last requests can take as long as the [stop timeout](Settings::stop_timeout).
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

    /// Cancelled when the stop timeout has passed. A stream then has a second to tell its client that it
    /// is cut off. Streams that no other instance can resume wait for this, and not for
    /// [`closing`](Self::closing).
    pub fn stop_deadline(&self) -> CancellationToken {
        self.inner.stop_deadline.clone()
    }

    /// How long the open requests of the started services may take to finish at shutdown.
    #[doc(hidden)]
    pub fn stop_timeout(&self) -> Duration {
        self.inner.running.lock().stop_timeout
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

impl std::fmt::Debug for App {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("App")
            .field("settings", &self.inner.settings)
            .finish_non_exhaustive()
    }
}
