//! [`Store`]: keys, documents, the registry and the members. The methods that return values are private to
//! `sources`.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catena_api::etcd::etcdserverpb::{
    cluster_client::ClusterClient, maintenance_client::MaintenanceClient,
};
use catena_app::{
    App,
    module::{Module, Offer, built_in, config_center},
};
use catena_client::{
    Kv, Remote, Retry,
    pb::{self, KeyValueView},
    request,
};
use catena_collector::health::StoreHealth;
use catena_config::{self as config, ConfigCenter};
use catena_middleware::{Error, Result};
use catena_registry::{
    Discovery, Instance, Registry, RegistryOptions, ServiceName,
    discover::{Listing, OtherKey},
};
use futures_util::{TryFutureExt, future::BoxFuture};
use parking_lot::Mutex;

use super::read_only::ReadOnly;
use crate::{
    KEY_ROOT,
    errors::{failure, invalid, unavailable},
    namespace,
    timeouts::part,
    user::User,
};

/// Pages that refresh at the same time share one search for services.
const SEARCH_AGE_MAX: std::time::Duration = std::time::Duration::from_secs(1);

/// The status of one member, and all members.
pub(crate) type Cluster = (pb::StatusResponse, Vec<pb::Member>);

/// Where the console reads the members of the store.
#[derive(Clone)]
pub enum StatusSource {
    /// A member in this process. The function returns `None` once it has stopped.
    Embedded(Arc<dyn Fn() -> Option<Cluster> + Send + Sync>),
    /// A store in other processes.
    Remote(Remote),
}

pub(crate) struct Store {
    app: App,
    /// The names of the built-in services.
    pub(crate) modules: Vec<&'static str>,
    status: StatusSource,
    pub(crate) health: StoreHealth,
    reader: Arc<dyn Kv>,
    pub(super) documents: ConfigCenter,
    pub(super) publisher: ConfigCenter,
    /// Works without a quorum. It is created on first use, because it polls the store.
    registry: OnceLock<Result<Registry, String>>,
    last_services: Mutex<Option<Vec<ServiceName>>>,
}

