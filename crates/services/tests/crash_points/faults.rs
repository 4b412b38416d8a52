//! [`Faults`]: what the queue and the mock servers of one run do wrong.

use std::collections::HashMap;

use catena_queue::{Delivery, Message};
use parking_lot::{Mutex, MutexGuard};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio_util::sync::CancellationToken;

use crate::eventually;

/// Where a trap stops a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Moment {
    BeforePublish,
    AfterPublish,
    AfterReceive,
    BeforeAcknowledge,
    /// A mock server has a request, and has not executed it.
    BeforeCall,
    /// A mock server has executed a request, and has not answered.
    AfterCall,
}

/// The messages of a topic whose payload contains a text.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pattern(pub(crate) &'static str, pub(crate) &'static str);

impl Pattern {
    fn matches(self, message: &Message) -> bool {
        message.topic == self.0 && String::from_utf8_lossy(&message.payload).contains(self.1)
    }
}

pub(crate) struct Faults {
    state: Mutex<State>,
    released: CancellationToken,
}

pub(crate) struct State {
    random: StdRng,
    /// With the number of matching messages that may still pass.
    trap: Option<(Moment, Pattern, usize)>,
    trapped: Option<Message>,
    /// These messages are confirmed to the publisher, and dropped.
    pub(crate) losing: Option<Pattern>,
    pub(crate) lost: Vec<Message>,
    pub(crate) is_queue_down: bool,
    pub(crate) refused_publishes: usize,
    /// How often each message id was received from the real queue.
    pub(crate) received: HashMap<String, usize>,
    /// Copies that arrive after later messages.
    pub(crate) late_copies: Vec<Delivery>,
    /// For each topic, the number of copies that were made.
    copies: HashMap<String, usize>,
}

impl Faults {
    pub(crate) fn new(seed: u64) -> Self {
        let state = State {
            random: StdRng::seed_from_u64(seed),
            trap: None,
            trapped: None,
            losing: None,
            lost: Vec::new(),
            is_queue_down: false,
            refused_publishes: 0,
            received: HashMap::new(),
            late_copies: Vec::new(),
            copies: HashMap::new(),
        };

        Self {
            state: Mutex::new(state),
            released: CancellationToken::new(),
        }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Stops the task that has the first matching message after `skip` others. A run has one trap.
    pub(crate) fn set_trap(&self, moment: Moment, pattern: Pattern, skip: usize) {
        self.state().trap = Some((moment, pattern, skip));
    }

    /// Waits until a task is in the trap, and returns its message.
    pub(crate) async fn trapped(&self) -> Message {
        eventually("a task is in the trap", async || {
            let state = self.state();
            state.trapped.clone().ok_or(state.trap)
        })
        .await
    }

    /// Lets the task in the trap continue.
    pub(crate) fn release(&self) {
        self.released.cancel();
    }

    /// Returns at once, unless the trap is for one of these messages. Returns whether it was.
    pub(crate) async fn pass(&self, moment: Moment, messages: &[Message]) -> bool {
        let is_trapped = messages
            .iter()
            .any(|message| self.state().traps(moment, message));
        if is_trapped {
            self.released.cancelled().await;
        }
        is_trapped
    }
}

impl State {
    fn traps(&mut self, now: Moment, message: &Message) -> bool {
        let Some((moment, pattern, skip)) = &mut self.trap else {
            return false;
        };
        if *moment != now || !pattern.matches(message) {
            return false;
        }
        if *skip > 0 {
            *skip -= 1;
            return false;
        }
        (self.trap, self.trapped) = (None, Some(message.clone()));
        true
    }

    /// Returns the messages that are not lost.
    pub(crate) fn lose(&mut self, messages: &[Message]) -> Vec<Message> {
        let is_lost = |message: &Message| self.losing.is_some_and(|lost| lost.matches(message));
        let (lost, kept): (Vec<_>, _) = messages.iter().cloned().partition(is_lost);
        self.lost.extend(lost);
        kept
    }

    /// Delivers each message one to three times, and the first one of a topic three times. About half
    /// of the copies come in a later batch.
    pub(crate) fn with_copies(&mut self, topic: &str, batch: Vec<Delivery>) -> Vec<Delivery> {
        let made = self.copies.entry(topic.to_owned()).or_default();
        for delivery in &batch {
            let count = match *made {
                0 => 2,
                _ => self.random.random_range(0..=2),
            };
            *made += count;
            self.late_copies.extend(vec![delivery.clone(); count]);
        }

        let is_idle = batch.is_empty();
        let is_due = |copy: &mut Delivery| {
            copy.message.topic == topic && (is_idle || self.random.random_bool(0.5))
        };
        let due = self.late_copies.extract_if(.., is_due);
        batch.into_iter().chain(due).collect()
    }
}
