//! One call: picks instances, retries and enforces the deadline. Independent of the protocol.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Method, Request, Response};
use hyper::body::{Body, Incoming};
use tokio::time::{Instant, timeout_at};

use super::{
    CallOptions, ChannelOptions, Error, UsedInstances,
    error::INVALID_RESPONSE,
    replay_body::{AttemptBody, ReplayableBody},
    shared_balancer::{self, CallGuard, PickedInstance, SharedBalancer},
    timeout::Protocol,
    transport::StreamGuard,
};
use crate::{
    Endpoint,
    balance::{Class, Context, InstanceKey, Outcome, Selection, Split},
};

/// The most attempts of one call, and so the most dead instances that a call can skip before they
/// have been ejected.
const ATTEMPTS_MAX: usize = 8;

/// Sends requests to instances over one protocol.
pub(super) trait Transport: Send + Sync {
    /// The type of request bodies.
    type Body: Body<Data = Bytes> + Send + Unpin + 'static;

    /// Makes one attempt and waits for the response head. Dropping the future resets the stream or
    /// closes the connection.
    fn send(
        &self,
        key: InstanceKey,
        endpoint: &Endpoint,
        request: Request<AttemptBody<Self::Body>>,
    ) -> impl Future<Output = Result<ResponseHead, SendFailure>> + Send;
}

/// The response head of a successful attempt.
pub(super) struct ResponseHead {
    pub(super) response: Response<Incoming>,
    /// For HTTP/2: counts the stream as open until the end of the response.
    pub(super) stream: Option<StreamGuard>,
}

/// An attempt without a response.
#[derive(Debug)]
pub(super) struct SendFailure {
    pub(super) kind: FailureKind,
    pub(super) reason: String,
}

/// What is known about a request without a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// No connection could be made.
    Unreachable,
    /// The instance has not processed the request.
    Refused,
    /// The instance may have processed the request.
    Lost,
    /// The caller's request body has failed, which says nothing about the instance.
    BodyFailed,
    /// The response is not valid HTTP.
    InvalidResponse,
}

/// A call whose response has started.
pub(super) struct StartedResponse {
    pub(super) response: Response<Incoming>,
    pub(super) picked: PickedInstance,
    pub(super) guard: CallGuard,
    pub(super) stream: Option<StreamGuard>,
    pub(super) deadline: Option<Instant>,
}

/// State shared by all attempts of a call.
struct Call<'a, B> {
    balancer: &'a Arc<SharedBalancer>,
    hash: Option<u64>,
    /// The groups of instances that may take the call, in the order in which they are tried.
    selections: Vec<&'a Selection>,
    /// The groups that take the call if no instance of `selections` can be reached.
    standby: Vec<&'a Selection>,
    /// If the caller repeats calls itself: the instances that it has used for this call before.
    used: Option<UsedInstances>,
    protocol: Protocol,
    parts: http::request::Parts,
    source: ReplayableBody<B>,
    deadline: Option<Instant>,
    /// Instances to which no connection could be made.
    not_connected: Vec<InstanceKey>,
    /// Instances that refused the call, or whose connection broke during a call that is safe to
    /// repeat. They are tried again if no other instance is left, because a closed connection or a
    /// refused stream does not mean that an instance is unhealthy.
    refused: Vec<InstanceKey>,
}

