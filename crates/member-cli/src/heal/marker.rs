//! [`Marker`]: the record, outside the data directory, that a cluster has been founded.

use std::{
    fmt, fs,
    io::ErrorKind,
    path::{Path, PathBuf, absolute},
};

use anyhow::{Context, Result};
use catena_runtime::{SystemDisk, replace_file};
use catena_util::task::spawn_blocking;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{kubernetes::StatefulSet, server::shell_quoted};

const ANNOTATION: &str = "catena/founded";

/// The annotation for a cluster that a restore has replaced.
fn retirement(cluster_id: u64) -> String {
    format!("catena/retired-{cluster_id:x}")
}

/// Records that a restored cluster replaces the present one. Volumes that no pod uses now keep their
/// data, and must not bring the old cluster back when the set grows.
pub async fn retire_cluster(set: &StatefulSet, successor: u64) -> Result<()> {
    let present = Marker::ConfigMap(set.clone()).read().await?;
    let mut changes = json!({ retirement(successor): null });
    if let Some(old) = present.filter(|old| old.cluster_id != successor) {
        changes[retirement(old.cluster_id)] = "true".into();
    }
    set.annotate(changes).await.map(drop)
}

/// Where the record is.
#[derive(Clone, Debug)]
pub(crate) enum Marker {
    File(PathBuf),
    /// An annotation of the ConfigMap with the name of the StatefulSet.
    ConfigMap(StatefulSet),
}

/// The content of a marker.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Founding {
    /// `--initial-cluster-token`. Another token asks for another cluster.
    pub(super) token: String,
    pub(super) cluster_id: u64,
    /// The peer URLs of the present members, which `--initial-cluster` may no longer list.
    pub(super) peer_urls: Vec<String>,
}

/// Why a path cannot be that of the marker.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MarkerPathError {
    #[error("--auto-heal-marker: {0}")]
    Unresolved(std::io::Error),
    #[error("--auto-heal-marker must be outside the data directory")]
    InDataDirectory,
}

impl Marker {
    /// The given file, or one beside the data directory.
    pub(crate) fn file(given: Option<PathBuf>, data_dir: &Path) -> Result<Self, MarkerPathError> {
        let data_dir = absolute(data_dir).map_err(MarkerPathError::Unresolved)?;
        let path = given.unwrap_or_else(|| data_dir.with_added_extension("founded"));
        let path = absolute(path).map_err(MarkerPathError::Unresolved)?;

        if path.starts_with(&data_dir) {
            return Err(MarkerPathError::InDataDirectory);
        }
        Ok(Self::File(path))
    }

    pub(super) async fn read(&self) -> Result<Option<Founding>> {
        let text = match self {
            Self::File(path) => match fs::read_to_string(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => None,
                text => Some(text.with_context(|| format!("cannot read {self}"))?),
            },
            Self::ConfigMap(set) => set.annotations().await?.remove(ANNOTATION),
        };
        let founding = text.as_deref().map(serde_json::from_str).transpose();
        founding.with_context(|| format!("{self} is damaged: run `{}`", self.delete_command()))
    }

    pub(super) async fn write(&self, founding: &Founding) -> Result<()> {
        let text = serde_json::to_string(founding)?;
        match self.clone() {
            Self::File(path) => {
                let written =
                    spawn_blocking(move || replace_file(&SystemDisk, &path, text.as_bytes()));
                written
                    .await?
                    .with_context(|| format!("cannot write {self}"))
            }
            Self::ConfigMap(set) => set.annotate(json!({ ANNOTATION: text })).await.map(drop),
        }
    }

    /// A cluster that is founded anew can have the id of a retired one.
    pub(super) async fn record_founding(&self, token: &str, cluster_id: u64) -> Result<()> {
        if let Self::ConfigMap(set) = self {
            retire_cluster(set, cluster_id).await?;
        }
        self.write(&Founding {
            token: token.to_owned(),
            cluster_id,
            peer_urls: Vec::new(),
        })
        .await
    }

    /// False if that cannot be found out, so that members start while the API server is down.
    pub(super) async fn is_retired(&self, cluster_id: u64) -> bool {
        match self {
            Self::File(_) => false,
            Self::ConfigMap(set) => set
                .impatient()
                .annotations()
                .await
                .is_ok_and(|notes| notes.contains_key(&retirement(cluster_id))),
        }
    }

    /// Fails if the file is missing, and cannot be created.
    pub(super) fn check(&self) -> Result<()> {
        if let Self::File(path) = self
            && !path.exists()
        {
            let dir = path.with_file_name("");
            let created = catena_util::private::create_dir_all(&dir)
                .and_then(|()| tempfile::tempfile_in(&dir));
            created.with_context(|| {
                format!(
                    "set --auto-heal-marker to a file that the member can create, instead of {self}"
                )
            })?;
        }
        Ok(())
    }

    pub(super) fn delete_command(&self) -> String {
        match self {
            Self::File(path) => format!("rm {}", shell_quoted(path)),
            Self::ConfigMap(set) => {
                format!("kubectl annotate configmap {} {ANNOTATION}-", set.name)
            }
        }
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::ConfigMap(set) => write!(
                f,
                "the annotation {ANNOTATION} of the ConfigMap {}",
                set.name
            ),
        }
    }
}
