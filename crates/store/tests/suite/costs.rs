//! Watches and lists on large, random stores: their answers are exact, and their work is bounded.

use std::{
    collections::BTreeMap,
    ops::Range,
    task::{Context, Waker},
};

use bytes::Bytes;
use catena_api::{
    EventType, KeyValue, KeyValueView,
    etcd::etcdserverpb::{self as pb, range_request::SortOrder, request_op::Request as Op},
};
use catena_store::{DeliveryKind, Options, ReadCost, ReadMeter, Request};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use crate::{requests, test_member::TestMember};

const SEEDS: Range<u64> = 0..3;

/// The keys below `QUIET` change seldom, and the others often.
const KEYS: usize = 4000;
const QUIET: usize = 2500;

/// The revision, the number of the key, and the kind of a change.
type Change = (i64, usize, EventType);

/// A store, and a log of all its changes.
struct OldStore {
    member: TestMember,
    log: Vec<Change>,
    random: StdRng,
}

fn key(number: usize) -> String {
    format!("{number:05}")
}

fn number(key: &[u8]) -> usize {
    str::from_utf8(key).unwrap().parse().unwrap()
}

fn unlimited() -> ReadMeter {
    ReadMeter::new(ReadCost::UNLIMITED)
}

impl OldStore {
    fn new(seed: u64) -> Self {
        println!("seed {seed}");
        let options = Options {
            history_bytes: 0,
            ..Options::default()
        };
        let mut store = Self {
            member: TestMember::new(options),
            log: Vec::new(),
            random: StdRng::seed_from_u64(seed),
        };

        store.put(0..KEYS);
        store.churn(2500);
        store.member.flush();
        if seed % 2 == 1 {
            store.member.restart();
        }
        store.churn(300);
        store
    }

    fn revision(&self) -> i64 {
        self.member.reader().revision()
    }

    /// Writes the keys in one revision, the highest first.
    fn put(&mut self, keys: Range<usize>) {
        let put = |number| pb::RequestOp {
            request: Some(Op::RequestPut(requests::put(&key(number), "value"))),
        };
        let txn = pb::TxnRequest {
            success: keys.clone().rev().map(put).collect(),
            ..Default::default()
        };
        self.member.apply(Request::Txn(txn)).unwrap();

        let revision = self.revision();
        self.log
            .extend(keys.rev().map(|number| (revision, number, EventType::Put)));
    }

    fn delete(&mut self, number: usize) {
        let before = self.revision();
        let delete = requests::delete(&key(number), "");
        self.member.apply(Request::DeleteRange(delete)).unwrap();
        if self.revision() > before {
            self.log.push((before + 1, number, EventType::Delete));
        }
    }

    fn churn(&mut self, writes: usize) {
        for _ in 0..writes {
            let first = match self.random.random_range(0..100) {
                0 => self.random.random_range(0..QUIET),
                1..50 => KEYS - 5,
                _ => self.random.random_range(QUIET..KEYS - 5),
            };
            match self.random.random_range(0..5) {
                0 => self.delete(first),
                count => self.put(first..first + count),
            }
        }
    }

    /// Checks that a watch gets exactly its events, in whole revisions. Returns their number, and
    /// the work.
    fn watch(&self, keys: Range<usize>, from: i64) -> (usize, ReadCost) {
        let mut stream = self.member.reader().watch();
        stream.create(&pb::WatchCreateRequest {
            key: key(keys.start).into(),
            range_end: key(keys.end).into(),
            start_revision: from,
            ..Default::default()
        });

        let meter = unlimited();
        let mut received: Vec<Change> = Vec::new();
        while stream
            .poll_ready(&Context::from_waker(Waker::noop()))
            .is_ready()
        {
            for delivery in stream.poll_within(usize::MAX, &meter).unwrap() {
                let DeliveryKind::Events { events, .. } = delivery.kind else {
                    panic!("{delivery:?}");
                };
                let previous = received.last().map_or(0, |(revision, ..)| *revision);
                for event in events {
                    let kv = event.kv().unwrap().view();
                    assert!(kv.mod_revision > previous, "a revision was split");
                    received.push((kv.mod_revision, number(&kv.key), event.kind()));
                }
            }
        }

        let is_due = |(revision, number, _): &&Change| *revision >= from && keys.contains(number);
        assert!(
            received.iter().eq(self.log.iter().filter(is_due)),
            "wrong events of {keys:?} from {from}"
        );
        (received.len(), meter.spent())
    }

    /// The keys at a revision, each with the revision of its last put.
    fn keys_at(&self, at: i64) -> BTreeMap<usize, i64> {
        let mut keys = BTreeMap::new();
        for &(revision, number, kind) in self.log.iter().filter(|(revision, ..)| *revision <= at) {
            match kind {
                EventType::Put => keys.insert(number, revision),
                EventType::Delete => keys.remove(&number),
            };
        }
        keys
    }

