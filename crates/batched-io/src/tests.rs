//! Each test runs in a thread of its own, and so has its own batch.

use std::{io::Read, net, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    task::yield_now,
    time::{sleep, timeout},
};

use crate::{
    BatchedStream, batch::SOCKETS_MAX, send_batches, socket::LINGER, stream::UNSENT_BYTES_MAX,
};

/// Small buffers in the kernel, so that the tests fill them.
const KERNEL_BYTES: u32 = 4 << 10;

async fn start_batches() {
    tokio::spawn(send_batches());
    yield_now().await;
}

/// A stream and its peer.
async fn connect() -> (BatchedStream, TcpStream) {
    let (client, server) = (TcpSocket::new_v4().unwrap(), TcpSocket::new_v4().unwrap());
    client.set_send_buffer_size(KERNEL_BYTES).unwrap();
    client.set_nodelay(true).unwrap();
    server.set_recv_buffer_size(KERNEL_BYTES).unwrap();
    server.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let listener = server.listen(1).unwrap();
    let stream = client.connect(listener.local_addr().unwrap()).await;
    let (peer, _address) = listener.accept().await.unwrap();
    (BatchedStream::new(stream.unwrap()), peer)
}

/// Reads without yielding, so no batch is sent in the meantime.
fn receive(peer: &mut net::TcpStream) -> [u8; 2] {
    let mut received = [0; 2];
    peer.set_nonblocking(false).unwrap();
    peer.set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    peer.read_exact(&mut received).unwrap();
    received
}

/// Writes small parts until a write has to wait. Returns the number of accepted bytes.
async fn fill(stream: &mut BatchedStream) -> usize {
    let mut accepted = 0;
    while let Ok(written) = timeout(Duration::from_millis(200), stream.write(&[7; 1000])).await {
        accepted += written.unwrap();
        yield_now().await;
    }
    accepted
}

#[tokio::test]
async fn small_write_is_sent_when_the_task_yields() {
    start_batches().await;
    let (mut stream, mut peer) = connect().await;
    stream.write_all(b"hi").await.unwrap();
    let mut received = [0; 2];
    assert!(peer.try_read(&mut received).is_err());
    peer.read_exact(&mut received).await.unwrap();
    assert_eq!(&received, b"hi");
}

#[tokio::test]
async fn thread_without_a_batch_writes_at_once() {
    let (mut stream, peer) = connect().await;
    stream.write_all(b"hi").await.unwrap();
    assert_eq!(&receive(&mut peer.into_std().unwrap()), b"hi");
}

#[tokio::test]
async fn full_batch_is_sent_at_once() {
    start_batches().await;
    let mut pairs = Vec::new();
    for _ in 0..SOCKETS_MAX {
        pairs.push(connect().await);
    }
    for (stream, _peer) in &mut pairs {
        stream.write_all(b"hi").await.unwrap();
    }
    let (_stream, peer) = pairs.remove(0);
    assert_eq!(&receive(&mut peer.into_std().unwrap()), b"hi");
}

#[tokio::test]
async fn dropped_stream_sends_at_once() {
    start_batches().await;
    let (mut stream, peer) = connect().await;
    stream.write_all(b"hi").await.unwrap();
    drop(stream);
    assert_eq!(&receive(&mut peer.into_std().unwrap()), b"hi");
}

#[tokio::test]
async fn writes_of_any_size_arrive_in_order() {
    start_batches().await;
    for seed in 0..20 {
        let (mut stream, mut peer) = connect().await;
        let mut rng = StdRng::seed_from_u64(seed);
        let sent: Vec<u8> = (0..60_000).map(|_| rng.random()).collect();
        let write = async {
            let mut rest = &sent[..];
            while !rest.is_empty() {
                let max = [100, UNSENT_BYTES_MAX, 2 * UNSENT_BYTES_MAX][rng.random_range(0..3)];
                let part = rest.split_off(..rng.random_range(0..=max).min(rest.len()));
                stream.write_all(part.unwrap()).await.unwrap();
                if rng.random() {
                    yield_now().await;
                }
            }

            match rng.random() {
                true => stream.shutdown().await.unwrap(),
                false => drop(stream),
            }
        };

        let mut received = Vec::new();
        let ((), read) = tokio::join!(write, peer.read_to_end(&mut received));
        read.unwrap();
        assert!(received == sent, "seed {seed}");
    }
}

#[tokio::test]
async fn peer_that_reads_late_gets_all_accepted_bytes_of_a_dropped_stream() {
    start_batches().await;
    let (mut stream, mut peer) = connect().await;
    let accepted = fill(&mut stream).await;
    drop(stream);
    assert_eq!(peer.read_to_end(&mut Vec::new()).await.unwrap(), accepted);
}

#[tokio::test]
async fn unsent_bytes_are_given_up_only_after_the_stream_is_dropped() {
    start_batches().await;
    let tasks = || {
        tokio::runtime::Handle::current()
            .metrics()
            .num_alive_tasks()
    };
    let (mut stream, _peer) = connect().await;
    fill(&mut stream).await;
    tokio::time::pause();
    sleep(LINGER * 3).await;
    assert_eq!(tasks(), 2);
    drop(stream);
    sleep(LINGER * 2).await;
    assert_eq!(tasks(), 1);
}

#[tokio::test]
async fn waiting_write_fails_when_the_peer_closes_the_connection() {
    start_batches().await;
    let (mut stream, peer) = connect().await;
    fill(&mut stream).await;
    let (written, ()) = tokio::join!(stream.write(b"hi"), async { drop(peer) });
    written.unwrap_err();
}
