//! The events of an application's documents, as server-sent events or over a WebSocket.
//!
//! A client first gets `documents`, the metadata of all documents. Then it gets `published` and
//! `deleted` events as they happen. An event has the metadata of the new version but not its
//! content; a client that needs the content reads the document.
//!
//! Each event has an id ([`EventId`]). A client that reconnects sends the last one, in the header
//! `Last-Event-ID` or, if it cannot set headers, in the parameter `last-event-id`, and gets the
//! events that it has missed:
//!
//! ```text
//! GET /v1/config/prod/user/events
//!   id: 6    event: documents  data: {"main.toml":{"version":3,…}}
//!   id: 7.1  event: published  data: {"doc":"main.toml","version":4,…}
//!                                     (connection lost; meanwhile other.toml is deleted)
//! GET /v1/config/prod/user/events     Last-Event-ID: 7.1
//!   id: 9.1  event: deleted    data: {"doc":"other.toml"}
//! ```
//!
//! If the store has compacted those events, or was restored from a backup, the client gets
//! `documents` again.
//!
//! All clients of an application share one watch of the store. The next event is only fetched when
//! the client has received the previous event, so a slow client uses the memory of one event.

use std::{convert::Infallible, time::Duration};

use axum::{
    extract::State,
    response::{
        IntoResponse, Response,
        sse::{self, KeepAlive, Sse},
    },
};
use catena_config::{AppName, Meta, center::Watch};
use catena_middleware::{
    error::Error,
    extract::Query,
    long_requests::{self, KEEP_ALIVE, Permit, UNBUFFERED},
    validate::Violation,
    websocket::Upgrade,
};
use catena_nacos::error::Result;
use futures_util::{Stream, StreamExt, stream};
use http::HeaderMap;
use serde::Serialize;
use tokio::time::{Instant, sleep_until};

use super::{event_id::EventId, extract::AppPath, router::Api, websocket};

/// Pause before a request to the store is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// An event as it is sent. Over a WebSocket, it is the JSON of a message.
#[derive(Serialize)]
pub(super) struct Event {
    id: String,
    event: &'static str,
    data: serde_json::Value,
}

impl Event {
    /// `None` if the data cannot be serialised, which does not happen with the types used here.
    fn new(id: impl ToString, event: &'static str, data: &impl Serialize) -> Option<Self> {
        let data = serde_json::to_value(data).ok()?;
        let id = id.to_string();
        Some(Self { id, event, data })
    }

    fn into_sse(self) -> sse::Event {
        let event = sse::Event::default().event(self.event);
        event.id(self.id).data(self.data.to_string())
    }
}

/// The data of a `published` event, or of a `deleted` event if there is no metadata.
#[derive(Serialize)]
struct DocumentEvent<'a> {
    doc: &'a str,
    #[serde(flatten)]
    meta: Option<&'a Meta>,
}

/// The events for one client.
pub(super) struct EventStream {
    api: Api,
    app: AppName,
    /// The last event that the client has received.
    last_sent: EventId,
    /// A watch, and the last event that was read from it. If the client left in the middle of a
    /// revision, the watch first repeats events of that revision, which are skipped.
    watch: Option<(Watch, EventId)>,
    /// After a failure, the time of the next attempt.
    retry_at: Option<Instant>,
    _permit: Permit,
}

pub(super) async fn follow(
    State(api): State<Api>,
    AppPath(app): AppPath,
    Upgrade(upgrade): Upgrade,
    headers: HeaderMap,
    query: Query,
) -> Result<Response> {
    let last_event_id = last_event_id(&headers, query)?;
    let permit = long_requests::acquire_permit()?;
    let closing = api.closing.clone();
    let mut events = EventStream {
        api,
        app,
        last_sent: last_event_id.unwrap_or(EventId::START),
        watch: None,
        retry_at: None,
        _permit: permit,
    };

    // Before the stream begins, an error can still be the response.
    let first = events.advance().await?;
    if let Some(upgrade) = upgrade {
        return Ok(websocket::respond(upgrade, first, events, closing));
    }

    let stream = stream::iter(first)
        .chain(events.into_stream())
        .map(|event| Ok::<_, Infallible>(event.into_sse()))
        .take_until(closing.cancelled_owned());
    let keep_alive = KeepAlive::new().interval(KEEP_ALIVE);
    Ok((UNBUFFERED, Sse::new(stream).keep_alive(keep_alive)).into_response())
}

