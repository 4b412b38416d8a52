//! Records a history during a run.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::{
    Args, End, Fault, FinalState, History, Meta, Operation, Outcome, ProcessRecord, Record, Watch,
};

/// Records the events of a run. Clones share one history.
///
/// The caller passes the times, in nanoseconds since the start of the run. They are taken outside
/// the recorder's lock, before the first byte is sent and after the last is read.
#[derive(Clone, Debug)]
pub struct Recorder {
    inner: Arc<Mutex<Inner>>,
}

#[derive(Debug)]
struct Inner {
    records: Vec<Record>,
    /// Operations that have not returned.
    open: BTreeMap<u64, Operation>,
    operations: u64,
    clients: u64,
    watches: u64,
}

impl Recorder {
    /// Starts a history.
    pub fn new(meta: Meta) -> Self {
        let inner = Inner {
            records: vec![Record::Meta(Meta { v: 1, ..meta })],
            open: BTreeMap::new(),
            operations: 0,
            clients: 0,
            watches: 0,
        };
        Self {
            inner: Arc::new(Mutex::new(inner)),
        }
    }

    /// Returns the number of a new client, of the successor of a client whose operation had an
    /// unknown outcome, or of a new watch stream.
    pub fn new_client(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.clients += 1;
        inner.clients
    }

    /// Returns the number of a new watch.
    pub fn new_watch(&self) -> u64 {
        let mut inner = self.inner.lock();
        inner.watches += 1;
        inner.watches
    }

    /// Records that an operation is about to be sent. Returns its id for [`Recorder::finish`].
    pub fn call(
        &self,
        client: u64,
        endpoint: &str,
        args: Args,
        token: Option<String>,
        now_ns: u64,
    ) -> u64 {
        let mut operation = Operation {
            id: 0,
            client,
            endpoint: endpoint.to_owned(),
            call_ns: now_ns,
            return_ns: None,
            args,
            outcome: Outcome::Unknown(None),
            token,
        };

        // Long values are hashed before the lock is taken.
        operation.args.digest_values();
        let mut inner = self.inner.lock();
        inner.operations += 1;

        let id = inner.operations;
        operation.id = id;
        inner.open.insert(id, operation);
        id
    }

    /// Records the end of an operation and returns it for
    /// [`Workload::observe`](crate::workload::Workload::observe); `None` if no operation with this
    /// id is open.
    pub fn finish(&self, id: u64, outcome: Outcome, now_ns: u64) -> Option<Operation> {
        let mut inner = self.inner.lock();
        let mut operation = inner.open.remove(&id)?;
        operation.return_ns = match outcome {
            Outcome::Ok(_) | Outcome::Fail(_) => Some(now_ns),
            Outcome::Unknown(_) => None,
        };
        operation.outcome = outcome;
        inner.records.push(Record::Op(operation.clone()));
        Some(operation)
    }

    /// Records an event on a watch.
    pub fn watch(&self, watch: Watch) {
        self.inner.lock().records.push(Record::Watch(watch));
    }

    /// Records the start or end of a fault.
    pub fn fault(&self, fault: Fault) {
        self.inner.lock().records.push(Record::Fault(fault));
    }

    /// Records an event of a process.
    pub fn process(&self, process: ProcessRecord) {
        self.inner.lock().records.push(Record::Proc(process));
    }

    /// Records the final state of a member.
    pub fn final_state(&self, last: FinalState) {
        self.inner.lock().records.push(Record::Final(last));
    }

    /// The number of operations so far.
    pub fn operations(&self) -> u64 {
        self.inner.lock().operations
    }

    /// Returns the history so far, with an end record. Operations that are still open have an
    /// unknown outcome.
    pub fn history(&self, now_ns: u64) -> History {
        let inner = self.inner.lock();
        let mut records = inner.records.clone();
        records.extend(inner.open.values().cloned().map(Record::Op));
        let unknown = |record: &&Record| matches!(record, Record::Op(op) if op.is_unknown());
        let end = End {
            ns: now_ns,
            lines: records.len() as u64 + 1,
            ops: inner.operations,
            unknown: records.iter().filter(unknown).count() as u64,
        };
        records.push(Record::End(end));
        History { records }
    }
}
