//! Runs a cluster of one, three or five members under all faults at once for at least twenty
//! seconds, and then without faults.
//!
//! Meanwhile clients write, read, watch and hold leases through every member, and an operator
//! changes members, transfers leadership and defragments. [`Invariants`](crate::invariants) are
//! checked all the time, and the history of the clients is [validated](checker::validate) at the
//! end. Without faults, the cluster must elect a leader, accept a write, bring every member and
//! every watch to the same state, and expire all leases, each within a time limit.
//!
//! In the runs with users, an administrator also changes users, roles and permissions, and turns
//! authentication on and off, while the users log in and write.
//!
//! These defects were injected to verify the test, and each was detected within two seeds: entries
//! that are acknowledged before they are durable (invariant 6), an entry that one member skips
//! (invariant 14), a renewal that does not extend the lease (L1), and a proposal with an unknown
//! outcome that is sent again (K8).

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use checker::{
    history::{History, MemberInfo, Meta, Put, Recorder},
    validate,
};

use crate::{
    clients::{
        self, SharedWorkload, USERS, WitnessProgress, record_final_states, run_administrator,
        run_client, run_user, run_watcher, run_witness,
    },
    cluster::{Cluster, Faults, Operator, Settings, name, now_ns},
    sim::{self, ACCESS_EVENTS, Event, FAULT_EVENTS, SimRng, count_event, with_seeds_and_coverage},
};

/// Number of seeds, without and with users.
const SEEDS: u64 = 100;
const SEEDS_WITH_USERS: u64 = 8;

/// Minimum duration of a run …
const LASTS: Duration = Duration::from_secs(20);
/// … number of operations and faults …
const OPERATIONS_MIN: u64 = 500;
const FAULTS_MIN: usize = 5;
/// … and maximum duration, in which far more should happen.
const LASTS_MAX: Duration = Duration::from_secs(120);

/// Time limit of each step of the recovery after the last fault.
const RECOVERY: Duration = Duration::from_secs(30);

/// Maximum delay of watch events at a healthy member. In virtual time only the member itself can
/// cause a delay.
const WATCH_LATE: Duration = Duration::from_millis(500);

/// Interval of the invariant checks that compare members and disks.
const CHECK_INTERVAL: Duration = Duration::from_millis(400);

/// Interval at which new leaders are looked for.
const ELECTION_INTERVAL: Duration = Duration::from_millis(20);

/// Number of watchers that reconnect at random.
const WATCHERS: usize = 3;

/// The parts of a run.
struct Run {
    cluster: Cluster,
    rng: SimRng,
    faults: Faults,
    operator: Operator,
    seen: WitnessProgress,
}

impl Run {
    async fn start(rng: &SimRng, settings: Settings) -> Self {
        let recorder = Recorder::new(meta(&settings));
        let cluster = Cluster::new(rng, settings, recorder);
        let seen = WitnessProgress::default();
        for id in cluster.ids() {
            cluster.must_start(id).await;
            sim::spawn(run_witness(cluster.clone(), id, seen.clone()));
        }

        let operator = Operator {
            cluster: cluster.clone(),
            rng: rng.fork(),
            seen: seen.clone(),
        };

        Self {
            faults: Faults::new(operator.clone(), rng),
            rng: rng.fork(),
            cluster,
            operator,
            seen,
        }
    }

    /// Returns a function that tells whether enough has happened.
    fn done(&self) -> impl Fn() -> bool + Clone + Send + use<> {
        let (faults, recorder) = (self.faults.clone(), self.cluster.recorder().clone());
        move || {
            let enough = recorder.operations() >= OPERATIONS_MIN && faults.count() >= FAULTS_MIN;
            sim::now() >= LASTS_MAX || sim::now() >= LASTS && enough
        }
    }

