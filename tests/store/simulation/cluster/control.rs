//! Starts and ends the processes of members.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use catena_raft::{Observer, StartError, StopCause};
use catena_store::{Member, Position};
use checker::history::{ProcessEvent, ProcessRecord, Recorder};
use parking_lot::Mutex;

use super::{DATA_DIR, Process, Settings, rollback::FirstContact};
use crate::{
    disk::{Crash, SimDisk},
    invariants::Invariants,
    network::SimNetwork,
    sim::{self, Event, Machine, SimRng, count_event},
};

/// A machine with its member.
struct Host {
    machine: Machine,
    /// The initial members, if this is one of them.
    initial: Option<Vec<Member>>,
    process: Option<Arc<Process>>,
    /// Identifies the current process. Rises at each start and at each crash.
    process_number: u64,
    /// Whether a process is starting.
    starting: bool,
    /// Number of active disk faults, which allow the process to exit.
    may_stop: usize,
    /// Whether a bit on its disk was flipped.
    corrupted: bool,
    /// The last entry that it may have acknowledged before a rollback of its disk.
    forgotten: Option<Position>,
    first_contact: Option<FirstContact>,
    /// Whether it was removed. It never starts again.
    removed: bool,
}

struct Inner {
    net: SimNetwork,
    settings: Settings,
    rng: SimRng,
    recorder: Recorder,
    invariants: Invariants,
    hosts: Mutex<BTreeMap<u64, Host>>,
    /// Members that exited without a reason.
    unexpected_exits: Mutex<Vec<String>>,
}

struct Unobserved;

impl Observer for Unobserved {}

/// The cluster. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Cluster(Arc<Inner>);

/// The name of a member for clients and in the history.
pub(crate) fn name(id: u64) -> String {
    format!("m{id:x}")
}

/// Nanoseconds since the start of the run.
pub(crate) fn now_ns() -> u64 {
    sim::now().as_nanos() as u64
}

impl Cluster {
    /// Creates the machines of the initial members, without starting them.
    pub(crate) fn new(rng: &SimRng, settings: Settings, recorder: Recorder) -> Self {
        let initial: Vec<_> = (1..=settings.members as u64).map(initial_member).collect();
        let cluster = Self(Arc::new(Inner {
            net: SimNetwork::new(rng),
            settings,
            rng: rng.fork(),
            recorder,
            invariants: Invariants::new(initial.iter().map(|member| member.id)),
            hosts: Mutex::default(),
            unexpected_exits: Mutex::default(),
        }));
        for member in &initial {
            cluster.build(member.id, Some(initial.clone()));
        }
        cluster
    }

    pub(crate) fn net(&self) -> &SimNetwork {
        &self.0.net
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.0.settings
    }

    pub(crate) fn recorder(&self) -> &Recorder {
        &self.0.recorder
    }

    pub(crate) fn invariants(&self) -> &Invariants {
        &self.0.invariants
    }

    /// Creates a machine with an empty disk for a member.
    pub(crate) fn build(&self, id: u64, initial: Option<Vec<Member>>) {
        let host = Host {
            machine: Machine::new(&name(id), &self.0.rng),
            initial,
            process: None,
            process_number: 0,
            starting: false,
            may_stop: 0,
            corrupted: false,
            forgotten: None,
            first_contact: None,
            removed: false,
        };
        self.0.hosts.lock().insert(id, host);
    }

    fn with<T>(&self, id: u64, act: impl FnOnce(&mut Host) -> T) -> T {
        let mut hosts = self.0.hosts.lock();
        act(hosts.get_mut(&id).expect("a member of the cluster"))
    }

