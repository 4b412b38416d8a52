//! The health checks of the backup service. The last backup is good if it is recent, and in two places.

use std::time::Duration;

use catena_collector::{
    alerts::{AlertKind, span, time},
    health::{Check, CheckSource, State},
};
use catena_util::now_ms;
use tokio::time::timeout;

use crate::records::{Deletion, Instance, Records, Reports, SERVICE, Schedule};

/// A backup that is due may take a quarter of the interval, within these limits.
const DELAY_MS_MIN: i64 = 30_000;
const DELAY_MS_MAX: i64 = 900_000;

#[tonic::async_trait]
impl CheckSource for Records {
    fn alert_kind(&self) -> AlertKind {
        AlertKind::Backup
    }

    async fn checks(&self, limit: Duration) -> Vec<Check> {
        match timeout(limit, self.read()).await {
            Ok(Ok(reports)) => {
                let mut checks = checks(&reports, now_ms());
                let by_revision = reports.deletions.chunk_by(|a, b| a.revision == b.revision);
                checks.extend(by_revision.map(|deletions| self.check_deletions(deletions)));
                checks
            }
            Ok(Err(error)) => vec![unknown(&error.to_string())],
            Err(_elapsed) => vec![unknown("no answer")],
        }
    }

    /// Deletes the problems of a machine or of a revision, and a schedule that no instance follows.
    async fn forget(&self, place: &str) -> catena_client::Result<()> {
        let reports = self.read().await?;
        for (id, problem) in &reports.problems {
            if problem.machine == place {
                self.delete_problem(id).await?;
            }
        }
        for deletion in &reports.deletions {
            if place_of(deletion) == place {
                self.delete_deletion(deletion).await?;
            }
        }

        if reports.interval_ms().is_none() {
            self.delete_schedule().await?;
        }
        Ok(())
    }

    async fn databases_on(&self, host: &str) -> catena_client::Result<Vec<String>> {
        let instances = self.read().await?.instances.into_values();
        let on_host = instances.filter(|instance| instance.machine == host);
        let lists = on_host.flat_map(|instance| [instance.databases, instance.old_databases]);
        Ok(lists.flatten().collect())
    }
}

impl Records {
    /// The deletions belong to one revision. Their alert has the kind `backup`.
    fn check_deletions(&self, deletions: &[Deletion]) -> Check {
        let revision = deletions[0].revision;
        let prefixes = Vec::from_iter(deletions.iter().map(|deletion| deletion.prefix.as_str()));
        let detail = format!(
            "revision {revision} has deleted keys that Catena needs, below {}",
            prefixes.join(", ")
        );
        let advice = format!(
            "`catena backup recover --undo {revision}` shows the repair, and --apply makes it. If \
             the deletion was intended, or is repaired from a backup, run `catena etcdctl del \
             --prefix {}`",
            self.deletions_prefix(revision)
        );

        let place = place_of(&deletions[0]);
        let mut check = Check::of_alert(AlertKind::Backup, (SERVICE, &place), detail);
        check.name = "keys";
        check.subject = place;
        check.with(State::Failure, advice).critical()
    }
}

fn place_of(deletion: &Deletion) -> String {
    format!("revision {}", deletion.revision)
}

fn checks(reports: &Reports, now_ms: i64) -> Vec<Check> {
    let mut checks = Vec::new();
    for problem in reports.problems.values() {
        checks.push(failure(&problem.machine, &problem.text));
    }
    checks.push(match &reports.schedule {
        Some(schedule) => check_last(reports, schedule, now_ms),
        None => check_without_schedule(reports),
    });
    let instances = reports.instances.values();
    checks.extend(instances.filter_map(|instance| check_old_databases(reports, instance)));

    // The last check for an alert counts. The sort is stable, so a critical failure stays last.
    checks.sort_by_key(|check| check.state);
    checks
}

/// An old file does no harm if the database has moved to another machine.
fn check_old_databases(reports: &Reports, instance: &Instance) -> Option<Check> {
    let mut old = instance.old_databases.clone();
    for other in reports.instances.values() {
        old.retain(|service| !other.databases.contains(service));
    }
    if old.is_empty() {
        return None;
    }

    let detail = format!(
        "these SQLite databases lack their latest changes, and are neither served nor saved: {}",
        old.join(", ")
    );
    let advice = "stop Catena on this machine, and run `catena backup restore --databases-only` with \
                  the last complete backup of another machine. To use the files as they are, run the \
                  commands `catena ctl database use` in this machine's log";
    let check = Check::of_alert(AlertKind::Backup, (SERVICE, &instance.machine), detail);
    Some(check.with(State::Failure, advice).critical())
}

fn check_without_schedule(reports: &Reports) -> Check {
    let check = |detail| Check::new("backup", "", detail);
    if reports.instances.is_empty() {
        let advice =
            "start `catena run backup` on several machines, in the processes of their services";
        check("none is scheduled").with(State::Warning, advice)
    } else if reports.interval_ms().is_some() {
        check("the first one is due").with(State::Warning, "wait for some seconds")
    } else {
        check("--backup-interval is off; `catena backup` saves one")
    }
}

