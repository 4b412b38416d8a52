//! Restores a snapshot of the member for Catena or for etcd.

use std::{fs, path::Path, process::Stdio, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use catena_api::etcd::etcdserverpb::HashKvResponse;
use catena_raft::{identity, restore::Restore};
use catena_runtime::{File, Runtime};
use catena_store::{
    Options, Store,
    backend::Engine,
    bbolt::{DigestCheck, Reader},
};
use catena_util::task::spawn_blocking;
use tokio::process::Command;

use super::{
    directory::Directory,
    member::Member,
    plan::{Peer, Plan},
    relabel,
};
use crate::snapshot::{open_engine, open_file};

/// Creates [`Directory::copy`]: with `etcdutl` for etcd, otherwise for Catena. Returns the snapshot,
/// whose file is deleted.
pub(super) async fn create(
    member: &Member,
    plan: &Plan,
    directory: &Directory,
    etcdutl: Option<&Path>,
) -> Result<Arc<dyn File>> {
    let (snapshot, copy) = (directory.snapshot(), directory.copy());
    directory.clean()?;
    member.save_snapshot(&snapshot).await?;
    let restored = match etcdutl {
        Some(etcdutl) => restore_for_etcd(etcdutl, plan, &snapshot, &copy).await,
        None => restore_for_catena(plan, &snapshot, &copy).await,
    };
    restored.with_context(|| format!("cannot restore the snapshot in {}", copy.display()))?;
    let file = open_file(&snapshot)?;
    fs::remove_file(&snapshot).with_context(|| format!("cannot remove {}", snapshot.display()))?;
    Ok(file)
}

/// The incarnation of a copy for Catena.
pub(super) fn incarnation(directory: &Directory) -> Result<Option<u64>> {
    let identity = identity::read(Runtime::system().disk.as_ref(), &directory.copy())?;
    Ok(identity.map(|identity| identity.incarnation))
}

/// Fails unless Catena's trial copy has the hash that the member had before the snapshot. After a
/// compaction in between, there is nothing to compare.
pub(super) async fn compare(directory: &Directory, expected: HashKvResponse) -> Result<()> {
    let (copy, revision) = (
        directory.copy(),
        expected.header.unwrap_or_default().revision,
    );

    let compacted = expected.compact_revision.max(0);
    let hashed = spawn_blocking(move || {
        let store = Store::open(open_engine(&copy, Duration::ZERO)?, Options::default())?;
        let reader = store.reader();
        let is_current = reader.revision() == revision;
        if reader.compacted().max(0) != compacted || !(is_current || revision > compacted) {
            return Ok(None);
        }
        anyhow::Ok(Some(
            reader.hash_kv(if is_current { 0 } else { revision })?.hash,
        ))
    });

    match hashed.await?.context("cannot hash the copy")? {
        Some(hash) if hash != expected.hash => bail!(
            "the copy has the hash {hash} at revision {revision}, but the member has {}",
            expected.hash
        ),
        _ => Ok(()),
    }
}

/// The cluster keeps its id, because clients may end their watches when that id changes.
async fn restore_for_catena(plan: &Plan, snapshot: &Path, copy: &Path) -> Result<()> {
    let file = open_file(snapshot)?;
    let file = spawn_blocking(move || Reader::open(file, DigestCheck::Required)).await??;
    let member = |peer: &Peer| catena_store::Member {
        id: plan.new_id(peer),
        name: peer.name.clone(),
        peer_urls: peer.peer_urls.clone(),
        ..Default::default()
    };

    let target = Restore {
        data_dir: copy.to_owned(),
        wal_dir: None,
        engine: Engine::default(),
        cluster_id: plan.cluster_id,
        member_id: member(&plan.own()).id,
        members: plan.members.iter().map(member).collect(),
        revision_bump: 0,
    };
    Ok(catena_raft::restore::restore(&Runtime::system(), target, file).await?)
}

async fn restore_for_etcd(etcdutl: &Path, plan: &Plan, snapshot: &Path, copy: &Path) -> Result<()> {
    let version = output_of(Command::new(etcdutl).arg("version")).await?;
    if version.lines().any(|line| line == "API version: 3.6") {
        let snapshot = snapshot.to_owned();
        spawn_blocking(move || relabel::for_etcd_3_6(&snapshot)).await??;
    }

    let own = plan.own();
    let mut command = Command::new(etcdutl);
    command
        .args(["snapshot", "restore"])
        .arg(snapshot)
        .arg("--data-dir")
        .arg(copy)
        .arg(format!("--name={}", own.name))
        .arg(format!("--initial-cluster={}", plan.initial_cluster()))
        .arg(format!("--initial-cluster-token={}", plan.token()))
        .args(["--initial-advertise-peer-urls", &own.peer_urls.join(",")]);

    output_of(&mut command).await?;
    ensure!(
        copy.join("member/snap/db").exists(),
        "{} is not etcd's own etcdutl",
        etcdutl.display()
    );
    Ok(())
}

async fn output_of(command: &mut Command) -> Result<String> {
    let output = command
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output()
        .await;
    let program = command.as_std().get_program().display();
    let output = output.with_context(|| format!("cannot run {program}"))?;
    let log = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {}", log.trim());
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
