//! Several connections to an instance with a low limit of concurrent streams.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use catena_util::task::spawn;
use futures_util::FutureExt;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    sync::Semaphore,
    task::JoinSet,
    time::{Instant, sleep, timeout_at},
};
use tokio_util::task::AbortOnDropHandle;
use tonic::Code;

use super::{
    fixtures::{List, TIMEOUT, instance, listen, options, wait_until},
    grpc_server::{Client, Server},
};
use crate::channel::{CallOptions, CallTimeout, Channel, ChannelOptions};

/// The limit of concurrent streams on each connection.
const STREAMS: u32 = 10;

/// Starts calls that wait until the server releases them, one after the other.
async fn start_calls_in_turn(channel: &Channel, calls: usize) -> JoinSet<String> {
    let mut tasks = JoinSet::new();
    for number in 1..=calls {
        let client = Client::new(channel.clone());
        tasks.spawn(async move { client.call("Wait").await.unwrap() });
        // Each call must find the previous calls running.
        wait_until("the call is under way", || {
            let views = channel.instances();
            views.iter().any(|view| view.in_flight as usize == number)
        })
        .await;
    }
    tasks
}

#[tokio::test]
async fn second_connection_opens_above_80_percent_and_closes_when_idle() {
    let server = Server::start_with_streams("a", STREAMS).await;
    let list = List::of(&[server.instance()]);
    let channel = list.channel(ChannelOptions {
        idle: Duration::from_millis(400),
        ..options()
    });
    let client = Client::new(channel.clone());
    client.call("Id").await.unwrap();

    let first = start_calls_in_turn(&channel, 9).await;
    assert_eq!(
        channel.connections(),
        1,
        "the ninth call found 80 % of the streams in use, not more"
    );

    // Calls beyond the capacity of two connections wait. No third connection is opened.
    let more = start_calls(&channel, 21);
    wait_until("both connections are full", || server.running() == 20).await;
    assert_eq!(channel.connections(), 2);

    for _ in 0..30 {
        server.release();
    }

    let answers = [first.join_all().await, more.join_all().await].concat();
    assert_eq!(answers, ["a"; 30]);

    let started = Instant::now();
    while channel.connections() > 1 {
        assert!(started.elapsed() < TIMEOUT);
        client.call("Id").await.unwrap();
        sleep(Duration::from_millis(5)).await;
    }
    assert!(channel.instances()[0].in_flight == 0);
}

#[tokio::test]
async fn calls_without_a_deadline_use_as_many_connections_as_they_need() {
    let server = Server::start_with_streams("a", STREAMS).await;
    let list = List::of(&[server.instance()]);
    let channel = list.channel(options());

    let mut tasks = JoinSet::new();
    for number in 1..=50 {
        let client = Client::new(channel.clone());
        let without_deadline = CallOptions {
            limit: CallTimeout::Never,
            ..CallOptions::default()
        };
        tasks.spawn(async move { client.call_with("Wait", without_deadline).await.unwrap() });
        wait_until("the call is under way", || server.running() == number).await;
    }

    // Other calls need not wait.
    Client::new(channel.clone()).call("Id").await.unwrap();
    for _ in 0..50 {
        server.release();
    }
    tasks.join_all().await;
}

/// Starts calls that wait until the server releases them, all at the same time.
fn start_calls(channel: &Channel, calls: usize) -> JoinSet<String> {
    let mut tasks = JoinSet::new();
    for _ in 0..calls {
        let client = Client::new(channel.clone());
        tasks.spawn(async move { client.call("Wait").await.unwrap() });
    }
    tasks
}

