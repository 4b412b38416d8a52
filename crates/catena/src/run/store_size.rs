//! Gauges with the size, the quota and the disk of the store, from which the collector forecasts.

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::Result;
use catena_server::Member;
use catena_telemetry::metrics::Registry;
use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all, ready},
};
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::store::Store;
use crate::{
    doctor::{disk_space, size_and_quota},
    remote_store::RemoteStore,
};

/// The time between two measurements, and the time for a member to answer.
const INTERVAL: Duration = Duration::from_secs(1);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The used bytes and their limit, if they are known.
type Usage = Option<(i64, i64)>;

/// Reads the usage of a member's quota and disk.
type Probe = Box<dyn Fn() -> (BoxFuture<'static, Usage>, BoxFuture<'static, Usage>) + Send + Sync>;

/// Measures until the handle is dropped.
pub(super) fn start(store: &Store, metrics: Arc<Registry>) -> AbortOnDropHandle<()> {
    let probes = match store {
        Store::Remote(store) => store
            .endpoints
            .iter()
            .map(|endpoint| remote_probe(store, endpoint))
            .collect(),
        Store::Embedded { member, config, .. } => {
            Ok(vec![embedded_probe(member, config.data_dir.clone())])
        }
    };
    AbortOnDropHandle::new(tokio::spawn(async move {
        if let Err(error) = measure(probes, &metrics).await {
            tracing::warn!("the store's quota raises no alerts: {error:#}");
        }
    }))
}

fn remote_probe(store: &RemoteStore, endpoint: &str) -> Result<Probe> {
    let member = RemoteStore {
        endpoints: vec![endpoint.to_owned()],
        ..store.clone()
    };
    let client = member.connect()?;
    Ok(Box::new(move || {
        let (client, for_quota, for_disk) = (client.clone(), member.clone(), member.clone());
        (
            async move { size_and_quota(&for_quota, &client).await }.boxed(),
            async move { disk_space(&for_disk).await }.boxed(),
        )
    }))
}

/// Needs no connection: the process may have no certificate that its own client port accepts.
fn embedded_probe(member: &Member, data_dir: PathBuf) -> Probe {
    let read_status = member.status_reader();
    Box::new(move || {
        let size = read_status().map(|(status, _)| (status.db_size, status.db_size_quota));
        // A negative quota is no limit.
        let size = size.filter(|(_, quota)| *quota > 0);
        (ready(size).boxed(), local_disk(data_dir.clone()).boxed())
    })
}

async fn local_disk(dir: PathBuf) -> Usage {
    let disk = spawn_blocking(|| rustix::fs::statvfs(dir))
        .await
        .ok()?
        .ok()?;
    let bytes = |blocks: u64| i64::try_from(blocks.saturating_mul(disk.f_frsize)).ok();
    bytes(disk.f_blocks.saturating_sub(disk.f_bavail)).zip(bytes(disk.f_blocks))
}

/// The gauges show the member that is closest to each limit, and keep their values if none answers.
async fn measure(probes: Result<Vec<Probe>>, metrics: &Registry) -> Result<()> {
    let probes = probes?;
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
        let (sizes, disks) = probes.iter().map(|probe| probe()).unzip();
        let (sizes, disks) = tokio::join!(fullest(sizes), fullest(disks));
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
async fn fullest(reads: Vec<BoxFuture<'_, Usage>>) -> Usage {
    let reads = Vec::from_iter(
        reads
            .into_iter()
            .map(|read| timeout(RESPONSE_TIMEOUT, read)),
    );
    let answers = join_all(reads).await.into_iter().flatten().flatten();
    answers.min_by_key(|(value, limit)| limit.saturating_sub(*value))
}
