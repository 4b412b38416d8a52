//! Connections that are silent, slow, too many, abandoned, or that speak another protocol.

use std::{convert::Infallible, time::Duration};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use framework::wait_until;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::{Request, body::Frame, client::conn::http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::{
    raw::http2::{
        Closure, DATA, HEADERS, PREFACE, RST_STREAM, RawConnection, SETTINGS, call, frame,
    },
    testbed::{Case, Testbed, case},
};

/// Time limit for the member to close a connection. Its own timeouts are 10 s and 30 s.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(90);

pub(crate) const CASES: &[Case] = &[
    case!(silent_connections_are_closed),
    case!(connections_above_the_limit_wait),
    case!(other_protocols_are_disconnected),
    case!(grpc_and_http_share_the_port),
    case!(unfinished_requests_are_bounded),
    case!(slow_request_is_served_and_stalled_request_is_dropped),
    case!(abandoned_connections_release_their_streams),
];

/// Connections that send nothing or an incomplete HTTP/2 preface, as a port scanner does.
async fn silent_connections_are_closed(testbed: &Testbed) -> Result<()> {
    let mut silent = Vec::new();
    for sent in 0..200 {
        let mut raw = RawConnection::connect(&testbed.address()).await?;
        raw.write(&PREFACE[..sent % PREFACE.len()]).await?;
        silent.push(raw);
    }
    for mut raw in silent {
        ensure!(raw.end().await? == Closure::Closed);
    }
    Ok(())
}

/// A flood of connections does not take the file descriptors that the member needs itself: it keeps
/// serving the clients that are connected. Others wait, and are served when the flood is over.
async fn connections_above_the_limit_wait(_: &Testbed) -> Result<()> {
    /// More than the member reserves for itself, and few enough to be exhausted quickly.
    const DESCRIPTORS: u64 = 400;
    /// More than the member accepts, and few enough for the queue of the operating system.
    const CONNECTIONS: usize = 300;

    let limited = start_with_descriptors(DESCRIPTORS).await?;
    let url = format!("http://{}", limited.address);
    let connected = framework::Client::new(&url)?;
    connected.put("before", "flood").await?;

    let mut held = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut raw = RawConnection::connect(&limited.address).await?;
        // A complete greeting, so that the connection is not closed for being silent.
        raw.write(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat())
            .await?;
        held.push(raw);
    }

    // The operating system completes connections before the member accepts them.
    wait_until("the limit is logged", CLOSE_TIMEOUT, async || {
        let log = limited.member.log();
        log.contains("connection limit reached").then_some(())
    })
    .await?;

    for round in 0..20 {
        connected.put("others", round.to_string()).await?;
    }
    ensure!(
        !limited.member.log().contains("failed to accept"),
        "the member ran out of file descriptors"
    );

    drop(held);
    framework::Client::new(&url)?.put("after", "flood").await?;
    Ok(())
}

/// A separate single-member cluster with a low limit on file descriptors.
struct LimitedMember {
    member: framework::Member,
    address: String,
    _cluster_dir: framework::Cluster,
}

async fn start_with_descriptors(descriptors: u64) -> Result<LimitedMember> {
    use framework::{Cluster, Setup, Target};
    let mut cluster = Cluster::prepare(Setup::new(Target::Catena, 1))?;
    let mut member = cluster.members.remove(0);
    // The member reads the limit when it starts, so the limit must be set before.
    let script = format!("ulimit -n {descriptors}; exec \"$0\" \"$@\"");
    member.set_launcher(vec!["sh".to_owned(), "-c".to_owned(), script]);
    member.start()?;
    member.ready().await?;
    Ok(LimitedMember {
        address: member.address(),
        member,
        _cluster_dir: cluster,
    })
}

/// The first bytes of other protocols: TLS, SMB, SSH and Redis.
async fn other_protocols_are_disconnected(testbed: &Testbed) -> Result<()> {
    let client_hello = [&[22, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3][..], &[7; 502]].concat();
    let greetings: [&[u8]; 5] = [
        &client_hello,
        b"\0\0\0\x2f\xffSMBr\0\0\0\0",
        b"SSH-2.0-OpenSSH_9.2\r\n",
        b"\x16\x03\x01",
        b"*1\r\n$4\r\nPING\r\n",
    ];

    for greeting in greetings {
        let mut stream = TcpStream::connect(testbed.address()).await?;
        stream.write_all(greeting).await?;
        let mut received = Vec::new();
        let ended = timeout(CLOSE_TIMEOUT, stream.read_to_end(&mut received)).await;
        // Reset or closed, possibly after a response with status 400.
        let _reset = ended.with_context(|| format!("{greeting:?} is left open"))?;
        ensure!(
            received.is_empty() || received.starts_with(b"HTTP/1.1 400"),
            "{received:?}"
        );
    }
    testbed.wait_for_log("not HTTP").await
}

