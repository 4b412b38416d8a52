//! Streams between real clients and services, through the gateway.

use super::peers::Peers;

/// The kinds of streams, the ways in which their client ends them normally, and those in which it breaks
/// them. An `upload` has no response yet, and an `exchange` has one. `lines`, `events` and the first two
/// WebSockets go to a gRPC service.
const BY_CLIENT: [(&str, &str, &str); 5] = [
    (
        "websocket-upload websocket-exchange",
        "finish empty",
        "leave invalid binary disconnect",
    ),
    ("websocket-forwarded", "finish", "leave disconnect"),
    (
        "grpc-upload grpc-exchange http1-upload http2-upload",
        "finish",
        "cancel disconnect",
    ),
    ("http1-download http2-download", "", "cancel disconnect"),
    (
        "http1-lines http2-lines http1-events http2-events",
        "",
        "cancel disconnect",
    ),
];

/// The same for the service.
const BY_SERVICE: [(&str, &str, &str); 3] = [
    (
        "websocket-upload websocket-exchange websocket-forwarded",
        "finish",
        "fail disconnect",
    ),
    (
        "grpc-upload grpc-exchange http1-download http2-download",
        "finish",
        "fail disconnect",
    ),
    (
        "http1-lines http2-lines http1-events http2-events",
        "finish",
        "fail disconnect",
    ),
];

/// I6
#[tokio::test(flavor = "multi_thread")]
async fn stream_that_breaks_on_one_side_breaks_on_the_other() {
    let Some(peers) = Peers::start().await else {
        return;
    };

    let mut wrong = Vec::new();
    for (side, table) in [("client", &BY_CLIENT[..]), ("service", &BY_SERVICE)] {
        for (kinds, normal, breaking) in table {
            for kind in kinds.split(' ') {
                for way in normal.split_whitespace().chain(breaking.split(' ')) {
                    let expected = if normal.contains(way) {
                        "complete"
                    } else {
                        "broken"
                    };
                    let seen = peers
                        .ask(&format!("/try/stream?kind={kind}&side={side}&way={way}"))
                        .await;
                    if seen != expected {
                        wrong.push(format!("{kind}, {way} by the {side}: {seen}"));
                    }
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// I7
#[tokio::test(flavor = "multi_thread")]
async fn quiet_streams_leave_room_for_ordinary_calls() {
    if let Some(peers) = Peers::start().await {
        assert_eq!(peers.ask("/try/subscriptions?count=5000").await, "served");
    }
}
