//! The headers with timeouts: `grpc-timeout` and `x-request-timeout-ms`.

use std::time::Duration;

use catena_api::grpc_timeout;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::{
    error::{Error, Result, reasons},
    headers::contains,
};

/// The timeout header of gRPC: up to eight digits and a unit.
pub const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// The timeout header for HTTP, in milliseconds.
pub const REQUEST_TIMEOUT_MS: HeaderName = HeaderName::from_static("x-request-timeout-ms");

/// The most digits of a timeout in milliseconds, which allows more than eleven days.
const MS_DIGITS_MAX: usize = 9;

/// The shortest timeout of the headers, if there is one.
pub(crate) fn read(headers: &HeaderMap) -> Result<Option<Duration>> {
    let grpc = grpc_timeout(headers)?;
    let http = parse_header(headers, &REQUEST_TIMEOUT_MS, milliseconds)?;
    Ok(grpc.into_iter().chain(http).min())
}

/// The timeout of [`GRPC_TIMEOUT`], if there is one.
pub(crate) fn grpc_timeout(headers: &HeaderMap) -> Result<Option<Duration>> {
    parse_header(headers, &GRPC_TIMEOUT, grpc_timeout::parse)
}

/// Parses a header that may occur once; `None` if it is missing.
fn parse_header(
    headers: &HeaderMap,
    name: &HeaderName,
    parse: fn(&str) -> Option<Duration>,
) -> Result<Option<Duration>> {
    if !contains(headers, name) {
        return Ok(None);
    }
    let malformed =
        || Error::of(&reasons::DEADLINE_MALFORMED).with_metadata("header", name.as_str());
    let mut values = headers.get_all(name).iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return Err(malformed());
    };
    let parsed = value.to_str().ok().and_then(parse);
    parsed.map(Some).ok_or_else(malformed)
}

fn milliseconds(text: &str) -> Option<Duration> {
    let valid =
        (1..=MS_DIGITS_MAX).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    valid.then(|| text.parse().ok().map(Duration::from_millis))?
}

/// The value of [`GRPC_TIMEOUT`] for a timeout, in the finest unit that fits, rounded down.
pub fn grpc_timeout_value(timeout: Duration) -> HeaderValue {
    HeaderValue::try_from(grpc_timeout::format(timeout))
        .expect("digits and a letter are valid in a header")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(HeaderName, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(name.clone(), HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn malformed_timeouts_are_refused() {
        for text in ["", "5s", "-1", "1.5", "1234567890", "+1"] {
            assert_eq!(milliseconds(text), None, "{text:?}");
        }
        let twice = headers(&[(GRPC_TIMEOUT, "1S"), (GRPC_TIMEOUT, "1S")]);
        assert!(read(&twice).unwrap_err().is(&reasons::DEADLINE_MALFORMED));
    }

    #[test]
    fn the_shorter_timeout_applies() {
        let both = headers(&[(GRPC_TIMEOUT, "1S"), (REQUEST_TIMEOUT_MS, "20")]);
        assert_eq!(read(&both).unwrap(), Some(Duration::from_millis(20)));
        assert_eq!(read(&HeaderMap::new()).unwrap(), None);
    }
}
