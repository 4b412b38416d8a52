//! [`Controller`]: the loops of the region service.
//!
//! Every process reads the global store, probes, and answers DNS queries. The processes of a region
//! elect an active one, which also reports, decides, renews the writer's lease and mirrors.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, anyhow};
use catena_app::{
    App,
    module::{
        election::{Candidate, Role},
        global_store::{WRITER_TTL, Writer, problems_prefix},
    },
};
use catena_client::{
    Kv,
    pb::{Compare, PutRequest, RangeRequest},
    request::{self, Operation},
};
use catena_registry::channel::Roots;
use catena_telemetry::metrics::prometheus::IntGaugeVec;
use catena_util::now_ms;
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, sleep, sleep_until},
};

use crate::{
    Health, Status,
    decide::REPORT_TTL,
    logins::Logins,
    mirror::{Mirror, write},
    observer::{Observer, PROBE_INTERVAL},
    plan::Plan,
    snapshot::{Report, Snapshot, encode, key},
    view::View,
};

/// The readiness check that fails in the store of another region.
const NAME_CHECK: &str = "region-name";

const ROUND_PAUSE: Duration = Duration::from_secs(1);

/// A loop that has not succeeded for this long is behind. Single rounds fail during each election.
const BEHIND_AFTER: Duration = Duration::from_secs(5);

/// Another error replaces the last one only after this time, because each text is logged and stored.
const ERROR_KEPT: Duration = Duration::from_secs(15);

/// The outcome of the last rounds of a loop.
struct Progress {
    succeeded: (Instant, i64),
    error: String,
    error_since: Instant,
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            succeeded: (Instant::now(), now_ms()),
            error: String::new(),
            error_since: Instant::now(),
        }
    }
}

impl Progress {
    fn record(&mut self, what: &str, result: Result<()>) {
        let Err(error) = result else {
            *self = Self::default();
            return;
        };
        let error = format!("{what}: {error:#}");
        if self.error.is_empty() || (self.error != error && self.error_since.elapsed() > ERROR_KEPT)
        {
            tracing::warn!("{error}");
            (self.error, self.error_since) = (error, Instant::now());
        }
    }

    fn behind_since_ms(&self) -> Option<i64> {
        (self.succeeded.0.elapsed() > BEHIND_AFTER).then_some(self.succeeded.1)
    }

    fn problem(&self) -> String {
        self.behind_since_ms()
            .map(|_| self.error.clone())
            .unwrap_or_default()
    }
}

/// What the loops tell each other.
#[derive(Default)]
pub(crate) struct Shared {
    snapshot: Snapshot,
    observer: Observer,
    reading: Progress,
    mirroring: Progress,
    exchanging: Progress,
    /// What the mirror leaves out.
    left_out: Option<String>,
    /// The first problem that a gateway reports.
    gateway_problem: String,
}

impl Shared {
    fn problem(&self) -> String {
        let problems = [
            self.mirroring.problem(),
            self.exchanging.problem(),
            self.left_out.clone().unwrap_or_default(),
            self.gateway_problem.clone(),
        ];
        Vec::from_iter(problems.into_iter().filter(|it| !it.is_empty())).join("; ")
    }
}

pub(crate) struct Controller {
    pub(crate) app: App,
    pub(crate) region: String,
    pub(crate) global: Arc<dyn Kv>,
    /// Without passwords.
    pub(crate) global_endpoints: String,
    pub(crate) roots: Roots,
    pub(crate) candidate: Candidate,
    /// The plan in the documents of this region.
    pub(crate) document: watch::Receiver<Option<Plan>>,
    pub(crate) view: watch::Sender<Arc<View>>,
    pub(crate) shared: Mutex<Shared>,
    pub(crate) states: IntGaugeVec,
    pub(crate) lags: IntGaugeVec,
}

impl Controller {
    /// Runs until the process stops. The leases in the global store stay, so that a restart moves nothing.
    pub(crate) async fn run(self, id: String, mirror: Mirror, logins: Logins) {
        let loops = async {
            self.wait_for_own_store().await;
            tokio::join!(
                self.candidate.run(&id),
                self.coordinate(),
                self.observe(),
                self.mirror(mirror),
                self.exchange(logins),
                self.store_status(),
                self.show()
            )
        };
        self.app.closing().run_until_cancelled(loops).await;
        let _expires_otherwise = tokio::time::timeout(ROUND_PAUSE, self.candidate.resign()).await;
    }

    /// With the name of another region, this process would replace that region's keys in the mirror.
    async fn wait_for_own_store(&self) {
        let (local, namespace, mut waiting) =
            (self.app.kv(), self.app.namespace(), Progress::default());
        // The DNS server must also start while the store is down.
        while let Ok(Some(Status {
            region, snapshot, ..
        })) = Status::stored(&*local, namespace).await
            && region != self.region
            && snapshot.state.plan.region(&region).is_some()
        {
            let problem = anyhow!(
                "this is the store of {region}: correct --region-name, or delete {} to rename the region",
                key(namespace, "status")
            );
            self.app.health().set(NAME_CHECK, Err(problem.to_string()));
            waiting.record("not starting", Err(problem));
            sleep(ROUND_PAUSE).await;
        }
        self.app.health().set(NAME_CHECK, Ok(()));
    }

