//! Limits how often a message is repeated, like zap's sampler, so that a flood of one message
//! cannot fill the disk.

use std::{
    fmt,
    hash::{DefaultHasher, Hasher},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

/// How many repetitions of a message are written in a time window.
#[derive(Clone, Copy, Debug)]
struct Rate {
    window_secs: u64,
    /// Number of messages written at the start of the window.
    first: u64,
    /// After that, one in this many is written.
    thereafter: u64,
}

/// Limit for messages of Catena and of the program that uses it, as in etcd.
const CATENA_RATE: Rate = Rate {
    window_secs: 1,
    first: 100,
    thereafter: 100,
};

/// Limit for each source line of a library. openraft warns of every failed attempt to reach a peer,
/// which happens often.
const LIBRARY_RATE: Rate = Rate {
    window_secs: 10,
    first: 1,
    thereafter: 10_000,
};

/// The sampler for messages of Catena and of the program that uses it.
pub(super) static PROGRAM: Sampler = Sampler::new(CATENA_RATE);

/// The sampler for the source lines of libraries.
pub(super) static LIBRARIES: Sampler = Sampler::new(LIBRARY_RATE);

/// Number of counters. A message is assigned to one by its hash. If two messages share a counter,
/// both are limited earlier.
const SLOTS: usize = 1024;

/// The bits of a counter that hold the number of messages. The others hold the time window.
const COUNT_BITS: u32 = 32;

/// Counts the messages of the current time window.
pub(super) struct Sampler {
    rate: Rate,
    /// The window and the number of its messages. Concurrent messages at the start of a window can
    /// be counted wrongly, which changes only how many of them are written.
    counters: [AtomicU64; SLOTS],
}

/// Identifies a message by its hash. It implements [`fmt::Write`], so that a message can be hashed
/// without being stored.
#[derive(Default)]
pub(super) struct MessageHash(DefaultHasher);

impl MessageHash {
    pub(super) fn add(&mut self, text: &str) {
        self.0.write(text.as_bytes());
    }
}

impl fmt::Write for MessageHash {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.add(text);
        Ok(())
    }
}

impl Sampler {
    const fn new(rate: Rate) -> Self {
        Self {
            rate,
            counters: [const { AtomicU64::new(0) }; SLOTS],
        }
    }

    /// Counts a message. Returns whether it is written.
    pub(super) fn admits(&self, second: u64, message: &MessageHash) -> bool {
        let window = second / self.rate.window_secs;
        let counter = self.counter(message);
        if counter.load(Relaxed) >> COUNT_BITS != window {
            counter.store(window << COUNT_BITS, Relaxed);
        }
        self.is_written(counter.fetch_add(1, Relaxed) + 1)
    }

    /// Counts a message only if [`admits`](Self::admits) would refuse it. Returns whether it would.
    fn skips(&self, second: u64, message: &MessageHash) -> bool {
        let window = second / self.rate.window_secs;
        let skip = |counter: u64| {
            let is_skipped = counter >> COUNT_BITS == window && !self.is_written(counter + 1);
            is_skipped.then_some(counter + 1)
        };
        self.counter(message)
            .try_update(Relaxed, Relaxed, skip)
            .is_ok()
    }

    fn counter(&self, message: &MessageHash) -> &AtomicU64 {
        &self.counters[message.0.finish() as usize % SLOTS]
    }

    /// Whether the message that gives a counter this value is written.
    fn is_written(&self, counter: u64) -> bool {
        let count = counter & ((1 << COUNT_BITS) - 1);
        let beyond = count.saturating_sub(self.rate.first);
        beyond.is_multiple_of(self.rate.thereafter)
    }
}

/// Whether the log would drop the next event with this message, because it was repeated too often. If
/// so, the event is counted, and the caller need not create it.
pub fn skips_repetition(message: &str) -> bool {
    let mut hash = MessageHash::default();
    hash.add(message);
    PROGRAM.skips(catena_util::since_1970().as_secs(), &hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(message: &str) -> MessageHash {
        let mut hash = MessageHash::default();
        hash.add(message);
        hash
    }

    #[test]
    fn repeated_messages_are_sampled() {
        let sampler = Sampler::new(CATENA_RATE);
        let (storm, calm) = (hash("storm"), hash("calm"));
        let admitted = (0..1000).filter(|_| sampler.admits(7, &storm)).count();
        assert_eq!(admitted, 109);
        assert!(sampler.admits(7, &calm));
        assert!(sampler.admits(8, &storm));
    }

    #[test]
    fn skipping_leaves_the_same_messages_in_the_log() {
        let (plain, skipping) = (Sampler::new(CATENA_RATE), Sampler::new(CATENA_RATE));
        let storm = hash("storm");
        for second in [7; 450].into_iter().chain([8; 250]) {
            let is_written = plain.admits(second, &storm);
            assert_eq!(skipping.skips(second, &storm), !is_written);
            assert!(!is_written || skipping.admits(second, &storm));
        }
    }
}
