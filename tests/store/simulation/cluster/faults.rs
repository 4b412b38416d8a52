//! Injects faults into a simulated cluster. Each fault starts, lasts for a while and ends, at the
//! same time as others, and records evidence that it took effect.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use checker::history::{Fault as Record, Phase, Proof};
use serde_json::{Value as Json, json};

use super::{
    Cluster, Operator, name, now_ns,
    process::{DATA_DIR, ENGINE_DIR, LOG_DIR},
    rollback::try_to_roll_back,
};
use crate::{
    disk::{Crash, Latency},
    network::Link,
    sim::{self, Event, SimRng, count_event},
};

/// Longest pause between the starts of two faults, in milliseconds.
const PAUSE_MILLIS_MAX: u64 = 1600;

/// Longest duration of a fault, in milliseconds.
const LASTS_MILLIS_MAX: u64 = 3000;

/// How often the fault looks for unsynced data before a power cut.
const UNSYNCED_CHECKS: usize = 200;

/// Pause between two of these checks.
const UNSYNCED_CHECK_INTERVAL: Duration = Duration::from_micros(50);

/// How often, and at which interval, a rollback looks for its moment.
const ROLLBACK_ATTEMPTS: usize = 30;
const ROLLBACK_PAUSE: Duration = Duration::from_millis(100);

/// Maximum free space of a full disk.
const ROOM_BYTES_MAX: u64 = 64 << 10;

/// Injects faults. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Faults {
    cluster: Cluster,
    operator: Operator,
    rng: SimRng,
    active: Arc<AtomicUsize>,
    begun: Arc<AtomicUsize>,
}

impl Faults {
    /// Injects faults into the operator's cluster.
    pub(crate) fn new(operator: Operator, rng: &SimRng) -> Self {
        Self {
            cluster: operator.cluster.clone(),
            operator,
            rng: rng.fork(),
            active: Arc::default(),
            begun: Arc::default(),
        }
    }

    /// The number of faults so far.
    pub(crate) fn count(&self) -> usize {
        self.begun.load(Ordering::Relaxed)
    }

    /// Starts random faults until `done` returns true, and waits until all have ended.
    pub(crate) async fn run(&self, done: impl Fn() -> bool) {
        while !done() {
            sim::sleep(Duration::from_millis(
                100 + self.rng.below(PAUSE_MILLIS_MAX),
            ))
            .await;
            self.begin();
            self.cluster.assert_no_unexpected_exit();
        }
        while self.active.load(Ordering::Relaxed) > 0 {
            sim::sleep(Duration::from_millis(20)).await;
        }
    }

    fn begin(&self) {
        let faults = self.clone();
        faults.active.fetch_add(1, Ordering::Relaxed);
        sim::spawn(async move {
            faults.inject_one().await;
            faults.active.fetch_sub(1, Ordering::Relaxed);
        });
    }

    async fn inject_one(&self) {
        match self.rng.below(34) {
            0..5 => self.crash(vec![self.target()]).await,
            5 => self.crash(self.cluster.ids()).await,
            6..10 => self.pause().await,
            10..13 => self.isolate().await,
            13..15 => {
                count_event(Event::OneWayCut);
                self.change_link("one-way cut", |link| link.cut = true)
                    .await;
            }
            15..17 => self.slow_and_lossy_links().await,
            17..19 => {
                self.change_link("blocked link", |link| link.blocked = true)
                    .await
            }
            19..21 => self.slow_disk().await,
            21 => self.split().await,
            22 => self.failing_sync().await,
            23 => self.full_disk().await,
            24 => self.stalled_disk().await,
            25 => {
                self.change_link("duplicated calls", |link| link.duplicated_once_in = 3)
                    .await;
            }
            26..28 => self.reject_links().await,
            28..32 => self.roll_back().await,
            32 => self.drop_calls().await,
            _ => self.flip_bit().await,
        }
    }

    /// Returns the leader half of the time, else a random member.
    fn target(&self) -> u64 {
        let leader = self.cluster.leader().map(|leader| leader.id);
        match leader.filter(|_| self.rng.once_in(2)) {
            Some(leader) => leader,
            None => *self.rng.pick(&self.cluster.ids()),
        }
    }

