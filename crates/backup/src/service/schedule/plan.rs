//! Decides when an instance saves, copies and uploads a backup. This module does no I/O, and reads
//! no clock. Unless `--backup-interval` is off, each round has these steps:
//!
//! | step | rule | decided by |
//! |---|---|---|
//! | save | when a backup [is due](is_due), one of the instances with the most databases saves it | [`Saves`] |
//! | link | `latest.tar.gz` names the last complete backup | [`link_target`] |
//! | delete | each machine keeps the newest `--backup-keep` backups | [`retention`] |
//! | copy | each machine fetches one backup that it lacks, the newest first | [`Copies`] |
//! | upload | the bucket gets the newest backup | [`Uploads`] |
//! | report | the failures of the last four steps raise an alert | [`Problems`] |
//!
//! If no instance has one of the databases, the backup is incomplete. It counts as failed, so the
//! next complete backup stays due. A failed save, copy or upload is retried after 5 s, and the
//! pause doubles up to 5 minutes.
//!
//! For example, with an interval of one hour, machine A has the databases and saves at 12:00. B
//! copies the file. At 12:30, A is lost. B saves an incomplete backup at 13:00:15 and then hourly,
//! and keeps the backup of 12:00. When A returns, it saves a complete backup within seconds.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use catena_util::millis;

use super::failures::Failures;
use crate::{
    archive::Manifest,
    databases::Databases,
    names::{file_name, is_backup, is_complete},
    records::{Instance, Problem, Reports, Schedule},
    retention::{self, Files},
};

/// After its start, an instance lets services claim their databases, and other instances appear.
const START_DELAY: Duration = Duration::from_secs(4);

/// How long a backup waits for a missing database, whose machine may be restarting.
const DATABASE_WAIT: Duration = Duration::from_secs(15);

/// The pause before the store is asked again whether it is full.
const FULLNESS_CHECK_PAUSE: Duration = Duration::from_secs(4);

/// The failed copies before an alert. The other machine may just have stopped, and its key lasts
/// for some seconds.
const COPY_ATTEMPTS: u32 = 3;

/// `--backup-interval` and `--backup-keep`.
#[derive(Clone, Copy)]
pub(crate) struct Policy {
    pub(crate) interval: Duration,
    pub(crate) keep: usize,
}

/// The time of a decision.
#[derive(Clone, Copy)]
pub(super) struct Now {
    /// Milliseconds since 1970, for the age of backups.
    pub(super) wall_ms: i64,
    /// The monotonic time since the start of the instance, for pauses.
    pub(super) uptime: Duration,
}

/// The state of the system at the start of a round.
pub(super) struct State {
    pub(super) reports: Reports,
    pub(super) databases: Databases,
}

/// Whether an instance saves a backup, or why it does not.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Verdict {
    Save,
    NotDue,
    /// An instance with more databases saves it.
    LeaveToOther,
    /// No running instance has one of the databases.
    WaitForDatabase,
    /// The instance has just started or failed, or the last backup has the name of this second.
    Pause,
}

/// Decides when to save.
#[derive(Default)]
pub(super) struct Saves {
    /// Since when this instance should save, while a database is missing.
    lacks_since: Option<Duration>,
    fullness_checked_at: Duration,
    failures: Failures,
}

impl Saves {
    /// Several instances can get [`Verdict::Save`]. The lock in the store then chooses one.
    pub(super) fn decide(
        &mut self,
        state: &State,
        own: &Instance,
        policy: Policy,
        now: Now,
    ) -> Verdict {
        let schedule = state.reports.schedule.clone().unwrap_or_default();
        let instances = || state.reports.instances.values();
        // The wait for a database begins anew, unless this round also finds one missing.
        let lacks_since = self.lacks_since.take().unwrap_or(now.uptime);

        if !is_due(state, &schedule, policy, now) {
            return Verdict::NotDue;
        }

        let mut scheduled = instances().filter(|other| other.interval_ms.is_some());
        if scheduled.any(|other| other.databases.len() > own.databases.len()) {
            return Verdict::LeaveToOther;
        }

        let offered = instances().flat_map(|instance| &instance.databases);
        if !state.databases.are_among(offered) {
            self.lacks_since = Some(lacks_since);

            // Once the failure is recorded, one incomplete backup in each interval is enough.
            let is_covered =
                schedule.failure.is_some() && has_recent_incomplete(&state.reports, policy, now);
            if now.uptime < lacks_since + DATABASE_WAIT || is_covered {
                return Verdict::WaitForDatabase;
            }
        }

        let is_name_taken = file_name(now.wall_ms, true) == schedule.file;
        if now.uptime < START_DELAY || self.failures.must_wait(now.uptime) || is_name_taken {
            return Verdict::Pause;
        }
        Verdict::Save
    }

