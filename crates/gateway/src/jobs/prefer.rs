//! The header `Prefer` (RFC 7240).

use http::{HeaderMap, HeaderName};

/// The name of the header.
const PREFER: HeaderName = HeaderName::from_static("prefer");

/// The preference for a response before the request has run.
pub(super) const RESPOND_ASYNC: &str = "respond-async";

/// Whether a client prefers that the request runs in the background.
pub(super) fn prefers_async(headers: &HeaderMap) -> bool {
    let values = headers.get_all(PREFER).iter();
    let values = values.filter_map(|value| value.to_str().ok());
    let mut preferences = values.flat_map(|value| value.split(','));
    preferences.any(|preference| {
        // Parameters follow after a semicolon.
        let name = preference.split(';').next().unwrap_or_default();
        name.trim().eq_ignore_ascii_case(RESPOND_ASYNC)
    })
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn the_preference_can_be_one_of_several() {
        for (values, expected) in [
            (&["respond-async"][..], true),
            (&["Respond-Async; x=1"][..], true),
            (&["return=minimal, respond-async, wait=10"][..], true),
            (&["return=minimal", "respond-async"][..], true),
            (&["return=minimal"][..], false),
            (&["wait=respond-async"][..], false),
            (&[""][..], false),
            (&[][..], false),
        ] {
            let mut headers = HeaderMap::new();
            for value in values {
                headers.append(PREFER, HeaderValue::from_static(value));
            }
            assert_eq!(prefers_async(&headers), expected, "{values:?}");
        }
    }
}
