//! Server streams as server-sent events, or as lines of JSON.

use std::{convert::Infallible, future::ready, sync::Arc, time::Duration};

use axum::{
    body::Body,
    response::{
        IntoResponse, Response,
        sse::{Event, KeepAlive, Sse},
    },
};
use bytes::Bytes;
use catena_middleware::{
    RequestContext,
    admit::body,
    error::Result,
    long_requests::{KEEP_ALIVE, Permit, UNBUFFERED},
};
use futures_util::{StreamExt, stream};
use http::{HeaderMap, header};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::ResponseFormat;
use crate::{
    client::{Call, Messages},
    metadata,
};

/// The content type of server-sent events.
const EVENTS: &str = "text/event-stream";

/// How long the response waits for the first message of the service. If the service fails within
/// this time, the error determines the HTTP status.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether the client accepts server-sent events.
pub fn accepts_events(headers: &HeaderMap) -> bool {
    let mut accepted = headers.get_all(header::ACCEPT).iter();
    accepted.any(|kinds| kinds.to_str().is_ok_and(|kinds| kinds.contains(EVENTS)))
}

/// Sends the messages of a service until the client leaves or `closing` is cancelled.
pub(crate) async fn respond(
    mut call: Call,
    format: ResponseFormat,
    as_events: bool,
    closing: CancellationToken,
    permit: Permit,
) -> Result<Response<Body>> {
    let first = match timeout(FIRST_MESSAGE_TIMEOUT, call.message()).await {
        Ok(Err(status)) => return Err(format.call_error(status, call).await),
        Ok(Ok(first)) => first,
        Err(_late) => None,
    };

    let metadata = metadata::of_call(&call);
    let writer = Arc::new(Writer {
        format,
        context: RequestContext::current(),
        _permit: permit,
    });

    // An `EventSource` reconnects if the event `end` is missing. Lines have no such mark.
    let rest = if as_events {
        call.into_messages()
    } else {
        fail_at_closing(call, closing.clone())
    };
    let replies = stream::iter(first.map(Ok)).chain(rest);
    let replies = replies.then(move |message| writer.clone().write(message));
    Ok(match as_events {
        true => {
            let event = |(id, reply): (Option<i64>, Bytes)| {
                let event = Event::default().data(String::from_utf8_lossy(&reply));
                match id {
                    Some(id) => event.id(id.to_string()),
                    None => event,
                }
            };

            // A page must close its `EventSource` at this event. Otherwise, the browser repeats
            // the request.
            let end = Event::default().event("end").data("{}");
            let events = replies.map(event).chain(stream::once(ready(end)));
            let events = events.take_until(closing.cancelled_owned());
            let keep_alive = KeepAlive::new().interval(KEEP_ALIVE);
            let events = Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(keep_alive);
            (UNBUFFERED, metadata, events).into_response()
        }
        false => {
            let lines = replies.map(|(_, reply)| [&reply[..], b"\n"].concat());
            let content_type = [(header::CONTENT_TYPE, "application/x-ndjson")];
            let body = Body::from_stream(lines.map(Ok::<_, Infallible>));
            (UNBUFFERED, metadata, content_type, body).into_response()
        }
    })
}

/// The remaining messages, which end with an error if the gateway stops.
fn fail_at_closing(call: Call, closing: CancellationToken) -> Messages {
    Box::pin(stream::try_unfold(
        (call, closing),
        async |(mut call, closing)| {
            let message = closing.run_until_cancelled(call.message()).await;
            let message = message.ok_or_else(super::download::stopped)??;
            Ok(message.map(|message| (message, (call, closing))))
        },
    ))
}

/// Writes the messages of a response.
struct Writer {
    format: ResponseFormat,
    /// The context of the request, which errors refer to.
    context: Option<Arc<RequestContext>>,
    _permit: Permit,
}

impl Writer {
    /// The JSON of a message or of an error, as in a response of its own, after the id of its event.
    async fn write(self: Arc<Self>, message: Result<Bytes, Status>) -> (Option<i64>, Bytes) {
        let id = message
            .as_ref()
            .ok()
            .and_then(|message| self.format.event_id(message));

        let json = async {
            let error = match message {
                Ok(message) => match self.format.json(message).await {
                    Ok(json) => return json,
                    Err(error) => error,
                },
                Err(status) => self.format.error(status).await,
            };
            // The body is in memory.
            body::read(error.into_response().into_body())
                .await
                .unwrap_or_default()
        };

        match &self.context {
            Some(context) => (id, context.clone().scope(json).await),
            None => (id, json.await),
        }
    }
}
