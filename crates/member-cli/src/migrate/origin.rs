//! [`Origin`]: tells the old member from other stores on its address.
//!
//! Ids are not enough. They are hashes of the flags, so an empty store with the same flags has the
//! ids of the old one.

use anyhow::{Context, Result, anyhow};
use serde::{Deserialize, Serialize};

use super::{
    member::{Member, Status, if_available},
    plan::Plan,
};

pub(super) const WRONG_STORE: &str = "the store at --endpoints is neither the old member of this \
    move nor its copy: check --endpoints, or stop that store and correct its --data-dir; then run \
    the same command again";

/// The old member at the beginning of the move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Origin {
    /// The value of `--endpoints`, without the user.
    pub(super) endpoint: String,
    pub(super) is_catena: bool,
    revision: i64,
    compacted: i64,
    hash: u32,
    auth_revision: u64,
}

/// The part that a store has in a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Old,
    /// It has the id of this machine's copy. Its data is compared before it is released.
    New,
    Wrong,
}

impl Origin {
    /// Needs a quorum.
    pub(super) async fn read(member: &Member, is_catena: bool) -> Result<Self> {
        let auth_revision = member.auth().await?.revision;
        let hashed = member.hash(0).await?;
        Ok(Self {
            endpoint: member.endpoint.clone(),
            is_catena,
            revision: hashed.header.unwrap_or_default().revision,
            compacted: hashed.compact_revision.max(0),
            hash: hashed.hash,
            auth_revision,
        })
    }

    /// Whether the history of the member continues that of the origin.
    async fn is_continued_by(&self, member: &Member) -> Result<bool> {
        let now = Self::read(member, self.is_catena).await?;
        if now.revision < self.revision
            || now.compacted < self.compacted
            || now.auth_revision < self.auth_revision
        {
            return Ok(false);
        }
        // A compaction changes the hash, and etcd cannot hash the compacted revision again.
        if now.compacted > self.compacted || self.compacted == self.revision {
            return Ok(true);
        }
        Ok(member.hash(self.revision).await?.hash == self.hash)
    }
}

/// Finds out which store answers at `--endpoints`.
pub(super) async fn identify(member: &Member, plan: &Plan) -> Result<(Role, Status)> {
    let status = member.status().await?;
    if status.member_id == plan.new_id(&plan.own()) {
        return Ok((Role::New, status));
    }
    if !plan.is_old(status.member_id) {
        return Ok((Role::Wrong, status));
    }
    let is_old = match &plan.origin {
        Some(origin) if status.marks.is_empty() || status.revision < origin.revision => {
            origin.is_continued_by(member).await?
        }
        _ => true,
    };
    Ok((if is_old { Role::Old } else { Role::Wrong }, status))
}

/// Identifies the store for a command that continues or cancels a move; `None` if it is down. A wrong
/// URL or certificate must not pass for a member that is down.
pub(super) async fn identify_again(member: &Member, plan: &Plan) -> Result<Option<(Role, Status)>> {
    match (identify(member, plan).await, &plan.origin) {
        (Err(error), Some(Origin { endpoint, .. })) if *endpoint != member.endpoint => {
            Err(error).context(format!("the move began with --endpoints {endpoint}"))
        }
        (Err(error), _) if is_about_tls(&error) => {
            Err(error).context("correct the certificates, or stop the member at --endpoints")
        }
        (found, _) => if_available(found),
    }
}

/// The client reports a failed handshake only as text.
fn is_about_tls(error: &anyhow::Error) -> bool {
    let text = error.root_cause().to_string();
    text.contains("certificate") || text.contains("fatal alert")
}

/// Stops the writes of a wrong store that has taken the address while the command waited for a
/// switch. Only Catena respects a reservation; etcd starts with any directory.
pub(super) async fn stop_wrong_store(member: &Member) -> anyhow::Error {
    match member.stop_writes().await {
        Ok(()) => anyhow!(
            "{WRONG_STORE}; an alarm has stopped the writes of that store, but keep its directory, \
             because it may have accepted some"
        ),
        Err(error) => anyhow!("{WRONG_STORE}; that store may accept writes ({error:#})"),
    }
}
