//! Backup and restore: snapshots of either store, saved by etcdctl, checked by etcdutl, and
//! restored into either store.

use std::{fs, os::unix::fs::symlink, path::Path};

use anyhow::{Context, Result, ensure};
use framework::{Cluster, Setup, Target, Tool, programs::Release};
use serde_json::Value;

use crate::fixture::{Case, Fixture, case};

const ETCD: Target = Target::Etcd(Release::V37);
/// Keys written; one of them is deleted again.
const KEYS: i64 = 50;

pub(crate) const CASES: &[Case] = &[
    case!(snapshot_restores_into_catena)
        .members(3)
        .catena_only(),
    case!(etcd_snapshot_restores_into_catena)
        .members(3)
        .catena_only(),
];

/// Cases that run with every release of etcdctl.
pub(crate) const EVERY_ETCDCTL: &[Case] = &[case!(snapshot_restores_into_etcd).members(3)];

async fn snapshot_restores_into_etcd(f: &Fixture<'_>) -> Result<()> {
    let snapshot = SavedSnapshot::save(f.cluster, &f.ctl).await?;
    snapshot.restore(&etcdutl()?, ETCD).await
}

async fn snapshot_restores_into_catena(f: &mut Fixture<'_>) -> Result<()> {
    let snapshot = SavedSnapshot::save(f.cluster, &f.ctl).await?;
    // The original cluster loses all its data; the snapshot must be sufficient.
    for member in &mut f.cluster.members {
        member.wipe()?;
    }
    let catena = CatenaEtcdutl::new()?;
    snapshot.restore(&catena.tool, Target::Catena).await?;
    f.cluster.start_all().await
}

async fn etcd_snapshot_restores_into_catena(f: &Fixture<'_>) -> Result<()> {
    let etcd = Cluster::start(Setup::new(ETCD, 1)).await?;
    let snapshot = SavedSnapshot::save(&etcd, &f.ctl).await?;
    let catena = CatenaEtcdutl::new()?;
    snapshot.restore(&catena.tool, Target::Catena).await
}

fn etcdutl() -> Result<Tool> {
    Ok(Tool::new(
        Release::V37
            .programs()?
            .etcdutl
            .context("etcd 3.7.1 includes etcdutl")?,
    ))
}

/// The Catena binary, linked under the name `etcdutl`.
struct CatenaEtcdutl {
    tool: Tool,
    _dir: tempfile::TempDir,
}

impl CatenaEtcdutl {
    fn new() -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().join("etcdutl");
        symlink(Target::Catena.program()?, &path)?;
        Ok(Self {
            tool: Tool::new(path),
            _dir: dir,
        })
    }
}

/// A snapshot file, and the revision and hash that a restored cluster must have.
struct SavedSnapshot {
    file: tempfile::NamedTempFile,
    revision: i64,
    hash: u32,
}

impl SavedSnapshot {
    /// Writes data to a cluster and saves a snapshot with etcdctl.
    async fn save(cluster: &Cluster, ctl: &Tool) -> Result<Self> {
        let client = cluster.client(0)?;
        for n in 0..KEYS {
            client.put(format!("k{n}"), "v").await?;
        }
        client.delete("k7").await?;

        let revision = client.revision().await?;
        let hash = cluster.hashes().await?[0].hash;
        let file = tempfile::NamedTempFile::new()?;
        let snapshot = Self {
            file,
            revision,
            hash,
        };

        let (path, endpoint) = (snapshot.path()?, cluster.members[0].address());
        let printed = ctl
            .run(&["snapshot", "save", path, "--endpoints", &endpoint])?
            .ok()?;
        ensure!(
            printed.contains(&format!("Snapshot saved at {path}")),
            "{printed}"
        );
        Ok(snapshot)
    }

    fn path(&self) -> Result<&str> {
        self.file.path().to_str().context("the path is not UTF-8")
    }

    /// Checks the file with `tool` and with etcdutl, restores three members from it with `tool`,
    /// and starts them.
    async fn restore(&self, tool: &Tool, target: Target) -> Result<()> {
        for tool in [tool, &etcdutl()?] {
            let status = tool
                .run(&["snapshot", "status", self.path()?, "-w", "json"])?
                .ok()?;
            let status: Value = serde_json::from_str(&status)?;
            ensure!(
                status["revision"] == self.revision && status["totalKey"] == KEYS - 1,
                "{status}"
            );
        }

        let mut cluster = Cluster::prepare(Setup::new(target, 3))?;
        let map = cluster.initial_cluster();
        for member in &cluster.members {
            let dir = member.data_dir();
            fs::create_dir_all(dir.parent().context("a member's directory")?)?;
            self.restore_member(tool, &map, &member.name, &member.peer_url(), &dir)?;
        }
        cluster.start_all().await?;
        self.check(&cluster).await
    }

    fn restore_member(
        &self,
        tool: &Tool,
        map: &str,
        name: &str,
        url: &str,
        dir: &Path,
    ) -> Result<()> {
        let dir = dir.to_str().context("the path is not UTF-8")?;
        let names = ["--name", name, "--data-dir", dir, "--skip-hash-check=false"];
        let urls = [
            "--initial-cluster",
            map,
            "--initial-advertise-peer-urls",
            url,
        ];
        let args = [&["snapshot", "restore", self.path()?], &names[..], &urls].concat();
        tool.run(&args)?.ok()?;
        // `restore` refuses a directory that is not empty.
        let again = tool.run(&args)?.err()?;
        ensure!(again.contains("not empty or could not be read"), "{again}");
        Ok(())
    }

    async fn check(&self, cluster: &Cluster) -> Result<()> {
        ensure!(cluster.client(0)?.get_prefix("k").await?.count == KEYS - 1);
        for member in cluster.hashes().await? {
            let found = (member.hash, member.hash_revision);
            ensure!(
                found == (self.hash, self.revision),
                "{member:?} instead of {}",
                self.hash
            );
        }
        cluster.client(1)?.put("new", "v").await?;
        Ok(())
    }
}
