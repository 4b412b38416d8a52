//! The manifests with keys, which are generated once.

use anyhow::{Context, Result};
use catena_app::auth::AuthSettings;
use catena_scaler::SCALER;
use catena_tls::issue::self_signed;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::disk::authority::validity;

/// The line by which the file's namespace is recognised.
pub(super) fn title(namespace: &str) -> String {
    format!("# The namespace {namespace} and its keys.")
}

pub(super) fn manifests(namespace: &str) -> Result<String> {
    let auth = json!(AuthSettings::template("catena").map_err(anyhow::Error::msg)?);
    // The API server trusts exactly this certificate, so there is no authority and no expiry to manage.
    let hosts = vec![format!("{SCALER}.{namespace}.svc")];
    let (certificate, key) = self_signed("Catena", hosts, &validity(1000 * 365))?;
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
"
    ))
}

/// The scaler's certificate in the manifests, in PEM format.
pub(super) fn scaler_certificate(manifests: &str) -> Result<String> {
    let documents = serde_yaml_ng::Deserializer::from_str(manifests);
    let mut objects = documents.map_while(|document| Value::deserialize(document).ok());
    let scaler = objects.find(|it| it["kind"] == "Secret" && it["metadata"]["name"] == SCALER);
    let certificate = scaler.and_then(|it| Some(it["stringData"]["tls.crt"].as_str()?.to_owned()));
    certificate
        .with_context(|| format!("the file with the secrets has no Secret {SCALER} with tls.crt"))
}

/// The manifests without the APIService, which 0.3.0 has put among them.
pub(super) fn without_metrics_api(manifests: &str) -> String {
    let documents = manifests.split("---\n");
    Vec::from_iter(documents.filter(|it| !it.contains("\nkind: APIService\n"))).join("---\n")
}
