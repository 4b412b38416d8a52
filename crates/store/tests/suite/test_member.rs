//! A store on an engine in memory, with the operations of a member.

use std::sync::Arc;

use bytes::Bytes;
use catena_store::{
    Command, Entry, Error, FrozenBatch, Identity, Options, Outcome, Position, Reader, Request,
    Response, SnapshotLoader, Store, backend::Dump,
};

use crate::memory_engine::MemoryEngine;

pub(crate) struct TestMember {
    pub(crate) backend: Arc<MemoryEngine>,
    pub(crate) store: Store,
    pub(crate) options: Options,
    /// Index of the next log entry.
    pub(crate) next_index: u64,
    /// The sender of the commands.
    pub(crate) identity: Identity,
    frozen: Vec<FrozenBatch>,
}

impl TestMember {
    pub(crate) fn new(options: Options) -> Self {
        let backend = Arc::new(MemoryEngine::default());
        Self {
            store: Store::open(backend.clone(), options.clone()).unwrap(),
            backend,
            options,
            next_index: 0,
            identity: Identity::Anonymous,
            frozen: Vec::new(),
        }
    }

    pub(crate) fn reader(&self) -> Reader {
        self.store.reader()
    }

    pub(crate) fn apply_all(
        &mut self,
        requests: Vec<Request>,
        membership: Option<Bytes>,
    ) -> Vec<Outcome> {
        let position = Position {
            term: 1,
            index: self.next_index,
        };
        self.next_index += 1;

        let command = |request| Command {
            identity: self.identity.clone(),
            request,
        };
        let commands = requests.into_iter().map(command).collect();
        let entry = Entry {
            position,
            membership,
            commands,
        };
        self.store.apply(entry).unwrap()
    }

    pub(crate) fn apply(&mut self, request: Request) -> Result<Response, Error> {
        self.apply_all(vec![request], None).remove(0).result
    }

    /// Freezes the applied changes. Returns false if there are none.
    pub(crate) fn freeze(&mut self) -> bool {
        let frozen = self.store.freeze();
        let is_some = frozen.is_some();
        self.frozen.extend(frozen);
        is_some
    }

    /// Writes the oldest frozen batch to the engine. Returns false if there is none.
    pub(crate) fn flush_oldest(&mut self) -> bool {
        if self.frozen.is_empty() {
            return false;
        }
        let frozen = self.frozen.remove(0);
        self.store.flusher().flush(frozen).unwrap();
        true
    }

    /// Writes all applied changes to the engine.
    pub(crate) fn flush(&mut self) {
        self.freeze();
        while self.flush_oldest() {}
    }

    /// Finishes all compactions.
    pub(crate) fn maintain(&mut self) {
        while self.store.maintain().unwrap() {}
    }

    /// Opens the store again with the contents of the engine.
    pub(crate) fn restart(&mut self) {
        self.frozen.clear();
        self.store = Store::open(self.backend.clone(), self.options.clone()).unwrap();
        self.next_index = self
            .store
            .applied()
            .map_or(0, |position| position.index + 1);
    }

    /// Installs the snapshot of another member, like a follower that is too far behind for the log.
    pub(crate) fn install(&mut self, from: &TestMember) {
        self.backend = Arc::default();
        let mut dump = Dump::new(Arc::new(from.reader().snapshot()), Bytes::new());
        let mut loader = SnapshotLoader::new(self.backend.clone());
        while let Some(frame) = dump.next_frame().unwrap() {
            loader.push(&frame).unwrap();
        }

        self.store.install(loader.finish().unwrap());
        self.next_index = from.next_index;
    }
}
