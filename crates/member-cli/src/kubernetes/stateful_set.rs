//! [`StatefulSet`]: the names and addresses of its pods, and its objects in the API.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use catena_raft::identity;
use catena_runtime::SystemDisk;
use catena_server::ServerConfig;
use serde_json::{Value, json};

use super::api::{self, ApiError, Operation, Patience};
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
    patience: Patience,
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
            patience: Patience::Unlimited,
        })
    }

    /// The same set, for calls that fail if the API server does not answer in time. Other calls wait for it.
    pub(crate) fn impatient(&self) -> Self {
        Self {
            patience: Patience::Limited,
            ..self.clone()
        }
    }

    /// The same set, for the calls before a start. A member with data must start while the API server is down.
    pub fn for_start_of(&self, member: &ServerConfig) -> Self {
        if has_data(member) {
            self.impatient()
        } else {
            self.clone()
        }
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
            &Operation::Read,
            self.patience,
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
        let has_data = has_data(&settings.server);
        let set = self.for_start_of(&settings.server);

        // A member with data must not pass its startup probe before it has opened that data.
        let probes = if has_data {
            Box::pin(std::future::pending())
        } else {
            catena_server::listen_for_probes(&settings.server, &settings.options).await?
        };
        let answers = tokio::select! {
            answers = async { tokio::try_join!(set.initial_cluster(), set.annotations()) } => answers,
            () = probes => unreachable!("it never completes"),
        };

        let (pods, notes) = match answers {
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

    /// The annotations of the ConfigMap.
    pub async fn annotations(&self) -> Result<BTreeMap<String, String>> {
        self.config_map(&Operation::Read).await
    }

    /// Sets annotations, or deletes those whose value is `null`. Returns all annotations.
    pub async fn annotate(&self, changes: Value) -> Result<BTreeMap<String, String>> {
        self.config_map(&Operation::Patch(
            json!({"metadata": {"annotations": changes}}),
        ))
        .await
    }

    /// The pods create the ConfigMap themselves, so that no tool that applies manifests replaces or deletes it.
    async fn config_map(&self, operation: &Operation) -> Result<BTreeMap<String, String>> {
        let path = format!("configmaps/{}", self.name);
        let empty =
            json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": self.name}});
        let creation = Operation::Apply(empty);

        let call = |operation| api::call("api/v1", &path, operation, self.patience);
        let object = match call(operation).await {
            Err(error) if error.downcast_ref().is_some_and(ApiError::is_not_found) => {
                call(&creation).await?;
                call(operation).await?
            }
            answer => answer?,
        };

        let annotations: Option<_> =
            serde_json::from_value(object["metadata"]["annotations"].clone())?;
        Ok(annotations.unwrap_or_default())
    }
}

fn has_data(member: &ServerConfig) -> bool {
    matches!(identity::read(&SystemDisk, &member.data_dir), Ok(Some(_)))
}
