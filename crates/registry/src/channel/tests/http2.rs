//! The HTTP/2 client against a server whose streams the tests control.

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_util::task::spawn;
use futures_util::{Stream, StreamExt, stream};
use h2::{Reason, RecvStream, server::SendResponse};
use http::{HeaderMap, HeaderValue, Request, Response, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, body::Body};
use tower::ServiceExt;

use super::fixtures::{List, TIMEOUT, instance, listen, options};
use crate::channel::{Channel, EndsWithResponse};

type Call = AbortOnDropHandle<Result<Response<Body>, Status>>;
type Exchange = (Request<RecvStream>, SendResponse<Bytes>);

/// Enough for the client to do all that it can do. On a slow machine, a test proves less but passes.
const SETTLE: Duration = Duration::from_millis(200);

/// A server that accepts one connection with one stream at a time, and a channel to it.
struct Peer {
    channel: Channel,
    exchanges: mpsc::Receiver<Exchange>,
    _list: List,
    _task: AbortOnDropHandle<()>,
}

impl Peer {
    async fn start() -> Self {
        let listener = listen().await;
        let endpoint = format!("grpc://{}", listener.local_addr().unwrap());
        let list = List::of(&[instance("a", &endpoint)]);
        let (accepted, exchanges) = mpsc::channel(16);
        let task = spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            drop(listener);
            let mut server = h2::server::Builder::new();
            let connection = server.max_concurrent_streams(1).handshake(stream);
            let mut connection = connection.await.unwrap();
            while let Some(Ok(exchange)) = connection.accept().await {
                accepted.try_send(exchange).unwrap();
            }
        });

        Self {
            channel: list.channel(options()),
            exchanges,
            _list: list,
            _task: AbortOnDropHandle::new(task),
        }
    }

    fn call(&self, request: Request<Body>) -> Call {
        AbortOnDropHandle::new(spawn(self.channel.clone().oneshot(request)))
    }

    async fn accept(&mut self) -> Exchange {
        let exchange = timeout(TIMEOUT, self.exchanges.recv()).await;
        exchange.unwrap().unwrap()
    }
}

fn empty(path: &str) -> Request<Body> {
    Request::post(path).body(Body::empty()).unwrap()
}

fn streaming(
    frames: impl Stream<Item = Result<Frame<Bytes>, Status>> + Send + 'static,
) -> Request<Body> {
    empty("/upload").map(|_| Body::new(StreamBody::new(frames)))
}

/// Larger than a frame, as the details of an error can be.
fn trailers() -> HeaderMap {
    let value = HeaderValue::try_from("7".repeat(70_000)).unwrap();
    HeaderMap::from_iter([(header::ETAG, value)])
}

async fn read_to_end(body: &mut RecvStream) -> Result<Vec<u8>, h2::Error> {
    let mut received = Vec::new();
    while let Some(data) = timeout(TIMEOUT, body.data()).await.unwrap().transpose()? {
        body.flow_control().release_capacity(data.len())?;
        received.extend_from_slice(&data);
    }
    Ok(received)
}

