//! A network in memory with faults.

use std::{
    collections::{BTreeSet, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::{BoxFuture, Duplex, NetError, Network, STREAM_FRAMES_MAX, Service};
use catena_util::task::spawn;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};

/// Method number of a snapshot stream.
const SNAPSHOT: u32 = 6;

#[derive(Default)]
struct State {
    services: HashMap<u64, Arc<dyn Service>>,
    cut: HashSet<(u64, u64)>,
    frozen: HashSet<u64>,
    /// Attempts to open a stream, by callee.
    streams: HashMap<u64, usize>,
    /// Calls, by caller and callee.
    calls: HashMap<(u64, u64), usize>,
    /// The body of the last call, by caller and method.
    last_requests: HashMap<(u64, u32), Bytes>,
    /// The callees, by caller and method.
    callees: HashMap<(u64, u32), BTreeSet<u64>>,
    /// Callers and methods whose next request arrives without its last byte.
    requests_to_truncate: HashSet<(u64, u32)>,
    /// Links whose next answer is lost.
    answers_to_lose: HashSet<(u64, u64)>,
    /// Links whose requests are lost.
    lost_requests: HashSet<(u64, u64)>,
    /// Answers on these links wait for a permit.
    delay: HashMap<(u64, u64), Arc<Semaphore>>,
    /// For each receiver: the number of the frame to damage in each of the next snapshots.
    frames_to_damage: HashMap<u64, VecDeque<usize>>,
}

/// Connects the members. Clones share the state.
#[derive(Clone, Default)]
pub(crate) struct TestNetwork {
    state: Arc<Mutex<State>>,
}

impl TestNetwork {
    /// The network as one member uses it.
    pub(crate) fn of_member(&self, from: u64) -> Arc<dyn Network> {
        Arc::new(MemberNetwork {
            network: self.clone(),
            from,
        })
    }

    pub(crate) fn connect(&self, id: u64, service: Arc<dyn Service>) {
        self.state.lock().services.insert(id, service);
    }

    pub(crate) fn disconnect(&self, id: u64) {
        self.state.lock().services.remove(&id);
    }

    /// Cuts a member off from all others, or connects it again.
    pub(crate) fn isolate(&self, id: u64, isolated: bool) {
        let mut state = self.state.lock();
        let others: Vec<u64> = state.services.keys().copied().collect();
        for other in others {
            for link in [(id, other), (other, id)] {
                match isolated {
                    true => state.cut.insert(link),
                    false => state.cut.remove(&link),
                };
            }
        }
    }

    /// Cuts one direction of a link for all further messages.
    pub(crate) fn cut_link(&self, from: u64, to: u64) {
        self.state.lock().cut.insert((from, to));
    }

    /// Blocks all messages of a member, like a process that is stopped: calls to it time out.
    pub(crate) fn freeze(&self, id: u64, frozen: bool) {
        let mut state = self.state.lock();
        match frozen {
            true => state.frozen.insert(id),
            false => state.frozen.remove(&id),
        };
    }

    /// Removes the last byte of a member's next request of a method.
    pub(crate) fn truncate_request(&self, from: u64, method: u32) {
        self.state
            .lock()
            .requests_to_truncate
            .insert((from, method));
    }

    /// Loses the answer to the next call on a link. The call is processed.
    pub(crate) fn lose_answer(&self, from: u64, to: u64) {
        self.state.lock().answers_to_lose.insert((from, to));
    }

    /// Whether an answer is still to be lost.
    pub(crate) fn has_answer_to_lose(&self) -> bool {
        !self.state.lock().answers_to_lose.is_empty()
    }

    /// Loses all further requests on a link. Answers to earlier requests still arrive.
    pub(crate) fn lose_requests(&self, from: u64, to: u64) {
        self.state.lock().lost_requests.insert((from, to));
    }

    /// Delays the answers on a link until they are released. The requests are processed at once.
    pub(crate) fn delay_answers(&self, from: u64, to: u64) {
        let no_permits = Arc::new(Semaphore::new(0));
        self.state.lock().delay.insert((from, to), no_permits);
    }

    /// Releases the answers on a link.
    pub(crate) fn release_answers(&self, from: u64, to: u64) {
        if let Some(delay) = self.state.lock().delay.remove(&(from, to)) {
            delay.add_permits(Semaphore::MAX_PERMITS);
        }
    }

    /// The number of calls on a link.
    pub(crate) fn calls(&self, from: u64, to: u64) -> usize {
        let calls = &self.state.lock().calls;
        calls.get(&(from, to)).copied().unwrap_or_default()
    }

    /// The body of a member's last call of a method.
    pub(crate) fn last_request(&self, from: u64, method: u32) -> Option<Bytes> {
        let state = self.state.lock();
        state.last_requests.get(&(from, method)).cloned()
    }

    fn record_callee(&self, from: u64, method: u32, to: u64) {
        let callees = &mut self.state.lock().callees;
        callees.entry((from, method)).or_default().insert(to);
    }

    /// The members to which a member has sent requests of a method since this was last called.
    pub(crate) fn take_callees(&self, from: u64, method: u32) -> BTreeSet<u64> {
        let callees = self.state.lock().callees.remove(&(from, method));
        callees.unwrap_or_default()
    }

    /// The number of attempts to open a stream to a member.
    pub(crate) fn streams(&self, to: u64) -> usize {
        self.state
            .lock()
            .streams
            .get(&to)
            .copied()
            .unwrap_or_default()
    }

    /// Flips a bit in one frame of each of the next snapshots to a member. `frames` has the number
    /// of that frame for each snapshot.
    pub(crate) fn damage_snapshots(&self, to: u64, frames: &[usize]) {
        let frames = frames.iter().copied().collect();
        self.state.lock().frames_to_damage.insert(to, frames);
    }

    /// The number of snapshots to a member that are still to be damaged.
    pub(crate) fn still_to_damage(&self, to: u64) -> usize {
        let frames_to_damage = &self.state.lock().frames_to_damage;
        frames_to_damage.get(&to).map_or(0, VecDeque::len)
    }

    fn is_frozen(&self, from: u64, to: u64) -> bool {
        let state = self.state.lock();
        state.frozen.contains(&from) || state.frozen.contains(&to)
    }

    /// Whether a request is lost without a sign.
    fn loses_request(&self, from: u64, to: u64) -> bool {
        let is_lost = self.state.lock().lost_requests.contains(&(from, to));
        is_lost || self.is_frozen(from, to)
    }

    fn answer_delay(&self, from: u64, to: u64) -> Option<Arc<Semaphore>> {
        self.state.lock().delay.get(&(from, to)).cloned()
    }

    fn is_cut(&self, from: u64, to: u64) -> bool {
        let state = self.state.lock();
        state.cut.contains(&(from, to)) || !state.services.contains_key(&to)
    }

    fn service(&self, from: u64, to: u64) -> Result<Arc<dyn Service>, NetError> {
        let unreachable = || NetError::Unreachable(format!("{to:x} is not running"));
        if self.is_cut(from, to) {
            return Err(unreachable());
        }
        let state = self.state.lock();
        state.services.get(&to).cloned().ok_or_else(unreachable)
    }
}

struct MemberNetwork {
    network: TestNetwork,
    from: u64,
}

impl Network for MemberNetwork {
    fn call(
        &self,
        to: u64,
        method: u32,
        mut body: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Bytes, NetError>> {
        Box::pin(async move {
            self.network.record_callee(self.from, method, to);
            let service = self.network.service(self.from, to)?;
            if self.network.loses_request(self.from, to) {
                tokio::time::sleep(timeout).await;
                return Err(NetError::Timeout);
            }

            let delay = {
                let mut state = self.network.state.lock();
                if state.requests_to_truncate.remove(&(self.from, method)) {
                    body.truncate(body.len() - 1);
                }

                let link = (self.from, to);
                *state.calls.entry(link).or_default() += 1;
                state
                    .last_requests
                    .insert((self.from, method), body.clone());
                if state.answers_to_lose.remove(&link) {
                    let from = self.from;
                    spawn(async move { service.call(from, method, body).await });
                    return Err(NetError::Lost("the answer is lost".to_owned()));
                }
                state.delay.get(&link).cloned()
            };

            let answer = tokio::time::timeout(timeout, service.call(self.from, method, body)).await;
            if let Some(delay) = delay {
                delay
                    .acquire()
                    .await
                    .expect("the semaphore is never closed")
                    .forget();
            }

            // A cut link also loses the answers to earlier calls.
            match answer {
                Ok(answer) if !self.network.is_cut(to, self.from) => answer,
                Ok(_) | Err(_) => Err(NetError::Timeout),
            }
        })
    }

    fn stream(&self, to: u64, method: u32) -> BoxFuture<'_, Result<Duplex, NetError>> {
        Box::pin(async move {
            *self.network.state.lock().streams.entry(to).or_default() += 1;
            let service = self.network.service(self.from, to)?;
            let faults = match method {
                SNAPSHOT => {
                    let mut state = self.network.state.lock();
                    StreamFaults {
                        are_answers: false,
                        damage: state
                            .frames_to_damage
                            .get_mut(&to)
                            .and_then(VecDeque::pop_front),
                    }
                }
                _ => StreamFaults::default(),
            };

            let (ours, theirs) = {
                let (tx, from_us) = mpsc::channel(STREAM_FRAMES_MAX);
                let (to_them, rx_them) = mpsc::channel(STREAM_FRAMES_MAX);
                let (tx_them, from_them) = mpsc::channel(STREAM_FRAMES_MAX);
                let (to_us, rx) = mpsc::channel(STREAM_FRAMES_MAX);
                let (network, there, back) = (&self.network, (self.from, to), (to, self.from));
                spawn(carry(network.clone(), there, from_us, to_them, faults));

                let answers = StreamFaults {
                    are_answers: true,
                    ..StreamFaults::default()
                };
                spawn(carry(network.clone(), back, from_them, to_us, answers));

                let theirs = Duplex {
                    tx: tx_them,
                    rx: rx_them,
                };
                (Duplex { tx, rx }, theirs)
            };
            spawn(service.stream(self.from, method, theirs));
            Ok(ours)
        })
    }
}

/// The faults of one stream.
#[derive(Default)]
struct StreamFaults {
    /// Whether the frames are answers to requests.
    are_answers: bool,
    /// The number of the frame to damage.
    damage: Option<usize>,
}

/// Flips a bit in the middle of a frame.
fn damaged(frame: &Bytes) -> Bytes {
    let mut bytes = frame.to_vec();
    let middle = bytes.len() / 2;
    if let Some(byte) = bytes.get_mut(middle) {
        *byte ^= 1;
    }
    bytes.into()
}

async fn carry(
    network: TestNetwork,
    (from, to): (u64, u64),
    mut rx: mpsc::Receiver<Bytes>,
    tx: mpsc::Sender<Result<Bytes, NetError>>,
    faults: StreamFaults,
) {
    let mut number = 0;
    while let Some(mut frame) = rx.recv().await {
        if faults.are_answers
            && let Some(delay) = network.answer_delay(to, from)
        {
            delay
                .acquire()
                .await
                .expect("the semaphore is never closed")
                .forget();
        }

        if faults.damage == Some(number) {
            frame = damaged(&frame);
        }
        number += 1;

        let is_lost = match faults.are_answers {
            true => network.is_frozen(from, to),
            false => network.loses_request(from, to),
        };
        if is_lost {
            continue;
        }
        if network.is_cut(from, to) || tx.send(Ok(frame)).await.is_err() {
            return;
        }
    }
}
