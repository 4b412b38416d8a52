//! The handlers, and what the chat service declares for gateways.

use std::sync::Arc;

use axum::{Extension, Router, extract::State, response::Response};
use catena_api::example::chat_service_client::ChatServiceClient;
use catena_app::{
    Identity, Outbound,
    auth::Operation,
    balanced_transport,
    module::rest::{Routes, page},
};
use catena_middleware::{Transport, error::Result, long_requests, websocket::Upgrade};
use catena_transcode::relay;
use http::Method;
use tokio_util::sync::CancellationToken;

use super::{
    conversation::{self, Chat},
    json::JsonCache,
    table::{CHAT, CHAT_SCRIPT},
};

pub(in crate::chat) static ROUTES: Routes = Routes {
    tag: "chat",
    table: &[&CHAT, &CHAT_SCRIPT],
    operations,
    handlers: |context, _outbound| {
        let app = context.app();
        let transport =
            balanced_transport(app.built_in_channel("chat")?, &Outbound::without_limit());
        Ok(router(transport, app.closing()))
    },
};

pub(in crate::chat) fn operations() -> Vec<Operation> {
    let routes = vec![(Method::GET, CHAT.path.to_owned())];
    vec![Operation::new("example.ChatService/BidirectionalChat", routes).websocket()]
}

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