    /// Starts a member. Returns an error if its disk or its files are damaged; `None` if it runs
    /// already, was removed, or crashed during the start.
    pub(crate) async fn start(&self, id: u64) -> Option<Result<(), StartError>> {
        let (runtime, initial, process_number) = self.with(id, |host| {
            if host.process.is_some() || host.starting || host.removed {
                return None;
            }
            host.process_number += 1;
            host.starting = true;
            let runtime = host.machine.boot();
            Some((runtime, host.initial.clone(), host.process_number))
        })?;
        self.record_event(id, process_number, ProcessEvent::Start);

        let store = self.settings().store.clone();
        let observer = self.0.invariants.observer(id, self.disk(id), store);
        let process = (id, process_number);
        let checks: Arc<dyn Observer> = if self.settings().may_lose_writes {
            Arc::new(Unobserved)
        } else {
            observer.clone()
        };
        let started = Process::start(self, process, runtime, initial, checks).await;

        if self.with(id, |host| host.process_number) != process_number {
            return None;
        }

        let process = match started {
            Ok(process) => Arc::new(process),
            Err(error) => {
                self.crash(id, Crash::Kill);
                return Some(Err(error));
            }
        };
        sim::trace(|| format!("member {id:x} starts: {:?}", process.state()));
        observer.started(process.node.reader());

        self.with(id, |host| {
            host.process = Some(process.clone());
            // A faulty disk may have failed to save it.
            if host.may_stop == 0 {
                host.first_contact = None;
            }
            host.starting = false;
        });

        let (cluster, node) = (self.clone(), process.node.clone());
        sim::spawn(async move {
            let reason = node.stopped().await;
            cluster.stopped(id, process_number, &reason);
        });

        let cluster = self.clone();
        sim::spawn(async move {
            // A process that has crashed before this task began would never end the call.
            if cluster.process_number(id) != process_number {
                return;
            }
            let serving = process.clone();
            let ready = process.call(async move { serving.core.ready().await });
            if ready.await.is_some() {
                cluster.record_event(id, process_number, ProcessEvent::Ready);
            }
        });
        Some(Ok(()))
    }

    /// Starts a member that must be able to start.
    pub(crate) async fn must_start(&self, id: u64) {
        if let Some(Err(error)) = self.start(id).await {
            panic!("member {id:x} does not start: {error}");
        }
    }

    fn record_event(&self, id: u64, process_number: u64, event: ProcessEvent) {
        self.0.recorder.process(ProcessRecord {
            ns: now_ns(),
            name: name(id),
            member: Some(id),
            event,
            pid: 0,
            incarnation: process_number,
            exit: None,
        });
    }

    /// Handles the exit of a process.
    fn stopped(&self, id: u64, process_number: u64, reason: &StopCause) {
        let current = self.with(id, |host| host.process_number);
        let may_stop = self.may_stop(id);
        if current != process_number || *reason == StopCause::Requested {
            return;
        }
        sim::trace(|| format!("member {id:x} stops: {reason}"));

        let removed = *reason == StopCause::Removed && self.0.invariants.is_removed(id);
        if may_stop && !removed {
            count_event(Event::StoppedByDisk);
        }
        if !may_stop && !removed {
            let exit = format!("member {id:x} stopped: {reason}");
            self.0.unexpected_exits.lock().push(exit);
        }
        self.crash(id, Crash::Kill);
    }

    /// Ends the process of a member, if it runs.
    pub(crate) fn crash(&self, id: u64, crash: Crash) {
        self.0.net.crash(id);
        let (process, process_number) = self.with(id, |host| {
            let process_number = host.process_number;
            // A process that is starting ends too.
            host.process_number += 1;
            host.starting = false;
            host.machine.crash(crash);
            (host.process.take(), process_number)
        });

        let Some(process) = process else {
            return;
        };
        self.record_event(id, process_number, ProcessEvent::Exit);
        sim::trace(|| format!("member {id:x} ends, {crash:?}: {:?}", process.state()));
        process.end();
    }

    /// Allows a member to exit by itself, or ends this permission.
    pub(crate) fn set_may_stop(&self, id: u64, may_stop: bool) {
        self.with(id, |host| match may_stop {
            true => host.may_stop += 1,
            false => host.may_stop -= 1,
        });
    }

    /// Whether a member may exit because of a faulty disk.
    pub(crate) fn may_stop(&self, id: u64) -> bool {
        self.with(id, |host| host.may_stop > 0 || host.corrupted)
    }

    /// Flips a bit in a directory of a stopped member. Returns the file, if there was one.
    pub(crate) fn corrupt(&self, id: u64, folder: &str) -> Option<PathBuf> {
        self.with(id, |host| host.corrupted = true);
        self.disk(id).corrupt(&Path::new(DATA_DIR).join(folder))
    }

    /// Whether a bit on the disk of a member was flipped.
    pub(crate) fn is_corrupted(&self, id: u64) -> bool {
        self.with(id, |host| host.corrupted)
    }

