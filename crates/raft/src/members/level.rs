//! The *level* of a cluster: which commands all of its members can apply.
//!
//! A member stops when it finds a command in its log that it cannot decode. So a version that adds
//! commands raises [`LEVEL`], and proposes these commands only in a cluster of this level.
//!
//! | level | versions |
//! |---|---|
//! | 0 | a333e81 and e09f6dc |
//! | 1 | the versions with authentication |
//!
//! A member asks all others which level they support. If all of them answer, it raises the level of
//! the cluster to the lowest answer, and tells the others. A member that misses this message learns
//! the level from its next handshake, or when it asks the others itself. The level never falls.
//!
//! Each member keeps the level in its identity file, so it knows the level while others are down.
//! Older versions refuse such a file. Members also refuse the handshakes of older versions, so
//! these neither vote nor receive entries.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use bytes::Bytes;
use catena_runtime::NetError;
use catena_store::Member;
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    LinearizableReadError, StartError, identity,
    node::Shared,
    read_index::ReadIndexQueue,
    runtime::blocking,
    wire::{self, method},
};

/// The highest level that this version supports.
pub const LEVEL: u32 = 1;

/// The level of the cluster, as far as this member knows. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct ClusterLevel {
    level: Arc<AtomicU32>,
    /// Held while the identity file is replaced.
    writing: Arc<Mutex<()>>,
}

impl ClusterLevel {
    pub(crate) fn get(&self) -> u32 {
        self.level.load(Ordering::SeqCst)
    }

    pub(crate) fn set(&self, level: u32) {
        self.level.store(level, Ordering::SeqCst);
    }
}

/// Why a cluster has not reached a level.
#[derive(Debug, thiserror::Error)]
pub enum LevelError {
    /// These members are older, or their version is unknown.
    #[error("the request needs {}: {}", requirement(.0), list(.0))]
    Members(Vec<Holdout>),
    /// It is not certain that the list of members is complete.
    #[error(transparent)]
    Read(#[from] LinearizableReadError),
    /// The level cannot be saved.
    #[error("cannot save the level of the cluster: {0}")]
    Disk(#[from] StartError),
}

/// A member that keeps its cluster from reaching a level.
#[derive(Debug)]
pub struct Holdout {
    member: Member,
    /// The member runs an older version. Otherwise, it has not answered.
    is_older: bool,
}

impl fmt::Display for Holdout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.member.id;
        let name = match self.member.name.as_str() {
            "" => self.member.peer_urls.join(","),
            name => name.to_owned(),
        };
        match self.is_older {
            true => write!(f, "upgrade {name} ({id:x})"),
            false => write!(f, "start or remove {name} ({id:x}), which does not answer"),
        }
    }
}

fn requirement(holdouts: &[Holdout]) -> &'static str {
    match holdouts.iter().any(|holdout| holdout.is_older) {
        true => "a newer version on all members",
        false => "an answer from all members",
    }
}

fn list(holdouts: &[Holdout]) -> String {
    let texts: Vec<String> = holdouts.iter().map(Holdout::to_string).collect();
    texts.join("; ")
}

/// The response to [`method::LEVEL`]. The request is the level that the caller knows.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct LevelResponse {
    supported: u32,
    cluster: u32,
}

/// Returns when the cluster has `level`, and raises its level if that is necessary and possible.
pub(crate) async fn require(
    shared: &Shared,
    reads: &ReadIndexQueue,
    level: u32,
) -> Result<(), LevelError> {
    while shared.level.get() < level {
        let answers = exchange(shared).await;
        let answered = || answers.iter().filter_map(|(_, answer)| *answer);
        let reached = answered().map(|answer| answer.cluster).max().unwrap_or(0);
        adopt(shared, reached).await?;
        if shared.level.get() >= level {
            break;
        }

        let holdouts: Vec<Holdout> = answers
            .iter()
            .filter(|(_, answer)| answer.is_none_or(|answer| answer.supported < level))
            .map(|(member, answer)| Holdout {
                member: member.clone(),
                is_older: answer.is_some(),
            })
            .collect();

        if !holdouts.is_empty() {
            return Err(LevelError::Members(holdouts));
        }

        // A member may have been added that was not asked.
        reads.ensure_linearizable(shared).await?;

        let members = shared.applier.reader.members();
        let asked = answers.iter().map(|(member, _)| &member.id);
        if members.present.keys().eq(asked) {
            adopt(shared, level).await?;
            exchange(shared).await;
        }
    }
    Ok(())
}

/// Tells all members the level of the cluster. Returns their answers in the order of their ids,
/// including that of this member.
async fn exchange(shared: &Shared) -> Vec<(Member, Option<LevelResponse>)> {
    let members = shared.applier.reader.members();
    let asked = members.present.values().map(|member| async move {
        let answer = match member.id == shared.identity.member_id {
            true => Some(response(shared)),
            false => ask(shared, member.id).await,
        };
        (member.clone(), answer)
    });
    join_all(asked).await
}

async fn ask(shared: &Shared, id: u64) -> Option<LevelResponse> {
    let request = wire::encode_message(&shared.level.get());
    let limit = 2 * shared.settings.election;
    let answer = shared.network.call(id, method::LEVEL, request, limit).await;
    wire::decode_message(&answer.ok()?).ok()
}

fn response(shared: &Shared) -> LevelResponse {
    LevelResponse {
        supported: LEVEL,
        cluster: shared.level.get(),
    }
}

/// Answers [`method::LEVEL`].
pub(crate) async fn answer(shared: &Shared, body: &Bytes) -> Result<Bytes, NetError> {
    let level = wire::decode_message(body)
        .map_err(|error| NetError::Refused(format!("request {error}")))?;
    let adopted = adopt(shared, level).await;
    adopted.map_err(|error| NetError::Lost(error.to_string()))?;
    Ok(wire::encode_message(&response(shared)))
}

/// Records durably that the cluster has reached `level`.
pub(crate) async fn adopt(shared: &Shared, level: u32) -> Result<(), StartError> {
    let level = level.min(LEVEL);
    if shared.level.get() >= level {
        return Ok(());
    }

    let (known, disk) = (shared.level.clone(), shared.runtime.disk.clone());
    let data_dir = shared.data_dir.clone();
    blocking(&shared.runtime, "save level", move || {
        let _writing = known.writing.lock();
        if known.get() < level {
            identity::set_level(disk.as_ref(), &data_dir, level)?;
            known.set(level);
            tracing::info!(
                cluster_level = level,
                "all members are upgraded; older versions are refused from now on"
            );
        }
        Ok(())
    })
    .await
}
