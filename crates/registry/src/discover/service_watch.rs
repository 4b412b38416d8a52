//! The task that follows one service, on behalf of all users in the process.
//!
//! It reads all areas of keys at one revision and watches them from the next revision on. Events
//! are batched for some milliseconds before a new snapshot is published. For each area the task
//! knows the revision up to which it has seen all events; a broken watch resumes from there.
//!
//! # Detecting a restored store
//!
//! A restored store assigns revisions again that it had assigned before the restore, to other
//! writes. A watch cannot notice that. So the task compares its table with the store after an
//! interrupted watch, after an outage of the store, and once a minute: it reads the keys as of the
//! revisions it has seen. If they are equal, the history is the same. Otherwise the store has lost
//! data and everything is read again ([`History::Lost`]). Events are not applied during the
//! comparison, so it is exact.
//!
//! For example, instance `a` was written at revision 10 and the task has seen all events up to
//! revision 12. A backup of revision 5 is restored, and other writes take the store to revision 20.
//! Read as of revision 12, the restored store has no `a`: the comparison fails, the task reads
//! everything again and retains `a` for the time being.
//!
//! After a restore with `--bump-revision` and `--mark-compacted`, all revisions that the task has
//! seen are compacted, so there is nothing to compare. An ordinary compaction can have the same
//! effect. The two differ in the revision of the store, which is far higher after such a restore
//! ([`REVISION_BUMP_MIN`]).
//!
//! Known limitation: etcd before 3.5.8 may send a progress notification before the events that it
//! covers. A comparison can then fail although nothing was lost, and an instance that was just
//! deleted is retained, marked as stale, for
//! [`RegistryOptions::keep_last`](crate::RegistryOptions).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use catena_client::{
    Backoff, Error, Kv, WatchResponse,
    follow::{WatchItem, watch_items},
    pb::{KeyValueView, RangeRequest, WatchCreateRequest},
    request,
};
use catena_util::task::try_join_all;
use futures_util::{
    StreamExt,
    stream::{BoxStream, SelectAll},
};
use parking_lot::Mutex;
use rand::{Rng, SeedableRng, rngs::SmallRng};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until, timeout},
};
use tonic::Code;
use tracing::{debug, info, warn};

use super::{
    DiskCache, Snapshot,
    grace::Grace,
    read_area::read_area,
    service_table::{History, ServiceTable},
};
use crate::{
    ServiceName,
    layout::{Area, Prefixes},
    store::{STORE_BACKOFF, StoreStatus, recovered},
};

/// Timeout for reading all areas, and for opening a watch.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Timeout of the first attempt to read all areas at start. It is shorter because callers wait for
/// this attempt.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(2);

/// An attempt to read all areas that times out doubles the timeout of the next one, up to this
/// value: enough for a large service over a slow link.
const READ_TIMEOUT_MAX: Duration = Duration::from_secs(30);

/// A batch of events ends when no further event has arrived for this time.
const BATCH_QUIET: Duration = Duration::from_millis(10);

/// A batch also ends when this time has passed since its first event.
const BATCH_MAX: Duration = Duration::from_millis(50);

/// The interval between comparisons with the store, varied by a quarter.
const COMPARE_INTERVAL: Duration = Duration::from_secs(60);

/// A store whose revision has risen by at least this number since the last event was restored with
/// `--bump-revision`: etcd's documentation raises the revision by a billion. Ordinary writes
/// reach this number only if this process was disconnected for days. It then retains missing
/// instances too, which does no harm.
const REVISION_BUMP_MIN: i64 = 100_000_000;

/// What users of a service see.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) snapshot: Arc<Snapshot>,
    /// Whether the first attempt to read the store has finished, successfully or not.
    pub(crate) first_read_done: bool,
}

