//! Events over a WebSocket: each is a text message, `{"id":"7.1","event":"published","data":{…}}`.
//!
//! Clients send no messages except replies to pings. A client that does not reply is disconnected.
//! A client that does not read is disconnected by the connection's write timeout, and uses the
//! memory of one message until then.

use axum::{
    extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code},
    response::Response,
};
use catena_middleware::{long_requests::KEEP_ALIVE, websocket::close};
use tokio::time::{Instant, MissedTickBehavior, interval_at};
use tokio_util::sync::CancellationToken;

use super::events::{Event, EventStream};

/// The largest message that a client may send. Control frames are smaller.
const RECEIVED_BYTES_MAX: usize = 4 << 10;

/// Upgrades the connection, and sends events until the client disconnects or `closing` is
/// cancelled.
pub(super) fn respond(
    upgrade: WebSocketUpgrade,
    first: Option<Event>,
    events: EventStream,
    closing: CancellationToken,
) -> Response {
    let upgrade = upgrade
        .max_message_size(RECEIVED_BYTES_MAX)
        .max_frame_size(RECEIVED_BYTES_MAX);
    upgrade.on_upgrade(|mut socket| async move {
        let close_frame = tokio::select! {
            () = send_events(&mut socket, first, events) => None,
            () = closing.cancelled() => Some(CloseFrame {
                code: close_code::AWAY,
                reason: "the gateway is stopping".into(),
            }),
        };
        close(socket, close_frame).await;
    })
}

async fn send_events(socket: &mut WebSocket, first: Option<Event>, mut events: EventStream) {
    if let Some(event) = first
        && !send(socket, to_message(&event)).await
    {
        return;
    }

    let mut ping_interval = interval_at(Instant::now() + KEEP_ALIVE, KEEP_ALIVE);
    // After a slow message, the next ping is delayed instead of sent at once.
    ping_interval.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let mut is_alive = true;
    loop {
        let message = tokio::select! {
            event = events.next() => to_message(&event),
            message = socket.recv() => match message {
                Some(Ok(Message::Close(_)) | Err(_)) | None => return,
                Some(Ok(_)) => {
                    is_alive = true;
                    continue;
                }
            },
            _ = ping_interval.tick() => match std::mem::take(&mut is_alive) {
                true => Message::Ping(Vec::new().into()),
                false => return,
            },
        };

        if !send(socket, message).await {
            return;
        }
    }
}

fn to_message(event: &Event) -> Message {
    let text = serde_json::to_string(event).expect("events can be serialised");
    Message::Text(text.into())
}

/// Sends a message. Returns false if the connection is broken.
async fn send(socket: &mut WebSocket, message: Message) -> bool {
    socket.send(message).await.is_ok()
}
