//! The exchange of reports. The request and the response of [`method::REPORT`] are both a [`Report`],
//! so one call informs both members.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::{NetError, watch};
use catena_store::Position;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    Acknowledged, PeerKind,
    majority::{self, Voters},
    old_members::OldMembers,
    terms::AppliedTerms,
};
use crate::{
    health::PeerCondition,
    node::{LeaderLocation, Shared},
    runtime::timeout,
    storage::position,
    wire::{self, method},
};

/// What one member tells another.
#[derive(Serialize, Deserialize)]
struct Report {
    terms: AppliedTerms,
    /// The sender's last entry.
    last: Option<Position>,
    /// The last entry in the sender's engine, which is both committed and durable.
    flushed: Option<Position>,
    /// The voters that follow the sender, if it leads a quorum.
    supporters: Voters,
    /// Whether the sender's data directory was created from a snapshot file.
    is_restored: bool,
    /// Entries that the receiver has had.
    acknowledged: Vec<Acknowledged>,
    /// Whether the sender knows the receiver with another data directory. What the two know of each
    /// other is then void.
    is_stranger: bool,
    condition: PeerCondition,
}

/// What the other members have reported to this process.
pub(crate) struct Reports {
    peers: Mutex<BTreeMap<u64, Received>>,
    /// Whether the first round after the start has ended.
    has_asked_all: watch::Sender<bool>,
    pub(crate) old_members: OldMembers,
}

#[derive(Clone, Copy)]
struct Received {
    at: Duration,
    /// The highest value of all reports.
    flushed: Option<Position>,
    condition: PeerCondition,
}

impl Reports {
    pub(crate) fn new() -> Self {
        Self {
            peers: Mutex::default(),
            has_asked_all: watch::Sender::new(false),
            old_members: OldMembers::default(),
        }
    }

    /// The condition of a member, if it has reported after `since`.
    pub(crate) fn condition(&self, id: u64, since: Duration) -> Option<PeerCondition> {
        let received = *self.peers.lock().get(&id)?;
        (received.at >= since).then_some(received.condition)
    }

    fn flushed(&self, id: u64) -> Option<Position> {
        self.peers.lock().get(&id)?.flushed
    }

    fn record(&self, id: u64, report: &Report, at: Duration) {
        let mut peers = self.peers.lock();
        let earlier = peers.get(&id).and_then(|peer| peer.flushed);
        let received = Received {
            at,
            flushed: earlier.max(report.flushed),
            condition: report.condition,
        };
        peers.insert(id, received);
    }
}

/// Lets a network exchange reports on each new connection, before any other call. Clones belong to
/// the same member.
#[derive(Clone, Default)]
pub struct Introducer(Arc<Mutex<Weak<Shared>>>);

impl Introducer {
    pub(crate) fn attach(&self, shared: &Arc<Shared>) {
        *self.0.lock() = Arc::downgrade(shared);
    }

    /// Records that this restored member has met a member from before the restore.
    pub(crate) fn note_old_member(&self, peer: u64) {
        let member = self.0.lock().upgrade();
        if let Some(shared) = member {
            shared.reports.old_members.note_contact(peer, shared.now());
        }
    }

    /// Exchanges reports through `call`, which takes a method and a request. After an error, the
    /// connection must not be used. `is_stranger` says that the peer has another data directory than
    /// before.
    pub async fn introduce<F>(
        &self,
        to: u64,
        is_stranger: bool,
        call: impl FnOnce(u32, Bytes) -> F,
    ) -> Result<(), NetError>
    where
        F: Future<Output = Result<Bytes, NetError>>,
    {
        // A call that hangs must not keep the files of a stopped member open.
        let member = || self.0.lock().upgrade();
        let Some(request) = member().map(|shared| encode(&shared, to, is_stranger)) else {
            return Ok(());
        };
        let response = call(method::REPORT, request).await;
        match member() {
            Some(shared) => read_response(&shared, to, is_stranger, response).await,
            None => Ok(()),
        }
    }
}

/// Tells all members of each flush of the engine, a few times in an election timeout. An idle
/// cluster sends nothing.
pub(crate) async fn run(shared: Arc<Shared>) {
    let mut durable = shared.applier.watch_durable();
    let mut told = BTreeMap::new();
    loop {
        let flushed = durable.borrow_and_update().last;
        let mut peers = shared.peer_ids();
        let is_behind = shared.applier.history.lag() > 0
            || shared
                .health()
                .rollback
                .is_some_and(|rollback| rollback.is_pending);
        peers.retain(|id| is_behind || told.get(id) != Some(&flushed));
        let results = join_all(peers.iter().map(|id| exchange(&shared, *id))).await;
        for (id, result) in peers.iter().zip(&results) {
            if result.is_ok() {
                told.insert(*id, flushed);
            }
        }
        shared.reports.has_asked_all.send_replace(true);

        shared
            .runtime
            .clock
            .sleep(shared.settings.election / 4)
            .await;
        if results.iter().all(Result::is_ok) {
            timeout(
                shared.runtime.clock.as_ref(),
                shared.settings.election,
                durable.changed(),
            )
            .await;
        }
    }
}

