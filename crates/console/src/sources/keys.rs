//! Lists and searches keys. Nothing here returns a key below a closed prefix.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use bytes::Bytes;
use catena_client::{
    pb::{KeyValueView, RangeRequest},
    request::{self, prefix_end},
};
use catena_middleware::Result;
use catena_util::task::spawn_blocking;

use super::store::Store;
use crate::{
    secrets::{closed_prefix, hide_value},
    user::User,
};

const DOCUMENTS: &str = "/config/v1/";

/// The most entries on a page.
const ENTRIES_MAX: usize = 100;

/// A search reads up to this many keys at a time, and fewer if their values are large.
const BATCH_KEYS_MAX: usize = 4000;
const BATCH_BYTES: usize = 2 << 20;

/// After these times, the page offers to continue.
const LIST_TIME: Duration = Duration::from_millis(400);
const SEARCH_TIME: Duration = Duration::from_secs(2);

/// The most versions in the history of a key.
const VERSIONS_MAX: usize = 20;

pub(crate) enum Entry {
    /// A prefix that ends with `/`.
    Folder(Bytes),
    Key(Key),
}

/// A version of a key, as one user may see it.
pub(crate) struct Key {
    pub(crate) name: Bytes,
    /// `None` if the user may not see values.
    pub(crate) value: Option<Bytes>,
    pub(crate) size: usize,
    pub(crate) lease: i64,
    pub(crate) version: i64,
    pub(crate) create_revision: i64,
    pub(crate) mod_revision: i64,
}

impl Key {
    fn new(kv: KeyValueView, user: &User) -> Self {
        Self {
            name: kv.key,
            size: kv.value.len(),
            value: user.sees_values.then_some(kv.value),
            lease: kv.lease,
            version: kv.version,
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
        }
    }

    /// A search must not look at more than the user may see, or its results would spell out the rest.
    fn matches(&self, text: &str) -> bool {
        let contains = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_lowercase().contains(text);
        // Hiding is slow, so it comes last.
        let has_text =
            |value: &[u8]| contains(value) && contains(hide_value(&self.name, value).as_bytes());
        let is_found = contains(&self.name) || self.value.as_deref().is_some_and(has_text);
        is_found && closed_prefix(&self.name).is_none()
    }
}

#[derive(Default)]
pub(crate) struct Listing {
    pub(crate) entries: Vec<Entry>,
    /// The key at which the next page begins.
    pub(crate) next: Option<Bytes>,
}

impl Store {
    /// The keys and folders directly below a prefix.
    pub(crate) async fn list(&self, prefix: &[u8], from: &[u8], user: &User) -> Result<Listing> {
        let (begun, mut listing) = (Instant::now(), Listing::default());
        let mut cursor = Cursor::new(prefix, from);
        let mut size = ENTRIES_MAX;
        while cursor.next.is_some() && listing.entries.len() < ENTRIES_MAX {
            let before = listing.entries.len();
            for kv in cursor.read(self, size.min(ENTRIES_MAX - before)).await? {
                // The first `/` of a key is no folder of its own.
                let start = prefix.len().max(1).min(kv.key.len());
                let length = kv.key[start..].iter().position(|byte| *byte == b'/');
                let folder = length.map(|length| kv.key.slice(..=start + length));
                match (folder, listing.entries.last()) {
                    (Some(folder), Some(Entry::Folder(last))) if folder == last => {}
                    (Some(folder), _) => {
                        cursor.skip(&folder);
                        listing.entries.push(Entry::Folder(folder));
                    }
                    (None, _) if closed_prefix(&kv.key).is_some() => {}
                    (None, _) => listing.entries.push(Entry::Key(Key::new(kv, user))),
                }
            }

            // Most of a large batch would be in one folder.
            size = 4 * (listing.entries.len() - before).max(1);
            if begun.elapsed() > LIST_TIME {
                break;
            }
        }

        listing.next = cursor.next;
        Ok(listing)
    }