/// Makes a call. Only the path and the query of the request's URI are used.
pub(super) async fn call<T: Transport>(
    balancer: &Arc<SharedBalancer>,
    transport: &T,
    protocol: Protocol,
    request: Request<T::Body>,
    settings: &ChannelOptions,
) -> Result<StartedResponse, Error> {
    balancer.count_call();
    let (mut parts, body) = request.into_parts();
    let options: CallOptions = parts.extensions.remove().unwrap_or_default();
    let CallOptions {
        selector,
        hash,
        limit,
    } = options;
    let selection = Selection::from(selector);
    let split: Option<Split> = parts.extensions.remove();
    let (selections, standby) = match &split {
        Some(split) => (
            split.weighted(hash.unwrap_or_else(rand::random)),
            split.standby(),
        ),
        None => (vec![&selection], Vec::new()),
    };
    let mut call = Call {
        balancer,
        hash,
        selections,
        standby,
        used: parts.extensions.remove(),
        protocol,
        source: ReplayableBody::new(body),
        deadline: limit.deadline(&parts.headers, protocol, settings.timeout),
        parts,
        not_connected: Vec::new(),
        refused: Vec::new(),
    };
    let mut last_error = None;
    for attempt in 0..ATTEMPTS_MAX {
        if attempt > 0 {
            balancer.count_retry();
        }
        if attempt == ATTEMPTS_MAX / 2 {
            call.prefer_next_group();
        }
        let (picked, guard) = call.pick(settings.discovery_wait, &mut last_error).await?;
        match call.attempt(transport, picked, guard).await {
            Ok(started) => return Ok(started),
            Err(AttemptError::Final(error)) => return Err(error),
            Err(AttemptError::Retry(error)) => last_error = Some(error),
        }
    }
    Err(last_error.unwrap_or(Error::Deadline))
}

/// How an attempt without a response ended.
enum AttemptError {
    Final(Error),
    Retry(Error),
}

impl<B: Body<Data = Bytes> + Send + Unpin + 'static> Call<'_, B> {
    /// Tries the first group last, so that its dead instances do not use up all attempts.
    fn prefer_next_group(&mut self) {
        if self.selections.len() < 2 {
            self.selections.append(&mut self.standby);
        }
        if !self.selections.is_empty() {
            self.selections.rotate_left(1);
        }
    }

    async fn pick(
        &mut self,
        wait: Duration,
        last_error: &mut Option<Error>,
    ) -> Result<(PickedInstance, CallGuard), Error> {
        let discovery_deadline = Instant::now() + wait;
        let discovery_deadline = self.deadline.map_or(discovery_deadline, |deadline| {
            deadline.min(discovery_deadline)
        });
        let mut allow_ejected = false;
        let used = self.used.as_ref();
        let mut used_before = used.map(UsedInstances::keys).unwrap_or_default();
        loop {
            let tried = [self.not_connected.as_slice(), &self.refused, &used_before].concat();
            let context = Context {
                hash: self.hash,
                tried: &tried,
                ..Context::default()
            }
            .allow_ejected(allow_ejected);
            match self
                .balancer
                .pick(&self.selections, &context, discovery_deadline)
                .await
            {
                Ok((picked, guard)) => {
                    if let Some(used) = used {
                        used.add(picked.key);
                    }
                    return Ok((picked, guard));
                }
                Err(_none) if !used_before.is_empty() => used_before.clear(),
                Err(_none) if !self.refused.is_empty() => self.refused.clear(),
                // None of the instances in service could be reached: try the ejected ones.
                Err(_none) if !allow_ejected && !self.not_connected.is_empty() => {
                    allow_ejected = true
                }
                Err(_none) if !self.standby.is_empty() => self.selections.append(&mut self.standby),
                Err(why) => {
                    return Err(shared_balancer::no_instance(
                        self.balancer,
                        why,
                        last_error.take(),
                    ));
                }
            }
        }
    }

    async fn attempt<T: Transport<Body = B>>(
        &mut self,
        transport: &T,
        picked: PickedInstance,
        mut guard: CallGuard,
    ) -> Result<StartedResponse, AttemptError> {
        let deadline = self.deadline;
        let Some(request) = self.request(&picked.endpoint)? else {
            // The error of the previous attempt is replaced by this reason.
            let reason = "its request body is too long to be sent again".to_owned();
            return Err(AttemptError::Final(refused(&picked, reason)));
        };
        let sent = transport.send(picked.key, &picked.endpoint, request);
        let sent = match deadline {
            Some(deadline) => {
                let sent = timeout_at(deadline, sent).await;
                sent.map_err(|_elapsed| deadline)
            }
            None => Ok(sent.await),
        };
        match sent {
            Ok(Ok(ResponseHead { response, stream })) => {
                guard.answered();
                Ok(StartedResponse {
                    response,
                    picked,
                    guard,
                    stream,
                    deadline,
                })
            }
            Ok(Err(failure)) => Err(self.on_failure(failure, &picked, guard)),
            Err(deadline) => {
                guard.timed_out(deadline);
                Err(AttemptError::Final(Error::Deadline))
            }
        }
    }

