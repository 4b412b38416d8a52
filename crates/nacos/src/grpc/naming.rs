//! The requests for instances, and their pushes.

use std::{pin::pin, sync::Arc, time::Duration};

use catena_registry::Layout;
use catena_util::task::spawn;
use futures_util::FutureExt;
use serde::Deserialize;
use serde_json::Value;
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    connection::Outbox,
    payload::{Fields, given},
    service::Call,
    state::{KeyKind, STORE_WAIT},
};
use crate::{
    access::Rights,
    error::Result,
    feed::Feed,
    naming::{Api, Filter, Hosts, Service, check_selector, described_instances, native_value},
    page::Page,
    params::refused,
    routes::{DEREGISTER_INSTANCE, LIST_INSTANCES, LIST_SERVICES, REGISTER_INSTANCE},
};

/// The most instances of one service that a connection can register, as many as over HTTP.
const BATCH_MAX: usize = 1000;

/// The longest list of clusters in a subscription.
const CLUSTERS_BYTES_MAX: usize = 1024;

/// A new subscriber gets the instances again after this time. It may have dropped them because the
/// clock of its former gateway was ahead, or may have replaced a push with the older response.
const REPEAT_AFTER: Duration = Duration::from_secs(10);

/// How long a request waits for the first read of a service while the store is reachable. After the
/// start of a gateway, clients ask for all their services at once.
const FIRST_READ_WAIT: Duration = Duration::from_secs(8);

/// The fields of all requests for naming.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    namespace: Option<String>,
    group_name: Option<String>,
    service_name: Option<String>,
    #[serde(rename = "type")]
    action: Option<String>,
    instance: Option<Value>,
    instances: Option<Vec<Value>>,
    subscribe: Option<bool>,
    #[serde(alias = "cluster")]
    clusters: Option<String>,
    // The client for Python has the other name.
    #[serde(alias = "healthOnly")]
    healthy_only: Option<bool>,
    page_no: Option<usize>,
    page_size: Option<usize>,
    selector: Option<String>,
}

impl Request {
    fn namespace(&self, call: &Call<'_>, rights: &Rights) -> Result<String> {
        let name = self.namespace.as_deref().unwrap_or_default();
        call.state.naming.namespace(name, rights)
    }

    fn service(&self, call: &Call<'_>, rights: &Rights) -> Result<Service> {
        let [group, name] =
            [&self.group_name, &self.service_name].map(|it| it.as_deref().unwrap_or_default());
        Service::parse(self.namespace(call, rights)?, group, name, Api::Grpc)
    }

    fn filter(&self) -> Filter<'_> {
        Filter {
            clusters: self.clusters.as_deref().unwrap_or_default(),
            is_healthy_only: self.healthy_only.unwrap_or(false),
        }
    }
}

/// Replaces the instances that the connection has in a service. As in Nacos, a deregistration removes
/// all of them.
pub(super) async fn register(call: &Call<'_>) -> Result<Fields> {
    let request: Request = call.payload.parse()?;
    let action = request.action.as_deref().unwrap_or_default();
    let (route, instances) = match (action, &request.instance, &request.instances) {
        ("registerInstance", Some(instance), _) => {
            (REGISTER_INSTANCE, std::slice::from_ref(instance))
        }
        ("batchRegisterInstance", _, Some(instances)) => (REGISTER_INSTANCE, &instances[..]),
        ("deregisterInstance", ..) => (DEREGISTER_INSTANCE, &[][..]),
        _ => {
            return Err(refused(
                "type",
                "must be registerInstance, batchRegisterInstance or deregisterInstance, with its instances",
            ));
        }
    };

    if instances.len() > BATCH_MAX {
        return Err(refused(
            "instances",
            &format!("must be at most {BATCH_MAX}"),
        ));
    }

    let rights = call.rights(route).await?;
    let service = request.service(call, &rights)?;
    rights.check_registration(service.name.as_str())?;

    let is_persistent = |json: &&Value| {
        json["ephemeral"] == false || call.payload.kind() == "PersistentInstanceRequest"
    };
    if let Some(json) = request.instance.as_ref().filter(is_persistent) {
        call.state
            .naming
            .change_persistent(&service, json, !instances.is_empty())
            .await?;
        // A deregistration goes on, because some clients leave the flag unset there.
        if !instances.is_empty() || call.payload.kind() == "PersistentInstanceRequest" {
            return Ok(Fields::default().with("type", action));
        }
    }

    let instances = described_instances(&service, instances)?;
    let entries = instances.into_iter().map(|mut instance| {
        (instance.epoch, instance.registered_at_ms) = call.connection.epoch;
        let key = Layout::Native.key(&service.namespace, &instance, 0);
        Ok((key, native_value(&instance)?))
    });
    let entries = entries.collect::<Result<_>>()?;

    let keys = call.state.keys(KeyKind::Instances, &service.namespace)?;
    let claims = keys.claim(entries)?;
    match claims.is_empty() {
        true => call.connection.registrations.lock().remove(&service),
        false => call.connection.registrations.lock().insert(service, claims),
    };
    keys.written(STORE_WAIT).await?;
    Ok(Fields::default().with("type", action))
}

