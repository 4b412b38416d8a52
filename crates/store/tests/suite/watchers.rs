//! Random watches, polled at random times and compared with a log of all events.
//!
//! Each watch must receive the events of its interval from its start revision on, each once, in
//! order, and all events of a revision together, or be told that a compaction has removed them. No
//! progress notification may come before the events that it covers.

use std::collections::BTreeMap;

use bytes::Bytes;
use catena_api::{Event, EventType, etcd::etcdserverpb as pb};
use catena_store::{Delivery, DeliveryKind, Options, ReadCost, ReadMeter, Request, WatchStream};
use proptest::prelude::*;

use crate::{requests, test_member::TestMember};

#[derive(Clone, Debug)]
enum Step {
    Put(usize, usize),
    Delete(usize, usize),
    Txn(Vec<usize>),
    Compact(i64),
    Maintain,
    Flush,
    Watch {
        stream: usize,
        from: usize,
        to: usize,
        back: i64,
        prev_kv: bool,
        no_delete: bool,
        progress: bool,
    },
    Cancel {
        stream: usize,
        index: usize,
    },
    Progress(usize),
    Tick(usize),
    Poll {
        stream: usize,
        bytes: usize,
    },
    /// A poll that stops after this much work.
    PollWithin {
        stream: usize,
        keys: usize,
        records: usize,
    },
    Install,
}

const KEYS: [&str; 6] = ["a", "b", "ba", "c", "d", "e"];

const STREAMS: usize = 3;

fn step() -> impl Strategy<Value = Step> {
    let key = 0..KEYS.len();
    let stream = 0..STREAMS;
    let watch = (
        stream.clone(),
        key.clone(),
        0..KEYS.len() + 3,
        -3..30_i64,
        any::<(bool, bool, bool)>(),
    );

    prop_oneof![
        20 => (key.clone(), 1..200_usize).prop_map(|(key, size)| Step::Put(key, size)),
        4 => (key.clone(), key.clone()).prop_map(|(from, to)| Step::Delete(from, to)),
        4 => prop::collection::btree_set(key, 1..4).prop_map(|keys| Step::Txn(keys.into_iter().collect())),
        2 => (0..8_i64).prop_map(Step::Compact),
        2 => Just(Step::Maintain),
        3 => Just(Step::Flush),
        6 => watch.prop_map(|(stream, from, to, back, (prev_kv, no_delete, progress))| Step::Watch { stream, from, to, back, prev_kv, no_delete, progress }),
        1 => (stream.clone(), 0..5_usize).prop_map(|(stream, index)| Step::Cancel { stream, index }),
        2 => stream.clone().prop_map(Step::Progress),
        2 => stream.clone().prop_map(Step::Tick),
        7 => (stream.clone(), 0..20_usize, 0..6_usize).prop_map(|(stream, keys, records)| Step::PollWithin { stream, keys, records }),
        14 => (stream, 0..2000_usize).prop_map(|(stream, bytes)| Step::Poll { stream, bytes }),
        1 => Just(Step::Install),
    ]
}

/// The parameters of a watch, and what it has received.
struct Expected {
    key: Bytes,
    end: Bytes,
    /// The next revision that it may receive.
    next: i64,
    prev_kv: bool,
    no_delete: bool,
    /// Whether a compaction has removed events that it still needed.
    is_compacted: bool,
    /// The last progress revision: every event up to it must have been received.
    progress_revision: i64,
}

struct Run {
    member: TestMember,
    streams: Vec<WatchStream>,
    watches: Vec<BTreeMap<i64, Expected>>,
    /// All events by revision, with the previous pairs.
    log: BTreeMap<i64, Vec<Event>>,
}

impl Run {
    fn new() -> Self {
        // Small limits, so that queues and recent events overflow often.
        let member = TestMember::new(Options {
            compaction_batch_limit: 3,
            history_bytes: 2000,
            watch_queue_bytes: 1000,
            ..Options::default()
        });
        let reader = member.reader();
        Self {
            streams: (0..STREAMS).map(|_| reader.watch()).collect(),
            watches: (0..STREAMS).map(|_| BTreeMap::new()).collect(),
            member,
            log: BTreeMap::new(),
        }
    }

