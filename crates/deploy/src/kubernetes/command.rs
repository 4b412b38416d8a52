//! Writes the files, and says what to do with them.

use std::{collections::BTreeSet, fs, io::ErrorKind};

use anyhow::{Context, Result, bail, ensure};
use catena_member_cli::server::shell_quoted;
use catena_scaler::SCALER;

use super::{
    autoscalers,
    cluster::Cluster,
    metrics_api::{self, NAME},
    options::Options,
    secrets, services, store,
    workload::{Secret, flag_name},
};
use crate::{
    decide::process::server_settings,
    disk::files::{replace_file, replace_private_file},
    model::binary::Binary,
};

const SECRETS_FILE: &str = "1-secrets.yaml";
const STORE_FILE: &str = "2-store.yaml";
const SERVICES_FILE: &str = "3-services.yaml";
const AUTOSCALERS_FILE: &str = "4-autoscalers.yaml";

const CLUSTER_WIDE: &str = "cluster-wide";
const METRICS_API_FILE: &str = "metrics-api.yaml";

/// Writes the manifests, and returns what to do next.
pub(crate) fn write(options: &Options, binary: &Binary) -> Result<String> {
    let Options { dir, namespace, .. } = options;
    let mut cluster = Cluster::new(options, binary)?;
    if let Some(path) = &options.scaling {
        let context = || format!("cannot use {}", path.display());
        let text = catena_text::read_file(path).with_context(context)?;
        cluster.set_scaling_document(&text).with_context(context)?;
    }

    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    if let Ok(old) = catena_text::read_file(dir.join(STORE_FILE)) {
        ensure!(
            store::allows_members(&old, options.members),
            "the store in {} is of a release whose number of members cannot change: \
             first upgrade it with the same --members",
            dir.display()
        );
    }

    let secrets = keep_secrets(options)?;
    let metrics_advice = update_metrics_api(&cluster, &secrets)?;
    for (file, manifest) in [
        (STORE_FILE, store::manifest(&cluster)),
        (SERVICES_FILE, services::manifest(&cluster)),
        (
            AUTOSCALERS_FILE,
            autoscalers::manifest(namespace, &cluster.policies),
        ),
    ] {
        replace_file(dir, file, &manifest.to_yaml()?)?;
    }

    Ok(report(&cluster, metrics_advice))
}

/// Writes the secrets unless they exist, and returns their text.
fn keep_secrets(options: &Options) -> Result<String> {
    let Options { dir, namespace, .. } = options;
    let path = dir.join(SECRETS_FILE);
    let old = match catena_text::read_file(&path) {
        Ok(old) => old,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let text = secrets::manifest(namespace)?.to_yaml()?;
            replace_private_file(dir, SECRETS_FILE, &text)?;
            return Ok(text);
        }
        Err(error) => bail!("cannot read {}: {error}", path.display()),
    };
    ensure!(
        secrets::is_for_namespace(&old, namespace),
        "{} is not for the namespace {namespace}: use another --dir",
        path.display()
    );

    let text = secrets::without_metrics_api(&old);
    if text != old {
        write_metrics_api(options, &text)?;
        replace_private_file(dir, SECRETS_FILE, &text)?;
    }
    Ok(text)
}

/// Writes or removes the APIService, and returns what to do next. `secrets` is the text of that file.
fn update_metrics_api(cluster: &Cluster<'_>, secrets: &str) -> Result<Option<String>> {
    let Options { dir, namespace, .. } = cluster.options;
    let path = dir.join(CLUSTER_WIDE).join(METRICS_API_FILE);

    if metrics_api::is_needed(&cluster.policies) {
        write_metrics_api(cluster.options, secrets)?;
        return Ok(Some(format!(
            "The policies need the scaler's metrics. Register it once; \
             this fails if the cluster has a server for such metrics already:\n  \
             kubectl create -f {}",
            shell_quoted(path)
        )));
    }

    match fs::remove_file(&path) {
        Ok(()) => Ok(Some(format!(
            "No policy needs the scaler's metrics any more. \
             If `kubectl get apiservice {NAME}` shows {namespace}/{SCALER}, remove it:\n  \
             kubectl delete apiservice {NAME}"
        ))),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("cannot remove {}", path.display())),
    }
}

fn write_metrics_api(options: &Options, secrets: &str) -> Result<()> {
    let certificate = secrets::scaler_certificate(secrets)?;
    let manifest = metrics_api::manifest(&options.namespace, &certificate);

    let folder = options.dir.join(CLUSTER_WIDE);
    fs::create_dir_all(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
    replace_file(&folder, METRICS_API_FILE, &manifest.to_yaml()?)
}

fn report(cluster: &Cluster<'_>, metrics_advice: Option<String>) -> String {
    let Options { dir, namespace, .. } = cluster.options;
    let mut paragraphs = vec![format!(
        "wrote the manifests to {}, with {} scaling policies; \
         keep {SECRETS_FILE} out of version control. Apply them:\n  kubectl apply -f {}",
        dir.display(),
        cluster.policies.0.len(),
        shell_quoted(dir)
    )];
    paragraphs.extend(metrics_advice);

    let mut databases = BTreeSet::new();
    for module in &cluster.services {
        databases.extend(server_settings(*module));
    }
    if !databases.is_empty() {
        paragraphs.push(format!(
            "The order chain starts when it has the URLs of its database servers:\n  {}",
            secret_command(namespace, &Secret::DATABASES, databases)
        ));
    }

    paragraphs.push(format!(
        "Alerts are delivered when the collectors have a receiver:\n  {}",
        secret_command(namespace, &Secret::ALERTS, ["collector.webhook".to_owned()])
    ));
    paragraphs.join("\n\n")
}

/// The command that creates a Secret with a URL for each setting.
fn secret_command(
    namespace: &str,
    secret: &Secret,
    settings: impl IntoIterator<Item = String>,
) -> String {
    let name = secret.name;
    let mut command = format!("kubectl -n {namespace} create secret generic {name}");
    for setting in settings {
        command += &format!(" --from-literal={}=URL", flag_name(&setting));
    }
    command
}
