//! Decodes request messages for the services that do not use tonic.
//!
//! tonic creates a boxed stream with a buffer of 8 KiB for each request, and copies the message
//! into it. Here a message that arrives in one frame is decoded in place. Error texts are tonic's,
//! so that all services return the same ones.

use std::{
    marker::PhantomData,
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures_util::Stream;
use http_body_util::BodyExt;
use hyper::body::Body;
use prost::Message;
use tonic::Status;

use super::{interceptor::MeteredRequest, length_prefix};

/// Reads the message of a unary request, and the rest of the stream. Further messages are ignored.
pub(crate) async fn read_message<M: Message + Default>(
    body: impl Body<Data = Bytes, Error = Status> + Unpin,
) -> Result<M, Status> {
    read_checked_message(body, |_| Ok(())).await
}

/// Like [`read_message`], but `check` can refuse the message before it is decoded.
pub(crate) async fn read_checked_message<M: Message + Default>(
    mut body: impl Body<Data = Bytes, Error = Status> + Unpin,
    check: impl FnOnce(&[u8]) -> Result<(), Status>,
) -> Result<M, Status> {
    let (mut buffer, mut first) = (MessageBuffer::default(), None);
    while !body.is_end_stream()
        && let Some(frame) = body.frame().await
    {
        if let (None, Ok(data)) = (&first, frame?.into_data()) {
            buffer.push(data);
            first = buffer.next();
        }
    }
    match first {
        Some(message) => {
            check(&message[length_prefix::PREFIX_LEN..])?;
            decode(message)
        }
        None if buffer.is_empty() => Err(Status::internal("Missing request message.")),
        None => Err(unexpected_eof()),
    }
}

/// The messages of a streaming request.
pub(crate) struct MessageStream<M> {
    body: MeteredRequest,
    buffer: MessageBuffer,
    _message: PhantomData<fn() -> M>,
}

impl<M> MessageStream<M> {
    pub(crate) fn new(body: MeteredRequest) -> Self {
        Self {
            body,
            buffer: MessageBuffer::default(),
            _message: PhantomData,
        }
    }
}

impl<M: Message + Default> Stream for MessageStream<M> {
    type Item = Result<M, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        loop {
            if let Some(message) = this.buffer.next() {
                return Poll::Ready(Some(decode(message)));
            }

            match ready!(Pin::new(&mut this.body).poll_frame(cx)) {
                Some(frame) => {
                    if let Ok(data) = frame?.into_data() {
                        this.buffer.push(data);
                    }
                }
                None if this.buffer.is_empty() => return Poll::Ready(None),
                None => {
                    this.buffer = MessageBuffer::default();
                    return Poll::Ready(Some(Err(unexpected_eof())));
                }
            }
        }
    }
}

/// Received bytes that have not been returned as messages.
#[derive(Default)]
pub(super) struct MessageBuffer {
    /// The start of a message that arrives in several frames.
    partial: BytesMut,
    /// The latest frame, which follows `partial`.
    data: Bytes,
}

impl MessageBuffer {
    /// Adds a frame. The previous one must have been consumed.
    pub(super) fn push(&mut self, data: Bytes) {
        debug_assert!(
            self.data.is_empty(),
            "the previous frame has not been consumed"
        );
        self.data = data;
    }

    /// Whether the latest frame has been consumed.
    pub(super) fn needs_frame(&self) -> bool {
        self.data.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.partial.is_empty() && self.data.is_empty()
    }

    /// The next message with its prefix, if it is complete.
    pub(super) fn next(&mut self) -> Option<Bytes> {
        if self.partial.is_empty() && missing_bytes(&self.data) == 0 {
            return Some(self.data.split_to(message_len(&self.data)));
        }
        while !self.data.is_empty() {
            let missing = missing_bytes(&self.partial);
            self.partial.reserve(missing);
            let piece = self.data.split_to(missing.min(self.data.len()));
            self.partial.put_slice(&piece);
            // If the prefix is complete now, the length of the payload is known.
            if missing_bytes(&self.partial) == 0 {
                return Some(mem::take(&mut self.partial).freeze());
            }
        }
        None
    }
}

/// Length of the message that starts here, with its prefix. As long as the prefix is incomplete,
/// only the length of the prefix.
fn message_len(partial: &[u8]) -> usize {
    match partial {
        [_, a, b, c, d, ..] => {
            length_prefix::PREFIX_LEN + u32::from_be_bytes([*a, *b, *c, *d]) as usize
        }
        _ => length_prefix::PREFIX_LEN,
    }
}

/// Number of bytes missing to complete the message, or at least its prefix.
fn missing_bytes(partial: &[u8]) -> usize {
    message_len(partial).saturating_sub(partial.len())
}

fn unexpected_eof() -> Status {
    Status::internal("Unexpected EOF decoding stream.")
}

