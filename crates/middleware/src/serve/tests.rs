//! How connections end.

use std::{convert::Infallible, io, time::Duration};

use axum::body::Body;
use bytes::Bytes;
use catena_util::task::spawn;
use futures_util::{FutureExt, StreamExt, future::join_all, stream};
use http::{Request, Response};
use http_body_util::BodyExt;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::oneshot,
    time::{sleep, timeout},
};
use tower::service_fn;

use super::{ConnectionLimits, ServerHandle, Threads, serve_on};

const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// More than the buffers of two sockets hold.
const UPLOAD_BYTES: usize = 64 << 20;

/// The server's socket can hold this, but not the socket of a client that does not read.
const DOWNLOAD_BYTES: usize = 300_000;

fn respond(request: &Request<Body>) -> Response<Body> {
    let part = stream::iter([Ok(Bytes::from_static(b"part"))]);
    let failure = stream::iter([Err(io::Error::other("the service has ended"))]);
    let (status, body) = match request.uri().path() {
        "/stream" => (200, Body::from_stream(part)),
        "/broken" => (200, Body::from_stream(part.chain(failure))),
        "/download" => (200, Body::from(vec![0; DOWNLOAD_BYTES])),
        "/refuse" => (413, Body::empty()),
        _ => (200, Body::empty()),
    };
    Response::builder().status(status).body(body).unwrap()
}

async fn start() -> (ServerHandle, TcpStream) {
    start_with(ConnectionLimits::HTTP).await
}

async fn start_with(limits: ConnectionLimits) -> (ServerHandle, TcpStream) {
    let service = service_fn(async |request| Ok::<_, Infallible>(respond(&request)));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = serve_on(Threads::PerCore, listener, service, limits, None).unwrap();
    let client = TcpStream::connect(server.address()).await.unwrap();
    (server, client)
}

/// Sends a request, and reads until the connection ends.
async fn exchange(client: &mut TcpStream, request: &[u8]) -> io::Result<String> {
    client.write_all(request).await?;
    let mut response = String::new();
    let reading = timeout(STEP_TIMEOUT, client.read_to_string(&mut response));
    reading.await.expect("the connection is still open")?;
    Ok(response)
}

#[tokio::test]
async fn early_response_reaches_a_client_that_sends_everything_first() {
    let (_server, mut client) = start().await;
    let head = format!("POST /refuse HTTP/1.1\r\ncontent-length: {UPLOAD_BYTES}\r\n\r\n");
    let request = [head.into_bytes(), vec![0; UPLOAD_BYTES]].concat();
    let response = exchange(&mut client, &request).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 413"), "{response}");
    assert!(response.contains("connection: close\r\n"), "{response}");
}

#[tokio::test]
async fn connection_serves_further_requests_after_a_small_unread_body() {
    let (_server, mut client) = start().await;
    let body = " ".repeat(200_000);
    let requests = format!(
        "POST /refuse HTTP/1.1\r\ncontent-length: {}\r\n\r\n{body}GET / HTTP/1.1\r\nconnection: close\r\n\r\n",
        body.len()
    );
    let responses = exchange(&mut client, requests.as_bytes()).await.unwrap();
    assert!(
        responses.starts_with("HTTP/1.1 413") && responses.contains("HTTP/1.1 200"),
        "{responses}"
    );
}

