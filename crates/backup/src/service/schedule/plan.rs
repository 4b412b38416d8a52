//! Decides when an instance saves, copies and uploads a backup. This module does no I/O, and reads
//! no clock. Unless `--backup-interval` is off, each round has these steps:
//!
//! | step | rule | decided by |
//! |---|---|---|
//! | save | when the last backup [is old](Age) or [not enough](is_due_early), one of the instances with the most databases saves it | [`Saves`] |
//! | link | `latest.tar.gz` names the last complete backup | [`link_target`] |
//! | delete | each machine keeps the history of `--backup-keep` | [`retention`] |
//! | copy | each machine fetches one backup that it lacks, the newest first | [`Copies`] |
//! | upload | the bucket gets the newest backup | [`Uploads`] |
//! | report | the failures of the last four steps raise an alert | [`Problems`] |
//!
//! If no instance has one of the databases, or a deletion of keys is reported, the backup is incomplete.
//! It counts as failed, so the next complete backup stays due. A failed save, copy or upload is retried
//! after 5 s, and the pause doubles up to 5 minutes.
//!
//! For example, with an interval of one hour, machine A has the databases and saves at 12:00. B
//! copies the file. At 12:30, A is lost. B saves an incomplete backup at 13:00:15 and then hourly,
//! and keeps the backup of 12:00. When A returns, it saves a complete backup within seconds.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use catena_util::millis;

use super::{
    age::{Age, Now},
    failures::Failures,
};
use crate::{
    archive::Manifest,
    databases::Databases,
    names::{is_backup, is_complete, time_ms},
    records::{Instance, Problem, Reports, Schedule},
    retention::{self, Files, Policy},
};

/// After its start, an instance lets services claim their databases, and other instances appear.
const START_DELAY: Duration = Duration::from_secs(4);

/// How long a backup waits for a missing database, whose machine may be restarting.
const DATABASE_WAIT: Duration = Duration::from_secs(15);

/// If the schedule disappears, other keys may be deleted too. Their report needs this time.
const DELETION_WAIT: Duration = Duration::from_secs(15);

/// The pause before the store is asked again whether it is full.
const FULLNESS_CHECK_PAUSE: Duration = Duration::from_secs(4);

/// The failed copies before an alert. The other machine may just have stopped, and its key lasts
/// for some seconds.
const COPY_ATTEMPTS: u32 = 3;

/// The date of the last backup is corrected if it is wrong by more than this.
const DATE_ERROR_MS_MAX: u64 = 10_000;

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
    /// The instance has just started or failed, or keys were deleted.
    Pause,
}

/// Decides when to save.
#[derive(Default)]
pub(super) struct Saves {
    /// Since when this instance should save, while a database is missing.
    lacks_since: Option<Duration>,
    /// Of the schedule's last backup, of the newest incomplete one, and of the newest on this machine.
    last_age: Age,
    incomplete_age: Age,
    own_age: Age,
    fullness_checked_at: Duration,
    /// When the store has last had a schedule.
    schedule_seen_at: Option<Duration>,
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

        let age = self
            .last_age
            .measure(&schedule.file, schedule.since_ms, now);
        let incomplete = state
            .reports
            .files()
            .filter(|name| !is_complete(name))
            .max();
        let has_recent_incomplete = is_recent(&mut self.incomplete_age, incomplete, policy, now);

        if state.reports.schedule.is_some() {
            self.schedule_seen_at = Some(now.uptime);
        } else if self
            .schedule_seen_at
            .is_some_and(|seen_at| now.uptime < seen_at + DELETION_WAIT)
        {
            return Verdict::Pause;
        }

        if age < policy.interval && !is_due_early(state, &schedule) {
            return Verdict::NotDue;
        }

        // Once the failure is recorded, one incomplete backup in each interval is enough.
        let is_covered = schedule.failure.is_some() && has_recent_incomplete;
        if is_covered && !state.reports.deletions.is_empty() {
            return Verdict::Pause;
        }

        let mut scheduled = instances().filter(|other| other.interval_ms.is_some());
        if scheduled.any(|other| other.databases.len() > own.databases.len()) {
            return Verdict::LeaveToOther;
        }

        let offered = instances().flat_map(|instance| &instance.databases);
        if !state.databases.are_among(offered) {
            self.lacks_since = Some(lacks_since);
            if now.uptime < lacks_since + DATABASE_WAIT || is_covered {
                return Verdict::WaitForDatabase;
            }
        }

