//! [`StoreState`]: what the members of the store have answered, and the checks that follow from it.

use std::collections::BTreeMap;

use catena_exporter::Metric;
use tokio::sync::watch;

use super::{Check, Progress, State};
use crate::alerts::{AlertKind, REACHED, STORE, span, time};

/// The share of the quota above which a store gets a warning. Members that compact by themselves
/// stay below it.
const QUOTA_WARNING: f64 = 0.7;

/// A member that has healed, or has returned with an old disk, raises an alert for a short time, and
/// has a warning for a day.
const HEALED_ALERT_MS: i64 = 60_000;
const HEALED_WARNING_MS: i64 = 86_400_000;

const FIND_CAUSE: &str = "its log has the cause; check its disk. Keep member.damaged in its data directory until you are sure that no \
    write is missing (docs/store/rollbacks.md)";
const FIND_ROLLBACK: &str = "find out what has put its disk back; a rollback while another member is down can lose writes \
    (docs/store/rollbacks.md)";
const COMPARE_HASHES: &str = "start all members, so that a majority can decide; the log of this member names those that differ";
const START_MEMBER: &str = "start the member there, or read its log and check the network; if its data is lost, or from another \
    backup, replace it with `catena cluster replace HOST` or `catena rebuild`";
const FIND_MEMBER: &str = "start the member there, or read its log and check the network";
const CORRECT_ENDPOINT: &str = "start the member there, open its port in the firewall, or correct --endpoints, and for TLS --cacert, \
    --cert and --key; `catena up` and `catena dev` start a store on this machine";
const COMPACT: &str = "a full store refuses writes: start the members with --auto-compaction-retention 1h, or run `etcdctl compaction \
    REVISION`; then run `etcdctl defrag --cluster`. If the live data needs the space, raise --quota-backend-bytes";
const MAKE_ROOM: &str =
    "make room on its disk for a copy of the data; `etcdctl defrag` on that member names the cause";
const DISARM: &str = "delete keys, then run `etcdctl compaction REVISION`, `etcdctl defrag --cluster` and `etcdctl alarm disarm`; or \
    start all members with a higher --quota-backend-bytes, then run `etcdctl alarm disarm`";

/// What the store of this process has last answered. The collector and the console need it to start.
pub type StoreHealth = watch::Receiver<StoreState>;

/// The store, as one process sees it.
#[derive(Clone, Debug, Default)]
pub struct StoreState {
    /// The result of a linearizable read.
    pub quorum: Quorum,
    /// The members; the endpoints, if no member has listed the members.
    pub members: Vec<MemberState>,
    /// The endpoints that do not answer and belong to no member, each with its error.
    pub stray_endpoints: Vec<(String, String)>,
    /// Two URLs that serve linearizable reads, although one does not list the other as a member.
    pub split: Option<[String; 2]>,
}

/// The result of a linearizable read, from the least to the most conclusive.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quorum {
    /// No read has ended yet.
    #[default]
    Unknown,
    /// It has failed.
    Lost,
    /// The store has refused the login, with this error.
    Refused(String),
    /// A majority has confirmed it.
    Confirmed,
}

/// A member of the store.
#[derive(Clone, Debug)]
pub struct MemberState {
    /// Its name; `None` for an endpoint whose member is unknown.
    pub name: Option<String>,
    /// Its URL.
    pub address: String,
    /// Whether it does not vote.
    pub is_learner: bool,
    /// Whether it answers.
    pub contact: Contact,
}

