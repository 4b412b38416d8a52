//! Passes messages between a WebSocket and a stream of a gRPC service.
//!
//! - A [`Conversation`] converts between the text messages of the client and the messages of the
//!   service.
//! - The gateway sends WebSocket pings to the client, which every browser and library answers, and
//!   disconnects a client that misses them for a minute, in which no message passes either.
//! - While one side does not read, the gateway does not read from the other side either.
//! - The client finishes its side with a message that says so, or by closing normally. Any other end
//!   cancels the call, so that the service does not take half an upload for the whole.

use std::{
    sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    task::Poll,
    time::Duration,
};

use axum::{
    extract::ws::{
        CloseFrame, Message as WsMessage, Utf8Bytes, WebSocket, WebSocketUpgrade, close_code,
    },
    response::Response,
};
use catena_middleware::{error::Error, long_requests::Permit, websocket::close};
use futures_util::{
    Sink, SinkExt, Stream, StreamExt,
    stream::{self, BoxStream},
};
use tokio::{
    sync::mpsc,
    time::{Instant, MissedTickBehavior, interval_at, timeout},
};
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// The largest text that is read at all. If a client sends a larger one, the connection is closed
/// before the whole text has arrived, so the client may not get the close frame.
const RECEIVED_BYTES_MAX: usize = 1 << 20;

/// The beginning of the WebSocket library's error for a message above [`RECEIVED_BYTES_MAX`]. The
/// text is compared, because axum does not export the type of the error.
const TOO_LARGE: &str = "Space limit exceeded";

/// Time limit for the service to process the last messages of a client that has disconnected.
const LAST_MESSAGES_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two pings.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// A client is disconnected after this many pings without an answer.
const MISSED_PINGS_MAX: u32 = 6;

/// The longest reason in a close frame.
const REASON_BYTES_MAX: usize = 123;

/// Converts between the text messages of a client and the messages of a service.
pub trait Conversation: Send + Sync + 'static {
    /// The largest text message that a client may send, in bytes.
    const MESSAGE_BYTES_MAX: usize;

    /// Whether any end of the connection finishes the client's side, as when a client leaves a chat.
    const ENDS_WITH_CONNECTION: bool = false;

    /// A message of the gRPC stream.
    type Message: Send + 'static;

    /// Parses a text of the client. `None` ends the client's side of the stream, and the service
    /// can still send messages. An error names the position and the cause.
    fn parse(&self, text: &str) -> Result<Option<Self::Message>, String>;

    /// Decides what to do with a message of the service.
    fn receive(&self, message: Self::Message) -> Result<MessageAction<Self::Message>, Error>;

    /// The close frame when the service has ended the stream without an error.
    fn end(&self) -> CloseFrame {
        close_frame(close_code::NORMAL, "")
    }
}

/// What to do with a message of the service.
pub enum MessageAction<M> {
    /// Send this text to the client.
    Deliver(Utf8Bytes),
    /// Send this reply to the service.
    Reply(M),
}

/// What both directions know about the client.
#[derive(Default)]
struct ClientState {
    /// The pings since the last message in either direction.
    unanswered: AtomicU32,
    /// Whether the gateway waits for the service, and so does not read the client's answers.
    is_reading_paused: AtomicBool,
    /// Whether the client has finished its side.
    has_finished: AtomicBool,
}

impl ClientState {
    /// Counts a ping. Returns false if the client has not answered the earlier ones.
    fn count_ping(&self) -> bool {
        self.is_reading_paused.load(Relaxed)
            || self.unanswered.fetch_add(1, Relaxed) < MISSED_PINGS_MAX
    }

    fn on_message(&self) {
        self.unanswered.store(0, Relaxed);
    }
}

/// A stream of a gRPC service.
pub struct GrpcStream<M> {
    /// Takes the messages for the service. `None` ends the client's side of the stream.
    pub sender: mpsc::Sender<Option<M>>,
    /// The messages of the service.
    pub messages: BoxStream<'static, Result<M, Status>>,
}

