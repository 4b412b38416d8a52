//! [`Process`]: the services of one process, and its store.

use std::time::Duration;

use anyhow::Result;
use catena_app::{
    App, Registry,
    module::{Host, Module},
};
use catena_collector::health::StoreState;
use catena_telemetry::log::LevelControl;
use catena_util::task::spawn;
use tokio_util::task::AbortOnDropHandle;

use super::{secrets, settings::RunSettings, store::Store, store_health};
use crate::modules;

/// Interval between checks whether the store answers.
const STORE_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Everything that one process runs. The services must stop before the store.
pub(crate) struct Process {
    pub(crate) store: Store,
    pub(super) services: Host,
    /// The services, in the order of their start, with their URLs.
    pub(crate) urls: Vec<(&'static dyn Module, String)>,
    /// The URL of the gateway's admin port, if the process has a gateway.
    pub(super) admin_url: Option<String>,
    pub(super) store_watcher: Option<AbortOnDropHandle<()>>,
    _store_health: Option<AbortOnDropHandle<()>>,
}

impl Process {
    /// Starts everything. The store and other services need not answer yet, unless `--secrets-id` is new.
    pub(crate) async fn start(settings: RunSettings, log_level: LevelControl) -> Result<Self> {
        Self::start_with(settings, log_level, |_| {}).await
    }

    /// Like [`start`](Self::start). `prepare` can pass further values to the services.
    pub(crate) async fn start_with(
        settings: RunSettings,
        log_level: LevelControl,
        prepare: fn(&Host),
    ) -> Result<Self> {
        // Servers derive their limit of connections from it.
        catena_server::raise_descriptor_limit();

        let (mut store, kv) = Store::open(settings.store).await?;
        if let (Store::Embedded { member, .. }, true) = (&mut store, settings.enables_store_auth) {
            member.enable_auth(None);
        }

        let app = match App::with_store(kv, settings.app.embedded_store(store.is_embedded())) {
            Ok(app) => app,
            Err(error) => {
                store.stop().await;
                return Err(error.into());
            }
        };

        if let Some(id) = &settings.secrets_id {
            secrets::wait_for_replacement(&store, &app, id).await;
        }

        let (registry, address, is_embedded) =
            (app.registry(), store.address(), store.is_embedded());
        let watch = || {
            let watcher = watch_store(registry.clone(), address.clone(), is_embedded);
            AbortOnDropHandle::new(spawn(watcher))
        };

        let has = |name: &str| settings.services.iter().any(|it| it.name() == name);
        let metrics = has("collector").then(|| app.metrics());
        let (states, health) = tokio::sync::watch::channel(StoreState::default());
        let store_health = (metrics.is_some() || has("console"))
            .then(|| store_health::start(&store, metrics.as_deref(), states));
        let mut process = Self {
            store,
            services: Host::new(
                app,
                settings.values,
                modules::all(),
                log_level,
                catena_gateway::annotated_operations,
            ),
            urls: Vec::new(),
            admin_url: None,
            store_watcher: (!is_embedded).then(watch),
            _store_health: store_health,
        };

        process.store.pass_to(&process.services);
        process.services.pass(health);
        prepare(&process.services);

        for module in settings.services {
            match process.services.start(module).await {
                Ok(urls) => {
                    if module.is_entry_point() {
                        catena_console::set_gateway(&urls.main);
                        process.admin_url = urls.admin;
                    }
                    process.urls.push((module, urls.main));
                }
                Err(error) => {
                    process.services.shut_down().await;
                    process.store.stop().await;
                    return Err(error.into());
                }
            }
        }

        // A member that has failed in the meantime reports the real cause itself.
        if is_embedded && !process.store.has_stopped() {
            process.store_watcher = Some(watch());
        }
        Ok(process)
    }

    /// The framework that the services share.
    pub(crate) fn app(&self) -> &App {
        self.services.app()
    }

    /// Stops the services, and then the store.
    pub(crate) async fn stop(self) {
        drop(self.store_watcher);
        self.services.shut_down().await;
        self.store.stop().await;
    }
}

/// Prints a line when the store stops answering, and another one when it answers again.
async fn watch_store(registry: Registry, address: String, is_embedded: bool) {
    let remedy = match is_embedded {
        true => {
            "It needs a majority of its members: start the others, or check the network between them"
        }
        false => "If it is not running, start it, or set its address with --endpoints",
    };

    let wait_for = async |is_up: bool| {
        while registry.is_store_up() != is_up {
            tokio::time::sleep(STORE_CHECK_INTERVAL).await;
        }
    };

    loop {
        wait_for(false).await;
        crate::print(&format!(
            "waiting for the store at {address}: it does not answer. {remedy}. The services keep running meanwhile"
        ));
        wait_for(true).await;
        crate::print(&format!("the store at {address} answers"));
    }
}