/// HTTP/1 and gRPC on one port, and mixed on one connection.
async fn grpc_and_http_share_the_port(testbed: &Testbed) -> Result<()> {
    let client = testbed.client()?;
    for round in 0..20 {
        client.put("mixed", round.to_string()).await?;
        let answer = framework::http_get(&testbed.address(), "/version").await?;
        ensure!(answer.status == 200, "{answer:?}");
        let path = "/etcdserverpb.KV/Range";
        let answer =
            framework::http_request(&testbed.address(), "POST", path, "\0\0\0\0\0").await?;
        ensure!(answer.status == 404, "{answer:?}");
    }

    // An HTTP/1 request where HTTP/2 frames are expected, and HTTP/2 frames after an HTTP/1
    // request.
    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    raw.write(b"GET /health HTTP/1.1\r\nhost: member\r\n\r\n")
        .await?;
    ensure!(matches!(
        raw.end().await?,
        Closure::GoAway(..) | Closure::Closed
    ));

    let mut stream = TcpStream::connect(testbed.address()).await?;
    let mixed = [
        b"GET /health HTTP/1.1\r\nhost: member\r\n\r\n",
        PREFACE,
        &frame(SETTINGS, 0, 0, &[]),
    ]
    .concat();
    stream.write_all(&mixed).await?;

    let mut received = Vec::new();
    let ended = timeout(CLOSE_TIMEOUT, stream.read_to_end(&mut received)).await;
    let _reset = ended.context("the connection was left open")?;
    ensure!(received.starts_with(b"HTTP/1.1 200"), "{received:?}");
    Ok(())
}

/// Requests of 1.3 MB, each without its last byte, on thousands of streams over several
/// connections. The member buffers some of them, refuses the others, and eventually drops those it
/// has buffered.
async fn unfinished_requests_are_bounded(testbed: &Testbed) -> Result<()> {
    const CONNECTIONS: usize = 4;

    // The unfinished requests that a member buffers, and the allocator's overhead for them.
    testbed.limit_growth(420);

    let mut floods = Vec::new();
    for _ in 0..CONNECTIONS {
        floods.push(tokio::spawn(send_unfinished_puts(testbed.address())));
    }

    wait_until("refusals are counted", CLOSE_TIMEOUT, async || {
        let metrics = framework::http_get(&testbed.address(), "/metrics")
            .await
            .ok()?;
        let refused =
            "grpc_server_handled_total{grpc_code=\"ResourceExhausted\",grpc_method=\"Put\"";
        let line = metrics
            .body
            .lines()
            .find(|line| line.starts_with(refused))?;
        (!line.ends_with(" 0")).then_some(())
    })
    .await?;

    for flood in floods {
        flood.abort();
    }
    Ok(())
}

/// Starts hundreds of large puts on one connection, and sends all of each but the last byte.
async fn send_unfinished_puts(address: String) -> Result<()> {
    const PIECE: usize = 16 << 10;
    const PIECES: usize = 80;
    const PUTS: usize = 900;

    let claimed = u32::try_from(PIECE * PIECES + 1)?.to_be_bytes();
    let head = [&[0][..], &claimed].concat();
    let stream = TcpStream::connect(address).await?;
    let (sender, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await?;
    let puts = (0..PUTS).map(|_| {
        let pieces = std::iter::repeat_n(Bytes::from(vec![7; PIECE]), PIECES);
        let pieces = std::iter::once(Bytes::from(head.clone())).chain(pieces);
        let frames = pieces.map(|piece| Ok::<_, Infallible>(Frame::data(piece)));
        let body = StreamBody::new(stream::iter(frames).chain(stream::pending()));
        let request = Request::post("http://member/etcdserverpb.KV/Put").body(BodyExt::boxed(body));
        let mut sender = sender.clone();
        async move { anyhow::Ok(sender.send_request(request?).await?) }
    });

    let puts: Vec<_> = puts.collect();
    let (_ended, _answers) = tokio::join!(connection, futures_util::future::join_all(puts));
    Ok(())
}

/// A request that arrives byte by byte is served; a request that is never completed is eventually
/// dropped.
async fn slow_request_is_served_and_stalled_request_is_dropped(testbed: &Testbed) -> Result<()> {
    use catena_api::etcd::etcdserverpb as pb;
    use prost::Message;

    let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
    let request = pb::RangeRequest {
        key: "slowly".into(),
        ..Default::default()
    };
    let mut bytes = call(1, "/etcdserverpb.KV/Range");
    bytes.extend(crate::raw::http2::message(1, &request.encode_to_vec()));

    for byte in bytes {
        raw.write(&[byte]).await?;
        tokio::time::sleep(Duration::from_millis(5)).await;
    }

    let answer = raw.until(DATA).await?;
    ensure!(answer.stream == 1);

    // Starts a request that is never completed.
    raw.write(&call(3, "/etcdserverpb.KV/Range")).await?;
    raw.write(&frame(DATA, 0, 3, &[0, 0, 0, 0, 90, 1])).await?;

    loop {
        let next = timeout(CLOSE_TIMEOUT, raw.next_slow()).await?;
        let frame = next?.context("the connection is closed")?;
        if frame.stream == 3 && [HEADERS, RST_STREAM].contains(&frame.kind) {
            return Ok(());
        }
    }
}

/// Connections that are dropped with calls in progress release everything that they held.
async fn abandoned_connections_release_their_streams(testbed: &Testbed) -> Result<()> {
    for _ in 0..300 {
        let mut raw = RawConnection::open(&testbed.address(), &[]).await?;
        for number in 0..20 {
            raw.write(&call(2 * number + 1, "/etcdserverpb.Watch/Watch"))
                .await?;
        }
    }

    wait_until("the streams have ended", CLOSE_TIMEOUT, async || {
        let metrics = framework::http_get(&testbed.address(), "/metrics")
            .await
            .ok()?;
        let gauge = "etcd_debugging_mvcc_watch_stream_total 0";
        metrics.body.contains(gauge).then_some(())
    })
    .await
}