/// Pushes the instances of a service until it is dropped.
pub(super) struct ServiceSubscription {
    _task: AbortOnDropHandle<()>,
    _permit: OwnedSemaphorePermit,
}

pub(super) async fn subscribe(call: &Call<'_>) -> Result<Fields> {
    let request: Request = call.payload.parse()?;
    let service = request.service(call, &call.rights(LIST_INSTANCES).await?)?;
    let clusters = request.filter().clusters;
    if clusters.len() > CLUSTERS_BYTES_MAX {
        return Err(refused(
            "clusters",
            &format!("must have at most {CLUSTERS_BYTES_MAX} bytes"),
        ));
    }

    let feed = call.state.naming.follow(&service)?;
    {
        let key = (service, clusters.to_owned());
        let mut subscriptions = call.connection.services.lock();
        subscriptions.remove(&key);
        if request.subscribe == Some(true) {
            let permit = call.state.admit_subscription(subscriptions.len())?;
            let task = push(feed.clone(), key.1.clone(), call.connection.outbox.clone());
            let subscription = ServiceSubscription {
                _task: AbortOnDropHandle::new(spawn(task)),
                _permit: permit,
            };
            subscriptions.insert(key, subscription);
        }
    }

    Ok(service_info(call, &feed, request.filter())
        .await?
        .with("message", "success"))
}

pub(super) async fn query(call: &Call<'_>) -> Result<Fields> {
    let request: Request = call.payload.parse()?;
    let service = request.service(call, &call.rights(LIST_INSTANCES).await?)?;
    let feed = call.state.naming.follow(&service)?;
    service_info(call, &feed, request.filter()).await
}

pub(super) async fn list(call: &Call<'_>) -> Result<Fields> {
    let request: Request = call.payload.parse()?;
    let namespace = request.namespace(call, &call.rights(LIST_SERVICES).await?)?;
    check_selector(given(request.selector).as_deref())?;

    let page = Page {
        number: request.page_no,
        size: request.page_size,
    };

    let group = request.group_name.unwrap_or_default();
    let (count, names) = call
        .state
        .naming
        .services(&namespace, &group, Api::Grpc, page)
        .await?;
    Ok(Fields::default()
        .with("count", count)
        .with("serviceNames", names))
}

async fn service_info(call: &Call<'_>, feed: &Feed<Hosts>, filter: Filter<'_>) -> Result<Fields> {
    let limit = match call.state.app.registry().is_store_up() {
        true => FIRST_READ_WAIT,
        false => STORE_WAIT,
    };
    let _unknown = timeout(limit, feed.known()).await;
    feed.hosts(|hosts| fields(hosts, filter))
}

fn fields(hosts: &Hosts, filter: Filter<'_>) -> Fields {
    Fields::default().with_json("serviceInfo", hosts.length_max(), |text| {
        hosts.write_service_info(filter, text)
    })
}

/// Pushes the instances now and after each change. The first push repeats the response, which the
/// client for Java ignores when it subscribes again.
async fn push(feed: Arc<Feed<Hosts>>, clusters: String, outbox: Outbox) {
    let filter = Filter {
        clusters: &clusters,
        is_healthy_only: false,
    };

    let mut changes = feed.changes();
    let mut repeat = pin!(sleep(REPEAT_AFTER).fuse());
    loop {
        let current = || {
            changes
                .borrow_and_update()
                .as_ref()
                .map(|hosts| fields(hosts, filter))
        };
        outbox.push("NotifySubscriberRequest", current).await;

        tokio::select! {
            changed = changes.changed() => if changed.is_err() {
                return;
            },
            () = &mut repeat => {}
        }
    }
}
