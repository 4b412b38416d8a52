//! Streams between two processes.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{Duplex, NetError, STREAM_FRAMES_MAX};
use futures_util::future::{self, Either};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{
    handle::lost,
    links::{ProcessId, RETRY, SimNetwork},
};
use crate::sim::{self, Event, count_event, digest};

/// Time after which a stream over a cut link is closed.
const BROKEN_AFTER: Duration = Duration::from_secs(1);

/// The method of snapshot streams.
const SNAPSHOT: u32 = 6;

/// One frame of a snapshot in this many is damaged.
const CORRUPTED_ONCE_IN: u64 = 25;

type Frames = mpsc::Sender<Result<Bytes, NetError>>;

/// An open stream.
pub(super) struct Stream {
    net: SimNetwork,
    pub(super) ends: [ProcessId; 2],
    method: u32,
    to: [mpsc::WeakSender<Result<Bytes, NetError>>; 2],
    broken: Mutex<bool>,
}

impl Stream {
    /// Opens a stream between two processes and returns both ends.
    pub(super) fn open(
        net: &SimNetwork,
        (one, other): (ProcessId, ProcessId),
        method: u32,
    ) -> (Duplex, Duplex) {
        let (one_tx, from_one) = mpsc::channel(STREAM_FRAMES_MAX);
        let (other_tx, from_other) = mpsc::channel(STREAM_FRAMES_MAX);
        let (to_one, one_rx) = mpsc::channel(STREAM_FRAMES_MAX);
        let (to_other, other_rx) = mpsc::channel(STREAM_FRAMES_MAX);
        let stream = Arc::new(Self {
            net: net.clone(),
            ends: [one, other],
            method,
            to: [to_one.downgrade(), to_other.downgrade()],
            broken: Mutex::new(false),
        });

        let mut state = net.state.lock();
        state.streams.retain(|stream| stream.strong_count() > 0);
        state.streams.push(Arc::downgrade(&stream));
        if method == SNAPSHOT {
            *state.snapshots.entry(other.member).or_default() += 1;
        }

        drop(state);
        stream.clone().pump((one, other), from_one, to_other);
        stream.pump((other, one), from_other, to_one);

        let one = Duplex {
            tx: one_tx,
            rx: one_rx,
        };
        let other = Duplex {
            tx: other_tx,
            rx: other_rx,
        };
        (one, other)
    }

    pub(super) fn has_end(&self, member: u64) -> bool {
        self.ends.iter().any(|end| end.member == member)
    }

    /// Closes the stream with an error at both ends.
    pub(super) fn break_with(&self, why: &str) {
        *self.broken.lock() = true;
        count_event(Event::StreamBroken);
        let [one, other] = self.ends.map(|end| end.member);
        sim::trace(|| format!("stream {one:x}-{other:x} breaks: {why}"));
        for to in self.to.iter().filter_map(mpsc::WeakSender::upgrade) {
            // If a queue is full, the reader sees the end of the stream instead.
            let _full = to.try_send(Err(lost(why)));
        }
    }

    /// Transmits the frames of one direction until the stream is closed.
    fn pump(
        self: Arc<Self>,
        way: (ProcessId, ProcessId),
        mut from: mpsc::Receiver<Bytes>,
        to: Frames,
    ) {
        let transmit = async move {
            loop {
                let closed = std::pin::pin!(to.closed());
                let next = std::pin::pin!(from.recv());
                let Either::Left((Some(frame), _)) = future::select(next, closed).await else {
                    return;
                };
                if !self.deliver(way, &frame).await {
                    return;
                }
                let frame = self.corrupt(way, frame);
                if to.send(Ok(frame)).await.is_err() {
                    return;
                }
            }
        };

        // The task ends when either end is dropped or the stream breaks.
        sim::spawn(transmit);
    }

    /// Damages a frame of a snapshot at random.
    fn corrupt(&self, (from, to): (ProcessId, ProcessId), frame: Bytes) -> Bytes {
        let is_read_from_disk = self.method == SNAPSHOT && from == self.ends[0];
        let may_damage =
            is_read_from_disk && self.net.link(from.member, to.member).damages_snapshots;
        let rng = &self.net.rng;
        if !may_damage || frame.is_empty() || !rng.once_in(CORRUPTED_ONCE_IN) {
            return frame;
        }
        let mut frame = frame.to_vec();
        let byte = rng.below(frame.len() as u64) as usize;
        frame[byte] ^= 1 << rng.below(8);
        sim::trace(|| format!("a frame of a snapshot is damaged at byte {byte}"));
        count_event(Event::SnapshotDamaged);
        frame.into()
    }

    /// Waits until a frame has arrived. Returns false if the stream is broken.
    async fn deliver(&self, (from, to): (ProcessId, ProcessId), frame: &Bytes) -> bool {
        let number = self.net.next_number();
        let trace_event = |what: &str| {
            let (from, to, bytes) = (from.member, to.member, frame.len());
            sim::trace(|| {
                format!(
                    "frame {number} {from:x}>{to:x} {what}: {bytes} bytes {:08x}",
                    digest(frame)
                )
            });
        };

        trace_event("leaves");
        let mut stuck_since = None;
        loop {
            // A blocked link delays the frame before it is sent, so the stream stays open for any
            // time.
            let link = self.net.link(from.member, to.member);
            let is_held = link.blocked || (link.holds_snapshots && self.method == SNAPSHOT);
            let across = !is_held && self.net.transmit(from, to.member).await;

            if *self.broken.lock() {
                return false;
            }
            if across {
                trace_event("arrives");
                return true;
            }

            let since = *stuck_since.get_or_insert_with(sim::now);
            if is_held {
                count_event(Event::MessageHeld);
            } else if sim::now() - since > BROKEN_AFTER {
                self.break_with("the connection timed out");
                return false;
            } else {
                count_event(Event::MessageResent);
            }
            sim::sleep(RETRY).await;
        }
    }
}
