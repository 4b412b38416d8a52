//! The gateway over a backend that records its calls. `tests/store/conformance` compares it with etcd.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{body::Body, response::Response};
use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream};
use http::{HeaderMap, Request, request::Parts};
use http_body_util::BodyExt;
use tokio::time::{Instant, timeout};
use tonic::Status;

use crate::{
    Backend, ByteStream, Gateway, Limits, Reservation, request::MESSAGE_TIMEOUT, websocket,
};

const JSON_BYTES_MAX: usize = 1 << 20;
const MEMORY_BYTES_MAX: usize = 4 << 20;

/// A message without fields, with its length prefix.
const EMPTY_MESSAGE: Bytes = Bytes::from_static(&[0; 5]);

/// Answers each request message with `response`.
#[derive(Clone, Default)]
struct FakeBackend {
    calls: Arc<Mutex<Vec<Parts>>>,
    response: Vec<Result<Bytes, Status>>,
    /// Number of chunks that the gateway has taken from responses.
    chunks_taken: Arc<AtomicUsize>,
}

impl Backend for FakeBackend {
    fn call(
        &self,
        request: Request<ByteStream>,
    ) -> BoxFuture<'static, http::Response<tonic::body::Body>> {
        let (head, requests) = request.into_parts();
        self.calls.lock().unwrap().push(head);
        let (response, taken) = (self.response.clone(), self.chunks_taken.clone());
        let chunks = requests
            .flat_map(move |request| match request {
                Ok(_) => stream::iter(response.clone()),
                Err(status) => stream::iter(vec![Err(status)]),
            })
            .inspect(move |_| {
                taken.fetch_add(1, Relaxed);
            });
        let body = tonic::body::Body::new(Body::from_stream(chunks));
        std::future::ready(http::Response::new(body)).boxed()
    }

    fn reserve_for_request(&self) -> Reservation {
        Box::new(|bytes| match bytes {
            ..MEMORY_BYTES_MAX => Ok(()),
            _ => Err(Status::resource_exhausted("no memory")),
        })
    }

    fn reserve_for_response(&self) -> Reservation {
        self.reserve_for_request()
    }
}

/// A gateway that allows one call at a time.
fn start(response: Vec<Result<Bytes, Status>>) -> (Arc<Gateway>, FakeBackend) {
    let backend = FakeBackend {
        response,
        ..FakeBackend::default()
    };
    let limits = Limits {
        json_bytes_max: JSON_BYTES_MAX,
        calls_max: 1,
    };
    let gateway = Gateway::new(Box::new(backend.clone()), limits);
    (Arc::new(gateway), backend)
}

async fn post(gateway: &Arc<Gateway>, path: &str, body: impl Into<Body>) -> Response {
    let request = Request::post(path).body(body.into()).unwrap();
    gateway.clone().handle(request).await
}

async fn read(response: Response) -> (u16, String) {
    let status = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (status, String::from_utf8(body.into()).unwrap())
}

/// A body that does not end after `text`.
fn unfinished(text: &'static str) -> Body {
    Body::from_stream(stream::iter([Ok::<_, Status>(text)]).chain(stream::pending()))
}

#[tokio::test]
async fn services_get_the_token_and_metadata_but_nothing_of_the_connection() {
    let (gateway, backend) = start(vec![Ok(EMPTY_MESSAGE)]);
    let request = Request::post("/v3beta/kv/put")
        .header("authorization", "abc.1")
        .header("grpc-metadata-hasleader", "true")
        .header("grpc-metadata-grpc-encoding", "gzip")
        .header("grpc-metadata-", "nameless")
        .header("cookie", "token=other")
        .header("token", "other")
        .extension("a client certificate");
    let response = gateway.handle(request.body(Body::empty()).unwrap()).await;
    assert_eq!(read(response).await, (200, "{}".to_owned()));

    let call = backend.calls.lock().unwrap().remove(0);
    assert_eq!(call.uri, "/etcdserverpb.KV/Put");
    assert!(call.extensions.is_empty());
    assert_eq!(call.headers["authorization"], "abc.1");
    assert_eq!(call.headers["hasleader"], "true");
    assert_eq!(call.headers["content-type"], "application/grpc");
    assert_eq!(call.headers.len(), 3);
}

#[test]
fn browsers_give_the_token_in_a_cookie_or_as_a_subprotocol() {
    for (name, value, expected) in [
        ("cookie", "a=b; token=abc.1; c=d", Some("Bearer abc.1")),
        ("cookie", "other_token=abc.1", None),
        ("sec-websocket-protocol", "Bearer, a.1", Some("Bearer a.1")),
        ("sec-websocket-protocol", "Bearer,a.1", Some("Bearer a.1")),
        ("sec-websocket-protocol", "chat", None),
    ] {
        let mut headers = HeaderMap::new();
        headers.insert(name, value.parse().unwrap());
        let found = websocket::browser_authorization(&headers);
        assert_eq!(found.as_ref().map(|v| v.to_str().unwrap()), expected);
    }
}