/// Creates the client's side of a gRPC stream: the sender for [`GrpcStream`], and the stream of
/// messages for the service.
pub fn request_stream<C: Conversation>() -> (
    mpsc::Sender<Option<C::Message>>,
    impl Stream<Item = C::Message> + Send + 'static,
) {
    // While the service does not read, the gateway does not read from the client either.
    let (sender, mut receiver) = mpsc::channel(1);
    let messages = stream::poll_fn(move |cx| match receiver.poll_recv(cx) {
        // The client has not finished. Dropping the response cancels the call, and drops this stream.
        Poll::Ready(None) if !C::ENDS_WITH_CONNECTION => Poll::Pending,
        polled => polled.map(Option::flatten),
    });
    (sender, messages)
}

/// Upgrades the connection, and passes messages until one side ends or `closing` is cancelled.
pub fn respond<C: Conversation>(
    upgrade: WebSocketUpgrade,
    conversation: C,
    stream: GrpcStream<C::Message>,
    closing: CancellationToken,
    permit: Permit,
) -> Response {
    let GrpcStream {
        sender,
        mut messages,
    } = stream;

    let upgrade = upgrade
        .max_message_size(RECEIVED_BYTES_MAX)
        .max_frame_size(RECEIVED_BYTES_MAX);
    upgrade.on_upgrade(|mut socket| async move {
        let _permit = permit;
        let client = ClientState::default();
        let close_frame = tokio::select! {
            ended = relay(&mut socket, &conversation, &sender, &mut messages, &client) => ended,
            () = closing.cancelled() => {
                Some(close_frame(close_code::AWAY, "the gateway is stopping"))
            }
        };

        let end_call = async move {
            if C::ENDS_WITH_CONNECTION || client.has_finished.load(Relaxed) {
                // The service ends the stream when it has processed all messages of the client.
                let _already_ended = tokio::join!(sender.send(None), read_to_end(&mut messages));
            }
            drop(messages);
        };
        let _late = tokio::join!(
            close(socket, close_frame),
            timeout(LAST_MESSAGES_TIMEOUT, end_call)
        );
    })
}

/// Passes messages until one side ends. Returns the close frame to send, if the client is still
/// connected.
async fn relay<C: Conversation>(
    socket: &mut WebSocket,
    conversation: &C,
    sender: &mpsc::Sender<Option<C::Message>>,
    messages: &mut BoxStream<'static, Result<C::Message, Status>>,
    client: &ClientState,
) -> Option<CloseFrame> {
    let (to_client, from_client) = socket.split();
    tokio::select! {
        ended = send_to_service(from_client, conversation, sender, client) => ended,
        ended = deliver(to_client, conversation, messages, sender, client) => ended,
    }
}

/// Passes the client's messages to the service.
async fn send_to_service<C: Conversation>(
    mut from_client: impl Stream<Item = Result<WsMessage, axum::Error>> + Unpin,
    conversation: &C,
    sender: &mpsc::Sender<Option<C::Message>>,
    client: &ClientState,
) -> Option<CloseFrame> {
    let refuse_large = || {
        let reason = format!("a message can have up to {} bytes", C::MESSAGE_BYTES_MAX);
        Some(close_frame(close_code::SIZE, &reason))
    };
    while let Some(message) = from_client.next().await {
        client.on_message();
        let text = match message {
            Ok(WsMessage::Text(text)) if text.len() > C::MESSAGE_BYTES_MAX => {
                return refuse_large();
            }
            Ok(WsMessage::Text(text)) => text,
            Ok(WsMessage::Binary(_)) => {
                let reason = "binary messages are not supported, send JSON as text";
                return Some(close_frame(close_code::UNSUPPORTED, reason));
            }
            Ok(WsMessage::Ping(_) | WsMessage::Pong(_)) => continue,
            Ok(WsMessage::Close(frame)) => {
                // A browser sends 1001 when its page is closed, and no code for `close()`.
                let is_normal = frame.is_none_or(|frame| frame.code == close_code::NORMAL);
                client.has_finished.fetch_or(is_normal, Relaxed);
                return None;
            }
            Err(error) if error.to_string().starts_with(TOO_LARGE) => return refuse_large(),
            // The message is malformed, or the connection is lost.
            Err(error) => return Some(close_frame(close_code::PROTOCOL, &error.to_string())),
        };

        let message = match conversation.parse(&text) {
            Ok(message) => message,
            Err(error) => return Some(close_frame(close_code::INVALID, &error)),
        };

        client.has_finished.fetch_or(message.is_none(), Relaxed);
        client.is_reading_paused.store(true, Relaxed);
        if sender.send(message).await.is_err() {
            // The service has ended the stream, and `deliver` returns the reason.
            return std::future::pending().await;
        }

        client.on_message();
        client.is_reading_paused.store(false, Relaxed);
    }
    None
}

