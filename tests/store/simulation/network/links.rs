//! The links between the members, and the processes at their ends.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use catena_raft::Introducer;
use catena_runtime::{Network, Service};
use parking_lot::Mutex;

use super::{handle::NetworkHandle, stream::Stream};
use crate::sim::{self, Event, SimRng, TaskGroup, count_event};

/// Interval at which a stream checks whether its link works again.
pub(super) const RETRY: Duration = Duration::from_millis(10);

/// One direction of a link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) micros_min: u64,
    pub(crate) micros_max: u64,
    /// Drops all messages.
    pub(crate) cut: bool,
    /// Refuses calls and streams, as a firewall does. Set it with [`SimNetwork::reject`].
    pub(crate) rejected: bool,
    /// Drops calls and new streams, but not the responses to those of the other direction.
    pub(crate) filtered: bool,
    /// Delays all messages until the link is released.
    pub(crate) blocked: bool,
    /// Delays only the frames of snapshots.
    pub(crate) holds_snapshots: bool,
    /// Damages some frames of snapshots.
    pub(crate) damages_snapshots: bool,
    /// One message in this many is lost, none if 0. A stream sends it again.
    pub(crate) lost_once_in: u64,
    /// One call in this many is delivered twice, if the method allows it; none if 0.
    pub(crate) duplicated_once_in: u64,
}

impl Default for Link {
    fn default() -> Self {
        Self {
            micros_min: 100,
            micros_max: 1000,
            cut: false,
            rejected: false,
            filtered: false,
            blocked: false,
            holds_snapshots: false,
            damages_snapshots: true,
            lost_once_in: 0,
            duplicated_once_in: 0,
        }
    }
}

struct AttachedService {
    service: Arc<dyn Service>,
    /// Tasks that handle requests of other members.
    tasks: TaskGroup,
}

#[derive(Default)]
pub(super) struct State {
    links: BTreeMap<(u64, u64), Link>,
    attached: BTreeMap<u64, AttachedService>,
    /// The number of the last process of each member. Messages of earlier ones are dropped.
    processes: BTreeMap<u64, u64>,
    pub(super) streams: Vec<Weak<Stream>>,
    /// Number of snapshots that were begun, by receiver.
    pub(super) snapshots: BTreeMap<u64, usize>,
    /// Number of messages sent, which numbers them.
    sent: u64,
    /// The highest number that has arrived on each link.
    arrived: BTreeMap<(u64, u64), u64>,
}

/// The network. Cheap to clone.
#[derive(Clone)]
pub(crate) struct SimNetwork {
    pub(super) state: Arc<Mutex<State>>,
    pub(super) rng: SimRng,
}

impl SimNetwork {
    pub(crate) fn new(rng: &SimRng) -> Self {
        Self {
            state: Arc::default(),
            rng: rng.fork(),
        }
    }

    /// Connects the process of `member` that is about to start.
    pub(crate) fn port(&self, member: u64, introducer: Introducer) -> Arc<dyn Network> {
        let mut state = self.state.lock();
        let process = state.processes.entry(member).or_default();
        *process += 1;
        Arc::new(NetworkHandle {
            net: self.clone(),
            introducer,
            introduced: Mutex::default(),
            from: ProcessId {
                member,
                process: *process,
            },
        })
    }

    /// Sets the service that handles requests for the running process of `member`.
    pub(crate) fn attach(&self, member: u64, service: Arc<dyn Service>) {
        let attached = AttachedService {
            service,
            tasks: TaskGroup::default(),
        };
        self.state.lock().attached.insert(member, attached);
    }

    /// Disconnects the process of `member`: closes its streams and ends its calls.
    pub(crate) fn crash(&self, member: u64) {
        let mut state = self.state.lock();
        *state.processes.entry(member).or_default() += 1;
        let attached = state.attached.remove(&member);
        drop(state);
        if let Some(attached) = attached {
            attached.tasks.abort();
        }
        self.break_streams("the peer crashed", |stream| stream.has_end(member));
    }

    /// Rejects both directions between two members and resets their streams, or ends this.
    pub(crate) fn reject(&self, one: u64, other: u64, rejected: bool) {
        self.set(one, other, |link| link.rejected = rejected);
        self.set(other, one, |link| link.rejected = rejected);
        if rejected {
            let is_between = |stream: &Stream| stream.has_end(one) && stream.has_end(other);
            self.break_streams("connection reset", is_between);
        }
    }