    /// Whether to save now if the store turns out to be full. Instances cannot coordinate through a
    /// full store, so each then saves when its own newest backup is older than the interval.
    pub(super) fn decide_alone(&mut self, files: &Files, policy: Policy, now: Now) -> bool {
        let interval_ago = file_name(now.wall_ms - millis(policy.interval), true);
        let is_due = retention::newest(files, now.wall_ms).is_none_or(|name| *name < interval_ago);
        let has_just_checked = now.uptime < self.fullness_checked_at + FULLNESS_CHECK_PAUSE;
        if !is_due || has_just_checked || self.failures.must_wait(now.uptime) {
            return false;
        }

        self.fullness_checked_at = now.uptime;
        true
    }

    /// Whether a full disk loses old backups for the new one. An incomplete backup must not take
    /// the room of complete ones.
    pub(super) fn may_delete(&self) -> bool {
        self.lacks_since.is_none()
    }

    pub(super) fn record_success(&mut self) {
        self.failures = Failures::default();
    }

    pub(super) fn record_failure(&mut self, now: Now) {
        self.failures.add(now.uptime);
    }
}

fn is_due(state: &State, last: &Schedule, policy: Policy, now: Now) -> bool {
    let has_failed = last.failure.is_some();
    let is_old = now.wall_ms.abs_diff(last.since_ms) >= millis(policy.interval).unsigned_abs();
    let is_on_no_machine = state.reports.holders(&last.file).next().is_none();

    let mut required = state.databases.required.keys();
    let lacks_new_database = required.any(|service| !last.databases.contains(service));

    has_failed || is_old || is_on_no_machine || lacks_new_database
}

fn has_recent_incomplete(reports: &Reports, policy: Policy, now: Now) -> bool {
    let interval_ago = file_name(now.wall_ms - millis(policy.interval), false);
    reports
        .files()
        .any(|name| !is_complete(name) && *name > interval_ago)
}

/// The failure if a backup that `machine` has saved is incomplete. If the last complete backup had
/// a database that is missing now, the machine of that backup needs attention.
pub(super) fn incompleteness(
    manifest: &Manifest,
    last: &Schedule,
    machine: &str,
) -> Option<Problem> {
    let text = manifest.lack()?;
    let mut missing = manifest.missing.iter();
    let machine = if missing.any(|service| last.databases.contains(service)) {
        last.machine.clone()
    } else {
        machine.to_owned()
    };
    Some(Problem { machine, text })
}

/// The schedule's `last` backup, or a later complete one, which a full store could not record.
pub(super) fn link_target<'a>(files: &'a Files, last: &'a str, now: Now) -> &'a str {
    match retention::newest(files, now.wall_ms) {
        Some(newest) if is_complete(newest) => last.max(newest.as_str()),
        Some(_) | None => last,
    }
}

/// Decides which backups to fetch from other machines.
#[derive(Default)]
pub(super) struct Copies {
    /// The backups that could not be copied, each with the text for its alert.
    failed: BTreeMap<String, (Failures, String)>,
    /// The failed attempts since a round last ended with `failed` empty.
    failed_attempts: u32,
}

