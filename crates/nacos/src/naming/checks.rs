//! Checks the health of persistent instances, and deletes the overrides of instances that are gone.
//!
//! One gateway does that for a namespace, so that gateways that see different results do not undo each
//! other's writes. It visits only the services that have a [`mark`].

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use bytes::Bytes;
use catena_app::module::election::{Bid, LeaderLock, Lease};
use catena_client::{
    cadence,
    pb::{RangeRequest, RequestOp},
    request::{self, Operation},
};
use catena_middleware::{error::Error, web_client::WebClient};
use catena_registry::{
    Endpoint, Instance, ServiceName, Status,
    layout::{StoredOverride, override_key},
};
use catena_util::task::join_all;
use http::Request;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};

use super::{
    definitions::Cluster,
    names::{Api, Service},
    properties::{cluster, is_persistent},
    router::Naming,
    store::Store,
};
use crate::{
    error::Result,
    params::refused,
    records::{self, CHECKED, service_key},
};

const ROUND_PAUSE: Duration = Duration::from_secs(3);
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Limits the probes that run at the same time.
static PROBES: Semaphore = Semaphore::const_new(256);

/// After this time, another gateway takes over.
const LEASE_TTL_SECS: i64 = 15;

/// How long an override outlasts its instance, as in Nacos. A later instance at the address is another one.
const OVERRIDE_GRACE: Duration = Duration::from_secs(60);

/// The health check of a cluster, in Nacos' JSON.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "type",
    rename_all = "UPPERCASE",
    rename_all_fields = "camelCase"
)]
pub(super) enum Check {
    None,
    #[default]
    Tcp,
    Http {
        path: Option<String>,
        /// `NAME:VALUE`, separated by `|`.
        headers: Option<String>,
        expected_response_code: Option<u16>,
    },
}

impl Check {
    pub(super) fn parse(json: &str) -> Result<Self> {
        let is_valid = |check: &Self| {
            !matches!(check, Self::Http { .. }) || check.request("localhost").is_some()
        };
        let check = serde_json::from_str(json).ok().filter(is_valid);
        check.ok_or_else(|| {
            refused(
                "healthChecker",
                "must be JSON with the type NONE, TCP, or HTTP with a valid path and headers",
            )
        })
    }

    fn request(&self, address: &str) -> Option<Request<Bytes>> {
        let Self::Http { path, headers, .. } = self else {
            return None;
        };
        let mut request = Request::get(format!(
            "http://{address}/{}",
            path.as_deref().unwrap_or_default().trim_start_matches('/')
        ));
        for header in headers.as_deref().unwrap_or_default().split_terminator('|') {
            let (name, value) = header.split_once(':')?;
            request = request.header(name.trim(), value.trim());
        }
        request.body(Bytes::new()).ok()
    }

    async fn passes(&self, address: &str) -> bool {
        let _permit = PROBES.acquire().await;
        let probe = async {
            let Self::Http {
                expected_response_code,
                ..
            } = self
            else {
                let endpoint =
                    catena_registry::Endpoint::at(catena_registry::Scheme::Http, address).ok()?;
                return catena_registry::health::accepts_connection(&endpoint)
                    .await
                    .ok();
            };

            let request = self.request(address)?;
            let status = WebClient::new(request.uri())
                .ok()?
                .status(request)
                .await
                .ok()?;
            (status == expected_response_code.unwrap_or(200)).then_some(())
        };
        timeout(PROBE_TIMEOUT, probe).await == Ok(Some(()))
    }
}

/// Has a service visited. It belongs into the transaction that gives the reason for that.
pub(super) fn mark(namespace: &str, service: &ServiceName) -> RequestOp {
    request::put(mark_key(namespace, service), "").op()
}

fn mark_key(namespace: &str, service: &ServiceName) -> String {
    format!("{CHECKED}{namespace}/{service}")
}

/// Sets the health of an instance, if it is still persistent.
pub(super) async fn set_status(store: &Store, instance: &Instance, is_healthy: bool) -> Result<()> {
    let status = if is_healthy { Status::Up } else { Status::Down };
    let change = |stored: Option<Instance>| {
        Ok(stored
            .filter(is_persistent)
            .map(|old| Instance { status, ..old }))
    };
    store.change(instance, &change).await.map(drop)
}

/// Since when the instances of overrides are missing, by the revision of the override.
type Missing = HashMap<i64, Instant>;

