//! The manifests with keys, which are generated once.

use anyhow::{Context, Result};
use catena_app::auth::AuthSettings;
use catena_scaler::SCALER;
use catena_tls::issue::self_signed;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    manifest::{Manifest, SEPARATOR},
    options::Options,
    security,
};
use crate::disk::authority::validity;

/// The Secret with the key that signs tokens.
pub(super) const AUTH_SECRET: &str = "catena-auth";

/// Generates new keys.
pub(super) fn manifest(options: &Options) -> Result<Manifest> {
    let namespace = &options.namespace;
    let auth = AuthSettings::template("catena").map_err(anyhow::Error::msg)?;

    // The API server trusts exactly this certificate, so there is no authority and no expiry to manage.
    let hosts = vec![format!("{SCALER}.{namespace}.svc")];
    let (certificate, key) = self_signed("Catena", hosts, &validity(1000 * 365))?;

    let mut objects = vec![
        json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {
                "name": namespace,
                "labels": {"pod-security.kubernetes.io/warn": "restricted"},
            },
        }),
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": AUTH_SECRET, "namespace": namespace},
            "stringData": {"auth.yaml": auth},
        }),
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": SCALER, "namespace": namespace},
            "type": "kubernetes.io/tls",
            "stringData": {"tls.crt": certificate, "tls.key": key},
        }),
    ];
    if options.secure {
        objects.extend(security::secrets(namespace)?);
    }

    Ok(Manifest {
        comment: title(namespace),
        objects,
    })
}

/// The comment by which the file's namespace is recognised.
fn title(namespace: &str) -> String {
    format!("The namespace {namespace} and its keys.")
}

pub(super) fn is_for_namespace(text: &str, namespace: &str) -> bool {
    let expected = format!("# {}", title(namespace));
    text.lines().any(|line| line == expected)
}

/// The scaler's certificate in the file, in PEM format.
pub(super) fn scaler_certificate(text: &str) -> Result<String> {
    let secret = serde_yaml_ng::Deserializer::from_str(text)
        .map_while(|document| Value::deserialize(document).ok())
        .find(|object| object["kind"] == "Secret" && object["metadata"]["name"] == SCALER)
        .unwrap_or_default();

    secret["stringData"]["tls.crt"]
        .as_str()
        .map(str::to_owned)
        .with_context(|| format!("the file with the secrets has no Secret {SCALER} with tls.crt"))
}

/// The file without the APIService, which 0.3.0 has put there. Users can edit the file, so the
/// other documents keep their text.
pub(super) fn without_metrics_api(text: &str) -> String {
    let mut documents: Vec<&str> = text.split(SEPARATOR).collect();
    documents.retain(|document| !document.contains("\nkind: APIService\n"));
    documents.join(SEPARATOR)
}
