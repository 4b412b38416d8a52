//! Response bodies.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::{StreamExt, stream::BoxStream};
use http::{HeaderMap, HeaderValue, Response, Version, header::CONTENT_TYPE};
use hyper::body::{Body, Frame, SizeHint};
use prost::Message;
use tonic::{Status, body::Body as GrpcBody, metadata::GRPC_CONTENT_TYPE};

use super::{large_response::LargeResponse, length_prefix};
use crate::v3rpc::watch::WatchBody;

/// The body of a response. Messages are encoded, with their length prefixes.
pub(crate) enum ResponseBody {
    /// The message of a unary response.
    Message(Bytes),
    /// The trailers of a unary response, with status OK.
    Trailers,
    /// Everything has been sent.
    End,
    /// A large message that is sent in chunks.
    Large(LargeResponse),
    /// The responses of a watch stream.
    Watch(Box<WatchBody>),
    /// A stream with one or more messages per item. If it does not fail, trailers with status OK
    /// follow.
    Messages(BoxStream<'static, Result<Bytes, Status>>),
    /// The body of a service that uses tonic, or of an error.
    Tonic(GrpcBody),
}

/// Creates the HTTP response of a call.
pub(crate) fn respond(body: Result<ResponseBody, Status>) -> Response<ResponseBody> {
    let body = match body {
        Ok(body) => body,
        Err(status) => return status.into_http().map(ResponseBody::Tonic),
    };
    let mut response = Response::new(body);
    *response.version_mut() = Version::HTTP_2;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

/// The trailers of a successful call.
pub(crate) fn ok_trailers() -> Frame<Bytes> {
    let ok = HeaderValue::from_static("0");
    Frame::trailers(HeaderMap::from_iter([(Status::GRPC_STATUS, ok)]))
}

/// The trailers of a failed call.
pub(crate) fn error_trailers(status: &Status) -> Result<Frame<Bytes>, Status> {
    let mut trailers = HeaderMap::new();
    status.add_header(&mut trailers)?;
    Ok(Frame::trailers(trailers))
}

/// Encodes messages with their length prefixes.
pub(crate) fn encode_messages<M: Message>(messages: &[M]) -> Result<Bytes, Status> {
    let bytes = messages
        .iter()
        .map(|message| length_prefix::PREFIX_LEN + message.encoded_len());
    let mut encoded = BytesMut::with_capacity(bytes.sum());
    for message in messages {
        encoded.put_slice(&length_prefix::prefix(message.encoded_len())?);
        message.encode_raw(&mut encoded);
    }
    Ok(encoded.freeze())
}

impl ResponseBody {
    /// A unary response.
    pub(crate) fn message(message: impl Message) -> Result<Self, Status> {
        encode_messages(&[message]).map(Self::Message)
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let (frame, next) = match &mut *self {
            Self::Large(large) => return Pin::new(large).poll_frame(cx),
            Self::Watch(watch) => return Pin::new(watch).poll_frame(cx),
            Self::Tonic(body) => return Pin::new(body).poll_frame(cx),
            Self::Messages(messages) => match std::task::ready!(messages.poll_next_unpin(cx)) {
                Some(Ok(message)) => return Poll::Ready(Some(Ok(Frame::data(message)))),
                Some(Err(status)) => (error_trailers(&status), Self::End),
                None => (Ok(ok_trailers()), Self::End),
            },
            Self::Message(message) => (Ok(Frame::data(mem::take(message))), Self::Trailers),
            Self::Trailers => (Ok(ok_trailers()), Self::End),
            Self::End => return Poll::Ready(None),
        };

        *self = next;
        Poll::Ready(Some(frame))
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Large(large) => large.is_end_stream(),
            Self::Tonic(body) => body.is_end_stream(),
            Self::Message(_) | Self::Trailers | Self::Watch(_) | Self::Messages(_) => false,
            Self::End => true,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Message(message) => SizeHint::with_exact(message.len() as u64),
            Self::Trailers | Self::End => SizeHint::with_exact(0),
            Self::Tonic(body) => body.size_hint(),
            Self::Large(_) | Self::Watch(_) | Self::Messages(_) => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use catena_api::etcd::etcdserverpb as pb;
    use futures_util::stream;
    use http_body_util::BodyExt;

    use super::*;

    fn put() -> pb::PutRequest {
        pb::PutRequest {
            key: "key".into(),
            value: vec![b'v'; 300].into(),
            ..Default::default()
        }
    }

    fn framed() -> Vec<u8> {
        let message = put().encode_to_vec();
        let length = (message.len() as u32).to_be_bytes();
        [&[0][..], &length, &message].concat()
    }

    #[tokio::test]
    async fn unary_response_is_a_message_and_a_status() {
        let collected = ResponseBody::message(put())
            .unwrap()
            .collect()
            .await
            .unwrap();
        let trailers = collected.trailers().cloned().unwrap();
        assert_eq!(trailers[Status::GRPC_STATUS], "0");
        assert!(collected.to_bytes() == framed());
    }

    #[tokio::test]
    async fn failed_stream_ends_with_its_status() {
        let messages = [
            Ok(framed().into()),
            Ok(framed().into()),
            Err(Status::cancelled("why")),
        ];
        let answer = ResponseBody::Messages(stream::iter(messages).boxed());
        let collected = answer.collect().await.unwrap();
        let trailers = collected.trailers().cloned().unwrap();
        assert_eq!(trailers[Status::GRPC_STATUS], "1");
        assert_eq!(trailers["grpc-message"], "why");
        assert!(collected.to_bytes() == [framed(), framed()].concat());
    }
}
