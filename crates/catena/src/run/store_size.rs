//! Gauges with the size, the quota and the disk of the store, from which the collector forecasts.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use catena_telemetry::metrics::Registry;
use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::store::Store;
use crate::{
    doctor::{disk_space, size_and_quota},
    remote_store::{RemoteStore, TlsFiles},
};

/// The time between two measurements, and the time for a member to answer.
const INTERVAL: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Measures until the handle is dropped.
pub(super) fn start(store: &Store, metrics: Arc<Registry>) -> AbortOnDropHandle<()> {
    let store = match store {
        Store::Remote(store) => Ok(store.clone()),
        Store::Embedded { .. } => RemoteStore::new(&store.address(), TlsFiles::default()),
    };
    AbortOnDropHandle::new(tokio::spawn(async move {
        if let Err(error) = measure(store, &metrics).await {
            tracing::warn!("the store's quota raises no alerts: {error:#}");
        }
    }))
}

/// The gauges show the member that is closest to each limit, and keep their values if none answers.
async fn measure(store: Result<RemoteStore>, metrics: &Registry) -> Result<()> {
    let (store, mut members) = (store?, Vec::new());
    for endpoint in &store.endpoints {
        let member = RemoteStore {
            endpoints: vec![endpoint.clone()],
            ..store.clone()
        };
        members.push((member.connect()?, member));
    }
    let size = metrics.gauge("catena_store_size_bytes", "Size of the store.")?;
    let quota = metrics.gauge("catena_store_quota_bytes", "Quota of the store.")?;
    let used = metrics.gauge(
        "catena_store_disk_used_bytes",
        "Used space on the fullest disk of the store.",
    )?;
    let disk = metrics.gauge(
        "catena_store_disk_size_bytes",
        "Size of the fullest disk of the store.",
    )?;
    loop {
        let sizes = members
            .iter()
            .map(|(client, member)| size_and_quota(member, client).boxed());
        let disks = members.iter().map(|(_, member)| disk_space(member).boxed());
        let (sizes, disks) = tokio::join!(fullest(sizes.collect()), fullest(disks.collect()));
        for (found, gauges) in [(sizes, (&size, &quota)), (disks, (&used, &disk))] {
            if let Some((value, limit)) = found {
                gauges.0.set(value);
                gauges.1.set(limit);
            }
        }
        sleep(INTERVAL).await;
    }
}

/// The value and the limit of the member that has the least room.
async fn fullest(reads: Vec<BoxFuture<'_, Option<(i64, i64)>>>) -> Option<(i64, i64)> {
    let reads = Vec::from_iter(
        reads
            .into_iter()
            .map(|read| timeout(RESPONSE_TIMEOUT, read)),
    );
    let answers = join_all(reads).await.into_iter().flatten().flatten();
    answers.min_by_key(|(value, limit)| limit.saturating_sub(*value))
}
