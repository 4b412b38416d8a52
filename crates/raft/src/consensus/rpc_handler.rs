//! Answers the Raft messages of other members.
//!
//! openraft trusts its callers and panics on messages that no correct member sends. So everything
//! that comes from the network is validated here first: whether it can be decoded, whether the
//! sender is the member that the message names, and whether a snapshot agrees with what is
//! committed.

use std::time::Duration;

use bytes::Bytes;
use catena_runtime::{Clock, Duplex, NetError};
use catena_store::{SnapshotLoader, backend::StagedEngine};
use futures_util::{StreamExt, pin_mut, stream};
use openraft::{
    raft::{AppendEntriesRequest, AppendEntriesResponse},
    storage::Snapshot,
};
use tokio::sync::mpsc;

use super::{
    OpenraftAdapter,
    leader_check::{check_heartbeat, check_leader},
};
use crate::{
    history::HistoryGuard,
    leadership::LeaderContact,
    replication::RepeatedAnswers,
    runtime::{blocking, timeout},
    storage::{SnapshotData, position},
    types::{SnapshotMeta, TypeConfig, Vote},
    wire::{
        self, AppendResponse, DecodeError, SnapshotHead, SnapshotResponse, TransferRequest,
        TransferResponse, VoteRequest, VoteResponse, WireType, method,
    },
};

fn refused(error: &DecodeError) -> NetError {
    NetError::Refused(format!("request {error}"))
}

fn stopped(error: impl std::fmt::Display) -> NetError {
    NetError::Lost(format!("consensus has stopped: {error}"))
}

fn check_sender(from: u64, named: u64) -> Result<(), DecodeError> {
    match from == named {
        true => Ok(()),
        false => Err(DecodeError::Invalid(
            "names another sender than the connected member",
        )),
    }
}

/// Answers a single call: a vote, pre-vote, heartbeat or transfer request.
pub(crate) async fn handle_call<C: TypeConfig>(
    adapter: &OpenraftAdapter<C>,
    from: u64,
    method: u32,
    body: Bytes,
) -> Result<Bytes, NetError> {
    match method {
        method::VOTE | method::PRE_VOTE => {
            let request = wire::decode_message::<VoteRequest>(&body)
                .and_then(VoteRequest::into_openraft::<C>)
                .map_err(|error| refused(&error))?;
            check_sender(from, request.vote.leader_id.voted_for)
                .map_err(|error| refused(&error))?;
            if let Some(denial) = deny_outdated_log(adapter, &request) {
                return Ok(wire::encode_message(&denial));
            }

            let answer = match method {
                method::VOTE => adapter.raft.vote(request).await,
                _ => adapter.raft.pre_vote(request).await,
            };
            Ok(wire::encode_message(&VoteResponse::new(
                &answer.map_err(stopped)?,
            )))
        }
        method::TRANSFER => {
            let request = wire::decode_message::<TransferRequest>(&body)
                .and_then(TransferRequest::into_openraft::<C>)
                .map_err(|error| refused(&error))?;
            check_sender(from, request.from_leader().leader_id.voted_for)
                .map_err(|error| refused(&error))?;
            let answer = adapter.raft.handle_transfer_leader(request).await;
            Ok(wire::encode_message(&TransferResponse::new::<C>(
                &answer.map_err(stopped)?,
            )))
        }
        method::HEARTBEAT => Ok(wire::encode_message(&heartbeat(adapter, from, body).await?)),
        other => Err(NetError::Refused(method::unknown_method_refusal(other))),
    }
}

/// openraft compares a candidate only with this member's log, which may have lost entries.
fn deny_outdated_log<C: TypeConfig>(
    adapter: &OpenraftAdapter<C>,
    request: &openraft::raft::VoteRequest<C>,
) -> Option<VoteResponse> {
    let history = &adapter.applier.history;
    let order = history.order();
    let last = request.last_log_id.as_ref().map(position);
    if last < order.last() || history.may_lead(last) {
        return None;
    }
    let vote = order.vote.unwrap_or_else(|| Vote::new(0, adapter.id));
    Some(VoteResponse::new(&openraft::raft::VoteResponse::<C>::new(
        vote, None, false,
    )))
}

async fn heartbeat<C: TypeConfig>(
    adapter: &OpenraftAdapter<C>,
    from: u64,
    body: Bytes,
) -> Result<AppendResponse, NetError> {
    let applier = &adapter.applier;
    let request = append_request::<C>(&applier.history, &applier.leader_contact, from, body);
    let request = request.map_err(|error| refused(&error))?;
    check_heartbeat(applier, &request).await;

    let vote = request.vote;
    let (prev, last) = (request.prev_log_id, last_log_id(&request));
    let answer = adapter.raft.append_entries(request);
    pin_mut!(answer);
    // openraft answers after all earlier entries are synced. With slow disks on all members, the
    // leader would lose its quorum. The answer to a heartbeat commits nothing, so it may come first.
    let may_answer_early = || {
        let order = applier.history.order();
        order.vote == Some(vote)
            && prev == last
            && order.last() >= prev.as_ref().map(position)
            && applier.wal.write_timer().running() < adapter.sync_wait_max
    };
    let answer = match timeout(
        applier.runtime.clock.as_ref(),
        adapter.heartbeat_wait,
        answer.as_mut(),
    )
    .await
    {
        Some(answer) => answer.map_err(stopped)?,
        None if may_answer_early() => AppendEntriesResponse::Success,
        None => answer.await.map_err(stopped)?,
    };
    if !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
        adapter.accepted_heartbeat.record();
    }
    Ok(AppendResponse::new(&answer.into_stream_result(prev, last)))
}