/// The state of the task.
pub(crate) struct ServiceWatch {
    kv: Arc<dyn Kv>,
    service: ServiceName,
    namespace: String,
    table: ServiceTable,
    /// The revision of the [`Prefixes`] that the table has.
    prefixes_revision: i64,
    /// Only this task uses it. The mutex makes the task `Sync`, which the checks are not.
    grace: Mutex<Grace>,
    views: Arc<watch::Sender<View>>,
    store_status: watch::Receiver<StoreStatus>,
    /// The number of store recoveries that the task has handled.
    recoveries: u64,
    disk_cache: Option<Arc<DiskCache>>,
    cluster_id: u64,
    /// For each area, the revision up to which all events have been seen.
    seen_revisions: BTreeMap<Area, i64>,
    /// The areas that the user may not read. They are not watched.
    denied: BTreeSet<Area>,
    synced: bool,
    backoff: Backoff,
    rng: SmallRng,
}

/// The watches on all areas, merged.
type Watches = SelectAll<BoxStream<'static, (Area, WatchItem)>>;

/// Result of comparing the table with the store.
enum Comparison {
    /// The store's history is unchanged.
    Same,
    /// The store must be read again.
    Reread(History),
    /// The store did not respond.
    Unknown,
}

impl ServiceWatch {
    pub(crate) fn new(
        kv: Arc<dyn Kv>,
        namespace: &str,
        service: ServiceName,
        retention: Duration,
        store_status: watch::Receiver<StoreStatus>,
        disk_cache: Option<Arc<DiskCache>>,
    ) -> (Self, watch::Receiver<View>) {
        let recoveries = store_status.borrow().recoveries;
        let (views, view) = watch::channel(View {
            snapshot: Arc::new(Snapshot::unknown()),
            first_read_done: false,
        });
        let task = Self {
            grace: Mutex::new(Grace::new(kv.clone())),
            kv,
            namespace: namespace.to_owned(),
            prefixes_revision: 0,
            table: ServiceTable::new(namespace, service.clone(), retention),
            service,
            views: Arc::new(views),
            recoveries,
            store_status,
            disk_cache,
            cluster_id: 0,
            seen_revisions: BTreeMap::new(),
            denied: BTreeSet::new(),
            synced: false,
            backoff: STORE_BACKOFF,
            rng: SmallRng::from_os_rng(),
        };
        (task, view)
    }

    /// The sender of the views. Each user of the service has a receiver.
    pub(crate) fn views(&self) -> Arc<watch::Sender<View>> {
        self.views.clone()
    }

    /// Follows the service until the future is dropped.
    pub(crate) async fn run(mut self) {
        let mut history = History::Same;
        loop {
            self.read_until_done(history).await;
            history = self.watch_until_reread().await;
        }
    }

    /// Reads all areas, and retries until that succeeds.
    async fn read_until_done(&mut self, history: History) {
        let mut within = if self.synced {
            REQUEST_TIMEOUT
        } else {
            FIRST_READ_TIMEOUT
        };

        loop {
            match self.read_current(within).await {
                Ok(snapshot) => {
                    let lost = self.cluster_id != 0 && self.was_replaced(&snapshot);
                    let history = if lost { History::Lost } else { history };
                    if history == History::Lost {
                        warn!(
                            service = %self.service,
                            "the store has lost data, keeping the last known instances"
                        );
                    }

                    if !snapshot.denied.is_subset(&self.denied) {
                        info!(
                            service = %self.service,
                            "no permission to read instances of go-zero and grpc naming, using \
                             the other layouts"
                        );
                    }

                    self.denied = snapshot.denied;
                    self.cluster_id = snapshot.cluster_id;
                    let areas = snapshot.areas.iter();
                    self.seen_revisions =
                        areas.map(|(area, _)| (*area, snapshot.revision)).collect();
                    self.table.load(snapshot.areas, history, Instant::now());
                    self.synced = true;
                    self.backoff.reset();
                    return self.publish();
                }
                // The revision was compacted between two of the reads. Read again at a newer one.
                Err(error) if error.is_compacted() => {}
                Err(error) => {
                    let service = &self.service;
                    debug!(%service, %error, "cannot read the service's keys, retrying");
                    if error == Error::Deadline {
                        within = (2 * within).min(READ_TIMEOUT_MAX);
                    }
                    self.pause().await;
                }
            }
        }
    }

