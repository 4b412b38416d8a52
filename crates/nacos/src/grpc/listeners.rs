//! [`ListenerRecords`]: shows a client among the listeners of the configuration centre.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use catena_config::{AppName, DocumentName, ListenerOutcome, ListenerState};
use parking_lot::Mutex;

use super::leased_keys::{Claim, LeasedKeys};

/// The records of one connection: one for each application whose documents it listens to.
pub(super) struct ListenerRecords {
    id: String,
    records: Mutex<HashMap<AppName, Record>>,
}

struct Record {
    /// The version that the client has of each document; 0 if it has none.
    states: BTreeMap<String, ListenerState>,
    keys: Arc<LeasedKeys>,
    claims: Vec<Claim>,
}

impl ListenerRecords {
    pub(super) fn new(id: String) -> Self {
        Self {
            id,
            records: Mutex::default(),
        }
    }

    /// Adds a document, of which the client has no version yet.
    pub(super) fn add(&self, name: &DocumentName, keys: Arc<LeasedKeys>) {
        let mut records = self.records.lock();
        let record = records.entry(name.app().clone()).or_insert_with(|| Record {
            states: BTreeMap::new(),
            keys,
            claims: Vec::new(),
        });
        let state = ListenerState {
            version: 0,
            state: ListenerOutcome::Applied,
            error: String::new(),
        };
        record.states.insert(name.doc().to_owned(), state);
        record.write(name.app(), &self.id);
    }

    pub(super) fn set_version(&self, name: &DocumentName, version: u64) {
        if let Some(record) = self.records.lock().get_mut(name.app())
            && let Some(state) = record.states.get_mut(name.doc())
            && std::mem::replace(&mut state.version, version) != version
        {
            record.write(name.app(), &self.id);
        }
    }

    pub(super) fn remove(&self, name: &DocumentName) {
        let mut records = self.records.lock();
        if let Some(record) = records.get_mut(name.app())
            && record.states.remove(name.doc()).is_some()
        {
            match record.states.is_empty() {
                true => drop(records.remove(name.app())),
                false => record.write(name.app(), &self.id),
            }
        }
    }
}

impl Record {
    /// A record beyond the limits is left out. The client gets its documents nevertheless.
    fn write(&mut self, app: &AppName, id: &str) {
        let entry = app
            .listener_key(id)
            .ok()
            .zip(serde_json::to_string(&self.states).ok());
        self.claims = self.keys.claim(Vec::from_iter(entry)).unwrap_or_default();
    }
}
