//! [`Scheduler`]: saves the backups that are due, and copies those of other machines.
//!
//! Of the running instances, those with the most databases may save, one at a time. If no instance has a
//! database, the backup is incomplete: it counts as failed, and the next complete one stays due.
//!
//! Saving, the link, the retention, the upload and the copy of each file are separate steps. Each runs even if others fail.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, anyhow};
use catena_api::errors::NO_SPACE;
use catena_app::{Discovery, ServiceName, module::election::LeaderLock};
use catena_client::{Error, Session, SessionOptions, cadence, pb::PutRequest, request};
use catena_util::{millis, now_ms};
use serde::Serialize;
use tokio::time::sleep;

use super::{
    Client,
    client::url_of,
    failures::Failures,
    full_store,
    module::{Saver, Scope, key},
    uploads::Uploads,
};
use crate::{
    archive,
    databases::Databases,
    directory,
    names::{file_name, is_backup, is_complete},
    records::{
        INSTANCES, Instance, PROBLEMS, Problem, Records, Reports, SCHEDULE, SERVICE, Schedule,
    },
    retention::retained,
};

/// The key of the instance that saves a backup at the moment.
const LOCK: &str = "lock";

const TTL_SECS: i64 = 10;

const ROUND_PAUSE: Duration = Duration::from_secs(2);

/// After its start, an instance lets services claim their databases, and other instances appear.
const START_DELAY: Duration = Duration::from_secs(4);

/// How long a backup waits for a missing database, whose machine may be restarting.
const PATIENCE: Duration = Duration::from_secs(15);

/// The failed copies before an alert. The other machine may just have stopped, and its key lasts for some seconds.
const COPY_ATTEMPTS: u32 = 3;

pub(super) struct Scheduler {
    saver: Arc<Saver>,
    keys: Records,
    keep: usize,
    /// What this instance says about itself.
    own: Instance,
    started: Instant,
    /// Since when a backup is due, while a database is missing.
    lacks_since: Option<Instant>,
    saves: Failures,
    /// Limits how often a lasting problem is written to the store and the log.
    complaints: Failures,
    /// The backups that could not be copied, each with its last error.
    copies: BTreeMap<String, (Failures, String)>,
    /// The failed attempts since `copies` was last empty.
    failed_copies: u32,
    uploads: Uploads,
    /// When the store is next asked whether it is full.
    next_fullness_check: Instant,
}

impl Scheduler {
    /// Without an `interval`, the instance neither saves nor copies.
    pub(super) fn new(
        saver: Arc<Saver>,
        interval: Option<Duration>,
        keep: usize,
        uploads: Uploads,
    ) -> Self {
        Self {
            keys: Records::new(&saver.app),
            own: Instance {
                dir: saver.directory.path.display().to_string(),
                interval_ms: interval.map(millis),
                ..Instance::default()
            },
            saver,
            keep,
            started: Instant::now(),
            lacks_since: None,
            saves: Failures::default(),
            complaints: Failures::default(),
            copies: BTreeMap::new(),
            failed_copies: 0,
            uploads,
            next_fullness_check: Instant::now() + START_DELAY,
        }
    }

    /// `instance` is the id in the registry. Never returns.
    pub(super) async fn run(mut self, instance: String) {
        loop {
            // The checks of the quorum and of overdue backups report a store that does not answer.
            if let Err(error) = Box::pin(self.run_session(&instance)).await {
                tracing::debug!(%error, "the backup service cannot use the store");
            }
            self.save_if_store_is_full().await;
            sleep(ROUND_PAUSE / 4).await;
        }
    }