impl Store {
    pub(crate) fn new(
        app: &App,
        modules: &[&'static dyn Module],
        status: StatusSource,
        health: StoreHealth,
    ) -> Self {
        let reader: Arc<dyn Kv> = Arc::new(ReadOnly(app.kv()));
        Self {
            app: app.clone(),
            modules: modules.iter().map(|module| module.name()).collect(),
            status,
            health,
            documents: config_center(reader.clone(), modules, Some(app)),
            publisher: config_center(app.kv(), modules, Some(app)),
            reader,
            registry: OnceLock::new(),
            last_services: Mutex::default(),
        }
    }

    /// The console's own namespace.
    pub(crate) fn namespace(&self) -> &str {
        self.app.namespace()
    }

    /// It can only read.
    pub(super) fn reader(&self) -> Arc<dyn Kv> {
        self.reader.clone()
    }

    pub(crate) fn has_quorum(&self) -> bool {
        self.app.registry().is_store_up()
    }

    /// The prefix of a kind of keys in the console's namespace.
    pub(crate) fn prefix(&self, root: &str) -> String {
        format!("/{root}/v1/{}/", self.app.namespace())
    }

    pub(super) async fn range(&self, request: pb::RangeRequest) -> Result<Vec<KeyValueView>> {
        let response = part(async { self.reader.range(request).await.map_err(unavailable) });
        Ok(response.await?.kvs.iter().map(pb::KeyValue::view).collect())
    }

    pub(super) async fn get(&self, key: impl Into<Bytes>) -> Result<Option<KeyValueView>> {
        Ok(self.range(request::get(key)).await?.pop())
    }

    /// A value that is never shown.
    pub(crate) async fn read_for_call(&self, key: String) -> Result<Option<Bytes>> {
        Ok(self.get(key).await?.map(|found| found.value))
    }

    /// The keys of a range. Only the records of publications and the log of changes keep their values.
    pub(crate) async fn records(&self, request: pb::RangeRequest) -> Result<Vec<KeyValueView>> {
        let prefixes = ["config-meta", KEY_ROOT].map(|root| self.prefix(root));
        let mut found = self.range(request).await?;
        for kv in &mut found {
            if !prefixes
                .iter()
                .any(|prefix| kv.key.starts_with(prefix.as_bytes()))
            {
                kv.value = Bytes::new();
            }
        }
        Ok(found)
    }

    /// The size of a key's value; `None` if the key does not exist.
    pub(crate) async fn size(&self, key: String) -> Result<Option<usize>> {
        Ok(self.get(key).await?.map(|kv| kv.value.len()))
    }

    /// The ids of all leases, sorted.
    pub(crate) async fn leases(&self) -> Result<Vec<i64>> {
        let leases = self.reader.leases().await.map_err(unavailable)?.leases;
        let mut ids = Vec::from_iter(leases.iter().map(|lease| lease.id));
        ids.sort_unstable();
        Ok(ids)
    }

    /// Whether the system uses a built-in service.
    pub(crate) async fn is_in_use(&self, module: &dyn Module) -> bool {
        let unused = Offer::unused(&*self.reader, self.app.namespace(), &[module]).await;
        unused.is_empty()
    }

    pub(crate) async fn lease(&self, id: i64) -> Result<pb::LeaseTimeToLiveResponse> {
        let request = pb::LeaseTimeToLiveRequest { id, keys: true };
        let response = self.reader.lease_time_to_live(request);
        response.await.map_err(unavailable)
    }

    pub(super) fn registry(&self) -> Result<&Registry> {
        let registry = self.registry.get_or_init(|| {
            let options = RegistryOptions {
                namespace: self.app.namespace().to_owned(),
                ..RegistryOptions::default()
            };
            Registry::new(self.reader.clone(), options).map_err(|error| error.to_string())
        });
        registry.as_ref().map_err(unavailable)
    }

    /// The name that the registry has for the namespace of the request.
    pub(crate) fn registry_namespace(&self) -> Result<String> {
        Ok(catena_nacos::registry_namespace(
            self.app.namespace(),
            &namespace::open().unwrap_or_default(),
        )?)
    }

    /// Reads the registry of the open namespace, which is followed only meanwhile.
    async fn read_open_registry<T: Send>(
        &self,
        read: impl FnOnce(Registry) -> BoxFuture<'static, catena_registry::Result<T>>,
    ) -> Result<T> {
        let options = RegistryOptions {
            namespace: self.registry_namespace()?,
            ..RegistryOptions::default()
        };
        let registry = Registry::new(self.reader.clone(), options).map_err(invalid)?;
        part(read(registry).map_err(unavailable)).await
    }

    /// The registered services; the last known ones if no member answers.
    pub(crate) async fn services(&self) -> Result<Vec<ServiceName>> {
        let read = self.registry()?.service_names(SEARCH_AGE_MAX);
        match part(read.map_err(unavailable)).await {
            Ok(services) => {
                let names = Vec::from_iter(services);
                Ok(self.last_services.lock().insert(names).clone())
            }
            Err(error) => self.last_services.lock().clone().ok_or(error),
        }
    }

    /// The services of the open namespace.
    pub(crate) async fn open_services(&self) -> Result<Vec<ServiceName>> {
        let read =
            self.read_open_registry(|registry| Box::pin(async move { registry.services().await }));
        Ok(read
            .await?
            .into_iter()
            .map(|service| service.name)
            .collect())
    }

    /// Searches the whole store for services, and for registrations that cannot be read.
    pub(crate) async fn search_services(&self, user: &User) -> Result<Listing> {
        let mut listing = self.registry()?.listing().await.map_err(unavailable)?;
        for unreadable in &mut listing.unreadable {
            unreadable.reason = user.quote(&unreadable.reason).to_owned();
        }
        Ok(listing)
    }

    /// The keys under which clients of other frameworks find an instance.
    pub(crate) async fn other_keys(&self, instance: &Instance) -> Result<Vec<OtherKey>> {
        let Instance { service, id, .. } = instance.clone();
        let read = self.read_open_registry(|registry| {
            Box::pin(async move { registry.stored_instance(&service, &id).await })
        });
        Ok(read
            .await?
            .map(|stored| stored.other_keys)
            .unwrap_or_default())
    }

    /// Without the right to values, an instance has only its id, its version, its state and its weight.
    pub(crate) async fn instances(
        &self,
        service: &str,
        user: &User,
    ) -> Result<Arc<[Arc<Instance>]>> {
        let instances = self.stored_instances(service).await?;
        if user.sees_values {
            return Ok(instances);
        }

        let outline = |stored: &Arc<Instance>| {
            let mut instance = Instance::new(stored.service.clone(), &stored.id, Vec::new());
            instance.version.clone_from(&stored.version);
            instance.status = stored.status;
            instance.enabled = stored.enabled;
            instance.weight = stored.weight;
            Arc::new(instance)
        };
        Ok(instances.iter().map(outline).collect())
    }

    pub(crate) async fn stored_instances(&self, service: &str) -> Result<Arc<[Arc<Instance>]>> {
        let service = ServiceName::lenient(service).map_err(invalid)?;
        if namespace::open().is_some() {
            let read = self.read_open_registry(|registry| {
                Box::pin(async move { registry.instances(&service).await })
            });

            let is_built_in = |it: &Instance| {
                it.service.as_str().starts_with("catena-")
                    || it.metadata.contains_key(built_in::LABEL)
            };
            return Ok(read
                .await?
                .instances
                .iter()
                .filter(|it| !is_built_in(it))
                .cloned()
                .collect());
        }

        let read = async {
            self.registry()?
                .instances(&service)
                .await
                .map_err(unavailable)
        };
        Ok(part(read).await?.instances)
    }

    pub(crate) async fn cluster(&self) -> Result<Cluster> {
        let stopped = || unavailable("the member has stopped");
        match &self.status {
            StatusSource::Embedded(read) => read().ok_or_else(stopped),
            StatusSource::Remote(remote) => remote_cluster(remote).await.map_err(unavailable),
        }
    }

    pub(crate) async fn close(&self) {
        if let Some(Ok(registry)) = self.registry.get() {
            registry.close().await;
        }
    }
}

async fn remote_cluster(remote: &Remote) -> catena_client::Result<Cluster> {
    let status = remote.call(
        Retry::Always,
        pb::StatusRequest {},
        |channel, request| async { MaintenanceClient::new(channel).status(request).await },
    );
    let request = pb::MemberListRequest::default();
    let members = remote.call(Retry::Always, request, |channel, request| async {
        ClusterClient::new(channel).member_list(request).await
    });
    Ok((status.await?, members.await?.members))
}

pub(crate) fn document_error(error: config::Error) -> Error {
    let status = match error {
        config::Error::Absent { .. } => 404,
        config::Error::Conflict { .. } => 409,
        config::Error::Store(_) => 503,
        _ => 400,
    };
    failure(status, error)
}