    fn write(&mut self, request: Request) {
        let before = self.pairs();
        self.member.apply(request).unwrap();

        let after = self.pairs();
        let revision = self.member.reader().revision();
        let mut events: Vec<Event> = Vec::new();
        for (key, kv) in &after {
            if before.get(key) != Some(kv) {
                events.push(Event::new(EventType::Put, kv, before.get(key)));
            }
        }

        for (key, kv) in before.iter().filter(|(key, _)| !after.contains_key(*key)) {
            let deleted = catena_api::KeyValueView {
                key: key.clone(),
                mod_revision: revision,
                ..Default::default()
            };
            events.push(Event::new(EventType::Delete, &deleted.encode(), Some(kv)));
        }

        if !events.is_empty() {
            // The commands of this test change keys in ascending order, and a command never both
            // puts and deletes.
            self.log.insert(revision, events);
        }
    }

    fn pairs(&self) -> BTreeMap<Bytes, catena_api::KeyValue> {
        let (all, _) = self
            .member
            .reader()
            .range(&requests::range("\0", "\0"))
            .unwrap();
        all.kvs.into_iter().map(|kv| (kv.key(), kv)).collect()
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Put(key, size) => {
                self.write(Request::Put(requests::put(KEYS[key], &"v".repeat(size))))
            }
            Step::Delete(from, to) => {
                self.write(Request::DeleteRange(requests::delete(KEYS[from], KEYS[to])))
            }
            Step::Txn(keys) => {
                let put = |key: usize| pb::RequestOp {
                    request: Some(pb::request_op::Request::RequestPut(requests::put(
                        KEYS[key], "t",
                    ))),
                };
                self.write(Request::Txn(pb::TxnRequest {
                    success: keys.into_iter().map(put).collect(),
                    ..Default::default()
                }));
            }
            Step::Compact(back) => {
                let revision = self.member.reader().revision() - back;
                // Fails if the revision is below the last compacted one.
                self.member.apply(requests::compact(revision)).ok();
            }
            Step::Maintain => self.member.maintain(),
            Step::Flush => self.member.flush(),
            Step::Watch {
                stream,
                from,
                to,
                back,
                prev_kv,
                no_delete,
                progress,
            } => {
                self.watch(stream, (from, to), back, (prev_kv, no_delete, progress));
            }
            Step::Cancel { stream, index } => {
                let id = self.watches[stream].keys().nth(index).copied();
                if let Some(id) = id {
                    self.watches[stream].remove(&id);
                    assert!(self.streams[stream].cancel(id).unwrap().canceled);
                }
            }
            Step::Progress(stream) => self.streams[stream].progress(),
            Step::Tick(stream) => self.streams[stream].tick(),
            Step::Poll { stream, bytes } => {
                self.poll(stream, bytes);
            }
            Step::PollWithin {
                stream,
                keys,
                records,
            } => {
                let meter = ReadMeter::new(ReadCost {
                    keys,
                    records,
                    ..ReadCost::UNLIMITED
                });
                for delivery in self.streams[stream].poll_within(2000, &meter).unwrap() {
                    self.take(stream, delivery);
                }
            }
            Step::Install => {
                let mut leader = TestMember::new(self.member.options.clone());
                leader.install(&self.member);
                self.member.install(&leader);
            }
        }
    }

    fn watch(
        &mut self,
        stream: usize,
        (from, to): (usize, usize),
        back: i64,
        flags: (bool, bool, bool),
    ) {
        let (prev_kv, no_delete, progress_notify) = flags;
        let end = match to {
            to if to < KEYS.len() => KEYS[to],
            to if to == KEYS.len() => "\0",
            _ => "",
        };

        let revision = self.member.reader().revision();
        let request = pb::WatchCreateRequest {
            key: requests::bytes(KEYS[from]),
            range_end: requests::bytes(end),
            start_revision: if back == 0 {
                0
            } else {
                (revision - back).max(1)
            },
            prev_kv,
            progress_notify,
            filters: if no_delete { vec![1] } else { vec![] },
            ..Default::default()
        };

        let response = self.streams[stream].create(&request);
        assert!(response.created);
        if response.canceled {
            assert!(!end.is_empty() && end != "\0" && end <= KEYS[from]);
            return;
        }

        let next = match request.start_revision {
            0 => revision + 1,
            start => start,
        };

        let expected = Expected {
            key: request.key,
            end: request.range_end,
            next,
            prev_kv,
            no_delete,
            is_compacted: false,
            progress_revision: 0,
        };
        self.watches[stream].insert(response.watch_id, expected);
    }

    /// Polls a stream. Returns whether it had messages.
    fn poll(&mut self, stream: usize, bytes: usize) -> bool {
        let deliveries = self.streams[stream].poll(bytes).unwrap();
        let had_messages = !deliveries.is_empty();
        for delivery in deliveries {
            self.take(stream, delivery);
        }
        had_messages
    }

    fn take(&mut self, stream: usize, delivery: Delivery) {
        let compacted = self.member.reader().compacted();
        match delivery.kind {
            DeliveryKind::Progress if delivery.watch_id == -1 => {
                for watch in self.watches[stream].values_mut() {
                    watch.check_progress(&self.log, delivery.revision);
                }
            }
            DeliveryKind::Progress => {
                if let Some(watch) = self.watches[stream].get_mut(&delivery.watch_id) {
                    watch.check_progress(&self.log, delivery.revision);
                }
            }
            DeliveryKind::Compacted { compact_revision } => {
                let watch = self.watches[stream].get_mut(&delivery.watch_id).unwrap();
                assert!(watch.next < compact_revision && compact_revision <= compacted);
                assert_eq!(delivery.revision, 0);
                watch.is_compacted = true;
            }
            DeliveryKind::Events { events, .. } => {
                let watch = self.watches[stream].get_mut(&delivery.watch_id).unwrap();
                watch.check(&self.log, &events, compacted);
                assert!(delivery.revision >= watch.next - 1);
            }
        }
    }
}

