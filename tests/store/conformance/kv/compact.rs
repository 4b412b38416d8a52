//! Compact: errors, readable revisions, and HashKV after a compaction.

use anyhow::{Result, ensure};
use catena_api::{
    errors,
    etcd::etcdserverpb::{CompactionRequest, RangeRequest},
};
use framework::message::{get, keys, range};

use crate::session::{Case, Session, case, ensure_error, revision_of};

pub(crate) const CASES: &[Case] = &[
    case!(zero_succeeds_once).fresh(&[]),
    case!(compacted_and_future_are_rejected),
    case!(older_revisions_are_rejected_afterwards),
    case!(header_has_the_current_revision),
    case!(compaction_that_is_not_physical_is_visible_at_once),
    case!(repeated_physical_compaction_waits_too),
    case!(tombstone_at_the_compact_revision_is_not_hashed).fresh(&[]),
];

async fn zero_succeeds_once(s: &Session<'_>) -> Result<()> {
    ensure_error(s.client.compact(-1).await, errors::COMPACTED)?;
    s.client.compact(0).await?;
    ensure_error(s.client.compact(0).await, errors::COMPACTED)?;
    s.client.compact(1).await?;
    ensure_error(s.client.compact(1).await, errors::COMPACTED)
}

async fn compacted_and_future_are_rejected(s: &Session<'_>) -> Result<()> {
    let revision = s.puts(&[("k", "1"), ("k", "2")]).await?;
    ensure_error(
        s.client.compact(revision + 1).await,
        errors::FUTURE_REVISION,
    )?;
    s.client.compact(revision).await?;
    ensure_error(s.client.compact(revision).await, errors::COMPACTED)?;
    ensure_error(s.client.compact(revision - 1).await, errors::COMPACTED)?;
    ensure_error(s.client.compact(0).await, errors::COMPACTED)
}

async fn older_revisions_are_rejected_afterwards(s: &Session<'_>) -> Result<()> {
    s.puts(&[("a", "1"), ("b", "1")]).await?;
    let kept = s.puts(&[("a", "2")]).await?;
    let last = s.puts(&[("a", "3")]).await?;
    s.client.compact(kept).await?;
    let at = |revision| RangeRequest {
        revision,
        ..range("a", "z")
    };
    ensure_error(s.client.range(at(kept - 1)).await, errors::COMPACTED)?;
    ensure_error(s.client.range(at(1)).await, errors::COMPACTED)?;
    let response = s.client.range(at(kept)).await?;
    ensure!(keys(&response) == ["a", "b"] && &response.kvs[0].value()[..] == b"2");
    ensure!(&s.client.range(at(last)).await?.kvs[0].value()[..] == b"3");
    ensure_error(s.client.hash_kv(kept - 1).await, errors::COMPACTED)
}

async fn header_has_the_current_revision(s: &Session<'_>) -> Result<()> {
    let first = s.puts(&[("k", "1")]).await?;
    let last = s.puts(&[("k", "2")]).await?;
    let response = s.client.compact(first).await?;
    ensure!(revision_of(&response.header) == last);
    Ok(())
}

async fn compaction_that_is_not_physical_is_visible_at_once(s: &Session<'_>) -> Result<()> {
    let revision = s.puts(&[("k", "1"), ("k", "2")]).await?;
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    s.client.kv().compact(request).await?;
    let range = RangeRequest {
        revision: revision - 1,
        ..get("k")
    };
    ensure_error(s.client.range(range).await, errors::COMPACTED)
}

async fn repeated_physical_compaction_waits_too(s: &Session<'_>) -> Result<()> {
    let first = s.puts(&[("k", "1"), ("k", "2")]).await?;
    s.client.compact(first).await?;
    let revision = s.puts(&[("k", "3"), ("k", "4")]).await?;
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    s.client.kv().compact(request).await?;
    ensure_error(s.client.compact(revision).await, errors::COMPACTED)?;
    // Only a finished compaction has a stored hash, which begins at the previous compacted revision.
    ensure!(s.client.hash_kv(revision).await?.compact_revision == first);
    Ok(())
}

async fn tombstone_at_the_compact_revision_is_not_hashed(s: &Session<'_>) -> Result<()> {
    s.puts(&[("foo", "bar")]).await?;
    s.client.delete("foo").await?;
    s.puts(&[("other", "")]).await?;
    s.client.compact(3).await?;
    let response = s.client.hash_kv(0).await?;
    // Recorded from etcd 3.7.1. A tombstone at the compact revision is kept for watches, but not
    // included in the hash.
    ensure!((response.compact_revision, response.hash_revision) == (3, 4));
    ensure!(response.hash == 2_365_817_978, "{}", response.hash);
    Ok(())
}
