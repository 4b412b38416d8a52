//! A chat client for tests.

use std::time::Duration;

use catena_api::example::{Ack, Join, Leave, Message, message::Frame};
use catena_middleware::error::Error;
use catena_util::task::spawn;
use framework::fake_store::FakeStore;
use futures_util::StreamExt;
use tokio::{sync::mpsc, time::timeout};
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

use crate::chat::{ChatOptions, ChatService, ChatStream};

/// Far longer than any time limit of the service. Time is paused, so that waiting costs nothing.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);

/// A new service on this store.
pub(super) fn service(store: &FakeStore) -> ChatService {
    ChatService::new(options(store))
}

pub(super) fn options(store: &FakeStore) -> ChatOptions {
    ChatOptions::new(store.connect().kv(), "default")
}

/// A client of a service.
pub(super) struct Client {
    input: mpsc::Sender<Result<Message, Status>>,
    output: ChatStream,
}

impl Client {
    pub(super) fn connect(service: &ChatService) -> Self {
        let (input, mut messages) = mpsc::channel(1);
        let output = service
            .connect(futures_util::stream::poll_fn(move |cx| {
                messages.poll_recv(cx)
            }))
            .unwrap();
        Self { input, output }
    }

    /// Connects, joins the room `hall`, and waits for the confirmation.
    pub(super) async fn join(service: &ChatService, name: &str, after_seq: Option<u64>) -> Self {
        let mut client = Self::connect(service);
        client.send(join(name, after_seq)).await;
        let confirmed = client.next().await.frame;
        assert!(matches!(confirmed, Some(Frame::Join(_))), "{confirmed:?}");
        client
    }

    pub(super) async fn send(&self, message: Message) {
        self.input.send(Ok(message)).await.unwrap();
    }

    /// Sends a text, whose id is the text too.
    pub(super) async fn say(&self, text: &str) {
        self.send(Message {
            id: text.to_owned(),
            text: text.to_owned(),
            ..Message::default()
        })
        .await;
    }

    /// Says the numbers of a range, as fast as the limit allows, and ignores all messages that the
    /// client gets.
    pub(super) async fn say_numbers(self, numbers: std::ops::Range<u32>) {
        let Self { input, output } = self;
        let reading = AbortOnDropHandle::new(spawn(output.for_each(async |_message| {})));

        for number in numbers {
            let text = number.to_string();
            let message = Message {
                id: text.clone(),
                text,
                ..Message::default()
            };
            input.send(Ok(message)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        drop(input);

        // The stream ends when the room has all messages.
        reading.await.unwrap();
    }

    /// Finishes sending.
    pub(super) fn finish(self) -> ChatStream {
        self.output
    }

    pub(super) async fn next_result(&mut self) -> Option<Result<Message, Status>> {
        let next = timeout(STEP_TIMEOUT, self.output.next()).await;
        next.expect("no message came")
    }

    /// The next message that is not a ping.
    pub(super) async fn next(&mut self) -> Message {
        let next = async {
            loop {
                let message = self.next_result().await.expect("the stream ended").unwrap();
                if !matches!(message.frame, Some(Frame::Ping(_))) {
                    return message;
                }
            }
        };
        timeout(STEP_TIMEOUT, next).await.expect("only pings came")
    }

    /// The next message with a text.
    pub(super) async fn next_text(&mut self) -> Message {
        loop {
            let message = self.next().await;
            match message.frame {
                None => return message,
                Some(Frame::Ack(_)) => {}
                Some(frame) => panic!("unexpected {frame:?}"),
            }
        }
    }

    /// The next texts.
    pub(super) async fn texts(&mut self, count: usize) -> Vec<String> {
        let mut texts = Vec::new();
        while texts.len() < count {
            texts.push(self.next_text().await.text);
        }
        texts
    }

    pub(super) async fn next_ack(&mut self) -> Ack {
        loop {
            if let Some(Frame::Ack(ack)) = self.next().await.frame {
                return ack;
            }
        }
    }

    /// The error with which the stream ends.
    pub(super) async fn error(&mut self) -> Error {
        let ended = async {
            loop {
                if let Err(status) = self.next_result().await.expect("no error came") {
                    return status.into();
                }
            }
        };
        timeout(STEP_TIMEOUT, ended).await.expect("no error came")
    }

    /// The last message of a stream that the server ends.
    pub(super) async fn leave(&mut self) -> Leave {
        let leave = loop {
            match self.next().await.frame {
                Some(Frame::Leave(leave)) => break leave,
                Some(Frame::Ack(_)) => {}
                other => panic!("unexpected {other:?}"),
            }
        };
        assert!(self.next_result().await.is_none());
        leave
    }
}

/// A message that joins the room `hall`.
pub(super) fn join(name: &str, after_seq: Option<u64>) -> Message {
    Message {
        from: name.to_owned(),
        frame: Some(Frame::Join(Join {
            room: "hall".to_owned(),
            after_seq,
        })),
        ..Message::default()
    }
}

/// The numbers of a range, as texts.
pub(super) fn numbers(range: std::ops::Range<u32>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}
