//! The service in `shop.proto`. The name of the customer selects what it does.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use axum::{Router, body::Body, routing::post};
use bytes::Bytes;
use catena_middleware::{Error, Outbound, Transport};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use prost_reflect::DynamicMessage;
use tonic::{Request, Response, Status, Streaming, server::Grpc, service::Routes};
use tonic_reflection::server::Builder;
use tower::{service_fn, util::MapRequestLayer};

use super::{codec::EncodedCodec, descriptors};

/// The versions of the reflection service that the server has.
#[derive(Clone, Copy)]
pub(super) enum Reflection {
    V1,
    V1Alpha,
    None,
}

/// A transport to a new server, and the number of calls to it.
pub(super) fn start(reflection: Reflection) -> (Transport, Arc<AtomicUsize>) {
    let builder = Builder::configure().register_encoded_file_descriptor_set(&descriptors::FILES);
    let routes = match reflection {
        Reflection::V1 => Routes::new(builder.build_v1().unwrap()),
        Reflection::V1Alpha => Routes::new(builder.build_v1alpha().unwrap()),
        Reflection::None => Routes::default(),
    };

    let calls = Arc::new(AtomicUsize::new(0));
    let counted = calls.clone();
    let router: Router = routes
        .into_axum_router()
        .route("/shop.Orders/{method}", post(orders))
        .layer(MapRequestLayer::new(move |request: http::Request<Body>| {
            counted.fetch_add(1, Relaxed);
            request
        }));
    (Outbound::without_limit().transport(router), calls)
}

async fn orders(request: http::Request<Body>) -> http::Response<tonic::body::Body> {
    let path = request.uri().path().to_owned();
    let mut server = Grpc::new(EncodedCodec);
    match path.as_str() {
        "/shop.Orders/Echo" => server.unary(service_fn(echo), request).await,
        "/shop.Orders/Invoice" => server.unary(service_fn(invoice), request).await,
        "/shop.Orders/Export" => server.server_streaming(service_fn(export), request).await,
        "/shop.Orders/Watch" => server.server_streaming(service_fn(watch), request).await,
        _ => server.streaming(service_fn(talk), request).await,
    }
}

async fn echo(request: Request<Bytes>) -> Result<Response<Bytes>, Status> {
    let has_key = request.metadata().contains_key("idempotency-key");
    let order = request.into_inner();
    match customer(&order).as_str() {
        "nobody" => Err(Error::new(404, "ORDER_NOT_FOUND", "no such order").into()),
        "careful" if !has_key => Err(Status::invalid_argument("no idempotency key")),
        // The gateway accepts 4 MiB.
        "everybody" => Ok(Response::new(vec![0_u8; 5 << 20].into())),
        _ => Ok(Response::new(order)),
    }
}

/// Returns a `google.api.HttpBody` with the media type `text/csv`.
async fn invoice(_order: Request<Bytes>) -> Result<Response<Bytes>, Status> {
    let body = b"\x0a\x08text/csv\x12\x04id\n7";
    Ok(Response::new(Bytes::from_static(body)))
}

type Orders = BoxStream<'static, Result<Bytes, Status>>;

/// Returns a part of a file, and then fails.
async fn export(order: Request<Bytes>) -> Result<Response<Orders>, Status> {
    let parts = [
        Ok(invoice(order).await?.into_inner()),
        Err(Status::data_loss("the disk has failed")),
    ];
    // tonic would drop a message that is ready together with the error.
    let parts = stream::iter(parts).then(|part| async {
        tokio::task::yield_now().await;
        part
    });
    Ok(Response::new(parts.boxed()))
}

async fn watch(request: Request<Bytes>) -> Result<Response<Orders>, Status> {
    let order = request.into_inner();
    Ok(Response::new(match customer(&order).as_str() {
        "nobody" => return Err(Status::not_found("no such order")),
        "everybody" => stream::iter([Ok(vec![0_u8; 5 << 20].into())]).boxed(),
        "silent" => stream::pending().boxed(),
        "broken" => stream::iter([Ok(order), Err(Status::unavailable("stopping"))]).boxed(),
        _ => stream::iter([Ok(order.clone()), Ok(order)]).boxed(),
    }))
}

async fn talk(request: Request<Streaming<Bytes>>) -> Result<Response<Streaming<Bytes>>, Status> {
    Ok(Response::new(request.into_inner()))
}

fn customer(order: &Bytes) -> String {
    let descriptor = descriptors::pool().get_message_by_name("shop.Order");
    let order = DynamicMessage::decode(descriptor.unwrap(), order.clone()).unwrap();
    let name = order.get_field_by_name("customer_name").unwrap();
    name.as_str().unwrap().to_owned()
}
