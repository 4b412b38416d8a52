//! The client through which openraft sends to one member, over [`catena_runtime::Network`].
//!
//! The network looks the address up when it connects, so it finds a member that has moved.

use std::{future::Future, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{Duplex, NetError, Network, Runtime};
use futures_util::{FutureExt, Stream, StreamExt, stream::FuturesUnordered};
use openraft::{
    OptionalSend, RaftNetworkFactory, RaftNetworkV2,
    base::{BoxFuture, BoxStream},
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
    storage::Snapshot,
};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tokio::sync::Notify;

use super::{CatchUpLimiter, CommitNotify, HeartbeatAnswers, append_stream, send_snapshot};
use crate::{
    StopCause,
    history::HistoryGuard,
    log_retention::SnapshotTracker,
    node::StopSignal,
    storage::{SnapshotData, position},
    transport::AddressBook,
    types::{CommittedLeaderId, LogId, Peer, TypeConfig, Vote},
    wire::{self, AppendResponse, WireType, method},
};

/// Creates clients. openraft creates one for each vote, so this is cheap.
#[derive(Clone)]
pub(crate) struct RaftClientFactory {
    pub(crate) network: Arc<dyn Network>,
    pub(crate) runtime: Runtime,
    pub(crate) addresses: AddressBook,
    pub(crate) stop: StopSignal,
    pub(crate) history: Arc<HistoryGuard>,
    /// Signals that another member has refused this one because it was removed.
    pub(crate) removed: Arc<Notify>,
    /// Followers that need the commit index at once.
    pub(crate) commit_notify: Arc<CommitNotify>,
    /// When the last answered heartbeat to each member was sent.
    pub(crate) heartbeat_answers: Arc<HeartbeatAnswers>,
    /// Followers that receive a snapshot.
    pub(crate) snapshot_tracker: Arc<SnapshotTracker>,
    /// Limits the rate of snapshots.
    pub(crate) catch_up: Arc<CatchUpLimiter>,
    /// A stream is closed when the peer leaves a request unanswered for this long. Otherwise the
    /// leader could never purge its log.
    pub(crate) stall_timeout: Duration,
    /// How long the answer to a heartbeat may take.
    pub(crate) heartbeat_timeout: Duration,
}

/// What a client is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    Entries,
    Heartbeats,
}

/// Sends to one member.
pub(crate) struct RaftClient {
    pub(super) factory: RaftClientFactory,
    pub(super) to: u64,
    purpose: Purpose,
    /// The open stream for entries, if the last pipeline has left it without unanswered requests.
    pub(super) append_stream: Option<Duplex>,
    /// Heartbeats whose answers have not arrived. The mutex is never locked; openraft requires
    /// that clients are [`Sync`].
    unanswered_heartbeats: Mutex<FuturesUnordered<HeartbeatCall>>,
}

type HeartbeatCall = BoxFuture<'static, Result<AppendResponse, NetError>>;

impl RaftClientFactory {
    fn client(&self, to: u64, peer: &Peer, purpose: Purpose) -> RaftClient {
        self.addresses.learn(to, &peer.peer_urls);
        RaftClient {
            factory: self.clone(),
            to,
            purpose,
            append_stream: None,
            unanswered_heartbeats: Mutex::default(),
        }
    }

    /// Stops this member if the error is a refusal that says so.
    fn stop_if_refused(&self, error: &NetError) {
        match error {
            NetError::Refused(text) if method::is_removed_refusal(text) => {
                self.removed.notify_one()
            }
            NetError::Refused(text) if method::is_data_loss_refusal(text) => {
                self.stop.set(StopCause::Refused(text.clone()));
            }
            NetError::Refused(_)
            | NetError::Unreachable(_)
            | NetError::Lost(_)
            | NetError::Timeout => {}
        }
    }

    pub(super) fn rpc_error<C: TypeConfig>(&self, error: &NetError) -> RPCError<C> {
        self.stop_if_refused(error);
        match error {
            // Nothing was sent, or the refusal will last. openraft backs off from an unreachable
            // peer.
            NetError::Unreachable(_) | NetError::Refused(_) => Unreachable::new(error).into(),
            NetError::Lost(_) | NetError::Timeout => NetworkError::new(error).into(),
        }
    }

    pub(super) fn bad_answer<C: TypeConfig>(error: &wire::DecodeError) -> RPCError<C> {
        NetworkError::from_string(format!("answer {error}")).into()
    }

    async fn call(
        &self,
        to: u64,
        method: u32,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, NetError> {
        self.network.call(to, method, body, timeout).await
    }
}

impl<C: TypeConfig> RaftNetworkFactory<C> for RaftClientFactory {
    type Network = RaftClient;

    async fn new_client(&mut self, target: u64, peer: &Peer) -> RaftClient {
        self.client(target, peer, Purpose::Entries)
    }

