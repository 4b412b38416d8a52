//! [`Client`]: the part of a [`Channel`](super::Channel) or an [`HttpClient`](super::HttpClient) that
//! does not depend on the protocol.

use std::{
    collections::HashSet,
    fmt::Display,
    pin::pin,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use catena_http_client::{Attempt, FailureKind, Pool, SendFailure};
use catena_telemetry::trace::Span;
use futures_util::{FutureExt, stream::BoxStream};
use http::{Method, Request, Response};
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tonic::body::Body;

use super::{
    Attempts, Call, CallOptions, ChannelOptions, Error, ResponseBody,
    attempt_trace::AttemptTrace,
    response_body::failed_status,
    retry,
    shared_balancer::{self, CallGuard, PickedInstance, SharedBalancer},
    timeout::Protocol,
};
use crate::{
    Change, ClientSlot, Scheme, ServiceName, Status,
    balance::{Class, Outcome},
    health::{self, GrpcProbe, HttpProbe},
};

/// The interval between searches for idle and closed connections is a quarter of the idle timeout,
/// within these limits.
const SWEEP_MIN: Duration = Duration::from_millis(100);
const SWEEP_MAX: Duration = Duration::from_secs(2);

/// How often [`Client::send`] repeats an HTTP request that changes nothing, if its connection breaks.
const RETRIES: u32 = 2;

/// How long a call waits for a restarting instance, which may have to be compiled first.
const RESTART_WAIT: Duration = Duration::from_secs(60);

/// The balancer of a service, and the connections to its instances.
#[derive(Debug)]
pub struct Client {
    protocol: Protocol,
    pub(super) balancer: Arc<SharedBalancer>,
    pub(super) pool: Arc<Pool>,
    options: ChannelOptions,
    /// The tasks that follow discovery and run health checks. They end with the client; running
    /// calls continue.
    _tasks: JoinSet<()>,
}

impl Client {
    pub(super) fn new(
        protocol: Protocol,
        service: ServiceName,
        changes: BoxStream<'static, Change>,
        slot: Option<ClientSlot>,
        options: ChannelOptions,
    ) -> Self {
        let schemes = options.schemes(match protocol {
            Protocol::Grpc => Scheme::Grpc,
            Protocol::Http => Scheme::Http,
        });
        let balancer = SharedBalancer::new(service, schemes, options.balance.clone());
        let balancer = Arc::new(balancer);

        let pool_options = catena_http_client::Options {
            tls: options.tls.clone(),
            connect_timeout: options.connect_timeout,
            idle: options.idle,
        };
        let pool = Arc::new(match protocol {
            Protocol::Grpc => Pool::http2(&pool_options),
            Protocol::Http => Pool::http1(&pool_options),
        });

        let mut tasks = JoinSet::new();
        let (idle, swept) = (options.idle, Arc::clone(&pool));
        let following = shared_balancer::follow_service(
            Arc::clone(&balancer),
            changes,
            slot,
            (idle / 4).clamp(SWEEP_MIN, SWEEP_MAX),
            move |views| {
                let used = views
                    .iter()
                    .filter(|view| keeps_connections(protocol, view.instance.status));
                let listed: HashSet<_> = used.map(|view| view.key.0).collect();
                swept.retain(idle, &|key| listed.contains(&key));
            },
        );

        tasks.spawn(following.boxed());
        if let Some(health) = options.health.clone() {
            let (balancer, pool) = (Arc::clone(&balancer), Arc::clone(&pool));
            match protocol {
                Protocol::Grpc => tasks
                    .spawn(health::run(balancer, GrpcProbe::new(pool, &health), health).boxed()),
                Protocol::Http => tasks
                    .spawn(health::run(balancer, HttpProbe::new(pool, &health), health).boxed()),
            };
        }

        Self {
            protocol,
            balancer,
            pool,
            options,
            _tasks: tasks,
        }
    }

    /// Whether discovery has ever listed an instance.
    pub fn has_had_instances(&self) -> bool {
        self.balancer.has_had_instances.load(Ordering::Relaxed)
    }

    /// Begins a call, without sending anything.
    pub fn begin(&self, request: Request<Body>, options: CallOptions) -> Call {
        self.balancer.count_call();
        let (limit, default) = (options.limit, self.options.timeout);
        let deadline = limit.deadline(request.headers(), self.protocol, default);
        Call::new(request, options, deadline)
    }

    /// Makes a call, with the options in the extensions of the request.
    pub(super) async fn send(
        &self,
        mut request: Request<Body>,
    ) -> Result<Response<ResponseBody>, Error> {
        let options = request.extensions_mut().remove().unwrap_or_default();
        let (client, call) = (self, &self.begin(request, options));
        retry(call, &DefaultAttempts { client, call }).await
    }

    /// Sends the request of a call to one instance, and waits for the head of the response.
    pub async fn attempt(&self, call: &Call) -> Result<Response<ResponseBody>, Error> {
        if !call.is_first_attempt() {
            self.balancer.count_retry();
        }

        let (picked, mut guard) = match call.pick(&self.balancer) {
            Ok(picked) => picked,
            // Boxed, so that the futures of all other calls stay small.
            Err(error) => Box::pin(self.pick_after_discovery(call, error)).await?,
        };
        let Some(body) = call.next_body() else {
            let reason = "its request body is too long to be sent again".to_owned();
            return Err(picked.error(FailureKind::Refused, reason));
        };

        let remaining = call
            .deadline
            .map(|it| it.saturating_duration_since(Instant::now()));
        if remaining.is_some_and(|remaining| remaining.is_zero()) {
            return Err(Error::Deadline);
        }
        guard.trace = AttemptTrace::start(call, &picked, self.protocol);

        let attempt = Attempt {
            trace: guard
                .trace
                .as_ref()
                .map_or_else(Vec::new, AttemptTrace::headers),
            head: call.head(),
            body,
            timeout: remaining.map(|remaining| self.protocol.header(remaining)),
            may_be_stream: call.may_be_stream(),
        };

        let sent = {
            let endpoint = picked.endpoint.for_client();
            let sending = pin!(self.pool.send(picked.key.0, &endpoint, attempt));
            match call.deadline {
                Some(deadline) => timeout_at(deadline, sending).await.or(Err(deadline)),
                None => Ok(sending.await),
            }
        };

        let error = match sent {
            Ok(Ok(head)) => {
                guard.answered();
                call.record(picked.key, None);
                let (protocol, deadline) = (self.protocol, call.deadline);
                if let Some(status) = failed_status(protocol, &head) {
                    log_failure(call, &picked, &status);
                }
                return Ok(ResponseBody::start(head, picked, guard, protocol, deadline));
            }
            Ok(Err(failure)) => report_failure(call, failure, &picked, guard),
            Err(deadline) => {
                guard.timed_out(deadline);
                Error::Deadline
            }
        };

        log_failure(call, &picked, &error);
        call.record(picked.key, Some(&error));
        Err(error)
    }

    /// Waits for an instance, if discovery has no result yet or an instance is restarting.
    async fn pick_after_discovery(
        &self,
        call: &Call,
        error: Error,
    ) -> Result<(PickedInstance, CallGuard), Error> {
        if !call.is_first_attempt() {
            return Err(error);
        }

        let (synced, restarting) = (self.balancer.synced(), self.balancer.restarting());
        let discovered = self.pick_while(call, synced, false, self.options.discovery_wait);
        let picked = match discovered.await {
            Ok(picked) => Ok(picked),
            Err(_no_instance) => self.pick_while(call, restarting, true, RESTART_WAIT).await,
        };

        if picked.is_err() && !call.is_optional {
            Span::count_unsent_call(self.balancer.service().as_str());
        }
        picked
    }

    /// Picks an instance. As long as there is none and `state` has the value `transient`, it tries again
    /// after each change, for at most `time`.
    async fn pick_while(
        &self,
        call: &Call,
        mut state: watch::Receiver<bool>,
        transient: bool,
        time: Duration,
    ) -> Result<(PickedInstance, CallGuard), Error> {
        let limit = Instant::now() + time;
        let limit = call.deadline.map_or(limit, |deadline| deadline.min(limit));
        loop {
            let is_transient = *state.borrow_and_update() == transient;
            let picked = call.pick(&self.balancer);
            if picked.is_ok() || !(is_transient || state.has_changed().unwrap_or(false)) {
                return picked;
            }
            if !matches!(timeout_at(limit, state.changed()).await, Ok(Ok(()))) {
                return call.pick(&self.balancer);
            }
        }
    }
}

/// Logs a failed attempt of a request or a message. Background tasks log their own errors.
#[cold]
fn log_failure(call: &Call, picked: &PickedInstance, error: &dyn Display) {
    if Span::current().is_some() && !call.has_body_failed() {
        tracing::info!(
            callee = picked.instance.service.as_str(),
            instance = picked.instance.id,
            attempt = call.attempts(),
            %error,
            "a call has failed"
        );
    }
}

/// Reports an attempt without a response to the balancer.
fn report_failure(
    call: &Call,
    SendFailure { mut kind, reason }: SendFailure,
    picked: &PickedInstance,
    guard: CallGuard,
) -> Error {
    let class = match kind {
        _ if call.has_body_failed() => {
            kind = FailureKind::Lost;
            Class::Canceled
        }
        FailureKind::Unreachable => Class::Unreachable,
        // Not a failure: this is how an instance shuts down gracefully.
        FailureKind::Refused => Class::Canceled,
        FailureKind::Lost | FailureKind::InvalidResponse => Class::Failure,
    };
    guard.done(Outcome::from(class));
    picked.error(kind, reason)
}

impl PickedInstance {
    /// The error of an attempt at this instance.
    pub(super) fn error(&self, kind: FailureKind, reason: String) -> Error {
        let (instance, address) = (self.instance.id.clone(), self.endpoint.address());
        match kind {
            FailureKind::Unreachable => Error::Unreachable {
                instance,
                address,
                reason,
            },
            FailureKind::Refused => Error::Refused {
                instance,
                address,
                reason,
            },
            FailureKind::InvalidResponse => Error::InvalidResponse {
                instance,
                address,
                reason,
            },
            FailureKind::Lost => Error::Lost {
                instance,
                address,
                reason,
            },
        }
    }
}

/// The attempts of callers that have no rules of their own.
struct DefaultAttempts<'a> {
    client: &'a Client,
    call: &'a Call,
}

