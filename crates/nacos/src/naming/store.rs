//! [`Store`]: the keys of the instances, and their leases.

use std::sync::Arc;

use catena_client::{
    Kv,
    pb::{PutRequest, RangeRequest},
    request::{self, Operation},
};
use catena_middleware::error::Error;
use catena_registry::{Instance, Layout, ServiceName};

use super::{
    checks,
    properties::{Heartbeat, is_persistent, native_value},
};
use crate::{
    error::{Result, TOO_MANY_INSTANCES},
    records::{self, ATTEMPTS_MAX},
};

/// A service with this many instances accepts no more. Every caller keeps a copy of all of them.
const SERVICE_INSTANCES_MAX: i64 = 1000;

/// A namespace with this many instances accepts no more. Each needs a lease in the memory of the
/// store. Concurrent registrations can exceed both limits by their number.
const NAMESPACE_INSTANCES_MAX: i64 = 10_000;

/// The prefix of all instances of a namespace in the native layout.
pub(super) fn namespace_prefix(namespace: &str) -> String {
    format!("/registry/v1/{namespace}/")
}

/// The instances of one namespace that clients have registered over HTTP, or as persistent.
pub(super) struct Store {
    kv: Arc<dyn Kv>,
    namespace: String,
}

impl Store {
    pub(super) fn new(kv: Arc<dyn Kv>, namespace: String) -> Self {
        Self { kv, namespace }
    }

    /// Replaces the instance with the service and the id of `target`, and restarts its timeout.
    /// Nothing is written if the instance stays the same.
    ///
    /// `change` gets the stored instance, if there is one, and returns the new one. If it returns
    /// `None`, nothing happens. Returns the last result of `change`.
    pub(super) async fn change(
        &self,
        target: &Instance,
        change: &(dyn Fn(Option<Instance>) -> Result<Option<Instance>> + Sync),
    ) -> Result<Option<Instance>> {
        let key = self.key(target);
        for _ in 0..ATTEMPTS_MAX {
            let found = self.kv.range(request::get(key.clone())).await?;
            let found = found.kvs.first().map(|kv| kv.view());
            let (revision, lease) = found
                .as_ref()
                .map_or((0, 0), |kv| (kv.mod_revision, kv.lease));

            let old = found.and_then(|kv| Instance::from_native_value(&target.service, &kv.value));
            let Some(new) = change(old.clone())? else {
                return Ok(None);
            };
            if old.as_ref() == Some(&new)
                && (is_persistent(&new) || self.kv.lease_renew(lease).await?.ttl > 0)
            {
                return Ok(Some(new));
            }
            if self.write(&new, revision).await? {
                self.revoke(lease).await;
                return Ok(Some(new));
            }
        }
        Err(records::contended())
    }

    /// The instances of a service in the native layout, as they are stored now.
    pub(super) async fn instances(&self, service: &ServiceName) -> Result<Vec<Instance>> {
        let keys = request::get_prefix(Layout::Native.prefix(&self.namespace, service));
        let pairs = self.kv.range(keys).await?.kvs;
        Ok(pairs
            .iter()
            .filter_map(|pair| Instance::from_native_value(service, &pair.value()))
            .collect())
    }

    /// Deletes the instance with the service and the id of `target`, if it exists.
    pub(super) async fn delete(&self, target: &Instance) -> Result<()> {
        let mut delete = request::delete(self.key(target));
        delete.prev_kv = true;
        for deleted in self.kv.delete_range(delete).await?.prev_kvs {
            self.revoke(deleted.view().lease).await;
        }
        Ok(())
    }

    /// Writes an instance with a new lease, if its key still has this revision; 0 means that there
    /// is no key. Returns whether it was written.
    async fn write(&self, instance: &Instance, revision: i64) -> Result<bool> {
        let (key, value) = (self.key(instance), native_value(instance)?);
        let ttl = Heartbeat::of(instance).timeout.as_secs_f64().ceil() as i64;
        if revision == 0 {
            self.check_limits(&instance.service).await?;
        }

        if is_persistent(instance) {
            let operations = vec![
                request::put(key.clone(), value).op(),
                checks::mark(&self.namespace, &instance.service),
            ];
            return records::write_if(&*self.kv, &key, revision, operations).await;
        }

        let lease = self.kv.lease_grant(request::grant(ttl)).await?.id;
        let put = PutRequest {
            lease,
            ..request::put(key.clone(), value)
        };
        let is_written = records::write_if(&*self.kv, &key, revision, vec![put.op()]).await?;
        if !is_written {
            self.revoke(lease).await;
        }
        Ok(is_written)
    }

    async fn check_limits(&self, service: &ServiceName) -> Result<()> {
        let of_service = Layout::Native.prefix(&self.namespace, service);
        let of_namespace = namespace_prefix(&self.namespace);
        for (what, prefix, limit) in [
            ("service", of_service, SERVICE_INSTANCES_MAX),
            ("namespace", of_namespace, NAMESPACE_INSTANCES_MAX),
        ] {
            let count = RangeRequest {
                count_only: true,
                ..request::get_prefix(prefix)
            };
            if self.kv.range(count).await?.count >= limit {
                let message = format!("the {what} has reached the limit of {limit} instances");
                return Err(Error::of(&TOO_MANY_INSTANCES).with_message(message).into());
            }
        }
        Ok(())
    }

    /// Revokes a lease without keys. After a failure, it expires by itself.
    async fn revoke(&self, lease: i64) {
        if lease != 0
            && let Err(error) = self.kv.lease_revoke(lease).await
        {
            tracing::debug!(%error, lease, "cannot revoke the former lease of an instance");
        }
    }

    fn key(&self, instance: &Instance) -> String {
        Layout::Native.key(&self.namespace, instance, 0)
    }
}