    /// The keys whose name or visible value contains a text, in any letter case, in the order of
    /// [`search_order`].
    pub(crate) async fn search(&self, text: &str, from: &[u8], user: &User) -> Result<Listing> {
        let (begun, mut listing) = (Instant::now(), Listing::default());
        let text = text.to_lowercase();
        let mut ranges = search_order(from).into_iter();
        let mut cursor = ranges.next().unwrap_or_default();
        let mut size = ENTRIES_MAX;
        while cursor.next.is_some() && begun.elapsed() < SEARCH_TIME {
            let batch = cursor.read(self, size).await?.into_iter();
            let mut batch: Vec<Key> = batch.map(|kv| Key::new(kv, user)).collect();
            let bytes: usize = batch.iter().map(|key| key.size).sum();
            size = (size * BATCH_BYTES / bytes.max(1)).clamp(1, BATCH_KEYS_MAX);

            let text = text.clone();
            let found = spawn_blocking(move || {
                batch.retain(|key| key.matches(&text));
                batch
            });
            for key in found.await.map_err(catena_middleware::Error::internal)? {
                if listing.entries.len() == ENTRIES_MAX {
                    listing.next = Some(key.name);
                    return Ok(listing);
                }
                listing.entries.push(Entry::Key(key));
            }
            if cursor.next.is_none() {
                cursor = ranges.next().unwrap_or_default();
            }
        }

        listing.next = cursor.next;
        Ok(listing)
    }

    /// The versions of a key that are not compacted, the current one first.
    pub(crate) async fn versions(&self, key: &[u8], user: &User) -> Result<Vec<Key>> {
        if key.is_empty() || closed_prefix(key).is_some() {
            return Ok(Vec::new());
        }

        let mut versions = Vec::from_iter(self.get(key.to_vec()).await?);
        while let Some(last) = versions.last().filter(|last| last.version > 1) {
            let earlier = RangeRequest {
                revision: last.mod_revision - 1,
                ..request::get(last.key.clone())
            };
            match self.range(earlier).await.unwrap_or_default().pop() {
                Some(version) if versions.len() < VERSIONS_MAX => versions.push(version),
                _ => break,
            }
        }
        Ok(versions.into_iter().map(|kv| Key::new(kv, user)).collect())
    }
}

/// The ranges of a search from a key on, or all for an empty one: the documents, the team's other keys, and
/// then Catena's own.
fn search_order(from: &[u8]) -> Vec<Cursor> {
    let roots = catena_key_roots::all().map(|root| root.prefix);
    let own: BTreeSet<_> = roots.filter(|prefix| prefix.ends_with("/v1/")).collect();
    let below = |prefix: &str| {
        (
            Bytes::copy_from_slice(prefix.as_bytes()),
            prefix_end(prefix.as_bytes()),
        )
    };

    // As an end, a zero byte is the end of the store.
    let zero = Bytes::from_static(b"\0");
    let mut ranges = vec![below(DOCUMENTS)];
    let mut start = zero.clone();
    for (first, end) in own.iter().copied().map(below) {
        ranges.push((std::mem::replace(&mut start, end), first));
    }
    ranges.push((start, zero.clone()));
    ranges.extend(
        own.iter()
            .copied()
            .filter(|prefix| *prefix != DOCUMENTS)
            .map(below),
    );

    let contains =
        |(start, end): &(Bytes, Bytes)| **start <= *from && (*end == zero || *from < **end);
    let first = ranges.iter().position(contains);
    let cursors = ranges.into_iter().enumerate().skip(first.unwrap_or(0));
    let cursors = cursors.map(|(index, (start, end))| {
        let mut cursor = Cursor { next: None, end };
        cursor.move_to(if Some(index) == first {
            Bytes::copy_from_slice(from)
        } else {
            start
        });
        cursor
    });
    cursors.filter(|cursor| cursor.next.is_some()).collect()
}

/// A position in a range. It is never within a closed prefix: links contain it, and a position that
/// the reader chooses would reveal the keys there.
#[derive(Default)]
struct Cursor {
    next: Option<Bytes>,
    end: Bytes,
}

impl Cursor {
    fn new(prefix: &[u8], from: &[u8]) -> Self {
        let mut cursor = Self {
            next: None,
            end: prefix_end(prefix),
        };
        cursor.move_to(Bytes::copy_from_slice(prefix.max(from).max(b"\0")));
        cursor
    }

    fn move_to(&mut self, key: Bytes) {
        let key = closed_prefix(&key).map_or(key, |closed| prefix_end(closed.as_bytes()));
        self.next = Some(key).filter(|key| self.end == b"\0"[..] || *key < self.end);
    }

    fn skip(&mut self, folder: &[u8]) {
        let end = prefix_end(folder);
        if self.next.as_ref().is_some_and(|next| *next < end) {
            self.move_to(end);
        }
    }

    async fn read(&mut self, store: &Store, limit: usize) -> Result<Vec<KeyValueView>> {
        let range = RangeRequest {
            range_end: self.end.clone(),
            limit: limit as i64,
            ..request::get(self.next.take().unwrap_or_default())
        };
        let batch = store.range(range).await?;
        if let Some(last) = batch.get(limit - 1) {
            self.move_to([&last.key[..], b"\0"].concat().into());
        }
        Ok(batch)
    }
}
