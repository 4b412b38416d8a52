//! [`Registry`]: registration and discovery on one store.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use catena_client::{
    Kv,
    pb::TxnRequest,
    request::{self, Operation},
};
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use tokio::{
    sync::{mpsc, watch},
    time::timeout,
};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};

use crate::{
    ClientSlot, Discovery, Error, Instance, Layout, OnConflict, Override, RegisterOptions,
    Registrar, Registration, RegistrationState, RegistryOptions, Result, ServiceInfo, ServiceName,
    ServiceSettings, Snapshot, Subscriber, Ulid, Watcher,
    discover::{
        AddressOwners, DiskCache, FollowedServices, Lister, Listing, RecentSearch, ServiceWatch,
        StoredInstance, UnreadableKey, View,
    },
    layout::{self, EntryKind, Prefixes},
    model::check_name,
    register::{COMMANDS_MAX, Counters, RegistrationTask, StoreContext, claim_slot, subscribers},
    store,
};

/// Registration and discovery on one store. Clones share it. Its background tasks end when the last
/// clone, [`Registration`] and [`Watcher`] is dropped; [`close`](Self::close) waits for them.
#[derive(Clone)]
pub struct Registry {
    inner: Arc<Inner>,
}

struct Inner {
    store: StoreContext,
    options: RegistryOptions,
    disk_cache: Option<Arc<DiskCache>>,
    followed_services: Arc<FollowedServices>,
    address_owners: Arc<AddressOwners>,
    registered: Mutex<Vec<TrackedRegistration>>,
    recent_search: RecentSearch,
    tasks: TaskTracker,
    _closing: DropGuard,
}

/// What the registry keeps of a registration, for readiness and metrics.
struct TrackedRegistration {
    service: ServiceName,
    id: String,
    ttl: Duration,
    state: watch::Receiver<RegistrationState>,
}

impl TrackedRegistration {
    /// Whether the registration's task, which owns the sender of `state`, is still running.
    fn is_alive(&self) -> bool {
        self.state.has_changed().is_ok()
    }
}

impl Registry {
    /// Creates a registry on a store, without waiting for the store. Must be called within a tokio
    /// runtime.
    pub fn new(kv: Arc<dyn Kv>, options: RegistryOptions) -> Result<Self> {
        check_name("namespace", &options.namespace)?;
        let disk_cache = options
            .cache_file
            .as_deref()
            .map(DiskCache::open)
            .transpose()?;
        let disk_cache = disk_cache.map(Arc::new);

        let followed_services = Arc::new(FollowedServices::new(disk_cache.clone()));
        let address_owners =
            AddressOwners::new(kv.clone(), &options.namespace, followed_services.clone());

        let (status_sender, status) = store::status_channel();
        let closing = CancellationToken::new();
        let context = StoreContext {
            kv,
            namespace: options.namespace.as_str().into(),
            status,
            counters: Arc::new(Counters::default()),
            closing: closing.clone(),
        };

        let registry = Self {
            inner: Arc::new(Inner {
                store: context,
                options,
                followed_services,
                address_owners: Arc::new(address_owners),
                disk_cache,
                registered: Mutex::default(),
                recent_search: RecentSearch::default(),
                tasks: TaskTracker::new(),
                _closing: closing.drop_guard(),
            }),
        };

        let key = Prefixes::key(registry.namespace());
        registry.spawn_until_closed(store::monitor(registry.kv(), key.into(), status_sender));
        if let Some(disk_cache) = &registry.inner.disk_cache {
            let writing = disk_cache.clone().run(registry.inner.store.closing.clone());
            registry.inner.tasks.spawn(writing.boxed());
        }
        Ok(registry)
    }

    /// Shuts down: removes all registrations from the store, writes the cache file and ends all
    /// watchers.
    pub async fn close(&self) {
        self.inner.store.closing.cancel();
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
    }

