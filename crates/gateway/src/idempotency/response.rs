//! [`StoredResponse`]: a response that can be sent again.

use axum::{
    body::{Body, HttpBody, to_bytes},
    response::Response,
};
use http::{HeaderName, HeaderValue, StatusCode, header};
use serde::{Deserialize, Serialize};

/// The largest response that is stored. The routes that accept keys have smaller ones.
const BYTES_MAX: usize = 16 << 10;

/// The headers that are stored. All others belong to the connection or to the first request.
static HEADERS: [HeaderName; 3] = [header::CONTENT_TYPE, header::ETAG, header::LOCATION];

/// The header that marks a stored response.
const REPLAYED: &str = "idempotency-replayed";

/// A response in the store.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct StoredResponse {
    status: u16,
    headers: Vec<(String, String)>,
    body: String,
}

impl StoredResponse {
    /// Copies a response. Returns no copy if the request can succeed later, or if the response is
    /// too large.
    pub(super) async fn copy(response: Response) -> (Response, Option<Self>) {
        let status = response.status();
        // With 422, a service says that the key belongs to an earlier request, whose retry must still reach it.
        let leaves_key_free = [
            StatusCode::TOO_MANY_REQUESTS,
            StatusCode::UNPROCESSABLE_ENTITY,
        ];
        let is_final = !status.is_server_error() && !leaves_key_free.contains(&status);
        let length = response.body().size_hint().exact();
        if !is_final || length.is_none_or(|bytes| bytes > BYTES_MAX as u64) {
            return (response, None);
        }

        let (head, body) = response.into_parts();
        // A body of known length is in memory.
        let bytes = to_bytes(body, BYTES_MAX).await.unwrap_or_default();

        let copied = HEADERS.iter().filter_map(|name| {
            let value = head.headers.get(name)?.to_str().ok()?;
            Some((name.as_str().to_owned(), value.to_owned()))
        });
        let copy = Self {
            status: status.as_u16(),
            headers: copied.collect(),
            body: String::from_utf8_lossy(&bytes).into_owned(),
        };
        (Response::from_parts(head, Body::from(bytes)), Some(copy))
    }

    /// The response, with the header that marks it as a stored one.
    pub(super) fn replay(self) -> Response {
        let mut response = Response::new(Body::from(self.body));
        *response.status_mut() = StatusCode::from_u16(self.status).unwrap_or_default();
        let headers = response.headers_mut();
        for (name, value) in self.headers {
            let (name, value) = (name.parse::<HeaderName>(), value.parse::<HeaderValue>());
            if let (Ok(name), Ok(value)) = (name, value) {
                headers.insert(name, value);
            }
        }
        headers.insert(REPLAYED, HeaderValue::from_static("true"));
        response
    }
}

#[cfg(test)]
mod tests {
    use axum::response::IntoResponse;
    use catena_middleware::{
        Success,
        error::{Error, reasons},
    };

    use super::*;

    #[tokio::test]
    async fn a_replayed_response_is_the_same() {
        let created = Success::created("/users/7".to_owned(), "Alice").into_response();
        let (response, copy) = StoredResponse::copy(created).await;
        let replayed = copy.unwrap().replay();
        assert_eq!(replayed.status(), 201);
        assert_eq!(replayed.headers()["location"], "/users/7");
        assert_eq!(replayed.headers()[REPLAYED], "true");
        assert!(!response.headers().contains_key(REPLAYED));
        let first = to_bytes(response.into_body(), BYTES_MAX).await.unwrap();
        let second = to_bytes(replayed.into_body(), BYTES_MAX).await.unwrap();
        assert_eq!(first, second);
    }

    #[tokio::test]
    async fn only_final_responses_are_stored() {
        for (response, is_stored) in [
            (Error::of(&reasons::CONFLICT).into_response(), true),
            (
                Error::of(&reasons::UPSTREAM_UNAVAILABLE).into_response(),
                false,
            ),
            (
                Error::of(&reasons::RESOURCE_EXHAUSTED).into_response(),
                false,
            ),
            ("a".repeat(BYTES_MAX + 1).into_response(), false),
        ] {
            let (_, copy) = StoredResponse::copy(response).await;
            assert_eq!(copy.is_some(), is_stored);
        }
    }
}
