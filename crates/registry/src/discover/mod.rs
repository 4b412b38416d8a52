//! Discovery: follows the instances of services.
//!
//! For each followed service a process has one task (`service_watch`). It reads the service's keys
//! at one revision and watches them from the next revision on. All users in the process share its
//! result. The task ends when the service has had no users for some minutes.
//!
//! - `followed_services` knows the tasks, and releases services that nobody uses.
//! - `service_table` holds the keys and applies reads and events to them. It does no I/O.
//! - `area_reader` reads the keys into a table, and compares a table with the store.
//! - `pages` reads ranges that may hold the data of applications.
//! - `listing` lists the services in the store, and the keys that cannot be read.
//! - `search` finds the services outside the shared prefixes; `recent_search` keeps its last result.
//! - `inspect` tells operators what discovery has skipped, and whether an instance was replaced.
//! - `kept` keeps instances whose leases expire after an outage of the store.
//! - `merge` combines the entries of all layouts into one list of instances.
//! - `disk_cache` stores the last known instances in a file, which is used only if the store is
//!   unreachable at start.

mod area_reader;
mod disk_cache;
mod followed_services;
mod inspect;
mod kept;
mod listing;
mod merge;
mod overrides;
mod pages;
mod recent_search;
mod search;
mod service_table;
mod service_watch;
mod watcher;

use std::sync::Arc;

use async_trait::async_trait;

pub(crate) use self::{
    disk_cache::DiskCache,
    followed_services::FollowedServices,
    kept::AddressOwners,
    listing::Lister,
    recent_search::RecentSearch,
    service_watch::{ServiceWatch, View},
};
pub use self::{
    listing::{Listing, OtherKey, StoredInstance, UnreadableKey},
    watcher::Watcher,
};
use crate::{Instance, Result, ServiceName, layout::ServiceSettings};

/// Finds the instances of services.
#[async_trait]
pub trait Discovery: Send + Sync {
    /// The current instances of a service. Until the store has been read for this service, a call
    /// returns cached instances. If there are none, it waits for the store, at most for
    /// [`RegistryOptions::start_wait`](crate::RegistryOptions). Later calls return at once.
    async fn instances(&self, service: &ServiceName) -> Result<Snapshot>;

    /// Follows a service. Returns without waiting until the store is reachable.
    async fn watch(&self, service: &ServiceName) -> Result<Watcher>;

    /// All services with instances or settings, in the layouts that allow services to be listed:
    /// native, plain and kratos. [`Registry::listing`](crate::Registry::listing) also finds the others.
    async fn services(&self) -> Result<Vec<ServiceInfo>>;
}

/// The state of a service at one moment.
#[derive(Clone, Debug, PartialEq)]
pub struct Snapshot {
    /// The store's revision that this state reflects.
    pub revision: i64,
    /// The instances, sorted by id.
    pub instances: Arc<[Arc<Instance>]>,
    /// The service's settings.
    pub settings: Arc<ServiceSettings>,
    /// Whether the store has been read. If not, an empty list means "unknown", not "none".
    pub synced: bool,
    /// Whether some of this may be outdated: the store is unreachable, or has lost data and some
    /// instances are retained.
    pub stale: bool,
    /// The number of values under the service's keys that no layout can decode. They are ignored.
    pub skipped: usize,
}

impl Snapshot {
    /// The state before the store has been read.
    pub(crate) fn unknown() -> Self {
        Self {
            revision: 0,
            instances: Arc::new([]),
            settings: Arc::default(),
            synced: false,
            stale: true,
            skipped: 0,
        }
    }
}

/// An instance before and after a change.
pub type Updated = (Arc<Instance>, Arc<Instance>);

/// The difference between a service's current state and the one returned by the previous
/// [`Watcher::next`].
#[derive(Clone, Debug, PartialEq)]
pub struct Change {
    /// The store's revision that this change leads to.
    pub revision: i64,
    /// All instances, sorted by id. Unchanged instances keep their `Arc`, unless they were removed
    /// and added again.
    pub all: Arc<[Arc<Instance>]>,
    /// New instances.
    pub added: Vec<Arc<Instance>>,
    /// Changed instances.
    pub updated: Vec<Updated>,
    /// Removed instances.
    pub removed: Vec<Arc<Instance>>,
    /// The service's settings.
    pub settings: Arc<ServiceSettings>,
    /// Whether the store has been read. If not, an empty list means "unknown", not "none".
    pub synced: bool,
    /// Whether some of this may be outdated, as in [`Snapshot::stale`].
    pub stale: bool,
}

impl Change {
    /// The state of a service outside the registry, whose instances never change.
    pub fn fixed(instances: impl IntoIterator<Item = Instance>) -> Self {
        Self {
            revision: 0,
            all: instances.into_iter().map(Arc::new).collect(),
            added: Vec::new(),
            updated: Vec::new(),
            removed: Vec::new(),
            settings: Arc::default(),
            synced: true,
            stale: false,
        }
    }
}

/// A service that has instances or settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceInfo {
    /// The service's name.
    pub name: ServiceName,
    /// The number of instance keys in the store, over all layouts that can be listed.
    pub keys: usize,
}
