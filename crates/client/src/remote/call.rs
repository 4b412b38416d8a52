//! Retries, failover and deadline of a single request.
//!
//! The rules are those of etcd's own client:
//! - A read is retried if it fails with `Unavailable`, up to [`ATTEMPTS_MAX`] times. There is a
//!   pause whenever a majority of the members has been tried.
//! - A write is retried only if it was never sent. Any response of the server is final, including
//!   `Unavailable`, because the write may have been executed.
//! - A request whose authentication token was refused is retried with a new token, if the client
//!   has a user.
//! - Learners serve neither reads nor writes, so a request that a learner refuses is retried at
//!   another member.

use std::{future::Future, sync::Arc, time::Duration};

use catena_api::errors;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{
    Code, Extensions, Response, Status,
    metadata::{MetadataMap, MetadataValue},
};

use super::{
    credentials::{Credentials, Token},
    endpoints::{Attempt, Endpoints},
    member::Member,
};
use crate::{Error, Result, actor::Actor};

/// The most attempts of one request.
const ATTEMPTS_MAX: usize = 100;

/// The pause after a majority of the members has been tried. It varies randomly by up to 10 %.
const RETRY_PAUSE: Duration = Duration::from_millis(25);

/// When a request may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The request is a read, or has the same effect however often it is executed.
    Always,
    /// The request is a write.
    IfUnsent,
}

/// Sends a request to one member after the other until one responds, a retry is not allowed, or the
/// deadline has passed.
pub(super) async fn call<Q, A, F>(
    endpoints: &Endpoints,
    credentials: &Credentials,
    deadline: Instant,
    retry: Retry,
    request: Q,
    send: impl Fn(Arc<Member>, tonic::Request<Q>) -> F + Send + Sync,
) -> Result<A>
where
    Q: Clone + Send + Sync,
    F: Future<Output = Result<Response<A>, Status>> + Send,
{
    let mut call = Call {
        endpoints,
        credentials,
        deadline,
        retry,
        count: 0,
    };

    loop {
        let (attempt, member, metadata) = call.begin_attempt().await?;
        let message = tonic::Request::from_parts(metadata, Extensions::new(), request.clone());
        let error = match timeout_at(deadline, send(member, message)).await {
            Ok(Ok(response)) => {
                attempt.endpoint.keep_endpoint();
                return Ok(response.into_inner());
            }
            Ok(Err(status)) => Error::from(status),
            Err(_elapsed) => Error::Deadline,
        };
        call.prepare_retry(attempt, error).await?;
    }
}

/// The part of a request that is compiled only once, because it is the same for all methods.
struct Call<'a> {
    endpoints: &'a Endpoints,
    credentials: &'a Credentials,
    deadline: Instant,
    retry: Retry,
    /// The number of attempts that have begun.
    count: usize,
}

struct RunningAttempt<'a> {
    endpoint: Attempt<'a>,
    token: Option<Token>,
    started: Instant,
}

impl<'a> Call<'a> {
    async fn begin_attempt(&mut self) -> Result<(RunningAttempt<'a>, Arc<Member>, MetadataMap)> {
        self.count += 1;
        let token = self
            .credentials
            .token(self.endpoints, self.deadline)
            .await?;
        let started = Instant::now();
        let (endpoint, member) = self.endpoints.attempt();
        let mut head = tonic::Request::new(());
        head.set_timeout(self.deadline.saturating_duration_since(started));

        authenticate(&mut head, token.as_ref());
        if let Some(actor) = Actor::current() {
            actor.add_to(head.metadata_mut());
        }

        let attempt = RunningAttempt {
            endpoint,
            token,
            started,
        };
        Ok((attempt, member, head.into_parts().0))
    }

    /// Waits until the next attempt may begin. Returns `error` if there is no next attempt.
    async fn prepare_retry(&self, failed: RunningAttempt<'a>, error: Error) -> Result<()> {
        if should_fail_over(&error) {
            drop(failed.endpoint);
        } else {
            failed.endpoint.keep_endpoint();
        }

        let is_retried =
            self.credentials.renew(&error, failed.token.as_ref()) || may_retry(self.retry, &error);
        if !is_retried || self.count >= ATTEMPTS_MAX {
            return Err(error);
        }

        if self.count.is_multiple_of(self.endpoints.majority()) {
            let pause = RETRY_PAUSE.mul_f64(rand::random_range(0.9..1.1));
            // If there may be no time for the pause and another attempt, return this error now. It
            // is more specific than the error of the deadline. Until every member has been tried,
            // the next attempt may use whatever time is left.
            let attempt_duration = match self.count < self.endpoints.count() {
                true => Duration::ZERO,
                false => failed.started.elapsed() + RETRY_PAUSE,
            };
            if Instant::now() + pause + attempt_duration >= self.deadline {
                return Err(error);
            }
            sleep(pause).await;
        }
        Ok(())
    }
}

/// Asks the member to cancel the request when it loses its leader.
pub(super) fn require_leader<T>(request: &mut tonic::Request<T>) {
    request
        .metadata_mut()
        .insert("hasleader", MetadataValue::from_static("true"));
}

/// Adds the authentication token, if there is one.
pub(super) fn authenticate<T>(request: &mut tonic::Request<T>, token: Option<&Token>) {
    if let Some(token) = token {
        request.metadata_mut().insert("token", token.clone());
    }
}

fn may_retry(retry: Retry, error: &Error) -> bool {
    if matches!(error, Error::Unreachable(_)) || error.is(errors::NOT_SUPPORTED_FOR_LEARNER) {
        return true;
    }
    match retry {
        Retry::Always => error.code() == Code::Unavailable,
        Retry::IfUnsent => false,
    }
}

/// Whether the next request should go to another member.
fn should_fail_over(error: &Error) -> bool {
    matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded)
        || error.is(errors::NOT_SUPPORTED_FOR_LEARNER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unsent_writes_are_retried() {
        let unavailable = Error::from(errors::TIMEOUT);
        let cases = [
            (Retry::Always, unavailable.clone(), true),
            (Retry::IfUnsent, unavailable, false),
            (Retry::Always, Error::Lost(String::new()), true),
            (Retry::IfUnsent, Error::Lost(String::new()), false),
            (Retry::IfUnsent, Error::Unreachable(String::new()), true),
            (
                Retry::IfUnsent,
                errors::NOT_SUPPORTED_FOR_LEARNER.into(),
                true,
            ),
            (Retry::Always, errors::EMPTY_KEY.into(), false),
            (Retry::Always, Error::Deadline, false),
        ];

        for (retry, error, expected) in cases {
            assert_eq!(may_retry(retry, &error), expected, "{retry:?} {error:?}");
        }
    }
}
