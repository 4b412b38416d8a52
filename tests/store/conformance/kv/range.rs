//! Range: intervals, revisions, limits, filters and sort orders, with their errors.

use anyhow::{Result, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{
        RangeRequest,
        range_request::{SortOrder, SortTarget},
    },
};
use framework::message::{get, keys, range};

use crate::session::{Case, Session, case, ensure_error, revision_of};

pub(crate) const CASES: &[Case] = &[
    case!(empty_key_is_rejected),
    case!(missing_key_returns_nothing),
    case!(single_key_has_all_fields),
    case!(intervals_are_half_open_and_bytewise),
    case!(binary_keys_and_empty_values),
    case!(limit_truncates_and_sets_more),
    case!(count_ignores_limit_and_filters),
    case!(count_only_returns_no_pairs),
    case!(keys_only_clears_values),
    case!(keys_only_sorted_by_value_keeps_leases),
    case!(old_revisions_are_readable),
    case!(header_has_the_current_revision),
    case!(future_revision_is_rejected),
    case!(huge_and_negative_numbers_are_safe),
    case!(revision_filters_are_inclusive),
    case!(limit_applies_after_filters),
    case!(sorts_by_each_target),
    case!(sort_without_order_is_ascending_after_the_cut),
    case!(unknown_sort_options_are_rejected),
    case!(serializable_reads_succeed),
    case!(values_are_returned_unchanged),
];

async fn empty_key_is_rejected(s: &Session<'_>) -> Result<()> {
    ensure_error(s.client.get("").await, errors::EMPTY_KEY)?;
    ensure_error(s.client.range(range("", "z")).await, errors::EMPTY_KEY)
}

async fn missing_key_returns_nothing(s: &Session<'_>) -> Result<()> {
    let response = s.client.get("nothing").await?;
    ensure!(response.kvs.is_empty() && response.count == 0 && !response.more);
    ensure!(revision_of(&response.header) >= 1);
    Ok(())
}

async fn single_key_has_all_fields(s: &Session<'_>) -> Result<()> {
    let created = s.puts(&[("k", "1")]).await?;
    let modified = s.puts(&[("k", "2")]).await?;
    let response = s.client.get("k").await?;
    let kv = response.kvs[0].view();
    ensure!(&kv.key[..] == b"k" && &kv.value[..] == b"2");
    ensure!(
        (kv.create_revision, kv.mod_revision, kv.version, kv.lease) == (created, modified, 2, 0)
    );
    ensure!(response.count == 1 && !response.more);
    Ok(())
}

async fn intervals_are_half_open_and_bytewise(s: &Session<'_>) -> Result<()> {
    s.puts(&[("a", ""), ("ab", ""), ("b", ""), ("c", ""), ("c\0", "")])
        .await?;

    for (key, end, expected) in [
        ("a", "", vec!["a"]),
        ("a", "b", vec!["a", "ab"]),
        ("a", "c", vec!["a", "ab", "b"]),
        ("a", "c\0", vec!["a", "ab", "b", "c"]),
        ("b", "\0", vec!["b", "c", "c\0"]),
        ("\0", "\0", vec!["a", "ab", "b", "c", "c\0"]),
        ("b", "b", vec![]),
        ("c", "a", vec![]),
        ("aa", "ac", vec!["ab"]),
        ("x", "\0", vec![]),
    ] {
        let response = s.client.range(range(key, end)).await?;
        ensure!(
            keys(&response) == expected,
            "[{key:?}, {end:?}): {:?}",
            keys(&response)
        );
        ensure!(response.count == i64::try_from(expected.len())?);
    }
    Ok(())
}

async fn binary_keys_and_empty_values(s: &Session<'_>) -> Result<()> {
    for key in [&b"\0"[..], b"\xff", b"\xff\xff", b"\0\0"] {
        s.client.put(key.to_vec(), "").await?;
    }
    let all = s.client.range(range("\0", "\0")).await?;
    let found: Vec<_> = all.kvs.iter().map(|kv| kv.key().to_vec()).collect();
    ensure!(found == [&b"\0"[..], b"\0\0", b"\xff", b"\xff\xff"]);
    let high = s.client.get_prefix(vec![0xff]).await?;
    ensure!(
        high.count == 2,
        "the prefix ff has no upper end, but it gave {} keys instead of 2",
        high.count
    );
    Ok(())
}

async fn limit_truncates_and_sets_more(s: &Session<'_>) -> Result<()> {
    s.puts(&[("a", ""), ("b", ""), ("c", "")]).await?;
    for (limit, found, more) in [
        (1, 1, true),
        (2, 2, true),
        (3, 3, false),
        (4, 3, false),
        (0, 3, false),
        (-1, 3, false),
    ] {
        let response = s
            .client
            .range(RangeRequest {
                limit,
                ..range("a", "z")
            })
            .await?;
        ensure!(
            response.kvs.len() == found && response.more == more,
            "limit {limit}: {response:?}"
        );
        ensure!(response.count == 3);
    }
    Ok(())
}

