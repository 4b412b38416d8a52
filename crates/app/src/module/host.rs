//! [`Host`]: starts the built-in services of a process, and stops them.

use std::{sync::Arc, time::Duration};

use catena_auth::Operation;
use catena_config::{Config, ConfigOptions, Keyring, Parser, Reader, Status};
use catena_telemetry::log::LevelControl;
use catena_util::task::spawn;
use futures_util::{FutureExt, future::BoxFuture};
use http::Extensions;
use parking_lot::Mutex;
use tokio::{sync::watch, time::timeout};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{
    DocumentResult, Documents, Module, ModuleSettings, Values, Visitors, log_levels::LogLevels,
    parse,
};
use crate::{
    App, RunningService, Service, StartError,
    gate::{self, Gate},
    settings::keys::{ADVERTISE, ID, LAYOUTS, LISTEN, TTL},
};

/// How long new connections to an entry point wait for its documents. After that, their requests
/// are refused until the documents are applied.
const CONNECTIONS_WAIT: Duration = Duration::from_secs(2);

/// The built-in services of a process.
pub struct Host {
    app: App,
    values: Values,
    modules: &'static [&'static dyn Module],
    log_levels: Arc<LogLevels>,
    /// Finds the operations that a service declares with annotations.
    operations: fn(&dyn Module) -> Vec<Operation>,
    /// What the process and its services provide to other services.
    provided: Mutex<Extensions>,
    /// The names of the services that have started.
    started: Mutex<Vec<&'static str>>,
    /// What runs after shutdown, the last entry first.
    cleanups: Mutex<Vec<BoxFuture<'static, ()>>>,
}

impl Host {
    /// A process without services. `modules` are all built-in services, including those that run
    /// elsewhere. `operations` finds the operations that a service declares with annotations.
    pub fn new(
        app: App,
        values: Values,
        modules: &'static [&'static dyn Module],
        log_level: LevelControl,
        operations: fn(&dyn Module) -> Vec<Operation>,
    ) -> Self {
        Self {
            app,
            values,
            modules,
            log_levels: Arc::new(LogLevels::new(log_level)),
            operations,
            provided: Mutex::default(),
            started: Mutex::default(),
            cleanups: Mutex::default(),
        }
    }

    /// The state that the services share.
    pub fn app(&self) -> &App {
        &self.app
    }

    /// Passes a value to the services that start later. They get it from [`Context::argument`].
    pub fn pass<T: Clone + Send + Sync + 'static>(&self, value: T) {
        self.provided.lock().insert(value);
    }

    /// Starts a service.
    pub async fn start(&self, module: &'static dyn Module) -> Result<Urls, StartError> {
        let context = Context {
            host: self,
            module,
            settings: ModuleSettings::of(module, &self.values),
        };
        let running = module.start(&context).await?;
        self.started.lock().push(module.name());
        if let Some(directory) = module.data_directory(&context.settings) {
            let resources = &self.app.inner.resources;
            resources.add_directory(module.registered_name(), &directory);
        }
        Ok(Urls {
            main: running.url(),
            admin: running.admin.map(|admin| admin.url()),
        })
    }

    /// Shuts all services down in order.
    pub async fn shut_down(self) {
        self.app.shut_down().await;
        for cleanup in self.cleanups.into_inner().into_iter().rev() {
            cleanup.await;
        }
    }
}

/// Where a service listens.
pub struct Urls {
    /// The port for its clients.
    pub main: String,
    /// Its admin port, if it has one.
    pub admin: Option<String>,
}

/// What a service needs to start.
pub struct Context<'a> {
    host: &'a Host,
    module: &'static dyn Module,
    /// The settings of the service, without its documents.
    pub settings: ModuleSettings,
}

