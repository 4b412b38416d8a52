//! Sends a second request if the first one takes unusually long.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use catena_middleware::{Result, protocol::grpc_code};
use futures_util::future::{Either, select};
use http::{Response, StatusCode};
use tokio::time::sleep;
use tonic::{Code, body::Body};

use super::{ProtectedCall, RequestSender, outcome::is_not_failure};
use crate::{metrics::Refusal, settings::IdempotencyLevel};

impl<S: RequestSender> ProtectedCall<'_, S> {
    /// Sends the request, and hedges it if it takes longer than 95 % of the calls.
    pub(super) async fn with_hedge(&self, retries: u32) -> Result<Response<Body>> {
        let started = Instant::now();
        let latencies = &self.method.latencies;
        let result = match latencies.percentile_95() {
            Some(delay) => self.hedge_after(delay, retries).await,
            None => self.send_once(retries).await,
        };
        if !has_failed::<S>(&result) {
            // If the hedge was faster, the latency of the first request is unknown. The elapsed
            // time is recorded instead: like the real latency, it is above the 95th percentile.
            latencies.record(started.elapsed());
        }
        result
    }

    /// Sends a second request after `delay`, and returns the first response that is not a failure of
    /// the service.
    ///
    /// If one copy of a write gets a 4xx response, the other copy is awaited, because it may have caused
    /// that response. For example, a service refuses an idempotency key with 409 while the key is in
    /// use, and the later of two `DELETE` requests gets 404.
    async fn hedge_after(&self, delay: Duration, retries: u32) -> Result<Response<Body>> {
        let service = &self.method.service;
        let counters = &self.method.counters;
        service.hedge_budget.count_call(service.clock.now());

        let first = pin!(self.send_once(retries));
        let timer = pin!(sleep(delay));
        let first = match select(first, timer).await {
            Either::Left((result, _timer)) => return result,
            Either::Right(((), first)) => first,
        };
        if !self.call.is_buffered() {
            return first.await;
        }
        if !service.hedge_budget.spend(service.clock.now()) {
            counters.count_refusal(Refusal::HedgeBudget);
            return first.await;
        }

        counters.count_hedge();
        let second = pin!(self.send_once(retries));
        let (earlier, other) = select(first, second).await.factor_first();
        if has_failed::<S>(&earlier) {
            return other.await;
        }
        if self.level == IdempotencyLevel::ReadOnly || is_successful(&earlier) {
            return earlier;
        }

        let later = other.await;
        match is_successful(&later) {
            true => later,
            false => earlier,
        }
    }
}

/// Whether a request got no response, or a response that counts as a failure of the service.
fn has_failed<S: RequestSender>(result: &Result<Response<Body>>) -> bool {
    let response = result.as_ref();
    !response.is_ok_and(|response| is_not_failure(S::PROTOCOL, response))
}

/// Whether the head of a response has arrived, and shows no error.
fn is_successful(result: &Result<Response<Body>>) -> bool {
    result.as_ref().is_ok_and(|response| {
        let code = grpc_code(response.headers());
        response.status() < StatusCode::BAD_REQUEST && code.is_none_or(|code| code == Code::Ok)
    })
}
