//! Ends event streams, gRPC streams, WebSockets and downloads from other services when the token of
//! their request is revoked.
//!
//! | response | how it ends |
//! |---|---|
//! | gRPC stream | with the status `UNAUTHENTICATED` |
//! | other streams, such as server-sent events | the connection or the HTTP/2 stream is closed |
//! | WebSocket | the connection is closed |
//!
//! When a token only expires, its responses continue, because browsers cannot renew the token of an
//! event stream.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::body::Body;
use bytes::Bytes;
use catena_middleware::{
    Error, RequestContext, observe::StreamedBody, protocol::Protocol, serve::CloseSignal,
};
use futures_util::{future::BoxFuture, stream};
use http::{Response, StatusCode};
use http_body::{Body as _, Frame, SizeHint};
use tokio::time::sleep;

use super::{RevocableToken, RevokedIds};
use crate::TOKEN_INVALID;

/// How long the error of a failed body is delayed, because a revocation can be the cause. A service
/// behind this process can learn of a revocation before this process, and abort its response.
/// Without this delay, that would be logged as a failure of the service.
const REVOCATION_DELAY: Duration = Duration::from_millis(500);

/// Ends a response when `token` is revoked. A response of known length is not changed, unless it
/// is a [`StreamedBody`].
pub(crate) fn end_when_revoked(
    mut response: Response<Body>,
    token: &Arc<RevocableToken>,
    revoked: &Arc<RevokedIds>,
) -> Response<Body> {
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let condition = wait_until_revoked(revoked.clone(), token.clone());
        response
            .extensions_mut()
            .insert(CloseSignal::new(condition));
        return response;
    }

    let is_streamed = response.extensions().get::<StreamedBody>().is_some();
    if !is_streamed && response.body().size_hint().exact().is_some() {
        return response;
    }

    response.map(|body| {
        Body::new(RevocableBody {
            body,
            context: RequestContext::current(),
            token: token.clone(),
            revoked: revoked.clone(),
            revocation: None,
            failed: false,
            ended: false,
        })
    })
}

/// Waits for a revocation. Owns its arguments, so that the future can be stored.
async fn wait_until_revoked(revoked: Arc<RevokedIds>, token: Arc<RevocableToken>) {
    revoked.wait_until_revoked(&token).await;
}

/// A body that ends with an error when the token of the request is revoked.
struct RevocableBody {
    body: Body,
    /// The context of the request, which is no longer the current one while the body is sent.
    context: Option<Arc<RequestContext>>,
    token: Arc<RevocableToken>,
    revoked: Arc<RevokedIds>,
    /// Completes when the token is revoked. `None` until the body has to wait for data, which most
    /// gRPC responses with a single message never do.
    revocation: Option<BoxFuture<'static, ()>>,
    /// Whether the original body has failed.
    failed: bool,
    ended: bool,
}

impl RevocableBody {
    /// Waits until the token is revoked.
    fn poll_revocation(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let revocation = self.revocation.get_or_insert_with(|| {
            Box::pin(wait_until_revoked(self.revoked.clone(), self.token.clone()))
        });
        revocation.as_mut().poll(cx)
    }

    /// Ends the body after a revocation. Returns its last frame.
    fn end(&mut self) -> Result<Frame<Bytes>, axum::Error> {
        self.ended = true;
        self.body = Body::empty();
        let error = Error::of(&TOKEN_INVALID).with_source("the token was revoked");
        let Some(context) = &self.context else {
            return Protocol::Http.error_frame(error);
        };
        let error = error.with_message(TOKEN_INVALID.message(context.language()));
        // For the log line of the request.
        context.set_error(&error);
        context.protocol().error_frame(error)
    }
}

/// A body that fails with this error after [`REVOCATION_DELAY`].
fn fail_later(error: axum::Error) -> Body {
    Body::from_stream(stream::once(async {
        sleep(REVOCATION_DELAY).await;
        Err::<Bytes, _>(error)
    }))
}

