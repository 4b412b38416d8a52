//! A flipped bit in a file of a stopped member.
//!
//! The member must detect it and refuse to start with instructions, or the bit must be irrelevant.
//! If the member starts, the checker verifies that it is. A member that refuses is replaced, as its
//! message says; in a cluster of one, the bit is restored instead.

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use catena_api::etcd::etcdserverpb as pb;
use framework::{Target, Tool, ToolOutput, message, wait_until};
use serde_json::json;

use super::{Fault, fault, membership};
use crate::testbed::Testbed;

pub(super) const FAULTS: &[Fault] = &[
    fault!("rot-wal", None, wal).replaces_members(),
    fault!("rot-engine", None, engine).replaces_members(),
    fault!("rot-snapshot", None, snapshot),
];

/// Time limit until the member either serves or has exited.
const START_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(60);
/// Attempts to find a byte that is not zero. Files are preallocated with zeros, which no member
/// reads.
const TRIES: usize = 200_000;
/// More than the size of the last write.
const TAIL_BYTES: usize = 4096;

async fn wal(testbed: &mut Testbed) -> Result<()> {
    rot(testbed, "rot-wal", "member/wal").await
}

async fn engine(testbed: &mut Testbed) -> Result<()> {
    rot(testbed, "rot-engine", "member/snap").await
}

async fn rot(testbed: &mut Testbed, name: &'static str, folder: &str) -> Result<()> {
    let index = testbed.follower().await?;
    testbed.kill(index).await?;

    let dir = testbed.cluster.members[index].data_dir().join(folder);
    let damage = damage(testbed, &dir)?;
    let fault = testbed.begin_fault(name, &[index], &[("at", json!(damage.to_string()))]);
    damage.make()?;
    testbed.start_process(index)?;

    let refusal = match start_result(testbed, index).await? {
        None => read_through(testbed, index).await?,
        refusal => refusal,
    };
    let proof = format!(
        "{damage}: {}",
        refusal.as_deref().unwrap_or("the member keeps running")
    );

    match refusal {
        Some(_) if testbed.size() > 1 => membership::replace(testbed, index).await?,
        Some(_) => {
            damage.undo()?;
            testbed.restart(index).await?;
        }
        None => testbed.record_ready(index),
    }

    testbed.end_fault(
        fault,
        "position of the damage, and the member's error",
        proof,
    )
}

/// Restoring a damaged snapshot must fail, and succeed after the bit is restored.
async fn snapshot(testbed: &mut Testbed) -> Result<()> {
    let index = testbed.follower().await?;
    let dir = testbed.work.path().join("backup");
    fs::create_dir(&dir)?;
    fs::write(dir.join("snapshot.db"), save(testbed, index).await?)?;

    let damage = damage(testbed, &dir)?;
    let at = [("at", json!(damage.to_string()))];
    let fault = testbed.begin_fault("rot-snapshot", &[index], &at);
    damage.make()?;

    let refused = restore(testbed, &damage.path, "refused")?;
    ensure!(refused.code != 0, "{damage} was accepted");
    damage.undo()?;
    restore(testbed, &damage.path, "restored")?.ok()?;

    let words = refused.stdout + &refused.stderr;
    fs::remove_dir_all(dir)?;
    testbed.end_fault(
        fault,
        "position of the damage, and the error of the restore",
        format!("{damage}: {words}"),
    )
}

/// Saves a snapshot of a member under load.
async fn save(testbed: &Testbed, index: usize) -> Result<Vec<u8>> {
    let mut service = testbed.endpoint(index)?.client.maintenance();
    let mut stream = service.snapshot(pb::SnapshotRequest {}).await?.into_inner();
    let mut bytes = Vec::new();
    while let Some(part) = stream.message().await? {
        bytes.extend_from_slice(&part.blob);
    }
    Ok(bytes)
}

fn restore(testbed: &Testbed, file: &Path, into: &str) -> Result<ToolOutput> {
    let target = testbed.cluster.setup.target;
    let (program, words): (_, &[&str]) = match target {
        Target::Etcd(release) => {
            let etcdutl = release.programs()?.etcdutl.context("there is an etcdutl")?;
            (etcdutl, &["snapshot", "restore"])
        }
        Target::Catena | Target::InProcess => (target.program()?, &["restore"]),
    };

    let mut args: Vec<OsString> = words.iter().map(OsString::from).collect();
    args.extend([
        "--data-dir".into(),
        file.with_file_name(into).into(),
        file.into(),
    ]);
    Tool::new(program).run(&args)
}