    async fn run_session(&mut self, instance: &str) -> Result<()> {
        let (app, service) = (self.saver.app.clone(), ServiceName::new(SERVICE)?);
        let registered = app.registry().instances(&service).await?.instances;
        let own = registered.iter().find(|it| it.id == instance);
        let endpoint = own
            .and_then(|it| it.endpoints.first())
            .context("not registered")?;
        self.own.machine.clone_from(&endpoint.host);
        self.own.url = url_of(endpoint);
        let options = SessionOptions {
            ttl_secs: TTL_SECS,
            lease: 0,
        };
        // A full store could not create it later.
        key(&app).value().await?;
        let session = Session::open(app.kv(), options).await?;
        let mut published = None;
        let error = loop {
            // A full store would refuse a new session, and `catena backup` needs the key of this one.
            if let Err(error) = self.round(session.lease(), &mut published).await {
                if !error
                    .downcast_ref()
                    .is_some_and(|error: &Error| error.is(NO_SPACE))
                {
                    break error;
                }
                self.save_if_store_is_full().await;
            }
            tokio::select! {
                () = cadence::pause(ROUND_PAUSE) => {}
                error = session.lost() => break error.into(),
            }
        };
        let _expires_otherwise = session.close().await;
        Err(error)
    }

    /// Instances cannot coordinate through a full store, so each then follows the schedule alone.
    async fn save_if_store_is_full(&mut self) {
        let Some(interval_ms) = self.own.interval_ms else {
            return;
        };
        let earlier = file_name(now_ms() - interval_ms, true);
        let is_due = self
            .saver
            .directory
            .newest()
            .is_none_or(|(name, _)| name < earlier);
        if is_due && Instant::now() >= self.next_fullness_check && !self.saves.must_wait() {
            self.next_fullness_check = Instant::now() + START_DELAY;
            if full_store::is_full(&self.saver.app).await
                && let Err(error) = Box::pin(self.save_alone()).await
            {
                tracing::error!("cannot save a backup: {error:#}");
                self.saves.add();
            }
        }
        self.uploads.run(&self.saver).await;
    }

    async fn save_alone(&mut self) -> Result<()> {
        let (_, file) = self.save_file().await?;
        tracing::info!(file, "saved a backup of a full store");
        self.saves = Failures::default();
        if is_complete(&file) {
            self.saver.directory.link_latest(&file)?;
        }
        self.saver.directory.prune(self.keep, &file)
    }

    /// The id in the keys. Unlike a port, it stays the same after a restart.
    fn id(&self) -> String {
        format!("{}:{}", self.own.machine, self.own.dir)
    }

    async fn round(&mut self, lease: i64, published: &mut Option<Instance>) -> Result<()> {
        let databases = self.saver.databases().await?;
        let announced = self.publish(&databases, lease, published).await;
        let Some(interval_ms) = self.own.interval_ms else {
            return announced;
        };
        let mut reports = self.keys.read().await?;
        // A full store still lists the files that this instance has deleted.
        reports.instances.insert(self.id(), self.own.clone());
        let saved = async {
            if !self.should_save(&reports, &databases, interval_ms) {
                return Ok(());
            }
            let saved = async {
                // Another instance may have saved one before this one got the lock.
                if self.lock().try_acquire(lease, &self.id()).await?
                    && self.keys.read().await?.schedule == reports.schedule
                {
                    let schedule = self
                        .save(reports.schedule.clone(), &databases, interval_ms)
                        .await?;
                    self.publish(&databases, lease, published).await?;
                    self.put(SCHEDULE, &schedule, 0).await?;
                }
                anyhow::Ok(())
            };
            let saved = saved.await;
            self.lock().release(lease).await?;
            saved
        };
        let saved = saved.await;
        let maintained = self.maintain(&reports).await;
        let announced = self.publish(&databases, lease, published).await;
        saved.and(maintained).and(announced)
    }

    async fn publish(
        &mut self,
        databases: &Databases,
        lease: i64,
        published: &mut Option<Instance>,
    ) -> Result<()> {
        let is_here = |service: &&String| databases.find(service, &self.saver.configured).is_some();
        self.own.databases = databases.required.keys().filter(is_here).cloned().collect();
        self.own.files = self.saver.directory.list();
        if !self.own.databases.is_empty()
            && published
                .as_ref()
                .is_none_or(|old| old.databases != self.own.databases)
        {
            full_store::remember(&self.saver.app, &self.id(), &self.own).await?;
        }
        if published.as_ref() != Some(&self.own) {
            self.put(&format!("{INSTANCES}{}", self.id()), &self.own, lease)
                .await?;
            *published = Some(self.own.clone());
        }
        Ok(())
    }

