//! Receives the messages of a client.

use std::{
    error::Error as _,
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use catena_api::example::{Ack, Join, Message, Pong, message::Frame};
use catena_middleware::error::{Error, Result, reasons};
use catena_util::now_ms;
use futures_util::Stream;
use tokio::{sync::oneshot, time::Instant};
use tonic::{Code, Status};

use super::{
    ALREADY_JOINED, JOIN_REQUIRED, MESSAGE_ID_REUSED, TOO_MANY_MESSAGES,
    rate_limit::RateLimit,
    reader::{Reader, join_notice},
    room::Room,
    session::{Session, frame, unavailable},
    validate,
};

/// The room of a client, and the name under which it sends.
struct Membership {
    room: Arc<Room>,
    sender: String,
}

/// Handles the messages that a client sends.
struct MessageHandler<'a> {
    session: &'a Session,
    rate: RateLimit,
    membership: Option<Membership>,
    /// Passes the client's position in its room to [`Session::deliver`].
    joined: Option<oneshot::Sender<Reader>>,
    /// The `seq` of the last message that the client has added to the room.
    last_seq: u64,
}

impl Session {
    /// Handles the client's messages in order. Ends when the client breaks a rule, when its connection
    /// is lost, or when it has finished before it joined a room.
    pub(super) async fn receive<S>(&self, input: S, joined: oneshot::Sender<Reader>) -> Result<()>
    where
        S: Stream<Item = Result<Message, Status>> + Send,
    {
        let mut handler = MessageHandler {
            session: self,
            rate: RateLimit::new(Instant::now()),
            membership: None,
            joined: Some(joined),
            last_seq: 0,
        };

        let mut input = pin!(input);
        while let Some(message) = handler.next(input.as_mut()).await {
            let message = match message {
                Ok(message) => message,
                // The connection is lost, or the client has cancelled the call.
                Err(status) if status.code() == Code::Cancelled || status.source().is_some() => {
                    return Ok(());
                }
                // The message is too long or cannot be decoded, and the client is still there.
                Err(status) => {
                    let error = Error::of(&reasons::BAD_REQUEST);
                    return Err(error.with_message(status.message().to_owned()));
                }
            };

            self.activity.on_message(&message);
            let is_last = matches!(message.frame, Some(Frame::Leave(_)));
            handler.handle(message).await?;
            if is_last {
                break;
            }
        }

        let Some(Membership { room, .. }) = handler.membership else {
            return Ok(());
        };

        // The client still gets the messages that were sent before it finished, its own included.
        let end_seq = room.log().borrow().last_seq().max(handler.last_seq);
        let _already_set = self.end_seq.set(end_seq);
        std::future::pending().await
    }
}

impl MessageHandler<'_> {
    async fn next<S: Stream>(&mut self, mut input: Pin<&mut S>) -> Option<S::Item> {
        let mut was_idle = false;
        let message = poll_fn(|cx| {
            let message = input.as_mut().poll_next(cx);
            was_idle |= message.is_pending();
            message
        });
        let message = message.await;
        if was_idle {
            self.rate.after_idle(Instant::now());
        }
        message
    }

    async fn handle(&mut self, mut message: Message) -> Result<()> {
        let frame = message.frame.take();
        let has_frame = frame.is_some();
        match frame {
            Some(Frame::Join(join)) => self.join(&mut message, join).await?,
            Some(Frame::Ping(_)) => self.send(Frame::Pong(Pong {})).await,
            Some(Frame::Pong(_) | Frame::Leave(_) | Frame::Ack(_)) | None => {}
        }
        match has_frame && message.text.is_empty() {
            true => Ok(()),
            false => self.publish(message).await,
        }
    }

    async fn join(&mut self, message: &mut Message, join: Join) -> Result<()> {
        if self.membership.is_some() {
            return Err(Error::of(&ALREADY_JOINED));
        }
        if !join.room.is_empty() {
            message.room = join.room;
        }
        if !message.from.is_empty() {
            validate::sender(&message.from)?;
        }

        let reader = self.enter(&message.room, join.after_seq).await?;
        let confirmation = join_notice(&message.room, reader.seq());
        // Before the first message of the room.
        let _disconnected = self.session.outbox.send(Ok(Arc::new(confirmation))).await;
        self.start_delivery(reader);
        self.remember_sender(&message.from);
        Ok(())
    }

    /// Enters a room, and returns the client's position there.
    async fn enter(&mut self, name: &str, after: Option<u64>) -> Result<Reader> {
        validate::room(name)?;
        let room = self.session.service.rooms.get(name);
        room.wait_until_open().await.map_err(unavailable)?;
        let reader = Reader::new(room.clone(), after);
        *self.session.delivered_seq.lock() = Some(reader.seq());
        self.membership = Some(Membership {
            room,
            sender: String::new(),
        });
        Ok(reader)
    }

    fn start_delivery(&mut self, reader: Reader) {
        if let Some(joined) = self.joined.take() {
            let _ended = joined.send(reader);
        }
    }

    fn remember_sender(&mut self, name: &str) {
        if let Some(membership) = &mut self.membership
            && !name.is_empty()
        {
            name.clone_into(&mut membership.sender);
        }
    }

    /// Adds a text to the room.
    async fn publish(&mut self, mut message: Message) -> Result<()> {
        if !self.rate.take(Instant::now()) {
            let error = Error::of(&TOO_MANY_MESSAGES);
            return Err(error.with_retry_after(Duration::from_secs(1)));
        }

        validate::text(&message.text)?;
        validate::message_id(&message.id)?;

        let room = self.identify(&mut message).await?;
        let id = message.id.clone();
        if id.is_empty() {
            message.id = format!("{:032x}", rand::random::<u128>());
        }
        if message.sent_at_ms <= 0 {
            message.sent_at_ms = now_ms();
        }

        let added = room.add(message).await.map_err(unavailable)?;
        let seq = added.ok_or_else(|| Error::of(&MESSAGE_ID_REUSED))?;
        self.session.service.metrics.received.inc();
        self.last_seq = self.last_seq.max(seq);
        if !id.is_empty() {
            self.send(Frame::Ack(Ack { id, seq })).await;
        }
        room.trim_sometimes().await;
        Ok(())
    }

    /// Returns the room of a message, and fills in its sender. Joins the room if the client has not
    /// joined one.
    async fn identify(&mut self, message: &mut Message) -> Result<Arc<Room>> {
        if self.membership.is_none() {
            if message.room.is_empty() {
                return Err(Error::of(&JOIN_REQUIRED));
            }
            validate::sender(&message.from)?;
            let reader = self.enter(&message.room, None).await?;
            self.start_delivery(reader);
        }
        self.remember_sender(&message.from);

        let Some(Membership { room, sender }) = &self.membership else {
            return Err(Error::of(&JOIN_REQUIRED));
        };
        if !message.room.is_empty() && message.room != room.name() {
            return Err(Error::of(&ALREADY_JOINED));
        }

        validate::sender(sender)?;
        message.from.clone_from(sender);
        Ok(room.clone())
    }

    /// Sends a frame. While the client does not read, this waits, and so does the client's input.
    async fn send(&self, content: Frame) {
        // If the client is gone, the session is about to be cancelled.
        let message = Arc::new(frame(content));
        let _disconnected = self.session.outbox.send(Ok(message)).await;
    }
}
