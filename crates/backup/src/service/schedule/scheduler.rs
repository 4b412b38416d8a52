//! [`Scheduler`]: reads the state of the system in rounds, and carries out the [`plan`].
//!
//! A step can take minutes, and changes the files that the next one sees. So each step is decided
//! just before it runs.

use std::collections::BTreeMap;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use catena_api::errors::NO_SPACE;
use catena_app::{Discovery, ServiceName};
use catena_client::{Session, SessionOptions, cadence};
use catena_member_cli::sandbox;
use catena_util::{millis, now_ms};
use tokio::time::sleep;

use super::{
    age::Now,
    plan::{self, Copies, Problems, Report, Saves, State, Uploads, Verdict},
    transfer::{self, CopyOutcome, UploadTarget},
};
use crate::{
    archive,
    archive::Manifest,
    databases::Databases,
    directory,
    names::{is_complete, next_name},
    records::{Instance, Problem, Records, Reports, SERVICE, Schedule},
    retention::Policy,
    service::{
        client::url_of,
        full_store,
        module::{Saver, Scope, key},
    },
};

const TTL_SECS: i64 = 10;

const ROUND_PAUSE: Duration = Duration::from_secs(2);
const SESSION_PAUSE: Duration = Duration::from_millis(500);

/// Only the store can fail a round. All other failures are reported as a [`Problem`].
type Result<T, E = catena_client::Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
enum SessionError {
    #[error("not registered")]
    NotRegistered,
    #[error(transparent)]
    Registry(#[from] catena_registry::Error),
    #[error(transparent)]
    Secret(#[from] catena_app::Error),
    #[error(transparent)]
    Store(#[from] catena_client::Error),
}

pub(in crate::service) struct Scheduler {
    saver: Arc<Saver>,
    records: Records,
    policy: Option<Policy>,
    target: UploadTarget,
    started: Instant,

    /// The record of this instance.
    own: Instance,
    /// That record, as the current session has last written it.
    published: Option<Instance>,
    /// The last name in the store or in the bucket. New backups get later names.
    newest_elsewhere: String,

    saves: Saves,
    copies: Copies,
    uploads: Uploads,
    problems: Problems,
}

impl Scheduler {
    /// Without a `policy`, the instance only publishes its record.
    pub(in crate::service) fn new(
        saver: Arc<Saver>,
        policy: Option<Policy>,
        target: UploadTarget,
    ) -> Self {
        let own = Instance {
            dir: saver.directory.path.display().to_string(),
            interval_ms: policy.map(|policy| millis(policy.interval)),
            ..Instance::default()
        };

        Self {
            records: Records::new(&saver.app),
            saver,
            policy,
            target,
            started: Instant::now(),
            own,
            published: None,
            newest_elsewhere: String::new(),
            saves: Saves::default(),
            copies: Copies::default(),
            uploads: Uploads::new(),
            problems: Problems::default(),
        }
    }

    /// Never returns.
    pub(in crate::service) async fn run(mut self, registry_id: String) {
        loop {
            // The checks of the quorum and of overdue backups report a store that does not answer.
            if let Err(error) = Box::pin(self.run_session(&registry_id)).await {
                tracing::debug!(%error, "the backup service cannot use the store");
            }
            self.round_alone().await;
            sleep(SESSION_PAUSE).await;
        }
    }

    async fn run_session(&mut self, registry_id: &str) -> Result<(), SessionError> {
        let session = self.open_session(registry_id).await?;

        let error = loop {
            match self.round(session.lease()).await {
                Ok(()) => {}
                // A full store would refuse a new session, and `catena backup` needs the record
                // of this session.
                Err(error) if error.is(NO_SPACE) => self.round_alone().await,
                Err(error) => break error,
            }
            tokio::select! {
                () = cadence::pause(ROUND_PAUSE) => {}
                error = session.lost() => break error,
            }
        };

        let _expires_otherwise = session.close().await;
        Err(error.into())
    }

    async fn open_session(&mut self, registry_id: &str) -> Result<Session, SessionError> {
        let app = &self.saver.app;
        let service = ServiceName::new(SERVICE)?;
        let registered = app.registry().instances(&service).await?.instances;
        let endpoint = registered
            .iter()
            .find(|instance| instance.id == registry_id)
            .and_then(|instance| instance.endpoints.first())
            .ok_or(SessionError::NotRegistered)?;

        self.own.machine.clone_from(&endpoint.host);
        self.own.url = url_of(endpoint);
        self.published = None;

        // A full store could not create the secret later.
        key(app).value().await?;

        let options = SessionOptions {
            ttl_secs: TTL_SECS,
            lease: 0,
        };
        Ok(Session::open(app.kv(), options).await?)
    }

    async fn round(&mut self, lease: i64) -> Result<()> {
        let databases = self.saver.databases().await?;
        let mut reports = self.records.read().await?;
        if !reports.instances.contains_key(&self.own.id()) {
            // Somebody may have deleted the record.
            self.published = None;
        }
        let published = self.publish(&databases, lease).await;
        let Some(policy) = self.policy else {
            return published;
        };

        // A full store still lists the files that this instance has deleted.
        reports.instances.insert(self.own.id(), self.own.clone());
        self.note_name(reports.files().max().map_or("", String::as_str));
        self.note_name(reports.last_file());
        self.uploads.retry_if_others_succeed(&reports);
        let state = State { reports, databases };

        // Each step runs even if an earlier one has failed.
        let saved = self.save_if_due(&state, policy, lease).await;
        let mut problems = self.link_and_prune(state.reports.last_file(), policy);
        self.copy_next(&state.reports, policy).await;
        self.upload_if_due(state.reports.last_file(), policy).await;

        problems.extend(self.copies.problem());
        problems.extend(self.target.problem());
        problems.extend(self.uploads.problem());
        let reported = self.report(&problems, &state.reports).await;
        let published = self.publish(&state.databases, lease).await;

        saved.and(reported).and(published)
    }

    /// A round that writes nothing to the store, which may be full.
    async fn round_alone(&mut self) {
        let Some(policy) = self.policy else {
            return;
        };

        let files = self.saver.directory.list();
        if self.saves.decide_alone(&files, policy, self.now())
            && full_store::is_full(&self.saver.app).await
            && let Err(error) = Box::pin(self.save_alone(policy)).await
        {
            tracing::error!("cannot save a backup: {}", sandbox::explain(&error));
            self.saves.record_failure(self.now());
        }

        self.upload_if_due("", policy).await;
    }

    fn note_name(&mut self, name: &str) {
        if name > self.newest_elsewhere.as_str() {
            name.clone_into(&mut self.newest_elsewhere);
        }
    }

    /// The revision of each backup of this instance. Only new files are read.
    fn revisions(&self) -> BTreeMap<String, i64> {
        let read = |name: &String| archive::revision(&self.saver.directory.path.join(name)).ok();
        let revision = |name: &String| self.own.revisions.get(name).copied().or_else(|| read(name));
        let names = self.own.files.keys();
        names
            .filter_map(|name| Some((name.clone(), revision(name)?)))
            .collect()
    }

    /// Updates the record of this instance, and writes it to the store if it has changed.
    async fn publish(&mut self, databases: &Databases, lease: i64) -> Result<()> {
        let configured = &self.saver.configured;
        let old = databases.old_among(configured).await;
        let is_here = |service: &&String| {
            databases.find(service, configured).is_some() && !old.contains(service)
        };
        self.own.databases = databases.required.keys().filter(is_here).cloned().collect();
        self.own.old_databases = old;
        self.own.files = self.saver.directory.list();
        self.own.revisions = self.revisions();
        self.own.uploaded.clone_from(&self.uploads.uploaded);

        let published = self.published.as_ref();
        let has_other_databases = published.is_none_or(|old| old.databases != self.own.databases);
        if has_other_databases && !self.own.databases.is_empty() {
            full_store::remember(&self.saver.app, &self.own).await?;
        }

        if published != Some(&self.own) {
            self.records.put_instance(&self.own, lease).await?;
            self.published = Some(self.own.clone());
        }
        Ok(())
    }

    async fn save_if_due(&mut self, state: &State, policy: Policy, lease: i64) -> Result<()> {
        if self.saves.decide(state, &self.own, policy, self.now()) != Verdict::Save {
            return self.correct_date(state.reports.schedule.as_ref()).await;
        }

        let lock = self.records.lock();
        let saved = match lock.try_acquire(lease, &self.own.id()).await {
            Ok(true) => self.save_with_lock(state, policy, lease).await,
            Ok(false) => Ok(()),
            Err(error) => Err(error),
        };

        // An attempt that seemed to fail, now or earlier, may have taken the lock too.
        lock.release(lease).await?;
        saved
    }

    async fn correct_date(&mut self, last: Option<&Schedule>) -> Result<()> {
        if let Some(last) = last
            && let Some(since_ms) = self.saves.corrected_date(last, &self.own, self.now())
        {
            let corrected = Schedule {
                since_ms,
                ..last.clone()
            };
            self.records.replace_schedule(last, &corrected).await?;
        }
        Ok(())
    }

    async fn save_with_lock(&mut self, state: &State, policy: Policy, lease: i64) -> Result<()> {
        // Another instance may have saved a backup before this instance got the lock.
        let stored = self.records.read().await?.schedule;
        if stored != state.reports.schedule {
            return Ok(());
        }

        let fresh = Schedule {
            since_ms: now_ms(),
            machine: self.own.machine.clone(),
            interval_ms: millis(policy.interval),
            ..Schedule::default()
        };
        if stored.is_none() {
            // From now on, a first backup that never ends becomes overdue.
            self.records.put_schedule(&fresh).await?;
        }
        let last = stored.unwrap_or_else(|| fresh.clone());

        let schedule = match self.save_complete(&last).await {
            Ok(file) => {
                tracing::info!(file, "saved a backup");
                self.saves.record_success();
                let databases = state.databases.required.keys().cloned().collect();
                Schedule {
                    file,
                    databases,
                    ..fresh
                }
            }
            Err(problem) => {
                tracing::error!(machine = problem.machine, "{}", problem.text);
                self.saves.record_failure(self.now());
                Schedule {
                    failure: Some(problem),
                    ..last
                }
            }
        };

        // The file is published first, because a backup that no machine has would be due again.
        self.publish(&state.databases, lease).await?;
        self.records.put_schedule(&schedule).await
    }

    /// Returns the name of the new backup. An incomplete one is a failure, but its file stays.
    async fn save_complete(&mut self, last: &Schedule) -> Result<String, Problem> {
        let (manifest, file) = self.save_file().await.map_err(|error| Problem {
            machine: self.own.machine.clone(),
            text: format!("cannot save a backup: {}", sandbox::explain(&error)),
        })?;

        match plan::incompleteness(&manifest, last, &self.own.machine) {
            Some(problem) => Err(problem),
            None => Ok(file),
        }
    }

    async fn save_alone(&mut self, policy: Policy) -> anyhow::Result<()> {
        let (_, file) = self.save_file().await?;
        tracing::info!(file, "saved a backup of a full store");
        self.saves.record_success();

        if is_complete(&file) {
            self.saver.directory.link_latest(&file)?;
        }
        self.saver.directory.prune(policy, &file)
    }

    async fn save_file(&mut self) -> anyhow::Result<(Manifest, String)> {
        let may_delete = self.saves.may_delete();
        let (manifest, path, _work) = self.saver.save(Scope::System, may_delete).await?;

        let files = self.saver.directory.list();
        let known = files.keys().chain([&self.newest_elsewhere]);
        let name = next_name(known, manifest.created_ms, manifest.is_complete());
        directory::publish(&path, &self.saver.directory.path.join(&name))?;
        self.uploads.record_own_backup(&name);
        Ok((manifest, name))
    }

    /// Returns the problems.
    fn link_and_prune(&self, last: &str, policy: Policy) -> Vec<String> {
        let directory = &self.saver.directory;
        let files = directory.list();
        let linked = directory.link_latest(plan::link_target(&files, last));
        let pruned = directory.prune(policy, last);

        let errors = [linked, pruned].into_iter().filter_map(Result::err);
        errors.map(|error| format!("{error:#}")).collect()
    }

    /// Fetches at most one file, so that copies do not delay the next backup.
    async fn copy_next(&mut self, reports: &Reports, policy: Policy) {
        let now = self.now();
        for name in self.copies.decide(reports, &self.own.files, policy, now) {
            match transfer::copy(&self.saver, name, reports).await {
                Ok(CopyOutcome::NoRoom) => self.copies.forget_failures(name),
                Ok(CopyOutcome::Done) => {
                    self.copies.forget_failures(name);
                    break;
                }
                Err(error) => {
                    let text = format!("{error:#}");
                    self.copies.record_failure(name, text, self.now());
                    break;
                }
            }
        }
    }

    async fn upload_if_due(&mut self, last: &str, policy: Policy) {
        let UploadTarget::Bucket(destination) = &self.target else {
            return;
        };
        let files = self.saver.directory.list();
        let Some(file) = self.uploads.decide(&files, last, policy, self.now()) else {
            return;
        };

        let upload = transfer::upload(&self.saver, destination, file, files[file]);
        match Box::pin(upload).await {
            Ok(newest) => {
                self.uploads.record_success(file);
                self.note_name(&newest);
            }
            Err(error) => {
                let error = format!("{error:#}");
                tracing::warn!(
                    error,
                    file,
                    "cannot bring the bucket up to date; trying again"
                );
                self.uploads.record_failure(error, self.now());
            }
        }
    }

    async fn report(&mut self, found: &[String], reports: &Reports) -> Result<()> {
        let id = self.own.id();
        let stored = reports.problems.get(&id);
        let problem = Problem {
            machine: self.own.machine.clone(),
            text: found.join("; "),
        };

        let now = self.now();
        match self.problems.decide(found, stored, &self.copies, now) {
            Report::Leave => Ok(()),
            Report::Delete => self.records.delete_problem(&id).await,
            Report::Write => self.records.put_problem(&id, &problem).await,
            Report::LogAndWrite => {
                // The log gets the failure also while the store refuses writes.
                tracing::error!("{}", problem.text);
                self.records.put_problem(&id, &problem).await
            }
        }
    }

    fn now(&self) -> Now {
        Now {
            wall_ms: now_ms(),
            uptime: self.started.elapsed(),
        }
    }
}