impl Naming {
    /// Never completes.
    pub(crate) async fn run_checks(self) {
        let lease = Lease::new(self.app.kv(), LEASE_TTL_SECS);
        let mut missing = Missing::new();
        loop {
            cadence::pause(ROUND_PAUSE).await;
            let mut still_missing = Missing::new();
            let services = log_failure(self.own_services(&lease).await);
            for result in join_all(Vec::from_iter(
                services.iter().map(|it| self.visit(&it.0, it.1, &missing)),
            ))
            .await
            {
                still_missing.extend(log_failure(result));
            }
            missing = still_missing;
        }
    }

    /// The marked services that this gateway checks, with the revisions of their marks.
    async fn own_services(&self, lease: &Lease) -> Result<Vec<(Service, i64)>> {
        let marks = RangeRequest {
            serializable: true,
            ..request::get_prefix(CHECKED)
        };
        let mut marked = BTreeMap::<String, Vec<_>>::new();
        for pair in records::read(&*self.app.kv(), marks).await? {
            if let Some((namespace, name)) = records::name(&pair, CHECKED).split_once('/')
                && let Ok(service) = Service::parse(namespace.to_owned(), "", name, Api::Http)
            {
                let services = marked.entry(namespace.to_owned()).or_default();
                services.push((service, pair.mod_revision));
            }
        }

        // The gateway may have no rights in one namespace, which must not stop the others.
        let mut own = Vec::new();
        for (namespace, services) in marked {
            let lock = LeaderLock::new(self.app.kv(), service_key(&namespace, ".checker"));
            let leads = lock.campaign(lease, Bid::default()).await;
            if log_failure(leads.map_err(Into::into)) {
                own.extend(services);
            }
        }
        Ok(own)
    }

    async fn visit(&self, service: &Service, marked_at: i64, missing: &Missing) -> Result<Missing> {
        let (kv, store) = (
            self.app.kv(),
            Store::new(self.app.kv(), service.namespace.clone()),
        );
        let prefix = override_key(&service.namespace, &service.name, "");
        let mut overrides = records::read(&*kv, request::get_prefix(prefix.clone())).await?;
        overrides.retain(|pair| {
            serde_json::from_slice(&pair.value).is_ok_and(|it: StoredOverride| it.expires)
        });

        let mut instances = self.changeable(&store, service).await?;
        let mut still_missing = Missing::new();
        for pair in &overrides {
            let id = records::name(pair, &prefix);
            if instances.iter().all(|instance| instance.id != id) {
                let since = missing
                    .get(&pair.mod_revision)
                    .copied()
                    .unwrap_or_else(Instant::now);
                still_missing.insert(pair.mod_revision, since);
                if since.elapsed() >= OVERRIDE_GRACE {
                    self.delete_unchanged(format!("{prefix}{id}"), pair.mod_revision)
                        .await?;
                }
            }
        }

        instances.retain(is_persistent);
        if !instances.is_empty() {
            let clusters = self.definition(service).await?.unwrap_or_default().clusters;
            let checks = Vec::from_iter(
                instances
                    .iter()
                    .map(|it| check(&store, it, clusters.get(cluster(it)))),
            );
            join_all(checks).await.into_iter().for_each(log_failure);
        } else if overrides.is_empty() {
            self.delete_unchanged(mark_key(&service.namespace, &service.name), marked_at)
                .await?;
        }
        Ok(still_missing)
    }

    async fn delete_unchanged(&self, key: String, revision: i64) -> Result<()> {
        records::write_if(
            &*self.app.kv(),
            &key,
            revision,
            vec![request::delete(key.clone()).op()],
        )
        .await
        .map(drop)
    }
}

async fn check(store: &Store, instance: &Instance, cluster: Option<&Cluster>) -> Result<()> {
    let Cluster { check, port, .. } = cluster.cloned().unwrap_or_default();
    let Some(endpoint) = instance.endpoints.first().filter(|_| check != Check::None) else {
        return Ok(());
    };

    let address = Endpoint {
        port: port.unwrap_or(endpoint.port),
        ..endpoint.clone()
    }
    .address();

    let was_healthy = instance.status == Status::Up;
    // One lost packet does not take an instance out.
    let is_healthy = check.passes(&address).await || (was_healthy && check.passes(&address).await);
    if is_healthy != was_healthy {
        tracing::info!(service = %instance.service, address, is_healthy, "the health of a persistent instance has changed");
        set_status(store, instance, is_healthy).await?;
    }
    Ok(())
}

fn log_failure<T: Default>(result: Result<T>) -> T {
    const FAILED: &str = "cannot check the instances of Nacos' clients";
    result.map_err(Error::from).unwrap_or_else(|error| {
        if !catena_telemetry::log::skips_repetition(FAILED) {
            tracing::warn!(reason = error.reason(), cause = error.causes(), "{FAILED}");
        }
        T::default()
    })
}
