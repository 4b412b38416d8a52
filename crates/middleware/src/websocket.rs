//! The opening and closing handshakes of WebSockets.

use std::time::Duration;

use axum::extract::{
    FromRequestParts,
    ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade},
};
use http::request::Parts;
use tokio::time::timeout;

use crate::{
    error::{Error, Result},
    protocol::is_websocket,
    validate::Violation,
};

/// Time limit for the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The WebSocket handshake, if the client requested one.
pub struct Upgrade(pub Option<WebSocketUpgrade>);

impl<S: Send + Sync> FromRequestParts<S> for Upgrade {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self> {
        if !is_websocket(&parts.headers) {
            return Ok(Self(None));
        }
        let upgrade = WebSocketUpgrade::from_request_parts(parts, state).await;
        let upgrade = upgrade.map_err(|rejection| {
            let malformed = Violation::new("upgrade", "websocket", rejection.body_text());
            Error::invalid(vec![malformed])
        })?;
        Ok(Self(Some(upgrade)))
    }
}

/// Performs the closing handshake: sends a close frame, or replies to the client's, and waits until
/// the connection is closed.
pub async fn close(mut socket: WebSocket, close_frame: Option<CloseFrame>) {
    let handshake = async {
        // Sending and receiving fail if the client has disconnected already, which is fine.
        let _sent = socket.send(Message::Close(close_frame)).await;
        while let Some(Ok(_)) = socket.recv().await {}
    };
    // If the client does not reply in time, the connection is dropped.
    let _late = timeout(CLOSE_TIMEOUT, handshake).await;
}
