//! [`Message`]: what an outbox and a queue carry.

use std::collections::BTreeMap;

use catena_middleware::error::{Error, Reason, Result};
use catena_telemetry::trace::Span;
use serde::{Serialize, de::DeserializeOwned};

use crate::{message_trace, now_ms};

/// A message breaks a limit, or its payload cannot be read.
pub static INVALID_MESSAGE: Reason = Reason::new(
    400,
    "INVALID_MESSAGE",
    "消息不正确",
    "the message is invalid",
);

/// The largest payload. With its headers, a message stays below Kafka's default limit of 1 MiB.
const PAYLOAD_BYTES_MAX: usize = 256 << 10;

/// The most bytes in all headers of a message.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// The longest key, and the longest id.
const KEY_BYTES_MAX: usize = 255;

/// The longest name of a topic or group. The name of a dead-letter topic has one of each, and Kafka
/// allows 249 characters.
const NAME_BYTES_MAX: usize = 120;

/// In a shared queue, the topics of a namespace begin with this text, the namespace and a dot.
pub const NAMESPACE_PREFIX: &str = "catena-ns.";

/// The first byte of a stored message.
const FORMAT: u8 = 1;

/// A message for a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// Copies of a message have the same id, by which consumers recognise them.
    pub id: String,
    /// Up to 120 letters, digits, `-`, `_` and `.`.
    pub topic: String,
    /// Messages of a topic with the same key are delivered in order. 1 to 255 bytes.
    pub key: String,
    /// Up to 256 KiB.
    pub payload: Vec<u8>,
    /// Up to 16 KiB in all. Names that begin with `catena-` are reserved.
    pub headers: BTreeMap<String, String>,
}

impl Message {
    /// A message with a new id. Within a request or a handler, its headers have the trace.
    pub fn new(topic: &str, key: impl Into<String>, payload: impl Into<Vec<u8>>) -> Self {
        let mut message = Self {
            // The time comes first, so that new rows of the barrier are next to each other.
            id: format!("{:011x}{:016x}", now_ms(), rand::random::<u64>()),
            topic: topic.to_owned(),
            key: key.into(),
            payload: payload.into(),
            headers: BTreeMap::new(),
        };
        if let Some(span) = Span::current() {
            message.set_trace(&span);
        }
        message
    }

    /// A message whose payload is a value as JSON.
    pub fn json(topic: &str, key: impl Into<String>, value: &impl Serialize) -> Result<Self> {
        let payload = serde_json::to_vec(value).map_err(Error::internal)?;
        Ok(Self::new(topic, key, payload))
    }

    /// Reads the payload as JSON.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.payload)
            .map_err(|error| Error::of(&INVALID_MESSAGE).with_source(error))
    }

    /// Checks the limits of the fields.
    pub fn check(&self) -> Result<()> {
        check_name("topic", &self.topic)?;
        for (field, text) in [("key", &self.key), ("id", &self.id)] {
            if text.is_empty() || text.len() > KEY_BYTES_MAX || text.contains('\0') {
                return Err(invalid(format!(
                    "the {field} of a message must have 1 to {KEY_BYTES_MAX} bytes, and no NUL"
                )));
            }
        }

        // A dead letter gets further headers, and must stay valid.
        let headers = self
            .headers
            .iter()
            .filter(|(name, _)| !["catena-error", "catena-only-for"].contains(&name.as_str()));
        let bytes = |is_trace: bool| -> usize {
            let headers = headers.clone();
            let headers = headers
                .filter(|(name, _)| message_trace::HEADERS.contains(&name.as_str()) == is_trace);
            headers.map(|(name, text)| name.len() + text.len()).sum()
        };

        for (field, bytes, max) in [
            ("payload", self.payload.len(), PAYLOAD_BYTES_MAX),
            ("headers", bytes(false), HEADER_BYTES_MAX),
            (
                "trace headers",
                bytes(true),
                message_trace::HEADER_BYTES_MAX,
            ),
        ] {
            if bytes > max {
                return Err(invalid(format!(
                    "a message has {bytes} bytes in its {field}; the limit is {max}"
                )));
            }
        }

        match self.headers.keys().any(|name| name.contains('\0')) {
            true => Err(invalid(
                "the name of a header must not contain NUL".to_owned(),
            )),
            false => Ok(()),
        }
    }

    /// The form in tables: the byte 1; then id, topic, key, payload, and the name and value of each
    /// header, each after its length as a little-endian `u32`.
    #[doc(hidden)]
    pub fn encode(&self) -> Vec<u8> {
        let mut encoded = Vec::with_capacity(self.payload.len() + 128);
        encoded.push(FORMAT);

        let mut add = |field: &[u8]| {
            encoded.extend_from_slice(&(field.len() as u32).to_le_bytes());
            encoded.extend_from_slice(field);
        };
        add(self.id.as_bytes());
        add(self.topic.as_bytes());
        add(self.key.as_bytes());
        add(&self.payload);

        for (name, text) in &self.headers {
            add(name.as_bytes());
            add(text.as_bytes());
        }
        encoded
    }

    /// Reads the result of [`encode`](Self::encode).
    #[doc(hidden)]
    pub fn decode(encoded: &[u8]) -> Result<Self> {
        let decode = || {
            let rest = &mut encoded.strip_prefix(&[FORMAT])?;
            let mut message = Self {
                id: text(rest)?,
                topic: text(rest)?,
                key: text(rest)?,
                payload: field(rest)?,
                headers: BTreeMap::new(),
            };
            while !rest.is_empty() {
                message.headers.insert(text(rest)?, text(rest)?);
            }
            Some(message)
        };
        decode().ok_or_else(|| Error::internal("a stored message is damaged"))
    }
}

