//! `GET /chat`: the chat page, and a WebSocket to the chat service.
//!
//! A browser that opens this path gets a chat page. A WebSocket at the same path exchanges messages
//! with `example.ChatService`:
//!
//! ```text
//!   browser ── {"room":"lobby","from":"ann","text":"hi"} ──► gateway ── example.Message ──► chat service
//! ```
//!
//! - Each text message is one `example.Message` in protobuf's JSON format: names are in
//!   `lowerCamelCase`, 64-bit numbers are strings, and fields with their default value are absent.
//! - If the request has a token, its subject replaces `from`.
//! - The gateway answers the `Ping` messages of the chat service. It sends WebSocket pings to the
//!   client, which every browser and library answers, and disconnects a client that misses them for a minute.
//! - While a client does not read, the gateway does not read from the chat service either, so the
//!   service's policy for slow readers applies.
//!
//! The gateway closes the WebSocket with one of these codes. The reason explains it.
//!
//! | code | why | what to do |
//! |---|---|---|
//! | 1000 | the client left the room | |
//! | 1001, 1012 | the gateway or the chat service is stopping | connect again, with `afterSeq` |
//! | 1002, 1003, 1007, 1008, 1009 | the client sent something that is not allowed | correct it |
//! | 1011, 1013 | the chat service failed, is unavailable, or limits the message rate | connect again later |

mod conversation;
mod json;

use std::sync::Arc;

use axum::{Extension, Router, extract::State, response::Response};
use catena_api::example::chat_service_client::ChatServiceClient;
use catena_app::Identity;
use catena_middleware::{Transport, error::Result, long_requests, websocket::Upgrade};
use catena_transcode::relay;
use tokio_util::sync::CancellationToken;

use self::{conversation::Chat, json::JsonCache};
use crate::{
    endpoints::{CHAT, CHAT_SCRIPT},
    page,
};

/// The path. [`RouteLimits`](catena_middleware::RouteLimits) must exempt it from time limits.
pub const PATH: &str = "/chat";

/// The state of the handlers.
#[derive(Clone)]
struct ChatState {
    service: ChatServiceClient<Transport>,
    json: Arc<JsonCache>,
    closing: CancellationToken,
}

/// The routes. `transport` calls the chat service, and must have no time limit.
/// WebSockets are closed when `closing` is cancelled.
pub fn router(transport: Transport, closing: CancellationToken) -> Router {
    let chat = ChatState {
        service: ChatServiceClient::new(transport),
        json: Arc::new(JsonCache::new()),
        closing,
    };
    Router::new()
        .route(CHAT.path, CHAT.to(open))
        .route(
            CHAT_SCRIPT.path,
            CHAT_SCRIPT.to(async || page::script(include_str!("page.js"))),
        )
        .with_state(chat)
}

async fn open(
    State(chat): State<ChatState>,
    sender: Option<Extension<Identity>>,
    Upgrade(upgrade): Upgrade,
) -> Result<Response> {
    let Some(upgrade) = upgrade else {
        return Ok(page::html(include_str!("page.html")));
    };
    let permit = long_requests::acquire_permit()?;
    // If this fails, the client gets an ordinary error response instead of a WebSocket.
    let stream = conversation::open(chat.service).await?;
    Ok(relay::respond(
        upgrade,
        Chat::new(chat.json, sender.map(|Extension(sender)| sender)),
        stream,
        chat.closing,
        permit,
    ))
}