    fn break_streams(&self, why: &str, is_broken: impl Fn(&Stream) -> bool) {
        let mut state = self.state.lock();
        let streams = std::mem::take(&mut state.streams).into_iter();
        let (gone, left) =
            streams.partition(|stream| stream.upgrade().is_some_and(|stream| is_broken(&stream)));
        state.streams = left;
        drop(state);
        for stream in gone.iter().filter_map(Weak::upgrade) {
            stream.break_with(why);
        }
    }

    /// Changes the link from one member to another.
    pub(crate) fn set(&self, from: u64, to: u64, change: impl FnOnce(&mut Link)) {
        change(self.state.lock().links.entry((from, to)).or_default());
    }

    /// Cuts or restores both directions between two groups of members.
    pub(crate) fn partition(&self, one: &[u64], other: &[u64], cut: bool) {
        for from in one {
            for to in other {
                self.set(*from, *to, |link| link.cut = cut);
                self.set(*to, *from, |link| link.cut = cut);
            }
        }
    }

    /// Ends all link faults.
    pub(crate) fn heal(&self) {
        self.state.lock().links.clear();
    }

    /// Number of open streams to a member.
    pub(crate) fn streams_to(&self, member: u64) -> usize {
        let state = self.state.lock();
        let streams = state.streams.iter().filter_map(Weak::upgrade);
        streams
            .filter(|stream| stream.ends[1].member == member)
            .count()
    }

    /// Number of snapshots to a member that were begun.
    pub(crate) fn snapshots_to(&self, member: u64) -> usize {
        let state = self.state.lock();
        state.snapshots.get(&member).copied().unwrap_or_default()
    }

    pub(super) fn link(&self, from: u64, to: u64) -> Link {
        let state = self.state.lock();
        state.links.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Transmits a message. Returns false if it was lost.
    pub(super) async fn transmit(&self, from: ProcessId, to: u64) -> bool {
        let link = self.link(from.member, to);
        let spread = link.micros_max.saturating_sub(link.micros_min);
        let time = Duration::from_micros(link.micros_min) + self.rng.micros(spread);
        sim::sleep(time).await;

        let is_blocked = || self.link(from.member, to).blocked;
        if is_blocked() {
            count_event(Event::MessageHeld);
        }

        while is_blocked() {
            sim::sleep(RETRY).await;
        }

        let cut = self.link(from.member, to).cut;
        if cut {
            count_event(Event::MessageCut);
        }

        let lost = link.lost_once_in > 0 && self.rng.once_in(link.lost_once_in);
        if lost {
            count_event(Event::MessageLost);
        }
        !lost && !cut && self.is_alive(from)
    }

    /// Like [`SimNetwork::transmit`], for the first message of a call or a stream.
    pub(super) async fn connect(&self, from: ProcessId, to: u64) -> bool {
        self.transmit(from, to).await && !self.link(from.member, to).filtered
    }

    /// Returns a number for a new message.
    pub(super) fn next_number(&self) -> u64 {
        let mut state = self.state.lock();
        state.sent += 1;
        state.sent
    }

    /// Records whether a call has overtaken another one on its link.
    pub(super) fn record_arrival(&self, from: u64, to: u64, number: u64) {
        let mut state = self.state.lock();
        let last = state.arrived.entry((from, to)).or_default();
        if *last > number {
            count_event(Event::MessageReordered);
        }
        *last = number.max(*last);
    }

    pub(super) fn is_alive(&self, end: ProcessId) -> bool {
        self.state.lock().processes.get(&end.member) == Some(&end.process)
    }

    /// The running process of a member, with its service.
    pub(super) fn serving(&self, member: u64) -> Option<(ProcessId, Arc<dyn Service>)> {
        let state = self.state.lock();
        let service = state.attached.get(&member)?.service.clone();
        let process = *state.processes.get(&member)?;
        Some((ProcessId { member, process }, service))
    }

    /// Like [`SimNetwork::serving`], unless the link from the caller is rejected.
    pub(super) fn accepting(&self, from: u64, to: u64) -> Option<(ProcessId, Arc<dyn Service>)> {
        if self.link(from, to).rejected {
            count_event(Event::LinkRejected);
            return None;
        }
        self.serving(to)
    }

    /// Runs a task of a process, which ends with the process.
    pub(super) fn run(&self, on: ProcessId, work: impl Future<Output = ()> + Send + 'static) {
        let state = self.state.lock();
        if state.processes.get(&on.member) == Some(&on.process)
            && let Some(attached) = state.attached.get(&on.member)
        {
            sim::spawn(attached.tasks.add(work));
        }
    }
}

/// A process of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ProcessId {
    pub(super) member: u64,
    pub(super) process: u64,
}