impl Context<'_> {
    /// The state that the services of the process share.
    pub fn app(&self) -> &App {
        &self.host.app
    }

    /// All built-in services, including those that run elsewhere.
    pub fn modules(&self) -> &'static [&'static dyn Module] {
        self.host.modules
    }

    /// The settings of the process and of all services.
    pub fn values(&self) -> &Values {
        &self.host.values
    }

    /// The keys for sealed values.
    pub fn keyring(&self) -> &Keyring {
        &self.app().inner.settings.keyring
    }

    /// The value of this type from [`Host::pass`] or [`provide`](Self::provide).
    pub fn argument<T: Clone + Send + Sync + 'static>(&self) -> Result<T, StartError> {
        let (service, needed) = (self.module.name(), std::any::type_name::<T>());
        let value = self.host.provided.lock().get::<T>().cloned();
        value.ok_or_else(|| StartError::Setting(format!("{service} cannot start without {needed}")))
    }

    /// Passes a value to the services that start later in this process, such as a client that needs no socket.
    pub fn provide<T: Clone + Send + Sync + 'static>(&self, value: T) {
        self.host.pass(value);
    }

    /// Whether a service has started in this process.
    pub fn has_started(&self, module: &dyn Module) -> bool {
        self.host.started.lock().contains(&module.name())
    }

    /// Runs a future when all services of the process have stopped, for example to close a
    /// database.
    pub fn after_shutdown(&self, cleanup: impl Future<Output = ()> + Send + 'static) {
        self.host.cleanups.lock().push(Box::pin(cleanup));
    }

    /// Runs a task until all services of the process have stopped.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let task = AbortOnDropHandle::new(spawn(task));
        self.after_shutdown(async { drop(task) });
    }

    /// Serves at the address in the settings, and registers the instance.
    pub async fn serve(&self, service: Service) -> Result<RunningService, StartError> {
        self.serve_with_documents(service, |_| Ok(()), |_, _| {})
            .await
    }

    /// Like [`serve`](Self::serve), for a service with live settings. `read_tables` reads the
    /// values of [`Module::tables`]. `apply` gets the documents before the first request to an
    /// entry point, and again after each change.
    pub async fn serve_with_documents<T: Send + Sync + 'static>(
        &self,
        service: Service,
        read_tables: impl Fn(&Reader<'_>) -> DocumentResult<T> + Send + Sync + 'static,
        apply: impl Fn(&RunningService, &Documents<T>) + Send + Sync + 'static,
    ) -> Result<RunningService, StartError> {
        let mut service = self.with_settings(service)?;
        if let Some((options, parse)) =
            Documents::source(self.module, &self.host.values, read_tables)
        {
            let apply = Arc::new(apply);
            let parser: Parser<Update> = Arc::new(move |reader| {
                let (documents, apply) = (parse(reader)?, apply.clone());
                Ok(Update {
                    settings: documents.settings.clone(),
                    log_level: documents.log_level,
                    apply: Box::new(move |running| apply(running, &documents)),
                })
            });
            service = self.with_follower(service, options, parser);
        }
        self.start(service).await
    }

    /// Boxed, so that the crate of each service does not compile this future again.
    fn start(&self, service: Service) -> BoxFuture<'_, Result<RunningService, StartError>> {
        Box::pin(self.app().start(service))
    }

    /// Makes a service follow its documents.
    fn with_follower(
        &self,
        mut service: Service,
        options: ConfigOptions,
        parser: Parser<Update>,
    ) -> Service {
        let (app, module) = (self.app().clone(), self.module);
        let check: &str = format!("{}-configuration", module.name()).leak();
        app.assign_check(check, module.name());
        let gate = Gate::new(app.health(), check);
        service.gate = Some(gate.clone());

        // The settings with the documents, once the store has answered or has failed to.
        let (first, mut applied) = watch::channel(None::<ModuleSettings>);
        if module.is_entry_point() {
            gate.set(Some("the documents have not been read yet".to_owned()));
        } else {
            let mut applied = applied.clone();
            service = service.ttl_later(async move {
                let settings = applied.wait_for(Option::is_some).await.ok()?;
                Some(settings.as_ref()?.get(&TTL))
            });
        }

        let log_levels = self.host.log_levels.clone();
        service.before_serving = Some(Box::new(move |running| {
            let mut store = app.documents_of(module.name(), running.id());
            let with_auth = module
                .is_entry_point()
                .then(|| app.add_auth_documents(&mut store));
            let reported = with_auth.flatten().unwrap_or_default();
            store.reported_status = Some(reported.subscribe());
            let options = ConfigOptions {
                store: Some(store),
                keys: app.inner.settings.keyring.clone(),
                ..options
            };

            let follower = Follower {
                module,
                gate,
                first,
                reported,
                log_levels,
                running,
            };
            let task = spawn(follower.run(options, parser, app.closing()));
            // Shutdown waits for the task, which deletes the listener's record in the store.
            app.on_stop(AbortOnDropHandle::new(task).map(drop));

            Box::pin(async move {
                if module.is_entry_point() {
                    let _late = timeout(CONNECTIONS_WAIT, applied.wait_for(Option::is_some)).await;
                }
            })
        }));
        service
    }

    /// Applies the settings that every service has.
    fn with_settings(&self, service: Service) -> Result<Service, StartError> {
        let settings = &self.settings;
        let flag = format!("--{}-listen", self.module.name()).leak();
        let service = service.listen(settings.text(LISTEN.name), flag);
        let service = service.audited(self.app());
        let mut service = service.operations((self.host.operations)(self.module));
        service.visitors = Some(Visitors::new(self.app(), self.module.is_entry_point()));
        service.registration.is_built_in = true;
        if self.module.is_entry_point() {
            service.routes.checks = Some(self.app().checks_of_entry_point(self.module.name()));
            return Ok(service.without_registration());
        }

        let setting = format!("{}.{}", self.module.name(), LAYOUTS.name);
        service.registration.has_default_layouts = self.values().given(&setting).is_none();
        let layouts = parse::layouts(settings.text(LAYOUTS.name));
        Ok(service
            .map_access(|rules| rules.with_own_endpoint("/{*rest}"))
            .advertise(settings.get(&ADVERTISE))
            .id(settings.get(&ID))
            .layouts(layouts.map_err(StartError::Setting)?)
            .ttl(settings.get(&TTL)))
    }
}

