//! Gauges with the size and the quota of the store, from which the collector forecasts.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use catena_telemetry::metrics::Registry;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::store::Store;
use crate::{
    doctor::size_and_quota,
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

/// The gauges show the member that is closest to its quota, and keep their values if none answers.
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
    loop {
        let mut answers = Vec::new();
        for (client, member) in &members {
            answers.push(timeout(RESPONSE_TIMEOUT, size_and_quota(member, client)));
        }
        let answers = join_all(answers).await.into_iter().flatten().flatten();
        if let Some(fullest) = answers.min_by_key(|(size, quota)| quota.saturating_sub(*size)) {
            size.set(fullest.0);
            quota.set(fullest.1);
        }
        sleep(INTERVAL).await;
    }
}
