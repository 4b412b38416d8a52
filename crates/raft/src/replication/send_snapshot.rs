//! Sends a snapshot to a follower.
//!
//! The frames are those of [`Dump`], each with a checksum. The first one contains the head of the
//! snapshot, an empty one ends it. The receiver answers each frame, and the last one with its vote.

use std::{future::Future, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{Duplex, NetError};
use catena_store::{Snapshot as StoreSnapshot, backend::Dump};
use openraft::{
    errors::{NetworkError, ReplicationClosed, StreamingError},
    raft::SnapshotResponse,
    storage::Snapshot,
};

use super::raft_client::RaftClient;
use crate::{
    runtime::{blocking, timeout},
    storage::SnapshotData,
    types::{CommittedLeaderId, Peer, SnapshotMeta, TypeConfig, Vote},
    wire::{self, SnapshotHead, method},
};

/// Maximum number of frames, of at most 1 MiB each, that are sent and not answered. The receiver
/// writes them in batches of 8 MiB, and the next batch should arrive meanwhile.
const UNANSWERED_FRAMES_MAX: usize = 12;

/// Sends a snapshot until it is installed, the follower is silent for `idle_timeout`, or `cancel`
/// completes.
pub(super) async fn send<C: TypeConfig>(
    client: &RaftClient,
    vote: Vote,
    snapshot: Snapshot<CommittedLeaderId, u64, Peer, SnapshotData>,
    cancel: impl Future<Output = ReplicationClosed> + Send,
    idle_timeout: Duration,
) -> Result<SnapshotResponse<C>, StreamingError<C>> {
    let SnapshotData::Local(view) = snapshot.snapshot else {
        return Err(NetworkError::from_string("cannot send a received snapshot").into());
    };
    let sent = send_frames(client, &vote, &snapshot.meta, view, idle_timeout);
    futures_util::pin_mut!(sent, cancel);
    tokio::select! {
        biased;
        closed = cancel => Err(closed.into()),
        sent = sent => match sent {
            Ok(vote) => Ok(SnapshotResponse::new(vote)),
            Err(error) => Err(client.factory.rpc_error(&error).into()),
        },
    }
}

async fn send_frames(
    client: &RaftClient,
    vote: &Vote,
    meta: &SnapshotMeta,
    view: Arc<StoreSnapshot>,
    idle_timeout: Duration,
) -> Result<Vote, NetError> {
    let head = wire::encode_message(&SnapshotHead::new(vote, meta));
    let clock = client.factory.runtime.clock.as_ref();
    let opening = client.factory.network.stream(client.to, method::SNAPSHOT);
    let opened = timeout(clock, idle_timeout, opening).await;
    let mut stream = opened.unwrap_or(Err(NetError::Timeout))?;

    let mut dump = Dump::new(view, head);
    let mut throttle = client.factory.catch_up.snapshot_throttle();
    let mut unanswered = 0;
    loop {
        let (frame, rest) = blocking(&client.factory.runtime, "send snapshot", move || {
            (dump.next_frame(), dump)
        })
        .await;
        dump = rest;

        let frame =
            frame.map_err(|fatal| NetError::Lost(format!("cannot read snapshot: {fatal}")))?;
        let is_last = frame.is_none();
        let frame = frame.unwrap_or_default();

        while unanswered >= UNANSWERED_FRAMES_MAX {
            receive(client, &mut stream, idle_timeout).await?;
            unanswered -= 1;
        }
        throttle.wait().await;
        throttle.sent(frame.len());

        let sent = timeout(clock, idle_timeout, stream.tx.send(frame)).await;
        match sent {
            Some(Ok(())) => unanswered += 1,
            Some(Err(_)) => return Err(close_reason(&mut stream).await),
            None => return Err(NetError::Timeout),
        }

        if is_last {
            break;
        }
    }

    loop {
        match receive(client, &mut stream, idle_timeout).await? {
            wire::SnapshotResponse::Received => {}
            wire::SnapshotResponse::Installed(vote) => {
                let vote = <Vote as wire::WireType>::from_wire(vote);
                return vote.map_err(|error| NetError::Lost(format!("answer {error}")));
            }
        }
    }
}

async fn receive(
    client: &RaftClient,
    stream: &mut Duplex,
    idle_timeout: Duration,
) -> Result<wire::SnapshotResponse, NetError> {
    let answer = timeout(
        client.factory.runtime.clock.as_ref(),
        idle_timeout,
        stream.rx.recv(),
    )
    .await
    .ok_or(NetError::Timeout)?;
    let answer: Bytes = answer.ok_or_else(|| NetError::Lost("stream ended".to_owned()))??;
    wire::decode_message(&answer).map_err(|error| NetError::Lost(format!("answer {error}")))
}

/// The error with which the peer has closed the stream.
async fn close_reason(stream: &mut Duplex) -> NetError {
    while let Some(answer) = stream.rx.recv().await {
        if let Err(error) = answer {
            return error;
        }
    }
    NetError::Lost("stream is closed".to_owned())
}
