//! [`Alerts`]: runs the detector, and shares its incidents with the other collectors.
//!
//! Every collector runs the health checks, so none loses time when it takes over.
//!
//! | the collector | keeps incidents and notifies |
//! |---|---|
//! | holds the [`LeaderLock`] | yes |
//! | sees another holder | no |
//! | cannot use the store | yes, because it may be the last one alive |
//!
//! Any collector takes a free lock, so health checks alert even if no report arrives. The collector
//! that gets the reports takes the lock from a holder that gets none.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use catena_app::{
    App,
    module::election::{Bid, LeaderLock, Lease},
};
use catena_client::cadence;
use catena_config::{AppName, ConfigCenter, SHARED};
use catena_data::{Database, now_ms};
use catena_middleware::{Error, Result, reasons};
use catena_util::task::{join_all, spawn_blocking};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{
    AlertKind, Incident, ObjectiveStatus, Objectives, Receiver,
    detect::detector::Detector,
    diagnose::causes::Publication,
    file::File,
    record::Record,
    replica::{Replica, STORE_TIMEOUT},
    silences::Silences,
};
use crate::{
    KEY_ROOT,
    health::{Check, DeclaredChecks, StoreHealth, receivers, roster::Roster},
    history::{History, Source},
};

/// The shortest and the longest pause between two evaluations.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The time after which another collector replaces one that has died or hangs. It is longer than an
/// evaluation in which the store does not answer.
const LEASE_TTL_SECS: i64 = 10;

const WITH_REPORTS: Bid = Bid {
    value: "with reports",
    preempts: true,
};
const WITHOUT_REPORTS: Bid = Bid {
    value: "without reports",
    preempts: false,
};

/// A collector acts alone after it has not been able to use the store for longer than an election takes.
const ALONE_AFTER: Duration = Duration::from_secs(5);

/// After a change of the collector in use, two collectors get reports for at most this long.
const HANDOVER_MAX: Duration = Duration::from_secs(60);

/// The most services whose documents are read for a ranking, and the time for that or for a shutdown.
const APPLICATIONS_MAX: usize = 100;
const SHORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The alerts of a collector.
pub(crate) struct Alerts {
    pub(super) record: Replica<Record>,
    pub(super) receivers: Vec<Receiver>,
    silences: Replica<Silences>,
    lock: LeaderLock,
    lease: Lease,
    roster: Roster,
    declared: DeclaredChecks,
    history: History,
    is_active: AtomicBool,
    objectives: Mutex<Arc<Objectives>>,
    pub(super) statuses: Mutex<Vec<ObjectiveStatus>>,
}

/// A condition that is logged once if it lasts.
#[derive(Default)]
struct Lasting {
    since: Option<Instant>,
    is_logged: bool,
}

impl Lasting {
    /// Returns whether the condition has held for `limit`, and calls `log` when that begins.
    fn update(&mut self, holds: bool, limit: Duration, log: impl FnOnce()) -> bool {
        self.since = holds.then(|| self.since.unwrap_or_else(Instant::now));
        let lasts = self.since.is_some_and(|since| since.elapsed() >= limit);
        if !std::mem::replace(&mut self.is_logged, lasts) && lasts {
            log();
        }
        lasts
    }
}

/// What [`Alerts::evaluate`] remembers about its role.
#[derive(Default)]
struct Conditions {
    without_store: Lasting,
    unshared: Lasting,
    unused_reports: Lasting,
}

impl Alerts {
    /// `database` is `None` if the collector's file cannot be opened.
    pub(crate) async fn open(
        app: &App,
        history: History,
        database: Option<Database>,
        receivers: Vec<Receiver>,
        declared: DeclaredChecks,
    ) -> Self {
        let key = |name: &str| format!("/{KEY_ROOT}/v1/{}/alerts/{name}", app.namespace());
        let file = File(database);
        // 0.3.0 has kept these three documents only in the file.
        let record = Record {
            incidents: file.read("incidents").await.unwrap_or_default(),
            webhook: file.read("webhook").await.unwrap_or_default(),
        };

        let silences: Silences = file.read("silences").await.unwrap_or_default();
        Self {
            record: Replica::open(app.kv(), key("incidents"), file.clone(), record).await,
            silences: Replica::open(app.kv(), key("silences"), file, silences).await,
            lock: LeaderLock::new(app.kv(), key("lease")),
            lease: Lease::new(app.kv(), LEASE_TTL_SECS),
            roster: Roster::new(app),
            declared,
            history,
            receivers,
            is_active: AtomicBool::new(false),
            objectives: Mutex::default(),
            statuses: Mutex::default(),
        }
    }