    /// Reads the prefixes, and then all areas.
    async fn read_current(&mut self, within: Duration) -> Result<AreaSnapshot, Error> {
        let prefixes = timeout(within, Prefixes::read(&*self.kv, &self.namespace)).await;
        let prefixes = prefixes.unwrap_or(Err(Error::Deadline))?;
        self.table.set_prefixes(&prefixes);
        self.prefixes_revision = prefixes.revision;

        self.read_areas(self.table.ranges(), within).await
    }

    /// Whether the store was replaced, or restored with a higher revision, since the previous read.
    fn was_replaced(&self, current: &AreaSnapshot) -> bool {
        current.cluster_id != self.cluster_id
            || current.revision - self.seen_revision() >= REVISION_BUMP_MIN
    }

    /// The latest revision of which an event or a read was seen.
    fn seen_revision(&self) -> i64 {
        let revisions = self.seen_revisions.values().copied();
        revisions.max().unwrap_or_default()
    }

    /// Waits before a retry. A recovery of the store ends the wait.
    async fn pause(&mut self) {
        if self.synced {
            self.table.expire(Instant::now());
            self.publish();
        } else {
            self.publish_cached();
        }
        let pause = self.backoff.pause(&mut self.rng);
        tokio::select! {
            () = sleep(pause) => {}
            () = recovered(&mut self.store_status, &mut self.recoveries) => {}
        }
    }

    /// Applies events until the store must be read again.
    async fn watch_until_reread(&mut self) -> History {
        loop {
            let mut watches = match self.open_watches().await {
                Ok(watches) => watches,
                Err(error) if error.is_compacted() => return History::Same,
                Err(error) => {
                    let service = &self.service;
                    debug!(%service, %error, "cannot watch the service's keys, retrying");
                    self.pause().await;
                    // The user has lost a permission. A read shows whether the rest suffices.
                    if error.code() == Code::PermissionDenied {
                        return History::Same;
                    }
                    continue;
                }
            };

            match self.process_events(&mut watches).await {
                WatchEnd::Reread(history) => return history,
                WatchEnd::Reopen(error) => {
                    debug!(service = %self.service, %error, "watch ended, reconnecting");
                    self.pause().await;
                }
            }
        }
    }

    /// Applies events until a watch ends or the store must be read again.
    async fn process_events(&mut self, watches: &mut Watches) -> WatchEnd {
        let mut batch: Option<EventBatch> = None;
        // Compare at once: if the store was restored between the read and the start of the watches,
        // no watch can tell.
        let mut compare_at = Instant::now();
        loop {
            let publish_at = batch.map_or_else(far_future, |batch| batch.due_at());
            let expiry = self.table.next_expiry().unwrap_or_else(far_future);
            tokio::select! {
                            next = watches.next() => match next {
                                Some((area, WatchItem::Response(response))) => {
                                    self.backoff.reset();
                                    if self.apply(area, &response) {
                                        let now = Instant::now();
                                        batch = Some(batch.unwrap_or(EventBatch::new(now)).extend(now));
                                    }
                                }
                                Some((_, WatchItem::Resumed)) => compare_at = Instant::now(),
                                Some((_, WatchItem::Ended(error))) => return match error {
                                    error if error.is_compacted() => WatchEnd::Reread(History::Same),
                                    Error::OtherCluster { .. } => WatchEnd::Reread(History::Lost),
                                    error => WatchEnd::Reopen(error),
                                },
                                None => return WatchEnd::Reopen(Error::Closed),
                            },
                            finding = self.grace.get_mut().next() => {
                                if self.grace.get_mut().apply(&mut self.table, finding) {
                                    batch.get_or_insert(EventBatch::new(Instant::now()));
                                }
                            }
            () = sleep_until(publish_at) => {
                                batch = None;
                                self.publish();
                            }
                            changed = self.store_status.changed() => {
                                if changed.is_err() {
                                    // The registry is closing and will cancel this task.
                                    return std::future::pending().await;
                                }
                                let store_status = *self.store_status.borrow_and_update();
                                self.publish();
                                if store_status.recoveries != self.recoveries || self.has_other_prefixes() {
                                    self.recoveries = store_status.recoveries;
                                    compare_at = Instant::now();
                                }
                            }
                            () = sleep_until(compare_at) => compare_at = match self.compare().await {
                                Comparison::Same => {
                                    // The store may have recovered while the watches were opened.
                                    self.publish();
                                    self.next_comparison()
                                }
                                Comparison::Reread(history) => return WatchEnd::Reread(history),
                                Comparison::Unknown => Instant::now() + self.backoff.pause(&mut self.rng),
                            },
                            () = sleep_until(expiry) => {
                                if self.table.expire(Instant::now()) {
                                    self.publish();
                                }
                            }
                        }
        }
    }