fn last_log_id<C: TypeConfig>(request: &AppendEntriesRequest<C>) -> Option<crate::types::LogId> {
    let last = request.entries.last().map(|entry| entry.log_id);
    last.or(request.prev_log_id)
}

/// Decodes and checks an append request, and records the contact with the leader.
fn append_request<C: TypeConfig>(
    history: &HistoryGuard,
    leader_contact: &LeaderContact,
    from: u64,
    body: Bytes,
) -> Result<AppendEntriesRequest<C>, DecodeError> {
    let request = wire::decode_append_request::<C>(body)?;
    check_sender(from, request.vote.leader_id.voted_for)?;
    let first = request.entries.first().map(|entry| entry.log_id);
    let named = [
        request.prev_log_id,
        first,
        last_log_id(&request),
        request.leader_commit,
    ];
    check_leader(history, request.vote, &named)?;
    leader_contact.record();
    Ok(request)
}

/// Receives entries until either side closes the stream, a request is malformed, or the member
/// stops.
pub(crate) async fn receive_entries<C: TypeConfig>(
    adapter: OpenraftAdapter<C>,
    from: u64,
    duplex: Duplex,
) {
    let Duplex { tx, rx } = duplex;
    let (stop, leader_contact) = (
        adapter.applier.stop.clone(),
        adapter.applier.leader_contact.clone(),
    );

    // openraft polls this stream from a task of its own, which may outlive this function. So the
    // stream must not keep the store open.
    let requests = stream::unfold(
        (rx, leader_contact, adapter.applier.history.clone()),
        move |(mut rx, leader_contact, history)| async move {
            let Some(Ok(frame)) = rx.recv().await else {
                leader_contact.record_break();
                return None;
            };

            match append_request::<C>(&history, &leader_contact, from, frame) {
                Ok(request) => Some((request, (rx, leader_contact, history))),
                Err(error) => {
                    tracing::warn!(
                        from = format_args!("{from:x}"),
                        %error,
                        "refused entries from peer"
                    );
                    None
                }
            }
        },
    );

    let answers = adapter.raft.stream_append(requests);
    let mut repeated = RepeatedAnswers::new(
        adapter.applier.runtime.clock.clone(),
        adapter.repeated_answer_delay,
    );
    drop(adapter);
    pin_mut!(answers);

    let stopped = stop.stopped();
    pin_mut!(stopped);
    loop {
        let due = tokio::select! {
            biased;
            answer = answers.next() => match answer {
                Some(Ok(answer)) => repeated.push(wire::encode_message(&AppendResponse::new(&answer))),
                Some(Err(_)) | None => return,
            },
            _ = &mut stopped => return,
            delayed = repeated.delay_ends() => [delayed, None],
        };
        for answer in due.into_iter().flatten() {
            if tx.send(answer).await.is_err() {
                return;
            }
        }
    }
}

/// Receives a snapshot and installs it.
pub(crate) async fn receive_snapshot<C: TypeConfig>(
    adapter: OpenraftAdapter<C>,
    from: u64,
    duplex: Duplex,
) {
    let from_hex = format!("{from:x}");
    tracing::info!(from = from_hex, "receiving snapshot");
    let stop = adapter.applier.stop.clone();
    let received = tokio::select! {
        biased;
        received = receive(&adapter, from, duplex) => received,
        reason = stop.stopped() => Err(reason.to_string()),
    };
    match received {
        Ok(meta) => tracing::info!(from = from_hex, snapshot = %meta, "installed snapshot"),
        Err(what) => tracing::warn!(from = from_hex, what, "failed to install snapshot"),
    }
}

