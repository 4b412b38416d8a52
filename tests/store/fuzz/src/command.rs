//! Fuzzes commands of the log, which two stores apply.
//!
//! An input is an unused byte and the commands as [parts](crate::join_parts).

use bytes::Bytes;
use catena_store::{Command, Entry, Fatal, Options, Position, Request, Store, check};

use crate::{
    check_error,
    memory::{MemoryLimit, with_limit},
    parts, split,
    state::engine,
};

/// Fixed: two stores. Per byte: a command can become a message, a record, an event and an index
/// entry, in both stores.
const MEMORY_LIMIT: MemoryLimit = MemoryLimit {
    fixed: 16 << 20,
    per_byte: 1024,
};

/// Maximum number of operations in a transaction, as checked by members.
const OPS_MAX: usize = 128;

/// Checks one input.
pub fn check(input: &[u8]) {
    let (_, rest) = split(input);
    with_limit(MEMORY_LIMIT, input, || {
        let commands: Vec<Command> = parts(rest).into_iter().filter_map(read).collect();
        let (mut one, mut other) = (store(), store());
        for (index, command) in commands.iter().enumerate() {
            let index = index as u64;
            let (here, there) = (
                apply(&mut one, index, command),
                apply(&mut other, index, command),
            );
            assert_eq!(here, there, "{command:?}");
            // The second store reads from the engine, as after a restart.
            flush(&mut other);
            maintain(&mut one);
            maintain(&mut other);
        }
        check_equal(&one, &other);
    });
}

/// Decodes a command, and checks that encoding it again gives the same result. Returns the command
/// if it is valid.
fn read(part: &[u8]) -> Option<Command> {
    let command = match Command::decode(&Bytes::copy_from_slice(part)) {
        Ok(command) => command,
        Err(error) => {
            check_error(error);
            return None;
        }
    };
    let encoded = command.encode();
    let again = Command::decode(&encoded).expect("an encoded command can be decoded");
    assert_eq!(again, command);
    assert_eq!(again.encode(), encoded);

    let checked = match &command.request {
        Request::Put(put) => check::put(put),
        Request::DeleteRange(delete) => check::delete_range(delete),
        Request::Txn(txn) => check::txn(txn, OPS_MAX),
        Request::Compact(_)
        | Request::LeaseGrant(_)
        | Request::LeaseRevoke(_)
        | Request::LeaseCheckpoint(_)
        | Request::Alarm(_)
        | Request::Member(_)
        | Request::Auth(_)
        | Request::ClusterVersion(_) => Ok(()),
    };

    if let Err(error) = &checked {
        check_error(error);
    }
    checked.ok().map(|()| command)
}

fn store() -> Store {
    Store::open(engine(), Options::default()).expect("an empty store opens")
}

/// Applies one command and returns its outcome as text.
fn apply(store: &mut Store, index: u64, command: &Command) -> String {
    let entry = Entry {
        position: Position { term: 1, index },
        membership: None,
        commands: vec![command.clone()],
    };
    let outcomes = store.apply(entry);
    format!("{:?}", outcomes.expect("a valid command can be applied"))
}

fn flush(store: &mut Store) {
    if let Some(frozen) = store.freeze() {
        let flushed: Result<(), Fatal> = store.flusher().flush(frozen);
        flushed.expect("writing to memory succeeds");
    }
}

fn maintain(store: &mut Store) {
    while store.maintain().expect("reading from memory succeeds") {}
}

fn check_equal(one: &Store, other: &Store) {
    let (one, other) = (one.reader(), other.reader());
    assert_eq!(one.revision(), other.revision());
    assert_eq!(one.hash_kv(0).ok(), other.hash_kv(0).ok());
    assert_eq!(one.hash().ok(), other.hash().ok());
}
