//! Tests of the write-ahead log under crashes: acknowledged records are durable, and the log is
//! always a prefix of what was appended.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use catena_runtime::Runtime;
use catena_wal::{Error, Options, Record, Wal};

use crate::{
    disk::Crash,
    sim::{self, Machine, SimRng, with_seeds},
};

fn dir() -> &'static Path {
    Path::new("/member/wal")
}

fn open(runtime: &Runtime) -> Result<Wal, Error> {
    let options = Options {
        segment_bytes: 4 << 10,
        cache_bytes: 2 << 10,
        queue_bytes: 16 << 10,
        observer: None,
    };
    Wal::open(runtime, dir(), options).map(|(wal, _)| wal)
}

/// The content of a log after a prefix of all records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct State {
    entries: Vec<(u64, Bytes)>,
    purged: Option<u64>,
    vote: Option<Bytes>,
    commit: Option<Bytes>,
}

impl State {
    fn apply(&mut self, record: &Record) {
        match record {
            Record::Entry { index, data } => self.entries.push((*index, data.clone())),
            Record::Truncate { keep_to } => {
                self.entries
                    .retain(|(index, _)| keep_to.is_some_and(|keep_to| *index <= keep_to));
            }
            Record::Purge { upto, .. } => {
                self.purged = self.purged.max(Some(*upto));
                self.entries.retain(|(index, _)| index > upto);
            }
            Record::Vote(vote) => self.vote = Some(vote.clone()),
            Record::Commit(commit) => self.commit = Some(commit.clone()),
        }
    }

    fn read(wal: &Wal) -> Self {
        let (first, last) = wal.bounds();
        let mut entries = Vec::new();
        if let (Some(first), Some(last)) = (first, last) {
            while entries.len() as u64 <= last - first {
                let from = first + entries.len() as u64;
                entries.extend(wal.read(from, last + 1, 500).unwrap());
            }
        }
        Self {
            entries,
            purged: wal.purged().map(|(upto, _)| upto),
            vote: wal.vote(),
            commit: wal.commit(),
        }
    }

    fn next(&self) -> u64 {
        let last = self.entries.last().map(|(index, _)| *index);
        last.max(self.purged).map_or(1, |last| last + 1)
    }
}

/// The records that were appended.
#[derive(Default)]
struct RecordLog {
    records: Vec<Record>,
    state: State,
    /// Number of records that were acknowledged as durable.
    durable: Arc<AtomicUsize>,
    numbered: u64,
}

impl RecordLog {
    /// Creates some valid records.
    fn generate(&mut self, rng: &SimRng) -> Vec<Record> {
        let mut records = Vec::new();
        for _ in 0..1 + rng.below(4) {
            self.numbered += 1;
            let next = self.state.next();
            let filler = "z".repeat(rng.below(200) as usize);
            let data = Bytes::from(format!("{}{filler}", self.numbered));
            let record = match rng.below(20) {
                0 => Record::Truncate {
                    keep_to: Some(next.saturating_sub(rng.below(10))),
                },
                1 => Record::Purge {
                    upto: next.saturating_sub(rng.below(20)),
                    mark: data,
                },
                2 | 3 => Record::Vote(data),
                4..8 => Record::Commit(data),
                _ => Record::Entry { index: next, data },
            };

            self.state.apply(&record);
            records.push(record);
        }
        self.records.extend_from_slice(&records);
        records
    }

    /// Appends records and counts them when they are durable.
    async fn append(&mut self, wal: &Wal, rng: &SimRng) -> bool {
        let records = self.generate(rng);
        let (durable, length) = (self.durable.clone(), self.records.len());
        let done = move |result: Result<(), Error>| {
            if result.is_ok() {
                let before = durable.swap(length, Ordering::SeqCst);
                assert!(before < length, "callbacks were not called in order");
            }
        };
        wal.append(records, done).await.is_ok()
    }

    /// Finds the prefix that the log contains after a restart, and continues from there.
    fn recover(&mut self, wal: &Wal) {
        let found = State::read(wal);
        let durable = self.durable.load(Ordering::SeqCst);
        let mut state = State::default();
        for record in &self.records[..durable] {
            state.apply(record);
        }

        let mut length = durable;
        while state != found {
            let record = self.records.get(length);
            let record = record.unwrap_or_else(|| {
                panic!("no prefix from record {durable} on matches the log: {found:?}")
            });
            state.apply(record);
            length += 1;
        }

        self.records.truncate(length);
        self.state = state;
        self.durable.store(length, Ordering::SeqCst);
    }
}

