//! Streams that carry one call after another. A gRPC call of its own costs headers, trailers and two tasks.
//!
//! A stream has at most one unanswered call, and is dropped if that call fails or is cancelled. So an
//! answer never reaches a later call, which linearizable reads depend on.

use bytes::Bytes;
use catena_api::peer::{Frame, peer_client::PeerClient};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Request, Streaming,
    metadata::{Ascii, MetadataValue},
    transport::Channel,
};

use super::{METHOD_KEY, SESSION_KEY};
use crate::wire::method;

/// Heartbeats and reads each use one stream at a time.
const IDLE_MAX: usize = 4;

/// The streams of one session.
#[derive(Default)]
pub(super) struct ReusedStreams {
    idle: Mutex<Vec<(mpsc::Sender<Frame>, Streaming<Frame>)>>,
}

impl ReusedStreams {
    /// Returns `None` if the caller must make a gRPC call instead, which also reports the cause of a failure.
    /// The peer may then get the request twice, so other methods than the three below are not sent.
    pub(super) async fn call(
        &self,
        client: &PeerClient<Channel>,
        session: &MetadataValue<Ascii>,
        frame: Frame,
    ) -> Option<Bytes> {
        let may_repeat = matches!(
            frame.method,
            method::HEARTBEAT | method::READ_INDEX | method::GET_VOTE
        );
        if !may_repeat {
            return None;
        }

        let idle = self.idle.lock().pop();
        let (requests, mut answers) = match idle {
            Some((requests, answers)) => {
                requests.try_send(frame).ok()?;
                (requests, answers)
            }
            None => {
                let (requests, frames) = mpsc::channel(1);
                requests.try_send(frame).ok()?;
                let mut request = Request::new(ReceiverStream::new(frames));
                request.metadata_mut().insert(SESSION_KEY, session.clone());
                request
                    .metadata_mut()
                    .insert(METHOD_KEY, method::CALLS.into());
                (
                    requests,
                    client.clone().stream(request).await.ok()?.into_inner(),
                )
            }
        };

        let answer = answers.message().await.ok()??;

        let mut idle = self.idle.lock();
        if idle.len() < IDLE_MAX {
            idle.push((requests, answers));
        }
        Some(answer.body)
    }
}