#[tokio::test]
async fn time_limits_apply_to_bytes_that_arrive_with_the_previous_request() {
    let limit = Duration::from_secs(2);
    let limits = ConnectionLimits {
        head: limit,
        idle: limit,
        ..ConnectionLimits::HTTP
    };

    for (rest, is_refused) in [("\r\n", false), ("GET /ha", true)] {
        let (_server, mut client) = start_with(limits).await;
        let request = format!("GET / HTTP/1.1\r\n\r\n{rest}");
        let responses = exchange(&mut client, request.as_bytes()).await.unwrap();
        assert_eq!(
            responses.contains("HTTP/1.1 408"),
            is_refused,
            "{responses}"
        );
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn last_response_reaches_a_slow_client_that_sends_more() {
    let (server, mut client) = start().await;
    let request = b"GET /download HTTP/1.1\r\n\r\n";
    client.write_all(request).await.unwrap();
    client.peek(&mut [0]).await.unwrap();
    server.stop_accepting();
    // Longer than the server waits for a client that has got everything.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    let response = exchange(&mut client, request).await.unwrap();
    let (_head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(body.len() >= DOWNLOAD_BYTES, "{}", body.len());
}

#[tokio::test]
async fn only_a_body_that_is_cut_off_resets_an_http10_connection() {
    let (server, mut client) = start().await;
    let response = exchange(&mut client, b"GET /stream HTTP/1.0\r\n\r\n").await;
    assert!(response.unwrap().ends_with("\r\n\r\npart"));
    let mut client = TcpStream::connect(server.address()).await.unwrap();
    let response = exchange(&mut client, b"GET /broken HTTP/1.0\r\n\r\n").await;
    assert_eq!(response.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
}

#[tokio::test]
async fn http10_response_without_a_length_promises_no_keep_alive() {
    let (_server, mut client) = start().await;
    let request = b"GET /stream HTTP/1.0\r\nconnection: keep-alive\r\n\r\n";
    let response = exchange(&mut client, request).await.unwrap();
    assert!(!response.contains("keep-alive"), "{response}");
}

#[tokio::test]
async fn responses_of_a_draining_server_end_their_connection() {
    let (server, mut client) = start().await;
    server.start_draining();
    let response = exchange(&mut client, b"GET / HTTP/1.1\r\n\r\n").await;
    assert!(response.unwrap().contains("connection: close\r\n"));
}

#[tokio::test]
async fn request_in_the_backlog_of_a_stopped_server_is_answered() {
    let (server, _idle) = start().await;
    // Without an await, the server has no time to accept this connection before it is stopped.
    let mut client = std::net::TcpStream::connect(server.address()).unwrap();
    io::Write::write_all(&mut client, b"POST / HTTP/1.1\r\n\r\n").unwrap();
    server.stop_accepting();
    server.finished().await;
    let response = io::read_to_string(client).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
}

#[tokio::test]
async fn early_response_over_http2_does_not_reset_the_upload() {
    let (server, client) = start().await;
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(client));
    let (mut sender, connection) = handshake.await.unwrap();
    spawn(connection);
    let (finished, is_finished) = oneshot::channel();
    let parts = stream::repeat(Bytes::from(vec![0; 1 << 20])).take(8);
    let end = stream::once(async { finished.send(()).map(|()| Bytes::new()).unwrap() });
    let body = Body::from_stream(parts.chain(end).map(Ok::<_, Infallible>));
    let request = Request::post(format!("http://{}/refuse", server.address())).body(body);
    let response = sender.send_request(request.unwrap()).await.unwrap();
    assert_eq!(response.status(), 413);
    is_finished.await.expect("the upload was cancelled");
}

#[tokio::test]
async fn unread_uploads_leave_room_for_other_requests_of_their_connection() {
    // The body of the response is that of the request, so it is read only as far as the client reads.
    let echo = service_fn(async |request: Request<Body>| {
        Ok::<_, Infallible>(Response::new(request.into_body()))
    });

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = serve_on(
        Threads::PerCore,
        listener,
        echo,
        ConnectionLimits::HTTP,
        None,
    )
    .unwrap();

    let client = TokioIo::new(TcpStream::connect(server.address()).await.unwrap());
    let mut builder = http2::Builder::new(TokioExecutor::new());
    let handshake = builder.initial_stream_window_size(1000).handshake(client);
    let (mut sender, connection) = handshake.await.unwrap();
    spawn(connection);

    let mut send = async |body| {
        let request = Request::post(format!("http://{}/", server.address())).body(body);
        sender.send_request(request.unwrap()).await.unwrap()
    };
    let mut unread = Vec::new();
    for _ in 0..50 {
        unread.push(send(Body::from(vec![0; 1 << 20])).await);
    }

    let sent = vec![1; 100_000];
    let echoed = send(Body::from(sent.clone())).await.into_body().collect();
    let echoed = timeout(STEP_TIMEOUT, echoed).await.unwrap().unwrap();
    assert!(echoed.to_bytes() == sent);
}

/// Between these requests, hyper gives the connection back.
#[tokio::test]
async fn no_byte_is_lost_or_misread_while_a_connection_is_idle() {
    let (_server, mut client) = start().await;
    let steps: [(&str, &str); 3] = [
        ("GET / HTTP/1.1\r\n\r\nGET /str", "GMT\r\n\r\n"),
        ("eam HTTP/1.1\r\n\r\n", "part\r\n0\r\n\r\n"),
        ("GET / HTTP/1.1\r\n\r\n", "GMT\r\n\r\n"),
    ];

    for (request, end) in steps {
        client.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(end.as_bytes()) {
            response.push(
                timeout(STEP_TIMEOUT, client.read_u8())
                    .await
                    .unwrap()
                    .unwrap(),
            );
        }
    }

    let last = exchange(
        &mut client,
        b"GET /refuse HTTP/1.1\r\nconnection: close\r\n\r\n",
    )
    .await;
    assert!(last.unwrap().starts_with("HTTP/1.1 413"));
}

#[tokio::test]
async fn a_body_that_arrives_after_its_response_is_no_request() {
    let (sender, mut bodies) = tokio::sync::mpsc::channel(2);
    let service = service_fn(move |request: Request<Body>| {
        sender.try_send(request.into_body()).unwrap();
        async { Ok::<_, Infallible>(Response::new(Body::empty())) }
    });

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = serve_on(
        Threads::Shared,
        listener,
        service,
        ConnectionLimits::HTTP,
        None,
    )
    .unwrap();

    let mut client = TcpStream::connect(server.address()).await.unwrap();
    let body = "GET / HTTP/1.1\r\n\r\n";
    let head = format!("POST / HTTP/1.1\r\ncontent-length: {}\r\n\r\n", body.len());
    client.write_all(head.as_bytes()).await.unwrap();
    client.peek(&mut [0]).await.unwrap();
    client.write_all(body.as_bytes()).await.unwrap();

    let received = bodies.recv().await.unwrap().collect().await;
    assert_eq!(received.unwrap().to_bytes(), body);
}

/// During the pauses of these uploads, hyper gives the connection back.
#[tokio::test]
async fn stalled_uploads_arrive_whole_and_end_where_their_length_says() {
    // The body is read by the connection's task or by another, before or during the response.
    let service = service_fn(async |request: Request<Body>| {
        let (head, body) = request.into_parts();
        let collected = async { Body::from(body.collect().await.unwrap().to_bytes()) };
        let body = match head.uri.path() {
            "/here" => collected.await,
            "/elsewhere" => spawn(collected).await.unwrap(),
            "/later" => {
                let collected = spawn(collected);
                sleep(Duration::from_millis(40)).await;
                let parts = stream::once(collected).flat_map(|it| it.unwrap().into_data_stream());
                Body::from_stream(parts)
            }
            path => panic!("{path} is in a body"),
        };
        Ok::<_, Infallible>(Response::new(body))
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let limits = ConnectionLimits::HTTP;
    let server = serve_on(Threads::PerCore, listener, service, limits, None).unwrap();

    let upload = async |seed| {
        let mut random = StdRng::seed_from_u64(seed);
        let (mut sent, mut bodies) = (String::new(), Vec::new());
        for (number, connection) in ["keep-alive", "keep-alive", "close"].iter().enumerate() {
            let path = ["/here", "/elsewhere", "/later"]
                .choose(&mut random)
                .unwrap();
            let lines = 0..random.random_range(300..2000);
            let body: String = lines
                .map(|line| format!("\r\nGET /{number}/{line} HTTP/1.1\r\n\r\n"))
                .collect();
            let length = body.len();
            sent += &format!(
                "PUT {path} HTTP/1.1\r\nconnection: {connection}\r\ncontent-length: {length}\r\n\r\n{body}"
            );
            bodies.push(body);
        }

        let mut client = TcpStream::connect(server.address()).await.unwrap();
        let (mut reader, mut writer) = client.split();
        let writing = async {
            let mut rest = sent.as_bytes();
            while !rest.is_empty() {
                let length = random.random_range(1..20_000).min(rest.len());
                writer
                    .write_all(rest.split_off(..length).unwrap())
                    .await
                    .unwrap();
                sleep(Duration::from_millis(random.random_range(0..40))).await;
            }
        };
        let mut received = String::new();
        let ((), read) = tokio::join!(writing, reader.read_to_string(&mut received));
        read.unwrap();

        let responses: Vec<_> = received.split("HTTP/1.1 200 OK").skip(1).collect();
        assert_eq!(responses.len(), bodies.len(), "seed {seed}");
        for (response, body) in responses.iter().zip(&bodies) {
            assert!(response.contains(body), "seed {seed}");
        }
    };
    timeout(STEP_TIMEOUT, join_all((0..30).map(upload)))
        .await
        .unwrap();
}

#[tokio::test]
async fn stalled_upload_outlives_the_stop_of_its_server_but_not_its_client() {
    for client_stays in [true, false] {
        let (sender, mut bodies) = tokio::sync::mpsc::channel(1);
        let service = service_fn(move |request: Request<Body>| {
            let (finish, finished) = oneshot::channel::<()>();
            sender.try_send((request.into_body(), finish)).unwrap();
            finished.map(|_| Ok::<_, Infallible>(Response::new(Body::empty())))
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let limits = ConnectionLimits::HTTP;
        let server = serve_on(Threads::PerCore, listener, service, limits, None).unwrap();

        let mut client = TcpStream::connect(server.address()).await.unwrap();
        let head = b"PUT / HTTP/1.1\r\ncontent-length: 20001\r\n\r\nx";
        client.write_all(head).await.unwrap();
        let (body, finish) = bodies.recv().await.unwrap();
        let reading = spawn(async move { (body.collect().await, finish).0.is_ok() });
        sleep(Duration::from_millis(100)).await;
        server.stop_accepting();
        sleep(Duration::from_millis(100)).await;

        if client_stays {
            let response = exchange(&mut client, &[0; 20_000]).await.unwrap();
            assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        }
        drop(client);
        let is_complete = timeout(STEP_TIMEOUT, reading).await.unwrap().unwrap();
        assert_eq!(is_complete, client_stays);
    }
}

/// Sends `cancelled` requests with their resets and then one more, all in one write. Returns whether the
/// last request is answered.
async fn is_answered_after_resets(cancelled: u32) -> bool {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const SETTINGS: u8 = 4;
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        [
            &[0, 0, payload.len() as u8, kind, flags][..],
            &stream.to_be_bytes(),
            payload,
        ]
        .concat()
    };
    // `GET http://a/`, with the flags for the end of the headers and of the stream.
    let request = |stream| frame(HEADERS, 5, stream, &[0x82, 0x86, 0x84, 1, 1, b'a']);

    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    bytes.extend(frame(SETTINGS, 0, 0, &[]));
    for stream in (0..cancelled).map(|index| 2 * index + 1) {
        bytes.extend(request(stream));
        bytes.extend(frame(RESET, 0, stream, &[0, 0, 0, 8]));
    }
    let last = 2 * cancelled + 1;
    bytes.extend(request(last));

    // The server starts only now, so it finds all frames at once.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    client.write_all(&bytes).await.unwrap();
    let service = service_fn(async |request| Ok::<_, Infallible>(respond(&request)));
    let _server = serve_on(
        Threads::Shared,
        listener,
        service,
        ConnectionLimits::HTTP,
        None,
    )
    .unwrap();

    let mut head = [0; 9];
    while timeout(STEP_TIMEOUT, client.read_exact(&mut head))
        .await
        .unwrap()
        .is_ok()
    {
        if head[3] == HEADERS && head[5..] == last.to_be_bytes() {
            return true;
        }
        let length = u16::from_be_bytes([head[1], head[2]]);
        client
            .read_exact(&mut vec![0; length.into()])
            .await
            .unwrap();
    }
    false
}

#[tokio::test]
async fn calls_that_time_out_together_keep_their_connection_but_a_flood_does_not() {
    assert!(is_answered_after_resets(400).await);
    assert!(!is_answered_after_resets(1000).await);
}
