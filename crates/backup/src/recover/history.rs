//! [`History`]: what some revisions have changed, and what has happened to these keys since.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use catena_api::{Event, EventType, KeyValueView};
use catena_client::{
    Kv,
    pb::{RangeRequest, WatchCreateRequest},
    request,
};
use catena_key_roots::{Key, Kind};
use tokio::time::timeout;

/// The longest silence of the store while it sends its history.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Revisions, such as `7` or `7-9`.
pub(super) type Revisions = RangeInclusive<i64>;

pub(super) fn parse_revisions(text: &str) -> Result<Revisions, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| text.trim().parse::<i64>().ok();
    match (number(first), number(last)) {
        // The first write of a store has the revision 2.
        (Some(first @ 2..), Some(last)) if first <= last => Ok(first..=last),
        _ => Err("expected a revision from 2 on, or a range such as 120-125".to_owned()),
    }
}

/// A key that the chosen revisions have changed.
#[derive(Debug, PartialEq)]
pub(super) struct Touched {
    /// `None` if it did not exist.
    pub(super) before: Option<KeyValueView>,
    /// `None` if they have deleted it.
    pub(super) after: Option<KeyValueView>,
    /// Whether another revision has changed it since.
    pub(super) is_written_since: bool,
    /// The revision of that change, if it has created the key again, and is the only one.
    pub(super) recreated_at: Option<i64>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) keys: BTreeMap<Bytes, Touched>,
    /// The documents that other revisions have published or deleted meanwhile.
    republished: BTreeSet<String>,
}

impl History {
    /// Reads all events from the first chosen revision on, and keeps the keys with the prefix. `None` if
    /// the store has compacted what they were before.
    pub(super) async fn read(
        store: &dyn Kv,
        chosen: &[Revisions],
        prefix: &str,
    ) -> Result<Option<Self>> {
        let first = chosen
            .iter()
            .map(|range| *range.start())
            .min()
            .unwrap_or_default();
        let last = chosen
            .iter()
            .map(|range| *range.end())
            .max()
            .unwrap_or_default();
        let head = store
            .range(count_at(0))
            .await?
            .header
            .unwrap_or_default()
            .revision;
        ensure!(
            last <= head,
            "the store has no revision {last}: its latest is {head}"
        );

        let mut history = Self::default();
        let read = async {
            replay(store, first..=head, |event| {
                history.add(event, chosen, prefix)
            })
            .await?;

            // After a compaction, events come without their previous values.
            store.range(count_at(first - 1)).await?;
            anyhow::Ok(())
        };

        match read.await {
            Ok(()) => Ok(Some(history)),
            Err(error)
                if error
                    .downcast_ref()
                    .is_some_and(catena_client::Error::is_compacted) =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    pub(super) fn add(&mut self, event: &Event, chosen: &[Revisions], prefix: &str) {
        let pair = event.kv().map(|pair| pair.view()).unwrap_or_default();
        let (key, revision) = (pair.key.clone(), pair.mod_revision);

        if !chosen.iter().any(|range| range.contains(&revision)) {
            self.republished.extend(document_in_history(&key));
            if let Some(touched) = self.keys.get_mut(&key) {
                let is_creation = event.kind() == EventType::Put && touched.after.is_none();
                touched.recreated_at =
                    (is_creation && !touched.is_written_since).then_some(revision);
                touched.is_written_since = true;
            }
        } else if key.starts_with(prefix.as_bytes()) {
            // A write between two chosen revisions stays, so only the later one is undone.
            let before = match self.keys.remove(&key) {
                Some(touched) if !touched.is_written_since => touched.before,
                _ => event.prev_kv().map(|pair| pair.view()),
            };
            let touched = Touched {
                before,
                after: (event.kind() == EventType::Put).then_some(pair),
                is_written_since: false,
                recreated_at: None,
            };
            self.keys.insert(key, touched);
        }
    }

    /// Whether a key is in the history of a document that has new versions, which may have its number.
    pub(super) fn has_successor(&self, key: &[u8]) -> bool {
        document_in_history(key).is_some_and(|document| self.republished.contains(&document))
    }
}

/// Visits the events of these revisions in order, and possibly some later events.
async fn replay(store: &dyn Kv, revisions: Revisions, mut visit: impl FnMut(&Event)) -> Result<()> {
    // Every revision changes a key, so a watch of all keys sees each of them.
    let all = WatchCreateRequest {
        start_revision: *revisions.start(),
        prev_kv: true,
        ..request::watch_prefix("")
    };
    let mut watcher = store.watch(all).await?;

    let mut revision = 0;
    while revision < *revisions.end() {
        let next = timeout(SILENCE_MAX, watcher.next()).await;
        let response = next.context("the store has stopped sending its history")??;
        for event in &response.events {
            visit(event);
            revision = event.kv().map_or(revision, |pair| pair.view().mod_revision);
        }
    }
    Ok(())
}

/// The document to whose history a key belongs.
fn document_in_history(key: &[u8]) -> Option<String> {
    let Key {
        kind,
        namespace,
        name,
    } = Key::of(key);
    let (document, _version) = name
        .rsplit_once(['/', '!'])
        .filter(|_| kind == Kind::History)?;
    Some(format!("{namespace}/{document}"))
}

/// The cheapest read at a revision; 0 is the latest.
fn count_at(revision: i64) -> RangeRequest {
    RangeRequest {
        revision,
        count_only: true,
        ..request::get("/")
    }
}