    /// The request for the next attempt. `None` if the body cannot be sent again.
    fn request(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Option<Request<AttemptBody<B>>>, AttemptError> {
        let Some(body) = self.source.attempt() else {
            return Ok(None);
        };
        let mut request = Request::new(body);
        *request.method_mut() = self.parts.method.clone();
        *request.headers_mut() = self.parts.headers.clone();
        *request.uri_mut() = uri(endpoint, &self.parts.uri);
        if let Some(deadline) = self.deadline {
            let remaining = deadline.saturating_duration_since(Instant::now());
            if remaining.is_zero() {
                return Err(AttemptError::Final(Error::Deadline));
            }
            self.protocol.set_header(request.headers_mut(), remaining);
        }
        Ok(Some(request))
    }

    fn on_failure(
        &mut self,
        failure: SendFailure,
        picked: &PickedInstance,
        guard: CallGuard,
    ) -> AttemptError {
        let SendFailure { kind, reason } = failure;
        match kind {
            FailureKind::Unreachable => {
                guard.done(Outcome::from(Class::Unreachable));
                self.not_connected.push(picked.key);
                AttemptError::Retry(unreachable(picked, reason))
            }
            // Not a failure: this is how an instance shuts down gracefully.
            FailureKind::Refused => {
                drop(guard);
                self.refused.push(picked.key);
                AttemptError::Retry(refused(picked, reason))
            }
            FailureKind::Lost => {
                guard.done(Outcome::from(Class::Failure));
                let error = lost(picked, reason);
                if self.is_safe_method() {
                    self.refused.push(picked.key);
                    AttemptError::Retry(error)
                } else {
                    AttemptError::Final(error)
                }
            }
            FailureKind::BodyFailed => {
                drop(guard);
                AttemptError::Final(lost(picked, reason))
            }
            FailureKind::InvalidResponse => {
                guard.done(Outcome::from(Class::Failure));
                AttemptError::Final(lost(picked, format!("{INVALID_RESPONSE}{reason}")))
            }
        }
    }

    /// Whether a repeated request has no further effect. For gRPC only the caller knows.
    fn is_safe_method(&self) -> bool {
        self.protocol == Protocol::Http
            && matches!(
                self.parts.method,
                Method::GET | Method::HEAD | Method::OPTIONS
            )
    }
}

/// The URI of the request at a given instance.
fn uri(endpoint: &Endpoint, uri: &http::Uri) -> http::Uri {
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    http::Uri::builder()
        .scheme(endpoint.scheme.as_http())
        .authority(endpoint.address())
        .path_and_query(path)
        .build()
        .expect("the address and the path are valid parts of a URI")
}

fn id_and_address(picked: &PickedInstance) -> (String, String) {
    (picked.instance.id.clone(), picked.endpoint.address())
}

fn unreachable(picked: &PickedInstance, reason: String) -> Error {
    let (instance, address) = id_and_address(picked);
    Error::Unreachable {
        instance,
        address,
        reason,
    }
}

fn refused(picked: &PickedInstance, reason: String) -> Error {
    let (instance, address) = id_and_address(picked);
    Error::Refused {
        instance,
        address,
        reason,
    }
}

pub(super) fn lost(picked: &PickedInstance, reason: String) -> Error {
    let (instance, address) = id_and_address(picked);
    Error::Lost {
        instance,
        address,
        reason,
    }
}

/// A body for a request that is sent only once, outside of a call.
pub(super) fn single_use_body<B>(body: B) -> AttemptBody<B> {
    let attempt = ReplayableBody::new(body).attempt();
    attempt.expect("the buffer of a new body has not overflowed")
}