/// A version of the [`Documents`] of any service.
struct Update {
    settings: ModuleSettings,
    log_level: tracing::Level,
    apply: Box<dyn Fn(&RunningService) + Send + Sync>,
}

/// The task that applies the documents of a service.
struct Follower {
    module: &'static dyn Module,
    gate: Gate,
    first: watch::Sender<Option<ModuleSettings>>,
    /// Gets each status once its documents are in effect, so that a publisher who waits is not too early.
    reported: watch::Sender<Status>,
    log_levels: Arc<LogLevels>,
    running: RunningService,
}

impl Follower {
    async fn run(self, options: ConfigOptions, parser: Parser<Update>, closing: CancellationToken) {
        if let Err(error) = self.follow(options, parser, &closing).await {
            tracing::error!(%error, "cannot follow the configuration documents in the store");
            self.gate.set(Some(error.to_string()));
        }
    }

    async fn follow(
        &self,
        options: ConfigOptions,
        parser: Parser<Update>,
        closing: &CancellationToken,
    ) -> DocumentResult<()> {
        let Some(config) = closing.run_until_cancelled(Config::open(options)).await else {
            return Ok(());
        };

        let config = config?;
        let mut status = config.status();
        let mut watched = config.watch_with(parser)?;

        // The service accepts these settings, so they may be cached for the next start.
        config.confirm();
        let mut applied = None;
        loop {
            // The status and the problem are read first: the watched value then has their documents.
            let current = status.borrow_and_update().clone();
            let problem = gate::problem(&config, self.module.is_entry_point());
            let documents = watched.load();
            let is_new = !applied
                .as_ref()
                .is_some_and(|applied| Arc::ptr_eq(applied, &documents));
            if problem.is_none() && is_new {
                self.log_levels
                    .request(self.module.name(), documents.log_level);
                (documents.apply)(&self.running);
                applied = Some(documents.clone());
            }

            self.gate.set(problem);
            self.reported.send_replace(current);
            self.first.send_replace(Some(documents.settings.clone()));
            tokio::select! {
                changed = watched.changed() => drop(changed?),
                Ok(()) = status.changed() => {}
                () = closing.cancelled() => return config.close().await,
            }
        }
    }
}