#[tokio::test]
async fn rejected_token_has_a_challenge() {
    let (gateway, _) = start(vec![Err(Status::unauthenticated("invalid auth token"))]);
    let response = post(&gateway, "/v3/kv/put", "{}").await;
    assert_eq!(response.headers()["www-authenticate"], "invalid auth token");
    let body = r#"{"code":16,"message":"invalid auth token"}"#;
    assert_eq!(read(response).await, (401, body.to_owned()));
}

#[tokio::test]
async fn invalid_requests_do_not_reach_the_services() {
    let (gateway, backend) = start(Vec::new());
    let nested = r#"{"success":[{"request_txn":"#.repeat(500) + "{}" + &"}]}".repeat(500);
    let many_objects = format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(5000));
    let long = format!(r#"{{"key":"{}"}}"#, "A".repeat(JSON_BYTES_MAX));
    for (path, body, status, cause) in [
        ("/v3/kv/put", r#"{"key":"a b"}"#, 400, "invalid base64"),
        ("/v3/kv/put", r#"{"key":"YQ=="#, 400, "unexpected EOF"),
        ("/v3/kv/put", "{key:1}", 400, "at line 1 column 2"),
        ("/v3/kv/put", &long, 429, "larger than 1048576 bytes"),
        ("/v3/kv/txn", &nested, 400, "recursion limit"),
        ("/v3/kv/txn", &many_objects, 429, "no memory"),
        (
            "/v3/auth/authenticate",
            r#"{"password":314159}"#,
            400,
            r#""invalid JSON request: expected a string at line 1 column 18""#,
        ),
    ] {
        let response = read(post(&gateway, path, body.to_owned()).await).await;
        assert!(
            response.0 == status && response.1.contains(cause),
            "{cause}: {response:?}"
        );
    }
    assert!(backend.calls.lock().unwrap().is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_streams_may_pause_and_only_between_messages() {
    let (gateway, _) = start(vec![Ok(EMPTY_MESSAGE)]);
    for (path, text) in [("/v3/kv/put", ""), ("/v3/kv/put", "{"), ("/v3/watch", "{")] {
        let began = Instant::now();
        assert_eq!(post(&gateway, path, unfinished(text)).await.status(), 504);
        assert_eq!(began.elapsed(), MESSAGE_TIMEOUT);
    }
    let watch = post(&gateway, "/v3/watch", unfinished("{}\n")).await;
    let mut body = watch.into_body().into_data_stream();
    assert_eq!(body.next().await.unwrap().unwrap(), "{\"result\":{}}\n");
    assert!(timeout(100 * MESSAGE_TIMEOUT, body.next()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn calls_beyond_the_limit_wait_until_one_ends() {
    let (gateway, _) = start(vec![Ok(EMPTY_MESSAGE)]);
    let watch = post(&gateway, "/v3/watch", unfinished("{}")).await;
    let mut put = Box::pin(post(&gateway, "/v3/kv/put", "{}"));
    assert!(timeout(Duration::from_secs(3600), &mut put).await.is_err());
    drop(watch);
    assert_eq!(put.await.status(), 200);
}

#[tokio::test]
async fn error_is_the_last_line_of_a_stream() {
    let (gateway, _) = start(vec![Ok(EMPTY_MESSAGE), Err(Status::unavailable("gone"))]);
    let body = "{\"result\":{}}\n{\"error\":{\"code\":14,\"message\":\"gone\"}}\n";
    let response = post(&gateway, "/v3/watch", "{}{}").await;
    assert_eq!(read(response).await, (200, body.to_owned()));
}

#[tokio::test]
async fn large_response_is_converted_as_it_is_read_and_aborted_if_it_fails() {
    // Each chunk has 8192 times the key "a", in the field `kvs`.
    let chunk = Bytes::from([0x12, 3, 0x0a, 1, b'a'].repeat(8192));
    let mut response = vec![Ok(Bytes::from_static(&[0, 1, 0, 0, 0]))];
    response.extend(vec![Ok(chunk); 20]);
    response.push(Err(Status::cancelled("response was not read in time")));
    let (gateway, backend) = start(response);
    let response = post(&gateway, "/v3/kv/range", "{}").await;
    assert_eq!(response.status(), 200);
    assert_eq!(backend.chunks_taken.load(Relaxed), 4);
    assert!(response.into_body().collect().await.is_err());
}

#[tokio::test]
async fn large_message_of_a_stream_is_one_chunk_while_there_are_permits() {
    // A part of a snapshot, with a million bytes in the field `blob`.
    let head = [0, 0, 0x0f, 0x42, 0x44, 0x1a, 0xc0, 0x84, 0x3d];
    let (gateway, _) = start(vec![Ok([&head[..], &vec![0; 1_000_000]].concat().into())]);
    let chunks = async || {
        let response = post(&gateway, "/v3/maintenance/snapshot", "{}").await;
        let chunks = response.into_body().into_data_stream();
        chunks.map(Result::unwrap).collect::<Vec<_>>().await
    };
    let whole = chunks().await;
    assert_eq!(whole.len(), 1);

    let permits = &gateway.piece_permits;
    let free = permits.available_permits();
    permits.forget_permits(free);

    let parts = chunks().await;
    assert!(parts.len() > 1 && parts.concat() == whole[0]);
    drop(whole);
    assert!(permits.available_permits() > 0);
}
