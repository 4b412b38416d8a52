//! `catena backup restore-pod`: the init container of a member in Kubernetes.
//!
//! | annotation of the ConfigMap | meaning |
//! |---|---|
//! | `catena/restore` | the backup that an operator has asked for |
//! | `catena/restored-POD` | the backup that this pod has restored, and its first revision |
//! | `catena/first-revision` | the revision at which the last restored cluster has begun |
//!
//! The last pod deletes the request. So a pod that later loses its volume heals, and does not go back.

use std::{collections::BTreeMap, path::Path, process::ExitCode};

use anyhow::{Context, Result, ensure};
use catena_member_cli::{
    config::ServerSettings,
    snapshot::{Recovery, lock_member},
};
use catena_terminal::{print, print_to_stderr};
use serde_json::json;

use super::command::{create_dir, restore_member, token};
use crate::{
    bucket::LATEST,
    directory::{remove_work_folders, work_folder},
    source::{IN_BUCKET, Source},
};

const REQUEST: &str = "catena/restore";
const FIRST_REVISION: &str = "catena/first-revision";

fn restored_by(pod: &str) -> String {
    format!("catena/restored-{pod}")
}

/// Restores the member, if that was requested and has not happened yet.
#[tokio::main(flavor = "current_thread")]
pub async fn restore_pod(source: &Source, mut member: ServerSettings) -> Result<ExitCode> {
    let set = member
        .stateful_set()
        .cloned()
        .context("the member needs --stateful-set")?;
    // The store must be able to start while the API server is down.
    let mut notes = set.annotations().await.unwrap_or_else(|error| {
        print_to_stderr(format_args!(
            "warning: cannot find out whether a restore is requested: {error:#}"
        ));
        BTreeMap::new()
    });
    let Some(backup) = notes.get(REQUEST).cloned() else {
        return Ok(ExitCode::SUCCESS);
    };
    ensure!(
        backup.strip_prefix(IN_BUCKET) != Some(LATEST),
        "all pods must restore the same backup: set {REQUEST} to a name from `catena backup ls`"
    );
    member.server.initial_cluster = set.initial_cluster().await?;
    let own = restored_by(&member.server.name);
    if restored_revision(&notes, &own, &backup).is_none() {
        let earlier = notes.get(FIRST_REVISION).and_then(|text| text.parse().ok());
        let first_revision = restore(source, &backup, &member, earlier).await?;
        notes = set
            .annotate(json!({ &own: format!("{backup} {first_revision}") }))
            .await?;
    }
    let pods = Vec::from_iter(
        member
            .server
            .initial_cluster
            .iter()
            .map(|(pod, _)| restored_by(pod)),
    );
    if pods
        .iter()
        .all(|pod| restored_revision(&notes, pod, &backup).is_some())
    {
        let mut changes = BTreeMap::from([
            (REQUEST, None),
            (FIRST_REVISION, restored_revision(&notes, &own, &backup)),
        ]);
        changes.extend(pods.iter().map(|pod| (pod.as_str(), None)));
        set.annotate(json!(changes)).await?;
    }
    Ok(ExitCode::SUCCESS)
}

/// The first revision in the annotation `name`, if that is about this backup.
fn restored_revision<'a>(
    notes: &'a BTreeMap<String, String>,
    name: &str,
    backup: &str,
) -> Option<&'a str> {
    notes.get(name)?.strip_prefix(backup)?.strip_prefix(' ')
}

/// Returns the first revision of the new cluster. `earlier` is that of the last restore.
async fn restore(
    source: &Source,
    backup: &str,
    member: &ServerSettings,
    earlier: Option<i64>,
) -> Result<i64> {
    let (lock, dir) = (lock_member(member)?, create_dir(&member.server.data_dir)?);
    remove_work_folders(&dir);
    let work = work_folder(&dir)?;
    let (manifest, _) = source.unpack(Path::new(backup), work.path(), &[]).await?;
    print(&format!("{backup} was {manifest}"));
    let attempt = earlier.map_or(1, |earlier| {
        Recovery::attempt_after(earlier, manifest.revision)
    });
    let recovery = Recovery::new(
        member,
        &token(&manifest),
        manifest.revision,
        attempt.try_into()?,
    )?;
    let first_revision = recovery.first_revision();
    restore_member(recovery, &dir, work.path(), lock).await?;
    Ok(first_revision)
}