        if now.uptime < START_DELAY || self.failures.must_wait(now.uptime) {
            return Verdict::Pause;
        }
        Verdict::Save
    }

    /// The date of the last backup, if this machine has saved it and its clock has been set since. The
    /// health checks have only that date, so they would otherwise alert too early or too late.
    pub(super) fn corrected_date(
        &mut self,
        last: &Schedule,
        own: &Instance,
        now: Now,
    ) -> Option<i64> {
        // Before the first backup, the measured age is that of a missing schedule.
        if last.file.is_empty() {
            return None;
        }

        let date_ms = now.wall_ms - millis(self.last_age.measure(&last.file, last.since_ms, now));
        let is_wrong = date_ms.abs_diff(last.since_ms) > DATE_ERROR_MS_MAX;
        (is_wrong && last.machine == own.machine).then_some(date_ms)
    }

    /// Whether to save now if the store turns out to be full. Instances cannot coordinate through a
    /// full store, so each then saves when its own newest backup is older than the interval.
    pub(super) fn decide_alone(&mut self, files: &Files, policy: Policy, now: Now) -> bool {
        let is_due = !is_recent(&mut self.own_age, retention::newest(files), policy, now);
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

/// Whether a backup is due before the end of the interval.
fn is_due_early(state: &State, last: &Schedule) -> bool {
    let has_failed = last.failure.is_some();
    let is_on_no_machine = state.reports.holders(&last.file).next().is_none();

    let mut required = state.databases.required.keys();
    let lacks_new_database = required.any(|service| !last.databases.contains(service));

    has_failed || is_on_no_machine || lacks_new_database
}

fn is_recent(age: &mut Age, name: Option<&String>, policy: Policy, now: Now) -> bool {
    let text = name.map_or("", String::as_str);
    age.measure(text, time_ms(text), now) < policy.interval && name.is_some()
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
pub(super) fn link_target<'a>(files: &'a Files, last: &'a str) -> &'a str {
    match retention::newest(files) {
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
        let kept = retention::retained(wanted.clone(), policy);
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

/// How often an instance checks that an uploaded backup is still in the bucket.
const RECHECK_INTERVAL: Duration = Duration::from_secs(300);

/// Decides when to make sure that the bucket has the newest backup of this machine.
///
/// An instance does that at its start, and when it has saved a backup. For a copy, it waits a
/// quarter of the interval, and then usually finds the backup in the bucket. So uploads need no
/// lock, and continue while the store is full.
pub(super) struct Uploads {
    /// `None` while the bucket has the newest backup.
    due_at: Option<Duration>,
    /// The last backup that was found in the bucket.
    pub(super) uploaded: String,
    recheck_at: Option<Duration>,
    /// The last backup that this instance has saved.
    saved: String,
    uploaded_by_others: String,
    failures: Failures,
    /// Why the last attempt has failed.
    problem: Option<String>,
}

impl Uploads {
    pub(super) fn new() -> Self {
        Self {
            due_at: Some(Duration::ZERO),
            uploaded: String::new(),
            recheck_at: None,
            saved: String::new(),
            uploaded_by_others: String::new(),
            failures: Failures::default(),
            problem: None,
        }
    }

    /// The backup to upload now. `last` is that of the schedule, or empty. Other files can be from before
    /// a restore, and would pass for backups of the restored store.
    pub(super) fn decide<'a>(
        &mut self,
        files: &'a Files,
        last: &str,
        policy: Policy,
        now: Now,
    ) -> Option<&'a String> {
        let name = retention::newest(files)?;
        let is_current = *name == self.saved || (!last.is_empty() && name.as_str() >= last);
        if !is_current {
            return None;
        }
        if *name == self.uploaded {
            self.due_at = None;
            let recheck_at = *self.recheck_at.get_or_insert(now.uptime + RECHECK_INTERVAL);
            return (now.uptime >= recheck_at && !self.failures.must_wait(now.uptime))
                .then_some(name);
        }

        let due_at = *self.due_at.get_or_insert(now.uptime + policy.interval / 4);
        (now.uptime >= due_at && !self.failures.must_wait(now.uptime)).then_some(name)
    }

    pub(super) fn record_own_backup(&mut self, name: &str) {
        name.clone_into(&mut self.saved);
        self.due_at = Some(Duration::ZERO);
        self.failures = Failures::default();
    }

    /// Ends the pause after a failure, once for each backup that another instance uploads.
    pub(super) fn retry_if_others_succeed(&mut self, reports: &Reports) {
        let newest = reports
            .instances
            .values()
            .map(|other| &other.uploaded)
            .max();
        if let Some(newest) = newest.filter(|newest| **newest > self.uploaded_by_others) {
            newest.clone_into(&mut self.uploaded_by_others);
            self.failures = Failures::default();
        }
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
            self.logged = Failures::default();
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