/// Waits until the member serves or has exited. Returns its last error if it has exited.
async fn start_result(testbed: &mut Testbed, index: usize) -> Result<Option<String>> {
    let ready = wait_until("the member serves or exits", START_TIMEOUT, async || {
        if testbed.exited(index).await.ok()?.is_some() {
            return Some(false);
        }
        let status = testbed.endpoint(index).ok()?.client.status().await.ok()?;
        (status.leader != 0).then_some(true)
    })
    .await?;

    if ready {
        return Ok(None);
    }

    let log = testbed.cluster.members[index].log();
    let words = log
        .lines()
        .rev()
        .find(|line| line.contains("error") || line.contains("panic"))
        .or(log.lines().last());
    Ok(Some(words.unwrap_or("nothing").to_owned()))
}

/// Reads all data of the member, so that it notices the damage now. Returns its error if it does.
async fn read_through(testbed: &mut Testbed, index: usize) -> Result<Option<String>> {
    let client = testbed.endpoint(index)?.client.clone();
    let read = async {
        let mut everything = message::range("\0", "\0");
        everything.serializable = true;
        client.range(everything).await?;
        client.hash_kv(0).await?;
        let mut service = client.maintenance();
        service.defragment(pb::DefragmentRequest {}).await
    };

    let Err(status) = read.await else {
        return Ok(None);
    };

    if testbed.exited(index).await?.is_none() {
        testbed.kill(index).await?;
    }
    Ok(Some(format!(
        "while reading all data: {}",
        status.message()
    )))
}

/// A bit of a file, and the byte after flipping it.
struct Damage {
    path: PathBuf,
    offset: u64,
    bit: u8,
    damaged: u8,
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        write!(f, "bit {} of byte {} of {name}", self.bit, self.offset)
    }
}

impl Damage {
    /// Flips the bit.
    fn make(&self) -> Result<()> {
        let file = fs::File::options().write(true).open(&self.path)?;
        file.write_all_at(&[self.damaged], self.offset)?;
        Ok(file.sync_all()?)
    }

    /// Restores the bit, unless the byte was written since.
    fn undo(&self) -> Result<()> {
        let file = fs::File::options()
            .read(true)
            .write(true)
            .open(&self.path)?;
        let mut byte = [0];
        file.read_exact_at(&mut byte, self.offset)?;
        if byte[0] == self.damaged {
            file.write_all_at(&[byte[0] ^ 1 << self.bit], self.offset)?;
        }
        Ok(file.sync_all()?)
    }
}

/// Chooses a random byte in use in the files of a directory, weighted by size.
fn damage(testbed: &mut Testbed, dir: &Path) -> Result<Damage> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            files.push((entry.path(), entry.metadata()?.len()));
        }
    }

    files.sort();
    let total = files.iter().map(|(_, len)| len).sum::<u64>().max(1);

    for _ in 0..TRIES {
        let mut offset = testbed.random_below(0..total);
        let bit = testbed.random_below(0..8) as u8;
        for (path, len) in &files {
            if offset < *len {
                if let Some(byte) = in_use(path, offset)? {
                    return Ok(Damage {
                        path: path.clone(),
                        offset,
                        bit,
                        damaged: byte ^ 1 << bit,
                    });
                }
                break;
            }
            offset -= len;
        }
    }
    None.with_context(|| format!("{} contains only zeros", dir.display()))
}

/// Returns the byte at `offset` if it and some data far behind it are not zero. The end of a log is
/// excluded, because damage there looks like an incomplete write.
fn in_use(path: &Path, offset: u64) -> Result<Option<u8>> {
    let file = fs::File::open(path)?;
    let mut byte = [0];
    file.read_at(&mut byte, offset)?;
    let mut behind = vec![0; TAIL_BYTES];
    let there = file.read_at(&mut behind, offset + TAIL_BYTES as u64)?;
    let used = byte[0] != 0 && behind[..there].iter().any(|byte| *byte != 0);
    Ok(used.then_some(byte[0]))
}
