//! [`ObservedBody`]: reports the outcome of a gRPC call whose status is not in the head of the
//! response.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tonic::{Status, body::Body};

use super::{Outcome, attempt::Attempt};

/// The body of a gRPC response. Its first frame determines the outcome: a message shows that the
/// method works, and trailers contain the status. So the outcome of a stream is known when it
/// begins.
pub(super) struct ObservedBody {
    body: Body,
    /// `None` after the first frame.
    attempt: Option<Attempt>,
}

impl ObservedBody {
    pub(super) fn new(body: Body, attempt: Attempt) -> Self {
        Self {
            body,
            attempt: Some(attempt),
        }
    }
}

impl http_body::Body for ObservedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(attempt) = self.attempt.take() {
            attempt.end(match &frame {
                Some(Ok(frame)) => frame
                    .trailers_ref()
                    .map_or(Outcome::Success, Outcome::of_trailers),
                Some(Err(status)) => Outcome::of_code(status.code()),
                None => Outcome::Failure,
            });
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