    /// Applies a response of a watch. Returns whether it contained events.
    fn apply(&mut self, area: Area, response: &WatchResponse) -> bool {
        for event in &response.events {
            self.table.apply(area, event);
        }
        let last = response.events.last().and_then(|event| event.kv());
        let seen = last.map_or(response.header.revision, |kv| kv.view().mod_revision);
        let seen_revision = self.seen_revisions.entry(area).or_default();
        *seen_revision = seen.max(*seen_revision);
        !response.events.is_empty()
    }

    /// Checks whether the store's history is still the one that this task has followed.
    async fn compare(&self) -> Comparison {
        let mut ranges = self.table.ranges();
        for (area, range) in &mut ranges {
            range.keys_only = true;
            range.revision = self.seen_revisions.get(area).copied().unwrap_or_default();
        }

        let past = match self.read_areas(ranges, REQUEST_TIMEOUT).await {
            Ok(past) => past,
            Err(error) if error.is_future_revision() => return Comparison::Reread(History::Lost),
            Err(error) if error.is_compacted() => return Comparison::Reread(History::Same),
            Err(error) => {
                let service = &self.service;
                debug!(%service, %error, "cannot compare the service's keys with the store");
                return Comparison::Unknown;
            }
        };

        if past.denied != self.denied {
            return Comparison::Reread(History::Same);
        }

        let matches = |(area, kvs): &(Area, Vec<KeyValueView>)| self.table.matches(*area, kvs);
        if past.cluster_id == self.cluster_id && past.areas.iter().all(matches) {
            return self.compare_prefixes().await;
        }

        info!(service = %self.service, "the store's history has changed");
        Comparison::Reread(History::Lost)
    }

    /// Whether the monitor of the store has seen other prefixes than this task. Either can be behind.
    fn has_other_prefixes(&self) -> bool {
        self.store_status.borrow().prefixes_revision != self.prefixes_revision
    }

    async fn compare_prefixes(&self) -> Comparison {
        if !self.has_other_prefixes() {
            return Comparison::Same;
        }
        match timeout(REQUEST_TIMEOUT, Prefixes::read(&*self.kv, &self.namespace)).await {
            Ok(Ok(stored)) if stored.revision == self.prefixes_revision => Comparison::Same,
            Ok(Ok(_changed)) => Comparison::Reread(History::Same),
            Ok(Err(_)) | Err(_) => Comparison::Unknown,
        }
    }

    /// Opens watches that continue after the last seen revisions.
    async fn open_watches(&self) -> Result<Watches, Error> {
        let mut watches = Watches::new();
        for (area, range) in self.table.ranges() {
            if self.denied.contains(&area) {
                continue;
            }

            let seen_revision = self.seen_revisions.get(&area).copied().unwrap_or_default();
            let watch = self.kv.watch(WatchCreateRequest {
                start_revision: seen_revision + 1,
                progress_notify: true,
                range_end: range.range_end,
                ..request::watch(range.key)
            });
            let watcher = timeout(REQUEST_TIMEOUT, watch)
                .await
                .unwrap_or(Err(Error::Deadline))?;
            let items = watch_items(watcher);
            watches.push(items.map(move |item| (area, item)).boxed());
        }
        Ok(watches)
    }