async fn receive<C: TypeConfig>(
    adapter: &OpenraftAdapter<C>,
    from: u64,
    mut duplex: Duplex,
) -> Result<SnapshotMeta, String> {
    let snapshot_lock = adapter.applier.snapshot_lock.clone();
    let Ok(_only_one) = snapshot_lock.try_acquire_owned() else {
        return Err(
            "another snapshot is being received, or the engine is being defragmented".to_owned(),
        );
    };
    let _receiving = adapter.applier.snapshot_timer.begin();
    let staged = adapter
        .applier
        .stage()
        .await
        .map_err(|error| error.to_string())?;
    let mut loader = SnapshotLoader::new(staged.backend().clone());
    let mut head: Option<(Vote, SnapshotMeta)> = None;
    loop {
        let frame = next_frame(adapter, &mut duplex).await?;
        if frame.is_empty() {
            break;
        }
        let (pushed, returned) = blocking(&adapter.applier.runtime, "load snapshot", move || {
            (loader.push(&frame), loader)
        })
        .await;
        loader = returned;
        pushed.map_err(|error| error.to_string())?;
        if let (None, Some(meta)) = (&head, loader.meta()) {
            let checked = check_head(adapter, from, meta);
            head = Some(checked.map_err(|error| format!("snapshot {error}"))?);
        }
        send(&duplex, &SnapshotResponse::Received).await?;
    }

    let (vote, meta) = head.ok_or("the stream ended before the head of the snapshot")?;
    let installing = install(adapter, staged, loader, vote, meta.clone());
    let clock = adapter.applier.runtime.clock.as_ref();
    let interval = adapter.snapshot_timeout / 4;
    let vote = keep_sender_waiting(clock, interval, &duplex.tx, installing).await?;
    // The snapshot is installed, even if the sender has given up.
    let _gone = send(&duplex, &SnapshotResponse::Installed(vote.to_wire())).await;
    Ok(meta)
}

/// Installs a received snapshot if it is complete. Returns the current vote of this member.
async fn install<C: TypeConfig>(
    adapter: &OpenraftAdapter<C>,
    staged: StagedEngine,
    loader: SnapshotLoader,
    vote: Vote,
    meta: SnapshotMeta,
) -> Result<Vote, String> {
    let ready = adapter.applier.prepare(staged, loader).await;
    let snapshot = Snapshot {
        meta,
        snapshot: SnapshotData::Received(ready.map_err(|error| error.to_string())?),
    };
    let installed = adapter.raft.install_full_snapshot(vote, snapshot).await;
    Ok(installed.map_err(|fatal| fatal.to_string())?.vote)
}

/// Waits for `work`, and sends an answer after each `interval`. The sender of a snapshot gives up
/// if it receives no answer for some time, and would then send the whole snapshot again.
async fn keep_sender_waiting<T>(
    clock: &dyn Clock,
    interval: Duration,
    answers: &mpsc::Sender<Bytes>,
    work: impl Future<Output = T>,
) -> T {
    pin_mut!(work);
    loop {
        if let Some(result) = timeout(clock, interval, work.as_mut()).await {
            return result;
        }
        // This fails if the sender has given up. The work goes on.
        let _gone = answers.try_send(wire::encode_message(&SnapshotResponse::Received));
    }
}

async fn next_frame<C: TypeConfig>(
    adapter: &OpenraftAdapter<C>,
    duplex: &mut Duplex,
) -> Result<Bytes, String> {
    let clock = adapter.applier.runtime.clock.as_ref();
    match timeout(clock, adapter.snapshot_timeout, duplex.rx.recv()).await {
        Some(Some(Ok(frame))) => Ok(frame),
        Some(Some(Err(error))) => Err(error.to_string()),
        Some(None) => Err("stream ended".to_owned()),
        None => Err("sender timed out".to_owned()),
    }
}

async fn send(duplex: &Duplex, answer: &SnapshotResponse) -> Result<(), String> {
    let sent = duplex.tx.send(wire::encode_message(answer)).await;
    sent.map_err(|_| "sender has closed the stream".to_owned())
}

/// Decodes the head of a snapshot and checks everything on which openraft would panic.
fn check_head<C: TypeConfig>(
    adapter: &OpenraftAdapter<C>,
    from: u64,
    head: &[u8],
) -> Result<(Vote, SnapshotMeta), DecodeError> {
    let (vote, meta) = wire::decode_message::<SnapshotHead>(head)?.into_parts()?;
    check_sender(from, vote.leader_id.voted_for)?;
    if !vote.committed {
        return Err(DecodeError::Invalid("is not from a leader"));
    }

    let Some(last) = meta.last_log_id else {
        return Err(DecodeError::Invalid("has no log position"));
    };
    if last.leader_id.term > vote.leader_id.term {
        return Err(DecodeError::Invalid("has a higher term than its sender"));
    }

    check_leader(&adapter.applier.history, vote, &[Some(last)])?;
    let committed = adapter.committed();
    if committed.is_some_and(|committed| last > committed && last.index <= committed.index) {
        return Err(DecodeError::Invalid("contradicts committed entries"));
    }
    Ok((vote, meta))
}

#[cfg(test)]
mod tests {
    use std::task::Poll;

    use super::*;
    use crate::replication::tests::SleepClock;

    #[tokio::test]
    async fn sender_gets_answers_while_a_snapshot_is_installed() {
        let (answers, received) = mpsc::channel(8);
        let mut polls = 0;
        let work = std::future::poll_fn(|_| {
            polls += 1;
            match polls > 3 {
                true => Poll::Ready("installed"),
                false => Poll::Pending,
            }
        });
        let clock = SleepClock::default();
        let result = keep_sender_waiting(&clock, Duration::from_secs(1), &answers, work).await;
        assert_eq!((result, received.len()), ("installed", 3));
    }
}