async fn count_ignores_limit_and_filters(s: &Session<'_>) -> Result<()> {
    let revision = s.puts(&[("a", ""), ("b", ""), ("c", "")]).await?;
    let filtered = RangeRequest {
        min_mod_revision: revision,
        limit: 1,
        ..range("a", "z")
    };
    let response = s.client.range(filtered).await?;
    ensure!(keys(&response) == ["c"] && response.count == 3 && !response.more);
    Ok(())
}

async fn count_only_returns_no_pairs(s: &Session<'_>) -> Result<()> {
    s.puts(&[("a", "1"), ("b", "2")]).await?;
    let response = s
        .client
        .range(RangeRequest {
            count_only: true,
            limit: 1,
            ..range("a", "z")
        })
        .await?;
    ensure!(response.kvs.is_empty() && response.count == 2 && !response.more);
    Ok(())
}

async fn keys_only_clears_values(s: &Session<'_>) -> Result<()> {
    let lease = leased(s).await?;
    let response = s
        .client
        .range(RangeRequest {
            keys_only: true,
            ..get("k")
        })
        .await?;
    let kv = response.kvs[0].view();
    ensure!(kv.value.is_empty() && kv.version == 1 && kv.mod_revision > 1);
    ensure!(kv.lease == lease || (kv.lease == 0 && !s.differs("lease-of-keys-only")));
    Ok(())
}

async fn keys_only_sorted_by_value_keeps_leases(s: &Session<'_>) -> Result<()> {
    let lease = leased(s).await?;
    let sort_target = SortTarget::Value.into();
    let response = s
        .client
        .range(RangeRequest {
            keys_only: true,
            sort_target,
            ..get("k")
        })
        .await?;
    let kv = response.kvs[0].view();
    ensure!(kv.value.is_empty() && kv.lease == lease);
    Ok(())
}

async fn leased(s: &Session<'_>) -> Result<i64> {
    let lease = s.client.grant(600, 0).await?.id;
    let put = framework::message::put("k", "v");
    s.client
        .put_with(catena_api::etcd::etcdserverpb::PutRequest { lease, ..put })
        .await?;
    Ok(lease)
}

async fn old_revisions_are_readable(s: &Session<'_>) -> Result<()> {
    let first = s.puts(&[("k", "1")]).await?;
    let second = s.puts(&[("k", "2")]).await?;
    s.client.delete("k").await?;

    let last = s.puts(&[("k", "3")]).await?;
    for (revision, expected) in [
        (first - 1, None),
        (first, Some("1")),
        (second, Some("2")),
        (second + 1, None),
        (last, Some("3")),
    ] {
        let response = s
            .client
            .range(RangeRequest {
                revision,
                ..get("k")
            })
            .await?;
        let value = response.kvs.first().map(|kv| kv.value());
        ensure!(
            value.as_deref() == expected.map(str::as_bytes),
            "at {revision}: {value:?}"
        );
    }
    Ok(())
}

async fn header_has_the_current_revision(s: &Session<'_>) -> Result<()> {
    let first = s.puts(&[("k", "1")]).await?;
    let last = s.puts(&[("k", "2")]).await?;
    let response = s
        .client
        .range(RangeRequest {
            revision: first,
            ..get("k")
        })
        .await?;
    let header = response.header.unwrap_or_default();
    ensure!(header.revision == last && header.raft_term > 0);
    ensure!(header.cluster_id != 0 && header.member_id != 0);
    Ok(())
}

async fn future_revision_is_rejected(s: &Session<'_>) -> Result<()> {
    let revision = s.client.revision().await? + 1;
    ensure_error(
        s.client
            .range(RangeRequest {
                revision,
                ..get("k")
            })
            .await,
        errors::FUTURE_REVISION,
    )?;

    let range = RangeRequest {
        revision,
        count_only: true,
        serializable: true,
        ..get("k")
    };
    ensure_error(s.client.range(range).await, errors::FUTURE_REVISION)
}

async fn huge_and_negative_numbers_are_safe(s: &Session<'_>) -> Result<()> {
    s.puts(&[("k", "v")]).await?;
    for limit in [i64::MAX, i64::MIN] {
        ensure!(
            s.client
                .range(RangeRequest {
                    limit,
                    ..range("a", "z")
                })
                .await?
                .kvs
                .len()
                == 1
        );
    }

    ensure!(
        s.client
            .range(RangeRequest {
                revision: i64::MIN,
                ..get("k")
            })
            .await?
            .kvs
            .len()
            == 1
    );

    let range = RangeRequest {
        revision: i64::MAX,
        ..get("k")
    };
    ensure_error(s.client.range(range).await, errors::FUTURE_REVISION)
}

