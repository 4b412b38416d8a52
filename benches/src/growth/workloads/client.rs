//! [`Client`]: a connection with the failover and the retries of etcd's Go client.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use anyhow::Result;
use catena_api::etcd::etcdserverpb as pb;
use framework::message;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Status, transport::Channel};

use super::{
    grpc::{self, Request, Summary},
    plan::MEMBERS,
    state::State,
};

/// The timeout of a request, with its retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The backoff of the Go client.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// The flow control window of a slow client. The default window would hide its slowness.
const SLOW_WINDOW_BYTES: u32 = 256 << 10;

/// The TTL of a lease that outlasts the trial without a renewal, in seconds.
pub(super) const LONG_TTL: i64 = 300;

pub(super) struct Client {
    pub(super) state: Arc<State>,
    /// The name under which failures are counted.
    pub(super) kind: &'static str,
    /// The number among the clients of its kind.
    pub(super) index: usize,
    pub(super) preferred_member: usize,
    /// Whether the flow control window is small, and watch responses are read with pauses.
    pub(super) is_slow: bool,
    /// The speed at which unary responses are read, if it is limited.
    pub(super) bytes_per_sec: Option<u32>,
    connection: Mutex<Option<Connection>>,
}

#[derive(Clone)]
struct Connection {
    member: usize,
    generation: u32,
    channel: Channel,
}

impl Client {
    pub(super) fn new(state: &Arc<State>, kind: &'static str, index: usize) -> Self {
        Self {
            state: state.clone(),
            kind,
            index,
            preferred_member: state.plan.preferred_member(index),
            is_slow: false,
            bytes_per_sec: None,
            connection: Mutex::default(),
        }
    }

    pub(super) fn slow(mut self) -> Self {
        self.is_slow = true;
        self
    }

    /// Sends a request, and retries it while the store is unavailable.
    pub(super) async fn read<R: Request>(
        &self,
        request: &R,
    ) -> Result<Summary<R::Response>, Status> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            match self.send(request, deadline).await {
                Err(status) if status.code() == Code::Unavailable => sleep(RETRY_PAUSE).await,
                result => return result,
            }
        }
    }

    /// Sends a request that the Go client does not retry.
    pub(super) async fn write<R: Request>(&self, request: &R) -> Result<R::Response, Status> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        Ok(self.send(request, deadline).await?.message)
    }

    /// Runs operations in a transaction.
    pub(super) async fn commit(&self, operations: Vec<pb::RequestOp>) -> Result<()> {
        self.write(&message::txn(Vec::new(), operations, Vec::new()))
            .await?;
        Ok(())
    }

    /// Returns the id of a new lease.
    pub(super) async fn grant(&self, ttl: i64) -> Result<i64> {
        Ok(self.write(&pb::LeaseGrantRequest { ttl, id: 0 }).await?.id)
    }

    /// Counts an error as a failure of this client.
    pub(super) fn check<T>(&self, result: Result<T, impl Into<anyhow::Error>>) -> Option<T> {
        result
            .map_err(|error| self.state.record_failure(self.kind, error.into()))
            .ok()
    }

    /// Runs the handler of a stream. Returns `None` if the caller must open a new stream.
    pub(super) async fn until_disconnected<T>(
        &self,
        handler: impl Future<Output = Result<T>>,
    ) -> Result<Option<T>> {
        let mut generation = self.state.generation.subscribe();
        let result = tokio::select! {
            result = handler => result,
            _ = generation.changed() => return Ok(None),
        };

        match result {
            Err(error) if error.downcast_ref().is_some_and(is_resumable) => {
                sleep(RETRY_PAUSE).await;
                Ok(None)
            }
            result => result.map(Some),
        }
    }

    pub(super) fn channel(&self) -> Channel {
        self.connection().channel
    }

    /// A request that was in flight on a killed member is sent again, and is not a failure.
    async fn send<R: Request>(
        &self,
        request: &R,
        deadline: Instant,
    ) -> Result<Summary<R::Response>, Status> {
        loop {
            let sent = Instant::now();
            let connection = self.connection();
            let response = grpc::unary(connection.channel, request, self.bytes_per_sec);
            let Ok(result) = timeout_at(deadline, response).await else {
                return Err(Status::deadline_exceeded(format!(
                    "no response in {REQUEST_TIMEOUT:?}"
                )));
            };
            if result.is_ok() || !self.state.was_killed_since(connection.member, sent) {
                return result;
            }
        }
    }

    fn connection(&self) -> Connection {
        let member = self.member();
        let generation = *self.state.generation.borrow();

        let mut current = self
            .connection
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        current.take_if(|open| open.member != member || open.generation != generation);
        let connection = current.get_or_insert_with(|| {
            let window = self.is_slow.then_some(SLOW_WINDOW_BYTES);
            let endpoint = self.state.endpoints[member].clone();
            Connection {
                member,
                generation,
                channel: endpoint.initial_stream_window_size(window).connect_lazy(),
            }
        });
        connection.clone()
    }

    /// The clients of a killed member are divided between the other two.
    fn member(&self) -> usize {
        if self.state.is_down(self.preferred_member) {
            (self.preferred_member + 1 + self.index % 2) % MEMBERS
        } else {
            self.preferred_member
        }
    }
}

/// Whether the Go client opens a stream again after this error.
fn is_resumable(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::Internal)
}