/// Delays a vote just after the start, so that the running members can first report a rollback.
pub(crate) async fn wait_for_first_round(shared: &Shared) {
    let mut has_asked_all = shared.reports.has_asked_all.subscribe();
    let clock = shared.runtime.clock.as_ref();
    timeout(
        clock,
        shared.settings.election / 4,
        has_asked_all.wait_for(|has_asked| *has_asked),
    )
    .await;
}

/// Exchanges reports with a member.
pub(crate) async fn exchange(shared: &Shared, to: u64) -> Result<(), NetError> {
    let request = encode(shared, to, false);
    let limit = shared.settings.election / 2;
    let response = shared
        .network
        .call(to, method::REPORT, request, limit)
        .await;
    // A member with an outdated log requests no votes, so only this call can tell it of its removal.
    if let Err(NetError::Refused(text)) = &response {
        shared.stop_if_refused(text);
    }
    read_response(shared, to, false, response).await
}

/// Answers [`method::REPORT`].
pub(crate) async fn answer(shared: &Shared, from: u64, body: &[u8]) -> Result<Bytes, NetError> {
    let report: Report = wire::decode_message(body)
        .map_err(|error| NetError::Refused(format!("request {error}")))?;
    if !report.is_stranger {
        meet(shared, from, &report).await;
    } else if shared.applier.history.is_restored() {
        // The sender knows the data directory that the restore has replaced.
        shared.reports.old_members.note_contact(from, shared.now());
    } else if is_sole_voter(shared) {
        // This member has lost its data, and has founded its cluster again. Other members learn of
        // such a loss from their own calls, but a sole voter makes none.
        yield_to_leader(shared, from, &report).await;
    }
    Ok(encode(shared, from, false))
}

async fn read_response(
    shared: &Shared,
    from: u64,
    is_stranger: bool,
    response: Result<Bytes, NetError>,
) -> Result<(), NetError> {
    let body = response?;
    let report =
        wire::decode_message(&body).map_err(|error| NetError::Lost(format!("answer {error}")))?;
    if !is_stranger {
        meet(shared, from, &report).await;
    } else if report.is_restored {
        // This member has missed the restore. Any other stranger has lost its data, and must stop.
        yield_to_leader(shared, from, &report).await;
    }
    shared.check_same_history(from)
}

fn encode(shared: &Shared, to: u64, is_stranger: bool) -> Bytes {
    let applier = &shared.applier;
    let committed = shared.reports.flushed(to).map(Acknowledged::Committed);
    let matched = shared.consensus.matched(to);
    wire::encode_message(&Report {
        terms: applier.history.terms(),
        last: applier.history.order().last(),
        flushed: applier.durable().last.as_ref().map(position),
        supporters: majority::supporters(shared),
        is_restored: applier.history.is_restored(),
        acknowledged: matched.into_iter().chain(committed).collect(),
        is_stranger,
        condition: PeerCondition {
            disk_latency: shared.disk_latency(),
            cannot_call_receiver: shared.takeover.is_leader_unreachable()
                && shared.leader() == LeaderLocation::Remote(to),
        },
    })
}

async fn meet(shared: &Shared, from: u64, report: &Report) {
    let history = &shared.applier.history;
    if history.differs_from(&report.terms) {
        if history.set_peer_kind(from, PeerKind::OtherHistory) {
            tracing::warn!(
                peer = format_args!("{from:x}"),
                "refusing a member that has applied other entries than this one"
            );
        }
        return yield_to_leader(shared, from, report).await;
    }

    history.set_peer_kind(from, PeerKind::SameHistory);
    history.learn_committed(report.terms.last());
    shared.reports.record(from, report, shared.now());
    for acknowledged in &report.acknowledged {
        // Only a leader that has committed in its term knows of all acknowledgements that count.
        let applied = report.terms.last();
        let at_most = match acknowledged {
            Acknowledged::Matched { term, .. }
                if applied.is_some_and(|last| last.term == *term) =>
            {
                applied
            }
            Acknowledged::Matched { .. } | Acknowledged::Committed(_) => report.last,
        };
        let is_rolled_back = history.detect_rollback(*acknowledged, at_most).await;
        // A sole voter needs no votes, so the vote floor cannot hold it back.
        if is_rolled_back && is_sole_voter(shared) {
            let cause = "this member has returned with an earlier state of its disk, in which it \
                         was the only voter";
            history.stop_as_diverged(cause).await;
        }
    }
}

/// Stops this member if the peer, whose history differs, speaks for a majority.
async fn yield_to_leader(shared: &Shared, peer: u64, report: &Report) {
    if majority::is_outnumbered(&majority::voters(shared), &report.supporters) {
        let cause = format!("the history of this member differs from that of the leader {peer:x}");
        shared.applier.history.stop_as_diverged(&cause).await;
    }
}

fn is_sole_voter(shared: &Shared) -> bool {
    majority::voters(shared)
        .into_keys()
        .eq([shared.identity.member_id])
}
