//! The manifests with keys, which are generated once.

use anyhow::Result;
use catena_app::auth::AuthSettings;
use catena_scaler::SCALER;
use catena_tls::issue::self_signed;
use serde_json::json;

use super::workloads::PORT;
use crate::cluster::authority::validity;

/// The line by which the file's namespace is recognised.
pub(super) fn title(namespace: &str) -> String {
    format!("# The namespace {namespace} and its keys.")
}

pub(super) fn manifests(namespace: &str) -> Result<String> {
    let auth = json!(AuthSettings::template("catena").map_err(anyhow::Error::msg)?);
    // The API server trusts exactly this certificate, so there is no authority and no expiry to manage.
    let hosts = vec![format!("{SCALER}.{namespace}.svc")];
    let (certificate, key) = self_signed("Catena", hosts, &validity(1000 * 365))?;
    let bundle = base64::Engine::encode(&base64::prelude::BASE64_STANDARD, &certificate);
    let (certificate, key) = (json!(certificate), json!(key));
    let title = title(namespace);
    Ok(format!(
        "{title}
apiVersion: v1
kind: Namespace
metadata:
  name: '{namespace}'
  labels: {{pod-security.kubernetes.io/warn: restricted}}
---
apiVersion: v1
kind: Secret
metadata: {{name: catena-auth, namespace: '{namespace}'}}
stringData:
  auth.yaml: {auth}
---
apiVersion: v1
kind: Secret
metadata: {{name: {SCALER}, namespace: '{namespace}'}}
type: kubernetes.io/tls
stringData:
  tls.crt: {certificate}
  tls.key: {key}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {{name: v1beta2.custom.metrics.k8s.io}}
spec:
  group: custom.metrics.k8s.io
  version: v1beta2
  groupPriorityMinimum: 100
  versionPriority: 200
  service: {{name: {SCALER}, namespace: '{namespace}', port: {PORT}}}
  caBundle: {bundle}
"
    ))
}
