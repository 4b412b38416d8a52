//! Snapshot files carry users and roles from etcd to Catena, and from Catena to etcd.

use std::{fs, os::unix::fs::symlink, path::Path};

use anyhow::{Context, Result, ensure};
use catena_api::{
    errors,
    etcd::{authpb::permission::Type, etcdserverpb as pb},
};
use framework::{Cluster, Setup, Target, Tool, programs::Release};

use super::fixture::{JWT, User, call, permission};
use crate::session::{Case, Session, case, ensure_error};

pub(crate) const CASES: &[Case] = &[case!(users_move_to_the_other_store).members(1).fresh(JWT)];

async fn users_move_to_the_other_store(s: &Session<'_>) -> Result<()> {
    let anonymous = User::anonymous(&s.client);
    let rights = [
        permission(Type::Readwrite, "a", "c"),
        permission(Type::Read, "r", ""),
    ];
    anonymous.add_user("alice", &rights).await?;
    let root = anonymous.enable().await?;
    root.put("r").await?;
    let before = call!(root, auth.auth_status(pb::AuthStatusRequest {}))?;
    let mut parts = call!(root, maintenance.snapshot(pb::SnapshotRequest {}))?;
    let mut file = Vec::new();
    while let Some(part) = parts.message().await? {
        file.extend_from_slice(&part.blob);
    }
    let dir = tempfile::tempdir()?;
    let other = match s.cluster.setup.target.is_catena() {
        true => Target::Etcd(Release::V37),
        false => Target::Catena,
    };
    let restored = restore(&file, other, dir.path()).await?;

    let anonymous = User::anonymous(&restored.client(0)?);
    ensure_error(anonymous.get("r").await, errors::USER_EMPTY)?;
    // The token that one store has signed is valid in the other.
    let root = root.on(restored.client(0)?);
    let after = call!(root, auth.auth_status(pb::AuthStatusRequest {}))?;
    ensure!(
        after.enabled && after.auth_revision == before.auth_revision,
        "{after:?}"
    );
    ensure!(
        call!(root, auth.role_get { role: "alice".into() } as pb::AuthRoleGetRequest)?.perm
            == rights
    );
    let alice = anonymous.login("alice").await?;
    alice.put("b").await?;
    ensure!(alice.get("r").await?.count == 1);
    ensure_error(alice.put("r").await, errors::PERMISSION_DENIED)
}

/// Starts a member of `target` from a snapshot file.
async fn restore(snapshot: &[u8], target: Target, dir: &Path) -> Result<Cluster> {
    let (file, etcdutl) = (dir.join("snapshot.db"), dir.join("etcdutl"));
    fs::write(&file, snapshot)?;

    let program = match target {
        Target::Etcd(release) => release.programs()?.etcdutl.context("no etcdutl")?,
        _ => target.program()?,
    };
    symlink(program, &etcdutl)?;

    let mut cluster = Cluster::prepare(Setup::new(target, 1).flags(JWT))?;
    let member = &cluster.members[0];
    fs::create_dir_all(member.data_dir().parent().context("a member's directory")?)?;

    let arguments = [
        "snapshot".to_owned(),
        "restore".to_owned(),
        file.display().to_string(),
        format!("--name={}", member.name),
        format!("--data-dir={}", member.data_dir().display()),
        format!("--initial-cluster={}", cluster.initial_cluster()),
        format!("--initial-advertise-peer-urls={}", member.peer_url()),
    ];

    Tool::new(etcdutl).run(&arguments)?.ok()?;
    cluster.start_all().await?;
    Ok(cluster)
}