    pub(crate) fn set_objectives(&self, objectives: Objectives) {
        *self.objectives.lock() = Arc::new(objectives);
    }

    /// The time between two deliveries.
    pub(super) fn interval(&self) -> Duration {
        self.history.resolution().max(PAUSE_MIN)
    }

    /// Whether this collector keeps the incidents and sends notifications.
    pub(super) fn is_active(&self) -> bool {
        self.is_active.load(Ordering::Relaxed)
    }

    /// The silences that have not ended.
    pub(super) fn silences(&self) -> Silences {
        let mut silences = self.silences.get();
        silences.expire(now_ms());
        silences
    }

    /// The incidents in the order of their ids, with their silenced alerts marked.
    pub(super) fn incidents(&self) -> Vec<Incident> {
        let mut incidents = self.record.get().incidents;
        self.silences().mark(&mut incidents);
        incidents
    }

    /// If the store does not take the change now, it gets it with a later evaluation.
    pub(super) async fn change_silences<T>(
        &self,
        change: impl FnOnce(&mut Silences) -> Result<T>,
    ) -> Result<T> {
        let _outdated_otherwise = self.silences.sync().await;
        let result = self.silences.change(|silences| {
            silences.expire(now_ms());
            change(silences)
        });
        let _repeated_later = self.silences.sync().await;
        result
    }

    /// Resolves an incident, and stops expecting its lost services and its backups.
    pub(super) async fn close(&self, incident: &Incident) -> Result<()> {
        for alert in incident.alerts.iter().filter(|it| it.is_firing()) {
            let forgotten = match alert.kind {
                AlertKind::Service if alert.route.is_empty() => {
                    self.roster.forget(&alert.service).await.map(drop)
                }
                kind => self.declared.forget(kind, &alert.route).await,
            };
            forgotten.map_err(|error| Error::of(&reasons::UNAVAILABLE).with_source(error))?;
        }

        self.record.change(|record| {
            let now = now_ms();
            for own in record
                .incidents
                .iter_mut()
                .filter(|it| it.id == incident.id)
            {
                own.resolved_ms.get_or_insert(now);
                for alert in &mut own.alerts {
                    alert.resolved_ms.get_or_insert(now);
                }
            }
        });

        let _repeated_later = self.record.sync().await;
        Ok(())
    }

    /// Hands over to another collector.
    pub(crate) async fn stop(&self) {
        let stop = async {
            let _lost_otherwise = self.record.sync().await;
            self.lease.revoke().await;
        };
        let _expires_otherwise = timeout(SHORT_TIMEOUT, stop).await;
    }

    /// Delivers to all receivers, independently of each other.
    pub(crate) async fn deliver(self: Arc<Self>) {
        join_all(
            self.receivers
                .iter()
                .map(|receiver| receiver.deliver(&self)),
        )
        .await;
    }

    /// Evaluates several times in each bucket. Never returns.
    pub(crate) async fn evaluate(self: Arc<Self>, app: App, store: StoreHealth) {
        let (mut detector, mut conditions) = (None, Conditions::default());
        loop {
            // Read before the checks, so that they are not older than the closing of an incident.
            let incidents = self.record.get().incidents;
            let limit = store.borrow().extend(STORE_TIMEOUT);
            let (mut checks, declared, ()) = tokio::join!(
                self.roster.check_and_record(&self.history.directory, limit),
                self.declared.checks(limit),
                self.coordinate(&mut conditions, limit)
            );

            let registered = self.history.directory.running();
            self.history
                .add_versions(&registered, Source::Registry, now_ms());
            checks.extend(declared);
            checks.extend(receivers::alerting(
                self.receivers.iter().map(Receiver::status),
            ));
            checks.extend(store.borrow().checks(now_ms()));
            self.declared.name_old_databases(&mut checks, limit).await;

            let new = || Box::new(Detector::new(self.history.clone(), now_ms()));
            let step = self.step(&app, detector.take().unwrap_or_else(new), checks, incidents);
            let result = Box::pin(step).await;
            detector = result
                .inspect_err(|error| tracing::error!(?error, "cannot evaluate alerts"))
                .ok();
            cadence::pause((self.history.resolution() / 5).clamp(PAUSE_MIN, PAUSE_MAX)).await;
        }
    }

