//! Converts the plain-text errors of axum's handlers and extractors into JSON envelopes.

use axum::{
    body::to_bytes,
    response::{IntoResponse, Response},
};
use catena_middleware::{Error, Reason, RequestContext, protocol::Protocol, reasons};
use http::{HeaderMap, StatusCode, header};

/// The longest text that is kept as the error's message. axum's own texts are shorter.
const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// An extension of responses that are sent unchanged, even if they are errors in plain text. It
/// marks the responses of other services.
#[derive(Clone, Copy, Debug)]
pub struct ForwardedResponse;

/// Converts an error without a body, or with a plain text, into an envelope. All other responses
/// are unchanged. A gRPC request only gets here if its service is unknown.
pub(crate) async fn into_envelope(response: Response) -> Response {
    match is_plain_error(&response) {
        // Boxed, so that the futures of all other requests stay small.
        true => Box::pin(convert(response)).await,
        false => response,
    }
}

pub(crate) fn is_plain_error(response: &Response) -> bool {
    let status = response.status();
    (status.is_client_error() || status.is_server_error())
        && response.extensions().get::<ForwardedResponse>().is_none()
        && is_plain(response.headers())
}

async fn convert(response: Response) -> Response {
    let status = response.status();
    let is_grpc =
        RequestContext::current().is_some_and(|context| context.protocol() == Protocol::Grpc);
    let (parts, body) = response.into_parts();
    let mut response = match is_grpc {
        true => Protocol::Grpc.error_response(Error::of(&reasons::UNIMPLEMENTED)),
        false => {
            let text = to_bytes(body, MESSAGE_BYTES_MAX).await.unwrap_or_default();
            error(status, &String::from_utf8_lossy(&text)).into_response()
        }
    };

    for (name, value) in &parts.headers {
        if name != header::CONTENT_TYPE && name != header::CONTENT_LENGTH {
            response.headers_mut().append(name, value.clone());
        }
    }
    response
}

fn is_plain(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    kind.is_none_or(|kind| kind.as_bytes().starts_with(b"text/plain"))
        // Middleware of the program may have compressed the text.
        && !headers.contains_key(header::CONTENT_ENCODING)
}

/// The error for a status and a text. The text of a server error is only logged, because it may
/// describe the inside of the service.
fn error(status: StatusCode, text: &str) -> Error {
    let error = Error::of(reason(status));
    let error = match error.code() == status.as_u16() {
        true => error,
        false => Error::new(
            status.as_u16(),
            error.reason().to_owned(),
            error.message().to_owned(),
        ),
    };
    match text {
        "" => error,
        text if status.is_server_error() => error.with_source(text),
        text => error.with_message(text.to_owned()),
    }
}

/// The general reason for a status.
fn reason(status: StatusCode) -> &'static Reason {
    match status {
        // The router has found no route. Otherwise, a handler has found no resource, and the reason
        // is `NOT_FOUND`.
        StatusCode::NOT_FOUND if route().is_none() => &reasons::ROUTE_NOT_FOUND,
        StatusCode::UNPROCESSABLE_ENTITY => &reasons::VALIDATION_FAILED,
        StatusCode::SERVICE_UNAVAILABLE => &reasons::UNAVAILABLE,
        status => {
            let mut all = reasons::ALL.iter();
            let general = match status.is_server_error() {
                true => &reasons::INTERNAL,
                false => &reasons::BAD_REQUEST,
            };
            all.find(|reason| reason.code == status.as_u16())
                .map_or(general, |reason| *reason)
        }
    }
}

fn route() -> Option<std::sync::Arc<str>> {
    RequestContext::current()?.route()
}

#[cfg(test)]
mod tests {
    use axum::Extension;

    use super::*;

    async fn converted(response: Response) -> (u16, String) {
        let response = into_envelope(response).await;
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, String::from_utf8(body.to_vec()).unwrap())
    }

    #[tokio::test]
    async fn plain_errors_become_envelopes() {
        for (status, text, reason, message) in [
            (
                400,
                "expected `,` at line 1",
                "BAD_REQUEST",
                "expected `,` at line 1",
            ),
            (
                422,
                "missing field `name`",
                "VALIDATION_FAILED",
                "missing field `name`",
            ),
            (409, "taken", "CONFLICT", "taken"),
            (418, "", "BAD_REQUEST", reasons::BAD_REQUEST.en),
            (500, "password is hunter2", "INTERNAL", reasons::INTERNAL.en),
        ] {
            let code = StatusCode::from_u16(status).unwrap();
            let (found, body) = converted((code, text).into_response()).await;
            assert_eq!(found, status);
            let body: serde_json::Value = serde_json::from_str(&body).unwrap();
            assert_eq!(body["code"], status);
            assert_eq!(body["reason"], reason);
            assert_eq!(body["message"], message);
        }
    }

    #[tokio::test]
    async fn other_responses_are_unchanged() {
        let json = [(header::CONTENT_TYPE, "application/json")];
        let gzip = [(header::CONTENT_ENCODING, "gzip")];
        for response in [
            "fine".into_response(),
            (StatusCode::BAD_REQUEST, json, "{}").into_response(),
            (StatusCode::BAD_REQUEST, gzip, "fine").into_response(),
            (StatusCode::NOT_FOUND, Extension(ForwardedResponse), "fine").into_response(),
        ] {
            let status = response.status().as_u16();
            let (found, body) = converted(response).await;
            assert_eq!(found, status);
            assert!(body == "fine" || body == "{}", "{body}");
        }
    }
}
