//! [`Hosts`]: the instances of a service, as clients get them.
//!
//! Each instance is converted to JSON once for each change, however many clients ask for it.
//!
//! Clients drop a list whose `lastRefTime` is not higher than that of their last one. The time is that
//! of the clock, and not a revision of the store: clients keep lists on disk, also from a real Nacos
//! and from a store that has since been restored.

use std::{
    fmt::Write,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::SeqCst},
    },
    time::Duration,
};

use catena_app::module::built_in;
use catena_middleware::error::{Error, reasons};
use catena_registry::{Discovery, Endpoint, Instance, Registry, Scheme, Status};
use catena_util::now_ms;
use serde_json::{Value, json};
use tokio::{sync::watch, time::sleep};

use super::{
    names::{Api, NAME_LABEL, Service},
    properties::{cluster, host, is_enabled, is_persistent},
    router::Naming,
};
use crate::{error::Result, feed::Feed};

/// The shortest time between two lists of a service. When many instances start together, subscribers
/// get a few lists, and not one for each instance.
const UPDATE_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// The pause before the registry is asked again to follow a service.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How often clients poll over HTTP, in milliseconds. They must notice a draining instance within the
/// two seconds for which it waits.
const POLL_INTERVAL_MS: u32 = 1000;

/// The same for clients that get pushes, as in Nacos.
const PUSHED_POLL_INTERVAL_MS: u32 = 10_000;

/// The time for lists. It never goes back, even if the clock does.
fn list_time_ms() -> i64 {
    static LATEST: AtomicI64 = AtomicI64::new(0);
    let now = now_ms();
    LATEST.fetch_max(now, SeqCst).max(now)
}

/// The instances of a service at one time.
pub(crate) struct Hosts {
    /// All instances, however their clients have spelt the service.
    pub(super) instances: Arc<[Arc<Instance>]>,
    /// The share of healthy instances up to which the results of health checks are ignored.
    threshold: Option<f64>,
    /// The JSON of the fields that describe the service, and then of each listed instance with a comma.
    json: String,
    /// Where the instances begin in `json`.
    hosts_at: usize,
    /// The instances that clients get, with their places in `json`.
    listed: Vec<(Arc<Instance>, Range<usize>)>,
    /// Higher than the `lastRefTime` of all earlier lists.
    at_ms: i64,
}

/// The instances that a client asks for.
#[derive(Clone, Copy)]
pub(crate) struct Filter<'a> {
    /// Separated by commas; empty for all clusters.
    pub(crate) clusters: &'a str,
    pub(crate) is_healthy_only: bool,
}

/// In Nacos, an instance has one address, and most clients call it over HTTP.
pub(super) fn main_endpoint(instance: &Instance) -> Option<&Endpoint> {
    instance
        .endpoint(&[Scheme::Http, Scheme::Https])
        .or(instance.endpoints.first())
}

impl Hosts {
    fn new(service: &Service, instances: Arc<[Arc<Instance>]>, threshold: Option<f64>) -> Self {
        let grouped_name = service.grouped_name();
        // Clients that ask for their own service `user` must not get the built-in one too.
        let has_namesakes = !built_in::namesakes(&instances).is_empty();
        let is_listed = |instance: &&Arc<Instance>| {
            let spelling = instance.metadata.get(NAME_LABEL);
            is_enabled(instance)
                && !(has_namesakes && instance.metadata.contains_key(built_in::LABEL))
                && (service.api == Api::Http || spelling.is_none_or(|it| *it == grouped_name))
        };

        let (name, interval) = match service.api {
            Api::Http => (json!(grouped_name), POLL_INTERVAL_MS),
            Api::Grpc => (json!(service.written_name), PUSHED_POLL_INTERVAL_MS),
        };
        let group = json!(service.group);
        let all = Vec::from_iter(instances.iter().filter(is_listed));
        let healthy = all.iter().filter(|it| it.status == Status::Up).count();

        let has_failed =
            |instance: &Instance| instance.status == Status::Down && is_persistent(instance);
        let is_protected = all.iter().any(|it| has_failed(it))
            && threshold.is_some_and(|share| healthy as f64 <= share * all.len() as f64);
        // Nacos 3 has renamed `allIPs`.
        let mut json = format!(
            r#"{{"name":{name},"groupName":{group},"cacheMillis":{interval},"checksum":"","allIPs":false,"allIps":false,"valid":true,"reachProtectionThreshold":{is_protected},"hosts":["#
        );
        let hosts_at = json.len();

        let listed = all.into_iter().cloned().filter_map(|mut instance| {
            if is_protected && has_failed(&instance) {
                Arc::make_mut(&mut instance).status = Status::Up;
            }
            let start = json.len();
            let _infallible = write!(
                json,
                "{},",
                host(service, &instance, main_endpoint(&instance)?)
            );
            Some((instance, start..json.len()))
        });

        let listed = listed.collect();
        json.shrink_to_fit();
        Self {
            instances,
            threshold,
            json,
            hosts_at,
            listed,
            at_ms: 0,
        }
    }

