//! REST calls of gRPC services that the gateway knows only by reflection, and finds in the
//! registry.

use axum::{
    Router,
    body::Body,
    http::Request as HttpRequest,
    routing::{MethodRouter, any},
};
use catena_api::example::{
    Message,
    chat_service_server::{ChatService, ChatServiceServer},
    user_service_server::UserServiceServer,
};
use catena_app::{App, Service};
use catena_gateway::transcode::{GrpcMethod, Transcoder};
use framework::wait_until;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tonic::{Request, Response, Status, Streaming};

use crate::fixture::{
    Gate, Options, STEP_TIMEOUT, TestGateway,
    fake_users::Users,
    http_client::{Client, VERSIONS, Version},
};

/// Returns each message to its sender.
struct Echo;

#[tonic::async_trait]
impl ChatService for Echo {
    type BidirectionalChatStream = Streaming<Message>;

    async fn bidirectional_chat(
        &self,
        request: Request<Streaming<Message>>,
    ) -> Result<Response<Streaming<Message>>, Status> {
        Ok(Response::new(request.into_inner()))
    }
}

/// Starts a service, and a gateway with routes to it.
async fn start() -> TestGateway {
    let options = Options {
        routes: Some(shop_routes),
        ..Options::default()
    };
    let gateway = TestGateway::start_with(options).await;

    let shop = Service::new("shop")
        .grpc(UserServiceServer::new(Users))
        .grpc(ChatServiceServer::new(Echo))
        .listen("127.0.0.1:0", "--listen")
        .descriptors(catena_api::SERVICES)
        .without_time_limit("/example.ChatService/");
    gateway.app.start(shop).await.unwrap();
    wait_until("the service is registered", STEP_TIMEOUT, async || {
        gateway.app.health().is_ready().then_some(())
    })
    .await
    .unwrap();
    gateway
}

fn shop_routes(app: &App, _gate: &Gate) -> Router {
    let transcoder = Transcoder::new(app);
    Router::new()
        .route(
            "/shop/user",
            route(&transcoder, "example.UserService/GetUser"),
        )
        .route(
            "/shop/health",
            route(&transcoder, "grpc.health.v1.Health/Watch"),
        )
        .route(
            "/shop/chat",
            route(&transcoder, "example.ChatService/BidirectionalChat"),
        )
}

/// Sends a `GET` request, and returns the connection.
async fn open(gateway: &TestGateway, path: &str, headers: &str) -> TcpStream {
    let mut stream = TcpStream::connect(gateway.address()).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream
}

fn route(transcoder: &Transcoder, method: &str) -> MethodRouter {
    let transcoder = transcoder.clone();
    let target = GrpcMethod {
        service: "shop".to_owned(),
        method: method.to_owned(),
    };
    any(async move |request: HttpRequest<Body>| transcoder.call(&target, &[], request).await)
}

/// Reads until a text has arrived.
async fn read_until(stream: &mut TcpStream, text: &str) {
    let mut received = Vec::new();
    let read = async {
        while !String::from_utf8_lossy(&received).contains(text) {
            let length = stream.read_buf(&mut received).await.unwrap();
            assert_ne!(length, 0, "the connection was closed before {text:?}");
        }
    };
    timeout(STEP_TIMEOUT, read).await.unwrap();
}

async fn read_to_end(stream: &mut TcpStream) -> Vec<u8> {
    let mut received = Vec::new();
    let read = stream.read_to_end(&mut received);
    timeout(STEP_TIMEOUT, read).await.unwrap().unwrap();
    received
}

/// A text message of a WebSocket client. The mask is zero, so the text is sent as it is.
fn text_frame(text: &str) -> Vec<u8> {
    let length = u8::try_from(text.len()).unwrap();
    assert!(length < 126);
    [&[0x81, 0x80 | length, 0, 0, 0, 0], text.as_bytes()].concat()
}

#[tokio::test]
async fn method_of_a_registered_service_is_called() {
    let gateway = start().await;
    for version in VERSIONS {
        let mut client = Client::connect(version, gateway.address()).await;
        let found = client.call("GET", "/shop/user?userId=7", None).await;
        let data = json!({"name": "Alice", "age": 0, "id": "0"});
        assert_eq!((found.status, &found.json()["data"]), (200, &data));
        let unknown = client.call("GET", "/shop/user?userId=8", None).await;
        assert_eq!(
            (unknown.status, unknown.reason().as_str()),
            (404, "USER_NOT_FOUND")
        );
    }
    gateway.app.shut_down().await;
}

#[tokio::test]
async fn a_get_of_a_method_without_an_annotation_is_not_retried() {
    let gateway = start().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    for status in [503, 200] {
        let response = client.call("GET", "/shop/user?userId=flaky", None).await;
        assert_eq!(response.status, status);
    }
    gateway.app.shut_down().await;
}

/// The gateway has no authentication, so only the service can check the token.
#[tokio::test]
async fn service_gets_the_authorization_of_the_client() {
    let gateway = start().await;
    let mut client = Client::connect(Version::Http1, gateway.address()).await;
    let headers = [("authorization", "Bearer x")];
    let path = "/shop/user?userId=me";
    let found = client.call_with("GET", path, &headers, "").await;
    assert_eq!(found.json()["data"]["name"], "Bearer x");
    let anonymous = client.call("GET", path, None).await;
    assert_eq!(anonymous.status, 404);
    gateway.app.shut_down().await;
}

#[tokio::test]
async fn server_stream_becomes_events_until_shutdown() {
    let gateway = start().await;
    let accept = "accept: text/event-stream";
    let mut events = open(&gateway, "/shop/health", accept).await;
    read_until(&mut events, r#""status":"SERVING""#).await;
    let health = gateway.app.health();
    health.set("stock", Err("the warehouse is closed".to_owned()));
    read_until(&mut events, r#""status":"NOT_SERVING""#).await;
    gateway.app.shut_down().await;
    read_to_end(&mut events).await;
}

#[tokio::test]
async fn websocket_becomes_a_bidirectional_stream() {
    let gateway = start().await;
    let upgrade = "connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n\
                   sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==";
    let mut socket = open(&gateway, "/shop/chat?room=hall", upgrade).await;
    read_until(&mut socket, "\r\n\r\n").await;

    for text in ["one", "two"] {
        let frame = text_frame(&format!(r#"{{"text":"{text}"}}"#));
        socket.write_all(&frame).await.unwrap();
        let expected = format!(r#""room":"hall","from":"","text":"{text}""#);
        read_until(&mut socket, &expected).await;
    }

    // An empty text ends the client's side. Then the service ends the stream too.
    socket.write_all(&text_frame("")).await.unwrap();

    let rest = read_to_end(&mut socket).await;
    let close_frame = [0x88, 2, 0x03, 0xe8];
    assert!(rest.ends_with(&close_frame), "{rest:?}");
    gateway.app.shut_down().await;
}