    /// Waits for a random time while a fault is active.
    async fn wait(&self) {
        sim::sleep(Duration::from_millis(self.rng.below(LASTS_MILLIS_MAX))).await;
    }

    fn record(&self, fault: &str, phase: Phase, targets: &[u64], proof: Option<Proof>) {
        sim::trace(|| format!("fault {fault} {phase:?} {targets:x?}"));
        self.cluster.recorder().fault(Record {
            ns: now_ns(),
            name: fault.to_owned(),
            phase,
            targets: targets.iter().copied().map(name).collect(),
            args: BTreeMap::new(),
            proof,
        });
    }

    fn record_start(&self, fault: &str, targets: &[u64]) {
        self.begun.fetch_add(1, Ordering::Relaxed);
        self.record(fault, Phase::Start, targets, None);
    }

    fn record_end(&self, fault: &str, targets: &[u64], kind: &str, value: Json) {
        let proof = Proof {
            kind: kind.to_owned(),
            value,
        };
        self.record(fault, Phase::End, targets, Some(proof));
    }

    /// Ends processes and restarts them after a while.
    async fn crash(&self, ids: Vec<u64>) {
        let how = *self
            .rng
            .pick(&[Crash::Kill, Crash::Power, Crash::Reordered]);
        let fault = match how {
            Crash::Kill => "kill",
            Crash::Power => "power cut",
            Crash::Reordered => "power cut with reordered sectors",
        };
        self.record_start(fault, &ids);

        count_event(match how {
            Crash::Kill => Event::Kill,
            Crash::Power => Event::PowerCut,
            Crash::Reordered => Event::ReorderedPowerCut,
        });
        if how != Crash::Kill && ids == self.cluster.ids() {
            count_event(Event::PowerCutOfAll);
        }
        if how != Crash::Kill {
            self.wait_for_unsynced_data(&ids).await;
        }

        let ran = ids.iter().filter(|id| self.cluster.process(**id).is_some());
        let ran = ran.count();

        for id in &ids {
            self.cluster.crash(*id, how);
        }
        for id in &ids {
            sim::sleep(Duration::from_millis(self.rng.below(1500))).await;
            restart(&self.cluster, *id).await;
        }
        self.record_end(fault, &ids, "processes ended", json!(ran));
    }

    /// Waits for a moment in which one of the members has written to its log and not synced it, since
    /// a power cut at another time loses nothing. Gives up after a while.
    async fn wait_for_unsynced_data(&self, ids: &[u64]) {
        let log = Path::new(DATA_DIR).join(LOG_DIR);
        for _ in 0..UNSYNCED_CHECKS {
            if ids
                .iter()
                .any(|id| !self.cluster.disk(*id).is_durable(&log))
            {
                return;
            }
            sim::sleep(UNSYNCED_CHECK_INTERVAL).await;
        }
    }

    /// Suspends a member. It continues as if no time had passed.
    async fn pause(&self) {
        let id = self.target();
        let Some(process) = self.cluster.process(id) else {
            return;
        };
        self.record_start("pause", &[id]);
        process.pause();
        self.wait().await;
        let held = process.resume();
        if held > 0 {
            count_event(Event::Pause);
        }
        self.record_end("pause", &[id], "suspended tasks", json!(held));
    }

    fn others(&self, id: u64) -> Vec<u64> {
        let others = self.cluster.ids().into_iter();
        others.filter(|other| *other != id).collect()
    }

    /// Cuts all links of a member.
    async fn isolate(&self) {
        let id = self.target();
        self.partition("isolation", &[id], &self.others(id)).await;
    }

    /// Cuts all links between two random groups of members.
    async fn split(&self) {
        let ids = self.cluster.ids();
        let (one, other): (Vec<_>, Vec<_>) = ids.into_iter().partition(|_| self.rng.once_in(2));
        self.partition("partition", &one, &other).await;
    }

