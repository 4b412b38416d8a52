//! `GET /chat`: the chat page, and a WebSocket to the chat service.
//!
//! A browser that opens this path gets a chat page. A WebSocket at the same path exchanges messages
//! with `example.ChatService`:
//!
//! ```text
//!   browser ── {"room":"lobby","from":"ann","text":"hi"} ──► gateway ── example.Message ──► chat service
//! ```
//!
//! - Each text message is one `example.Message` in protobuf's JSON format: names are in
//!   `lowerCamelCase`, 64-bit numbers are strings, and fields with their default value are absent.
//! - If the request has a token, its subject replaces `from`.
//! - The gateway answers the `Ping` messages of the chat service. It sends WebSocket pings to the
//!   client, which every browser and library answers, and disconnects a client that misses them for a minute.
//! - While a client does not read, the gateway does not read from the chat service either, so the
//!   service's policy for slow readers applies.
//!
//! The gateway closes the WebSocket with one of these codes. The reason explains it.
//!
//! | code | why | what to do |
//! |---|---|---|
//! | 1000 | the client left the room | |
//! | 1001, 1012 | the gateway or the chat service is stopping | connect again, with `afterSeq` |
//! | 1002, 1003, 1007, 1008, 1009 | the client sent something that is not allowed | correct it |
//! | 1011, 1013 | the chat service failed, is unavailable, or limits the message rate | connect again later |

mod conversation;
mod handlers;
mod json;
mod table;

pub use handlers::router;
pub(super) use handlers::{ROUTES, operations};