    /// The length of [`write_service_info`](Self::write_service_info)'s text without a filter, or a little more.
    pub(crate) fn length_max(&self) -> usize {
        self.json.len() + r#"],"clusters":"","lastRefTime":1000000000000}"#.len()
    }

    /// Appends Nacos' `serviceInfo`, in JSON.
    pub(crate) fn write_service_info(&self, filter: Filter<'_>, text: &mut String) {
        text.push_str(&self.json[..self.hosts_at]);
        for (instance, place) in &self.listed {
            let mut wanted = catena_text::list(filter.clusters);
            if (!filter.is_healthy_only || instance.status == Status::Up)
                && (filter.clusters.is_empty() || wanted.any(|name| name == cluster(instance)))
            {
                text.push_str(&self.json[place.clone()]);
            }
        }
        text.truncate(text.trim_end_matches(',').len());
        let (clusters, at_ms) = (Value::from(filter.clusters), self.at_ms.max(list_time_ms()));
        let _infallible = write!(text, r#"],"clusters":{clusters},"lastRefTime":{at_ms}}}"#);
    }
}

impl Feed<Hosts> {
    /// Reads the instances. Fails if they are unknown: a client would replace the instances that it
    /// knows with an empty list.
    pub(crate) fn hosts<R>(&self, read: impl FnOnce(&Hosts) -> R) -> Result<R> {
        Ok(self
            .read(read)
            .ok_or_else(|| Error::of(&reasons::UNAVAILABLE))?)
    }
}

impl Naming {
    /// Follows a service.
    pub(crate) fn follow(&self, service: &Service) -> Result<Arc<Feed<Hosts>>> {
        self.feeds.get_or_create(service, || {
            let (registry, service) = (self.registry(&service.namespace)?, service.clone());
            Ok(Feed::start(|state| async move {
                while let Err(error @ catena_registry::Error::TooMany { .. }) =
                    follow(&registry, &service, &state).await
                {
                    tracing::warn!(%error, service = %service.name, "cannot follow a service for clients of Nacos");
                    sleep(RETRY_PAUSE).await;
                }
            }))
        })
    }
}

async fn follow(
    registry: &Registry,
    service: &Service,
    state: &watch::Sender<Option<Hosts>>,
) -> catena_registry::Result<()> {
    let mut watcher = registry.watch(&service.name).await?;
    loop {
        let change = watcher.next().await?;
        let threshold = change.settings.panic_threshold;
        let is_same = |hosts: &Hosts| {
            Arc::ptr_eq(&hosts.instances, &change.all) && hosts.threshold == threshold
        };
        if (!change.synced && change.all.is_empty()) || state.borrow().as_ref().is_some_and(is_same)
        {
            continue;
        }

        let mut hosts = Hosts::new(service, change.all, threshold);
        // The clock is read while no client can read the former list.
        state.send_modify(|state| {
            hosts.at_ms = state
                .as_ref()
                .map_or(0, |old| old.at_ms)
                .max(list_time_ms())
                + 1;
            *state = Some(hosts);
        });
        sleep(UPDATE_INTERVAL_MIN).await;
    }
}
