//! [`JobResponse`]: the response of a job, as it is stored.

use std::{collections::BTreeMap, error::Error as StdError};

use axum::{
    body::{Body, to_bytes},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use catena_middleware::error::{Error, Reason, Result, reasons};
use http::{HeaderName, header};
use http_body_util::LengthLimitError;
use serde::{Deserialize, Serialize};
use tonic::{Code, Status};

use super::record;

/// The largest response that is stored. With `DONE_MAX`, it limits the space that jobs need.
const BYTES_MAX: usize = 64 << 10;

/// The headers that are stored beside the content type. All others belong to the connection, or can
/// be secret.
static HEADERS: [HeaderName; 5] = [
    header::ETAG,
    header::LAST_MODIFIED,
    header::LINK,
    header::LOCATION,
    header::RETRY_AFTER,
];

/// The request was executed, but its response cannot be stored.
static JOB_RESPONSE_NOT_STORED: Reason = Reason::new(
    500,
    "JOB_RESPONSE_NOT_STORED",
    "请求已执行，但响应不是文本或超过 64 KiB",
    "the request was executed, but its response is not text, or is larger than 64 KiB",
);

/// The response of a job.
#[derive(Debug)]
pub(super) struct JobResponse {
    pub(super) head: ResponseHead,
    /// A text in UTF-8.
    pub(super) body: Bytes,
}

/// Everything except the body.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct ResponseHead {
    pub(super) status: u16,
    pub(super) content_type: Option<String>,
    /// The headers in [`HEADERS`] that the response has, with their names in lower case.
    #[serde(default)]
    pub(super) headers: BTreeMap<String, String>,
}

impl JobResponse {
    /// Reads a response. If it cannot be stored, an error takes its place.
    pub(super) async fn read(response: Response) -> Self {
        let (head, body) = response.into_parts();
        let error = match read_text(body).await {
            Ok(body) => return Self::new(&head, body),
            Err(error) => error,
        };
        let (head, body) = error.into_response().into_parts();
        Self::new(&head, read_text(body).await.unwrap_or_default())
    }

    fn new(head: &http::response::Parts, body: Bytes) -> Self {
        let text = |name: &HeaderName| {
            let value = head.headers.get(name)?;
            value.to_str().ok().map(str::to_owned)
        };
        let headers = HEADERS
            .iter()
            .filter_map(|name| Some((name.to_string(), text(name)?)));
        Self {
            head: ResponseHead {
                status: head.status.as_u16(),
                content_type: text(&header::CONTENT_TYPE),
                headers: headers.collect(),
            },
            body,
        }
    }

    pub(super) fn encode(&self) -> Result<Bytes> {
        record::encode(&self.head, &self.body)
    }

    pub(super) fn decode(record: &Bytes) -> Option<Self> {
        let (head, body) = record::decode(record)?;
        Some(Self { head, body })
    }
}

async fn read_text(body: Body) -> Result<Bytes> {
    let bytes = to_bytes(body, BYTES_MAX).await.map_err(body_error)?;
    match std::str::from_utf8(&bytes).is_ok() {
        true => Ok(bytes),
        false => Err(Error::of(&JOB_RESPONSE_NOT_STORED)),
    }
}

/// Converts an error of reading a response.
fn body_error(error: axum::Error) -> Error {
    let cause = error.source();
    if cause.is_some_and(|cause| cause.is::<LengthLimitError>()) {
        return Error::of(&JOB_RESPONSE_NOT_STORED);
    }
    // Only the response of another service can fail.
    let reason = match is_timeout(&error) {
        true => &reasons::DEADLINE_EXCEEDED,
        false => &reasons::BAD_UPSTREAM_RESPONSE,
    };
    Error::of(reason).with_source(error)
}

/// Whether the cause of an error is that the time limit of a call has passed.
fn is_timeout(error: &(dyn StdError + 'static)) -> bool {
    let status = error.downcast_ref::<Status>();
    status.is_some_and(|status| status.code() == Code::DeadlineExceeded)
        || error.source().is_some_and(is_timeout)
}

#[cfg(test)]
mod tests {
    use catena_registry::channel;
    use futures_util::stream;
    use serde_json::Value;

    use super::*;

    #[tokio::test]
    async fn only_short_texts_are_stored() {
        for (body, status) in [
            (vec![b'a'; BYTES_MAX], 200),
            (vec![b'a'; BYTES_MAX + 1], 500),
            (vec![0xff], 500),
        ] {
            let response = JobResponse::read(Response::new(Body::from(body))).await;
            let record = response.encode().unwrap();
            let stored = JobResponse::decode(&record).unwrap();
            assert_eq!(stored.head.status, status);
            assert_eq!(stored.body, response.body);
        }
    }

    #[tokio::test]
    async fn a_response_that_fails_is_replaced_by_the_error() {
        let lost = channel::Error::Lost {
            instance: "shop-1".to_owned(),
            address: "10.0.0.7:8080".to_owned(),
            reason: "reset".to_owned(),
        };

        for (error, reason) in [
            (lost, &reasons::BAD_UPSTREAM_RESPONSE),
            (channel::Error::Deadline, &reasons::DEADLINE_EXCEEDED),
        ] {
            let frames = stream::iter([Ok("a"), Err(Status::from(error))]);
            let response = JobResponse::read(Response::new(Body::from_stream(frames))).await;
            assert_eq!(response.head.status, reason.code);
            let body: Value = serde_json::from_slice(&response.body).unwrap();
            assert_eq!(body["reason"], reason.name);
        }
    }
}