/// Appends records until `end`, with pauses. Returns false if the log failed before.
async fn append_until(log: &mut RecordLog, wal: &Wal, rng: &SimRng, end: Duration) -> bool {
    while sim::now() < end {
        if !log.append(wal, rng).await {
            return false;
        }
        if rng.once_in(3) {
            sim::sleep(rng.micros(2000)).await;
        }

        if rng.once_in(30) && wal.sync().await.is_ok() {
            let durable = log.durable.load(Ordering::SeqCst);
            assert_eq!(
                durable,
                log.records.len(),
                "sync returned before everything was durable"
            );
        }
    }
    true
}

pub(super) fn durable_records_survive_crashes() {
    with_seeds(60, async |rng| {
        let machine = Machine::new("m1", &rng);
        let mut log = RecordLog::default();
        for _ in 0..12 {
            let wal = open(&machine.boot()).unwrap();
            log.recover(&wal);
            let end = sim::now() + rng.micros(60_000);
            append_until(&mut log, &wal, &rng, end).await;
            machine.crash(*rng.pick(&[Crash::Kill, Crash::Power, Crash::Reordered]));
            let error = wal.write(vec![Record::Vote(Bytes::new())]).await;
            assert!(error.is_err(), "a write succeeded after the crash");
            sim::sleep(Duration::from_millis(10)).await;
        }
    });
}

pub(super) fn durable_records_survive_a_crash_during_the_start() {
    with_seeds(60, async |rng| {
        let machine = Machine::new("m1", &rng);
        let mut log = RecordLog::default();
        for _ in 0..10 {
            let wal = open(&machine.boot()).unwrap();
            log.recover(&wal);
            let end = sim::now() + rng.micros(20_000);
            append_until(&mut log, &wal, &rng, end).await;
            for _ in 0..3 {
                machine.crash(*rng.pick(&[Crash::Power, Crash::Reordered]));
                let wal = open(&machine.boot()).unwrap();
                log.recover(&wal);
            }
            machine.crash(Crash::Power);
        }
    });
}

pub(super) fn durable_records_survive_a_failed_sync() {
    let failed = AtomicUsize::new(0);
    with_seeds(60, async |rng| {
        let machine = Machine::new("m1", &rng);
        let mut log = RecordLog::default();
        for _ in 0..6 {
            let wal = open(&machine.boot()).unwrap();
            log.recover(&wal);
            machine.disk().fail_sync_after(rng.below(10));

            let end = sim::now() + Duration::from_millis(200);
            if !append_until(&mut log, &wal, &rng, end).await {
                wal.failed().await;
                failed.fetch_add(1, Ordering::SeqCst);
            }

            // The process restarts on the same page cache. Then the power fails.
            machine.crash(Crash::Kill);
            let wal = open(&machine.boot()).unwrap();
            log.recover(&wal);
            machine.crash(Crash::Power);
        }
    });
    assert!(
        failed.load(Ordering::SeqCst) > 0,
        "the fault never occurred"
    );
}

pub(super) fn durable_records_survive_a_full_disk() {
    let failed = AtomicUsize::new(0);
    with_seeds(60, async |rng| {
        let machine = Machine::new("m1", &rng);
        let mut log = RecordLog::default();
        for _ in 0..6 {
            let wal = open(&machine.boot()).unwrap();
            log.recover(&wal);
            machine.disk().set_room(Some(rng.below(10_000) as usize));
            let end = sim::now() + Duration::from_millis(200);
            if !append_until(&mut log, &wal, &rng, end).await {
                assert!(wal.failed().await.is_storage_full());
                failed.fetch_add(1, Ordering::SeqCst);
            }
            machine.disk().set_room(None);
            machine.crash(*rng.pick(&[Crash::Kill, Crash::Power]));
        }
    });
    assert!(
        failed.load(Ordering::SeqCst) > 0,
        "the fault never occurred"
    );
}

pub(super) fn a_flipped_bit_is_detected_or_harmless() {
    let refused = AtomicUsize::new(0);
    with_seeds(200, async |rng| {
        let machine = Machine::new("m1", &rng);
        let mut log = RecordLog::default();
        let wal = open(&machine.boot()).unwrap();
        append_until(&mut log, &wal, &rng, Duration::from_millis(20)).await;
        wal.close().await;

        let files = machine.disk().files();
        let (path, bytes) = loop {
            let (path, bytes) = rng.pick(&files);
            if *bytes > 0 {
                break (path, bytes);
            }
        };
        let byte = rng.below(*bytes as u64) as usize;
        machine.disk().flip_bit(path, byte, rng.below(8) as u8);
        machine.crash(Crash::Power);

        match open(&machine.boot()) {
            Ok(wal) => assert_eq!(State::read(&wal), log.state),
            Err(Error::Damaged { .. }) => {
                refused.fetch_add(1, Ordering::SeqCst);
            }
            Err(error) => panic!("{error}"),
        }
    });
    assert!(
        refused.load(Ordering::SeqCst) > 0,
        "no flipped bit was detected"
    );
}
