//! Takeover: the followers replace a failed leader without waiting for openraft's timer.
//!
//! A follower considers its leader failed in three cases:
//!
//! - **Its port is closed.** A process that dies closes its connections, and its machine refuses new
//!   ones. So a broken connection makes the follower try a new one.
//! - **It is silent** for the election timeout, as after a power loss or in a partition.
//! - **It is unreachable**: it sends heartbeats, but answers no call, as behind a firewall that drops
//!   incoming connections. Its followers could then serve no request. They report this in their
//!   responses, and the leader hands over (`crate::health`). That is more reliable than an election
//!   while the log still grows, so they take over only if a second probe fails too.
//!
//! One follower can be wrong: a firewall may reject only its link. So it first asks the other voters,
//! as in a pre-vote. A voter agrees if it finds the leader failed too, and if the candidate's log is
//! not behind its own. With a quorum, the candidate starts an election that ignores the leader lease.
//!
//! ```text
//!  A ✝       B ──connect──► A    refused
//!            B ──may I replace A in term 2?──► C ──connect──► A    refused
//!            B ◄──────────── yes ───────────── C
//!            B ──vote for me in term 3───────► C
//! ```
//!
//! All followers notice a failure at the same moment. To avoid a split vote, each waits for a random
//! time, and backs only one candidate at a time.
//!
//! No guarantee depends on a takeover, which only decides when an election begins. If it fails,
//! openraft's timer starts the election after 1.5 to 2 election timeouts.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::NetError;
use catena_store::Position;
use futures_util::{StreamExt, future::join, stream::FuturesUnordered};
use parking_lot::Mutex;

use crate::{
    node::{LeaderLocation, Shared},
    runtime::timeout,
    wire::{self, TakeoverRequest, method},
};

/// The calls of one probe. They overlap, so that neither one lost call nor slow answers fail it.
const PROBE_CALLS: u32 = 3;

/// The followers replace a leader after this many failed probes in a row.
const FAILED_PROBES_MAX: u32 = 2;

/// The state of a member's takeovers.
pub(crate) struct Takeover {
    /// When the member started. It cannot know whether the leader was silent before.
    started: Duration,
    /// The candidate that this member backs, which may be itself, and until when.
    backed: Mutex<Option<(u64, Duration)>>,
    failed_probes: AtomicU32,
}

impl Takeover {
    pub(crate) fn new(started: Duration) -> Self {
        Self {
            started,
            backed: Mutex::default(),
            failed_probes: AtomicU32::new(0),
        }
    }

    /// Whether the leader sends heartbeats, but has not answered the last probe.
    pub(crate) fn is_leader_unreachable(&self) -> bool {
        self.failed_probes.load(Ordering::Relaxed) > 0
    }
}

/// Watches the leader while this member follows one. Runs until the member stops.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut leadership = shared.leadership.clone();
    loop {
        let known = *leadership.borrow_and_update();
        shared.takeover.failed_probes.store(0, Ordering::Relaxed);

        let watch = async {
            let LeaderLocation::Remote(leader) = shared.locate(known) else {
                return std::future::pending().await;
            };
            let listen = async {
                loop {
                    watch_leader(&shared, leader, known.term).await;
                }
            };
            join(listen, probe_leader(&shared, leader, known.term)).await;
        };

        tokio::select! {
            biased;
            changed = leadership.changed() => if changed.is_err() { return },
            () = watch => {}
        }
    }
}

/// Waits for a sign of a failure, and tries to take over until the leader is heard again.
async fn watch_leader(shared: &Shared, leader: u64, term: u64) {
    wait_for_break_or_silence(shared).await;
    let heard = last_contact(shared);
    let heartbeat = shared.settings.heartbeat;
    let mut pause_max = heartbeat / 4;
    loop {
        sleep_up_to(shared, pause_max).await;
        try_to_take_over(shared, leader, term).await;
        if last_contact(shared) != heard {
            return;
        }
        pause_max = heartbeat.min(2 * pause_max);
    }
}

/// Calls the leader at intervals, and tries to take over while it is unreachable.
async fn probe_leader(shared: &Shared, leader: u64, term: u64) {
    let failures = &shared.takeover.failed_probes;
    loop {
        if !shared.takeover.is_leader_unreachable() {
            shared.runtime.clock.sleep(shared.settings.election).await;
        }
        if probe_fails(shared, leader).await {
            failures.fetch_add(1, Ordering::Relaxed);
        } else {
            failures.store(0, Ordering::Relaxed);
        }
        if is_unreachable(shared) {
            sleep_up_to(shared, shared.settings.heartbeat).await;
            try_to_take_over(shared, leader, term).await;
        }
    }
}

/// Whether the leader answers no call for 1.2 election timeouts, although it is heard all the time.
async fn probe_fails(shared: &Shared, leader: u64) -> bool {
    let step = shared.settings.election * 2 / 5;
    let mut calls = FuturesUnordered::new();
    for _ in 0..PROBE_CALLS {
        let began = shared.now();
        calls.push(
            shared
                .network
                .call(leader, method::GET_VOTE, Bytes::new(), PROBE_CALLS * step),
        );

        let answer = async {
            while let Some(answer) = calls.next().await {
                if matches!(answer, Ok(_) | Err(NetError::Refused(_))) {
                    return;
                }
            }
            std::future::pending().await
        };

        let is_answered = timeout(shared.runtime.clock.as_ref(), step, answer)
            .await
            .is_some();
        // Failures during a partition must not count against a leader that returns from it.
        if is_answered || last_contact(shared) < began {
            return false;
        }
    }
    true
}

fn is_unreachable(shared: &Shared) -> bool {
    shared.takeover.failed_probes.load(Ordering::Relaxed) >= FAILED_PROBES_MAX
}