    fn should_save(&mut self, reports: &Reports, databases: &Databases, interval_ms: i64) -> bool {
        let (now, schedule) = (now_ms(), reports.schedule.clone().unwrap_or_default());
        let is_due = schedule.failure.is_some()
            || now.abs_diff(schedule.since_ms) >= interval_ms.unsigned_abs()
            || reports.holders(&schedule.file).next().is_none()
            || databases
                .required
                .keys()
                .any(|it| !schedule.databases.contains(it));
        let mut others = reports
            .instances
            .values()
            .filter(|it| it.interval_ms.is_some());
        let is_best = others.all(|it| it.databases.len() <= self.own.databases.len());
        let lacks = !databases.are_among(reports.instances.values().flat_map(|it| &it.databases));
        self.lacks_since =
            (is_due && is_best && lacks).then(|| self.lacks_since.unwrap_or_else(Instant::now));
        if let Some(since) = self.lacks_since {
            let earlier = file_name(now - interval_ms, false);
            let mut files = reports.instances.values().flat_map(|it| it.files.keys());
            let has_recent = files.any(|it| !is_complete(it) && *it > earlier);
            if since.elapsed() < PATIENCE || (has_recent && schedule.failure.is_some()) {
                return false;
            }
        }
        is_due
            && is_best
            && self.started.elapsed() >= START_DELAY
            && !self.saves.must_wait()
            && file_name(now, true) != schedule.file
    }

    fn lock(&self) -> LeaderLock {
        LeaderLock::new(self.saver.app.kv(), self.keys.key(LOCK))
    }

    /// Saves a backup, and returns the new schedule.
    async fn save(
        &mut self,
        last: Option<Schedule>,
        databases: &Databases,
        interval_ms: i64,
    ) -> Result<Schedule> {
        let machine = self.own.machine.clone();
        let fresh = Schedule {
            since_ms: now_ms(),
            machine: machine.clone(),
            interval_ms,
            ..Schedule::default()
        };
        if last.is_none() {
            // From now on, a first backup that never ends becomes overdue.
            self.put(SCHEDULE, &fresh, 0).await?;
        }
        let last = last.unwrap_or_else(|| fresh.clone());
        let problem = match self.save_file().await {
            Ok((manifest, file)) => match manifest.lack() {
                None => {
                    tracing::info!(file, "saved a backup");
                    self.saves = Failures::default();
                    let databases = databases.required.keys().cloned().collect();
                    return Ok(Schedule {
                        file,
                        databases,
                        ..fresh
                    });
                }
                Some(text) => {
                    let had_them = manifest
                        .missing
                        .iter()
                        .any(|it| last.databases.contains(it));
                    let machine = if had_them {
                        last.machine.clone()
                    } else {
                        machine
                    };
                    Problem { machine, text }
                }
            },
            Err(error) => Problem {
                machine,
                text: format!("cannot save a backup: {error:#}"),
            },
        };
        tracing::error!(machine = problem.machine, "{}", problem.text);
        self.saves.add();
        Ok(Schedule {
            failure: Some(problem),
            ..last
        })
    }

    /// An incomplete backup must not take the room of complete ones.
    async fn save_file(&mut self) -> Result<(archive::Manifest, String)> {
        let (manifest, path, _work) = self
            .saver
            .save(Scope::System, self.lacks_since.is_none())
            .await?;
        let name = file_name(manifest.created_ms, manifest.missing.is_empty());
        directory::publish(&path, &self.saver.directory.path.join(&name))?;
        self.uploads.note_own_backup();
        Ok((manifest, name))
    }

