//! Calls over a WebSocket, with one JSON message in each WebSocket message.
//!
//! Browsers cannot set headers on a WebSocket. So as in etcd, the token may also be given as the
//! subprotocols `Bearer, TOKEN`, or in the cookie `token`.

use std::{sync::Arc, time::Duration};

use axum::{
    extract::{
        FromRequestParts,
        ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code},
    },
    response::Response,
};
use bytes::Bytes;
use futures_util::{
    FutureExt, SinkExt, StreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderMap, HeaderValue, header, request::Parts};
use prost_reflect::MethodDescriptor;
use tokio::{sync::mpsc, time::timeout};
use tonic::Status;

use crate::{
    Gateway, Reservation,
    call::{Call, Transport},
    error,
    json_writer::PIECE_BYTES,
};

/// Size limit of a message to the client. Unlike an HTTP response, it must be in memory as a whole.
const SENT_BYTES_MAX: usize = 16 << 20;

/// A client that has not read a message within this time is disconnected.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Time limit for the client's part of the closing handshake.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Initial size of the read buffer. Most clients send one small request, and then only listen.
const READ_BUFFER_BYTES: usize = 4 << 10;

/// A message to the client, with a memory reservation if the message is large.
type Outgoing = (String, Option<Reservation>);

/// Whether a request is the opening handshake of a WebSocket.
pub(crate) fn is_requested(headers: &HeaderMap) -> bool {
    let upgrade = headers.get(header::UPGRADE);
    upgrade.is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// Answers the handshake, and then makes the call.
pub(crate) async fn upgrade(
    gateway: Arc<Gateway>,
    rpc: &'static MethodDescriptor,
    mut head: Parts,
) -> Result<Response, Status> {
    let upgrade = WebSocketUpgrade::from_request_parts(&mut head, &()).await;
    let upgrade = upgrade
        .map_err(|rejection| Status::invalid_argument(rejection.body_text()))?
        .protocols(["Bearer"])
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_frame_size(gateway.json_bytes_max)
        .max_message_size(gateway.json_bytes_max);

    if let Some(authorization) = browser_authorization(&head.headers) {
        head.headers.insert(header::AUTHORIZATION, authorization);
    }

    // While the service does not read, the gateway does not read from the client either.
    let (requests, mut receiver) = mpsc::channel(1);
    let body = stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(Ok);
    let responses = async move {
        match Call::prepare(&gateway, rpc, &head, body.boxed(), Transport::WebSocket).await {
            Ok(call) => messages(gateway, call),
            Err(status) => stream::iter([(error::body(&status), None)]).boxed(),
        }
    };
    let responses = responses.flatten_stream().boxed();
    Ok(upgrade.on_upgrade(|socket| relay(socket, requests, responses).map(drop)))
}

/// The header `Authorization` for a token in the cookie or in the subprotocols.
pub(crate) fn browser_authorization(headers: &HeaderMap) -> Option<HeaderValue> {
    let text = |name| headers.get(name)?.to_str().ok();
    let mut cookies = text(header::COOKIE).unwrap_or_default().split(';');
    let token = cookies
        .find_map(|cookie| cookie.trim().strip_prefix("token="))
        .or_else(|| text(header::SEC_WEBSOCKET_PROTOCOL)?.strip_prefix("Bearer,"))?;
    HeaderValue::try_from(format!("Bearer {}", token.trim())).ok()
}

/// The response messages of a call. If the call fails, the last message is the error.
fn messages(gateway: Arc<Gateway>, call: Call) -> BoxStream<'static, Outgoing> {
    let messages = stream::unfold(Some((gateway, call)), |state| async move {
        let (gateway, mut call) = state?;
        let last = match next_message(&gateway, &mut call).await.transpose()? {
            Ok(message) => return Some((message, Some((gateway, call)))),
            Err(status) if call.is_stream() => error::stream_line(&status),
            Err(status) => error::body(&status),
        };
        Some(((last, None), None))
    });
    messages.boxed()
}

async fn next_message(gateway: &Gateway, call: &mut Call) -> Result<Option<Outgoing>, Status> {
    let (mut json, mut reservation) = (String::new(), None);
    while let Some(piece) = call.next().await? {
        json.push_str(&piece.json);
        if json.len() > SENT_BYTES_MAX {
            let text = format!("a WebSocket message cannot have more than {SENT_BYTES_MAX} bytes");
            return Err(Status::resource_exhausted(text));
        }
        if json.len() > PIECE_BYTES {
            reservation.get_or_insert_with(|| gateway.backend.reserve_for_response())(json.len())?;
        }
        if piece.ends_message {
            return Ok(Some((json, reservation)));
        }
    }
    Ok(None)
}

/// Passes messages until the call ends. Returns `None` if the client disconnects first.
async fn relay(
    mut socket: WebSocket,
    requests: mpsc::Sender<Bytes>,
    mut responses: BoxStream<'static, Outgoing>,
) -> Option<()> {
    let mut waiting = None;
    loop {
        tokio::select! {
            received = socket.recv(), if waiting.is_none() => match received?.ok()? {
                Message::Text(text) => waiting = Some(Bytes::from(text)),
                Message::Binary(bytes) => waiting = Some(bytes),
                // The library has queued a reply to the control frame. Replies must not pile up if
                // the client does not read them.
                _control => timeout(SEND_TIMEOUT, socket.flush()).await.ok()?.ok()?,
            },
            // If the service takes no more requests, they are discarded.
            slot = requests.reserve(), if waiting.is_some() => {
                if let (Some(request), Ok(slot)) = (waiting.take(), slot) {
                    slot.send(request);
                }
            }
            response = responses.next() => {
                let Some((mut json, _reservation)) = response else {
                    break;
                };
                json.truncate(json.trim_end().len());
                timeout(SEND_TIMEOUT, socket.send(Message::text(json))).await.ok()?.ok()?;
            }
        }
    }

    drop(responses);
    timeout(CLOSE_TIMEOUT, close(socket)).await.ok()?
}

async fn close(mut socket: WebSocket) -> Option<()> {
    let frame = CloseFrame {
        code: close_code::NORMAL,
        reason: "".into(),
    };
    socket.send(Message::Close(Some(frame))).await.ok()?;
    while let Some(Ok(_)) = socket.recv().await {}
    Some(())
}
