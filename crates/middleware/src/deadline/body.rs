//! Ends response bodies that are still being sent when the deadline passes.

use std::{
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};

use super::Deadline;
use crate::{
    error::{Error, reasons},
    language::Language,
    outbound::BoxError,
    protocol::Protocol,
};

/// A body that ends with an error when the deadline passes.
pub(crate) struct DeadlineBody<B> {
    body: B,
    protocol: Protocol,
    /// The language of the request. The body is sent outside the request's context.
    language: Language,
    deadline: Instant,
    /// Most bodies never wait, and need no timer.
    timer: Option<Pin<Box<Sleep>>>,
    ended: bool,
}

/// Limits a response body. A body of known length is not limited, because it is usually in memory.
/// Bodies that are forwarded from other services have a time limit of their own. `erase` is the
/// constructor of the body's type.
pub(crate) fn limit<B: Body>(
    body: B,
    protocol: Protocol,
    deadline: Deadline,
    erase: fn(DeadlineBody<B>) -> B,
) -> B {
    if body.size_hint().exact().is_some() {
        return body;
    }
    erase(DeadlineBody {
        body,
        protocol,
        language: Language::current(),
        deadline: deadline.instant().into(),
        timer: None,
        ended: false,
    })
}

impl<B> Body for DeadlineBody<B>
where
    B: Body<Data = Bytes, Error: Into<BoxError>> + Default + Unpin,
{
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        if self.ended {
            return Poll::Ready(None);
        }

        // The timer alone would not end a body that always has data ready.
        if Instant::now() < self.deadline {
            if let frame @ Poll::Ready(_) = Pin::new(&mut self.body).poll_frame(cx) {
                return frame.map_err(Into::into);
            }
            let deadline = self.deadline;
            let timer = self
                .timer
                .get_or_insert_with(|| Box::pin(sleep_until(deadline)));
            if timer.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
        }

        self.ended = true;
        self.body = B::default();
        let reason = &reasons::DEADLINE_EXCEEDED;
        let error = Error::of(reason).with_message(reason.message(self.language));
        Poll::Ready(Some(self.protocol.error_frame(error).map_err(Into::into)))
    }

    fn is_end_stream(&self) -> bool {
        self.ended || self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use axum::body::Body;
    use http_body_util::{BodyExt, StreamBody};
    use tonic::Status;

    use super::*;
    use crate::request::RequestContext;

    fn endless() -> Body {
        Body::new(StreamBody::new(futures_util::stream::pending::<
            Result<Frame<Bytes>, axum::Error>,
        >()))
    }

    fn soon() -> Deadline {
        Deadline::after(Instant::now(), Duration::from_millis(50)).unwrap()
    }

    #[tokio::test]
    async fn a_grpc_stream_ends_with_trailers_at_its_deadline() {
        let request = http::Request::builder().header("accept-language", "en");
        let context = RequestContext::new(&request.body(()).unwrap());
        let limited = context.scope(async { limit(endless(), Protocol::Grpc, soon(), Body::new) });
        let collected = limited.await.collect().await.unwrap();
        let status = Status::from_header_map(collected.trailers().unwrap()).unwrap();
        assert_eq!(status.code(), tonic::Code::DeadlineExceeded);
        assert_eq!(status.message(), reasons::DEADLINE_EXCEEDED.en);
    }

    #[tokio::test]
    async fn a_body_that_always_has_data_ends_at_its_deadline() {
        let frames = futures_util::stream::repeat_with(|| Ok::<_, axum::Error>("x"));
        let mut body = limit(Body::from_stream(frames), Protocol::Http, soon(), Body::new);
        while let Some(Ok(_frame)) = body.frame().await {}
        assert!(body.frame().await.is_none());
    }

    #[tokio::test]
    async fn an_http_response_is_aborted_at_its_deadline() {
        assert!(
            limit(endless(), Protocol::Http, soon(), Body::new)
                .collect()
                .await
                .is_err()
        );
    }
}