#[tokio::test]
async fn headers_of_the_connection_are_left_out() {
    let mut peer = Peer::start().await;
    for (te, is_kept) in [("trailers", true), ("gzip", false)] {
        let request = Request::post("/a?b=c")
            .header("host", "shop.example")
            .header("connection", "keep-alive")
            .header("upgrade", "websocket")
            .header("te", te)
            .header("x-kept", "1");
        let call = peer.call(request.body(Body::empty()).unwrap());
        let (request, mut respond) = peer.accept().await;
        assert_eq!(request.uri(), "http://shop.example/a?b=c");

        let has = |name| request.headers().contains_key(name);
        assert!(has("x-kept") && !has("host") && !has("connection") && !has("upgrade"));
        assert_eq!(has("te"), is_kept);
        respond.send_response(Response::new(()), true).unwrap();
        call.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn last_part_that_has_arrived_is_returned_after_the_deadline() {
    let mut peer = Peer::start().await;
    let call = peer.call(empty("/late"));
    let (_request, mut respond) = peer.accept().await;
    let mut body = respond.send_response(Response::new(()), false).unwrap();
    body.send_data(Bytes::from_static(b"late"), true).unwrap();
    let body = call.await.unwrap().unwrap().into_body();
    // The server sends in order, so the first response has arrived when the second one has.
    let second = peer.call(empty("/second"));
    let (_request, mut respond) = peer.accept().await;
    respond.send_response(Response::new(()), true).unwrap();
    second.await.unwrap().unwrap();
    tokio::time::pause();
    tokio::time::advance(TIMEOUT).await;
    assert_eq!(body.collect().await.unwrap().to_bytes(), "late");
}

#[tokio::test]
async fn upload_waits_for_the_server_and_arrives_whole() {
    const PART_BYTES: usize = 64 << 10;
    const PARTS: u8 = 100;

    let mut peer = Peer::start().await;
    let taken = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&taken);
    let parts = stream::iter(0..PARTS).map(move |number| {
        counted.fetch_add(1, Ordering::SeqCst);
        Frame::data(vec![number; PART_BYTES].into())
    });
    let frames = parts.chain(stream::iter([Frame::trailers(trailers())]));
    let _call = peer.call(streaming(frames.map(Ok)));

    let (mut request, _respond) = peer.accept().await;
    sleep(SETTLE).await;
    assert!(taken.load(Ordering::SeqCst) < 5, "{taken:?}");

    let sent: Vec<_> = (0..PARTS).map(|number| vec![number; PART_BYTES]).collect();
    assert!(read_to_end(request.body_mut()).await.unwrap() == sent.concat());

    let received = request.body_mut().trailers().await.unwrap();
    assert_eq!(received, Some(trailers()));
}

#[tokio::test]
async fn upload_continues_after_the_response_is_dropped() {
    let mut peer = Peer::start().await;
    let (send, sent) = oneshot::channel();
    let frames = stream::once(async { Ok(Frame::data(sent.await.unwrap())) });
    let call = peer.call(streaming(frames.chain(stream::pending())));
    let (mut request, mut respond) = peer.accept().await;
    let _body = respond.send_response(Response::new(()), false).unwrap();
    drop(call.await.unwrap().unwrap());
    send.send("late".into()).unwrap();
    assert_eq!(request.body_mut().data().await.unwrap().unwrap(), "late");
}

#[tokio::test]
async fn blocked_upload_can_end_with_the_response() {
    let mut peer = Peer::start().await;
    let frames = stream::repeat_with(|| Ok(Frame::data(vec![0; 1000].into())));
    let mut request = streaming(frames);
    request.extensions_mut().insert(EndsWithResponse);
    let call = peer.call(request);
    let (_request, mut respond) = peer.accept().await;
    let mut body = respond.send_response(Response::new(()), false).unwrap();
    drop(call.await.unwrap().unwrap());
    let reset = timeout(TIMEOUT, poll_fn(|cx| body.poll_reset(cx))).await;
    assert_eq!(reset.unwrap().unwrap(), Reason::CANCEL);
}

#[tokio::test]
async fn body_that_fails_resets_the_stream() {
    let mut peer = Peer::start().await;
    let (fail, failed) = oneshot::channel();
    let first = stream::iter([Ok(Frame::data("half".into()))]);
    let frames = first.chain(stream::once(async { Err(failed.await.unwrap()) }));
    let call = peer.call(streaming(frames));
    let (mut request, _respond) = peer.accept().await;
    fail.send(Status::aborted("cut off")).unwrap();
    let error = read_to_end(request.body_mut()).await.unwrap_err();
    assert_eq!(error.reason(), Some(Reason::CANCEL));
    call.await.unwrap().unwrap_err();
}

#[tokio::test]
async fn response_larger_than_the_window_arrives_with_its_trailers() {
    let mut peer = Peer::start().await;
    let call = peer.call(empty("/download"));
    let (_request, mut respond) = peer.accept().await;
    let sent: Bytes = (0..=u8::MAX).cycle().take(1 << 20).collect();
    let mut body = respond.send_response(Response::new(()), false).unwrap();
    body.send_data(sent.clone(), false).unwrap();
    body.send_trailers(trailers()).unwrap();
    let response = call.await.unwrap().unwrap();
    let received = response.into_body().collect().await.unwrap();
    assert_eq!(received.trailers(), Some(&trailers()));
    assert!(received.to_bytes() == sent);
}

#[tokio::test]
async fn call_that_is_cancelled_while_it_waits_for_a_stream_is_not_sent() {
    let mut peer = Peer::start().await;
    let mut calls = Vec::new();
    for path in ["/running", "/next", "/cancelled", "/last"] {
        calls.push(peer.call(empty(path)));
        sleep(SETTLE).await;
    }

    let cancelled = calls.remove(2);
    cancelled.abort();
    cancelled.await.unwrap_err();

    let mut paths = Vec::new();
    for _ in &calls {
        let (request, mut respond) = peer.accept().await;
        paths.push(request.uri().path().to_owned());
        respond.send_response(Response::new(()), true).unwrap();
    }
    paths.sort();
    assert_eq!(paths, ["/last", "/next", "/running"]);
}
