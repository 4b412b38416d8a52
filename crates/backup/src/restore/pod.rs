//! `catena backup restore-pod`: the init container of a member in Kubernetes.
//!
//! | annotation of the ConfigMap | meaning |
//! |---|---|
//! | `catena/restore` | the backup that an operator has asked for |
//! | `catena/restore-POD` | that backup, followed by `verified`, or later by the first revision of the restored member |
//! | `catena/first-revision` | the revision at which the last restored cluster has begun |
//!
//! No pod changes its data before all have verified the backup. The last pod deletes the request, so a pod
//! that later loses its volume heals, and does not go back.

use std::{collections::BTreeMap, path::Path, process::ExitCode, time::Duration};

use anyhow::{Context, Result, ensure};
use catena_member_cli::{
    config::ServerSettings,
    heal::retire_cluster,
    kubernetes::StatefulSet,
    snapshot::{Recovery, lock_member},
};
use catena_terminal::{print, print_to_stderr};
use serde_json::json;

use super::command::{create_dir, restore_member, token};
use crate::{
    bucket::LATEST,
    command::until_interrupted,
    directory::{remove_work_folders, work_folder},
    source::{IN_BUCKET, Source},
};

const REQUEST: &str = "catena/restore";
const FIRST_REVISION: &str = "catena/first-revision";
const VERIFIED: &str = "verified";

const POLL_PAUSE: Duration = Duration::from_secs(1);

fn progress_of(pod: &str) -> String {
    format!("{REQUEST}-{pod}")
}

/// Restores the member, if that was requested and has not happened yet.
#[tokio::main(flavor = "current_thread")]
pub async fn restore_pod(source: &Source, mut member: ServerSettings) -> Result<ExitCode> {
    let set = member
        .stateful_set()
        .cloned()
        .context("the member needs --stateful-set")?;

    // The store must be able to start while the API server is down.
    let notes = set.for_start_of(&member.server).annotations().await;
    let notes = notes.unwrap_or_else(|error| {
        print_to_stderr(format_args!(
            "warning: cannot find out whether a restore is requested: {error:#}"
        ));
        BTreeMap::new()
    });

    let Some(backup) = notes.get(REQUEST).cloned() else {
        let cancelled = progress_of(&member.server.name);
        if notes.contains_key(&cancelled) {
            set.annotate(json!({ cancelled: null })).await?;
        }
        return Ok(ExitCode::SUCCESS);
    };

    ensure!(
        backup.strip_prefix(IN_BUCKET) != Some(LATEST),
        "all pods must restore the same backup: set {REQUEST} to a name from `catena backup ls`"
    );
    member.server.initial_cluster = set.initial_cluster().await?;

    let mut pod = Pod {
        set,
        member,
        backup,
        notes,
    };

    until_interrupted(async {
        if !pod.has_restored(&pod.member.server.name) {
            pod.restore(source).await?;
        }
        pod.finish().await.map(|()| ExitCode::SUCCESS)
    })
    .await
}

struct Pod {
    set: StatefulSet,
    member: ServerSettings,
    backup: String,
    /// The annotations, as they were last read.
    notes: BTreeMap<String, String>,
}

impl Pod {
    fn all(&self) -> impl Iterator<Item = &str> {
        self.member
            .server
            .initial_cluster
            .iter()
            .map(|(pod, _)| pod.as_str())
    }

    /// How far a pod has come with this backup.
    fn progress(&self, pod: &str) -> Option<&str> {
        self.notes
            .get(&progress_of(pod))?
            .strip_prefix(&self.backup)?
            .strip_prefix(' ')
    }

    fn has_restored(&self, pod: &str) -> bool {
        self.progress(pod)
            .is_some_and(|progress| progress != VERIFIED)
    }

    async fn report(&mut self, progress: &str) -> Result<()> {
        let name = progress_of(&self.member.server.name);
        let text = format!("{} {progress}", self.backup);
        self.notes = self.set.annotate(json!({ name: text })).await?;
        Ok(())
    }

    async fn restore(&mut self, source: &Source) -> Result<()> {
        let lock = lock_member(&self.member)?;
        let dir = create_dir(&self.member.server.data_dir)?;
        remove_work_folders(&dir);

        let work = work_folder(&dir)?;
        let (manifest, _) = source
            .unpack(Path::new(&self.backup), work.path(), &[])
            .await?;
        print(&format!("{} was {manifest}", self.backup));

        let earlier = self
            .notes
            .get(FIRST_REVISION)
            .and_then(|text| text.parse().ok());
        let attempt = earlier.map_or(1, |earlier| {
            Recovery::attempt_after(earlier, manifest.revision)
        });
        let recovery = Recovery::new(
            &self.member,
            &token(&manifest),
            manifest.revision,
            attempt.try_into()?,
        )?;

        self.report(VERIFIED).await?;
        self.wait_for_others().await?;
        retire_cluster(&self.set, recovery.cluster_id()).await?;

        let first_revision = recovery.first_revision();
        restore_member(recovery, &dir, work.path(), manifest.revision, lock).await?;
        self.report(&first_revision.to_string()).await
    }

    /// After a failure, Kubernetes starts the container again, which then sees the new state.
    async fn wait_for_others(&mut self) -> Result<()> {
        print("waiting until all pods have verified the backup");
        loop {
            ensure!(
                self.notes.get(REQUEST) == Some(&self.backup),
                "the request has changed"
            );
            ensure!(
                self.set.initial_cluster().await? == self.member.server.initial_cluster,
                "the number of replicas has changed"
            );

            if self.all().all(|pod| self.progress(pod).is_some()) {
                return Ok(());
            }
            tokio::time::sleep(POLL_PAUSE).await;
            self.notes = self.set.annotations().await?;
        }
    }

    async fn finish(&self) -> Result<()> {
        if self.all().all(|pod| self.has_restored(pod)) {
            let ended = self.notes.keys().filter(|name| name.starts_with(REQUEST));
            let mut changes = BTreeMap::from_iter(ended.map(|name| (name.as_str(), None)));
            changes.insert(FIRST_REVISION, self.progress(&self.member.server.name));
            self.set.annotate(json!(changes)).await?;
        }
        Ok(())
    }
}
