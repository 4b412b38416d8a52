//! Watchers: a witness of all keys for each member, and others that reconnect at random.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use catena_api::EventType;
use catena_client::{Error, WatchResponse, Watcher};
use checker::history::{Change, ChangeKind, Filter, Pair, Scope, Watch, WatchArgs, WatchEvent};
use parking_lot::Mutex;

use super::with_timeout;
use crate::{
    cluster::{Cluster, Process, name, now_ns},
    sim::{self, Event, SimRng, count_event},
};

/// Pause before a watcher looks for its member again.
const RETRY: Duration = Duration::from_millis(50);

/// Time limit for the confirmation of a watch.
const CREATE_TIMEOUT: Duration = Duration::from_secs(5);

/// The last revision that the witness of each member has received. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct WitnessProgress(Arc<Mutex<BTreeMap<u64, i64>>>);

impl WitnessProgress {
    /// The last revision of one member's witness.
    pub(crate) fn revision(&self, id: u64) -> i64 {
        self.0.lock().get(&id).copied().unwrap_or(0)
    }

    /// The last revision that any witness has received.
    pub(super) fn highest(&self) -> i64 {
        self.0.lock().values().copied().max().unwrap_or(0)
    }
}

/// A watch whose events are recorded.
struct RecordedWatch {
    cluster: Cluster,
    /// The number of the stream. Every watch has its own.
    client: u64,
    watch: u64,
    endpoint: String,
}

impl RecordedWatch {
    fn new(cluster: &Cluster, id: u64) -> Self {
        Self {
            client: cluster.recorder().new_client(),
            watch: cluster.recorder().new_watch(),
            endpoint: name(id),
            cluster: cluster.clone(),
        }
    }

    fn record(&self, event: WatchEvent) {
        sim::trace(|| format!("watch {} at {}: {event:?}", self.watch, self.endpoint));
        self.cluster.recorder().watch(Watch {
            client: self.client,
            watch: self.watch,
            endpoint: self.endpoint.clone(),
            ns: now_ns(),
            event,
        });
    }

    /// Creates the watch; `None` if that failed.
    async fn create(&self, process: &Arc<Process>, args: WatchArgs) -> Option<Watcher> {
        self.record(WatchEvent::Create { args: args.clone() });
        let kv = process.core.kv();
        let call = process.call(async move { kv.watch((&args).into()).await });
        match with_timeout(CREATE_TIMEOUT, call).await.flatten() {
            Some(Ok(watcher)) => {
                self.record(WatchEvent::Created {
                    revision: watcher.created().revision,
                    member: process.id,
                });
                Some(watcher)
            }
            Some(Err(error)) => {
                self.end(&error);
                None
            }
            None => {
                self.close("no answer");
                None
            }
        }
    }

    fn end(&self, error: &Error) {
        match error {
            Error::Compacted { revision } => self.record(WatchEvent::Canceled {
                compact_revision: *revision,
                reason: error.to_string(),
            }),
            other => self.close(&other.to_string()),
        }
    }

    fn close(&self, why: &str) {
        let error = why.to_owned();
        self.record(WatchEvent::Closed { error });
    }

    fn receive(&self, response: &WatchResponse) {
        let revision = response.header.revision;
        self.record(match response.is_progress() {
            true => WatchEvent::Progress {
                revision,
                scope: Scope::Watch,
            },
            false => WatchEvent::Batch {
                revision,
                fragment: false,
                events: response.events.iter().map(change).collect(),
            },
        });
    }
}

fn change(event: &catena_api::Event) -> Change {
    let kv = event.kv().map(|kv| Pair::from(&kv));
    Change {
        kind: match event.kind() {
            EventType::Put => ChangeKind::Put,
            EventType::Delete => ChangeKind::Delete,
        },
        kv: kv.unwrap_or_default(),
        prev: event.prev_kv().map(|kv| Pair::from(&kv)),
    }
}

fn last_revision(response: &WatchResponse) -> Option<i64> {
    let kv = response.events.last()?.kv()?;
    Some(kv.view().mod_revision)
}

/// Watches all keys of one member from the first revision on, across its restarts, until the member
/// is removed.
pub(crate) async fn run_witness(cluster: Cluster, id: u64, seen: WitnessProgress) {
    let mut next = 1;
    while cluster.ids().contains(&id) {
        let Some(process) = cluster.process(id) else {
            sim::sleep(RETRY).await;
            continue;
        };

        let watch = RecordedWatch::new(&cluster, id);
        let args = WatchArgs {
            key: vec![0].into(),
            range_end: vec![0].into(),
            start_revision: next,
            prev_kv: true,
            ..WatchArgs::default()
        };
        let Some(mut watcher) = watch.create(&process, args).await else {
            sim::sleep(RETRY).await;
            continue;
        };

        if next > 1 {
            count_event(Event::WatchResumed);
        }

        loop {
            match watcher.next().await {
                Ok(response) => {
                    watch.receive(&response);
                    if let Some(last) = last_revision(&response) {
                        next = last + 1;
                        seen.0.lock().insert(id, last);
                    }
                }
                Err(error) => {
                    watch.end(&error);
                    if let Error::Compacted { revision } = error {
                        count_event(Event::WatchCompacted);
                        // The compacted revision itself is still complete.
                        next = next.max(revision);
                    }
                    break;
                }
            }
        }
        sim::sleep(RETRY).await;
    }
}

/// Opens random watches at random members, one after another, until `done` returns true.
pub(crate) async fn run_watcher(
    cluster: Cluster,
    rng: SimRng,
    done: impl Fn() -> bool + Send + 'static,
) {
    while !done() {
        sim::sleep(RETRY).await;
        let running = cluster.running();
        if running.is_empty() {
            continue;
        }

        let process = rng.pick(&running).clone();
        let watch = RecordedWatch::new(&cluster, process.id);
        let args = any_watch(&cluster, &process, &rng);
        let Some(mut watcher) = watch.create(&process, args).await else {
            continue;
        };

        let end = sim::now() + Duration::from_millis(500 + rng.below(6000));
        loop {
            let left = end.saturating_sub(sim::now());
            match with_timeout(left, watcher.next()).await {
                Some(Ok(response)) => watch.receive(&response),
                Some(Err(error)) => {
                    watch.end(&error);
                    break;
                }
                None => {
                    watch.close("");
                    break;
                }
            }

            if rng.once_in(10) {
                watcher.request_progress();
            }
        }
    }
}

fn any_watch(cluster: &Cluster, process: &Process, rng: &SimRng) -> WatchArgs {
    let keys = cluster.settings().workload.keys;
    let key = || format!("k{}", rng.below(keys));
    let (key, range_end) = match rng.below(3) {
        0 => (key(), String::new()),
        1 => ("k".to_owned(), "l".to_owned()),
        _ => ("\0".to_owned(), "\0".to_owned()),
    };

    // A revision near that of the member, before or after it.
    let near = process.state().1 - 20 + rng.below(25) as i64;
    WatchArgs {
        key: key.into(),
        range_end: range_end.into(),
        start_revision: *rng.pick(&[0, near.max(1), near.max(1)]),
        filters: match rng.below(4) {
            0 => vec![Filter::NoPut],
            1 => vec![Filter::NoDelete],
            _ => Vec::new(),
        },
        prev_kv: rng.once_in(2),
        progress_notify: rng.once_in(2),
        fragment: false,
    }
}
