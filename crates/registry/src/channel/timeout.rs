//! Timeouts of calls, and the headers that pass the remaining time to the instance.

use std::time::Duration;

use catena_api::grpc_timeout;
use catena_http_client::GRPC_TIMEOUT;
use http::{HeaderMap, HeaderName, HeaderValue};
use tokio::time::Instant;

/// Catena's header for HTTP calls, in milliseconds.
const HTTP_TIMEOUT: HeaderName = HeaderName::from_static("x-request-timeout-ms");

/// The timeout of a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CallTimeout {
    /// The channel's default.
    #[default]
    Default,
    /// This time.
    Within(Duration),
    /// No timeout, for long-lived streams.
    Never,
}

impl CallTimeout {
    /// The deadline of a call that starts now. If the timeout is [`Default`](Self::Default), one in
    /// the request's own headers takes precedence over the channel's.
    pub(super) fn deadline(
        self,
        headers: &HeaderMap,
        protocol: Protocol,
        default: Option<Duration>,
    ) -> Option<Instant> {
        let limit = match self {
            Self::Within(limit) => Some(limit),
            Self::Never => None,
            Self::Default => protocol.timeout(headers).or(default),
        };
        // A deadline beyond the clock's range is ignored.
        limit.and_then(|limit| Instant::now().checked_add(limit))
    }
}

/// The protocol of a call, which determines the headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Grpc,
    Http,
}

impl Protocol {
    /// The header with the remaining time.
    pub(super) fn header(self, left: Duration) -> (HeaderName, HeaderValue) {
        match self {
            Self::Grpc => (GRPC_TIMEOUT, grpc_value(left)),
            Self::Http => (HTTP_TIMEOUT, HeaderValue::from(millis(left))),
        }
    }

    fn timeout(self, headers: &HeaderMap) -> Option<Duration> {
        match self {
            Self::Grpc => grpc_timeout::parse(headers.get(GRPC_TIMEOUT)?.to_str().ok()?),
            Self::Http => {
                let value = headers.get(HTTP_TIMEOUT)?.to_str().ok()?;
                value.parse().ok().map(Duration::from_millis)
            }
        }
    }
}

fn millis(left: Duration) -> u64 {
    u64::try_from(left.as_millis()).unwrap_or(u64::MAX)
}

fn grpc_value(left: Duration) -> HeaderValue {
    HeaderValue::try_from(grpc_timeout::format(left))
        .expect("digits and a letter are a valid header value")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_precedence_is_call_then_header_then_default() {
        let now = Instant::now();
        let default = Some(Duration::from_secs(2 * 60));
        let mut headers = HeaderMap::new();
        let deadline = |limit: CallTimeout, headers: &HeaderMap| {
            let deadline = limit.deadline(headers, Protocol::Grpc, default);
            // Compared in minutes, because the clock is running.
            deadline.map(|at| (at - now).as_secs() / 60)
        };
        assert_eq!(deadline(CallTimeout::Default, &headers), Some(2));

        headers.extend([Protocol::Grpc.header(Duration::from_secs(5 * 60))]);
        assert_eq!(deadline(CallTimeout::Default, &headers), Some(5));

        let own = CallTimeout::Within(Duration::from_secs(9 * 60));
        assert_eq!(deadline(own, &headers), Some(9));
        assert_eq!(deadline(CallTimeout::Never, &headers), None);
        assert_eq!(deadline(CallTimeout::Within(Duration::MAX), &headers), None);
        headers.extend([Protocol::Http.header(Duration::from_millis(7))]);
        assert_eq!(headers["x-request-timeout-ms"], "7");
    }
}