/// The result of asking a member.
#[derive(Clone, Debug)]
pub enum Contact {
    /// It has answered.
    Answers(Answer),
    /// It has not answered; with the error.
    Fails(String),
    /// It cannot be asked, for this reason.
    Impossible(&'static str),
}

/// What a member says about itself. Some values are missing with etcd, or without a login.
#[derive(Clone, Debug, Default)]
pub struct Answer {
    /// Its id.
    pub id: Option<u64>,
    /// Whether it knows a leader.
    pub has_leader: Option<bool>,
    /// Whether it leads.
    pub is_leader: bool,
    /// Whether the store has the alarm NOSPACE.
    pub is_full: bool,
    /// Whether the member has the alarm CORRUPT.
    pub is_corrupt: bool,
    /// Whether the member cannot write its audit log.
    pub loses_audit_records: bool,
    /// Whether the member's automatic defragmentation fails.
    pub cannot_defragment: bool,
    /// The size and the quota of its data, in bytes.
    pub quota: Option<(f64, f64)>,
    /// The used and the whole space of its disk, in bytes.
    pub disk: Option<(f64, f64)>,
    /// The end of its first certificate, in seconds since 1970.
    pub expiry: Option<f64>,
    /// The same for the last certificate of each client, after its name.
    pub client_expiries: Vec<(String, f64)>,
    /// When it has replaced its data, in seconds since 1970.
    pub healed: Option<f64>,
    /// Whether its replaced data differed from that of the majority.
    pub keeps_other_history: bool,
    /// Whether its hash differs from that of another member, and healing does not resolve this.
    pub has_hash_mismatch: bool,
    /// Whether it does its work.
    pub progress: Progress,
}

impl Answer {
    /// Reads the metrics of a member, in Prometheus's format.
    pub fn from_metrics(text: &str) -> Self {
        let all = catena_exporter::metrics(text);
        let value = |name: &str| all.iter().find(|it| it.name == name).map(|it| it.value);
        let set = |name: &'static str| {
            all.iter()
                .filter(move |it| it.name == name && it.value > 0.0)
        };
        let id_in = |it: &Metric, label: &str| u64::from_str_radix(it.labels.get(label)?, 16).ok();
        let id = set("etcd_server_id").find_map(|it| id_in(it, "server_id"));
        let alarms = |kind: &'static str| {
            let is_kind =
                move |it: &&Metric| it.labels.get("alarm_type").is_some_and(|it| it == kind);
            set("etcd_debugging_server_alarms").filter(is_kind)
        };
        let limit = |name: &str| value(name).filter(|limit| *limit > 0.0);
        let disk =
            value("catena_server_disk_free_bytes").zip(limit("catena_server_disk_size_bytes"));
        Self {
            id,
            has_leader: value("etcd_server_has_leader").map(|it| it > 0.0),
            is_leader: set("etcd_server_is_leader").next().is_some(),
            loses_audit_records: set("catena_server_audit_log_failing").next().is_some(),
            cannot_defragment: set("catena_server_defrag_failing").next().is_some(),
            is_full: alarms("NOSPACE").next().is_some(),
            is_corrupt: alarms("CORRUPT").any(|it| id_in(it, "server_id") == id),
            quota: value("etcd_mvcc_db_total_size_in_bytes")
                .zip(limit("etcd_server_quota_backend_bytes")),
            disk: disk.map(|(free, size)| (size - free, size)),
            expiry: value("catena_server_certificate_expiry_timestamp_seconds"),
            client_expiries: set("catena_server_client_certificate_expiry_timestamp_seconds")
                .filter_map(|sample| Some((sample.labels.get("client")?.clone(), sample.value)))
                .collect(),
            healed: value("catena_server_healed_timestamp_seconds"),
            keeps_other_history: set("catena_server_keeps_other_history").next().is_some(),
            has_hash_mismatch: set("catena_server_hashes_differ").next().is_some(),
            progress: Progress::from_gauges(value),
        }
    }
}

impl MemberState {
    pub(super) fn title(&self) -> &str {
        self.name.as_ref().unwrap_or(&self.address)
    }

    pub(super) fn answer(&self) -> Option<&Answer> {
        match &self.contact {
            Contact::Answers(answer) => Some(answer),
            _ => None,
        }
    }