    /// Lists all keys in pages while the store changes, and checks each page. Returns the work.
    fn list(&mut self, mut request: pb::RangeRequest) -> ReadCost {
        let is_descending = request.sort_order() == SortOrder::Descend;
        let mut rest = Vec::from_iter(self.keys_at(request.revision));
        if is_descending {
            rest.reverse();
        }

        let meter = unlimited();
        loop {
            let read = self.member.reader().range_within(&request, &meter);
            let (page, _) = read.unwrap().unwrap();
            assert_eq!(page.count, rest.len() as i64, "wrong count");

            let mut wanted = rest
                .iter()
                .filter(|(_, revision)| *revision >= request.min_mod_revision);
            let expected = wanted.by_ref().take(request.limit as usize);
            let listed = page.kvs.iter().map(|kv| number(&kv.key()));
            assert!(listed.eq(expected.map(|(number, _)| *number)), "wrong page");
            assert_eq!(page.more, wanted.next().is_some());
            if !page.more {
                return meter.spent();
            }

            let last = page.kvs.last().unwrap().key();
            let position = rest.iter().position(|(other, _)| *other == number(&last));
            rest.drain(..=position.unwrap());
            if is_descending {
                request.range_end = last;
            } else {
                request.key = Bytes::from([&last[..], b"\0"].concat());
            }
            self.churn(1);
        }
    }
}

/// F1
#[test]
fn watch_of_a_few_keys_costs_its_own_events() {
    for seed in SEEDS {
        let mut store = OldStore::new(seed);
        for first in (0..KEYS).step_by(97).chain([KEYS - 6]) {
            let width = store.random.random_range(2..20);
            let from = store.random.random_range(1..500);

            let (events, cost) = store.watch(first..first + width, from);
            assert!(
                cost.records <= events,
                "too much work: {cost:?} for {events}"
            );
            assert!(cost.keys <= 2 * (width + events), "too much work: {cost:?}");
        }
    }
}

/// F1, W3, W4
#[test]
fn wide_watch_reads_no_record_twice() {
    for seed in SEEDS {
        let mut store = OldStore::new(seed);
        for keys in [0..KEYS, 0..QUIET, 2000..3500] {
            for _ in 0..8 {
                let newest = store.revision();
                let from = store.random.random_range(1..=newest);
                let missed = store.log.iter().filter(|(revision, ..)| *revision >= from);
                let missed = missed.count();

                // The second watch uses what the first one has found out.
                for _ in 0..2 {
                    let (_, cost) = store.watch(keys.clone(), from);
                    assert!(cost.records <= missed, "too much work: {cost:?}");
                    assert!(cost.keys <= 1100 + 6 * missed, "too much work: {cost:?}");
                }
                store.churn(20);
            }
        }
        store.watch(0..KEYS, 1);
    }
}

/// F1
#[test]
fn watches_of_the_same_quiet_keys_share_their_search() {
    let mut store = OldStore::new(0);
    let from = store.revision() + 1;
    store.put(QUIET..KEYS);
    store.watch(0..QUIET, from);

    let (_, cost) = store.watch(0..QUIET, from);
    assert!(cost.keys + cost.records < 5, "too much work: {cost:?}");

    store.put(7..8);
    assert_eq!(store.watch(0..QUIET, from).0, 1);
}

/// F2
#[test]
fn list_in_pages_costs_about_as_much_as_one_list() {
    for seed in SEEDS {
        let mut store = OldStore::new(seed);
        for order in [SortOrder::None, SortOrder::Ascend, SortOrder::Descend] {
            for min_mod_revision in [0, 100] {
                let newest = store.revision();
                let request = pb::RangeRequest {
                    revision: store.random.random_range(2..=newest),
                    limit: store.random.random_range(20..200),
                    sort_order: order.into(),
                    min_mod_revision,
                    ..requests::range("0", "1")
                };

                let cost = store.list(request);
                assert!(cost.records <= KEYS, "too much work: {cost:?}");
                assert!(cost.keys <= 3 * KEYS, "too much work: {cost:?}");
            }
        }
    }
}

/// K7
#[test]
fn counts_are_exact_whatever_was_counted_before() {
    let mut store = OldStore::new(0);
    let states = [2, 900, 2000].map(|revision| (revision, store.keys_at(revision)));

    for _ in 0..300 {
        let (revision, keys) = &states[store.random.random_range(0..states.len())];
        let start = 100 * store.random.random_range(20..35);
        let end = 500 * store.random.random_range(6..=8);
        let request = pb::RangeRequest {
            revision: *revision,
            limit: 10,
            count_only: store.random.random(),
            ..requests::range(&key(start), &key(end))
        };

        let meter = ReadMeter::new(ReadCost {
            keys: store.random.random_range(0..1500),
            ..ReadCost::UNLIMITED
        });
        if let Some(read) = store.member.reader().range_within(&request, &meter) {
            let expected = keys.range(start..end.max(start)).count();
            assert_eq!(read.unwrap().0.count, expected as i64, "wrong count");
        }
    }
}