/// Decodes a message with its prefix.
fn decode<M: Message + Default>(mut message: Bytes) -> Result<M, Status> {
    let flag = message.first().copied().unwrap_or_default();
    message.advance(length_prefix::PREFIX_LEN);
    match flag {
        0 => M::decode(message).map_err(|error| Status::internal(error.to_string())),
        1 => Err(Status::internal(
            "protocol error: received message with compressed-flag but no grpc-encoding was specified",
        )),
        flag => Err(Status::internal(format!(
            "protocol error: received message with invalid compression flag: {flag} (valid flags are 0 and 1), while sending request"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use catena_api::etcd::etcdserverpb as pb;
    use futures_util::stream;
    use http_body_util::StreamBody;
    use hyper::body::Frame;
    use tonic::Code;

    use super::*;

    fn put(bytes: usize) -> pb::PutRequest {
        pb::PutRequest {
            key: "key".into(),
            value: vec![b'v'; bytes].into(),
            ..Default::default()
        }
    }

    fn framed(bytes: usize) -> Vec<u8> {
        let message = put(bytes).encode_to_vec();
        [&length_prefix::prefix(message.len()).unwrap()[..], &message].concat()
    }

    /// Splits `stream` into pieces of `step` bytes. Returns the messages, and whether bytes are
    /// left.
    fn received(stream: &[u8], step: usize) -> (Vec<Bytes>, bool) {
        let (mut buffer, mut messages) = (MessageBuffer::default(), Vec::new());
        for piece in stream.chunks(step) {
            buffer.push(Bytes::copy_from_slice(piece));
            messages.extend(std::iter::from_fn(|| buffer.next()));
        }
        (messages, !buffer.is_empty())
    }

    #[test]
    fn messages_are_decoded_however_the_bytes_are_split() {
        let sizes = [300, 0, 7, 300];
        let stream = sizes.map(framed).concat();
        for step in 1..=stream.len() {
            let (messages, is_cut) = received(&stream, step);
            let puts = messages.into_iter().map(|put| decode(put).unwrap());
            assert_eq!(puts.collect::<Vec<pb::PutRequest>>(), sizes.map(put));
            assert!(!is_cut);
        }
        let (messages, is_cut) = received(&stream[..stream.len() - 1], 20);
        assert_eq!((messages.len(), is_cut), (3, true));
    }

    /// Reads a unary request whose body arrives in pieces of `step` bytes.
    async fn read_unary(body: &[u8], step: usize) -> Result<pb::PutRequest, Status> {
        let pieces = body.chunks(step).map(Bytes::copy_from_slice);
        let frames = pieces.map(|piece| Ok(Frame::data(piece)));
        read_message(StreamBody::new(stream::iter(frames.collect::<Vec<_>>()))).await
    }

    #[tokio::test]
    async fn only_the_first_message_of_a_unary_request_is_read() {
        let body = framed(300);
        let twice = [&body[..], &body].concat();
        for step in 1..=twice.len() {
            assert_eq!(
                read_unary(&body, step).await.unwrap(),
                put(300),
                "pieces of {step} bytes"
            );
            assert_eq!(read_unary(&twice, step).await.unwrap(), put(300), "twice");
        }
    }

    #[tokio::test]
    async fn request_without_a_complete_message_is_rejected() {
        let body = framed(300);
        let mut claims_more = body.clone();
        claims_more[1] = 1;
        let unexpected_eof = "Unexpected EOF decoding stream.";
        for (body, text) in [
            (&[][..], "Missing request message."),
            (&body[..3], unexpected_eof),
            (&body[..20], unexpected_eof),
            (&claims_more, unexpected_eof),
        ] {
            let status = read_unary(body, 4).await.unwrap_err();
            assert_eq!((status.code(), status.message()), (Code::Internal, text));
        }
    }

    #[test]
    fn message_in_one_frame_is_not_copied() {
        let frame = Bytes::from([framed(300), framed(300)].concat());
        let mut buffer = MessageBuffer::default();
        buffer.push(frame.clone());
        for _ in 0..2 {
            let put: pb::PutRequest = decode(buffer.next().unwrap()).unwrap();
            assert!(frame.as_ptr_range().contains(&put.value.as_ptr()));
        }
    }

    #[test]
    fn invalid_messages_are_rejected() {
        let message = framed(300);
        let with_flag = |flag| [&[flag][..], &message[1..]].concat();
        let messages = [
            (with_flag(1), "compressed-flag"),
            (with_flag(9), "invalid compression flag: 9"),
            (
                vec![0, 0, 0, 0, 2, 0xff, 0xff],
                "failed to decode Protobuf message",
            ),
        ];

        for (message, text) in messages {
            let status = decode::<pb::PutRequest>(message.into()).unwrap_err();
            assert_eq!(status.code(), Code::Internal);
            assert!(status.message().contains(text), "{status}");
        }
    }
}
