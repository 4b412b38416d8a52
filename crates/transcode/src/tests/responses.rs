//! Responses that a correct service does not send, or sends rarely.

use std::{convert::Infallible, future::ready, sync::Arc};

use bytes::Bytes;
use catena_middleware::{Error, Outbound, Transport, error::Result, reasons};
use futures_util::stream;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Uri};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use prost_reflect::prost_types::Any;
use tonic::body::Body;
use tower::service_fn;

use super::descriptors;
use crate::{
    binding::Binding, client::Call, response::ResponseFormat, schema::any_types::AnyTypes,
};

type Trailers = &'static [(&'static str, &'static str)];

const OK: Trailers = &[("grpc-status", "0")];

/// A service that sends each byte in a frame of its own, and then the trailers.
fn service(bytes: &'static [u8], trailers: Trailers) -> Transport {
    Outbound::without_limit().transport(service_fn(move |_request: Request<Body>| {
        let data = bytes
            .chunks(1)
            .map(|byte| Frame::data(Bytes::from_static(byte)));
        let trailers = trailers.iter().map(|(name, value)| {
            (
                HeaderName::from_static(name),
                HeaderValue::from_static(value),
            )
        });

        let trailers = Some(trailers.collect::<HeaderMap>()).filter(|all| !all.is_empty());
        let frames: Vec<_> = data
            .chain(trailers.map(Frame::trailers))
            .map(Ok::<_, Infallible>)
            .collect();
        ready(Ok::<_, Infallible>(Response::new(StreamBody::new(
            stream::iter(frames),
        ))))
    }))
}

async fn call(bytes: &'static [u8], trailers: Trailers) -> Result<Bytes> {
    let path = Uri::from_static("/shop.Orders/Echo");
    let mut call = Call::unary(
        &service(bytes, trailers),
        &path,
        HeaderMap::new(),
        &[],
        None,
    );
    call.only_message().await.map_err(Error::from)
}

#[tokio::test]
async fn message_can_arrive_in_parts() {
    assert_eq!(call(b"\0\0\0\0\x02hi", OK).await.unwrap(), "hi");
}

#[tokio::test]
async fn malformed_responses_are_errors_of_the_service() {
    for (bytes, trailers) in [
        (&b""[..], OK),
        (b"\0\0\0\0\x02h", OK),
        (b"\0\0\0\0\0\0\0\0\0\0", OK),
        (b"\x01\0\0\0\0", OK),
        (b"<html>", OK),
        (b"\0\0\0\0\0", &[]),
        (b"\0\0\0\0\0", &[("x-other", "0")]),
    ] {
        let error = call(bytes, trailers).await.unwrap_err();
        assert!(
            error.is(&reasons::BAD_UPSTREAM_RESPONSE),
            "{bytes:?}: {error:?}"
        );
    }
}

#[tokio::test]
async fn error_with_malformed_details_keeps_its_code() {
    let trailers = &[("grpc-status", "5"), ("grpc-status-details-bin", "?")];
    assert_eq!(call(b"", trailers).await.unwrap_err().code(), 404);
}

#[tokio::test]
async fn any_that_cannot_be_converted_is_an_error_of_the_service() {
    let pack = |name: &str, value| {
        Any {
            type_url: format!("type.googleapis.com/{name}"),
            value,
        }
        .encode_to_vec()
    };
    let nested = (0..1000).fold(Vec::new(), |inner, _| pack("google.protobuf.Any", inner));

    let pool = descriptors::pool();
    let orders = pool.get_service_by_name("shop.Orders").unwrap();
    let method = orders
        .methods()
        .find(|method| method.name() == "Attachment")
        .unwrap();
    let binding = Arc::new(Binding::new(method, None, Arc::new(AnyTypes::new(pool))).unwrap());

    let without_reflection = Arc::new(service(b"", &[("grpc-status", "12")]));
    let format = ResponseFormat::new(
        binding,
        without_reflection,
        &http::Request::new(()).into_parts().0,
    );
    for (message, cause) in [
        (nested, "nested"),
        (pack("shop.Unknown", Vec::new()), "shop.Unknown"),
    ] {
        let error = format.json(message.into()).await.unwrap_err();
        assert!(error.is(&reasons::BAD_UPSTREAM_RESPONSE));
        assert!(error.causes().unwrap().contains(cause), "{error:?}");
    }
}