    async fn new_heartbeat_client(&mut self, target: u64, peer: &Peer) -> RaftClient {
        self.client(target, peer, Purpose::Heartbeats)
    }
}

impl RaftClient {
    async fn request<C: TypeConfig, A: DeserializeOwned>(
        &self,
        method: u32,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<A, RPCError<C>> {
        let body = wire::encode_message(request);
        let answer = self.factory.call(self.to, method, body, timeout).await;
        let answer = answer.map_err(|error| self.factory.rpc_error::<C>(&error))?;
        wire::decode_message(&answer).map_err(|error| RaftClientFactory::bad_answer::<C>(&error))
    }

    /// Requests a vote or a pre-vote. Every kind of election passes through here, so a member with an
    /// outdated log cannot win any.
    async fn request_vote<C: TypeConfig>(
        &self,
        method: u32,
        request: &VoteRequest<C>,
        option: &RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let last = request.last_log_id.as_ref().map(position);
        if !self.factory.history.may_lead(last) {
            return Ok(VoteResponse::new(Vote::new(0, self.to), None, false));
        }
        let request = wire::VoteRequest::new(request);
        self.request::<C, wire::VoteResponse>(method, &request, option.hard_ttl())
            .await?
            .into_openraft()
            .map_err(|error| RaftClientFactory::bad_answer::<C>(&error))
    }

    /// Sends a heartbeat and waits for an answer, perhaps to an earlier heartbeat.
    ///
    /// openraft drops this future after one heartbeat interval. Between distant members, an answer
    /// takes longer. So the call goes on, and its answer counts for a later heartbeat.
    pub(super) async fn heartbeat<C: TypeConfig>(
        &mut self,
        request: &AppendEntriesRequest<C>,
    ) -> Result<StreamAppendResult<C>, RPCError<C>> {
        let call = self.heartbeat_call(request);
        let unanswered = self.unanswered_heartbeats.get_mut();
        unanswered.push(call);

        // openraft takes a conflict for one at this request's entry, and panics if there is none.
        let is_late_conflict = |answer: &AppendResponse| match answer {
            AppendResponse::Conflict(at) => LogId::from_wire(*at).ok() != request.prev_log_id,
            AppendResponse::Matched(_) | AppendResponse::HigherVote(_) => false,
        };

        let mut answer = Err(NetError::Timeout);
        while answer.is_err()
            && let Some(next) = unanswered.next().await
        {
            if !next.as_ref().is_ok_and(is_late_conflict) {
                answer = next;
            }
        }

        // Removes the other calls that have ended. They must not delay later answers.
        while let Some(Some(_)) = unanswered.next().now_or_never() {}

        let answer = answer.map_err(|error| self.factory.rpc_error::<C>(&error))?;
        answer
            .into_openraft::<C>()
            .map_err(|error| RaftClientFactory::bad_answer::<C>(&error))
    }

    /// Sends a heartbeat as a single call, and records whether the member accepts the leader.
    fn heartbeat_call<C: TypeConfig>(&self, request: &AppendEntriesRequest<C>) -> HeartbeatCall {
        let (factory, to) = (self.factory.clone(), self.to);
        let (body, term) = (wire::append_request(request), request.vote.leader_id.term);
        Box::pin(async move {
            let sent = factory.runtime.clock.now();
            let timeout = factory.heartbeat_timeout;
            let answer = factory.call(to, method::HEARTBEAT, body, timeout).await?;
            let answer: AppendResponse = wire::decode_message(&answer)
                .map_err(|error| NetError::Lost(format!("answer {error}")))?;
            if !matches!(answer, AppendResponse::HigherVote(_)) {
                factory.heartbeat_answers.record(to, term, sent);
            }
            Ok(answer)
        })
    }
}

impl<C: TypeConfig> RaftNetworkV2<C> for RaftClient {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<C>, RPCError<C>> {
        Ok(self.heartbeat(&request).await?.into())
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, append_stream::Answer<C>>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        let answers = match self.purpose {
            Purpose::Entries => append_stream::stream(self, input),
            Purpose::Heartbeats => append_stream::calls(self, input),
        };
        Box::pin(std::future::ready(Ok(answers)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        self.request_vote(method::VOTE, &request, &option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        self.request_vote(method::PRE_VOTE, &request, &option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot<CommittedLeaderId, u64, Peer, SnapshotData>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let last = snapshot.meta.last_log_id.as_ref();
        let in_flight = last.map(|last| self.factory.snapshot_tracker.start(self.to, last.index));
        let sent = send_snapshot::send(self, vote, snapshot, cancel, option.hard_ttl()).await?;
        if let Some(in_flight) = in_flight {
            in_flight.installed(self.factory.runtime.clock.now());
        }
        Ok(sent)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let request = wire::TransferRequest::new(&request);
        self.request::<C, wire::TransferResponse>(method::TRANSFER, &request, option.hard_ttl())
            .await?
            .into_openraft()
            .map_err(|error| RaftClientFactory::bad_answer::<C>(&error))
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::{mpsc, oneshot};

    use super::*;
    use crate::types::TokioTypeConfig;

    /// Answers only the first call, when the test sends the answer.
    struct SlowNetwork(Mutex<Option<oneshot::Receiver<Bytes>>>);

    impl Network for SlowNetwork {
        fn call(
            &self,
            _to: u64,
            _method: u32,
            _body: Bytes,
            _timeout: Duration,
        ) -> BoxFuture<'_, Result<Bytes, NetError>> {
            let first = self.0.lock().take();
            Box::pin(async move {
                match first {
                    Some(answer) => answer.await.map_err(|_| NetError::Timeout),
                    None => std::future::pending().await,
                }
            })
        }

        fn stream(&self, _to: u64, _method: u32) -> BoxFuture<'_, Result<Duplex, NetError>> {
            Box::pin(std::future::pending())
        }
    }

    fn heartbeat_client(network: SlowNetwork) -> RaftClient {
        let runtime = Runtime::system();
        let factory = RaftClientFactory {
            network: Arc::new(network),
            addresses: AddressBook::default(),
            stop: StopSignal::new(),
            history: HistoryGuard::lenient(tempfile::tempdir().unwrap().path()),
            removed: Arc::default(),
            commit_notify: Arc::default(),
            heartbeat_answers: Arc::default(),
            snapshot_tracker: Arc::default(),
            catch_up: Arc::new(CatchUpLimiter::new(runtime.clock.clone(), 1, 1)),
            stall_timeout: Duration::from_secs(2),
            heartbeat_timeout: Duration::from_secs(1),
            runtime,
        };
        factory.client(2, &Peer::default(), Purpose::Heartbeats)
    }

    #[test]
    fn conflict_of_an_earlier_heartbeat_is_dropped() {
        let (answer, answered) = oneshot::channel();
        let mut client = heartbeat_client(SlowNetwork(Mutex::new(Some(answered))));
        let heartbeat = |prev_log_id| AppendEntriesRequest::<TokioTypeConfig> {
            vote: Vote::new_committed(7, 1),
            prev_log_id,
            entries: Vec::new(),
            leader_commit: None,
        };
        let lost = wire::log_id(7, 9);
        assert!(
            client
                .heartbeat(&heartbeat(Some(lost)))
                .now_or_never()
                .is_none()
        );
        let conflict = wire::encode_message(&AppendResponse::Conflict(lost.to_wire()));
        answer.send(conflict).expect("the call goes on");

        let after_reset = client.heartbeat(&heartbeat(None)).now_or_never();
        assert!(
            after_reset.is_none(),
            "a late conflict counts: {after_reset:?}"
        );
    }

    #[tokio::test]
    async fn pipeline_ends_when_its_entries_are_purged() {
        let (tx, mut sent) = mpsc::channel(catena_runtime::STREAM_FRAMES_MAX);
        let (answers, rx) = mpsc::channel(1);
        let mut client = heartbeat_client(SlowNetwork(Mutex::new(None)));
        client.append_stream = Some(Duplex { tx, rx });

        let empty_request = AppendEntriesRequest::<TokioTypeConfig> {
            vote: Vote::new_committed(7, 1),
            prev_log_id: Some(wire::log_id(7, 9)),
            entries: Vec::new(),
            leader_commit: Some(wire::log_id(7, 50)),
        };
        // openraft pauses before each such request.
        let requests = futures_util::stream::repeat(empty_request)
            .take(3)
            .then(async |request| {
                tokio::time::sleep(Duration::from_millis(10)).await;
                request
            });
        let pipeline = append_stream::stream(&mut client, Box::pin(requests));
        let follower = async {
            while sent.recv().await.is_some() {
                let matched = wire::encode_message(&AppendResponse::Matched(None));
                answers.send(Ok(matched)).await.unwrap();
            }
        };

        tokio::select! {
            answered = pipeline.count() => assert_eq!(answered, 1),
            () = follower => panic!("the stream was closed"),
        }
    }

    /// The round trip between distant members takes longer than the heartbeat interval.
    #[test]
    fn answer_that_takes_longer_than_the_heartbeat_interval_counts() {
        let (answer, answered) = oneshot::channel();
        let mut client = heartbeat_client(SlowNetwork(Mutex::new(Some(answered))));
        let request = AppendEntriesRequest::<TokioTypeConfig> {
            vote: Vote::new_committed(7, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };

        // openraft drops the future after the interval, and sends the next heartbeat.
        let first = client.heartbeat(&request).now_or_never();
        assert!(first.is_none(), "nothing was answered");

        let matched = wire::encode_message(&AppendResponse::Matched(None));
        answer.send(matched).expect("the call goes on");
        let second = client.heartbeat(&request).now_or_never();
        assert!(matches!(second, Some(Ok(Ok(None)))), "{second:?}");

        let confirmed = client.factory.heartbeat_answers.within(
            Duration::from_secs(60),
            7,
            client.factory.runtime.clock.now(),
        );
        assert!(confirmed.contains(&2));
    }
}
