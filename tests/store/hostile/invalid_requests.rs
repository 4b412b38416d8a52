//! Well-formed requests with invalid contents, and the errors of the real etcd for them.
//!
//! The same requests are sent to etcd 3.7.1 and to Catena. Status code and text must be equal for
//! each.

use anyhow::{Result, ensure};
use catena_api::etcd::etcdserverpb::{
    self as pb, compare::CompareTarget, watch_request::RequestUnion,
};
use framework::{
    Client, Cluster, Setup, Target, WatchStream,
    message::Op,
    message::{delete, get, put, range, txn},
    programs::Release,
};
use tonic::Status;

use crate::testbed::{Case, Testbed, case};

pub(crate) const CASES: &[Case] = &[case!(invalid_requests_are_answered_like_etcd)];

/// Sends all requests to both stores and compares the responses.
async fn invalid_requests_are_answered_like_etcd(testbed: &Testbed) -> Result<()> {
    let catena_lines = responses(&testbed.client()?).await?;
    let etcd = Cluster::start(Setup::new(Target::Etcd(Release::V37), 1)).await?;
    let etcd_lines = responses(&etcd.client(0)?).await?;
    let different: Vec<_> = catena_lines
        .iter()
        .zip(&etcd_lines)
        .filter(|(catena, etcd)| catena != etcd)
        .collect();
    ensure!(
        different.is_empty(),
        "Catena and etcd differ: {different:#?}"
    );
    Ok(())
}

/// Sends all requests; returns one line for each response, as `name: code text`.
async fn responses(client: &Client) -> Result<Vec<String>> {
    client.put("there", "1").await?;
    client.put("there", "2").await?;
    client.compact(2).await?;
    let mut lines = ranges(client).await;
    lines.extend(writes(client).await);
    lines.extend(transactions(client).await);
    lines.extend(leases(client).await);
    lines.extend(watches(client).await?);
    Ok(lines)
}

fn line<T>(name: &str, answer: Result<T, Status>, describe: impl Fn(T) -> String) -> String {
    match answer {
        Ok(answer) => format!("{name}: {}", describe(answer)),
        Err(status) => format!("{name}: {:?} {}", status.code(), status.message()),
    }
}

async fn ranges(client: &Client) -> Vec<String> {
    let mut lines = Vec::new();
    let requests = [
        ("empty key", get("")),
        ("end before key", range("z", "a")),
        ("end is key", range("a", "a")),
        (
            "negative limit",
            pb::RangeRequest {
                limit: -3,
                ..get("there")
            },
        ),
        (
            "negative revision",
            pb::RangeRequest {
                revision: -3,
                ..get("there")
            },
        ),
        (
            "future revision",
            pb::RangeRequest {
                revision: 1 << 40,
                ..get("there")
            },
        ),
        (
            "compacted revision",
            pb::RangeRequest {
                revision: 1,
                ..get("there")
            },
        ),
        (
            "odd order",
            pb::RangeRequest {
                sort_order: 77,
                ..get("there")
            },
        ),
        (
            "odd target",
            pb::RangeRequest {
                sort_target: -1,
                ..get("there")
            },
        ),
    ];

    for (name, request) in requests {
        let count = |answer: pb::RangeResponse| format!("{} of {}", answer.kvs.len(), answer.count);
        lines.push(line(name, client.range(request).await, count));
    }
    lines
}

async fn writes(client: &Client) -> Vec<String> {
    let mut lines = Vec::new();
    let unknown_lease = pb::PutRequest {
        lease: 99,
        ..put("k", "v")
    };
    let value = pb::PutRequest {
        ignore_value: true,
        ..put("there", "v")
    };

    let lease = pb::PutRequest {
        ignore_lease: true,
        lease: 5,
        ..put("there", "v")
    };

    let missing = pb::PutRequest {
        ignore_value: true,
        ..put("missing", "")
    };
    let missing_lease = pb::PutRequest {
        ignore_lease: true,
        ..put("missing", "v")
    };

    let puts = [
        ("put of an empty key", put("", "v")),
        ("put with an unknown lease", unknown_lease),
        ("put with a value to ignore", value),
        ("put with a lease to ignore", lease),
        ("put that keeps the value of a missing key", missing),
        ("put that keeps the lease of a missing key", missing_lease),
    ];

    for (name, request) in puts {
        lines.push(line(name, client.put_with(request).await, |_| {
            "ok".to_owned()
        }));
    }

    for (name, request) in [
        ("delete of an empty key", delete("", "")),
        ("delete of nothing", delete("z", "a")),
    ] {
        let deleted = |answer: pb::DeleteRangeResponse| answer.deleted.to_string();
        lines.push(line(name, client.delete_with(request).await, deleted));
    }

    for revision in [-1, 0, 1, 1 << 40] {
        let answer = client.compact(revision).await;
        lines.push(line(&format!("compact {revision}"), answer, |_| {
            "ok".to_owned()
        }));
    }
    lines
}

fn compare_with(change: impl FnOnce(&mut pb::Compare)) -> pb::TxnRequest {
    let mut compare = pb::Compare {
        key: "there".into(),
        ..Default::default()
    };
    change(&mut compare);
    txn(vec![compare], vec![], vec![])
}

