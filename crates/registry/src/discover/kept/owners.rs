//! [`AddressOwners`]: finds out whether another service has taken the address of a kept instance.
//!
//! Several services can share one process, and so one address. Their leases are then overdue together.
//! So an address is taken only if the other service renews its lease, or was written later without one.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use catena_client::Kv;
use tokio::{sync::Mutex, time::Instant};

use super::grace::LeaseState;
use crate::{
    Instance, Result, ServiceName,
    discover::{FollowedServices, Lister},
};

/// The list is read again after this time, or after a multiple of the time that it took.
const AGE_MIN: Duration = Duration::from_secs(1);
const PAUSE_FACTOR: u32 = 20;
const AGE_MAX: Duration = Duration::from_secs(30);

/// The registrations of all services by address. A process reads them only while it keeps an instance.
pub(crate) struct AddressOwners {
    pub(super) kv: Arc<dyn Kv>,
    pub(super) namespace: String,
    followed: Arc<FollowedServices>,
    /// Held during a read, so that all services of the process share it.
    last: Mutex<Option<Arc<OwnerList>>>,
}

struct OwnerList {
    by_address: HashMap<String, Vec<Owner>>,
    valid_until: Instant,
}

struct Owner {
    service: ServiceName,
    lease: i64,
    revision: i64,
}

impl AddressOwners {
    pub(crate) fn new(kv: Arc<dyn Kv>, namespace: &str, followed: Arc<FollowedServices>) -> Self {
        Self {
            kv,
            namespace: namespace.to_owned(),
            followed,
            last: Mutex::default(),
        }
    }

    pub(super) async fn is_taken(&self, kept: &Instance) -> Result<bool> {
        let list = self.list().await?;
        let addresses = BTreeSet::from_iter(kept.endpoints.iter().map(crate::Endpoint::address));
        let owners = addresses
            .iter()
            .filter_map(|address| list.by_address.get(address));
        let others = Vec::from_iter(
            owners
                .flatten()
                .filter(|owner| owner.service != kept.service),
        );

        for owner in others {
            let is_current = match owner.lease {
                0 => owner.revision > kept.revision,
                lease => matches!(
                    LeaseState::read(&*self.kv, lease).await?,
                    LeaseState::Renewed(_)
                ),
            };
            if is_current {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn list(&self) -> Result<Arc<OwnerList>> {
        let mut last = self.last.lock().await;
        match &*last {
            Some(list) if Instant::now() < list.valid_until => Ok(list.clone()),
            _ => Ok(last.insert(Arc::new(self.read().await?)).clone()),
        }
    }

    async fn read(&self) -> Result<OwnerList> {
        let started = Instant::now();
        let lister = Lister {
            kv: &*self.kv,
            namespace: &self.namespace,
        };

        // A process with limited rights cannot search the store, but can read the services that it calls.
        let mut services = BTreeSet::from_iter(lister.search().await?.services);
        services.extend(self.followed.snapshots().into_iter().map(|(name, _)| name));
        let (prefixed, _unreadable) = lister.prefixed_services().await?;
        services.extend(prefixed.into_iter().map(|service| service.name));

        let mut by_address = HashMap::<_, Vec<_>>::new();
        for service in services {
            let table = lister.table(&service).await?;
            for (instance, lease) in table.stored_instances() {
                for endpoint in &instance.endpoints {
                    by_address
                        .entry(endpoint.address())
                        .or_default()
                        .push(Owner {
                            service: service.clone(),
                            lease,
                            revision: instance.revision,
                        });
                }
            }
        }

        let age_max = (started.elapsed() * PAUSE_FACTOR).clamp(AGE_MIN, AGE_MAX);
        Ok(OwnerList {
            by_address,
            valid_until: Instant::now() + age_max,
        })
    }
}
