//! Asks the members of the store every second, for the collector and the console of this process.

use std::time::Duration;

use catena_client::{Remote, cadence};
use catena_collector::health::StoreState;
use catena_telemetry::metrics::{Registry, prometheus::IntGauge};
use catena_util::task::spawn;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::store::Store;
use crate::status::{RemoteProbe, embedded};

/// The pause between two readings, and the time for the members to answer.
const INTERVAL: Duration = Duration::from_secs(1);
const TIME_LIMIT: Duration = Duration::from_secs(4);

#[rustfmt::skip]
const GAUGES: [(&str, &str); 4] = [
    ("catena_store_size_bytes", "Size of the store."),
    ("catena_store_quota_bytes", "Quota of the store."),
    ("catena_store_disk_used_bytes", "Used space on the fullest disk of the store."),
    ("catena_store_disk_size_bytes", "Size of the fullest disk of the store."),
];

/// Asks until the handle is dropped. `metrics` gets the gauges of the store.
pub(super) fn start(
    store: &Store,
    metrics: Option<&Registry>,
    states: watch::Sender<StoreState>,
) -> AbortOnDropHandle<()> {
    let gauges = GAUGES
        .iter()
        .filter_map(|(name, help)| metrics?.gauge(name, help).ok());
    let gauges = Vec::from_iter(gauges);
    AbortOnDropHandle::new(match store {
        Store::Remote(store, client) => {
            let mut probe = RemoteProbe::new(store.clone(), Remote::clone(client));
            spawn(async move {
                loop {
                    publish(probe.read(TIME_LIMIT).await, &gauges, &states);
                    cadence::pause(INTERVAL).await;
                }
            })
        }
        Store::Embedded { member, .. } => {
            let probe = embedded::probe(member, TIME_LIMIT);
            spawn(async move {
                loop {
                    let state = probe();
                    publish(state.await, &gauges, &states);
                    cadence::pause(INTERVAL).await;
                }
            })
        }
    })
}

/// The gauges keep their values if no member answers.
fn publish(state: StoreState, gauges: &[IntGauge], states: &watch::Sender<StoreState>) {
    for (usage, pair) in [state.fullest_quota(), state.fullest_disk()]
        .into_iter()
        .zip(gauges.chunks(2))
    {
        if let (Some((value, limit)), [for_value, for_limit]) = (usage, pair) {
            for_value.set(value as i64);
            for_limit.set(limit as i64);
        }
    }
    states.send_replace(state);
}