async fn transactions(client: &Client) -> Vec<String> {
    let puts = |count: usize| (0..count).map(|n| put(format!("p{n}"), "v").op()).collect();
    let twice = vec![put("t", "1").op(), put("t", "2").op()];
    let inside = vec![delete("a", "z").op(), put("t", "2").op()];
    let future = pb::RangeRequest {
        revision: 1 << 40,
        ..get("there")
    };

    let nested = |ops: usize| {
        let mut inner = txn(vec![], vec![put("n", "v").op()], vec![]);
        for level in 1..ops {
            inner = txn(
                vec![],
                vec![inner.op(), put(format!("n{level}"), "v").op()],
                vec![],
            );
        }
        inner
    };

    let requests = [
        ("no operation", txn(vec![], vec![], vec![])),
        (
            "empty operation",
            txn(vec![], vec![pb::RequestOp { request: None }], vec![]),
        ),
        ("128 operations", txn(vec![], puts(128), vec![])),
        ("129 operations", txn(vec![], puts(129), vec![])),
        ("129 in the other branch", txn(vec![], vec![], puts(129))),
        ("nested within the budget", nested(20)),
        ("a key put twice", txn(vec![], twice, vec![])),
        ("a key put and deleted", txn(vec![], inside, vec![])),
        (
            "a put before a future read",
            txn(vec![], vec![put("w", "v").op(), future.op()], vec![]),
        ),
        (
            "compare without key",
            compare_with(|compare| compare.key = "".into()),
        ),
        ("compare without value", compare_with(|_| {})),
        (
            "compare of odd result",
            compare_with(|compare| compare.result = 42),
        ),
        (
            "compare of odd target",
            compare_with(|compare| compare.target = 42),
        ),
        (
            "compare of a value that is not there",
            compare_with(|compare| compare.target = CompareTarget::Value.into()),
        ),
        (
            "put of an empty key inside",
            txn(vec![], vec![put("", "v").op()], vec![]),
        ),
    ];

    let mut lines = Vec::new();
    for (name, request) in requests {
        let describe = |answer: pb::TxnResponse| format!("succeeded {}", answer.succeeded);
        lines.push(line(name, client.txn(request).await, describe));
    }

    let describe = |answer: pb::RangeResponse| format!("{} keys", answer.kvs.len());
    lines.push(line(
        "the put before a future read",
        client.get("w").await,
        describe,
    ));
    lines
}

async fn leases(client: &Client) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, ttl, id) in [
        ("lease for too long", 9_000_000_001, 71),
        ("lease for as long as possible", 9_000_000_000, 72),
        ("lease for no time", 0, 73),
        ("lease for negative time", -5, 74),
        ("lease of a taken id", 10, 72),
        ("lease of a negative id", 10, -1),
    ] {
        let describe = |answer: pb::LeaseGrantResponse| format!("{} {}", answer.id, answer.ttl);
        lines.push(line(name, client.grant(ttl, id).await, describe));
    }

    lines.push(line(
        "revocation of an unknown lease",
        client.revoke(99).await,
        |_| "ok".to_owned(),
    ));

    let renewal = client.keep_alive(99).await;
    lines.push(line("renewal of an unknown lease", renewal, |answer| {
        answer.map_or("end".to_owned(), |answer| answer.ttl.to_string())
    }));

    let time_to_live = client.time_to_live(99).await;
    lines.push(line(
        "time to live of an unknown lease",
        time_to_live,
        |answer| answer.ttl.to_string(),
    ));
    lines
}

async fn watches(client: &Client) -> Result<Vec<String>> {
    let create = |key: &str, end: &str| pb::WatchCreateRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..Default::default()
    };

    let requests = [
        ("watch of no key", create("", "")),
        ("watch of an empty range", create("z", "a")),
        (
            "watch from before the beginning",
            pb::WatchCreateRequest {
                start_revision: -1,
                ..create("a", "")
            },
        ),
        (
            "watch with an id",
            pb::WatchCreateRequest {
                watch_id: 7,
                ..create("a", "")
            },
        ),
        (
            "watch with the same id",
            pb::WatchCreateRequest {
                watch_id: 7,
                ..create("a", "")
            },
        ),
        (
            "watch with odd filters",
            pb::WatchCreateRequest {
                filters: vec![9, -1],
                ..create("a", "")
            },
        ),
    ];

    let mut stream = WatchStream::open(client);
    let mut lines = Vec::new();
    for (name, request) in requests {
        let answer = stream.create(request).await?;
        lines.push(format!(
            "{name}: id {} canceled {} {:?} compacted {}",
            answer.watch_id, answer.canceled, answer.cancel_reason, answer.compact_revision
        ));
    }

    // Neither request gets a response, so the next response belongs to the creation after them.
    stream.cancel(12345).await?;
    stream
        .send_raw(pb::WatchRequest {
            request_union: None,
        })
        .await?;
    stream
        .send(RequestUnion::CreateRequest(create("b", "")))
        .await?;

    let answer = stream.next().await?;
    lines.push(format!(
        "after silence: id {} {}",
        answer.watch_id, answer.created
    ));
    Ok(lines)
}
