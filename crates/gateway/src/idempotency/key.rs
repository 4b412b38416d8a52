//! Reads the key, and identifies the user and the request.

use catena_app::Identity;
use catena_middleware::{
    error::Result,
    extract::Headers,
    validate::{Checker, Field, Rule},
};
use http::{HeaderMap, request::Parts};

use crate::digest::digest;

/// The name of the header.
pub(crate) const HEADER: &str = catena_middleware::headers::IDEMPOTENCY_KEY;

/// The rules for the value.
pub(crate) static KEY: Field = Field::new(
    HEADER,
    "幂等键",
    &[Rule::NotBlank, Rule::Printable, Rule::MaxChars(255)],
);

/// The key of a request that has the header.
pub(super) fn read(headers: &HeaderMap) -> Result<String> {
    let mut headers = Headers::new(headers.clone());
    let key = headers.text(&KEY).unwrap_or_default();
    headers.finish()?;
    // The IETF draft for `Idempotency-Key` requires quotes around the key, but many clients omit them.
    let quoted = key.strip_prefix('"').and_then(|key| key.strip_suffix('"'));
    let key = quoted.unwrap_or(&key);
    // There may be nothing between the quotes.
    let mut checker = Checker::new();
    checker.text(&KEY, Some(key));
    checker.finish()?;
    Ok(key.to_owned())
}

/// Identifies the user that sent a request. Empty without authentication.
pub(crate) fn user(head: &Parts) -> String {
    match head.extensions.get::<Identity>() {
        Some(identity) => hash(&[identity.issuer().as_bytes(), identity.subject().as_bytes()]),
        None => String::new(),
    }
}

/// Identifies the content of a request: its method, target and body.
pub(super) fn fingerprint(head: &Parts, body: &[u8]) -> String {
    let target = head.uri.path_and_query();
    let target = target.map(|target| target.as_str()).unwrap_or_default();
    hash(&[head.method.as_str().as_bytes(), target.as_bytes(), body])
}

/// A hash in hexadecimal, so that the store does not contain names of users or bodies of requests.
pub(crate) fn hash(parts: &[&[u8]]) -> String {
    catena_util::hex(&digest(parts))
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue, Request};

    use super::*;

    #[test]
    fn keys_may_have_quotes() {
        for (value, key) in [
            ("\"8e03978e\"", Some("8e03978e")),
            ("8e03978e", Some("8e03978e")),
            ("\"", Some("\"")),
            ("", None),
            ("\"\"", None),
            ("\" \"", None),
        ] {
            let value = HeaderValue::from_str(value).unwrap();
            let headers = HeaderMap::from_iter([(HeaderName::from_static(HEADER), value)]);
            assert_eq!(read(&headers).ok().as_deref(), key);
        }
    }

    #[test]
    fn a_request_is_its_method_its_target_and_its_body() {
        let fingerprint = |method: &str, uri: &str, body: &[u8]| {
            let request = Request::builder().method(method).uri(uri);
            let (head, ()) = request.body(()).unwrap().into_parts();
            super::fingerprint(&head, body)
        };
        let one = fingerprint("POST", "/users", b"{}");
        assert_eq!(one, fingerprint("POST", "http://localhost/users", b"{}"));

        for other in [
            fingerprint("PATCH", "/users", b"{}"),
            fingerprint("POST", "/users/1", b"{}"),
            fingerprint("POST", "/users?a", b"{}"),
            fingerprint("POST", "/users", b"{ }"),
        ] {
            assert_ne!(one, other);
        }
    }
}
