//! WebSockets as bidirectional streams.

use std::sync::Arc;

use bytes::Bytes;
use catena_middleware::error::Error;
use futures_util::StreamExt;

use super::{client::Messages, request::RequestFields, response::ResponseFormat};
use crate::relay::{Conversation, MessageAction};

/// Converts the text messages of a WebSocket to the messages of a gRPC method. The query and the
/// path set the same fields in each message. An empty text ends the client's side of the stream.
pub(super) struct WebSocketTranscoder {
    pub(super) fields: RequestFields,
}

impl Conversation for WebSocketTranscoder {
    const MESSAGE_BYTES_MAX: usize = 512 << 10;

    /// An encoded message for the service, or a result of [`to_json`] for the client.
    type Message = Bytes;

    fn parse(&self, text: &str) -> Result<Option<Bytes>, String> {
        if text.is_empty() {
            return Ok(None);
        }
        let mut types = self.fields.binding().types.resolver();
        let message = self
            .fields
            .message(&Bytes::copy_from_slice(text.as_bytes()), &mut types);
        Ok(Some(message.map_err(describe)?.into()))
    }

    fn receive(&self, json: Bytes) -> Result<MessageAction<Bytes>, Error> {
        Ok(MessageAction::Deliver(
            json.try_into().map_err(Error::internal)?,
        ))
    }
}

/// Converts the messages of a service to JSON. A [`Conversation`] cannot, because the conversion may
/// wait for reflection.
pub(super) fn to_json(messages: Messages, format: ResponseFormat) -> Messages {
    let format = Arc::new(format);
    Box::pin(messages.then(move |message| {
        let format = format.clone();
        async move {
            let message = message.map_err(|status| format.plain_error(status))?;
            Ok(format.json(message).await?)
        }
    }))
}

/// The violations of an error, or else its message.
fn describe(error: Error) -> String {
    match error.violations() {
        [] => error.message().to_owned(),
        violations => {
            let messages = violations.iter().map(|violation| &*violation.message);
            messages.collect::<Vec<_>>().join("; ")
        }
    }
}
