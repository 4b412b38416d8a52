//! [`Upstream`]: the protection of calls to one service.

use std::{collections::BTreeMap, fmt, sync::Arc};

use arc_swap::ArcSwap;
use catena_registry::{ServiceName, balance::Split, channel::CallOptions};
use http::Request;
use tokio::sync::watch;

use super::{
    call::{ProtectedClient, RequestSender},
    method::{MethodState, ServiceState},
    settings::ServiceSettings,
};

/// The most methods of a service that have their own state and metrics. Services have far fewer
/// methods, but a client that calls methods which do not exist must not fill the memory. Beyond
/// this number, only the method names in the settings get their own state.
const METHODS_MAX: usize = 100;

/// The name under which all further methods are counted.
const OTHER: &str = "other";

/// The protection of calls to one service. Clones share its state.
#[derive(Clone)]
pub struct Upstream(Arc<ArcSwap<Methods>>);

/// The called methods, and the settings for new methods. Each change replaces the whole value, so
/// that calls can read it without a lock.
#[derive(Clone)]
struct Methods {
    settings: ServiceSettings,
    service: ServiceState,
    by_name: BTreeMap<Arc<str>, Arc<MethodState>>,
    /// Closed when the settings have been read for the first time.
    loading: Option<watch::Receiver<()>>,
}

impl Upstream {
    /// The protection with default settings. Calls wait until `loading` is closed.
    pub(super) fn new(service: &ServiceName, loading: Option<watch::Receiver<()>>) -> Self {
        let settings = ServiceSettings::default();
        Self(Arc::new(ArcSwap::from_pointee(Methods {
            service: ServiceState::new(service, &settings),
            settings,
            by_name: BTreeMap::new(),
            loading,
        })))
    }

    /// The protection with default settings.
    pub(crate) fn with_defaults(service: &ServiceName) -> Self {
        Self::new(service, None)
    }

    /// Whether anything else has a clone.
    pub(super) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Protects a client of the service.
    pub(crate) fn protect<S: RequestSender>(&self, sender: S) -> ProtectedClient<S> {
        ProtectedClient::new(self.clone(), sender)
    }

    /// Completes when the settings have been read, so that the first calls of a process follow them
    /// too. `None` if they have been read.
    pub(super) fn settings_loaded(&self) -> Option<impl Future<Output = ()> + use<>> {
        let is_open = |loading: &&watch::Receiver<()>| loading.has_changed().is_ok();
        let mut loading = self.0.load().loading.as_ref().filter(is_open).cloned()?;
        Some(async move {
            let _closed = loading.changed().await;
        })
    }

    /// Adds the hash and the split of the settings to a call, unless the call has its own hash, or
    /// selects instances itself.
    pub(super) fn add_balancing<B>(&self, request: &mut Request<B>, options: &mut CallOptions) {
        let settings = &self.0.load().settings;
        options.hash = options.hash.or_else(|| settings.hash_key()?.hash(request));
        if let Some(split) = settings.split()
            && options.selector.is_empty()
        {
            let extensions = request.extensions_mut();
            extensions.get_or_insert_with::<Split, _>(|| split.clone());
        }
    }

    /// The state of the method with this name. The first call creates it.
    pub(super) fn method(&self, name: &str) -> Arc<MethodState> {
        loop {
            let methods = self.0.load();
            let name = match methods.by_name.len() < METHODS_MAX {
                true => name,
                false if methods.by_name.contains_key(name) => name,
                false => methods.settings.configured_name(name).unwrap_or(OTHER),
            };
            if let Some(method) = methods.by_name.get(name) {
                return method.clone();
            }
            self.0.rcu(|methods| methods.with_method(name));
        }
    }

    /// All called methods.
    pub(super) fn methods(&self) -> Vec<Arc<MethodState>> {
        self.0.load().by_name.values().cloned().collect()
    }

    /// Uses these settings for the next calls. State whose settings have not changed is kept, and
    /// calls in progress are not affected.
    pub(super) fn apply(&self, settings: &ServiceSettings) {
        if self.0.load().settings != *settings {
            self.0.rcu(|methods| methods.with_settings(settings));
        }
    }
}

impl fmt::Debug for Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let methods = self.0.load();
        f.debug_tuple("Upstream")
            .field(&methods.service.name)
            .finish()
    }
}

impl Methods {
    /// Adds a method, unless another call has already done so.
    fn with_method(&self, name: &str) -> Self {
        let mut methods = self.clone();
        let new =
            |name: &Arc<str>| MethodState::new(name, self.settings.method(name), &self.service);
        let method = methods.by_name.entry(name.into());
        method.or_insert_with_key(|name| Arc::new(new(name)));
        methods
    }

    fn with_settings(&self, settings: &ServiceSettings) -> Self {
        let has_same_limits = settings.concurrency() == self.settings.concurrency()
            && settings.streams() == self.settings.streams();
        let service = if has_same_limits {
            self.service.clone()
        } else {
            self.service.with_limits(settings)
        };

        let methods = self.by_name.iter().map(|(name, method)| {
            let method = method.with_settings(settings.method(name), &service);
            (name.clone(), Arc::new(method))
        });
        Self {
            by_name: methods.collect(),
            settings: settings.clone(),
            loading: self.loading.clone(),
            service,
        }
    }
}
