//! Converts between messages and Kafka's records.

use std::collections::BTreeMap;

use catena_data::{Message, murmur2};
use catena_telemetry::panic;
use rdkafka::{
    Message as _,
    message::{BorrowedMessage, Header, Headers, OwnedHeaders},
    producer::FutureRecord,
};

use crate::{Delivery, queue::partition_of};

/// The header with the id of a message.
const ID: &str = "catena-id";

/// The longest key or id that [`Message::check`] accepts.
const KEY_BYTES_MAX: usize = 255;

pub(super) fn encode(message: &Message, partitions: usize) -> FutureRecord<'_, str, [u8]> {
    let headers = message.headers.iter().map(|(name, text)| (&**name, text));
    let headers = headers.chain([(ID, &message.id)]);
    let headers = headers.fold(OwnedHeaders::new(), |headers, (key, text)| {
        let value = Some(text);
        headers.insert(Header { key, value })
    });
    FutureRecord::to(&message.topic)
        .partition(partition_of(&message.key, partitions) as i32)
        .key(message.key.as_str())
        .payload(message.payload.as_slice())
        .headers(headers)
}

/// A record of another producer gets the same id and key each time it is read.
pub(super) fn decode(record: &BorrowedMessage<'_>) -> Delivery {
    let (partition, offset) = (record.partition().cast_unsigned(), record.offset());
    let mut headers = headers(record);
    let id = headers.remove(ID).filter(|id| is_valid(id));

    // The time tells apart the records of a topic that was deleted and created again.
    let time = record.timestamp().to_millis().unwrap_or(0);
    let id = id.unwrap_or_else(|| format!("kafka-{partition}-{offset}-{time}"));

    let key = record.key().filter(|key| !key.is_empty());
    let key = key.map_or_else(|| id.clone(), text_of_key);
    let mut message = Message::new(record.topic(), key, record.payload().unwrap_or_default());
    (message.id, message.headers) = (id, headers);
    Delivery {
        message,
        partition,
        offset,
        sent_ms: record.timestamp().to_millis(),
    }
}

fn headers(record: &BorrowedMessage<'_>) -> BTreeMap<String, String> {
    let Some(headers) = record.headers() else {
        return BTreeMap::new();
    };
    // rdkafka panics if a name is not UTF-8, which Kafka's protocol forbids.
    let get = |index| panic::catch(|| headers.try_get(index)).ok()?;
    let text = |Header { key, value }: Header<'_, &[u8]>| {
        let value = String::from_utf8_lossy(value.unwrap_or_default());
        (key.to_owned(), value.into_owned())
    };
    (0..headers.count()).filter_map(get).map(text).collect()
}

fn is_valid(key: &str) -> bool {
    (1..=KEY_BYTES_MAX).contains(&key.len()) && !key.contains('\0')
}

/// A binary or long key becomes its first bytes and its hash, in hexadecimal.
fn text_of_key(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) if is_valid(text) => text.to_owned(),
        _ => {
            let start = catena_util::hex(&key[..key.len().min(120)]);
            format!("{start}-{:08x}", murmur2(key))
        }
    }
}