    fn leads(&self) -> Option<Compare> {
        match self.candidate.role() {
            Role::Leader(leads) => Some(leads),
            Role::Unknown | Role::Standby => None,
        }
    }

    async fn observe(&self) {
        let mut observer = Observer::default();
        loop {
            let (plan, begun) = (
                self.shared.lock().snapshot.state.plan.clone(),
                Instant::now(),
            );
            observer.probe(&plan, &self.roots).await;
            self.shared.lock().observer = observer.clone();
            sleep_until(begun + PROBE_INTERVAL).await;
        }
    }

    async fn mirror(&self, mut mirror: Mirror) {
        loop {
            if let Some(leads) = self.leads() {
                let result = match Snapshot::read(&*self.global, self.app.namespace()).await {
                    Ok(snapshot) if snapshot.state.plan.region(&self.region).is_some() => {
                        mirror.round(&snapshot, &leads).await
                    }
                    other => other.map(drop),
                };
                let (mut shared, left_out) = (self.shared.lock(), mirror.left_out());
                shared.mirroring.record("cannot mirror", result);
                if let Some(text) = left_out.as_ref().filter(|_| left_out != shared.left_out) {
                    tracing::warn!("{text}");
                }
                shared.left_out = left_out;
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    async fn exchange(&self, mut logins: Logins) {
        loop {
            let is_listed = self
                .shared
                .lock()
                .snapshot
                .state
                .plan
                .region(&self.region)
                .is_some();

            let mut has_more = false;
            if is_listed && self.leads().is_some() {
                let result = logins.round().await.map(|more| has_more = more);
                let what = "cannot exchange revocations and sessions";
                self.shared.lock().exchanging.record(what, result);
            }
            if !has_more {
                sleep(ROUND_PAUSE).await;
            }
        }
    }

    async fn coordinate(&self) {
        let (mut report_lease, mut acting) = (0, Progress::default());
        loop {
            let read = Snapshot::read(&*self.global, self.app.namespace()).await;
            let snapshot = read.as_ref().ok().cloned();
            {
                let mut shared = self.shared.lock();
                let read = read.map(|snapshot| shared.snapshot = snapshot);
                shared.reading.record("cannot read the global store", read);
            }

            if let (Some(snapshot), Some(_)) = (snapshot, self.leads()) {
                let (held, reported, decided) = tokio::join!(
                    self.hold_lease(&snapshot),
                    self.report(&snapshot, &mut report_lease),
                    self.decide(&snapshot),
                );
                acting.record(
                    "cannot write to the global store",
                    held.and(reported).and(decided),
                );
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// Takes or renews the writer's lease. To hand it over, the region lets it expire.
    async fn hold_lease(&self, snapshot: &Snapshot) -> Result<()> {
        let Some(region) = snapshot.next_writer().filter(|it| it.name == self.region) else {
            return Ok(());
        };

        let lease = match &snapshot.writer {
            None => {
                self.global
                    .lease_grant(request::grant(WRITER_TTL.as_secs().cast_signed()))
                    .await?
                    .id
            }
            Some(writer) if writer.region == self.region => {
                self.global
                    .lease_renew(snapshot.revisions.writer_lease)
                    .await?
                    .id
            }
            Some(_) => return Ok(()),
        };

        let writer = Writer {
            region: self.region.clone(),
            gateway: region.gateway.clone().unwrap_or_default(),
        };
        if snapshot.writer.as_ref() != Some(&writer) {
            let key = Writer::key(self.app.namespace());
            let is_unchanged = request::modified_at(key.clone(), snapshot.revisions.writer);
            let put = PutRequest {
                lease,
                ..request::put(key, encode(&writer))
            };
            write(&*self.global, vec![is_unchanged], vec![put.op()]).await?;
            tracing::info!(region = self.region, "this region is the writer");
        }
        Ok(())
    }

    async fn report(&self, snapshot: &Snapshot, lease: &mut i64) -> Result<()> {
        let report = {
            let shared = self.shared.lock();
            let document = self.document.borrow();
            Report {
                votes: shared.observer.votes(),
                can_write: document.is_some() || !snapshot.head.prefixes.is_empty(),
                behind_since_ms: shared.mirroring.behind_since_ms(),
                problem: match &*document {
                    Some(plan) if plan.region(&self.region).is_none() => {
                        "its document is not applied, because it lacks this region".to_owned()
                    }
                    Some(_) | None => shared.problem(),
                },
            }
        };

        let is_new = *lease == 0 || self.global.lease_renew(*lease).await?.ttl <= 0;
        let current = match is_new {
            true => {
                self.global
                    .lease_grant(request::grant(REPORT_TTL.as_secs().cast_signed()))
                    .await?
                    .id
            }
            false => *lease,
        };

        if is_new || snapshot.reports.get(&self.region) != Some(&report) {
            let key = key(
                self.app.namespace(),
                &format!("shared/reports/{}", self.region),
            );
            self.global
                .put(PutRequest {
                    lease: current,
                    ..request::put(key, encode(&report))
                })
                .await?;
        }
        *lease = current;
        Ok(())
    }

    /// Applies the votes, and the document if this region is the source of the configuration. A plan without
    /// this region is not applied, because no region might be left to correct it.
    async fn decide(&self, snapshot: &Snapshot) -> Result<()> {
        let is_source = snapshot.revisions.state == 0
            || (snapshot.is_writer(&self.region) && snapshot.head.source == self.region);
        let document = self.document.borrow().clone();
        let document = document.filter(|plan| is_source && plan.region(&self.region).is_some());
        let next = snapshot.next_state(document.as_ref().unwrap_or(&snapshot.state.plan), now_ms());
        if next != snapshot.state
            && snapshot
                .replace_state(&*self.global, self.app.namespace(), &next)
                .await?
        {
            for region in next.down.symmetric_difference(&snapshot.state.down) {
                tracing::warn!(
                    region,
                    is_down = next.down.contains(region),
                    "the health of a region has changed"
                );
            }
        }
        Ok(())
    }

    /// Keeps the status in the local store, and reads the problems of gateways there.
    async fn store_status(&self) {
        let (local, namespace, mut storing) =
            (self.app.kv(), self.app.namespace(), Progress::default());
        loop {
            let stored = Status::stored(&*local, namespace).await.ok().flatten();
            let status = encode(&self.status(stored.as_ref()));
            if let Some(leads) = self.leads()
                && stored.is_none_or(|it| encode(&it) != status)
            {
                let put = request::put(key(namespace, "status"), status).op();
                let written = write(&*local, vec![leads], vec![put]).await;
                storing.record("cannot write the status of the regions", written.map(drop));
            }

            let prefix = problems_prefix(namespace);
            let first = local.range(RangeRequest {
                limit: 1,
                ..request::get_prefix(prefix.clone())
            });
            if let Ok(found) = first.await {
                let text = found.kvs.first().map(|it| it.key().slice(prefix.len()..));
                let text = String::from_utf8_lossy(text.as_deref().unwrap_or_default());
                self.shared.lock().gateway_problem = text.into_owned();
            }
            sleep(ROUND_PAUSE).await;
        }
    }

    /// Until the global store has answered, the `stored` status takes its place.
    fn status(&self, stored: Option<&Status>) -> Status {
        let mut shared = self.shared.lock();
        if let Some(stored) = stored.filter(|_| shared.snapshot == Snapshot::default())
            && let Ok(plan) = stored.snapshot.state.plan.clone().check()
        {
            shared.snapshot = stored.snapshot.clone();
            shared.snapshot.state.plan = plan;
        }

        let plan = &shared.snapshot.state.plan;
        let problem = match shared.reading.problem() {
            problem if !problem.is_empty() => problem,
            _ if plan.region(&self.region).is_none() => format!(
                "no document of the application `region` lists {}",
                self.region
            ),
            none => none,
        };

        Status {
            region: self.region.clone(),
            global_endpoints: self.global_endpoints.clone(),
            problem,
            stale_since_ms: shared.reading.behind_since_ms(),
            snapshot: shared.snapshot.clone(),
        }
    }

    /// Updates the view of the DNS server, and the metrics.
    async fn show(&self) {
        let mut listed = Progress::default();
        loop {
            let status = self.status(None);
            let plan = &status.snapshot.state.plan;
            let is_listed = plan.regions.is_empty() || plan.region(&self.region).is_some();
            let unknown = || anyhow!("no document lists {}", self.region);
            listed.record(
                "check --region-name",
                is_listed.then_some(()).ok_or_else(unknown),
            );

            let is_stale = status.stale_since_ms.is_some();
            let view = View::new(
                &self.region,
                &status.snapshot.state,
                is_stale,
                &self.shared.lock().observer,
            );
            if **self.view.borrow() != view {
                self.states.reset();
                self.lags.reset();
                self.view.send_replace(Arc::new(view));
            }

            for row in status.rows() {
                for (state, is_set) in [
                    ("down", row.health == Health::Down),
                    ("drained", row.is_drained),
                    ("writer", row.is_writer),
                ] {
                    self.states
                        .with_label_values(&[row.name.as_str(), state])
                        .set(is_set.into());
                }
                self.lags
                    .with_label_values(&[&row.name])
                    .set(row.lag_seconds);
            }
            sleep(ROUND_PAUSE / 2).await;
        }
    }
}