    /// Writes the cache file a last time, so that the next process can start before this one has ended.
    #[doc(hidden)]
    pub async fn release_cache_file(&self) {
        if let Some(disk_cache) = &self.inner.disk_cache {
            disk_cache.release_file().await;
        }
    }

    /// Whether the store is reachable.
    pub fn is_store_up(&self) -> bool {
        self.inner.store.status.borrow().up
    }

    /// Overrides what an instance reports about itself, until
    /// [`clear_override`](Self::clear_override).
    pub async fn set_override(
        &self,
        service: &ServiceName,
        id: &str,
        over: Override,
    ) -> Result<()> {
        let key = layout::override_key(self.namespace(), service, id);
        self.put_json(key, &over).await
    }

    /// Sets the fields of an override that `change` has, and keeps the others.
    #[doc(hidden)]
    pub async fn change_override(
        &self,
        service: &ServiceName,
        id: &str,
        change: Override,
    ) -> Result<()> {
        let key = layout::override_key(self.namespace(), service, id);
        loop {
            let found = self.kv().range(request::get(key.clone())).await?;
            let stored = found.kvs.first().map(|kv| kv.view());
            let revision = stored.as_ref().map_or(0, |kv| kv.mod_revision);
            let before = stored.and_then(|kv| serde_json::from_slice(&kv.value).ok());
            let mut over: layout::StoredOverride = before.unwrap_or_default();
            over.expires = false;
            over.fields = Override {
                enabled: change.enabled.or(over.fields.enabled),
                weight: change.weight.or(over.fields.weight),
                status: change.status.or(over.fields.status),
            };

            let value = serde_json::to_vec(&over).unwrap_or_default();
            let txn = TxnRequest {
                compare: vec![request::modified_at(key.clone(), revision)],
                success: vec![request::put(key.clone(), value).op()],
                failure: Vec::new(),
            };
            if self.kv().txn(txn).await?.succeeded {
                return Ok(());
            }
        }
    }

    /// Removes an override.
    pub async fn clear_override(&self, service: &ServiceName, id: &str) -> Result<()> {
        let key = layout::override_key(self.namespace(), service, id);
        self.kv().delete_range(request::delete(key)).await?;
        Ok(())
    }

    /// Replaces the service's settings.
    pub async fn set_settings(
        &self,
        service: &ServiceName,
        settings: &ServiceSettings,
    ) -> Result<()> {
        let key = layout::settings_key(self.namespace(), service);
        self.put_json(key, settings).await
    }

    /// Claims a slot among the consumers of a service and holds it until the [`ClientSlot`] is
    /// dropped.
    pub fn claim_slot(&self, service: &ServiceName, consumer: &str) -> ClientSlot {
        let prefix = layout::slot_prefix(self.namespace(), service);
        let closing = &self.inner.store.closing;
        let (slot, holding) = claim_slot(self.kv(), prefix, consumer.to_owned(), closing);
        self.inner.tasks.spawn(holding.boxed());
        slot
    }

    /// The consumers of a service that hold a slot.
    pub async fn subscribers(&self, service: &ServiceName) -> Result<Vec<Subscriber>> {
        let prefix = layout::slot_prefix(self.namespace(), service);
        subscribers(self.kv().as_ref(), &prefix).await
    }

    /// The services of all layouts, and the keys that discovery cannot read. This is for operators:
    /// it reads all keys of the store, because go-zero and grpc naming have no common prefix.
    pub async fn listing(&self) -> Result<Listing> {
        self.lister().listing().await
    }

    /// The keys of a service that discovery cannot read.
    pub async fn unreadable_keys(&self, service: &ServiceName) -> Result<Vec<UnreadableKey>> {
        self.lister().unreadable(service).await
    }

    /// The addresses in the folders of a service that are no instances, and the registrations that are
    /// not honoured as they are written.
    #[doc(hidden)]
    pub async fn remarks(&self, service: &ServiceName) -> Result<Vec<UnreadableKey>> {
        self.lister().remarks(service).await
    }

