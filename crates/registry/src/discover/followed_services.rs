//! The services that a process follows.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{sync::watch, time::sleep};

use super::{DiskCache, Snapshot, View};
use crate::{Error, Result, ServiceName};

/// The most services that one process can follow at the same time. Each needs a task, six watches
/// and the memory of its instances.
const SERVICES_MAX: usize = 4096;

/// The interval between checks whether a service is still in use. A service is released if nobody
/// has used it for a whole interval, so that callers of
/// [`Discovery::instances`](crate::Discovery::instances) need not wait for the store each time.
const CHECK_INTERVAL: Duration = Duration::from_secs(300);

/// The followed services by name.
pub(crate) struct FollowedServices {
    services: Mutex<BTreeMap<ServiceName, FollowedService>>,
    disk_cache: Option<Arc<DiskCache>>,
}

struct FollowedService {
    views: watch::Receiver<View>,
    /// Whether somebody has asked for the service since the last check.
    was_requested: bool,
}

impl FollowedServices {
    pub(crate) fn new(disk_cache: Option<Arc<DiskCache>>) -> Self {
        Self {
            services: Mutex::default(),
            disk_cache,
        }
    }

    /// The current view of a service. If the service is not followed yet, `follow` starts its task.
    pub(crate) fn view(
        &self,
        service: &ServiceName,
        follow: impl FnOnce() -> watch::Receiver<View>,
    ) -> Result<watch::Receiver<View>> {
        let mut services = self.services.lock();
        if let Some(followed) = services.get_mut(service) {
            followed.was_requested = true;
            return Ok(followed.views.clone());
        }
        if services.len() == SERVICES_MAX {
            return Err(Error::TooMany {
                what: "followed services",
                actual: SERVICES_MAX + 1,
                limit: SERVICES_MAX,
            });
        }

        let views = follow();
        let followed = FollowedService {
            views: views.clone(),
            was_requested: true,
        };
        services.insert(service.clone(), followed);
        Ok(views)
    }

    /// The services with their latest snapshots.
    pub(crate) fn snapshots(&self) -> Vec<(ServiceName, Arc<Snapshot>)> {
        let services = self.services.lock();
        let known = |(name, followed): (&ServiceName, &FollowedService)| {
            (name.clone(), followed.views.borrow().snapshot.clone())
        };
        services.iter().map(known).collect()
    }

    /// Waits until nobody uses a service any more, and removes it. The caller then ends its task.
    pub(crate) async fn release_when_unused(
        &self,
        service: &ServiceName,
        views: &watch::Sender<View>,
    ) {
        loop {
            sleep(CHECK_INTERVAL).await;
            if self.release_if_unused(service, views) {
                return;
            }
        }
    }

    /// Removes a service, unless it is in use. Also keeps a service whose instances may be outdated:
    /// they could not be read again if the store is unreachable.
    fn release_if_unused(&self, service: &ServiceName, views: &watch::Sender<View>) -> bool {
        let mut services = self.services.lock();
        // One of the receivers is in the map. New ones are created only while the map is locked.
        let is_needed = views.receiver_count() > 1 || views.borrow().snapshot.stale;
        let is_used = |followed: &mut FollowedService| {
            is_needed || std::mem::take(&mut followed.was_requested)
        };
        if services.get_mut(service).is_some_and(is_used) {
            return false;
        }
        services.remove(service);
        if let Some(disk_cache) = &self.disk_cache {
            disk_cache.release(service);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_is_released_when_nobody_has_used_it_for_a_whole_interval() {
        let service = ServiceName::new("user").unwrap();
        let services = FollowedServices::new(None);
        let view = |stale| View {
            snapshot: Arc::new(Snapshot {
                stale,
                ..Snapshot::unknown()
            }),
            first_read_done: true,
        };
        let (sender, receiver) = watch::channel(view(false));
        let user = services.view(&service, || receiver).unwrap();

        let release = || services.release_if_unused(&service, &sender);
        assert!(!release());
        drop(user);
        assert!(!release());
        sender.send_replace(view(true));
        assert!(!release());

        sender.send_replace(view(false));
        assert_eq!(services.snapshots().len(), 1);
        assert!(release());
        assert!(services.snapshots().is_empty());
    }
}
