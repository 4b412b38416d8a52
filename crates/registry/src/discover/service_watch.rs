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
    pb::{ResponseHeader, WatchCreateRequest},
    request,
    slow_store::AdaptiveTimeout,
};
use catena_util::task::{join_all, try_join_all};
use futures_util::{
    StreamExt,
    stream::{BoxStream, SelectAll},
};
use parking_lot::Mutex;
use rand::{RngExt, rngs::SmallRng};
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};
use tonic::Code;
use tracing::{debug, info, warn};

use super::{
    DiskCache, Snapshot,
    area_reader::{AreaReader, AreaState, Reading},
    kept::{AddressOwners, Grace},
    service_table::{History, ServiceTable},
};
use crate::{
    ServiceName,
    layout::{Area, Prefixes},
    store::{STORE_BACKOFF, StoreStatus, recovered},
};

/// The first timeout of a request. It is short because callers wait for the first attempt to read.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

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
    timeout: AdaptiveTimeout,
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
        owners: Arc<AddressOwners>,
    ) -> (Self, watch::Receiver<View>) {
        let recoveries = store_status.borrow().recoveries;
        let (views, view) = watch::channel(View {
            snapshot: Arc::new(Snapshot::unknown()),
            first_read_done: false,
        });
        let task = Self {
            grace: Mutex::new(Grace::new(owners, service.clone())),
            kv,
            namespace: namespace.to_owned(),
            prefixes_revision: 0,
            table: ServiceTable::new(namespace, service.clone(), &Prefixes::default(), retention),
            service,
            views: Arc::new(views),
            recoveries,
            store_status,
            disk_cache,
            cluster_id: 0,
            seen_revisions: BTreeMap::new(),
            denied: BTreeSet::new(),
            synced: false,
            timeout: AdaptiveTimeout::new(REQUEST_TIMEOUT),
            backoff: STORE_BACKOFF,
            rng: rand::make_rng::<SmallRng>(),
        };
        (task, view)
    }

    /// The sender of the views. Each user of the service has a receiver.
    pub(crate) fn views(&self) -> Arc<watch::Sender<View>> {
        self.views.clone()
    }

    /// Follows the service until the future is dropped.
    pub(crate) async fn run(mut self) {
        // The first read would only wait for its timeout.
        if self.disk_cache.is_some() && !self.store_status.borrow().up {
            self.publish_cached();
        }

        let mut history = History::Same;
        loop {
            self.read_until_done(history).await;
            history = self.watch_until_reread().await;
        }
    }

    /// Reads all areas, and retries until that succeeds.
    async fn read_until_done(&mut self, history: History) {
        loop {
            match self.read_current().await {
                Ok(reading) => {
                    let lost = self.cluster_id != 0 && self.was_replaced(&reading.header);
                    let history = if lost { History::Lost } else { history };
                    if history == History::Lost {
                        warn!(
                            service = %self.service,
                            "the store has lost data, keeping the last known instances"
                        );
                    }

                    if !reading.denied.is_subset(&self.denied) {
                        info!(
                            service = %self.service,
                            "no permission to read instances of go-zero and grpc naming, using \
                             the other layouts"
                        );
                    }

                    self.denied = reading.denied;
                    self.cluster_id = reading.header.cluster_id;
                    let revision = reading.header.revision;
                    let areas = reading.table.ranges().into_iter();
                    self.seen_revisions = areas.map(|(area, _)| (area, revision)).collect();
                    self.table.load(reading.table, history, Instant::now());
                    self.synced = true;
                    self.backoff.reset();
                    return self.publish();
                }
                // The revision was compacted between two of the reads. Read again at a newer one.
                Err(error) if error.is_compacted() => {}
                Err(error) => {
                    let service = &self.service;
                    debug!(%service, %error, "cannot read the service's keys, retrying");
                    self.pause().await;
                }
            }
        }
    }

    /// Reads the prefixes, and then all areas.
    async fn read_current(&mut self) -> Result<Reading, Error> {
        let prefixes = self.read_prefixes().await?;
        self.prefixes_revision = prefixes.revision;

        let service = self.service.clone();
        let empty = ServiceTable::new(&self.namespace, service, &prefixes, Duration::ZERO);
        self.reader().read(empty).await
    }

    async fn read_prefixes(&self) -> Result<Prefixes, Error> {
        let read = Prefixes::read(&*self.kv, &self.namespace);
        self.timeout.step(read).await
    }

    fn reader(&self) -> AreaReader<'_> {
        AreaReader {
            kv: &*self.kv,
            timeout: &self.timeout,
        }
    }

    /// Whether the store was replaced, or restored with a higher revision, since the previous read.
    fn was_replaced(&self, current: &ResponseHeader) -> bool {
        current.cluster_id != self.cluster_id
            || current.revision - self.seen_revision() >= REVISION_BUMP_MIN
    }

    /// The latest revision of which an event or a read was seen.
    fn seen_revision(&self) -> i64 {
        let revisions = self.seen_revisions.values().copied();
        revisions.max().unwrap_or_default()
    }

    /// Returns the pause before the next attempt.
    fn prepare_retry(&mut self) -> Duration {
        if !self.store_status.borrow().up {
            self.timeout.reset();
        }
        self.backoff.pause(&mut self.rng)
    }

    /// Waits before a retry. A recovery of the store ends the wait.
    async fn pause(&mut self) {
        if self.synced {
            self.table.expire(Instant::now());
            self.publish();
        } else {
            self.publish_cached();
        }
        let pause = self.prepare_retry();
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
                    Comparison::Unknown => Instant::now() + self.prepare_retry(),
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
        let reader = self.reader();
        let mut areas = Vec::new();
        let mut comparisons = Vec::new();
        for (area, mut range) in self.table.ranges() {
            range.revision = self.seen_revisions.get(&area).copied().unwrap_or_default();
            areas.push(area);
            comparisons.push(reader.compare(&self.table, area, range, self.cluster_id));
        }

        // The first error in the order of the areas decides, however the responses arrive.
        let states: Result<Vec<_>, _> = join_all(comparisons).await.into_iter().collect();
        let states = match states {
            Ok(states) => states,
            Err(error) if error.is_future_revision() => return Comparison::Reread(History::Lost),
            Err(error) if error.is_compacted() => return Comparison::Reread(History::Same),
            Err(error) => {
                let service = &self.service;
                debug!(%service, %error, "cannot compare the service's keys with the store");
                return Comparison::Unknown;
            }
        };
        self.timeout.finish();

        for (area, state) in areas.iter().zip(&states) {
            if self.denied.contains(area) != (*state == AreaState::Denied) {
                return Comparison::Reread(History::Same);
            }
        }
        if !states.contains(&AreaState::Different) {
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
        match self.read_prefixes().await {
            Ok(stored) if stored.revision == self.prefixes_revision => Comparison::Same,
            Ok(_changed) => Comparison::Reread(History::Same),
            Err(_) => Comparison::Unknown,
        }
    }

    /// Opens watches that continue after the last seen revisions.
    async fn open_watches(&self) -> Result<Watches, Error> {
        let mut opening = Vec::new();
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
            opening.push(async move {
                let items = watch_items(self.timeout.step(watch).await?);
                Ok::<_, Error>(items.map(move |item| (area, item)).boxed())
            });
        }
        Ok(Watches::from_iter(try_join_all(opening).await?))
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

    /// Publishes the cached state when the store has failed. It remains until the store has been read.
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
