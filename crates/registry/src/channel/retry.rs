//! The one loop that repeats calls.
//!
//! A request that an instance has certainly not processed goes to another instance at once. For all
//! other failures, the caller's [`Attempts`] decide.

use std::time::{Duration, SystemTime};

use catena_client::Backoff;
use catena_telemetry::trace::Span;
use http::{HeaderMap, header};
use tokio::time::sleep;

use super::{Call, Error};

/// The wait before a retry is random, so that calls that failed at the same time are not repeated at
/// the same time.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(25), Duration::from_millis(500));

/// How a call is sent, and after which failures it is sent again.
pub trait Attempts: Sync {
    /// The result of an attempt.
    type Output: Send;

    /// Sends the request once. `retries` is the number of retries so far.
    fn attempt(&self, retries: u32) -> impl Future<Output = Self::Output> + Send;

    /// The error of the channel, if an attempt has ended with one.
    fn channel_error(output: &Self::Output) -> Option<&Error>;

    /// Whether the call may succeed if it is sent again, and a retry is left.
    fn is_retryable(&self, output: &Self::Output, retries: u32) -> bool;

    /// The wait before the retry, which is at least `backoff`. `None` gives up the retry.
    fn wait(&self, output: &Self::Output, backoff: Duration) -> Option<Duration>;
}

/// Makes attempts until one succeeds or must not be repeated.
pub async fn retry<A: Attempts>(call: &Call, attempts: &A) -> A::Output {
    let (mut retries, mut backoff) = (0, BACKOFF);
    loop {
        let output = attempts.attempt(retries).await;
        if A::channel_error(&output).is_some_and(|error| call.skips(error)) {
            continue;
        }
        if !attempts.is_retryable(&output, retries) || !call.can_repeat() {
            return output;
        }
        let Some(wait) = attempts.wait(&output, backoff.pause(&mut rand::rng())) else {
            return output;
        };

        drop(output);
        sleep(wait).await;
        if let Some(span) = Span::current() {
            span.waited("retry", wait);
        }
        retries += 1;
    }
}

/// The time in the header `Retry-After`, which is a number of seconds or a date.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse::<u32>() {
        return Some(Duration::from_secs(seconds.into()));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    // The server's own clock is used, if the response shows it.
    let sent = headers
        .get(header::DATE)
        .and_then(|date| date.to_str().ok());
    let sent = sent.and_then(|date| httpdate::parse_http_date(date).ok());
    let wait = date.duration_since(sent.unwrap_or_else(SystemTime::now));
    Some(wait.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_a_number_or_a_date() {
        for (value, seconds) in [
            ("120", Some(120)),
            ("Wed, 21 Oct 2015 07:28:30 GMT", Some(30)),
            ("Wed, 21 Oct 2015 07:27:00 GMT", Some(0)),
            ("-1", None),
            ("soon", None),
        ] {
            let headers = HeaderMap::from_iter([
                (
                    header::DATE,
                    "Wed, 21 Oct 2015 07:28:00 GMT".parse().unwrap(),
                ),
                (header::RETRY_AFTER, value.parse().unwrap()),
            ]);
            assert_eq!(retry_after(&headers), seconds.map(Duration::from_secs));
        }
    }
}
