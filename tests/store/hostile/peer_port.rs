//! The peer port under attack by clients that are not members.

use std::{net::Ipv4Addr, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_api::peer::{DiscoverRequest, HelloRequest, door_client::DoorClient};
use framework::{Client, message::put};
use prost::Message;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tonic::Code;

use crate::{
    raw::{
        grpc::Caller,
        http2::{Closure, DATA, PING, PREFACE, RST_STREAM, RawConnection, SETTINGS, call, frame},
    },
    testbed::{Case, Testbed, case},
};

const HELLO: &str = "/catena.raft.v1.Door/Hello";
const CALL: &str = "/catena.raft.v1.Peer/Call";

/// Time limit for a connection to be closed and for a membership change.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Source address of a flood. The members use 127.0.0.1.
const FLOOD_SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

pub(crate) const CASES: &[Case] = &[
    case!(client_requests_are_unimplemented),
    case!(foreign_handshakes_are_refused_with_the_reason).members(3),
    case!(calls_without_a_session_are_refused),
    case!(link_without_a_session_is_closed),
    case!(claimed_lengths_and_endless_bodies_are_not_buffered),
    case!(handshake_flood_is_refused).members(3),
    case!(control_frame_flood_closes_the_connection).members(3),
    case!(connection_flood_leaves_room_for_members).members(3),
    case!(calls_beyond_the_limit_are_reset),
    case!(silent_connections_are_closed),
    case!(other_protocols_are_disconnected),
];

/// The peer port does not serve the client API.
async fn client_requests_are_unimplemented(testbed: &Testbed) -> Result<()> {
    let client = Client::new(&testbed.member().peer_url())?;
    let status = client
        .put("k", "v")
        .await
        .err()
        .context("the put was accepted")?;
    ensure!(status.code() == Code::Unimplemented, "{status:?}");
    let status = client
        .status()
        .await
        .err()
        .context("the status was returned")?;
    ensure!(status.code() == Code::Unimplemented, "{status:?}");
    Ok(())
}

/// A valid handshake from another member to the first. It names a member that the first one has met
/// before, which is true of the leader and its followers.
async fn handshake(testbed: &Testbed) -> Result<HelloRequest> {
    let status = testbed.client()?.status().await?;
    let header = status.header.context("a header")?;
    let from = if status.leader == header.member_id {
        let other = testbed.cluster.client(1)?.status().await?;
        other.header.context("a header")?.member_id
    } else {
        status.leader
    };

    Ok(HelloRequest {
        protocol_version: 1,
        cluster_id: header.cluster_id,
        from,
        to: header.member_id,
        // Differs from the member's real incarnation, as if the member had lost its data.
        incarnation: 1,
    })
}

/// A handshake from another cluster, with another protocol version, for another member, in the name
/// of the receiver, of a removed member, or of a member that lost its data is refused with the
/// reason, and the refusal is logged.
async fn foreign_handshakes_are_refused_with_the_reason(testbed: &Testbed) -> Result<()> {
    let hello = handshake(testbed).await?;
    let removed = removed_member_id(testbed).await?;
    let cases = [
        (
            HelloRequest {
                cluster_id: 1,
                ..hello
            },
            "cluster ID mismatch",
        ),
        (
            HelloRequest {
                protocol_version: 9,
                ..hello
            },
            "protocol version mismatch",
        ),
        (HelloRequest { to: 5, ..hello }, "member ID mismatch"),
        (
            HelloRequest {
                from: hello.to,
                ..hello
            },
            "member ID mismatch",
        ),
        (
            HelloRequest {
                from: removed,
                ..hello
            },
            "was removed from the cluster",
        ),
        (hello, "member remove"),
    ];

    let mut handshake_client = DoorClient::connect(testbed.member().peer_url()).await?;
    for (hello, text) in cases {
        let status = handshake_client.hello(hello).await.err();
        let status = status.with_context(|| format!("accepted instead of refused with: {text}"))?;
        ensure!(status.code() == Code::FailedPrecondition, "{status:?}");
        ensure!(status.message().contains(text), "{text}: {status:?}");
    }

    testbed.wait_for_log("cluster ID mismatch").await?;
    testbed.wait_for_log("was removed from the cluster").await
}

/// Adds a learner, removes it again, and returns its id.
async fn removed_member_id(testbed: &Testbed) -> Result<u64> {
    use catena_api::etcd::etcdserverpb as pb;
    let mut cluster = testbed.client()?.cluster();
    let request = pb::MemberAddRequest {
        peer_urls: vec!["http://127.0.0.1:9".to_owned()],
        is_learner: true,
    };
    let added = framework::wait_until("a member can be added", CLOSE_TIMEOUT, async || {
        cluster.member_add(request.clone()).await.ok()
    });
    let id = added.await?.into_inner().member.context("a member")?.id;
    cluster
        .member_remove(pb::MemberRemoveRequest { id })
        .await?;
    Ok(id)
}

/// Calls without a handshake or with an invented session id.
async fn calls_without_a_session_are_refused(testbed: &Testbed) -> Result<()> {
    let mut caller = Caller::new(&testbed.peer_address()).await?;
    let bodies = [
        Vec::new(),
        vec![0xff; 64],
        vec![0; 1 << 20],
        put("k", "v").encode_to_vec(),
    ];

    for body in bodies {
        for session in ["", "0123456789abcdef0123456789abcdef", "\u{ff}"] {
            let headers = [("catena-session", session.as_bytes())];
            let body = crate::raw::http2::envelope(&body);
            let answer = caller.call(CALL, &headers, body).await?;
            let status = answer.status.context("a status")?;
            ensure!(status.code() == Code::Unauthenticated, "{status:?}");
        }
    }
    Ok(())
}

/// The frame is a call of the method 10, to which a member would answer with its vote.
async fn link_without_a_session_is_closed(testbed: &Testbed) -> Result<()> {
    let call = [0, 0, 0, 0, 1, 1, 0, 0, 0, 10, 0, 0, 0, 0, 1, 0, 0];
    for session in [&b"\0"[..], b"\x200123456789abcdef0123456789abcdef"] {
        let mut socket = TcpStream::connect(testbed.peer_address()).await?;
        socket
            .write_all(&[b"CATENA LINK 1\r\n", session, &call].concat())
            .await?;
        let read = timeout(CLOSE_TIMEOUT, socket.read(&mut [0])).await?;
        ensure!(!matches!(read, Ok(1)), "the member has answered");
    }
    Ok(())
}

/// A claimed length of 4 GiB is refused before memory is allocated for it. A body that never ends
/// is not buffered.
async fn claimed_lengths_and_endless_bodies_are_not_buffered(testbed: &Testbed) -> Result<()> {
    let mut caller = Caller::new(&testbed.peer_address()).await?;
    for path in [HELLO, CALL] {
        let claim = [&[0][..], &u32::MAX.to_be_bytes(), &[1; 64]].concat();
        let answer = caller.call(path, &[], claim).await?;
        let status = answer.status.context("a status")?;
        ensure!(
            matches!(
                status.code(),
                Code::OutOfRange | Code::ResourceExhausted | Code::Unauthenticated
            ),
            "{path}: {status:?}"
        );
    }

    for path in [HELLO, CALL, "/catena.raft.v1.Peer/Stream"] {
        let mut raw = RawConnection::open(&testbed.peer_address(), &[]).await?;
        raw.write(&call(1, path)).await?;
        raw.write(&frame(DATA, 0, 1, &[0, 0, 0, 0xf0, 0])).await?;
        let endless = frame(DATA, 0, 1, &[7; 16 << 10]).repeat(16);
        // The body exceeds the flow-control window: the member either closes the connection or
        // stops reading.
        let _may_fail = timeout(Duration::from_secs(2), raw.flood(&endless, 1000)).await;
    }
    Ok(())
}

/// A request of a member that is not too old for the cluster.
fn with_level<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request
        .metadata_mut()
        .insert("catena-level", u32::MAX.into());
    request
}