fn field(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let (length, after) = rest.split_first_chunk()?;
    let (field, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    *rest = after;
    Some(field.to_vec())
}

fn text(rest: &mut &[u8]) -> Option<String> {
    String::from_utf8(field(rest)?).ok()
}

/// Checks the name of a topic or of a consumer group. `kind` says which of them it is.
#[doc(hidden)]
pub fn check_name(kind: &str, name: &str) -> Result<()> {
    let max = match name.ends_with(".dead") {
        true => 2 * NAME_BYTES_MAX + ".".len() + ".dead".len(),
        false => NAME_BYTES_MAX,
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);

    // The prefix of a namespace does not count.
    let prefixed = name.strip_prefix(NAMESPACE_PREFIX);
    let prefixed = prefixed.and_then(|rest| rest.split_once('.'));
    let own = prefixed.map_or(name, |(_, own)| own);
    match (1..=max).contains(&own.len()) && name.bytes().all(is_allowed) && !name.starts_with('.') {
        true => Ok(()),
        false => Err(invalid(format!(
            "invalid {kind} {name:?}: use 1 to {NAME_BYTES_MAX} letters, digits, `-`, `_` and `.`, and no `.` at the start"
        ))),
    }
}

fn invalid(text: String) -> Error {
    Error::of(&INVALID_MESSAGE).with_message(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_form_stays_readable() {
        let mut message = Message::new("t", "é", [0, 255]);
        message.id = "7".to_owned();
        message.headers.insert("a".to_owned(), String::new());
        let stored =
            b"\x01\x01\0\0\x007\x01\0\0\0t\x02\0\0\0\xc3\xa9\x02\0\0\0\0\xff\x01\0\0\0a\0\0\0\0";
        assert_eq!(message.encode(), stored);
        assert_eq!(Message::decode(stored).unwrap(), message);
        assert!(Message::decode(&stored[..stored.len() - 1]).is_err());
    }

    #[test]
    fn messages_beyond_the_limits_are_refused() {
        assert_eq!(
            Message::new("a.b-c_D", "k", vec![0; PAYLOAD_BYTES_MAX]).check(),
            Ok(())
        );

        for (message, expected) in [
            (Message::new("a b", "k", ""), "invalid topic"),
            (Message::new("..", "k", ""), "invalid topic"),
            (Message::new("t", "", ""), "the key"),
            (Message::new("t", "k".repeat(256), ""), "the key"),
            (
                Message::new("t", "k", vec![0; PAYLOAD_BYTES_MAX + 1]),
                "payload",
            ),
        ] {
            let error = message.check().unwrap_err();
            assert!(error.message().contains(expected), "{error}");
        }
    }
}
