//! Writes the files, and says what to do with them.

use std::{collections::BTreeSet, fs, io::ErrorKind, path::Path};

use anyhow::{Context, Result, bail, ensure};
use catena_app::auth::AuthSettings;
use catena_member_cli::server::shell_quoted;
use catena_scaler::SCALER;

use super::{
    autoscalers,
    cluster::Cluster,
    manifest::Manifest,
    metrics_api::{self, NAME},
    options::Options,
    secrets, security, services,
    settings::{self, OwnSettings},
    store,
    workload::{Secret, flag_name},
};
use crate::{
    decide::{machine::SERVICES, process::server_settings},
    disk::{
        checks::check_by_program,
        files::{entries, replace_file, replace_private_file},
    },
    model::{
        binary::Binary,
        layout::{FILES, Files, SETTINGS_FILE},
        settings::Settings,
    },
};

const SECRETS_FILE: &str = "1-secrets.yaml";
const OWN_SETTINGS_FILE: &str = "1-settings.yaml";
const STORE_FILE: &str = "2-store.yaml";
const SERVICES_FILE: &str = "3-services.yaml";
const AUTOSCALERS_FILE: &str = "4-autoscalers.yaml";

const CLUSTER_WIDE: &str = "cluster-wide";
const METRICS_API_FILE: &str = "metrics-api.yaml";

/// Writes the manifests, and returns what to do next.
pub(crate) fn write(options: &Options, binary: &Binary) -> Result<String> {
    let Options { dir, namespace, .. } = options;
    let mut cluster = match &options.settings {
        Some(path) => with_settings(options, binary, path)
            .with_context(|| format!("cannot use {}", path.display()))?,
        None => Cluster::new(options, binary, OwnSettings::default())?,
    };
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
        check_security_stays(options, store::is_secure(&old))?;
    }

    let secrets = keep_secrets(options)?;
    check_security_stays(options, secrets.contains(security::TLS_SECRET))?;
    write_settings(&cluster)?;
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

fn with_settings<'a>(options: &'a Options, binary: &'a Binary, path: &Path) -> Result<Cluster<'a>> {
    let folder = path.with_file_name(FILES);
    let mut files = Files::new();
    for name in entries(&folder, |_| true)? {
        let text = catena_text::read_file(folder.join(&name));
        files.insert(
            name.clone(),
            text.with_context(|| format!("cannot read {FILES}/{name}"))?,
        );
    }

    let settings = OwnSettings::parse(&catena_text::read_file(path)?, files)?;
    let cluster = Cluster::new(options, binary, settings)?;
    check_settings(&cluster)?;
    Ok(cluster)
}

/// Has this program read the settings, as one process with a member and all services would.
fn check_settings(cluster: &Cluster<'_>) -> Result<()> {
    let trial = tempfile::tempdir()?;
    for (name, text) in &cluster.settings.files {
        replace_private_file(trial.path(), name, text)?;
    }
    let auth = AuthSettings::template("catena").map_err(anyhow::Error::msg)?;
    replace_private_file(trial.path(), ".auth.yaml", &auth)?;

    let mut base = Settings::default();
    base.set("auth", ".auth.yaml");
    base.set("registry", "embedded");
    let mut settings = base.with(&cluster.settings.values).without_empty();
    settings.set(
        SERVICES,
        Vec::from_iter(cluster.services.iter().map(|module| module.name())),
    );

    replace_private_file(trial.path(), SETTINGS_FILE, &settings.to_toml(""))?;
    check_by_program(trial.path())
}

/// The members know each other by their URLs, whose scheme therefore cannot change.
fn check_security_stays(options: &Options, was_secure: bool) -> Result<()> {
    let dir = options.dir.display();
    ensure!(
        options.secure || !was_secure,
        "the store in {dir} has TLS and a password: add --secure"
    );
    ensure!(
        was_secure || !options.secure,
        "the store in {dir} has no TLS, and cannot get it: install with another --namespace and --dir, \
         and restore a backup there"
    );
    Ok(())
}

fn write_settings(cluster: &Cluster<'_>) -> Result<()> {
    let Options { dir, namespace, .. } = cluster.options;
    if cluster.options.settings.is_none() {
        let path = dir.join(OWN_SETTINGS_FILE);
        ensure!(
            !path.exists(),
            "these manifests have settings: repeat --settings, or delete {}",
            path.display()
        );
        return Ok(());
    }

    let mut workloads = vec![store::workload(cluster)];
    workloads.extend(
        cluster
            .services
            .iter()
            .map(|module| services::workload(cluster, *module)),
    );
    let manifest = Manifest {
        comment: "Your settings and files. They can contain passwords.".to_owned(),
        objects: workloads
            .iter()
            .filter_map(|workload| settings::secret(workload, namespace))
            .collect(),
    };
    replace_private_file(dir, OWN_SETTINGS_FILE, &manifest.to_yaml()?)
}

/// Writes the secrets unless they exist, and returns their text.
fn keep_secrets(options: &Options) -> Result<String> {
    let Options { dir, namespace, .. } = options;
    let path = dir.join(SECRETS_FILE);
    let old = match catena_text::read_file(&path) {
        Ok(old) => old,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let text = secrets::manifest(options)?.to_yaml()?;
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
    let private_files = match cluster.options.settings {
        Some(_) => format!("{SECRETS_FILE} and {OWN_SETTINGS_FILE}"),
        None => SECRETS_FILE.to_owned(),
    };
    let mut paragraphs = vec![format!(
        "wrote the manifests to {}, with {} scaling policies; \
         keep {private_files} out of version control. Apply them:\n  kubectl apply -f {}",
        dir.display(),
        cluster.policies.0.len(),
        shell_quoted(dir)
    )];
    if !cluster.options.secure {
        paragraphs.push(
            "The store has no TLS and no password. Every pod of the namespace can read and change all data,\n\
             and so can other pods unless NetworkPolicies are enforced. For a new installation, add --secure."
                .to_owned(),
        );
    }
    paragraphs.extend(metrics_advice);
    for name in cluster.settings.beyond_volumes() {
        paragraphs.push(format!(
            "{name} needs larger volumes: edit the PersistentVolumeClaims of these pods."
        ));
    }

    let mut databases = BTreeSet::new();
    for module in &cluster.services {
        databases.extend(server_settings(*module));
    }
    let own = &cluster.settings;
    databases.retain(|name| own.database.is_none() && own.text(name).is_none());
    if !databases.is_empty() {
        paragraphs.push(format!(
            "The order chain starts when it has the URLs of its database servers:\n  {}",
            secret_command(namespace, &Secret::DATABASES, databases)
        ));
    }

    if own
        .text("collector.webhook")
        .or(own.text("collector.alertmanager"))
        .is_none()
    {
        paragraphs.push(format!(
            "Alerts are delivered when the collectors have a receiver:\n  {}",
            secret_command(namespace, &Secret::ALERTS, ["collector.webhook".to_owned()])
        ));
    }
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