fn check_last(reports: &Reports, schedule: &Schedule, now_ms: i64) -> Check {
    let age_ms = now_ms.saturating_sub(schedule.since_ms).max(0);
    let since = time(schedule.since_ms);
    let last = if schedule.file.is_empty() {
        format!("none was saved since {since}")
    } else {
        let age = span(age_ms as f64 / 1e3);
        format!("the last was saved {age} ago, at {since}")
    };

    if let Some(problem) = &schedule.failure {
        return failure(&problem.machine, &format!("{}; {last}", problem.text)).critical();
    }

    let interval_ms = reports.interval_ms().unwrap_or(schedule.interval_ms);
    let delay_ms = (interval_ms / 4).clamp(DELAY_MS_MIN, DELAY_MS_MAX);
    if age_ms > interval_ms.saturating_add(delay_ms) {
        return failure(&schedule.machine, &format!("the backup is overdue; {last}")).critical();
    }

    if schedule.since_ms > now_ms.saturating_add(delay_ms) {
        let detail = format!("the last backup is dated {since}, so a clock is wrong");
        return failure(&schedule.machine, &detail);
    }

    let holders = reports.holders(&schedule.file);
    let mut machines = Vec::from_iter(holders.map(|holder| holder.machine.as_str()));
    machines.dedup();
    let mut instances = reports.instances.values();
    let is_in_bucket = instances.any(|instance| instance.uploaded == schedule.file);

    let check = |detail| Check::of_alert(AlertKind::Backup, (SERVICE, ""), detail);
    let advice = "wait for the next backup and its copies; `catena run backup` must run on at \
                  least two machines";
    match machines[..] {
        [] if schedule.file.is_empty() => check(last).with(State::Warning, advice),
        [_, ..] if is_in_bucket => check(format!(
            "{last}; it is on {}, and in the bucket",
            machines.join(", ")
        )),
        [] => check(format!("{last}; no running machine has it")).with(State::Warning, advice),
        [only] => check(format!("{last}; only {only} has it")).with(State::Warning, advice),
        _ => check(format!("{last}; it is on {}", machines.join(", "))),
    }
}

fn failure(machine: &str, detail: &str) -> Check {
    let advice = "remove the cause, and the service tries again by itself; if the machine or the \
                  schedule was removed on purpose, close the incident with \
                  `catena ctl alerts close ID`";
    Check::of_alert(AlertKind::Backup, (SERVICE, machine), detail).with(State::Failure, advice)
}

fn unknown(cause: &str) -> Check {
    let detail = format!("cannot read the state of the backups: {cause}");
    let advice = "this check needs a quorum, and the right to read the keys of the collector";
    Check::of_alert(AlertKind::Backup, ("", ""), detail).with(State::Unknown, advice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::Problem;

    const MINUTE_MS: i64 = 60_000;

    /// An hourly schedule, whose last backup the machine `a` has saved at the time 0.
    fn reports(holders: &[&str]) -> Reports {
        let schedule = Schedule {
            file: "last".to_owned(),
            machine: "a".to_owned(),
            interval_ms: 60 * MINUTE_MS,
            ..Schedule::default()
        };
        let mut reports = Reports {
            schedule: Some(schedule),
            ..Reports::default()
        };

        for (id, &machine) in holders.iter().enumerate() {
            let instance = Instance {
                machine: machine.to_owned(),
                files: [("last".to_owned(), 1)].into(),
                ..Instance::default()
            };
            reports.instances.insert(id.to_string(), instance);
        }
        reports
    }

    #[test]
    fn backup_is_good_only_if_it_is_recent_and_in_two_places() {
        let mut uploaded = reports(&["a"]);
        uploaded.instances.get_mut("0").unwrap().uploaded = "last".to_owned();

        for (reports, minute, state, detail) in [
            (Reports::default(), 0, State::Warning, "none is scheduled"),
            (reports(&[]), 0, State::Warning, "no running machine"),
            (reports(&["a"]), 0, State::Warning, "only a has it"),
            (reports(&["a", "a"]), 0, State::Warning, "only a has it"),
            (reports(&["a", "b"]), 75, State::Ok, "it is on a, b"),
            (reports(&["a", "b"]), 76, State::Failure, "overdue"),
            (
                reports(&["a", "b"]),
                -60,
                State::Failure,
                "a clock is wrong",
            ),
            (uploaded, 0, State::Ok, "in the bucket"),
        ] {
            let check = checks(&reports, minute * MINUTE_MS).remove(0);
            assert_eq!(check.state, state, "{check:?}");
            assert!(check.detail.contains(detail), "{check:?}");
        }
    }

    #[test]
    fn old_database_fails_unless_another_machine_has_the_present_one() {
        let mut reports = reports(&["a", "b"]);
        let worst = |reports: &Reports| checks(reports, 0).pop().unwrap().state;

        reports.instances.get_mut("0").unwrap().old_databases = vec!["user".to_owned()];
        assert_eq!(worst(&reports), State::Failure);
        reports.instances.get_mut("1").unwrap().databases = vec!["user".to_owned()];
        assert_eq!(worst(&reports), State::Ok);
    }

    #[test]
    fn worst_check_of_a_machine_is_the_last() {
        let mut reports = reports(&["a", "b"]);
        let problem = Problem {
            machine: "a".to_owned(),
            text: "cannot copy".to_owned(),
        };
        reports.problems.insert("0".to_owned(), problem);

        for (minute, detail) in [(0, "cannot copy"), (120, "overdue")] {
            let check = checks(&reports, minute * MINUTE_MS).pop().unwrap();
            assert_eq!(check.subject, "catena-backup a");
            assert!(check.detail.contains(detail), "{check:?}");
        }
    }
}
