//! The conversation of a browser with the chat service.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::extract::ws::{CloseFrame, close_code};
use catena_api::example::{Message, Pong, chat_service_client::ChatServiceClient, message::Frame};
use catena_app::Identity;
use catena_middleware::{
    Transport,
    error::{Error, reasons},
};
use catena_transcode::relay::{
    Conversation, GrpcStream, MessageAction, close_frame, request_stream,
};
use futures_util::StreamExt;
use tokio::time::timeout;

use super::json::{self, JsonCache};

/// Time limit for the chat service to accept a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// Opens a stream of the chat service.
pub(super) async fn open(
    mut service: ChatServiceClient<Transport>,
) -> Result<GrpcStream<Message>, Error> {
    let (sender, input) = request_stream::<Chat>();
    let response = timeout(OPEN_TIMEOUT, service.bidirectional_chat(input)).await;
    let response = response.map_err(|_late| Error::of(&reasons::DEADLINE_EXCEEDED))??;
    Ok(GrpcStream {
        sender,
        messages: response.into_inner().boxed(),
    })
}

/// Answers the `Ping` messages of the chat service, and passes all others on.
pub(super) struct Chat {
    json: Arc<JsonCache>,
    /// The client, if it has sent a token. The chat service may run without authentication.
    sender: Option<Identity>,
    /// Whether the last message was a `Leave`, with which the service announces that it stops.
    service_is_stopping: AtomicBool,
}

impl Chat {
    pub(super) fn new(json: Arc<JsonCache>, sender: Option<Identity>) -> Self {
        Self {
            json,
            sender,
            service_is_stopping: AtomicBool::new(false),
        }
    }
}

impl Conversation for Chat {
    /// The chat service has lower limits for the fields, but JSON can write one byte as six, such
    /// as `\u0001`.
    const MESSAGE_BYTES_MAX: usize = 32 << 10;

    const ENDS_WITH_CONNECTION: bool = true;

    type Message = Message;

    fn parse(&self, text: &str) -> Result<Option<Message>, String> {
        let mut message = json::parse(text)?;
        if let Some(sender) = &self.sender {
            sender.user_id().clone_into(&mut message.from);
        }
        Ok(Some(message))
    }

    fn receive(&self, message: Message) -> Result<MessageAction<Message>, Error> {
        if let Some(Frame::Ping(_)) = message.frame {
            return Ok(MessageAction::Reply(Message {
                frame: Some(Frame::Pong(Pong {})),
                ..Message::default()
            }));
        }
        let is_leave = matches!(message.frame, Some(Frame::Leave(_)));
        self.service_is_stopping.store(is_leave, Relaxed);
        Ok(MessageAction::Deliver(self.json.format(&message)))
    }

    fn end(&self) -> CloseFrame {
        match self.service_is_stopping.load(Relaxed) {
            true => close_frame(close_code::RESTART, "the chat service is stopping"),
            false => close_frame(close_code::NORMAL, ""),
        }
    }
}