impl Attempts for DefaultAttempts<'_> {
    type Output = Result<Response<ResponseBody>, Error>;

    fn attempt(&self, _retries: u32) -> impl Future<Output = Self::Output> + Send {
        self.client.attempt(self.call)
    }

    fn channel_error(output: &Self::Output) -> Option<&Error> {
        output.as_ref().err()
    }

    fn is_retryable(&self, output: &Self::Output, retries: u32) -> bool {
        // For gRPC, only the caller knows whether a method changes anything.
        let is_safe = self.client.protocol == Protocol::Http
            && [Method::GET, Method::HEAD, Method::OPTIONS].contains(&self.call.head().method);
        is_safe && retries < RETRIES && output.as_ref().is_err_and(Error::is_broken_connection)
    }

    fn wait(&self, _output: &Self::Output, backoff: Duration) -> Option<Duration> {
        let is_in_time = |deadline| Instant::now() + backoff < deadline;
        self.call.deadline.is_none_or(is_in_time).then_some(backoff)
    }
}

/// Whether the idle connections to an instance stay open. Many HTTP/1.1 servers wait for them when they
/// stop. A gRPC server closes them itself.
fn keeps_connections(protocol: Protocol, status: Status) -> bool {
    match status {
        Status::Down => false,
        Status::Draining => matches!(protocol, Protocol::Grpc),
        Status::Starting | Status::Up => true,
    }
}