    /// Exchanges incidents and silences with the store, and decides the role of this collector.
    async fn coordinate(&self, conditions: &mut Conditions, limit: Duration) {
        let has_reports = !self.history.processes(now_ms()).is_empty();
        let bid = if has_reports {
            WITH_REPORTS
        } else {
            WITHOUT_REPORTS
        };
        let (claim, record, silences) = tokio::join!(
            timeout(limit, self.lock.campaign(&self.lease, bid)),
            self.record.sync_within(limit),
            self.silences.sync_within(limit),
        );

        let holds_lease = claim.ok().and_then(|it| it.ok());
        let is_alone = conditions
            .without_store
            .update(holds_lease.is_none(), ALONE_AFTER, || {
                tracing::warn!("cannot use the store, so this collector sends alerts on its own");
            });
        let is_active = holds_lease.unwrap_or(is_alone || self.is_active());
        self.is_active.store(is_active, Ordering::Relaxed);

        let error = record.and(silences).err().filter(|_| holds_lease.is_some());
        conditions
            .unshared
            .update(error.is_some(), ALONE_AFTER, || {
                tracing::warn!(?error, "cannot keep incidents and silences in the store");
            });

        conditions.unused_reports.update(has_reports && !is_active, HANDOVER_MAX, || {
            tracing::warn!(
                "another collector also gets reports, so those that arrive here raise no alerts: all \
                 services must reach all collectors"
            );
        });
    }

    async fn step(
        &self,
        app: &App,
        mut detector: Box<Detector>,
        checks: Vec<Check>,
        before: Vec<Incident>,
    ) -> Result<Box<Detector>> {
        let objectives = self.objectives.lock().clone();
        let observed = spawn_blocking(move || {
            detector.observe(&objectives, checks, now_ms());
            (detector.statuses(), detector)
        });
        let (statuses, mut detector) = observed.await.map_err(Error::internal)?;
        *self.statuses.lock() = statuses;
        if !self.is_active() {
            detector.stand_by();
            return Ok(detector);
        }

        let publications = match detector.will_rank(&before) {
            true => publications(app, detector.fleet.services()).await,
            false => Vec::new(),
        };
        let silenced = self.incidents().into_iter();
        let silenced = silenced.filter(|it| it.alerts.iter().any(|alert| alert.is_silenced));
        detector.silenced = silenced.map(|it| it.id).collect();

        let mut incidents = before.clone();
        let updated = spawn_blocking(move || {
            detector.update(&mut incidents, &publications);
            (detector, incidents)
        });
        let (detector, incidents) = updated.await.map_err(Error::internal)?;
        self.record.change(|record| {
            // Otherwise, the next evaluation begins with the other change.
            if record.incidents == before {
                record
                    .webhook
                    .retain(|id, _| incidents.iter().any(|it| it.id == *id));
                record.incidents = incidents;
            }
        });
        Ok(detector)
    }
}

/// The documents of these services, as far as the store answers in time.
async fn publications(app: &App, mut services: Vec<String>) -> Vec<Publication> {
    services.truncate(APPLICATIONS_MAX);
    services.push(SHARED.to_owned());

    let center = &ConfigCenter::new(app.kv());
    let read = |service: String| async move {
        // The documents of `catena-order` belong to the application `order`.
        let application = service.strip_prefix("catena-").unwrap_or(&service);
        let name = AppName::new(app.namespace(), application).ok()?;
        let read = timeout(SHORT_TIMEOUT, center.documents(&name)).await;
        let documents = read.ok()?.ok()?.0.into_iter();
        let publications = documents.map(|(document, meta)| Publication {
            service: service.clone(),
            document: format!("{application}/{document}"),
            at_ms: meta.at_ms.cast_signed(),
        });
        Some(publications.collect::<Vec<_>>())
    };

    let all = join_all(services.into_iter().map(read)).await;
    all.into_iter().flatten().flatten().collect()
}
