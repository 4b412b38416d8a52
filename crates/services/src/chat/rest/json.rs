//! Chat messages in protobuf's JSON format.

use std::sync::LazyLock;

use axum::extract::ws::Utf8Bytes;
use catena_api::example::Message;
use parking_lot::Mutex;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};

static MESSAGE: LazyLock<MessageDescriptor> = LazyLock::new(|| {
    let services = DescriptorPool::decode(catena_api::SERVICES);
    let services = services.expect("the descriptors were generated from valid files");
    let message = services.get_message_by_name("example.Message");
    message.expect("the descriptors contain the chat service")
});

/// The number of messages in a [`JsonCache`]. The clients of a room get a message at almost the
/// same time, so few are enough. The longest message takes 25 KB as JSON.
const CACHED_MESSAGES: usize = 64;

/// The latest messages as JSON. All clients in a room get the same messages, and share their JSON.
pub(super) struct JsonCache([Mutex<Option<(Message, Utf8Bytes)>>; CACHED_MESSAGES]);

impl JsonCache {
    pub(super) fn new() -> Self {
        Self([const { Mutex::new(None) }; CACHED_MESSAGES])
    }

    /// Converts a message to JSON, unless another client has just got the same message.
    pub(super) fn format(&self, message: &Message) -> Utf8Bytes {
        // Messages without a number, such as an `Ack`, are for one client only.
        if message.seq == 0 {
            return format(message).into();
        }

        let index = (message.seq % CACHED_MESSAGES as u64) as usize;
        let mut cached = self.0[index].lock();
        // After a restore of the store, another message can have the same number.
        if let Some((known, json)) = &*cached
            && known == message
        {
            return json.clone();
        }

        let json = Utf8Bytes::from(format(message));
        *cached = Some((message.clone(), json.clone()));
        json
    }
}

/// Parses a message. The error names the position and the cause.
pub(super) fn parse(text: &str) -> Result<Message, String> {
    let mut json = serde_json::Deserializer::from_str(text);
    let message = DynamicMessage::deserialize(MESSAGE.clone(), &mut json);
    let message = message.and_then(|message| json.end().map(|()| message));
    let message = message.map_err(|error| error.to_string())?;
    message.transcode_to().map_err(|error| error.to_string())
}

fn format(message: &Message) -> String {
    let mut dynamic = DynamicMessage::new(MESSAGE.clone());
    let copied = dynamic.transcode_from(message);
    copied.expect("the type was generated from the same file");
    serde_json::to_string(&dynamic).expect("a chat message is valid JSON")
}

#[cfg(test)]
mod tests {
    use catena_api::example::{Join, message::Frame};

    use super::*;

    fn join() -> Message {
        Message {
            room: "lobby".to_owned(),
            seq: u64::MAX,
            frame: Some(Frame::Join(Join {
                after_seq: Some(0),
                ..Join::default()
            })),
            ..Message::default()
        }
    }

    #[test]
    fn messages_are_in_protobufs_json_format() {
        let text = r#"{"room":"lobby","seq":"18446744073709551615","join":{"afterSeq":"0"}}"#;
        assert_eq!(format(&join()), text);
        assert_eq!(parse(text).unwrap(), join());
        let alternative =
            r#" {"room": "lobby", "seq": 18446744073709551615, "join": {"after_seq": 0}} "#;
        assert_eq!(parse(alternative).unwrap(), join());
    }

    #[test]
    fn clients_share_the_json_of_a_message() {
        let message = |text: &str| Message {
            seq: 7,
            text: text.to_owned(),
            ..Message::default()
        };
        let cache = JsonCache::new();
        let [first, second] = [(); 2].map(|()| cache.format(&message("hi")));
        assert_eq!(first.as_str(), r#"{"text":"hi","seq":"7"}"#);
        assert_eq!(first.as_ptr(), second.as_ptr());
        let other = cache.format(&message("other"));
        assert_eq!(other.as_str(), r#"{"text":"other","seq":"7"}"#);
    }

    #[test]
    fn errors_name_the_cause() {
        for (text, cause) in [
            ("hello", "expected value"),
            ("{\"room\":\"a\"} {}", "trailing characters"),
            ("{\"rooom\":\"a\"}", "rooom"),
            ("{\"seq\":-1}", "too small"),
            ("[]", "map"),
        ] {
            let error = parse(text).unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
