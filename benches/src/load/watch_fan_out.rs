//! Watch fan-out: watchers, puts, and the delay until events arrive.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use catena_api::etcd::etcdserverpb as pb;
use pb::watch_request::RequestUnion;

use super::{
    Keys, PUT, Workload, put,
    requests::{Fields, Value, put_message},
    value,
};
use crate::{
    histogram::Histogram,
    wire::{Connection, More},
};

/// The gRPC path of Watch.
const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// Each value begins with the time of the put, in nanoseconds.
const TIMESTAMP_BYTES: usize = 8;
/// Field numbers in WatchResponse, Event and KeyValue.
const EVENTS: u32 = 11;
const EVENT_KV: u32 = 2;
const KV_VALUE: u32 = 5;

/// Sends a request to watch `[key, end)`, or only `key` if `end` is empty.
pub(super) fn watch(connection: &mut Connection, key: bytes::Bytes, range_end: bytes::Bytes) {
    let create = pb::WatchCreateRequest {
        key,
        range_end,
        ..Default::default()
    };
    let request = pb::WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let mut message = Vec::new();
    put_message(&request, &mut message);
    connection.call(WATCH, &message, More::Follows);
}

/// Clients put a number of keys in turn, and each watcher watches one of them on its own stream. A
/// put's value contains the time at which it was sent.
#[derive(Debug)]
pub(crate) struct WatchFanOut {
    keys: Keys,
    watchers: usize,
    connections: usize,
    start: Instant,
    /// Events of puts before this time are ignored. It is relative to the start.
    from: Duration,
    next: usize,
    /// Delay from sending a put to receiving its event.
    pub(crate) delays: Histogram,
    /// Partially received messages, by connection and stream.
    parts: HashMap<(usize, u32), Vec<u8>>,
}

impl WatchFanOut {
    /// Distributes the watchers over all keys and connections.
    pub(crate) fn new(keys: Keys, watchers: usize, connections: usize, from: Duration) -> Self {
        Self {
            keys,
            watchers,
            connections,
            start: Instant::now(),
            from,
            next: 0,
            delays: Histogram::default(),
            parts: HashMap::new(),
        }
    }

    fn message(&mut self, message: &[u8]) {
        let now = self.start.elapsed();
        for timestamp in timestamps(message) {
            if timestamp >= self.from {
                self.delays.record(now.saturating_sub(timestamp));
            }
        }
    }
}

/// The times contained in the events of a watch response.
fn timestamps(message: &[u8]) -> impl Iterator<Item = Duration> {
    let within = |wanted| {
        move |(tag, value)| match value {
            Value::Bytes(bytes) if tag == wanted => Some(bytes),
            Value::Bytes(_) | Value::Number(_) => None,
        }
    };
    Fields(message)
        .filter_map(within(EVENTS))
        .filter_map(move |event| Fields(event).find_map(within(EVENT_KV)))
        .filter_map(move |kv| Fields(kv).find_map(within(KV_VALUE)))
        .filter_map(|value| value.first_chunk())
        .map(|timestamp| Duration::from_nanos(u64::from_be_bytes(*timestamp)))
}

impl Workload for WatchFanOut {
    fn begin(&mut self, index: usize, connection: &mut Connection) {
        for watcher in (index..self.watchers).step_by(self.connections) {
            let key = self.keys.key(watcher % self.keys.count);
            watch(connection, key, bytes::Bytes::new());
        }
    }

    fn send(&mut self, _client: usize, connection: &mut Connection, _open: Option<u32>) -> u32 {
        let timestamp = u64::try_from(self.start.elapsed().as_nanos()).expect("runs are short");
        let mut value = value(256).to_vec();
        value[..TIMESTAMP_BYTES].copy_from_slice(&timestamp.to_be_bytes());
        let key = self.keys.key(self.next % self.keys.count);
        self.next += 1;
        let mut message = Vec::with_capacity(512);
        put_message(&put(key, value.into()), &mut message);
        connection.call(PUT, &message, More::Ends)
    }

    fn other(&mut self, connection: usize, stream: u32, bytes: &[u8], last: bool) {
        let partial = self.parts.remove(&(connection, stream));
        match (partial, last) {
            (None, true) => self.message(bytes),
            (partial, last) => {
                let mut message = partial.unwrap_or_default();
                message.extend_from_slice(bytes);
                if last {
                    self.message(&message);
                } else {
                    self.parts.insert((connection, stream), message);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use catena_api::{Event, KeyValueView};
    use prost::Message;

    use super::*;

    #[test]
    fn timestamps_are_read_from_every_event() {
        let event = |nanos: u64| {
            let value = [&nanos.to_be_bytes()[..], b"rest"].concat();
            let kv = KeyValueView {
                key: "key".into(),
                create_revision: 1,
                mod_revision: 2,
                version: 2,
                value: value.into(),
                lease: 0,
            };
            Event::new(catena_api::EventType::Put, &kv.encode(), None)
        };

        let response = pb::WatchResponse {
            header: Some(pb::ResponseHeader::default()),
            watch_id: 3,
            events: vec![event(5), event(1 << 40)],
            ..Default::default()
        };
        let found: Vec<_> = timestamps(&response.encode_to_vec()).collect();
        assert_eq!(found, [5, 1 << 40].map(Duration::from_nanos));
    }
}