/// Serves the first connection and refuses all others.
async fn serve_one(listener: TcpListener, released: Arc<Semaphore>) {
    let (stream, _) = listener.accept().await.unwrap();
    drop(listener);
    let mut builder = h2::server::Builder::new();
    builder.max_concurrent_streams(STREAMS);

    let mut connection = builder.handshake::<_, Bytes>(stream).await.unwrap();
    let mut calls = JoinSet::new();
    while let Some(Ok((_request, mut respond))) = connection.accept().await {
        let released = Arc::clone(&released);
        calls.spawn(async move {
            released.acquire().await.unwrap().forget();
            let head = http::Response::builder().header("content-type", "application/grpc");
            let mut stream = respond
                .send_response(head.body(()).unwrap(), false)
                .unwrap();
            stream
                .send_data(Bytes::from_static(b"\0\0\0\0\x01a"), false)
                .unwrap();
            let ok = ("grpc-status".parse().unwrap(), "0".parse().unwrap());
            stream.send_trailers([ok].into_iter().collect()).unwrap();
        });
    }
}

#[tokio::test]
async fn first_connection_remains_when_a_second_is_refused() {
    let listener = listen().await;
    let endpoint = format!("grpc://{}", listener.local_addr().unwrap());
    let released = Arc::new(Semaphore::new(0));
    let server = spawn(serve_one(listener, Arc::clone(&released)));
    let list = List::of(&[instance("a", &endpoint)]);
    let channel = list.channel(options());
    let calls = start_calls_in_turn(&channel, 15).await;

    released.add_permits(15);
    assert_eq!(calls.join_all().await, ["a"; 15]);
    assert_eq!(channel.connections(), 1);
    assert!(
        !channel.instances()[0].ejected,
        "the instance still takes calls"
    );
    assert_eq!(channel.totals().repeats, 0);
    server.abort();
}

/// gRPC servers in Go count pings within 5 minutes after the last message, and close the connection
/// at the fourth.
#[tokio::test]
async fn a_quiet_stream_is_pinged_after_5_minutes_and_fails_without_a_reply() {
    const PREFACE_LEN: usize = 24;
    const HEADER_LEN: usize = 9;
    const EMPTY_SETTINGS: [u8; HEADER_LEN] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    const HEADERS: u8 = 1;
    const PING: u8 = 6;

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("grpc://{}", listener.local_addr().unwrap());
    let list = List::of(&[instance("a", &endpoint)]);
    let client = Client::new(list.channel(options()));

    let without_limit = CallOptions {
        limit: CallTimeout::Never,
        ..CallOptions::default()
    };
    let call = AbortOnDropHandle::new(spawn(async move {
        client.call_with("Wait", without_limit).await
    }));

    let (mut stream, _) = listener.accept().await.unwrap();
    stream.write_all(&EMPTY_SETTINGS).await.unwrap();
    stream.read_exact(&mut [0; PREFACE_LEN]).await.unwrap();

    let mut next_frame = async || {
        let mut header = [0; HEADER_LEN];
        stream.read_exact(&mut header).await.unwrap();
        let [_, high, low, kind, ..] = header;
        let mut payload = vec![0; u16::from_be_bytes([high, low]).into()];
        stream.read_exact(&mut payload).await.unwrap();
        kind
    };

    while next_frame().await != HEADERS {}
    tokio::time::pause();

    let end = Instant::now() + Duration::from_secs(300);
    while let Ok(kind) = timeout_at(end, next_frame()).await {
        assert_ne!(kind, PING);
    }
    while next_frame().await != PING {}
    assert_eq!(call.await.unwrap().unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn connection_opens_although_the_first_call_is_cancelled() {
    let server = Server::start("a").await;
    let list = List::of(&[server.instance()]);
    let connect_timeout = Duration::from_secs(2);
    let channel = list.channel(ChannelOptions {
        connect_timeout,
        ..options()
    });
    wait_until("the instance is known", || !channel.instances().is_empty()).await;
    let client = Client::new(channel.clone());
    let cancelled = client.call("Id").now_or_never();
    assert!(cancelled.is_none() && channel.connections() == 1);
    sleep(connect_timeout).await;
    assert_eq!(client.call("Id").await.unwrap(), "a");
    assert!(!channel.instances()[0].ejected);
}
