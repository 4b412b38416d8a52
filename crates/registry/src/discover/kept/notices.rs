//! The keys with which callers say that they keep an instance.
//!
//! All callers share one key for an instance, `/registry-client/v1/NAMESPACE/@kept/SERVICE@ID`, whose
//! value has the endpoints. A caller deletes the key when it stops keeping the instance, and writes it
//! whenever it is missing. The lease removes the key of a caller that has died.

use std::collections::BTreeSet;

use catena_client::{
    Kv, Result,
    pb::{LeaseGrantRequest, PutRequest},
    request,
};
use tonic::Code;

use crate::{Instance, ServiceName};

const TTL_SECS: i64 = 300;

fn prefix(namespace: &str, service: Option<&ServiceName>) -> String {
    let service = service.map(|name| format!("{name}@")).unwrap_or_default();
    format!("/registry-client/v1/{namespace}/@kept/{service}")
}

/// The instances of one service, or of all, that have a notice. A user without the right sees none.
pub(in crate::discover) async fn read(
    kv: &dyn Kv,
    namespace: &str,
    service: Option<&ServiceName>,
) -> Result<Vec<Instance>> {
    let found = match kv
        .range(request::get_prefix(prefix(namespace, service)))
        .await
    {
        Err(error) if error.code() == Code::PermissionDenied => return Ok(Vec::new()),
        found => found?,
    };

    let folder = prefix(namespace, None);
    let instances = found.kvs.iter().filter_map(|kv| {
        let kv = kv.view();
        let key = str::from_utf8(&kv.key).ok()?;
        let (service, id) = key.strip_prefix(&folder)?.split_once('@')?;
        let endpoints = str::from_utf8(&kv.value).ok()?.split(',');
        let endpoints = endpoints
            .map(|text| text.parse().ok())
            .collect::<Option<_>>()?;
        Some(Instance::new(
            ServiceName::lenient(service).ok()?,
            id,
            endpoints,
        ))
    });
    Ok(instances.collect())
}

/// Writes the missing notices of `kept`, and deletes those of the ids in `released`.
pub(super) async fn update(
    kv: &dyn Kv,
    namespace: &str,
    service: &ServiceName,
    kept: &[Instance],
    released: &BTreeSet<String>,
) -> Result<()> {
    let key = |id: &str| prefix(namespace, Some(service)) + id;
    let stored = read(kv, namespace, Some(service)).await?;
    let stored = BTreeSet::from_iter(stored.into_iter().map(|instance| instance.id));
    for id in released.intersection(&stored) {
        kv.delete_range(request::delete(key(id))).await?;
    }

    let missing = Vec::from_iter(
        kept.iter()
            .filter(|instance| !stored.contains(&instance.id)),
    );
    if missing.is_empty() {
        return Ok(());
    }

    let lease = kv
        .lease_grant(LeaseGrantRequest {
            ttl: TTL_SECS,
            id: 0,
        })
        .await?
        .id;
    for instance in missing {
        let endpoints = Vec::from_iter(instance.endpoints.iter().map(ToString::to_string));
        let put = request::put(key(&instance.id), endpoints.join(","));
        kv.put(PutRequest { lease, ..put }).await?;
    }
    Ok(())
}