    /// A snapshot of the disk of a member.
    pub(crate) fn image(&self, id: u64) -> SimDisk {
        self.disk(id).image(Path::new(DATA_DIR))
    }

    /// Ends a member, and puts its disk back. It may have acknowledged entries up to `forgotten`.
    pub(crate) fn roll_back(&self, id: u64, image: &SimDisk, forgotten: Option<Position>) {
        sim::trace(|| format!("member {id:x} is rolled back from {forgotten:?}"));
        self.crash(id, Crash::Power);
        self.disk(id).revert_to(image);
        self.with(id, |host| host.forgotten = forgotten);
        self.0.invariants.forget(id);
    }

    pub(crate) fn forgotten(&self, id: u64) -> Option<Position> {
        self.with(id, |host| host.forgotten)
    }

    pub(super) fn set_first_contact(&self, id: u64, contact: FirstContact) {
        self.with(id, |host| host.first_contact = Some(contact));
    }

    /// The report that a member has still to save. Later starts must rely on what it has saved.
    pub(super) fn first_contact(&self, id: u64) -> Option<FirstContact> {
        self.with(id, |host| host.first_contact.clone())
    }

    /// Whether a member has a flipped bit, or has not caught up after a rollback.
    pub(crate) fn has_damaged_member(&self) -> bool {
        self.ids().into_iter().any(|id| {
            let applied = self.process(id).and_then(|process| process.state().0);
            self.is_corrupted(id) || applied < self.forgotten(id)
        })
    }

    /// Ends a member that was removed, for good.
    pub(crate) fn remove(&self, id: u64) {
        self.with(id, |host| host.removed = true);
        self.crash(id, Crash::Kill);
    }

    /// Ends all members. They and the network refer to each other, so this is also necessary to
    /// free the memory.
    pub(crate) fn switch_off(&self) {
        for id in self.ids() {
            self.remove(id);
        }
    }

    /// The number that identifies the current process of a member.
    pub(crate) fn process_number(&self, id: u64) -> u64 {
        self.with(id, |host| host.process_number)
    }

    /// The process of a member, if it runs.
    pub(crate) fn process(&self, id: u64) -> Option<Arc<Process>> {
        self.0.hosts.lock().get(&id)?.process.clone()
    }

    /// Whether a member has a machine.
    pub(crate) fn has(&self, id: u64) -> bool {
        self.0.hosts.lock().contains_key(&id)
    }

    /// Members that are or may be in the cluster.
    pub(crate) fn ids(&self) -> Vec<u64> {
        let hosts = self.0.hosts.lock();
        let present = hosts.iter().filter(|(_, host)| !host.removed);
        present.map(|(id, _)| *id).collect()
    }

    /// All running members.
    pub(crate) fn running(&self) -> Vec<Arc<Process>> {
        let processes = self.ids().into_iter();
        processes.filter_map(|id| self.process(id)).collect()
    }

    /// The member that considers itself leader in the highest term.
    pub(crate) fn leader(&self) -> Option<Arc<Process>> {
        let leads = |process: &Arc<Process>| Some((process.led_term()?, process.clone()));
        let leaders = self
            .running()
            .into_iter()
            .filter_map(|process| leads(&process));
        leaders
            .max_by_key(|(term, _)| *term)
            .map(|(_, process)| process)
    }

    /// The disk of a member.
    pub(crate) fn disk(&self, id: u64) -> Arc<SimDisk> {
        self.with(id, |host| host.machine.disk().clone())
    }

    /// Panics if a member has exited without a reason.
    pub(crate) fn assert_no_unexpected_exit(&self) {
        let unexpected_exits = self.0.unexpected_exits.lock();
        assert!(unexpected_exits.is_empty(), "{unexpected_exits:?}");
    }

    /// Waits until `done` returns true; panics after `timeout`.
    pub(crate) async fn wait_until(&self, what: &str, timeout: Duration, done: impl Fn() -> bool) {
        let end = sim::now() + timeout;
        while !done() {
            assert!(
                sim::now() < end,
                "timed out after {timeout:?} waiting for: {what}"
            );
            self.assert_no_unexpected_exit();
            sim::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// An initial member.
fn initial_member(id: u64) -> Member {
    Member {
        id,
        name: name(id),
        peer_urls: vec![format!("http://{}:2380", name(id))],
        ..Member::default()
    }
}
