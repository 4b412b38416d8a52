//! [`Roster`]: the services that should be running.
//!
//! The registry forgets a service with its last instance, so collectors keep a key for each service in
//! the store. Its value names the machines on which the service was last up.
//!
//! | event in the registry | the key |
//! |---|---|
//! | an instance is up | is written |
//! | the last instance drains, as in an orderly shutdown | is deleted |
//! | the last instance is down, or disappears without draining | stays, so the service counts as lost |
//!
//! All collectors apply these rules, so no event is missed while one of them takes over from another.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use catena_app::App;
use catena_client::{
    Backoff, Error, Kv, Result, Watcher,
    follow::{Follower, async_trait, follow},
    pb::{Event, EventType, KeyValueView, TxnRequest, WatchCreateRequest},
    request::{self, Operation},
};
use catena_registry::{Endpoint, Status};
use serde::Deserialize;

use crate::KEY_ROOT;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(5));

/// The most machines that a key names, so that it rarely changes in a large service.
const MACHINES_MAX: usize = 5;

/// The keys of the roster and of the registry.
#[derive(Clone)]
pub(crate) struct Roster {
    kv: Arc<dyn Kv>,
    prefix: String,
    registry_prefix: String,
}

/// An instance in the native layout. The other layouts cannot tell a shutdown from a crash.
#[derive(Deserialize)]
pub(super) struct Registered {
    #[serde(default)]
    pub(super) status: Status,
    endpoints: Vec<Endpoint>,
    #[serde(skip)]
    revision: i64,
}

/// The instances by service and key.
pub(super) type Instances = BTreeMap<String, BTreeMap<Vec<u8>, Registered>>;

impl Roster {
    pub(crate) fn new(app: &App) -> Self {
        let namespace = app.namespace();
        Self {
            kv: app.kv(),
            prefix: format!("/{KEY_ROOT}/v1/{namespace}/services/"),
            registry_prefix: format!("/registry/v1/{namespace}/"),
        }
    }

    /// Keeps the roster up to date. Never returns.
    pub(crate) async fn keep(self) {
        let mut keeper = Keeper {
            roster: self,
            instances: Instances::new(),
        };
        follow(&mut keeper, BACKOFF).await;
    }

    /// Removes a service, until an instance of it is up again.
    pub(crate) async fn forget(&self, service: &str) -> Result<()> {
        let delete = request::delete(format!("{}{service}", self.prefix));
        self.kv.delete_range(delete).await.map(drop)
    }

    /// The machines of each service in the roster.
    pub(super) async fn machines(&self) -> Result<BTreeMap<String, String>> {
        let found = self
            .kv
            .range(request::get_prefix(self.prefix.clone()))
            .await?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let entries = found
            .kvs
            .iter()
            .filter_map(|it| Some((text(it.key().get(self.prefix.len()..)?), text(&it.value()))));
        Ok(entries.collect())
    }

    /// The registered instances, and the revision of the store.
    pub(super) async fn instances(&self) -> Result<(Instances, i64)> {
        let all = request::get_prefix(self.registry_prefix.clone());
        let (found, mut instances) = (self.kv.range(all).await?, Instances::new());
        for kv in &found.kvs {
            self.apply(&mut instances, &kv.view());
        }
        Ok((instances, found.header.map_or(0, |it| it.revision)))
    }

    /// Adds an instance, or removes it if its key has no valid value. Returns its service.
    fn apply(&self, instances: &mut Instances, kv: &KeyValueView) -> Option<String> {
        let rest = str::from_utf8(kv.key.get(self.registry_prefix.len()..)?).ok()?;
        let service = rest.rsplit_once('/')?.0;
        let own = instances.entry(service.to_owned()).or_default();
        match serde_json::from_slice::<Registered>(&kv.value) {
            Ok(instance) => {
                let revision = kv.mod_revision;
                own.insert(
                    kv.key.to_vec(),
                    Registered {
                        revision,
                        ..instance
                    },
                )
            }
            Err(_) => own.remove(&*kv.key),
        };
        if own.is_empty() {
            instances.remove(service);
        }
        Some(service.to_owned())
    }

    /// Writes or deletes the key of a service, by the rules above.
    async fn record(&self, service: &str, instances: &Instances) -> Result<()> {
        let Some(own) = instances.get(service) else {
            return Ok(());
        };
        if own.values().all(|it| it.status == Status::Draining) {
            return self.forget(service).await;
        }
        let up = Vec::from_iter(own.iter().filter(|it| it.1.status == Status::Up));
        let Some((witness, instance)) = up.first() else {
            return Ok(());
        };
        let endpoints = up.iter().filter_map(|it| it.1.endpoints.first());
        let machines = BTreeSet::from_iter(endpoints.map(|it| it.host.as_str()));
        let machines = Vec::from_iter(machines.into_iter().take(MACHINES_MAX)).join(", ");
        let key = format!("{}{service}", self.prefix);
        let stored = self.kv.range(request::get(key.clone())).await?;
        if stored.kvs.first().is_some_and(|it| it.value() == machines) {
            return Ok(());
        }
        // A collector that is behind must not bring back a service that has shut down since.
        let put = TxnRequest {
            compare: vec![request::modified_at(witness.to_vec(), instance.revision)],
            success: vec![request::put(key, machines).op()],
            failure: Vec::new(),
        };
        self.kv.txn(put).await.map(drop)
    }
}

struct Keeper {
    roster: Roster,
    instances: Instances,
}

#[async_trait]
impl Follower for Keeper {
    async fn start(&mut self) -> Result<Watcher> {
        let (instances, revision) = self.roster.instances().await?;
        for service in instances.keys() {
            self.roster.record(service, &instances).await?;
        }
        self.instances = instances;
        let watch = WatchCreateRequest {
            start_revision: revision + 1,
            ..request::watch_prefix(self.roster.registry_prefix.clone())
        };
        self.roster.kv.watch(watch).await
    }

    async fn apply(&mut self, events: Vec<Event>) -> Result<()> {
        for event in events {
            let kv = event.kv().map(|it| it.view());
            let Some(service) = kv.and_then(|kv| self.roster.apply(&mut self.instances, &kv))
            else {
                continue;
            };
            // If an instance dies while the others drain, the service is lost.
            let remaining = self.instances.get(&service);
            let has_up =
                remaining.is_some_and(|all| all.values().any(|it| it.status == Status::Up));
            if event.kind() == EventType::Put || has_up {
                self.roster.record(&service, &self.instances).await?;
            }
        }
        Ok(())
    }

    /// The check of the quorum reports a store that does not answer.
    fn report(&mut self, error: &Error) {
        tracing::debug!(%error, "cannot follow the registry");
    }
}