    /// Updates the link, applies the retention and copies a backup. Says in the store what fails.
    async fn maintain(&mut self, reports: &Reports) -> Result<()> {
        let directory = &self.saver.directory;
        let last = reports.schedule.as_ref().map_or("", |it| &it.file);
        // A full store does not learn of later backups.
        let newest = directory
            .newest()
            .map(|(name, _)| name)
            .filter(|name| is_complete(name));
        let results = [
            directory.link_latest(last.max(newest.as_deref().unwrap_or_default())),
            directory.prune(self.keep, last),
        ];
        let mut errors = Vec::from_iter(
            results
                .into_iter()
                .filter_map(Result::err)
                .map(|error| format!("{error:#}")),
        );
        self.copy_next(reports, last).await;
        if self.copies.is_empty() {
            self.failed_copies = 0;
        }
        let lasting = self
            .copies
            .values()
            .next_back()
            .filter(|_| self.failed_copies >= COPY_ATTEMPTS);
        errors.extend(lasting.map(|(_, text)| text.clone()));
        self.uploads.run(&self.saver).await;
        errors.extend(self.uploads.error.clone());
        let (key, known) = (
            format!("{PROBLEMS}{}", self.id()),
            reports.problems.get(&self.id()),
        );
        if errors.is_empty() {
            return match known.is_some() && self.copies.is_empty() {
                true => self.delete(&key).await,
                false => Ok(()),
            };
        }
        let (is_due, text) = (!self.complaints.must_wait(), errors.join("; "));
        if is_due {
            // The log gets the failure also while the store refuses writes.
            tracing::error!("{text}");
            self.complaints.add();
        }
        if is_due || known.is_none() {
            let machine = self.own.machine.clone();
            self.put(&key, &Problem { machine, text }, 0).await?;
        }
        Ok(())
    }

    /// Copies the newest backup that this machine lacks and can get.
    async fn copy_next(&mut self, reports: &Reports, last: &str) {
        let all = reports.instances.values().flat_map(|it| it.files.keys());
        let all = BTreeSet::from_iter(all.filter(|it| is_backup(it)));
        let mut wanted = retained(all.iter().copied(), self.keep, now_ms());
        wanted.extend(all.iter().copied().filter(|it| *it == last));
        wanted.retain(|name| !self.own.files.contains_key(*name));
        self.copies.retain(|name, _| wanted.contains(name));
        for name in wanted.into_iter().rev() {
            if self
                .copies
                .get(name)
                .is_some_and(|(failures, _)| failures.must_wait())
            {
                continue;
            }
            match self.copy(name, reports, name == last).await {
                Ok(is_copied) => {
                    self.copies.remove(name);
                    if is_copied {
                        return;
                    }
                }
                Err(error) => {
                    let (failures, text) = self.copies.entry(name.clone()).or_default();
                    self.failed_copies += 1;
                    failures.add();
                    *text = format!("{error:#}");
                    return;
                }
            }
        }
    }

    /// Returns `false` if this disk is too full for an older backup.
    async fn copy(&self, name: &str, reports: &Reports, is_last: bool) -> Result<bool> {
        let (directory, holders) = (&self.saver.directory, Vec::from_iter(reports.holders(name)));
        let bytes = holders.iter().filter_map(|it| it.files.get(name)).max();
        let work = directory.work_folder()?;
        match directory.make_room(bytes.copied().unwrap_or_default(), is_last) {
            Ok(()) => self.fetch(name, &holders, work.path()).await.map(|()| true),
            Err(error) if is_last => Err(error.context("cannot copy the last backup")),
            Err(_) => Ok(false),
        }
    }

    async fn fetch(&self, name: &str, holders: &[&Instance], work: &Path) -> Result<()> {
        let (path, mut failure) = (work.join(name), anyhow!("no machine has {name}"));
        for holder in holders {
            let copy = async {
                let bytes = holder.files.get(name).copied().unwrap_or_default();
                let client = Client::new(&self.saver.app, &holder.url).await?;
                client.download((name, bytes), &path, drop).await?;
                archive::unpack(&path, None).await?;
                directory::publish(&path, &self.saver.directory.path.join(name))
            };
            match copy.await {
                Ok(()) => return Ok(()),
                Err(error) => {
                    failure = error.context(format!("cannot copy {name} from {}", holder.url))
                }
            }
            let _may_be_absent = fs::remove_file(&path);
        }
        Err(failure)
    }

    async fn put(&self, name: &str, value: &(impl Serialize + Sync), lease: i64) -> Result<()> {
        let put = request::put(self.keys.key(name), serde_json::to_vec(value)?);
        self.saver.app.kv().put(PutRequest { lease, ..put }).await?;
        Ok(())
    }

    async fn delete(&self, name: &str) -> Result<()> {
        let delete = request::delete(self.keys.key(name));
        self.saver.app.kv().delete_range(delete).await?;
        Ok(())
    }
}