/// Passes the service's messages to the client, and pings the client.
async fn deliver<C: Conversation>(
    mut to_client: impl Sink<WsMessage> + Unpin,
    conversation: &C,
    messages: &mut BoxStream<'static, Result<C::Message, Status>>,
    sender: &mpsc::Sender<Option<C::Message>>,
    client: &ClientState,
) -> Option<CloseFrame> {
    let mut pings = interval_at(Instant::now() + PING_INTERVAL, PING_INTERVAL);
    // After a delay, one ping is sent, not all that were missed.
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        let message = tokio::select! {
            message = messages.next() => match message {
                Some(Ok(message)) => match conversation.receive(message) {
                    Ok(MessageAction::Deliver(text)) => {
                        // Pings wait behind unread messages. The timeout of writes ends a client that
                        // reads nothing.
                        client.on_message();
                        WsMessage::Text(text)
                    }
                    Ok(MessageAction::Reply(reply)) => {
                        // A reply, such as a pong, only tells the service that the client is
                        // connected. If the channel is full, a waiting message does that too.
                        let _full = sender.try_send(Some(reply));
                        continue;
                    }
                    Err(error) => return Some(error_frame(&error)),
                },
                Some(Err(status)) => return Some(error_frame(&status.into())),
                None => return Some(conversation.end()),
            },
            _ = pings.tick() => match client.count_ping() {
                true => WsMessage::Ping(Vec::new().into()),
                false => return None,
            },
        };

        if to_client.send(message).await.is_err() {
            // The client is gone, but `send_to_service` may still have messages from it.
            let _late = timeout(LAST_MESSAGES_TIMEOUT, read_to_end(messages)).await;
            return None;
        }
    }
}

/// Reads and drops the messages until the service ends the stream.
async fn read_to_end<M>(messages: &mut BoxStream<'static, Result<M, Status>>) {
    while let Some(Ok(_unread)) = messages.next().await {}
}

/// The close frame for an error of the service.
fn error_frame(error: &Error) -> CloseFrame {
    let code = match error.code() {
        429 | 503 | 504 => close_code::AGAIN,
        400..500 => close_code::POLICY,
        _ => close_code::ERROR,
    };
    close_frame(code, &format!("{}: {}", error.reason(), error.message()))
}

/// A close frame. A reason above `REASON_BYTES_MAX` is truncated.
pub fn close_frame(code: u16, reason: &str) -> CloseFrame {
    CloseFrame {
        code,
        reason: reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].into(),
    }
}

#[cfg(test)]
mod tests {
    use axum::{Router, routing::get};
    use futures_util::sink;
    use tokio::{
        io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
        net::{TcpListener, TcpStream},
    };

    use super::*;

    /// Passes texts on unchanged.
    struct Texts;

    impl Conversation for Texts {
        const MESSAGE_BYTES_MAX: usize = 100;

        type Message = String;

        fn parse(&self, text: &str) -> Result<Option<String>, String> {
            Ok(Some(text.to_owned()))
        }

