//! [`Targets`]: follows the services that proxies call.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use catena_app::{Discovery, Registry, ServiceName, UpstreamSettings, module::CallPlan};
use catena_registry::{Change, Endpoint, Scheme};
use catena_util::task::{join_all, spawn};
use parking_lot::Mutex;
use tokio::{
    net::lookup_host,
    sync::watch,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{endpoints::Backend, target::Target};

/// xDS has only IP addresses, so host names are resolved here, this often.
const RESOLVE_INTERVAL: Duration = Duration::from_secs(30);

const RESOLVE_TIMEOUT: Duration = Duration::from_secs(2);

/// `None` until the instances and the settings are known. An empty list would make a proxy drop the
/// instances that it has from another control plane.
pub(super) type TargetWatch = watch::Receiver<Option<Arc<Target>>>;

type Sender = watch::Sender<Option<Arc<Target>>>;

pub(super) struct Targets {
    registry: Registry,
    settings: watch::Receiver<Option<Arc<UpstreamSettings>>>,
    followed: Mutex<BTreeMap<ServiceName, (Sender, AbortOnDropHandle<()>)>>,
}

impl Targets {
    pub(super) fn new(
        registry: Registry,
        settings: watch::Receiver<Option<Arc<UpstreamSettings>>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            registry,
            settings,
            followed: Mutex::default(),
        })
    }

    /// The service is followed until the last receiver is dropped.
    pub(super) fn watch(self: &Arc<Self>, service: &ServiceName) -> TargetWatch {
        let mut followed = self.followed.lock();
        if let Some((sender, _task)) = followed.get(service) {
            return sender.subscribe();
        }
        let (sender, receiver) = watch::channel(None);
        let task = spawn(self.clone().follow(service.clone(), sender.clone()));
        followed.insert(service.clone(), (sender, AbortOnDropHandle::new(task)));
        receiver
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let followed = self.followed.lock();
        let targets = followed.values().filter_map(|(it, _)| it.borrow().clone());
        targets.flat_map(|it| it.problems.clone()).collect()
    }

    async fn follow(self: Arc<Self>, service: ServiceName, sender: Sender) {
        let release = async {
            loop {
                sender.closed().await;
                let mut followed = self.followed.lock();
                if sender.is_closed() {
                    break followed.remove(&service);
                }
            }
        };
        tokio::select! {
            _released = release => {}
            // The registry fails only when the process stops.
            _closed = self.update(&service, &sender) => {}
        }
    }

    async fn update(&self, service: &ServiceName, sender: &Sender) -> catena_registry::Result<()> {
        let (mut watcher, mut settings) =
            (self.registry.watch(service).await?, self.settings.clone());
        let (mut change, mut addresses) = (watcher.next().await?, Addresses::default());

        // The plan of the last target, while its instances are current.
        let mut published = None;
        loop {
            let plan = settings
                .borrow_and_update()
                .as_ref()
                .map(|it| it.plan(service));
            let plan = plan.map(|plan| plan.or(&change.settings));
            if let Some(plan) = plan.filter(|it| change.synced && published.as_ref() != Some(it)) {
                let target = addresses.target(service, &plan, &change).await;
                sender.send_replace(Some(Arc::new(target)));
                published = Some(plan);
            }

            tokio::select! {
                next = watcher.next() => (change, published) = (next?, None),
                Ok(()) = settings.changed() => {}
                () = sleep(RESOLVE_INTERVAL), if !addresses.0.is_empty() => published = None,
            }
        }
    }
}

/// The last address of each host name. It stays in use while the name cannot be resolved.
#[derive(Default)]
struct Addresses(BTreeMap<String, Option<IpAddr>>);

impl Addresses {
    async fn target(&mut self, service: &ServiceName, plan: &CallPlan, change: &Change) -> Target {
        let callable = change.all.iter().filter(|instance| {
            let has = |(name, value)| instance.metadata.get(name) == Some(value);
            instance.is_callable() && plan.labels.iter().all(has)
        });
        let callable = Vec::from_iter(callable);
        self.resolve(callable.iter().flat_map(|it| &it.endpoints))
            .await;

        let backends = [Scheme::Http, Scheme::Grpc].map(|scheme| {
            // gRPC rejects an update that has an address twice.
            let mut seen = BTreeSet::new();
            let backends = callable.iter().filter_map(|instance| {
                let endpoint = instance.endpoint(&[scheme, scheme.secure()])?;
                let ip = endpoint.host.parse().ok();
                let ip = ip.or_else(|| *self.0.get(&endpoint.host)?)?;
                Some(Backend {
                    instance: (*instance).clone(),
                    address: SocketAddr::new(ip, endpoint.port),
                    is_secure: endpoint.scheme.is_secure(),
                })
            });
            backends.filter(|it| seen.insert(it.address)).collect()
        });

        let unknown = self.0.iter().filter(|(_, ip)| ip.is_none());
        let unknown =
            unknown.map(|(host, _)| format!("cannot resolve {host}, a host of {service}"));
        let mut problems = Vec::from_iter(unknown);
        if change.all.is_empty() {
            problems.push(format!("a proxy calls {service}, which has no instances"));
        }
        Target::new(service.as_str(), plan.clone(), backends, problems)
    }

    async fn resolve(&mut self, endpoints: impl Iterator<Item = &Endpoint>) {
        let hosts = endpoints.map(|it| it.host.clone());
        let names = BTreeSet::from_iter(hosts.filter(|it| it.parse::<IpAddr>().is_err()));
        let known = &self.0;
        let resolve = |name: String| async move {
            let found = timeout(RESOLVE_TIMEOUT, lookup_host((name.clone(), 0))).await;
            let found = found.into_iter().flatten().flatten();
            // The lowest address is stable, and is of IPv4 if the name has one.
            let ip = found.map(|it| it.ip()).min();
            let ip = ip.or_else(|| *known.get(&name)?);
            (name, ip)
        };
        self.0 = BTreeMap::from_iter(join_all(names.into_iter().map(resolve)).await);
    }
}