    /// Reads one range in each area. Ranges without a revision are all read at the revision of the
    /// first response.
    ///
    /// This is not one transaction, because etcd before 3.5.5 crashes when a client cancels a
    /// read-only transaction.
    async fn read_areas(
        &self,
        mut ranges: Vec<(Area, RangeRequest)>,
        within: Duration,
    ) -> Result<AreaSnapshot, Error> {
        let areas = Vec::from_iter(ranges.iter().map(|(area, _)| *area));
        let (_, first) = ranges.remove(0);
        let read = async {
            let first = self.kv.range(first).await?;
            let revision = first.header.unwrap_or_default().revision;
            let others = ranges.into_iter().map(|(area, mut range)| {
                if range.revision == 0 {
                    range.revision = revision;
                }
                read_area(&*self.kv, area, range)
            });
            Ok((first, try_join_all(others).await?))
        };

        let read = timeout(within, read).await;
        let (first, others) = read.unwrap_or(Err(Error::Deadline))?;
        let header = first.header.unwrap_or_default();

        let mut snapshot = AreaSnapshot {
            revision: header.revision,
            cluster_id: header.cluster_id,
            denied: BTreeSet::new(),
            areas: Vec::new(),
        };
        for (area, response) in areas
            .into_iter()
            .zip([Some(first)].into_iter().chain(others))
        {
            if response.is_none() {
                snapshot.denied.insert(area);
            }
            let kvs = response.unwrap_or_default().kvs;
            snapshot
                .areas
                .push((area, kvs.iter().map(|kv| kv.view()).collect()));
        }
        Ok(snapshot)
    }

    /// Publishes the table's current state.
    fn publish(&mut self) {
        let is_readable = self.store_status.borrow().readable;
        self.grace.get_mut().update(&mut self.table, is_readable);

        let snapshot = Snapshot {
            revision: self.seen_revision(),
            instances: self.table.instances(),
            settings: self.table.settings(),
            synced: true,
            stale: !is_readable || self.table.has_retained(),
            skipped: self.table.skipped(),
        };
        self.set_view(snapshot);
    }

    /// Publishes the cached state after the first failed attempt to read the store. It remains
    /// until the store has been read.
    fn publish_cached(&mut self) {
        if self.views.borrow().first_read_done {
            return;
        }
        let cached = self.disk_cache.as_ref();
        if let Some((instances, settings)) = cached.and_then(|cache| cache.load(&self.service)) {
            self.table.preload(instances, settings);
        }
        let (instances, settings) = self.table.published();
        self.set_view(Snapshot {
            instances,
            settings,
            ..Snapshot::unknown()
        });
    }

    fn set_view(&self, snapshot: Snapshot) {
        let is_changed = {
            let view = self.views.borrow();
            let previous = &view.snapshot;
            let same = Arc::ptr_eq(&previous.instances, &snapshot.instances)
                && previous.settings == snapshot.settings
                && (previous.synced, previous.stale, previous.skipped)
                    == (snapshot.synced, snapshot.stale, snapshot.skipped);
            !same || !view.first_read_done
        };

        // Save before publishing: a user that has seen the snapshot may close the registry and rely
        // on the file.
        if let Some(disk_cache) = &self.disk_cache
            && is_changed
            && snapshot.synced
        {
            disk_cache.save(&self.service, &snapshot);
        }

        self.views.send_if_modified(|view| {
            *view = View {
                snapshot: Arc::new(snapshot),
                first_read_done: true,
            };
            is_changed
        });
    }

    fn next_comparison(&mut self) -> Instant {
        Instant::now() + COMPARE_INTERVAL.mul_f64(self.rng.random_range(0.75..1.25))
    }
}

/// The result of reading all areas.
struct AreaSnapshot {
    revision: i64,
    cluster_id: u64,
    denied: BTreeSet<Area>,
    areas: Vec<(Area, Vec<KeyValueView>)>,
}

/// Why the processing of events ended.
enum WatchEnd {
    /// The store must be read again.
    Reread(History),
    /// The watches must be opened again.
    Reopen(Error),
}

/// The times of the first and the last event of a batch.
#[derive(Clone, Copy, Debug)]
struct EventBatch {
    first: Instant,
    last: Instant,
}

impl EventBatch {
    fn new(now: Instant) -> Self {
        Self {
            first: now,
            last: now,
        }
    }

    fn extend(self, now: Instant) -> Self {
        Self { last: now, ..self }
    }

    /// When the batch is published.
    fn due_at(self) -> Instant {
        (self.last + BATCH_QUIET).min(self.first + BATCH_MAX)
    }
}

/// A time that is never reached in practice.
fn far_future() -> Instant {
    Instant::now() + Duration::from_secs(86_400)
}