    async fn partition(&self, fault: &str, one: &[u64], other: &[u64]) {
        if one.is_empty() || other.is_empty() {
            return;
        }
        count_event(Event::Partition);
        self.record_start(fault, one);
        self.cluster.net().partition(one, other, true);
        self.wait().await;
        self.cluster.net().partition(one, other, false);
        let links = 2 * one.len() * other.len();
        self.record_end(fault, one, "links cut", json!(links));
    }

    /// Rejects one or all links of a member, which looks to the others as if its process had died.
    async fn reject_links(&self) {
        let id = self.target();
        let mut others = self.others(id);
        if others.is_empty() {
            return;
        }
        if self.rng.once_in(2) {
            others = vec![*self.rng.pick(&others)];
        }

        self.record_start("rejected links", &[id]);
        for other in &others {
            self.cluster.net().reject(id, *other, true);
        }

        self.wait().await;
        for other in &others {
            self.cluster.net().reject(id, *other, false);
        }

        let links = json!(others.len());
        self.record_end("rejected links", &[id], "links changed", links);
    }

    /// Drops all calls to a member, while its own calls succeed.
    async fn drop_calls(&self) {
        let id = self.target();
        let others = self.others(id);
        if others.is_empty() {
            return;
        }

        let filter = |is_filtered| {
            for other in &others {
                self.cluster
                    .net()
                    .set(*other, id, |link| link.filtered = is_filtered);
            }
        };

        self.record_start("dropped calls", &[id]);
        filter(true);
        self.wait().await;
        self.wait().await;
        filter(false);
        self.record_end("dropped calls", &[id], "links changed", json!(others.len()));
    }

    /// Takes a snapshot of a disk, and puts the disk back to it later.
    async fn roll_back(&self) {
        let id = *self.rng.pick(&self.cluster.ids());
        // An image of a sole voter needs no votes, and serves its old data at once.
        let Some(process) = self
            .cluster
            .process(id)
            .filter(|_| self.cluster.settings().members > 1)
        else {
            return;
        };
        let image = self.cluster.image(id);
        let entries = process.node.status().last_index;
        drop(process);

        self.wait().await;
        for _ in 0..ROLLBACK_ATTEMPTS {
            if try_to_roll_back(&self.cluster, id, &image, entries).await {
                count_event(Event::RolledBack);
                self.record_start("rollback", &[id]);
                // The loss matters most if the leader fails before it has sent the entries again.
                let leader = self
                    .cluster
                    .leader()
                    .map(|leader| leader.id)
                    .filter(|_| self.rng.once_in(2));
                self.crash([id].into_iter().chain(leader).collect()).await;
                return self.record_end("rollback", &[id], "disks changed", json!(1));
            }
            sim::sleep(ROLLBACK_PAUSE).await;
        }
    }

    /// Changes one direction of a link.
    async fn change_link(&self, fault: &str, change: fn(&mut Link)) {
        let from = self.target();
        let others = self.others(from);
        if others.is_empty() {
            return;
        }

        let to = *self.rng.pick(&others);
        let (from, to) = match self.rng.once_in(2) {
            true => (from, to),
            false => (to, from),
        };
        self.record_start(fault, &[from, to]);
        self.cluster.net().set(from, to, change);
        self.wait().await;

        let healthy = Link::default();
        self.cluster.net().set(from, to, |link| *link = healthy);
        self.record_end(fault, &[from, to], "links changed", json!(1));
    }

    /// Delays, reorders and partly loses everything that a member sends.
    async fn slow_and_lossy_links(&self) {
        let from = self.target();
        let others = self.others(from);
        if others.is_empty() {
            return;
        }

        let (delay, loss) = (
            *self.rng.pick(&[5_000, 50_000, 400_000]),
            *self.rng.pick(&[0, 3, 10]),
        );
        self.record_start("slow and lossy links", &[from]);
        for to in &others {
            self.cluster.net().set(from, *to, |link| {
                link.micros_max = delay;
                link.lost_once_in = loss;
            });
        }

        self.wait().await;
        for to in &others {
            self.cluster
                .net()
                .set(from, *to, |link| *link = Link::default());
        }

        let links = json!(others.len());
        self.record_end("slow and lossy links", &[from], "links changed", links);
    }

