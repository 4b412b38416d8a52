//! [`RateLimit`]: response rate limiting, so that forged UDP queries cannot flood the forged address.

use std::{
    hash::{BuildHasher, RandomState},
    net::IpAddr,
    time::Duration,
};

use ipnet::IpNet;
use tokio::time::Instant;

/// The most full responses to one network in a second. A resolver needs one for each TTL and client subnet.
pub(super) const RESPONSES_MAX: u32 = 200;

/// Networks share this many counters, so forged addresses cannot fill the memory.
const COUNTERS: usize = 1 << 14;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Answer,
    /// An empty response with the flag TC, after which a real resolver asks again over TCP.
    Truncate,
    Drop,
}

pub(super) struct RateLimit {
    counters: Vec<u32>,
    hasher: RandomState,
    since: Instant,
}

impl RateLimit {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            counters: vec![0; COUNTERS],
            hasher: RandomState::new(),
            since: now,
        }
    }

    pub(super) fn admit(&mut self, source: IpAddr, now: Instant) -> Verdict {
        if now - self.since >= Duration::from_secs(1) {
            self.counters.fill(0);
            self.since = now;
        }
        let network =
            IpNet::new(source, if source.is_ipv4() { 24 } else { 56 }).map(|it| it.trunc());
        let count = &mut self.counters[self.hasher.hash_one(network.ok()) as usize % COUNTERS];
        *count += 1;
        match *count {
            ..=RESPONSES_MAX => Verdict::Answer,
            count if count % 2 == 1 => Verdict::Truncate,
            _ => Verdict::Drop,
        }
    }
}