impl Expected {
    fn wants(&self, event: &Event) -> bool {
        let key = event.kv().unwrap().key();
        let inside = match &self.end[..] {
            b"" => key == self.key,
            b"\0" => key >= self.key,
            _ => key >= self.key && key < self.end,
        };
        inside && !(self.no_delete && event.kind() == EventType::Delete)
    }

    /// The events that the watch must receive next, up to a revision.
    fn due<'a>(
        &'a self,
        log: &'a BTreeMap<i64, Vec<Event>>,
        upto: i64,
    ) -> impl Iterator<Item = (i64, &'a Event)> + 'a {
        let revisions = log.range(self.next..self.next.max(upto + 1));
        revisions
            .flat_map(|(revision, events)| events.iter().map(move |event| (*revision, event)))
            .filter(|(_, event)| self.wants(event))
    }

    fn check(&mut self, log: &BTreeMap<i64, Vec<Event>>, events: &[Event], compacted: i64) {
        assert!(!self.is_compacted && !events.is_empty());

        let last = events.last().unwrap().kv().unwrap().view().mod_revision;
        assert!(
            last > self.progress_revision,
            "an event follows the progress notification that covers it"
        );

        let due: Vec<(i64, &Event)> = self.due(log, last).collect();
        assert_eq!(
            due.len(),
            events.len(),
            "gap, repetition or half a revision"
        );

        for ((revision, due), event) in due.into_iter().zip(events) {
            assert_eq!((event.kind(), event.kv()), (due.kind(), due.kv()));
            match (self.prev_kv, event.prev_kv()) {
                (false, previous) => assert_eq!(previous, None),
                // Left out only if the previous revision has been compacted.
                (true, None) => assert!(due.prev_kv().is_none() || revision - 1 < compacted),
                (true, previous) => assert_eq!(previous, due.prev_kv()),
            }
        }
        self.next = last + 1;
    }

    fn check_progress(&mut self, log: &BTreeMap<i64, Vec<Event>>, revision: i64) {
        assert!(!self.is_compacted);
        assert_eq!(
            self.due(log, revision).count(),
            0,
            "progress overtook events"
        );
        self.progress_revision = self.progress_revision.max(revision);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn each_watch_gets_its_events_once_and_in_order(steps in prop::collection::vec(step(), 1..150)) {
        let mut run = Run::new();
        for step in steps {
            run.step(step);
        }
        for stream in 0..STREAMS {
            for _ in 0..2000 {
                run.poll(stream, 300);
            }
            let revision = run.member.reader().revision();
            for watch in run.watches[stream].values().filter(|watch| !watch.is_compacted) {
                prop_assert_eq!(watch.due(&run.log, revision).count(), 0, "an event was never delivered");
            }
        }
    }
}

/// The number of watches on all streams together is limited. Each watch that ends, in whichever
/// way, makes room for another one.
#[test]
fn number_of_watches_on_a_member_is_limited() {
    let member = TestMember::new(Options {
        watches_max: 3,
        ..Options::default()
    });
    let reader = member.reader();
    let (mut one, mut other) = (reader.watch(), reader.watch());

    let create = |stream: &mut WatchStream| {
        let answer = stream.create(&pb::WatchCreateRequest {
            key: "k".into(),
            ..Default::default()
        });
        (answer.watch_id, answer.cancel_reason)
    };

    let refused = (-1, "etcdserver: too many watches on this member".to_owned());
    assert_eq!(create(&mut one).0, 0);
    assert_eq!(create(&mut one).0, 1);
    assert_eq!(create(&mut other).0, 0);
    assert_eq!(create(&mut one), refused);
    assert_eq!(create(&mut other), refused);

    other.cancel(0);
    assert_eq!(create(&mut other).0, 1);
    assert_eq!(create(&mut other), refused);

    drop(one);
    assert_eq!(create(&mut other).0, 2);
    assert_eq!(create(&mut other).0, 3);
    assert_eq!(create(&mut other), refused);
}

/// The events of a deletion are small, but the previous pairs are not.
#[test]
fn previous_pairs_count_towards_the_size_of_messages() {
    let mut member = TestMember::new(Options::default());
    for key in KEYS {
        let put = requests::put(key, &"v".repeat(1 << 20));
        member.apply(Request::Put(put)).unwrap();
    }

    let reader = member.reader();
    let watch = |start_revision| {
        let mut stream = reader.watch();
        let created = stream.create(&pb::WatchCreateRequest {
            key: "a".into(),
            range_end: "z".into(),
            start_revision,
            prev_kv: true,
            ..Default::default()
        });
        assert!(!created.canceled);
        stream
    };

    let first_deletion = reader.revision() + 1;
    let mut synced = watch(0);
    for key in KEYS {
        let delete = requests::delete(key, "");
        member.apply(Request::DeleteRange(delete)).unwrap();
    }

    let mut late = watch(first_deletion);
    let events = |stream: &mut WatchStream| {
        let deliveries = stream.poll(10_000).unwrap().into_iter();
        let events = deliveries.map(|delivery| match delivery.kind {
            DeliveryKind::Events { events, .. } => events.len(),
            kind => panic!("{kind:?}"),
        });
        events.sum::<usize>()
    };

    for expected in [1, 1, 1, 1, 1, 1, 0] {
        assert_eq!(events(&mut synced), expected);
    }

    // A watch that catches up receives as many revisions as fit into 4 MiB.
    for expected in [3, 3, 0] {
        assert_eq!(events(&mut late), expected);
    }
}

/// Each tick notifies all watches. Nothing is added while the client does not read.
#[test]
fn progress_notifications_reach_every_watch_of_a_stream() {
    const WATCHES: i64 = 1000;

    let member = TestMember::new(Options::default());
    let mut stream = member.reader().watch();
    for _ in 0..WATCHES {
        stream.create(&pb::WatchCreateRequest {
            key: "a".into(),
            progress_notify: true,
            ..Default::default()
        });
    }

    stream.tick();
    stream.tick();
    let notified = stream.poll(usize::MAX).unwrap().into_iter();
    let notified = notified.map(|delivery| delivery.watch_id);
    assert!(notified.eq(0..WATCHES));
}

#[test]
fn watch_does_not_keep_the_buffer_of_its_request() {
    let member = TestMember::new(Options::default());
    let mut stream = member.reader().watch();
    let buffer = Bytes::from(b"az and other requests".to_vec());
    stream.create(&pb::WatchCreateRequest {
        key: buffer.slice(..1),
        range_end: buffer.slice(1..2),
        ..Default::default()
    });
    assert!(buffer.is_unique());
}