/// The last event that the client has received. An invalid parameter is an error; an invalid header
/// is ignored, as the standard for server-sent events requires.
fn last_event_id(headers: &HeaderMap, mut query: Query) -> Result<Option<EventId>> {
    let parameter = query.text("last-event-id");
    query.finish()?;
    if let Some(text) = parameter {
        let id = EventId::parse(&text).ok_or_else(|| {
            let invalid = Violation::new("last-event-id", "id", "must be the id of an event");
            Error::invalid(vec![invalid])
        })?;
        return Ok(Some(id));
    }
    let header = headers.get("last-event-id");
    Ok(header.and_then(|id| EventId::parse(id.to_str().ok()?)))
}

impl EventStream {
    fn into_stream(self) -> impl Stream<Item = Event> {
        stream::unfold(self, |mut events| async move {
            let event = events.next().await;
            Some((event, events))
        })
    }

    /// The next event, however long it takes. This method is cancel safe.
    pub(super) async fn next(&mut self) -> Event {
        loop {
            if let Some(until) = self.retry_at {
                sleep_until(until).await;
                self.retry_at = None;
            }

            match self.advance().await {
                Ok(Some(event)) => return event,
                Ok(None) => {}
                Err(error) => {
                    tracing::debug!(%error, "watching configuration documents failed; trying again");
                    self.watch = None;
                    self.retry_at = Some(Instant::now() + RETRY_PAUSE);
                }
            }
        }
    }

    /// Takes one step: reads all documents, creates the watch, or waits for its next event. Returns
    /// an event if the step results in one.
    async fn advance(&mut self) -> catena_config::Result<Option<Event>> {
        if self.last_sent.revision() == 0 {
            let (documents, read_at) = self.api.center.documents(&self.app).await?;
            self.last_sent = EventId::after_revision(read_at);
            return Ok(Event::new(read_at, "documents", &documents));
        }

        let step = match self.watch {
            Some(_) => self.next_in_watch().await,
            None => self.start_watch().await.map(|()| None),
        };
        match step {
            Err(error) if is_compacted(&error) => {
                self.watch = None;
                self.last_sent = EventId::START;
                Ok(None)
            }
            step => step,
        }
    }

    async fn start_watch(&mut self) -> catena_config::Result<()> {
        let from = self.last_sent.revision();
        let watch = self.api.center.watch_app(&self.app, from).await?;
        self.watch = Some((watch, self.last_sent.start_of_revision()));
        Ok(())
    }

    /// Waits for the next event of the watch. Returns `None` if the client already has it.
    async fn next_in_watch(&mut self) -> catena_config::Result<Option<Event>> {
        let Some((watch, last_read)) = &mut self.watch else {
            return Ok(None);
        };

        let event = watch.next().await?;
        *last_read = last_read.next(event.revision);
        if *last_read <= self.last_sent {
            return Ok(None);
        }
        self.last_sent = *last_read;

        let kind = match event.meta {
            Some(_) => "published",
            None => "deleted",
        };
        let data = DocumentEvent {
            doc: &event.doc,
            meta: event.meta.as_ref(),
        };
        Ok(Event::new(self.last_sent, kind, &data))
    }
}

fn is_compacted(error: &catena_config::Error) -> bool {
    match error {
        catena_config::Error::Store(error) => error.is_compacted(),
        _ => false,
    }
}