    fn check(&self, has_quorum: bool) -> Check {
        let address = &self.address;
        let check =
            |detail: String| Check::of_alert(AlertKind::Member, (STORE, self.title()), detail);
        let ask_directly =
            "add an address of this member that this machine can reach to --endpoints";
        if let Some(answer) = self.answer().filter(|answer| !answer.is_corrupt)
            && let Some((fault, advice)) = answer.progress.fault()
        {
            return check(format!("answers at {address}, but {fault}"))
                .with(State::Failure, advice);
        }
        match &self.contact {
            Contact::Fails(error) if self.name.is_none() => {
                check(format!("does not answer: {error}")).with(State::Failure, CORRECT_ENDPOINT)
            }
            // This machine may be the broken one, so it must not advise replacing the others.
            Contact::Fails(error) if !has_quorum => {
                check(format!("does not answer at {address}: {error}"))
                    .with(State::Failure, FIND_MEMBER)
            }
            Contact::Fails(error) => check(format!("does not answer at {address}: {error}"))
                .with(State::Failure, START_MEMBER),
            Contact::Impossible(reason) => check(format!("cannot be asked at {address}: {reason}"))
                .with(State::Unknown, ask_directly),
            Contact::Answers(answer) if answer.is_corrupt => {
                check(format!("has the alarm CORRUPT at {address}"))
                    .with(State::Failure, "run `catena rebuild` on its machine")
                    .critical()
            }
            Contact::Answers(answer) if answer.has_leader == Some(false) => {
                let state = if has_quorum {
                    State::Failure
                } else {
                    State::Warning
                };
                check(format!("answers at {address}, but has no leader")).with(
                    state,
                    "check that it and the other members reach each other's peer ports",
                )
            }
            Contact::Answers(answer) if answer.is_leader => check(format!("leader at {address}")),
            Contact::Answers(answer) if answer.progress.is_far_behind() => {
                check(format!("catches up at {address}"))
                    .with(State::Warning, "wait before you stop another member")
            }
            Contact::Answers(_) if self.is_learner => check(format!("learner at {address}")),
            Contact::Answers(_) => check(format!("answers at {address}")),
        }
    }
}

impl StoreState {
    /// The checks of the quorum, of each member, and of their limits.
    pub fn checks(&self, now_ms: i64) -> Vec<Check> {
        let mut checks = vec![self.check_quorum()];
        for member in &self.members {
            let mut check = member.check(self.has_quorum());
            // An alert shows only this check.
            if check.state == State::Failure {
                check.detail += &self.reserve();
            }
            checks.push(check);
        }
        for (endpoint, error) in &self.stray_endpoints {
            let check = Check::new("endpoint", endpoint, format!("does not answer: {error}"));
            let advice = "no member has this URL: correct it, or remove it from --endpoints";
            checks.push(check.with(State::Warning, advice));
        }
        checks.extend(self.check_quota());
        let places = self
            .members
            .iter()
            .filter_map(|it| Some(((STORE, it.title()), it.answer()?)));
        for (place, answer) in places {
            if answer.loses_audit_records {
                let log = format!("{} audit log", place.1);
                let check = Check::of_alert(AlertKind::Member, (STORE, &log), "cannot be written");
                let advice = "check the space and the permissions of the member's --audit-log-dir";
                checks.push(check.with(State::Failure, advice));
            }
            if answer.cannot_defragment {
                let database = format!("{} database", place.1);
                let check = Check::of_alert(
                    AlertKind::Member,
                    (STORE, &database),
                    "cannot be defragmented",
                );
                checks.push(check.with(State::Failure, MAKE_ROOM));
            }
            checks.extend(check_healing(place.1, answer, now_ms));
            if answer.has_hash_mismatch {
                let keys = format!("{} keys", place.1);
                let check = Check::of_alert(
                    AlertKind::Member,
                    (STORE, &keys),
                    "differ from those of another member",
                );
                checks.push(check.with(State::Failure, COMPARE_HASHES).critical());
            }
            let rollback = answer.progress.rollback_seconds;
            checks.extend(rollback.and_then(|seconds| check_rollback(place.1, seconds)));
            checks.extend(answer.disk.map(|usage| Check::disk(place, usage)));
            checks.extend(
                answer
                    .expiry
                    .map(|end| Check::certificate(place, end, now_ms)),
            );
        }
        checks.extend(self.check_clients(now_ms));
        checks
    }

