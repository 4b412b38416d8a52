//! Answers operators' questions about one service, from the store.

use std::sync::Arc;

use catena_client::{pb::KeyValueView, request};
use catena_util::task::try_join_all;

use super::{
    Lister, UnreadableKey, area_reader::visit_area, kept::notices, service_table::ServiceTable,
};
use crate::{
    Instance, Result, ServiceName,
    layout::{self, Area, Prefixes, foreign},
};

/// The most remarks for one area. The data of an application can have any number of addresses.
const REMARKS_MAX: usize = 100;

impl Lister<'_> {
    /// The keys of a service, and the instances that callers keep.
    pub(super) async fn table_with_kept(&self, service: &ServiceName) -> Result<ServiceTable> {
        let mut table = self.table(service).await?;
        for instance in notices::read(self.kv, self.namespace, Some(service)).await? {
            table.add_kept(instance);
        }
        Ok(table)
    }

    pub(crate) async fn kept_instances(&self, service: &ServiceName) -> Result<Vec<Arc<Instance>>> {
        if notices::read(self.kv, self.namespace, Some(service))
            .await?
            .is_empty()
        {
            return Ok(Vec::new());
        }
        let mut instances = self.table_with_kept(service).await?.instances().to_vec();
        // Only an instance from a notice has no revision.
        instances.retain(|instance| instance.revision == 0);
        Ok(instances)
    }

    pub(crate) async fn remarks(&self, service: &ServiceName) -> Result<Vec<UnreadableKey>> {
        let prefixes = Prefixes::read(self.kv, self.namespace).await?;
        let mut reads = Vec::new();
        for (area, prefix) in Area::of_service(self.namespace, service, &prefixes) {
            if matches!(
                area,
                Area::Kratos | Area::Root | Area::Plain | Area::Added(_)
            ) {
                reads.push(self.remarks_in(service, area, prefix));
            }
        }
        Ok(try_join_all(reads).await?.concat())
    }

    async fn remarks_in(
        &self,
        service: &ServiceName,
        area: Area,
        prefix: String,
    ) -> Result<Vec<UnreadableKey>> {
        let mut remarks = Vec::new();
        let mut add = |kv: &KeyValueView| {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            let id = key.strip_prefix(&prefix).unwrap_or_default();
            let reason = match layout::decode(area, service, id, kv) {
                Ok(Some(entry)) => entry.remarks.join("; "),
                Ok(None) if !layout::is_copy(kv) => foreign::why_skipped(service, id, kv)
                    .map(|reason| format!("gets no calls: {reason}"))
                    .unwrap_or_default(),
                Ok(None) | Err(_) => return,
            };
            if !reason.is_empty() && remarks.len() < REMARKS_MAX {
                remarks.push(UnreadableKey { key, reason });
            }
        };

        visit_area(self.kv, area, request::get_prefix(prefix.clone()), &mut add).await?;
        Ok(remarks)
    }

    pub(crate) async fn successor(
        &self,
        service: &ServiceName,
        id: &str,
    ) -> Result<Result<Instance, &'static str>> {
        let table = self.table(service).await?;
        let is_named = |instance: &Instance| {
            instance.id == id
                || instance
                    .endpoints
                    .iter()
                    .any(|endpoint| endpoint.address() == id)
        };
        let newest = table
            .stored_instances()
            .filter(|(instance, _)| is_named(instance))
            .max_by_key(|(instance, _)| instance.revision);
        let Some((instance, lease)) = newest else {
            return Ok(Err("it is not registered"));
        };

        // The key of a process that was killed stays until its lease expires.
        for name in [id, &instance.id] {
            let key = layout::override_key(self.namespace, service, name);
            for stored in self.read(request::get(key)).await? {
                let stops_calls = serde_json::from_slice(&stored.value)
                    .is_ok_and(|change: crate::Override| change.stops_calls());
                if lease != 0 && stops_calls && stored.mod_revision > instance.revision {
                    return Ok(Err("it has not registered again since it was drained"));
                }
            }
        }

        if !instance.is_callable() {
            return Ok(Err("its registration says that it is not up"));
        }
        Ok(Ok(instance.clone()))
    }
}