    fn spawn_clients(&self, rng: &SimRng) {
        let load = SharedWorkload::new(rng, self.cluster.settings().workload);
        for _ in 0..self.cluster.settings().clients {
            sim::spawn(run_client(
                self.cluster.clone(),
                load.clone(),
                self.seen.clone(),
                rng.fork(),
                self.done(),
            ));
        }
        for _ in 0..WATCHERS {
            let watcher = run_watcher(self.cluster.clone(), rng.fork(), self.done());
            sim::spawn(watcher);
        }
    }

    fn spawn_users(&self, rng: &SimRng) {
        let cluster = &self.cluster;
        sim::spawn(run_administrator(cluster.clone(), rng.fork(), self.done()));
        for user in USERS {
            sim::spawn(run_user(cluster.clone(), user, rng.fork(), self.done()));
        }
    }

    /// Checks the invariants until `over` is set.
    fn spawn_checks(&self, over: Arc<AtomicBool>) {
        let cluster = self.cluster.clone();
        sim::spawn(async move {
            let mut next = sim::now();
            while !over.load(Ordering::Relaxed) {
                sim::sleep(ELECTION_INTERVAL).await;
                cluster.invariants().check_new_leaders(&cluster);
                if sim::now() >= next {
                    cluster.invariants().check(&cluster);
                    next = sim::now() + CHECK_INTERVAL;
                }
            }
        });
    }

    fn summary(&self) -> String {
        format!(
            "{} operations, {} faults, {} terms with a leader",
            self.cluster.recorder().operations(),
            self.faults.count(),
            self.cluster.invariants().led_terms()
        )
    }

    /// Checks that the cluster recovers in time after all faults have ended.
    async fn check_recovery(&self) {
        let end = sim::now() + RECOVERY;
        let left = || end.saturating_sub(sim::now());
        self.wait_for_write(end).await;

        while !self.operator.is_tidy() {
            assert!(
                sim::now() < end,
                "the member list and the machines do not match"
            );
            self.operator.tidy().await;
            self.faults.heal().await;
            sim::sleep(Duration::from_millis(100)).await;
        }

        let cluster = &self.cluster;
        let applied = || {
            let running = cluster.running();
            let applied: Vec<_> = running.iter().map(|process| process.state()).collect();
            // A removal whose outcome was unknown can still take effect.
            let runs_or_was_removed = |id: &u64| {
                running.iter().any(|process| {
                    process.id == *id || process.node.reader().members().removed.contains(id)
                })
            };
            cluster.ids().iter().all(runs_or_was_removed)
                && applied.windows(2).all(|two| two[0] == two[1])
        };

        let what = "all members have applied the same";
        cluster.wait_until(what, left(), applied).await;

        let leases = Duration::from_secs(cluster.settings().workload.ttl_max) + RECOVERY;
        let over = || {
            let running = cluster.running();
            let mut leases = running.iter().map(|process| process.node.reader().leases());
            leases.all(|leases| leases.is_empty())
        };
        if !over() {
            count_event(Event::LeaseExpired);
        }

        let expiry = "leases that are not renewed have ended";
        cluster.wait_until(expiry, leases, over).await;
        cluster.wait_until(what, RECOVERY, applied).await;

        let witnessed = || {
            let mut running = cluster.running().into_iter();
            running.all(|process| self.seen.revision(process.id) >= process.state().1)
        };
        let what = "every witness has seen the last revision";
        cluster.wait_until(what, RECOVERY, witnessed).await;
        self.check_leftover_tasks().await;
    }

    /// Checks that no task is left of closed connections and ended processes.
    async fn check_leftover_tasks(&self) {
        let cluster = &self.cluster;
        let gone = || {
            let mut running = cluster.running().into_iter();
            running.all(|process| {
                let (calls, watches) = process.client_tasks();
                let streams = cluster.net().streams_to(process.id);
                calls == 0 && watches <= 1 && process.peer_streams() <= streams
            })
        };
        let what = "invariant 22: nothing runs for a connection that is closed";
        cluster.wait_until(what, RECOVERY, gone).await;
        let gone = || cluster.invariants().ended_are_gone(cluster);
        let what = "invariant 22: nothing runs of a process that has ended";
        cluster.wait_until(what, RECOVERY, gone).await;
    }

