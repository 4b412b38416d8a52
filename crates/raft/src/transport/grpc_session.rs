//! Calls and streams over gRPC, for a member that has no [links](super::link).

use std::sync::Arc;

use bytes::Bytes;
use catena_api::peer::{Frame, peer_client::PeerClient};
use catena_runtime::{Duplex, NetError, STREAM_FRAMES_MAX};
use futures_util::{Stream, StreamExt};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Request, Streaming,
    metadata::{Ascii, MetadataValue},
    transport::Channel,
};

use super::{FRAME_BYTES_MAX, METHOD_KEY, SESSION_KEY, status::from_status};
use crate::Observer;

/// The connection on which the handshake was made, and its session.
pub(super) struct GrpcSession {
    client: PeerClient<Channel>,
    session: MetadataValue<Ascii>,
    to: u64,
    observer: Arc<dyn Observer>,
}

impl GrpcSession {
    pub(super) fn new(
        channel: Channel,
        session: &str,
        to: u64,
        observer: Arc<dyn Observer>,
    ) -> Result<Self, NetError> {
        let session = MetadataValue::try_from(session)
            .map_err(|_| NetError::Refused("peer returned an invalid session id".to_owned()))?;
        let client = PeerClient::new(channel)
            .max_decoding_message_size(FRAME_BYTES_MAX)
            .max_encoding_message_size(FRAME_BYTES_MAX);
        Ok(Self {
            client,
            session,
            to,
            observer,
        })
    }

    pub(super) async fn call(&self, method: u32, body: Bytes) -> Result<Bytes, NetError> {
        let request = self.request(Frame { method, body });
        let answer = self.client.clone().call(request).await;
        Ok(answer
            .map_err(|status| from_status(&status))?
            .into_inner()
            .body)
    }

    pub(super) async fn stream(&self, method: u32) -> Result<Duplex, NetError> {
        let (tx, frames) = mpsc::channel::<Bytes>(STREAM_FRAMES_MAX);
        let mut request = self.request(self.outgoing(frames));
        request.metadata_mut().insert(METHOD_KEY, method.into());

        let answers = self.client.clone().stream(request).await;
        let answers = answers.map_err(|status| from_status(&status))?.into_inner();
        let (to_user, rx) = mpsc::channel(STREAM_FRAMES_MAX);
        // Ends when either side drops the stream.
        tokio::spawn(forward(answers, to_user, self.to, self.observer.clone()));
        Ok(Duplex { tx, rx })
    }

    fn outgoing(&self, bodies: mpsc::Receiver<Bytes>) -> impl Stream<Item = Frame> + Send + use<> {
        let to = self.to;
        let observer = self.observer.clone();
        ReceiverStream::new(bodies).map(move |body| {
            observer.peer_sent(to, body.len());
            Frame { method: 0, body }
        })
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request
            .metadata_mut()
            .insert(SESSION_KEY, self.session.clone());
        request
    }
}

/// Passes the frames that the member `from` sends on a stream to the user of that stream. An error is the
/// last item.
pub(super) async fn forward(
    mut frames: Streaming<Frame>,
    to_user: mpsc::Sender<Result<Bytes, NetError>>,
    from: u64,
    observer: Arc<dyn Observer>,
) {
    while let Some(frame) = frames.next().await {
        let body = frame.map(|frame| frame.body);
        let body = body.map_err(|status| from_status(&status));
        let is_last = body.is_err();
        if let Ok(body) = &body {
            observer.peer_received(from, body.len());
        }
        if to_user.send(body).await.is_err() || is_last {
            return;
        }
    }
}