impl Copies {
    /// The backups that this machine lacks and would keep, the newest first.
    pub(super) fn decide<'a>(
        &mut self,
        reports: &'a Reports,
        own: &Files,
        policy: Policy,
        now: Now,
    ) -> Vec<&'a String> {
        if self.failed.is_empty() {
            self.failed_attempts = 0;
        }

        let mut wanted = BTreeSet::from_iter(reports.files().filter(|name| is_backup(name)));
        let kept = retention::retained(wanted.clone(), policy.keep, now.wall_ms);
        wanted.retain(|name| kept.contains(name) || *name == reports.last_file());
        wanted.retain(|name| !own.contains_key(*name));
        self.failed.retain(|name, _| wanted.contains(name));

        let mut ready = Vec::new();
        for name in wanted.into_iter().rev() {
            let failed = self.failed.get(name);
            if failed.is_none_or(|(failures, _)| !failures.must_wait(now.uptime)) {
                ready.push(name);
            }
        }
        ready
    }

    pub(super) fn record_failure(&mut self, name: &str, text: String, now: Now) {
        let (failures, last_text) = self.failed.entry(name.to_owned()).or_default();
        failures.add(now.uptime);
        *last_text = text;
        self.failed_attempts += 1;
    }

    pub(super) fn forget_failures(&mut self, name: &str) {
        self.failed.remove(name);
    }

    /// The failure of the newest backup, once it deserves an alert.
    pub(super) fn problem(&self) -> Option<String> {
        let (_, text) = self.failed.values().next_back()?;
        (self.failed_attempts >= COPY_ATTEMPTS).then(|| text.clone())
    }
}

/// Decides when to make sure that the bucket has the newest backup of this machine.
///
/// An instance does that at its start, and when it has saved a backup. For a copy, it waits a
/// quarter of the interval, and then usually finds the backup in the bucket. So uploads need no
/// lock, and continue while the store is full.
pub(super) struct Uploads {
    /// `None` while the bucket has the newest backup.
    due_at: Option<Duration>,
    /// The last backup that was found in the bucket.
    uploaded: String,
    failures: Failures,
    /// Why the last attempt has failed.
    problem: Option<String>,
}

impl Uploads {
    pub(super) fn new() -> Self {
        Self {
            due_at: Some(Duration::ZERO),
            uploaded: String::new(),
            failures: Failures::default(),
            problem: None,
        }
    }

    /// The backup to upload now.
    pub(super) fn decide<'a>(
        &mut self,
        files: &'a Files,
        policy: Policy,
        now: Now,
    ) -> Option<&'a String> {
        let newest = retention::newest(files, now.wall_ms);
        let Some(name) = newest.filter(|name| **name != self.uploaded) else {
            self.due_at = None;
            return None;
        };

        let due_at = *self.due_at.get_or_insert(now.uptime + policy.interval / 4);
        (now.uptime >= due_at && !self.failures.must_wait(now.uptime)).then_some(name)
    }

    pub(super) fn record_own_backup(&mut self) {
        self.due_at = Some(Duration::ZERO);
        self.failures = Failures::default();
    }

    pub(super) fn record_success(&mut self, name: &str) {
        *self = Self {
            due_at: None,
            uploaded: name.to_owned(),
            ..Self::new()
        };
    }

    pub(super) fn record_failure(&mut self, text: String, now: Now) {
        self.problem = Some(text);
        self.failures.add(now.uptime);
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.problem.clone()
    }
}

/// What happens to the [`Problem`] of an instance in the store.
#[derive(Debug, PartialEq)]
pub(super) enum Report {
    Leave,
    Delete,
    Write,
    LogAndWrite,
}

/// Limits how often a lasting problem is written to the store and the log.
#[derive(Default)]
pub(super) struct Problems {
    logged: Failures,
}

impl Problems {
    /// `found` has the problems of this round, and `stored` is the one in the store.
    pub(super) fn decide(
        &mut self,
        found: &[String],
        stored: Option<&Problem>,
        copies: &Copies,
        now: Now,
    ) -> Report {
        if found.is_empty() {
            // After a restart, a copy can still fail, but not yet often enough for an alert.
            let is_resolved = stored.is_some() && copies.failed.is_empty();
            return if is_resolved {
                Report::Delete
            } else {
                Report::Leave
            };
        }

        if !self.logged.must_wait(now.uptime) {
            self.logged.add(now.uptime);
            Report::LogAndWrite
        } else if stored.is_none() {
            Report::Write
        } else {
            Report::Leave
        }
    }
}
