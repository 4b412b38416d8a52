//! Random operations on the store and on its reference model.
//!
//! Between the operations, changes are frozen and flushed, and compactions run in slices. The store
//! is also restarted from its engine and then receives the missing entries again, and it is
//! replaced by its own snapshot. Every response, every readable revision and every hash must be
//! equal.

use std::collections::BTreeSet;

use catena_api::etcd::etcdserverpb as pb;
use catena_store::{Error, Options, ReadError, Request, check};
use proptest::prelude::*;

use super::{
    reference::ReferenceModel,
    strategy::{Step, steps},
};
use crate::test_member::TestMember;

/// Maximum number of operations in a list of a transaction.
const TXN_OPS_MAX: usize = 8;

fn options() -> Options {
    Options {
        compaction_batch_limit: 3,
        history_bytes: 500,
        watch_queue_bytes: 500,
        ..Options::default()
    }
}

/// A store, its reference model, and the entries that the log would contain.
struct Comparison {
    member: TestMember,
    reference: ReferenceModel,
    entries: Vec<Request>,
}

impl Comparison {
    fn step(&mut self, step: Step) {
        match step {
            Step::Apply(request) => self.apply(request),
            Step::Compact(back) => {
                let revision = self.reference.revision - back;
                self.apply(crate::requests::compact(revision));
            }
            Step::Freeze => {
                self.member.freeze();
            }
            Step::Flush => {
                self.member.flush_oldest();
            }
            Step::Maintain(slices) => {
                for _ in 0..slices {
                    self.member.store.maintain().unwrap();
                }
            }
            Step::Restart => {
                self.member.restart();
                for request in &self.entries[self.member.next_index as usize..] {
                    self.member.apply_all(vec![request.clone()], None);
                }
            }
            Step::Install => {
                let mut follower = TestMember::new(options());
                follower.install(&self.member);
                assert_eq!(
                    follower.reader().hash().unwrap(),
                    self.member.reader().hash().unwrap()
                );
                self.member = follower;
            }
            Step::Range(mut request, back) => {
                // Some revisions are compacted, and some are in the future.
                request.revision = match back {
                    None => 0,
                    Some(back) => self.reference.revision + 1 - back,
                };

                let ours = self
                    .member
                    .reader()
                    .range(&request)
                    .map(|(response, _)| response);
                assert_eq!(
                    unwrap_fatal(ours),
                    self.reference.range(&request),
                    "{request:?}"
                );
            }
        }
    }

    fn apply(&mut self, request: Request) {
        if !is_valid(&request) {
            return;
        }
        let outcome = self.member.apply_all(vec![request.clone()], None).remove(0);
        let expected = self.reference.apply(&request);
        assert_eq!(outcome.result, expected, "{request:?}");
        assert_eq!(outcome.revision, self.reference.revision, "{request:?}");
        self.entries.push(request);
    }

    /// Compares everything that can be read.
    fn compare(&self) {
        let reader = self.member.reader();
        assert_eq!(
            (reader.revision(), reader.compacted()),
            (self.reference.revision, self.reference.compacted)
        );

        let current = self.reference.range(&crate::requests::range("\0", "\0"));
        assert_eq!(reader.key_count() as i64, current.unwrap().count);

        for revision in self.reference.compacted.max(1)..=self.reference.revision {
            let all = pb::RangeRequest {
                revision,
                ..crate::requests::range("\0", "\0")
            };
            let (response, _) = reader.range(&all).unwrap();
            assert_eq!(
                Ok(response),
                self.reference.range(&all),
                "revision {revision}"
            );

            let known = reader
                .compaction_hashes()
                .iter()
                .any(|hash| hash.hash_revision == revision);
            if !known {
                let hash = reader.hash_kv(revision).unwrap();
                assert_eq!(
                    hash.hash,
                    self.reference.hash(revision),
                    "hash of revision {revision}"
                );
            }
        }

        let ids: Vec<i64> = reader.leases().iter().map(|lease| lease.id).collect();
        assert_eq!(ids, self.reference.lease_ids());

        for id in ids {
            let keys: BTreeSet<_> = reader.lease(id).unwrap().keys.into_iter().collect();
            assert_eq!(keys, self.reference.lease_keys(id), "lease {id}");
        }
    }
}

/// Whether a server would accept the request.
fn is_valid(request: &Request) -> bool {
    match request {
        Request::Put(put) => check::put(put).is_ok(),
        Request::Txn(txn) => check::txn(txn, TXN_OPS_MAX).is_ok(),
        _ => true,
    }
}

fn unwrap_fatal<T>(result: Result<T, ReadError>) -> Result<T, Error> {
    result.map_err(|error| match error {
        ReadError::Refused(error) => error,
        ReadError::Fatal(fatal) => panic!("{fatal}"),
    })
}

/// After all compactions are finished and flushed, the engine contains exactly the records that the
/// reference model keeps.
fn assert_engine_holds_only_what_is_kept(comparison: &mut Comparison) {
    comparison.member.maintain();
    comparison.member.flush();
    comparison.compare();
    let records = comparison
        .member
        .backend
        .len(catena_store::backend::Bucket::Key);
    assert_eq!(records, comparison.reference.kept_records());
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn store_equals_its_model(steps in steps(60)) {
        let mut comparison = Comparison {
            member: TestMember::new(options()),
            reference: ReferenceModel::new(),
            entries: Vec::new(),
        };
        for step in steps {
            comparison.step(step);
        }
        comparison.compare();
        assert_engine_holds_only_what_is_kept(&mut comparison);
        comparison.step(Step::Restart);
        comparison.compare();
    }
}
