//! [`StatefulSet`]: the names and addresses of its pods, and its objects in the API.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use catena_raft::identity;
use catena_runtime::SystemDisk;
use catena_server::ServerConfig;
use serde_json::{Value, json};

use super::api;
use crate::config::ServerSettings;

/// The annotation that gives one pod `--force-new-cluster` for its next start.
const FORCE_NEW_CLUSTER: &str = "catena/force-new-cluster";

/// Further pods do not become members.
pub(super) const REPLICAS_MAX: u64 = 9;

/// The StatefulSet of this pod.
#[derive(Clone, Debug)]
pub struct StatefulSet {
    pub(crate) name: String,
    /// The number of this pod.
    pub(super) ordinal: u64,
    /// The parts of a peer URL before and after the name of the pod.
    peer_url: (String, String),
}

impl StatefulSet {
    pub(crate) fn new(name: &str, member: &ServerConfig) -> Result<Self, String> {
        let ordinal = member
            .name
            .strip_prefix(&format!("{name}-"))
            .and_then(|number| number.parse().ok());
        let ordinal = ordinal.filter(|ordinal| *ordinal < REPLICAS_MAX);
        let ordinal = ordinal.ok_or_else(|| {
            format!(
                "with --stateful-set, --name must be that of the pod, from {name}-0 to {name}-{}",
                REPLICAS_MAX - 1
            )
        })?;

        let parts = match &member.advertise_peer[..] {
            [url] => url.split_once(&member.name),
            _ => None,
        };
        let (start, end) = parts.ok_or("with --stateful-set, --initial-advertise-peer-urls must be one URL with the name of the pod")?;
        Ok(Self {
            name: name.to_owned(),
            ordinal,
            peer_url: (start.to_owned(), end.to_owned()),
        })
    }

    /// The name and the peer URL of a pod.
    pub(super) fn pod(&self, ordinal: u64) -> (String, String) {
        let (name, (start, end)) = (format!("{}-{ordinal}", self.name), &self.peer_url);
        let url = format!("{start}{name}{end}");
        (name, url)
    }

    pub(super) async fn replicas(&self) -> Result<u64> {
        let scale = api::call(
            "apis/apps/v1",
            &format!("statefulsets/{}/scale", self.name),
            None,
        )
        .await?;
        // Zero is left out.
        Ok(scale["spec"]["replicas"]
            .as_u64()
            .unwrap_or(0)
            .min(REPLICAS_MAX))
    }

    /// The pods, in the form of `--initial-cluster`.
    pub async fn initial_cluster(&self) -> Result<Vec<(String, String)>> {
        Ok((0..self.replicas().await?)
            .map(|ordinal| self.pod(ordinal))
            .collect())
    }

    /// Fills in the settings that come from the API. A member with data can do without them.
    pub(crate) async fn complete(&self, settings: &mut ServerSettings) -> Result<()> {
        let has_data = matches!(
            identity::read(&SystemDisk, &settings.server.data_dir),
            Ok(Some(_))
        );
        let (pods, notes) = match tokio::try_join!(self.initial_cluster(), self.annotations()) {
            Err(error) if has_data => {
                tracing::warn!(
                    error = format!("{error:#}"),
                    "starting with the members in the data directory"
                );
                return Ok(());
            }
            answers => answers?,
        };

        settings.server.initial_cluster = pods;
        if notes.get(FORCE_NEW_CLUSTER) == Some(&settings.server.name) {
            ensure!(
                has_data,
                "the annotation {FORCE_NEW_CLUSTER} names this pod, which has no data"
            );
            self.annotate(json!({ FORCE_NEW_CLUSTER: null })).await?;
            settings.options.recovery.force_new_cluster = true;
        }
        Ok(())
    }

    /// The annotations of the ConfigMap. Unlike its data, they survive `kubectl apply` and `helm upgrade`.
    pub async fn annotations(&self) -> Result<BTreeMap<String, String>> {
        self.config_map(None).await
    }

    /// Sets annotations, or deletes those whose value is `null`. Returns all annotations.
    pub async fn annotate(&self, changes: Value) -> Result<BTreeMap<String, String>> {
        self.config_map(Some(json!({"metadata": {"annotations": changes}})))
            .await
    }

    async fn config_map(&self, patch: Option<Value>) -> Result<BTreeMap<String, String>> {
        let object = api::call("api/v1", &format!("configmaps/{}", self.name), patch).await?;
        let annotations: Option<_> =
            serde_json::from_value(object["metadata"]["annotations"].clone())?;
        Ok(annotations.unwrap_or_default())
    }
}