async fn revision_filters_are_inclusive(s: &Session<'_>) -> Result<()> {
    let a = s.puts(&[("a", "1")]).await?;
    let b = s.puts(&[("b", "1")]).await?;
    let c = s.puts(&[("c", "1")]).await?;
    let a2 = s.puts(&[("a", "2")]).await?;
    let all = || range("a", "z");

    for (request, expected) in [
        (
            RangeRequest {
                min_mod_revision: c,
                ..all()
            },
            vec!["a", "c"],
        ),
        (
            RangeRequest {
                max_mod_revision: c,
                ..all()
            },
            vec!["b", "c"],
        ),
        (
            RangeRequest {
                min_mod_revision: b,
                max_mod_revision: b,
                ..all()
            },
            vec!["b"],
        ),
        (
            RangeRequest {
                min_create_revision: b,
                ..all()
            },
            vec!["b", "c"],
        ),
        (
            RangeRequest {
                max_create_revision: a,
                ..all()
            },
            vec!["a"],
        ),
        (
            RangeRequest {
                max_create_revision: a,
                max_mod_revision: a,
                ..all()
            },
            vec![],
        ),
        (
            RangeRequest {
                min_mod_revision: a2 + 1,
                ..all()
            },
            vec![],
        ),
        (
            RangeRequest {
                max_mod_revision: -1,
                ..all()
            },
            vec![],
        ),
    ] {
        let response = s.client.range(request.clone()).await?;
        ensure!(
            keys(&response) == expected,
            "{request:?}: {:?}",
            keys(&response)
        );
        ensure!(response.count == 3);
    }
    Ok(())
}

async fn limit_applies_after_filters(s: &Session<'_>) -> Result<()> {
    s.puts(&[("a", ""), ("b", "")]).await?;
    let c = s.puts(&[("c", "")]).await?;
    s.puts(&[("d", "")]).await?;
    let filtered = RangeRequest {
        min_create_revision: c,
        limit: 1,
        ..range("a", "z")
    };
    let response = s.client.range(filtered).await?;
    ensure!(keys(&response) == ["c"] && response.more);
    Ok(())
}

async fn sorts_by_each_target(s: &Session<'_>) -> Result<()> {
    // key:      a  b  c
    // value:    3  1  2      create: b a c      mod: a c b      version: c b a
    s.puts(&[("b", "x"), ("a", "x"), ("c", "2"), ("b", "1"), ("b", "1")])
        .await?;
    s.puts(&[("a", "x"), ("a", "x"), ("a", "x"), ("a", "3")])
        .await?;
    s.client.delete("c").await?;
    s.puts(&[("c", "2"), ("b", "1")]).await?;

    for (target, ascending) in [
        (SortTarget::Key, "a b c"),
        (SortTarget::Value, "b c a"),
        (SortTarget::Create, "b a c"),
        (SortTarget::Mod, "a c b"),
        (SortTarget::Version, "c b a"),
    ] {
        let mut expected: Vec<_> = ascending.split(' ').collect();
        for order in [SortOrder::Ascend, SortOrder::Descend] {
            let request = RangeRequest {
                sort_order: order.into(),
                sort_target: target.into(),
                ..range("a", "z")
            };
            let found = keys(&s.client.range(request.clone()).await?);
            ensure!(found == expected, "{target:?} {order:?}: {found:?}");

            let first = s
                .client
                .range(RangeRequest {
                    limit: 1,
                    ..request
                })
                .await?;
            ensure!(keys(&first) == expected[..1] && first.more);
            expected.reverse();
        }
    }
    Ok(())
}

async fn sort_without_order_is_ascending_after_the_cut(s: &Session<'_>) -> Result<()> {
    s.puts(&[("a", "4"), ("b", "3"), ("c", "2"), ("d", "1")])
        .await?;

    let sort_target = SortTarget::Value.into();
    let request = RangeRequest {
        sort_target,
        ..range("a", "z")
    };
    ensure!(keys(&s.client.range(request.clone()).await?) == ["d", "c", "b", "a"]);

    // limit + 1 keys are read in key order, and the extra one is sorted too.
    let cut = s
        .client
        .range(RangeRequest {
            limit: 2,
            ..request
        })
        .await?;
    ensure!(keys(&cut) == ["c", "b"] && cut.more, "{:?}", keys(&cut));
    Ok(())
}

async fn unknown_sort_options_are_rejected(s: &Session<'_>) -> Result<()> {
    for (sort_order, sort_target) in [(9, 0), (0, 9), (-1, 0), (1, -3)] {
        let request = RangeRequest {
            sort_order,
            sort_target,
            ..get("k")
        };
        ensure_error(s.client.range(request).await, errors::INVALID_SORT_OPTION)?;
    }
    let request = RangeRequest {
        sort_order: 9,
        ..get("")
    };
    ensure_error(s.client.range(request).await, errors::EMPTY_KEY)
}

async fn serializable_reads_succeed(s: &Session<'_>) -> Result<()> {
    s.puts(&[("k", "v")]).await?;
    s.client.get("k").await?;
    let response = s
        .client
        .range(RangeRequest {
            serializable: true,
            ..get("k")
        })
        .await?;
    ensure!(keys(&response) == ["k"]);
    Ok(())
}

async fn values_are_returned_unchanged(s: &Session<'_>) -> Result<()> {
    let value: Vec<u8> = (0..1_000_000_u32)
        .map(|n| n.to_le_bytes()[n as usize % 3])
        .collect();
    s.client.put("k", value.clone()).await?;
    let response = s.client.get("k").await?;
    ensure!(response.kvs[0].value() == value);
    Ok(())
}