    async fn slow_disk(&self) {
        let id = self.target();
        self.record_start("slow disk", &[id]);
        let disk = self.cluster.disk(id);
        disk.set_latency(Latency {
            sync_micros_max: *self.rng.pick(&[20_000, 80_000, 300_000, 1_500_000]),
            ..Latency::default()
        });
        self.wait().await;
        disk.set_latency(Latency::default());
        self.record_end("slow disk", &[id], "disks changed", json!(1));
    }

    /// Blocks all syncs of a disk.
    async fn stalled_disk(&self) {
        let id = self.target();
        self.record_start("stalled disk", &[id]);
        let disk = self.cluster.disk(id);
        disk.set_stalled(true);
        self.wait().await;
        disk.set_stalled(false);
        self.record_end("stalled disk", &[id], "disks changed", json!(1));
    }

    /// Flips a bit in the log or in the engine of one member. The member refuses to start, or exits
    /// when it reads the bit, or the bit is irrelevant. In any case it is replaced; until then its
    /// responses are checked like all others.
    async fn flip_bit(&self) {
        let ids = self.cluster.ids();
        let corrupted = self.cluster.has_damaged_member();
        // With two voters, the damaged one is not a minority: entries that only these two had
        // acknowledged could be lost.
        if corrupted || self.cluster.invariants().staying_voters() < 3 {
            return;
        }

        let id = *self.rng.pick(&ids);
        self.record_start("flipped bit", &[id]);
        self.cluster.crash(id, Crash::Kill);

        let folder = *self.rng.pick(&[LOG_DIR, ENGINE_DIR]);
        let file = self.cluster.corrupt(id, folder);
        if folder == ENGINE_DIR && file.is_some() {
            count_event(Event::EngineRot);
        }

        let started = self.cluster.start(id).await;
        sim::trace(|| format!("member {id:x} with a flipped bit in {file:?}: {started:?}"));
        self.wait().await;
        self.operator.replace(id).await;

        let file = format!("{file:?}");
        self.record_end("flipped bit", &[id], "damaged file", json!(file));
    }

    /// Lets a sync fail. The member must exit, and after a restart must have everything that it
    /// acknowledged.
    async fn failing_sync(&self) {
        let id = self.target();
        self.record_start("failed sync", &[id]);
        self.cluster.set_may_stop(id, true);
        self.cluster.disk(id).fail_sync_after(self.rng.below(20));
        self.wait().await;
        let ended = self.cluster.process(id).is_none();
        self.cluster.crash(id, Crash::Power);
        restart(&self.cluster, id).await;
        self.cluster.set_may_stop(id, false);
        self.record_end("failed sync", &[id], "exited by itself", json!(ended));
    }

    /// Fills a disk for a while. The member may exit, and is restarted when there is space.
    async fn full_disk(&self) {
        let id = self.target();
        self.record_start("full disk", &[id]);
        self.cluster.set_may_stop(id, true);
        let disk = self.cluster.disk(id);
        disk.set_room(Some(self.rng.below(ROOM_BYTES_MAX) as usize));
        self.wait().await;
        disk.set_room(None);
        let ended = self.cluster.process(id).is_none();
        self.cluster.crash(id, Crash::Kill);
        restart(&self.cluster, id).await;
        self.cluster.set_may_stop(id, false);
        self.record_end("full disk", &[id], "exited by itself", json!(ended));
    }

    /// Ends all faults and starts every member.
    pub(crate) async fn heal(&self) {
        self.cluster.net().heal();
        for id in self.cluster.ids() {
            let disk = self.cluster.disk(id);
            disk.set_latency(Latency::default());
            disk.set_room(None);
            disk.set_stalled(false);
            if let Some(process) = self.cluster.process(id) {
                process.resume();
            }
            restart(&self.cluster, id).await;
        }
    }
}

/// Starts a member unless it runs. If its disk has a fault the start may fail, and is repeated at
/// the end.
async fn restart(cluster: &Cluster, id: u64) {
    if let Some(Err(error)) = cluster.start(id).await {
        sim::trace(|| format!("member {id:x} does not start: {error}"));
        assert!(
            cluster.may_stop(id),
            "member {id:x} does not start: {error}"
        );
    }
}
