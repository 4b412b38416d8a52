use std::collections::{BTreeMap, BTreeSet};

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::*;
use crate::history::{Header, LeaseGrantReply, Outcome, Reply, Response};

fn workload(seed: u64) -> Workload<impl FnMut(u64) -> u64> {
    let mut rng = StdRng::seed_from_u64(seed);
    Workload::new(move |bound| rng.random_range(0..bound), Settings::default())
}

fn ended(args: Args, reply: Reply, revision: i64) -> Operation {
    Operation {
        id: 1,
        client: 1,
        endpoint: String::new(),
        call_ns: 1,
        return_ns: Some(2),
        args,
        outcome: Outcome::Ok(Response {
            reply,
            header: Header {
                revision: Some(revision),
                ..Header::default()
            },
        }),
        token: None,
    }
}

#[test]
fn every_kind_is_generated_and_tokens_are_unique() {
    let mut workload = workload(1);
    let granted = LeaseGrantReply { id: 9, ttl: 5 };
    let grant = Args::LeaseGrant(LeaseGrant { ttl: 5, id: 9 });
    workload.observe(&ended(grant, Reply::LeaseGrant(granted), 1000));

    let mut counts: BTreeMap<String, u32> = BTreeMap::new();
    let mut tokens = BTreeSet::new();
    for _ in 0..20_000 {
        let Request { args, token } = workload.next(1);
        *counts.entry(args.name().to_owned()).or_default() += 1;
        if let Some(token) = token {
            assert!(tokens.insert(token.clone()), "{token} comes twice");
            assert!(has_token(&args, &token), "{args:?} does not write {token}");
        }
    }

    for name in ["get", "put", "delete", "txn", "compact", "lease_grant"] {
        assert!(counts.contains_key(name), "no {name} in {counts:?}");
    }
    for name in ["lease_keepalive", "lease_revoke", "lease_ttl"] {
        assert!(counts.contains_key(name), "no {name} in {counts:?}");
    }
}

/// Whether every put of an operation writes its token.
fn has_token(args: &Args, token: &str) -> bool {
    match args {
        Args::Put(put) => put.ignore_value || put.value.token() == token.as_bytes(),
        Args::Txn(txn) => txn.ops().all(|op| has_token(op, token)),
        _ => true,
    }
}

#[test]
fn equal_randomness_gives_equal_operations() {
    let calls =
        |mut workload: Workload<_>| -> Vec<_> { (0..500).map(|_| workload.next(1).args).collect() };
    assert_eq!(calls(workload(7)), calls(workload(7)));
}