    /// The clients whose certificates end soon. A renewed one may have been shown to only one member.
    fn check_clients(&self, now_ms: i64) -> Vec<Check> {
        let mut latest = BTreeMap::<_, f64>::new();
        for (name, end) in self.answers().flat_map(|answer| &answer.client_expiries) {
            let known = latest.entry(format!("client {name}")).or_default();
            *known = known.max(*end);
        }
        let checks = latest
            .iter()
            .map(|(name, end)| Check::certificate((STORE, name), *end, now_ms));
        checks.filter(|check| check.state != State::Ok).collect()
    }

    /// The size and the quota of the member that has the least room.
    pub fn fullest_quota(&self) -> Option<(f64, f64)> {
        self.fullest(|it| it.quota)
    }

    /// The used and the whole space of the disk that has the least room.
    pub fn fullest_disk(&self) -> Option<(f64, f64)> {
        self.fullest(|it| it.disk)
    }

    fn fullest(&self, usage: fn(&Answer) -> Option<(f64, f64)>) -> Option<(f64, f64)> {
        let all = self.answers().filter_map(usage);
        all.min_by(|a, b| (a.1 - a.0).total_cmp(&(b.1 - b.0)))
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = &Answer> {
        self.members.iter().filter_map(MemberState::answer)
    }

    fn check_quota(&self) -> Option<Check> {
        let usage = self.fullest_quota();
        let is_full = self.answers().any(|it| it.is_full);
        let (state, detail, advice) = if is_full {
            let detail = "the store has exceeded its quota and refuses writes (alarm NOSPACE)";
            (State::Failure, detail.to_owned(), DISARM)
        } else {
            let (size, quota) = usage?;
            let state = match size / quota {
                REACHED.. => State::Failure,
                QUOTA_WARNING.. => State::Warning,
                _ => State::Ok,
            };
            let (percent, mib) = (100.0 * size / quota, quota / f64::from(1 << 20));
            let detail = format!("the store uses {percent:.0} % of its quota of {mib:.0} MiB");
            (state, detail, COMPACT)
        };
        let check = Check {
            name: "quota",
            is_critical: is_full,
            usage,
            ..Check::of_alert(AlertKind::StoreQuota, (STORE, ""), detail)
        };
        Some(check.with(state, advice))
    }
}

fn check_rollback(member: &str, age_secs: f64) -> Option<Check> {
    let age_ms = (age_secs * 1e3) as i64;
    let detail = format!("was put back to an earlier state {} ago", span(age_secs));
    let check = Check {
        alerts_as_warning: age_ms < HEALED_ALERT_MS,
        ..Check::of_alert(
            AlertKind::Member,
            (STORE, &format!("{member} disk")),
            detail,
        )
    };
    (age_ms < HEALED_WARNING_MS).then(|| check.with(State::Warning, FIND_ROLLBACK))
}

fn check_healing(member: &str, answer: &Answer, now_ms: i64) -> Option<Check> {
    let healed_ms = (answer.healed? * 1e3) as i64;
    let cause = if answer.keeps_other_history {
        "differed from the majority's, so acknowledged writes may be lost"
    } else {
        "was lost or damaged"
    };
    let detail = format!(
        "{cause}; the member has replaced itself at {}",
        time(healed_ms)
    );
    let check = Check {
        is_critical: answer.keeps_other_history,
        alerts_as_warning: now_ms - healed_ms < HEALED_ALERT_MS,
        ..Check::of_alert(
            AlertKind::Member,
            (STORE, &format!("{member} data")),
            detail,
        )
    };
    (now_ms - healed_ms < HEALED_WARNING_MS).then(|| check.with(State::Warning, FIND_CAUSE))
}