    /// The instances that callers keep after an outage, although the store no longer has them.
    #[doc(hidden)]
    pub async fn kept_instances(&self, service: &ServiceName) -> Result<Vec<Arc<Instance>>> {
        self.lister().kept_instances(service).await
    }

    /// The instance with this id or address, if it is up and has registered since it was drained.
    /// Otherwise, the reason.
    #[doc(hidden)]
    pub async fn successor(
        &self,
        service: &ServiceName,
        id: &str,
    ) -> Result<Result<Instance, &'static str>> {
        self.lister().successor(service, id).await
    }

    /// The services of [`listing`](Self::listing), for callers that ask often. Those that need a search
    /// of the store can be `age_max` old, and older in a large store.
    #[doc(hidden)]
    pub async fn service_names(&self, age_max: Duration) -> Result<BTreeSet<ServiceName>> {
        let prefixed = self.services().await?;

        let recent = &self.inner.recent_search;
        if recent.claim(age_max) {
            let StoreContext { kv, namespace, .. } = self.inner.store.clone();
            self.spawn_until_closed(recent.clone().record(async move {
                let lister = Lister {
                    kv: &*kv,
                    namespace: &namespace,
                };
                Ok(BTreeSet::from_iter(lister.search().await?.services))
            }));
        }

        let mut names = recent.services().await;
        names.extend(prefixed.into_iter().map(|service| service.name));
        Ok(names)
    }

    /// Reads the instances of any number of services from the store, without following them.
    #[doc(hidden)]
    pub async fn stored_instances_of(
        &self,
        services: &[ServiceName],
    ) -> Result<Vec<Arc<Instance>>> {
        self.lister().instances_of(services).await
    }

    /// Reads an instance from the store, and not from the state of discovery, which can be behind.
    #[doc(hidden)]
    pub async fn stored_instance(
        &self,
        service: &ServiceName,
        id: &str,
    ) -> Result<Option<StoredInstance>> {
        self.lister().stored_instance(service, id).await
    }

    /// The prefixes that [`add_prefix`](Self::add_prefix) has added.
    pub async fn prefixes(&self) -> Result<BTreeSet<String>> {
        Ok(Prefixes::read(&*self.kv(), self.namespace())
            .await?
            .prefixes)
    }

    /// Makes all processes of the namespace read `{prefix}/{service}/{id}` as an instance of
    /// `service`, within a few seconds. Returns whether the prefix is new.
    pub async fn add_prefix(&self, prefix: &str) -> Result<bool> {
        Prefixes::set(&*self.kv(), self.namespace(), prefix, true).await
    }

    /// `SERVICE/ID` for each override whose text begins with `start`.
    #[doc(hidden)]
    pub async fn overrides_below(&self, start: &str) -> Result<Vec<String>> {
        let all = format!("/registry-override/v1/{}/", self.namespace());
        let found = self
            .kv()
            .range(request::get_prefix(format!("{all}{start}")))
            .await?;
        let names = found
            .kvs
            .iter()
            .map(|kv| String::from_utf8_lossy(&kv.key()).replacen(&all, "", 1));
        Ok(names.collect())
    }

    /// Removes a prefix. Returns whether it had been added.
    pub async fn remove_prefix(&self, prefix: &str) -> Result<bool> {
        Prefixes::set(&*self.kv(), self.namespace(), prefix, false).await
    }

    fn lister(&self) -> Lister<'_> {
        Lister {
            kv: self.inner.store.kv.as_ref(),
            namespace: self.namespace(),
        }
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.inner.store.counters
    }

    /// Calls `visit` with service, id, TTL and state of each running registration.
    pub(crate) fn for_each_registration(
        &self,
        mut visit: impl FnMut(&str, &str, Duration, &RegistrationState),
    ) {
        let mut all = self.inner.registered.lock();
        all.retain(TrackedRegistration::is_alive);
        for registered in all.iter() {
            let state = registered.state.borrow().clone();
            visit(
                registered.service.as_str(),
                &registered.id,
                registered.ttl,
                &state,
            );
        }
    }

    /// The services that this process follows, with their latest snapshots.
    pub(crate) fn followed_services(&self) -> Vec<(ServiceName, Arc<Snapshot>)> {
        self.inner.followed_services.snapshots()
    }

    fn track(&self, registered: TrackedRegistration) {
        let mut all = self.inner.registered.lock();
        all.retain(TrackedRegistration::is_alive);
        all.push(registered);
    }

    fn kv(&self) -> Arc<dyn Kv> {
        self.inner.store.kv.clone()
    }

    fn namespace(&self) -> &str {
        &self.inner.options.namespace
    }

    /// Runs a task until it ends or the registry is closed.
    fn spawn_until_closed(&self, task: impl Future<Output = ()> + Send + 'static) {
        let closing = self.inner.store.closing.clone();
        // Without the box, the outer future would have room for the task three times.
        let task = Box::pin(task);
        self.inner.tasks.spawn(
            async move {
                closing.run_until_cancelled(task).await;
            }
            .boxed(),
        );
    }

    async fn put_json(&self, key: String, value: &impl serde::Serialize) -> Result<()> {
        let value =
            serde_json::to_string(value).expect("settings and overrides have only string keys");
        self.kv().put(request::put(key, value)).await?;
        Ok(())
    }

    /// The service's current view. The first call for a service starts its [`ServiceWatch`].
    fn service_view(&self, service: &ServiceName) -> Result<watch::Receiver<View>> {
        if self.inner.store.closing.is_cancelled() {
            return Err(Error::Closed);
        }
        let followed_services = &self.inner.followed_services;
        followed_services.view(service, || self.follow(service.clone()))
    }

    /// Starts the task that follows a service until nobody uses the service any more.
    fn follow(&self, service: ServiceName) -> watch::Receiver<View> {
        let (service_watch, views) = ServiceWatch::new(
            self.kv(),
            self.namespace(),
            service.clone(),
            self.inner.options.keep_last,
            self.inner.store.status.clone(),
            self.inner.disk_cache.clone(),
            self.inner.address_owners.clone(),
        );

        let followed_services = self.inner.followed_services.clone();
        let sender = service_watch.views();
        self.spawn_until_closed(async move {
            tokio::select! {
                () = service_watch.run() => {}
                () = followed_services.release_when_unused(&service, &sender) => {}
            }
        });
        views
    }

    /// The service's view after the first attempt to read the store, successful or not.
    async fn first_read(&self, service: &ServiceName) -> Result<watch::Receiver<View>> {
        let mut views = self.service_view(service)?;
        let first_read = views.wait_for(|view| view.first_read_done).await;
        first_read.map_err(|_closed| Error::Closed)?;
        Ok(views)
    }
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Registry")
            .field("options", &self.inner.options)
            .finish_non_exhaustive()
    }
}

