//! The APIService through which Kubernetes reads the scaler's metrics.
//!
//! A cluster has only one server for this API, and cannot delete any namespace while that server is
//! down. So the manifest exists only if an autoscaler needs it. It is in a folder of its own, which
//! `kubectl apply` skips: `kubectl create` then fails if another server has the API.

use std::{fs, io::ErrorKind, path::Path};

use anyhow::{Context, Result};
use base64::{Engine, prelude::BASE64_STANDARD};
use catena_member_cli::server::shell_quoted;
use catena_scaler::{Metric, Policies, SCALER};

use super::{autoscalers, secrets, workloads::PORT};
use crate::disk::files::replace_file;

const NAME: &str = "v1beta2.custom.metrics.k8s.io";
const FOLDER: &str = "cluster-wide";
const FILE: &str = "metrics-api.yaml";

/// Writes or removes the manifest, and returns what to do next. `secrets` is the text of that file.
pub(super) fn write(
    dir: &Path,
    namespace: &str,
    policies: &Policies,
    secrets: &str,
) -> Result<String> {
    let path = dir.join(FOLDER).join(FILE);
    let mut targets = autoscalers::scaled(policies).flat_map(|it| it.targets());
    if targets.all(|(metric, _)| metric == Metric::Cpu) {
        return match fs::remove_file(&path) {
            Ok(()) => Ok(format!(
                "\n\nNo policy needs the scaler's metrics any more. If `kubectl get apiservice {NAME}` shows {namespace}/{SCALER}, remove it:\n  \
                 kubectl delete apiservice {NAME}"
            )),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            Err(error) => Err(error).with_context(|| format!("cannot remove {}", path.display())),
        };
    }
    save(dir, namespace, secrets)?;
    Ok(format!(
        "\n\nThe policies need the scaler's metrics. Register it once; this fails if the cluster has a server for such metrics already:\n  \
         kubectl create -f {}",
        shell_quoted(path)
    ))
}

/// Writes the manifest.
pub(super) fn save(dir: &Path, namespace: &str, secrets: &str) -> Result<()> {
    let bundle = BASE64_STANDARD.encode(secrets::scaler_certificate(secrets)?);
    let text = format!(
        "apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {{name: {NAME}}}
spec:
  group: custom.metrics.k8s.io
  version: v1beta2
  groupPriorityMinimum: 100
  versionPriority: 200
  service: {{name: {SCALER}, namespace: '{namespace}', port: {PORT}}}
  caBundle: {bundle}
"
    );
    let folder = dir.join(FOLDER);
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    replace_file(&folder, FILE, &text)
}
