//! When HTTP/1.1 connections are used again, and responses that arrive during an upload.

use std::{
    slice,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_http_client::NAME_VALIDITY;
use catena_util::task::spawn;
use http::{Request, StatusCode};
use http_body_util::Full;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    task::JoinSet,
    time::timeout,
};
use tokio_util::task::AbortOnDropHandle;

use super::fixtures::{List, instance, options};
use crate::{
    Status,
    channel::{ChannelOptions, HttpClient},
};

/// A server that answers the beginning of each request with the same text, and a client of it.
struct Fixture {
    client: HttpClient,
    connections: Arc<AtomicUsize>,
    _list: List,
    _server: AbortOnDropHandle<()>,
}

impl Fixture {
    async fn start(host: &str, response: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{host}:{}", listener.local_addr().unwrap().port());
        let connections = Arc::new(AtomicUsize::new(0));
        let counted = connections.clone();
        let server = spawn(async move {
            let mut tasks = JoinSet::new();
            while let Ok((mut stream, _)) = listener.accept().await {
                counted.fetch_add(1, SeqCst);
                tasks.spawn(async move {
                    while let Ok(1..) = stream.read(&mut [0; 1024]).await {
                        stream.write_all(response.as_bytes()).await.unwrap();
                        if response.contains("close") {
                            break;
                        }
                    }
                });
            }
        });

        let list = List::of(&[instance("a", &endpoint)]);
        let options = ChannelOptions {
            health: None,
            ..options()
        };
        Self {
            client: list.client(options),
            connections,
            _list: list,
            _server: AbortOnDropHandle::new(server),
        }
    }

    async fn post(&self, body: Bytes) -> StatusCode {
        let request = Request::post("/").body(Full::new(body)).unwrap();
        self.client.send(request).await.unwrap().status()
    }

    /// Lets time pass and sends a request. Returns the number of connections so far.
    async fn connections_after(&self, pause: Duration) -> usize {
        tokio::time::pause();
        tokio::time::advance(pause).await;
        tokio::time::resume();
        assert_eq!(self.post(Bytes::new()).await, 204);
        self.connections.load(SeqCst)
    }
}

#[tokio::test]
async fn connection_is_not_used_after_the_time_that_the_server_has_announced() {
    let response = "HTTP/1.1 204 No Content\r\nkeep-alive: timeout=100\r\n\r\n";
    let fixture = Fixture::start("127.0.0.1", response).await;
    for (seconds, connections) in [(0, 1), (60, 1), (60, 1), (100, 2)] {
        let found = fixture.connections_after(Duration::from_secs(seconds));
        assert_eq!(found.await, connections, "after {seconds} s");
    }
}

#[tokio::test]
async fn idle_connection_to_a_draining_instance_is_closed() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut instance = instance("a", &format!("http://{}", listener.local_addr().unwrap()));
    let list = List::of(slice::from_ref(&instance));
    let client = list.client(ChannelOptions {
        health: None,
        idle: Duration::from_secs(3600),
        ..options()
    });

    let serve = async {
        let (mut stream, _) = listener.accept().await.unwrap();
        assert_ne!(stream.read(&mut [0; 1024]).await.unwrap(), 0);
        let response = b"HTTP/1.1 204 No Content\r\n\r\n";
        stream.write_all(response).await.unwrap();
        stream
    };
    let request = client.send(Request::new(Full::new(Bytes::new())));
    let (mut stream, response) = tokio::join!(serve, request);
    drop(response.unwrap());

    instance.status = Status::Draining;
    list.set(&[instance]);
    let end = timeout(Duration::from_secs(60), stream.read_u8()).await;
    end.expect("the connection stays open").unwrap_err();
}

#[tokio::test]
async fn name_is_resolved_again() {
    let fixture = Fixture::start("localhost", "HTTP/1.1 204 No Content\r\n\r\n").await;
    assert_eq!(fixture.connections_after(Duration::ZERO).await, 1);
    assert_eq!(fixture.connections_after(Duration::ZERO).await, 1);
    assert_eq!(fixture.connections_after(NAME_VALIDITY).await, 2);
}

#[tokio::test]
async fn refusal_of_an_upload_is_read_although_the_server_has_closed() {
    let response = "HTTP/1.1 413 Too Large\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
    let fixture = Fixture::start("127.0.0.1", response).await;
    let upload = Bytes::from(vec![0; 16 << 20]);
    for _ in 0..20 {
        assert_eq!(fixture.post(upload.clone()).await, 413);
    }
}

#[tokio::test]
async fn upload_continues_after_an_early_success() {
    const BYTES: usize = 16 << 20;

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let list = List::of(&[instance("a", &endpoint)]);
    let client = list.client(ChannelOptions {
        health: None,
        ..options()
    });

    let (mut stream, ()) = tokio::join!(
        async {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            let response = b"HTTP/1.1 202 Accepted\r\ncontent-length: 0\r\n\r\n";
            stream.write_all(response).await.unwrap();
            stream
        },
        async {
            let request = Request::post("/").body(Full::new(Bytes::from(vec![0; BYTES])));
            assert_eq!(client.send(request.unwrap()).await.unwrap().status(), 202);
        },
    );

    let mut received = Vec::new();
    stream.read_to_end(&mut received).await.unwrap();
    assert_eq!(received.iter().filter(|byte| **byte == 0).count(), BYTES);
}
