//! Messages from a watch stream to its client.

use catena_api::{Event, etcd::etcdserverpb as pb};
use prost::Message;

/// One message to a client. It becomes one or more `WatchResponse`s.
#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// The id of the watch; -1 for a progress notification of the whole stream.
    pub watch_id: i64,
    /// Revision for the header; 0 leaves it out.
    pub revision: i64,
    /// The content.
    pub kind: DeliveryKind,
}

/// The kinds of messages.
#[derive(Clone, Debug, PartialEq)]
pub enum DeliveryKind {
    /// Events of one watch. All events of a revision are in the same message.
    Events {
        /// The events, ordered by revision and sub-revision.
        events: Vec<Event>,
        /// Whether the client allows the response to be split into fragments.
        fragment: bool,
    },
    /// A progress notification: every event up to `revision` has been delivered.
    Progress,
    /// A compaction has removed events that the watch still needed. The watch receives nothing
    /// more. Its id stays in use until the client cancels it.
    Compacted {
        /// The compacted revision.
        compact_revision: i64,
    },
}

impl Delivery {
    /// Bytes of the encoded events, with their previous pairs.
    pub(super) fn event_bytes(&self) -> usize {
        match &self.kind {
            DeliveryKind::Events { events, .. } => events.iter().map(Message::encoded_len).sum(),
            DeliveryKind::Progress | DeliveryKind::Compacted { .. } => 0,
        }
    }

    /// The responses to send, without cluster id, member id and term. There are several if the
    /// watch allows fragments and one response would have `limit_bytes` or more.
    pub fn into_responses(self, limit_bytes: usize) -> Vec<pb::WatchResponse> {
        let mut response = pb::WatchResponse {
            header: header(self.revision),
            watch_id: self.watch_id,
            ..Default::default()
        };

        match self.kind {
            DeliveryKind::Progress => vec![response],
            DeliveryKind::Compacted { compact_revision } => {
                response.canceled = true;
                response.compact_revision = compact_revision;
                vec![response]
            }
            DeliveryKind::Events { events, fragment } => {
                response.events = events;
                let splits = fragment && response.events.len() > 1;
                match splits && response.encoded_len() >= limit_bytes {
                    true => split(response, limit_bytes),
                    false => vec![response],
                }
            }
        }
    }
}

/// A header that contains only a revision.
pub(super) fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader {
        revision,
        ..Default::default()
    })
}

/// Splits a response. Each fragment has at least one event, and more as long as it stays below the
/// limit.
fn split(mut response: pb::WatchResponse, limit_bytes: usize) -> Vec<pb::WatchResponse> {
    let events = std::mem::take(&mut response.events);
    response.fragment = true;

    let head_bytes = response.encoded_len();
    let mut fragments = Vec::new();
    let mut fragment = response.clone();
    let mut bytes = head_bytes;
    for event in events {
        let len = event.encoded_len();
        // One byte for the tag, then the length.
        let event_bytes = 1 + prost::length_delimiter_len(len) + len;
        if !fragment.events.is_empty() && bytes + event_bytes >= limit_bytes {
            fragments.push(std::mem::replace(&mut fragment, response.clone()));
            bytes = head_bytes;
        }
        bytes += event_bytes;
        fragment.events.push(event);
    }

    fragment.fragment = false;
    fragments.push(fragment);
    fragments
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use catena_api::{EventType, KeyValueView};

    use super::*;

    fn event(value_bytes: usize) -> Event {
        let kv = KeyValueView {
            key: "k".into(),
            value: Bytes::from(vec![7; value_bytes]),
            ..KeyValueView::default()
        };
        Event::new(EventType::Put, &kv.encode(), None)
    }

    fn fragments(sizes: &[usize], fragment: bool, limit: usize) -> Vec<Vec<usize>> {
        let delivery = Delivery {
            watch_id: 3,
            revision: 9,
            kind: DeliveryKind::Events {
                events: sizes.iter().map(|size| event(*size)).collect(),
                fragment,
            },
        };

        let responses = delivery.into_responses(limit);
        for (i, response) in responses.iter().enumerate() {
            assert_eq!(response.fragment, i + 1 < responses.len());
            assert_eq!((response.watch_id, &response.header), (3, &header(9)));
            assert!(response.encoded_len() < limit || response.events.len() == 1 || !fragment);
        }

        let value = |event: &Event| event.kv().map_or(0, |kv| kv.value().len());
        responses
            .iter()
            .map(|fragment| fragment.events.iter().map(value).collect())
            .collect()
    }

    #[test]
    fn only_too_large_responses_are_split() {
        assert_eq!(fragments(&[10, 10, 10], true, 1000), [vec![10, 10, 10]]);
        assert_eq!(fragments(&[300, 300], false, 500), [vec![300, 300]]);
        assert_eq!(fragments(&[300, 300], true, 500), [vec![300], vec![300]]);
        assert_eq!(fragments(&[900], true, 500), [vec![900]]);
        assert_eq!(
            fragments(&[100, 100, 100, 900, 100, 100], true, 500),
            [vec![100, 100, 100], vec![900], vec![100, 100]]
        );
    }
}
