//! Errors as HTTP responses. Successful responses are in [`envelope`](crate::envelope).

use std::time::Duration;

use axum::{
    body::Body,
    response::{IntoResponse, Response},
};
use http::{HeaderValue, StatusCode, header};
use serde::Serialize;

use super::Error;
use crate::{gateway_request::OwnError, request::RequestContext, validate::Violation};

/// The longest `Retry-After`.
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// The JSON of an error, in this order.
#[derive(Debug, Serialize)]
pub struct ErrorBody<'a> {
    /// The HTTP status.
    pub code: u16,
    /// For people.
    pub message: &'a str,
    /// Always null.
    pub data: (),
    /// The reason, for programs.
    pub reason: &'a str,
    /// The trace id, to find the request in the logs.
    pub trace_id: String,
    /// The fields that violate rules.
    pub details: &'a [Violation],
}

/// Also records reason and causes for the log line of the request.
impl IntoResponse for Error {
    fn into_response(mut self) -> Response {
        let context = RequestContext::current();
        let body = ErrorBody {
            code: self.code(),
            message: self.message(),
            data: (),
            reason: self.reason(),
            trace_id: context
                .as_ref()
                .map(|context| context.trace().id().to_string())
                .unwrap_or_default(),
            details: self.violations(),
        };

        let body = match self.0.application_code {
            Some(code) => {
                let mut fields = serde_json::json!(body);
                fields["code"] = code.into();
                serde_json::to_vec(&fields)
            }
            None => serde_json::to_vec(&body),
        };
        let mut body = body.expect("strings and numbers can be serialised");
        if let Some(details) = &self.0.grpc_details {
            // The key takes the place of the closing brace.
            body.pop();
            body.extend_from_slice(format!(r#","grpc_details":{details}}}"#).as_bytes());
        }

        let mut response = Response::new(Body::from(body));
        response.extensions_mut().insert(OwnError);
        *response.status_mut() =
            StatusCode::from_u16(self.code()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);

        let headers = response.headers_mut();
        *headers = std::mem::take(&mut self.0.headers);
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        );
        if let Some(after) = self.retry_after() {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(whole_seconds(after)));
        }

        if let Some(context) = context {
            context.set_error(&self);
        }
        response
    }
}

fn whole_seconds(after: Duration) -> u64 {
    let after = after.min(RETRY_AFTER_MAX);
    after.as_secs() + u64::from(after.subsec_nanos() > 0)
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;
    use crate::error::reasons;

    async fn text(response: Response) -> String {
        let bytes = response.into_body().collect().await.unwrap().to_bytes();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn errors_have_the_documented_keys_in_order() {
        let error = Error::invalid(vec![Violation::new("name", "required", "name is required")])
            .with_message("no")
            .with_source("a secret of the database")
            .with_retry_after(Duration::from_millis(1001));
        let response = error.into_response();
        assert_eq!(response.status(), 400);
        assert_eq!(response.headers()["retry-after"], "2");
        assert_eq!(
            text(response).await,
            r#"{"code":400,"message":"no","data":null,"reason":"VALIDATION_FAILED","trace_id":"","details":[{"field":"name","rule":"required","message":"name is required"}]}"#
        );
    }

    #[tokio::test]
    async fn causes_are_not_sent() {
        let response = Error::internal("password of db is hunter2").into_response();
        assert_eq!(response.status(), 500);
        let text = text(response).await;
        assert!(
            text.contains(reasons::INTERNAL.en) && !text.contains("hunter2"),
            "{text}"
        );
    }
}
