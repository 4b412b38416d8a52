//! [`StoreState`]: what the members of the store have answered, and the checks that follow from it.

use std::{collections::BTreeMap, time::Duration};

use tokio::sync::watch;

use super::{Answer, Check, MemberState, State, clocks, renewal};
use crate::alerts::{AlertKind, REACHED, STORE};

/// The share of the quota above which a store gets a warning. Members that compact by themselves
/// stay below it.
const QUOTA_WARNING: f64 = 0.7;

/// The most requests that a check sends one after the other.
const CHECK_REQUESTS_MAX: u32 = 12;

const COMPACT: &str = "a full store refuses writes: start the members with \
    --auto-compaction-retention 1h, or run `etcdctl compaction REVISION`; then run `etcdctl \
    defrag --cluster`. If the live data needs the space, raise --quota-backend-bytes";
const DISARM: &str = "delete keys, then run `etcdctl compaction REVISION`, `etcdctl defrag \
    --cluster` and `etcdctl alarm disarm`; or start all members with a higher \
    --quota-backend-bytes, then run `etcdctl alarm disarm`";

/// What the store of this process has last answered. The collector and the console need it to start.
pub type StoreHealth = watch::Receiver<StoreState>;

/// The store, as one process sees it.
#[derive(Clone, Debug, Default)]
pub struct StoreState {
    /// The result of a linearizable read.
    pub quorum: Quorum,
    /// How long the quickest successful read took. Zero if there was none.
    pub read_time: Duration,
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

        for member in &self.members {
            checks.extend(member.check_parts(now_ms));
        }
        checks.extend(self.check_clients(now_ms));
        checks.extend(clocks::checks(&self.members));
        renewal::accept_renewed(&mut checks);
        checks
    }

    /// Extends the timeout of a check by the time that its requests take. Without a quorum, the timeout
    /// stays short.
    pub fn extend(&self, timeout: Duration) -> Duration {
        timeout + self.read_time * CHECK_REQUESTS_MAX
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
        self.fullest(|answer| answer.quota)
    }

    /// The used and the whole space of the disk that has the least room.
    pub fn fullest_disk(&self) -> Option<(f64, f64)> {
        self.fullest(|answer| answer.disk)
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
        let is_full = self.answers().any(|answer| answer.is_full);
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
            let percent = 100.0 * size / quota;
            let mib = quota / f64::from(1 << 20);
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
