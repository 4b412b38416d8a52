//! Data directories and snapshots of earlier releases. `tests/upgrade/make-fixture` writes them.

use std::{fs, path::Path};

use anyhow::{Context, Result, ensure};
use framework::{Target, Tool};
use serde_json::Value;

use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[case!(data_of_earlier_releases_opens_whole)
    .fresh(&[])
    .catena_only()];

async fn data_of_earlier_releases_opens_whole(f: &mut Fixture<'_>) -> Result<()> {
    let fixtures = framework::root().join("tests/upgrade/fixtures");
    let archives: Vec<_> = fs::read_dir(fixtures)?.collect::<Result<_, _>>()?;
    for release in [
        "a333e81", "e09f6dc", "eafa137", "466cad8e", "8333ee83", "daeb0f99", "710f4322",
    ] {
        let name = format!("{release}.tar.gz");
        let exists = archives.iter().any(|archive| archive.file_name() == *name);
        ensure!(exists, "{name} is missing");
    }

    for archive in archives {
        let unpacked = tempfile::tempdir()?;
        let args = [
            Path::new("-xzf"),
            &archive.path(),
            Path::new("-C"),
            unpacked.path(),
        ];
        Tool::new("tar".into()).run(&args)?.ok()?;
        for engine in ["redb", "sled"] {
            let opened = check_engine(f, &unpacked.path().join(engine), engine).await;
            opened.with_context(|| format!("{:?} with {engine}", archive.file_name()))?;
        }
    }
    Ok(())
}

async fn check_engine(f: &mut Fixture<'_>, dir: &Path, engine: &str) -> Result<()> {
    let engine = format!("--storage-engine={engine}");
    let member = &mut f.cluster.members[0];
    let (data_dir, url) = (member.data_dir(), member.peer_url());
    member.add_flag(&engine);
    member.wipe()?;
    fs::rename(dir.join("data"), &data_dir)?;
    check_member(f, dir).await.context("data directory")?;

    f.cluster.members[0].wipe()?;
    let restore = [
        "restore".to_owned(),
        dir.join("snapshot.db").display().to_string(),
        engine,
        format!("--name={}", f.cluster.members[0].name),
        format!("--data-dir={}", data_dir.display()),
        format!("--initial-cluster={}", f.cluster.initial_cluster()),
        format!("--initial-advertise-peer-urls={url}"),
    ];
    Tool::new(Target::Catena.program()?).run(&restore)?.ok()?;
    check_member(f, dir).await.context("snapshot")
}

/// Starts the member, and compares its answers with those of the release that wrote the data.
async fn check_member(f: &mut Fixture<'_>, dir: &Path) -> Result<()> {
    f.cluster.start_all().await?;
    let recorded =
        |name: &str| -> Result<Value> { Ok(serde_json::from_slice(&fs::read(dir.join(name))?)?) };
    let keys = f.json(&["get", "", "--prefix"])?;
    let expected = recorded("keys.json")?;
    ensure!(
        keys["kvs"].is_array() && keys["kvs"] == expected["kvs"],
        "{keys}"
    );
    ensure!(keys["header"]["revision"] == expected["header"]["revision"]);

    // The hash covers the whole history since the compaction.
    let client = f.cluster.client(0)?;
    let (hash, expected) = (
        client.hash_kv(0).await?,
        &recorded("hash.json")?[0]["HashKV"],
    );
    ensure!(expected["hash"] == hash.hash, "{hash:?}");
    ensure!(
        expected["compact_revision"] == hash.compact_revision,
        "{hash:?}"
    );

    let leases = client.leases().await?;
    ensure!(leases.len() == 1, "{leases:?}");
    let lease = client.time_to_live(leases[0]).await?;
    ensure!(
        lease.granted_ttl == 1_000_000 && lease.keys == ["leased"],
        "{lease:?}"
    );
    client.put("after the upgrade", "v").await?;
    Ok(())
}
