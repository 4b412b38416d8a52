//! The chat service: rooms whose messages are in the store. So clients of different processes share
//! rooms, and messages survive restarts.
//!
//! ```text
//!   client ──► session ──► store: /chat/v1/{namespace}/{room}/messages/{sender}/{id}
//!                            │
//!              one watch per room and process
//!                            ▼
//!                        room log  5 6 7 8 9 ──► sessions of this process ──► clients
//! ```
//!
//! - A message is a key that is created once. Its `seq` is the revision that created the key. So
//!   the store determines the order, and a message that is sent again with the same id changes
//!   nothing (`room_store.rs`).
//! - Instead of a text, or together with it, a message can have a *frame*: a request or a notice
//!   for the other side, such as `Join`, `Ping` or `Ack` (`proto/example/chat.proto`). Frames are
//!   not stored.
//! - Each process has one watch for each room with clients. It fills a short log of the latest
//!   messages (`room.rs`, `room_log.rs`).
//! - Each client has a position in its room. It reads from the log, or from the store if the log no
//!   longer has the messages that it needs (`reader.rs`). A slow client does not delay others. To
//!   resume, a client reads from an earlier position.
//! - A session receives, delivers and sends heartbeats in one task, which ends with the response
//!   stream (`session.rs`, `receive.rs`, `deliver.rs`, `heartbeat.rs`).
//!
//! Limits: a text has up to [`TEXT_BYTES_MAX`] bytes, and the names of rooms and senders and the
//! ids of messages up to [`NAME_BYTES_MAX`]. A client sends up to [`MESSAGES_PER_SECOND`]. A room
//! keeps its last [`HISTORY_MAX`] messages. It is deleted 7 to 8 days after its last client has
//! left.

mod deliver;
mod heartbeat;
mod metrics;
mod module;
mod options;
mod rate_limit;
mod reader;
mod receive;
pub mod rest;
mod room;
mod room_log;
mod room_store;
mod service;
mod session;
#[cfg(test)]
mod tests;
mod validate;

use catena_middleware::error::Reason;

pub use metrics::ChatMetrics;
#[doc(hidden)]
pub use module::ChatModule;
pub use options::{ChatOptions, SlowReaderPolicy};
pub use rate_limit::MESSAGES_PER_SECOND;
pub use room_store::HISTORY_MAX;
pub use service::ChatService;
pub use session::ChatStream;
pub use validate::{NAME_BYTES_MAX, TEXT_BYTES_MAX};

/// The first message neither joins a room nor names one.
pub static JOIN_REQUIRED: Reason = Reason::new(
    412,
    "JOIN_REQUIRED",
    "请先加入房间",
    "join a room first, or name one in the message",
);

/// A stream has one room, and this message is for another one.
pub static ALREADY_JOINED: Reason = Reason::new(
    412,
    "ALREADY_JOINED",
    "此流已加入房间，请为其他房间打开新的流",
    "this stream has joined a room already, open another stream for another room",
);

/// The name of the room is missing, too long, or has control characters.
pub static INVALID_ROOM: Reason = Reason::new(
    400,
    "INVALID_ROOM",
    "房间名须为1至128字节，且不含控制字符",
    "the name of a room must have 1 to 128 bytes and no control characters",
);

/// The name of the sender is missing, too long, or has control characters.
pub static INVALID_SENDER: Reason = Reason::new(
    400,
    "INVALID_SENDER",
    "发送者名须为1至128字节，且不含控制字符",
    "the name of the sender must have 1 to 128 bytes and no control characters",
);

/// The id of the message is too long, or has control characters.
pub static INVALID_MESSAGE_ID: Reason = Reason::new(
    400,
    "INVALID_MESSAGE_ID",
    "消息标识不能超过128字节或含有控制字符",
    "the id of a message must have at most 128 bytes and no control characters",
);

/// The room has another message of this sender with the same id.
pub static MESSAGE_ID_REUSED: Reason = Reason::new(
    409,
    "MESSAGE_ID_REUSED",
    "该消息标识已用于另一条消息",
    "the room has another message with this id, use a new id for each message",
);

/// The message has neither a text nor a frame, such as a `Join`.
pub static EMPTY_MESSAGE: Reason =
    Reason::new(400, "EMPTY_MESSAGE", "消息不能为空", "the message is empty");

/// The text is too long.
pub static TEXT_TOO_LONG: Reason = Reason::new(
    400,
    "TEXT_TOO_LONG",
    "消息不能超过4096字节",
    "the text of a message must have at most 4096 bytes",
);

/// The client sends too many messages.
pub static TOO_MANY_MESSAGES: Reason = Reason::new(
    429,
    "TOO_MANY_MESSAGES",
    "每秒最多发送20条消息",
    "a client may send at most 20 messages per second",
);

/// The client reads more slowly than the room's messages arrive. Only with
/// [`SlowReaderPolicy::Disconnect`].
pub static SLOW_CONSUMER: Reason = Reason::new(
    429,
    "SLOW_CONSUMER",
    "客户端读取过慢",
    "the client reads too slowly, join again after the last message that it received",
);

/// The client no longer answers.
pub static PEER_LOST: Reason = Reason::new(
    503,
    "PEER_LOST",
    "客户端无响应",
    "the client did not respond to two pings",
);