impl Registry {
    /// Registers an instance in the native layout, and copies it to the other layouts in `options`
    /// for the programs that use them. Otherwise like [`register`](Registrar::register).
    ///
    /// Discovery ignores the copies, so callers in other namespaces do not find the instance.
    /// The copies
    /// for go-zero have the prefix `{service}.rpc/`, after the key that its tool goctl generates
    /// for a service.
    pub async fn register_with_copies(
        &self,
        instance: Instance,
        mut options: RegisterOptions,
    ) -> Result<Registration> {
        if !options.layouts.contains(&Layout::Native) {
            options.layouts.insert(0, Layout::Native);
        }
        self.register_as(EntryKind::Copy, None, instance, options)
            .await
    }

    /// Like [`register_with_copies`](Self::register_with_copies), but gives up the copies for good
    /// once another service registers among them. All instances of this service have `own_label`,
    /// and `options` has the native layout.
    #[doc(hidden)]
    pub async fn register_yielding(
        &self,
        instance: Instance,
        options: RegisterOptions,
        own_label: &'static str,
    ) -> Result<Registration> {
        self.register_as(EntryKind::Copy, Some(own_label), instance, options)
            .await
    }

    // Boxed, so that only this crate compiles the future.
    fn register_as(
        &self,
        entry_kind: EntryKind,
        yields_without: Option<&'static str>,
        mut instance: Instance,
        mut options: RegisterOptions,
    ) -> BoxFuture<'_, Result<Registration>> {
        Box::pin(async move {
            if self.inner.store.closing.is_cancelled() {
                return Err(Error::Closed);
            }

            // A ULID prints in upper case, and names are in lower case.
            if instance.id.parse::<Ulid>().is_ok() {
                instance.id.make_ascii_lowercase();
            }

            instance.check()?;
            if options.layouts.is_empty() {
                return Err(Error::BadInstance {
                    service: instance.service.to_string(),
                    id: instance.id,
                    reason: "no layout is given".to_owned(),
                });
            }

            // The store refuses a transaction that writes a key twice.
            let mut seen = BTreeSet::new();
            options.layouts.retain(|layout| seen.insert(*layout));
            if instance.epoch == Ulid::NIL {
                instance.epoch = Ulid::generate();
            }
            if instance.registered_at_ms == 0 {
                instance.registered_at_ms = catena_runtime::unix_millis();
            }
            instance.revision = 0;

            let (ttl, on_conflict) = (options.ttl, options.on_conflict);
            let (commands, received) = mpsc::channel(COMMANDS_MAX);
            let store = self.inner.store.clone();
            let (task, mut state) = RegistrationTask::new(
                store,
                instance.clone(),
                options,
                entry_kind,
                yields_without,
                received,
            );
            self.track(TrackedRegistration {
                service: instance.service.clone(),
                id: instance.id.clone(),
                ttl,
                state: state.clone(),
            });
            self.inner.tasks.spawn(task.run().boxed());

            let pending = |state: &RegistrationState| {
                matches!(state, RegistrationState::Registering { attempt: 0, .. })
            };
            let decided = state.wait_for(|state| !pending(state)).await;
            let decided = decided.map(|state| state.clone());
            let conflict = match decided.map_err(|_closed| Error::Closed)? {
                RegistrationState::Conflict {
                    key, holder_epoch, ..
                } => Some((key, holder_epoch)),
                RegistrationState::Registering { .. }
                | RegistrationState::Registered { .. }
                | RegistrationState::Lost { .. }
                | RegistrationState::Draining
                | RegistrationState::Deregistered => None,
            };

            if let Some((key, holder_epoch)) = conflict
                && on_conflict == OnConflict::Fail
            {
                return Err(Error::Conflict {
                    service: instance.service.to_string(),
                    id: instance.id,
                    key,
                    holder_epoch,
                });
            }
            Ok(Registration::new(instance, commands, state, self.clone()))
        })
    }
}

#[async_trait]
impl Registrar for Registry {
    async fn register(&self, instance: Instance, options: RegisterOptions) -> Result<Registration> {
        self.register_as(EntryKind::Independent, None, instance, options)
            .await
    }
}

#[async_trait]
impl Discovery for Registry {
    async fn instances(&self, service: &ServiceName) -> Result<Snapshot> {
        let mut views = self.first_read(service).await?;
        // Cached instances are returned without waiting for the store.
        let known = |view: &View| view.snapshot.synced || !view.snapshot.instances.is_empty();
        let synced = views.wait_for(known);
        if let Ok(closed) = timeout(self.inner.options.start_wait, synced).await {
            closed.map_err(|_closed| Error::Closed)?;
        }
        let snapshot = (*views.borrow().snapshot).clone();
        Ok(snapshot)
    }

    async fn watch(&self, service: &ServiceName) -> Result<Watcher> {
        Ok(Watcher::new(self.first_read(service).await?, self.clone()))
    }

    async fn services(&self) -> Result<Vec<ServiceInfo>> {
        let (services, _unreadable) = self.lister().prefixed_services().await?;
        Ok(services)
    }
}
