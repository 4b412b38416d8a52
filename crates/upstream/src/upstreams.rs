//! [`Upstreams`]: all services that a process calls.

use std::{collections::BTreeMap, sync::Arc};

use catena_registry::{ClientSlot, Registry, ServiceName, channel::Preferences};
use catena_util::task::spawn;
use parking_lot::Mutex;
use tokio::{runtime::Handle, sync::watch};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Documents, Upstream, UpstreamSettings, metrics,
    settings::{ServiceSettings, Zones},
};

/// The services that a process calls, and the settings for all services. Clones share them.
#[derive(Clone, Default)]
pub struct Upstreams(Arc<Mutex<State>>);

/// The process that makes the calls.
pub struct Caller {
    /// The registry in which the process claims client slots.
    pub registry: Registry,
    /// Identifies the process among the callers of a service.
    pub id: String,
    /// The zone in which the process runs.
    pub zone: Option<String>,
}

#[derive(Default)]
struct State {
    layers: Layers,
    by_service: BTreeMap<ServiceName, CalledService>,
    /// Those that share their settings with others of the same name, but not their state.
    separate: Vec<(ServiceName, Upstream)>,
    /// Set when the first client is created.
    started: Option<Started>,
}

/// The settings, by their source.
#[derive(Default)]
struct Layers {
    documents: UpstreamSettings,
    /// What the program has set. It takes precedence.
    program: UpstreamSettings,
}

struct CalledService {
    upstream: Upstream,
    preferences: watch::Sender<Preferences>,
}

struct Started {
    caller: Caller,
    /// Runs the tasks of client slots. Settings can be applied on any thread.
    runtime: Handle,
    /// Closed after the first attempt to read the documents.
    loading: watch::Receiver<()>,
    _following: AbortOnDropHandle<()>,
}

impl Upstreams {
    /// Starts following the documents. Further calls change nothing. Must be called within a tokio
    /// runtime.
    pub fn start(&self, sources: impl FnOnce() -> (Caller, Documents)) {
        self.0.lock().started.get_or_insert_with(|| {
            let (caller, documents) = sources();
            let (sender, loading) = watch::channel(());
            let state = Arc::downgrade(&self.0);
            let following = documents.follow(sender, move |settings| {
                if let Some(state) = state.upgrade() {
                    state
                        .lock()
                        .change(|layers| layers.documents = settings.clone());
                }
            });

            Started {
                caller,
                runtime: Handle::current(),
                loading,
                _following: AbortOnDropHandle::new(spawn(following)),
            }
        });
    }

    /// The protection of calls to a service. All clients of the service share it.
    pub fn of(&self, service: &ServiceName) -> Upstream {
        self.0.lock().service(service).upstream.clone()
    }

    /// A protection with the settings of a service, and a state of its own. It has no metrics.
    pub fn separate(&self, service: &ServiceName) -> Upstream {
        let state = &mut *self.0.lock();
        let loading = state.started.as_ref().map(|it| it.loading.clone());
        let upstream = Upstream::new(service, loading);
        upstream.apply(&state.layers.of(service));
        state.separate.retain(|(_, known)| known.is_shared());
        state.separate.push((service.clone(), upstream.clone()));
        upstream
    }

    /// How the channels to a service balance calls.
    pub fn preferences(&self, service: &ServiceName) -> watch::Receiver<Preferences> {
        self.0.lock().service(service).preferences.subscribe()
    }

    /// Uses these settings for the next calls, in preference to those in the documents.
    pub fn apply(&self, settings: &UpstreamSettings) {
        self.0
            .lock()
            .change(|layers| layers.program = settings.clone());
    }

    /// Appends the metrics of all calls in Prometheus's text format.
    pub fn write_metrics(&self, text: &mut String) {
        let upstream = |called: &CalledService| called.upstream.clone();
        let upstreams: Vec<Upstream> = self.0.lock().by_service.values().map(upstream).collect();
        metrics::write(&upstreams, text);
    }
}

impl State {
    fn service(&mut self, service: &ServiceName) -> &CalledService {
        let started = self.started.as_ref();
        self.by_service.entry(service.clone()).or_insert_with(|| {
            let loading = started.map(|started| started.loading.clone());
            let called = CalledService {
                upstream: Upstream::new(service, loading),
                preferences: watch::Sender::default(),
            };
            called.apply(service, &self.layers.of(service), started);
            called
        })
    }

    fn change(&mut self, change: impl FnOnce(&mut Layers)) {
        change(&mut self.layers);
        for (service, upstream) in &self.separate {
            upstream.apply(&self.layers.of(service));
        }
        for (service, called) in &self.by_service {
            called.apply(service, &self.layers.of(service), self.started.as_ref());
        }
    }
}

impl Layers {
    fn of(&self, service: &ServiceName) -> ServiceSettings {
        self.program.of(service).or(self.documents.of(service))
    }
}

impl CalledService {
    fn apply(&self, service: &ServiceName, settings: &ServiceSettings, started: Option<&Started>) {
        self.upstream.apply(settings);
        let Some(started) = started else { return };
        self.preferences.send_modify(|preferences| {
            preferences.algorithm = settings.algorithm();
            preferences.labels = settings.labels();
            preferences.zone = match settings.zones() {
                Zones::Prefer => started.caller.zone.clone(),
                Zones::Ignore => None,
            };
            let held = preferences.subset.take().map(|(_, slot)| slot);
            let slot = || held.unwrap_or_else(|| started.claim_slot(service));
            preferences.subset = settings.subset().map(|size| (size, slot()));
        });
    }
}

impl Started {
    fn claim_slot(&self, service: &ServiceName) -> Arc<ClientSlot> {
        let _entered = self.runtime.enter();
        Arc::new(self.caller.registry.claim_slot(service, &self.caller.id))
    }
}