    /// Waits until a write succeeds.
    async fn wait_for_write(&self, end: Duration) {
        for attempt in 0.. {
            assert!(sim::now() < end, "no write succeeds");
            let put = Put {
                key: "k-last".into(),
                value: format!("last-{attempt}").into(),
                ..Put::default()
            };
            let id = *self.rng.pick(&self.cluster.ids());
            if clients::put(&self.cluster, &self.rng, id, put).await {
                return;
            }
            sim::sleep(Duration::from_millis(100)).await;
        }
    }
}

fn meta(settings: &Settings) -> Meta {
    let member = |id| MemberInfo {
        name: name(id),
        id,
        endpoint: name(id),
    };

    let mut run_settings = BTreeMap::new();
    run_settings.insert(
        "lease_late_ms".to_owned(),
        (RECOVERY.as_millis() as u64).into(),
    );
    run_settings.insert(
        "watch_late_ms".to_owned(),
        (WATCH_LATE.as_millis() as u64).into(),
    );
    run_settings.insert("settings".to_owned(), format!("{settings:?}").into());

    Meta {
        run: "simulation".to_owned(),
        members: (1..=settings.members as u64).map(member).collect(),
        heartbeat_ms: settings.heartbeat.as_millis() as u64,
        election_ms: settings.election.as_millis() as u64,
        settings: run_settings,
        ..Meta::default()
    }
}

async fn run(rng: SimRng, settings: Settings, has_users: bool) {
    sim::trace(|| format!("{settings:?}"));
    count_event(match settings.members {
        1 => Event::OneMember,
        3 => Event::ThreeMembers,
        _ => Event::FiveMembers,
    });

    let run = Run::start(&rng, settings).await;
    run.spawn_clients(&rng);
    if has_users {
        run.spawn_users(&rng);
    }

    let over = Arc::default();
    run.spawn_checks(Arc::clone(&over));

    let (done, operator) = (run.done(), run.operator.clone());
    let operated = Arc::new(AtomicBool::new(false));
    let (ended, until) = (operated.clone(), done.clone());
    sim::spawn(async move {
        operator.run(until).await;
        ended.store(true, Ordering::Relaxed);
    });
    run.faults.run(done).await;
    run.faults.heal().await;

    let idle = || operated.load(Ordering::Relaxed);
    let what = "the operator is done";
    run.cluster.wait_until(what, RECOVERY, idle).await;
    run.check_recovery().await;
    run.cluster.invariants().check(&run.cluster);
    over.store(true, Ordering::Relaxed);
    record_final_states(&run.cluster).await;
    run.cluster.assert_no_unexpected_exit();
    sim::trace(|| run.summary());

    let history = run.cluster.recorder().history(now_ns());
    run.cluster.switch_off();
    validate_history(&history);
}

/// Validates the history of the clients.
fn validate_history(history: &History) {
    for verdict in [
        validate::by_revision(history),
        validate::linearizable(history),
    ] {
        sim::trace(|| verdict.to_string());
        assert!(verdict.passed(), "{verdict}");
    }
    let operations = history.operations().count() as u64;
    assert!(operations >= OPERATIONS_MIN, "{operations} operations");
    let answered = history.operations().filter_map(|op| op.response()).count();
    assert!(answered > 0, "nothing was answered");
}

pub(super) fn everything_holds_under_all_faults_at_once() {
    with_seeds_and_coverage(SEEDS, &FAULT_EVENTS, |rng| {
        let settings = Settings::draw(&rng);
        run(rng, settings, false)
    });
}

/// U1, U2 and U3.
pub(super) fn access_control_holds_under_all_faults() {
    with_seeds_and_coverage(SEEDS_WITH_USERS, &ACCESS_EVENTS, |rng| {
        let settings = Settings::draw(&rng);
        run(rng, settings, true)
    });
}
