//! [`Alerts`]: runs the detector in the collector that gets the reports.

use std::{sync::Arc, time::Duration};

use catena_app::App;
use catena_config::{AppName, ConfigCenter, SHARED};
use catena_data::{Database, millis, now_ms};
use catena_middleware::{Error, Result};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    Incident, ObjectiveStatus, Objectives,
    detect::detector::Detector,
    diagnose::causes::Publication,
    storage::{INCIDENTS, Storage},
};
use crate::history::History;

/// The shortest time between two evaluations, and the shortest lease.
const INTERVAL_MIN: Duration = Duration::from_millis(250);
const LEASE_MIN: Duration = Duration::from_secs(4);

/// The most services whose documents are read for a ranking, and the time for that.
const APPLICATIONS_MAX: usize = 100;
const STORE_TIMEOUT: Duration = Duration::from_secs(1);

/// The alerts of a collector. Clones share their state.
#[derive(Clone)]
pub(crate) struct Alerts {
    pub(super) storage: Storage,
    history: History,

    objectives: Arc<Mutex<Arc<Objectives>>>,
    pub(super) statuses: Arc<Mutex<Vec<ObjectiveStatus>>>,
}

impl Alerts {
    pub(crate) fn new(history: History, database: Database) -> Self {
        Self {
            storage: Storage::new(database),
            history,
            objectives: Arc::default(),
            statuses: Arc::default(),
        }
    }

    pub(crate) fn set_objectives(&self, objectives: Objectives) {
        *self.objectives.lock() = Arc::new(objectives);
    }

    /// The time between two evaluations.
    pub(super) fn interval(&self) -> Duration {
        self.history.resolution().max(INTERVAL_MIN)
    }

    /// Evaluates once for each bucket. Never returns.
    pub(crate) async fn evaluate(self, app: App) {
        let (mut detector, mut is_failing) = (None, false);
        loop {
            sleep(self.interval()).await;
            let result = Box::pin(self.step(&app, &mut detector)).await;
            if let (Err(error), false) = (&result, is_failing) {
                tracing::warn!(?error, "cannot keep incidents in the collector's file");
            }
            is_failing = result.is_err();
        }
    }

    async fn step(&self, app: &App, slot: &mut Option<Box<Detector>>) -> Result<()> {
        let lease_ms = millis(LEASE_MIN.max(4 * self.interval()));
        let has_reports = !self.history.processes(now_ms()).is_empty();
        if !has_reports || !self.storage.claim(lease_ms).await? {
            // The next detector starts afresh, and so takes no gap in the figures for a recovery.
            *slot = None;
            return Ok(());
        }
        let stored: Vec<Incident> = self.storage.read(INCIDENTS).await?;
        let objectives = self.objectives.lock().clone();
        let new = || Box::new(Detector::new(self.history.clone(), now_ms()));
        let (mut detector, statuses) = (slot.take().unwrap_or_else(new), self.statuses.clone());
        let observed = spawn_blocking(move || {
            detector.observe(&objectives, now_ms());
            *statuses.lock() = detector.statuses();
            detector
        });
        let mut detector = observed.await.map_err(Error::internal)?;
        let publications = match detector.will_rank(&stored) {
            true => publications(app, detector.fleet.services()).await,
            false => Vec::new(),
        };
        let mut incidents = stored.clone();
        let updated = spawn_blocking(move || {
            detector.update(&mut incidents, &publications);
            (detector, incidents)
        });
        let (detector, incidents) = updated.await.map_err(Error::internal)?;
        *slot = Some(detector);
        if incidents != stored {
            self.storage.write(INCIDENTS, &incidents).await?;
        }
        Ok(())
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
        let read = timeout(STORE_TIMEOUT, center.documents(&name)).await;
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