impl http_body::Body for RevocableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.ended {
            return Poll::Ready(None);
        }

        // `poll_revocation` alone would not end a body that always has data ready.
        if !self.revoked.contains(&self.token) {
            match Pin::new(&mut self.body).poll_frame(cx) {
                Poll::Ready(Some(Err(error))) if !self.failed => {
                    self.failed = true;
                    self.body = fail_later(error);
                    return self.poll_frame(cx);
                }
                frame @ Poll::Ready(_) => return frame,
                Poll::Pending => ready!(self.poll_revocation(cx)),
            }
        }
        Poll::Ready(Some(self.end()))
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
    use http::Request;
    use http_body_util::{BodyExt, StreamBody};
    use tokio::time::timeout;
    use tonic::{Code, Status};

    use super::*;
    use crate::revocation::Revocation;
    use crate::revocation::RevocationId;

    const STEP_TIMEOUT: Duration = Duration::from_secs(60);

    fn id() -> RevocationId {
        RevocationId::new("sid", "shop", "1")
    }

    fn token() -> Arc<RevocableToken> {
        Arc::new(RevocableToken::new(None, Some(id()), None))
    }

    /// A response that never ends, to a request with this content type.
    async fn endless(kind: &str, revoked: &Arc<RevokedIds>) -> (Body, Arc<RequestContext>) {
        let request = Request::builder()
            .header("content-type", kind)
            .header("accept-language", "en");
        let context = RequestContext::new(&request.body(()).unwrap());
        let frames = stream::pending::<Result<Frame<Bytes>, axum::Error>>();
        let response = Response::new(Body::new(StreamBody::new(frames)));
        let response = async { end_when_revoked(response, &token(), revoked) };
        let response = context.clone().scope(response).await;
        (response.into_body(), context)
    }

    /// Revokes the token while a body waits for data. Returns the last frame of the body.
    async fn last_frame(mut body: Body, revoked: &RevokedIds) -> Result<Frame<Bytes>, axum::Error> {
        let revoke = async {
            tokio::task::yield_now().await;
            revoked.insert(id(), Revocation::parse(b""));
        };
        let frame = timeout(STEP_TIMEOUT, body.frame());
        let (frame, ()) = tokio::join!(frame, revoke);
        assert!(body.frame().await.is_none());
        frame.expect("the stream is still open").unwrap()
    }

    #[tokio::test]
    async fn a_grpc_stream_ends_with_the_error_for_an_invalid_token() {
        let revoked = Arc::default();
        let (body, context) = endless("application/grpc", &revoked).await;
        let frame = last_frame(body, &revoked).await.unwrap();
        let status = Status::from_header_map(frame.trailers_ref().unwrap()).unwrap();
        assert_eq!(status.code(), Code::Unauthenticated);
        assert_eq!(status.message(), TOKEN_INVALID.en);
        assert_eq!(context.error().unwrap().reason, "TOKEN_INVALID");
    }

    #[tokio::test]
    async fn an_event_stream_is_aborted() {
        let revoked = Arc::default();
        let (body, _context) = endless("", &revoked).await;
        let error = last_frame(body, &revoked).await.unwrap_err();
        assert!(error.to_string().contains("TOKEN_INVALID"), "{error}");
    }

    #[tokio::test]
    async fn a_body_that_always_has_data_ends() {
        let revoked = Arc::<RevokedIds>::default();
        let frames = stream::repeat_with(|| Ok::<_, axum::Error>("x"));
        let response = Response::new(Body::from_stream(frames));
        let mut body = end_when_revoked(response, &token(), &revoked).into_body();
        assert!(body.frame().await.unwrap().is_ok());
        revoked.insert(id(), Revocation::parse(b""));
        assert!(body.frame().await.unwrap().is_err());
    }

    #[tokio::test]
    async fn a_response_of_known_length_ends_only_if_it_is_streamed() {
        for is_streamed in [false, true] {
            let revoked = Arc::<RevokedIds>::default();
            let mut response = Response::new(Body::from("x"));
            if is_streamed {
                response.extensions_mut().insert(StreamedBody);
            }
            let mut body = end_when_revoked(response, &token(), &revoked).into_body();
            assert_eq!(body.size_hint().exact(), Some(1));
            revoked.insert(id(), Revocation::parse(b""));
            assert_eq!(body.frame().await.unwrap().is_err(), is_streamed);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_revocation_can_arrive_after_a_service_has_aborted_its_response() {
        for (is_revoked, expected) in [(true, "TOKEN_INVALID"), (false, "connection lost")] {
            let revoked = Arc::<RevokedIds>::default();
            let lost = axum::Error::new(std::io::Error::other("connection lost"));
            let frames = stream::iter([Err::<Bytes, _>(lost)]);
            let response = Response::new(Body::from_stream(frames));
            let mut body = end_when_revoked(response, &token(), &revoked).into_body();

            let revoke = async {
                sleep(REVOCATION_DELAY / 2).await;
                if is_revoked {
                    revoked.insert(id(), Revocation::parse(b""));
                }
            };
            let (frame, ()) = tokio::join!(body.frame(), revoke);
            let error = frame.unwrap().unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