async fn sleep_up_to(shared: &Shared, pause_max: Duration) {
    let micros = shared.runtime.random.next_u64() % (pause_max.as_micros() as u64 + 1);
    let pause = Duration::from_micros(micros);
    shared.runtime.clock.sleep(pause).await;
}

async fn wait_for_break_or_silence(shared: &Shared) {
    let (clock, heartbeat) = (shared.runtime.clock.as_ref(), shared.settings.heartbeat);
    while !is_silent(shared) {
        let due = last_contact(shared) + shared.settings.election;
        let broken = shared.applier.leader_contact.broken();
        let broken = timeout(clock, due.saturating_sub(shared.now()), broken).await;
        if shared.now() > due + heartbeat {
            // This process was paused, so the leader's messages may be waiting to be read.
            clock.sleep(2 * heartbeat).await;
        }
        if broken.is_some() {
            return;
        }
    }
}

fn last_contact(shared: &Shared) -> Duration {
    let contact = shared.applier.leader_contact.last();
    contact.unwrap_or(shared.takeover.started)
}

fn is_silent(shared: &Shared) -> bool {
    shared.now() >= last_contact(shared) + shared.settings.election
}

/// Whether the leader refuses a new connection, and has sent nothing meanwhile.
async fn is_port_closed(shared: &Shared, leader: u64) -> bool {
    let (clock, limit) = (shared.runtime.clock.as_ref(), shared.settings.heartbeat);
    let heard = last_contact(shared);
    // A living leader would log a connection that ends without a TLS handshake, so a call comes first.
    let call = shared
        .network
        .call(leader, method::GET_VOTE, Bytes::new(), limit);
    if !matches!(
        call.await,
        Err(NetError::Unreachable(_) | NetError::Lost(_))
    ) {
        return false;
    }
    let is_closed = timeout(clock, limit, shared.network.is_port_closed(leader)).await;
    is_closed == Some(true) && last_contact(shared) == heard
}

/// Backs a candidate for one heartbeat interval, which is enough for a round trip. Returns false if
/// this member backs another one.
fn back(shared: &Shared, candidate: u64) -> bool {
    let (mut backed, now) = (shared.takeover.backed.lock(), shared.now());
    if backed.is_some_and(|(other, until)| other != candidate && now < until) {
        return false;
    }
    *backed = Some((candidate, now + shared.settings.heartbeat));
    true
}

async fn try_to_take_over(shared: &Shared, leader: u64, term: u64) {
    let own = shared.identity.member_id;
    let voters = shared.consensus.configuration().voters;
    let history = &shared.applier.history;
    if !voters.contains(&own) || !history.may_lead(history.order().last()) {
        return;
    }

    let (heard, is_silent) = (last_contact(shared), is_silent(shared));
    let is_unreachable = is_unreachable(shared);
    let has_failed = is_silent || is_unreachable || is_port_closed(shared, leader).await;
    if !has_failed || !back(shared, own) {
        return;
    }

    let request = TakeoverRequest {
        term,
        last_entry: shared.consensus.last_entry().await,
        is_port_closed: !is_silent && !is_unreachable,
    };

    let others = voters.iter().filter(|id| ![own, leader].contains(id));
    let others = others.copied().collect();
    let has_quorum = ask_voters(shared, others, voters.len() / 2, request).await;

    let is_still_lost = is_unreachable || last_contact(shared) == heard;
    if has_quorum && is_still_lost && back(shared, own) {
        let reason = match (is_silent, is_unreachable) {
            (true, _) => "silent",
            (false, true) => "unreachable",
            (false, false) => "port closed",
        };
        tracing::info!(
            leader = format_args!("{leader:x}"),
            term,
            reason,
            "a quorum has lost the leader; starting an election"
        );
        return shared.consensus.take_over(leader, term).await;
    }
    (shared.takeover.backed.lock()).take_if(|(candidate, _)| *candidate == own);
}

/// Whether `needed` of these voters agree.
async fn ask_voters(
    shared: &Shared,
    voters: Vec<u64>,
    mut needed: usize,
    request: TakeoverRequest,
) -> bool {
    let (body, limit) = (wire::encode_message(&request), shared.settings.election / 2);
    let ask = |id| (shared.network).call(id, method::TAKEOVER, body.clone(), limit);
    let mut answers: FuturesUnordered<_> = voters.into_iter().map(ask).collect();
    while needed > 0
        && let Some(answer) = answers.next().await
    {
        if answer.is_ok_and(|answer| matches!(wire::decode_message(&answer), Ok(true))) {
            needed -= 1;
        }
    }
    needed == 0
}

/// Answers the [`TakeoverRequest`] of a candidate.
pub(crate) async fn answer(shared: &Shared, from: u64, body: &[u8]) -> Result<Bytes, NetError> {
    let request = wire::decode_message(body);
    let request = request.map_err(|error| NetError::Refused(format!("request {error}")))?;
    Ok(wire::encode_message(&agrees(shared, from, request).await))
}

async fn agrees(shared: &Shared, candidate: u64, request: TakeoverRequest) -> bool {
    let known = shared.consensus.leadership();
    let LeaderLocation::Remote(leader) = shared.locate(known) else {
        return false;
    };
    if known.term != request.term {
        return false;
    }

    let has_failed = is_silent(shared)
        || is_unreachable(shared)
        || (request.is_port_closed && is_port_closed(shared, leader).await);
    let last = request
        .last_entry
        .map(|(term, index)| Position { term, index });
    has_failed
        && shared.applier.history.may_lead(last)
        && request.last_entry >= shared.consensus.last_entry().await
        && back(shared, candidate)
}