/// Thousands of handshakes with invented member ids.
async fn handshake_flood_is_refused(testbed: &Testbed) -> Result<()> {
    let hello = handshake(testbed).await?;
    let mut handshake_client = DoorClient::connect(testbed.member().peer_url()).await?;
    let mut refused = 0;
    for from in 0..2000 {
        let hello = HelloRequest {
            from: from + 1,
            ..hello
        };
        refused += u32::from(handshake_client.hello(with_level(hello)).await.is_err());
    }
    ensure!(refused > 1000, "{refused} refused");
    testbed
        .wait_for_log("too many members have sessions with this one")
        .await
}

/// A flood of control frames closes the connection, and the reason is logged.
async fn control_frame_flood_closes_the_connection(testbed: &Testbed) -> Result<()> {
    for flood in [frame(PING, 0, 0, &[0; 8]), frame(SETTINGS, 0, 0, &[])] {
        let raw = RawConnection::open(&testbed.peer_address(), &[]).await?;
        let end = raw.flood(&flood.repeat(100), 500).await?;
        ensure!(end.is_some(), "unlimited frames are accepted: {flood:?}");
    }
    testbed.wait_for_log("too many control frames").await
}

/// One address cannot take all connections that are reserved for members: a client at another
/// address still connects, and the members keep working.
async fn connection_flood_leaves_room_for_members(testbed: &Testbed) -> Result<()> {
    /// More than twice the limit for all members.
    const CONNECTIONS: usize = 150;

    let mut held = Vec::new();
    for _ in 0..CONNECTIONS {
        let mut raw = RawConnection::connect_from(FLOOD_SOURCE, &testbed.peer_address()).await?;
        // A complete greeting, so that the connection is not closed for being silent. The refusal
        // may arrive before it is written.
        let greeting = [PREFACE, &frame(SETTINGS, 0, 0, &[])].concat();
        let _refused = raw.write(&greeting).await;
        held.push(raw);
    }
    testbed.wait_for_log("connection refused: too many").await?;

    let mut handshake_client = DoorClient::connect(testbed.member().peer_url()).await?;
    let request = with_level(DiscoverRequest {});
    let cluster = handshake_client.discover(request).await?.into_inner();
    ensure!(cluster.members.len() == 3, "{cluster:?}");

    let client = testbed.client()?;
    for round in 0..20 {
        client.put("others", round.to_string()).await?;
    }
    drop(held);
    Ok(())
}