        fn receive(&self, message: String) -> Result<MessageAction<String>, Error> {
            Ok(MessageAction::Deliver(message.into()))
        }
    }

    /// Simulates a client that sends this number of texts and answers no pings. Returns how the
    /// conversation ends, or `None` if it has not ended after some minutes.
    async fn end_without_pongs(texts: usize) -> Option<Option<CloseFrame>> {
        // The service never reads from `_input`.
        let (sender, _input) = request_stream::<Texts>();
        let texts = (0..texts).map(|_| Ok::<_, axum::Error>(WsMessage::Text("hi".into())));
        let from_client = stream::iter(texts).chain(stream::pending());
        let mut messages = stream::pending::<Result<String, Status>>().boxed();
        let pings = ClientState::default();
        let ended = async {
            tokio::select! {
                ended = send_to_service(from_client, &Texts, &sender, &pings) => ended,
                ended = deliver(sink::drain(), &Texts, &mut messages, &sender, &pings) => ended,
            }
        };
        timeout(Duration::from_secs(300), ended).await.ok()
    }

    #[tokio::test(start_paused = true)]
    async fn a_missing_pong_counts_only_while_the_gateway_reads_from_the_client() {
        assert_eq!(end_without_pongs(0).await, Some(None));
        // The second text waits for the service, and so do the client's answers.
        assert_eq!(end_without_pongs(2).await, None);
    }

    /// The WebSocket library refuses the text, so the test needs a real connection.
    #[tokio::test]
    async fn a_text_above_the_limit_of_the_library_is_too_large() {
        let handler = |upgrade: WebSocketUpgrade| async move {
            let (sender, _input) = request_stream::<Texts>();
            let messages = stream::pending::<Result<String, Status>>().boxed();
            let stream = GrpcStream { sender, messages };
            let permit = catena_middleware::long_requests::acquire_permit().unwrap();
            respond(upgrade, Texts, stream, CancellationToken::new(), permit)
        };
        let router = Router::new().route("/", get(handler));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        catena_util::task::spawn(async { axum::serve(listener, router).await });

        let mut client = BufReader::new(TcpStream::connect(address).await.unwrap());
        let handshake = "GET / HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\n\
                         upgrade: websocket\r\nsec-websocket-version: 13\r\n\
                         sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
        client.write_all(handshake.as_bytes()).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(client.read_line(&mut head).await.unwrap(), 0, "{head}");
        }
        // The head of a text frame ends with the length and a mask.
        let mut frame_head = vec![0x81_u8, 0xff];
        frame_head.extend((RECEIVED_BYTES_MAX as u64 + 1).to_be_bytes());
        frame_head.extend([0_u8; 4]);
        client.write_all(&frame_head).await.unwrap();
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert_eq!(received[2..4], close_code::SIZE.to_be_bytes());
    }

    #[test]
    fn close_code_tells_whether_to_try_again() {
        for (status, code) in [
            (Status::unavailable("x"), close_code::AGAIN),
            (Status::resource_exhausted("x"), close_code::AGAIN),
            (Status::invalid_argument("x"), close_code::POLICY),
            (Status::internal("x"), close_code::ERROR),
        ] {
            let frame = error_frame(&status.clone().into());
            assert_eq!(frame.code, code, "{status}");
        }
    }

    #[test]
    fn long_reasons_are_cut_between_characters() {
        let frame = close_frame(close_code::POLICY, &"房".repeat(100));
        assert_eq!(frame.reason.as_str(), "房".repeat(41));
    }

    #[tokio::test]
    async fn client_ends_its_side_while_the_service_still_sends() {
        let (sender, messages) = request_stream::<Texts>();
        let sent = async {
            sender.send(Some("1".into())).await.unwrap();
            sender.send(Some("2".into())).await.unwrap();
            sender.send(None).await.unwrap();
        };
        let (received, ()) = tokio::join!(messages.collect::<Vec<_>>(), sent);
        assert_eq!(received, ["1", "2"]);
    }
}