/// F3
#[test]
fn reads_stop_at_their_limit() {
    let store = OldStore::new(0);
    let all = requests::range("0", "1");
    let by_value = pb::RangeRequest {
        sort_target: pb::range_request::SortTarget::Value.into(),
        ..all.clone()
    };

    for request in [all, by_value] {
        for limit in [
            ReadCost {
                keys: 100,
                ..ReadCost::UNLIMITED
            },
            ReadCost {
                records: 100,
                ..ReadCost::UNLIMITED
            },
            ReadCost {
                record_bytes: 1000,
                ..ReadCost::UNLIMITED
            },
            ReadCost {
                kept_bytes: 1000,
                ..ReadCost::UNLIMITED
            },
        ] {
            let meter = ReadMeter::new(limit);
            assert!(
                store
                    .member
                    .reader()
                    .range_within(&request, &meter)
                    .is_none()
            );
            assert!(meter.spent().keys - 1 <= limit.keys);
            assert!(meter.spent().records <= 101);
        }
    }
}

/// F2
#[test]
fn keys_and_their_current_leases_are_read_without_records() {
    let mut store = OldStore::new(1);
    store.member.apply(requests::grant(7, 60)).unwrap();
    for number in 0..100 {
        let put = pb::PutRequest {
            lease: 7,
            ..requests::put(&key(number), "value")
        };
        store.member.apply(Request::Put(put)).unwrap();
    }
    store.member.flush();
    store.member.restart();

    let list = pb::RangeRequest {
        keys_only: true,
        ..requests::range(&key(0), &key(100))
    };
    let compare = pb::Compare {
        target: pb::compare::CompareTarget::Lease.into(),
        key: list.key.clone(),
        range_end: list.range_end.clone(),
        target_union: Some(pb::compare::TargetUnion::Lease(7)),
        ..pb::Compare::default()
    };
    let txn = pb::TxnRequest {
        compare: vec![compare],
        ..pb::TxnRequest::default()
    };

    let reader = store.member.reader();
    let meter = unlimited();
    let (listed, _) = reader.range_within(&list, &meter).unwrap().unwrap();
    let leases: Vec<_> = listed.kvs.iter().map(|kv| kv.view().lease).collect();
    assert_eq!(leases, [7; 100]);
    assert!(
        reader
            .txn_within(&txn, &meter)
            .unwrap()
            .unwrap()
            .0
            .succeeded
    );
    assert_eq!(meter.spent().records, 0);
}

/// F2
#[test]
fn list_of_keys_reads_only_the_records_of_keys_with_a_lease() {
    const LEASE: i64 = 7;
    const LEASED: usize = 10;

    for seed in SEEDS {
        let mut store = OldStore::new(seed);
        store.member.apply(requests::grant(LEASE, 60)).unwrap();
        let first = store.revision();
        for round in 0..200 {
            // Some of these keys are new, and some lose their lease again.
            let number = KEYS - LEASED / 2 + store.random.random_range(0..LEASED);
            let put = pb::PutRequest {
                lease: if store.random.random() { LEASE } else { 0 },
                ..requests::put(&key(number), "value")
            };
            store.member.apply(Request::Put(put)).unwrap();

            if round == 100 {
                store.member.apply(requests::compact(first + 50)).unwrap();
                store.member.flush();
                if seed % 2 == 1 {
                    store.member.restart();
                }
            }
        }

        for revision in (first + 50..=store.revision()).step_by(25) {
            let (reader, meter) = (store.member.reader(), unlimited());
            let mut request = pb::RangeRequest {
                revision,
                ..requests::range("0", "1")
            };
            let (whole, _) = reader
                .range_within(&request, &unlimited())
                .unwrap()
                .unwrap();
            request.keys_only = true;
            let (keys, _) = reader.range_within(&request, &meter).unwrap().unwrap();

            let without_value = |kv: &KeyValue| {
                KeyValueView {
                    value: Bytes::new(),
                    ..kv.view()
                }
                .encode()
            };
            let expected = Vec::from_iter(whole.kvs.iter().map(without_value));
            assert!(keys.kvs == expected, "wrong pairs at revision {revision}");
            assert!(
                meter.spent().records <= LEASED,
                "too much work: {:?}",
                meter.spent()
            );
        }
    }
}
