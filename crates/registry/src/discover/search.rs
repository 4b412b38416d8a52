//! [`Search`]: finds the services whose keys can be anywhere in the store.
//!
//! It reads all keys without their values, and then a few values in each folder.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use catena_client::{
    Kv,
    pb::RangeRequest,
    request::{self, prefix_end},
};
use tracing::debug;

use super::{UnreadableKey, pages::Pages};
use crate::{
    Result, ServiceName,
    layout::{
        self, Prefixes, Unreadable,
        foreign::{self, Key, Place},
    },
};

/// The most keys. A store that holds mostly other data is not read to its end.
const KEYS_MAX: usize = 500_000;

/// The most values that are read, with one request each: of keys with the usual id of an instance,
/// and of other keys.
const USUAL_KEYS_MAX: usize = 5000;
const OTHER_KEYS_MAX: usize = 1000;

/// The most values of each of these two kinds that are read in one folder.
const KEYS_PER_FOLDER_MAX: usize = 4;

/// The state and the result of a search.
pub(super) struct Search<'a> {
    pub(super) services: BTreeSet<ServiceName>,
    pub(super) unreadable: Vec<UnreadableKey>,
    /// Whether neither a limit nor an error has cut the search short.
    pub(super) is_complete: bool,
    kv: &'a dyn Kv,
    prefixes: &'a Prefixes,
    keys_left: usize,
    usual_keys: Budget,
    other_keys: Budget,
}

/// Limits the values that are read.
struct Budget {
    left: usize,
    used_by_folder: BTreeMap<String, usize>,
}

impl<'a> Search<'a> {
    pub(super) async fn run(kv: &'a dyn Kv, prefixes: &'a Prefixes) -> Self {
        let budget = |left| Budget {
            left,
            used_by_folder: BTreeMap::new(),
        };
        let mut search = Self {
            services: BTreeSet::new(),
            unreadable: Vec::new(),
            is_complete: true,
            kv,
            prefixes,
            keys_left: KEYS_MAX,
            usual_keys: budget(USUAL_KEYS_MAX),
            other_keys: budget(OTHER_KEYS_MAX),
        };

        // The added prefixes come first, because a limit or a missing right may end the search. Most
        // other data begins with `/`, which sorts before `0`. As an end, a zero byte is the end of
        // the store.
        let mut ranges = Vec::new();
        for prefix in &prefixes.prefixes {
            ranges.push((Bytes::from(prefix.clone()), prefix_end(prefix.as_bytes())));
        }
        ranges.push(("0".into(), "\0".into()));
        ranges.push(("\0".into(), "0".into()));

        for (start, end) in ranges {
            if let Err(error) = search.scan(start, end).await {
                debug!(%error, "cannot search the store for services");
                search.is_complete = false;
            }
        }
        search
    }

    async fn scan(&mut self, start: Bytes, end: Bytes) -> Result<()> {
        let range = RangeRequest {
            range_end: end,
            keys_only: true,
            ..request::get(start)
        };
        let mut pages = Pages::new(self.kv, range);

        while self.keys_left > 0 {
            let Some(page) = pages.next().await? else {
                return Ok(());
            };
            self.keys_left = self.keys_left.saturating_sub(page.len());

            for kv in &page {
                if let Ok(key) = str::from_utf8(&kv.key) {
                    self.examine(key).await?;
                }
            }
        }

        self.is_complete = false;
        Ok(())
    }

    /// Adds the service of a key, if the key is a registration.
    async fn examine(&mut self, text: &str) -> Result<()> {
        let key = Key::split(text);
        let is_listed_anyway =
            text.starts_with("/services/") || text.starts_with("/microservices/");
        if is_listed_anyway || key.is_of_catena() || !self.may_read(key) {
            return Ok(());
        }

        let found = self.kv.range(request::get(text.to_owned())).await?;
        let stored = found.kvs.first().map(|kv| kv.view());
        let Some(stored) = stored.filter(|kv| !layout::is_copy(kv)) else {
            return Ok(());
        };

        let (place, name) = match self.prefixes.service_in(key.folder) {
            Some(name) => (Place::AddedPrefix, name),
            None => (Place::Anywhere, key.folder),
        };
        let service = match foreign::is_registration(place, &stored) {
            Ok(true) => service_name(name),
            Ok(false) => return Ok(()),
            Err(unreadable) => Err(unreadable),
        };
        match service {
            Ok(service) => self.services.extend([service]),
            Err(Unreadable(reason)) => self.unreadable.push(UnreadableKey {
                key: text.to_owned(),
                reason,
            }),
        }
        Ok(())
    }

    /// Takes the reading of a value out of its budget.
    fn may_read(&mut self, key: Key<'_>) -> bool {
        let budget = if key.has_usual_id() {
            &mut self.usual_keys
        } else {
            &mut self.other_keys
        };
        if budget.left == 0 {
            self.is_complete = false;
            return false;
        }

        let used = budget
            .used_by_folder
            .entry(key.folder.to_owned())
            .or_default();
        if *used == KEYS_PER_FOLDER_MAX {
            return false;
        }
        *used += 1;
        budget.left -= 1;
        true
    }
}

fn service_name(folder: &str) -> Result<ServiceName, Unreadable> {
    if folder.is_empty() {
        return Err(Unreadable("the key does not end in SERVICE/ID".to_owned()));
    }
    ServiceName::lenient(folder).map_err(|error| {
        Unreadable(format!(
            "{error}; if only the end is the name, give the rest to `catena ctl svc prefix add`"
        ))
    })
}
