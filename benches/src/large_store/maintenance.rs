//! One member: a start after a kill, a snapshot, a compaction and a defragmentation.

use std::time::Instant;

use anyhow::Result;

use super::{LargeStore, Results, store::beside_puts};

/// Measures each step once. Half of the keys are overwritten before the compaction.
pub(crate) async fn maintenance(store: &mut LargeStore) -> Result<Results> {
    let (disk, memory) = (store.disk_mib()?, store.memory_mib(0)?);

    let member = &mut store.cluster.members[0];
    member.kill()?;
    let began = Instant::now();
    member.start()?;
    member.ready().await?;
    let start = began.elapsed().as_secs_f64();

    let dir = tempfile::tempdir()?;
    let file = dir.path().join("snapshot").display().to_string();
    let snapshot = store.etcdctl(&["snapshot", "save", &file]).await?;
    dir.close()?;

    store.put_keys(store.contents.keys / 2).await?;
    let client = store.cluster.client(0)?;
    let revision = client.revision().await?.to_string();
    let compact = ["compact", "--physical", &revision];
    let (compaction, compaction_p99) = beside_puts(&client, store.etcdctl(&compact)).await?;
    let (defrag, defrag_p99) = beside_puts(&client, store.etcdctl(&["defrag"])).await?;
    Ok(vec![
        ("disk space, MiB", disk),
        ("memory, MiB", memory),
        ("start after a kill, s", start),
        ("saving a snapshot, s", snapshot),
        ("compaction, s", compaction),
        ("p99 of puts during the compaction, ms", compaction_p99),
        ("defragmentation, s", defrag),
        ("p99 of puts during the defragmentation, ms", defrag_p99),
        ("disk space after it, MiB", store.disk_mib()?),
    ])
}
