//! [`Watcher`]: a stream of watches that resume after their last event.
//!
//! Every write to a watched range ends with the range's last key. So the version of that key shows
//! whether events are missing or repeated, and only the last event of a response is decoded.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use catena_api::{
    KeyValueView,
    etcd::etcdserverpb::{self as pb, watch_request::RequestUnion},
};
use framework::message;
use tokio::time::sleep;

use crate::growth::workloads::{
    client::Client,
    data::{self, END, OBJECTS, SETTING_COUNT},
    grpc::{Stream, Summary},
    plan::DURATION,
};

/// The pause of a slow watcher after each response. It catches up at the end of the trial.
const SLOW_PAUSE: Duration = Duration::from_millis(500);

pub(crate) struct Watcher {
    client: Client,
    watches: Watches,
}

impl Watcher {
    /// Watches each setting, alternately as a key and as a prefix.
    pub(crate) fn quiet(client: Client) -> Self {
        let watch = |index: usize| {
            let key = data::setting_key(index);
            let range = if index.is_multiple_of(2) {
                message::get(key)
            } else {
                data::prefix(&key)
            };
            Watch::new(range, 1)
        };
        let watches = Watches::new((0..SETTING_COUNT).map(watch).collect());
        Self { client, watches }
    }

    /// Watches all objects.
    pub(crate) fn wide(client: Client) -> Self {
        let watches = Watches::new(vec![Watch::new(data::prefix(OBJECTS), 2)]);
        Self { client, watches }
    }

    pub(crate) fn kind(&self) -> &'static str {
        self.client.kind
    }

    /// Creates the watches at the current revision.
    pub(crate) async fn start(mut self) -> Result<Self> {
        let current = self
            .client
            .read(&message::get(data::setting_key(0)))
            .await?;
        let revision = data::revision(current.message.header)?;
        for watch in &mut self.watches.all {
            watch.revision = revision;
        }

        while self.watches.next_to_create().is_some() {
            self.watches.step(&self.client).await?;
        }
        Ok(self)
    }

    /// Returns when every watch has received its last event.
    pub(crate) async fn run(self) -> Result<()> {
        let Self {
            client,
            mut watches,
        } = self;
        while client
            .until_disconnected(watches.follow(&client))
            .await?
            .is_none()
        {
            watches.disconnect();
        }
        Ok(())
    }
}

struct Watches {
    all: Vec<Watch>,
    stream: Option<Stream<pb::WatchRequest>>,
    /// The index of the watch that is being created. The Go client creates one at a time.
    creating: Option<usize>,
}

impl Watches {
    fn new(all: Vec<Watch>) -> Self {
        Self {
            all,
            stream: None,
            creating: None,
        }
    }

    fn disconnect(&mut self) {
        self.stream = None;
        self.creating = None;
        for watch in &mut self.all {
            watch.id = None;
        }
    }

    fn next_to_create(&self) -> Option<usize> {
        self.all.iter().position(|watch| watch.id.is_none())
    }

    async fn follow(&mut self, client: &Client) -> Result<()> {
        while !self.all.iter().all(|watch| watch.is_finished) {
            self.step(client).await?;
            if client.is_slow && !client.state.has_reached(DURATION) {
                sleep(SLOW_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Requests the next missing watch, and handles one response.
    async fn step(&mut self, client: &Client) -> Result<()> {
        if self.creating.is_none()
            && let Some(index) = self.next_to_create()
        {
            self.creating = Some(index);
            let request = self.all[index].create_request();
            match &mut self.stream {
                Some(stream) => stream.send(&request),
                None => self.stream = Some(Stream::open(client.channel(), &request).await?),
            }
        }

        let response = self
            .stream
            .as_mut()
            .context("no stream is open")?
            .next()
            .await?;
        let id = Some(response.message.watch_id);
        if response.message.created {
            let index = self.creating.take().context("no watch was requested")?;
            self.all[index].id = id;
        }

        let watch = self.all.iter_mut().find(|watch| watch.id == id);
        let watch = watch.context("a response is for an unknown watch")?;
        if response.message.compact_revision > 0 {
            watch.list_again(client).await
        } else {
            watch.receive(&response)
        }
    }
}

struct Watch {
    range: pb::RangeRequest,
    events_per_write: i64,
    /// The id on the current stream.
    id: Option<i64>,
    /// The last revision that the watch has seen.
    revision: i64,
    /// The version of the range's last key at that revision.
    version: i64,
    is_finished: bool,
}

impl Watch {
    fn new(range: pb::RangeRequest, events_per_write: i64) -> Self {
        Self {
            range,
            events_per_write,
            id: None,
            revision: 0,
            version: 1,
            is_finished: false,
        }
    }

    fn create_request(&self) -> pb::WatchRequest {
        let create = pb::WatchCreateRequest {
            key: self.range.key.clone(),
            range_end: self.range.range_end.clone(),
            start_revision: self.revision + 1,
            ..Default::default()
        };
        pb::WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        }
    }

    fn receive(&mut self, response: &Summary<pb::WatchResponse>) -> Result<()> {
        let Summary { message, items } = response;
        ensure!(
            !message.canceled,
            "the watch was canceled: {}",
            message.cancel_reason
        );
        let Some(event) = message.events.last() else {
            return Ok(());
        };

        let last = event.kv().context("an event has no key")?.view();
        let expected = (last.version - self.version) * self.events_per_write;
        ensure!(
            *items as i64 == expected,
            "received {items} events instead of {expected}"
        );
        self.advance(last.mod_revision, &last);
        Ok(())
    }

    async fn list_again(&mut self, client: &Client) -> Result<()> {
        let list = client.read(&self.range).await?.message;
        let last = list.kvs.last().context("the list is empty")?.view();
        self.advance(data::revision(list.header)?, &last);
        self.id = None;
        Ok(())
    }

    fn advance(&mut self, revision: i64, last: &KeyValueView) {
        self.revision = revision;
        self.version = last.version;
        self.is_finished = last.value == END;
    }
}

#[cfg(test)]
mod tests {
    use catena_api::{Event, EventType};

    use super::*;

    fn response(items: usize, version: i64) -> Summary<pb::WatchResponse> {
        let last = KeyValueView {
            version,
            ..Default::default()
        };
        let message = pb::WatchResponse {
            events: vec![Event::new(EventType::Put, &last.encode(), None)],
            ..Default::default()
        };
        Summary { message, items }
    }

    #[test]
    fn missed_and_repeated_events_are_errors() {
        let mut watch = Watch::new(data::prefix(OBJECTS), 2);
        watch.receive(&response(4, 3)).unwrap();
        assert!(watch.receive(&response(2, 3)).is_err());
        assert!(watch.receive(&response(2, 5)).is_err());
        watch.receive(&response(2, 4)).unwrap();
    }
}