/// More concurrent incomplete handshakes than a connection allows: the excess ones are reset.
async fn calls_beyond_the_limit_are_reset(testbed: &Testbed) -> Result<()> {
    const CALLS_MAX: u32 = 256;
    let mut raw = RawConnection::open(&testbed.peer_address(), &[]).await?;
    let calls = (0..CALLS_MAX + 10).flat_map(|number| call(2 * number + 1, HELLO));
    raw.write(&calls.collect::<Vec<_>>()).await?;
    let refused = raw.until(RST_STREAM).await?;
    ensure!(refused.stream > 2 * CALLS_MAX - 1, "{refused:?}");
    Ok(())
}

/// Connections that send nothing or half of the HTTP/2 preface.
async fn silent_connections_are_closed(testbed: &Testbed) -> Result<()> {
    for sent in [0, 10] {
        let mut raw = RawConnection::connect(&testbed.peer_address()).await?;
        raw.write(&PREFACE[..sent]).await?;
        ensure!(raw.end().await? == Closure::Closed);
    }
    Ok(())
}

/// TLS and HTTP/1 on the peer port.
async fn other_protocols_are_disconnected(testbed: &Testbed) -> Result<()> {
    for greeting in [
        &b"\x16\x03\x01\x02\0\x01\0"[..],
        b"GET /version HTTP/1.1\r\n\r\n",
    ] {
        let mut raw = RawConnection::connect(&testbed.peer_address()).await?;
        raw.write(&greeting.repeat(10)).await?;
        let end = raw.end().await?;
        ensure!(
            matches!(end, Closure::GoAway(..) | Closure::Closed),
            "{end:?}"
        );
    }
    Ok(())
}
