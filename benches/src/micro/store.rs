//! The state machine with an in-memory engine, so that only the work before the engine is measured.

use std::{hint::black_box, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use bytes::Bytes;
use catena_api::etcd::etcdserverpb as pb;
use catena_runtime::{Disk, SystemDisk};
use catena_store::{
    Command, DeliveryKind, Entry, Options, Position, Request, Store, WatchStream,
    backend::{self, Engine},
};

use super::measured;
use crate::load::{Keys, value};

/// Puts in a log entry: a batch from 64 clients.
const BATCH: usize = 64;
/// Keys in a range, and watchers of a key.
const MANY: usize = 1000;

const fn keys(count: usize) -> Keys {
    Keys {
        prefix: "bench/",
        count,
    }
}

/// A store to which entries are applied.
struct Fixture {
    store: Store,
    next: u64,
}

impl Fixture {
    /// A store with the given keys.
    fn new(keys: Keys) -> Result<Self> {
        let disk: Arc<dyn Disk> = Arc::new(SystemDisk);
        let engine = backend::open(Engine::Memory, &disk, Path::new(""))?;
        let mut fixture = Self {
            store: Store::open(engine, Options::default())?,
            next: 0,
        };
        let puts = puts(keys);
        for batch in puts.chunks(BATCH) {
            fixture.apply(batch.to_vec())?;
        }
        fixture.flush()?;
        Ok(fixture)
    }

    fn apply(&mut self, commands: Vec<Command>) -> Result<()> {
        let position = Position {
            term: 1,
            index: self.next,
        };
        self.next += 1;
        black_box(self.store.apply(Entry {
            position,
            membership: None,
            commands,
        })?);
        Ok(())
    }

    /// Flushes applied changes to the engine, which a member does on another thread.
    fn flush(&mut self) -> Result<()> {
        if let Some(frozen) = self.store.freeze() {
            self.store.flusher().flush(frozen)?;
        }
        Ok(())
    }
}

fn puts(keys: Keys) -> Vec<Command> {
    let value = value(256);
    let put = |index| {
        Command::new(Request::Put(pb::PutRequest {
            key: keys.key(index),
            value: value.clone(),
            ..Default::default()
        }))
    };
    keys.shuffled().into_iter().map(put).collect()
}

fn create_watcher(stream: &mut WatchStream, key: Bytes) {
    stream.create(&pb::WatchCreateRequest {
        key,
        ..Default::default()
    });
}

pub(super) fn apply(times: u64, watchers: usize) -> Result<(u64, Duration)> {
    let keys = keys(10_000);
    let mut fixture = Fixture::new(keys)?;
    let mut stream = fixture.store.reader().watch();
    for watcher in 0..watchers {
        create_watcher(&mut stream, format!("other/{watcher}").into());
    }

    let puts = puts(keys);
    let mut batches = puts.as_chunks::<BATCH>().0.iter().cycle();
    let (mut done, mut taken) = (0, Duration::ZERO);
    while done < times {
        let batch = batches.next().context("there are puts")?.to_vec();
        done += batch.len() as u64;
        let mut batch = Some(batch);
        taken += measured(&mut || fixture.apply(batch.take().unwrap_or_default()))?;
        fixture.flush()?;
    }
    Ok((done, taken))
}

pub(super) fn get(times: u64) -> Result<(u64, Duration)> {
    let keys = keys(100_000);
    let reader = Fixture::new(keys)?.store.reader();
    let get = |index| pb::RangeRequest {
        key: keys.key(index),
        ..Default::default()
    };
    let gets: Vec<_> = keys.shuffled().into_iter().map(get).collect();
    let mut gets = gets.iter().cycle().take(usize::try_from(times)?);
    let taken = measured(&mut || {
        for get in gets.by_ref() {
            black_box(reader.range(get)?);
        }
        Ok(())
    })?;
    Ok((times, taken))
}

pub(super) fn range(times: u64) -> Result<(u64, Duration)> {
    let keys = keys(100_000);
    let reader = Fixture::new(keys)?.store.reader();
    let ranges = usize::try_from(times)?.div_ceil(MANY);
    let starts = keys
        .shuffled()
        .into_iter()
        .filter(|index| index + MANY < keys.count);

    let starts: Vec<_> = starts.collect();
    let mut requests = starts
        .iter()
        .cycle()
        .take(ranges)
        .map(|index| pb::RangeRequest {
            key: keys.key(*index),
            range_end: keys.key(index + MANY),
            ..Default::default()
        });

    let taken = measured(&mut || {
        for request in requests.by_ref() {
            black_box(reader.range(&request)?);
        }
        Ok(())
    })?;
    Ok(((ranges * MANY) as u64, taken))
}

pub(super) fn event(times: u64) -> Result<(u64, Duration)> {
    let key = keys(1);
    let mut fixture = Fixture::new(key)?;
    let mut stream = fixture.store.reader().watch();
    for _ in 0..MANY {
        create_watcher(&mut stream, key.key(0));
    }

    let (mut events, mut taken) = (0, Duration::ZERO);
    while events < times {
        fixture.apply(puts(key))?;
        fixture.flush()?;
        let before = events;
        taken += measured(&mut || {
            while events < before + MANY as u64 {
                events += deliver(&mut stream)?;
            }
            Ok(())
        })?;
    }
    Ok((events, taken))
}

/// Takes pending events as responses; returns their number.
fn deliver(stream: &mut WatchStream) -> Result<u64> {
    let mut events = 0;
    for delivery in stream.poll(1 << 20)? {
        if let DeliveryKind::Events { events: some, .. } = &delivery.kind {
            events += some.len() as u64;
        }
        black_box(delivery.into_responses(1 << 20));
    }
    Ok(events)
}
