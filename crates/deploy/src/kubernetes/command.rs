//! The flags, and the files that the command writes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::{Module, Placement};
use catena_member_cli::{
    files::{PRIVATE, write_file},
    server::shell_quoted,
};
use catena_middleware::client_address::TrustedProxies;
use catena_registry::config::Format;
use catena_scaler::{Policies, Policy};
use serde::Deserialize;

use super::{autoscalers, metrics_api, secrets, workloads::Cluster};
use crate::{
    disk::files::replace_file,
    model::binary::{Binary, Catalog},
};

const SECRETS_FILE: &str = "1-secrets.yaml";
const STORE_FILE: &str = "2-store.yaml";

/// The networks from which clusters take the addresses of their pods.
const PRIVATE_NETWORKS: &str = "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,100.64.0.0/10";

// A doc comment would replace the help text of the subcommand.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Image with the catena program, as cluster/Dockerfile builds it
    #[arg(long, value_name = "IMAGE", value_parser = image)]
    image: String,
    /// Built-in services, separated by commas; the collector, backups and the scaler are always included
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        default_value = "gateway,user,chat,console"
    )]
    services: Vec<String>,
    /// Document with the policies of the scaler, in YAML; each policy becomes an autoscaler
    #[arg(long, value_name = "FILE")]
    scaling: Option<PathBuf>,
    /// Namespace in Kubernetes
    #[arg(long, value_name = "NAME", default_value = "catena", value_parser = dns_label)]
    namespace: String,
    /// Members of the store: 1, 3, 5 or 7
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = members)]
    members: u8,
    /// Networks of the Ingress controller's pods, from which the gateway and the console accept
    /// X-Forwarded-For, separated by commas; none trusts no proxy
    #[arg(long, value_name = "NETWORKS", default_value = PRIVATE_NETWORKS, value_parser = networks)]
    trusted_proxies: String,
    /// Secret with tls.crt, tls.key and ca.crt for the name gateway.NAMESPACE.svc; the gateway then
    /// serves only HTTPS
    #[arg(long, value_name = "NAME", value_parser = dns_label)]
    gateway_tls_secret: Option<String>,
    /// Directory for the manifests; its secrets are kept if the command runs again
    #[arg(long, value_name = "DIR", default_value = "catena-kubernetes")]
    dir: PathBuf,
}

fn dns_label(text: &str) -> Result<String, &'static str> {
    let is_allowed = |it: char| matches!(it, 'a'..='z' | '0'..='9' | '-');
    let has_valid_ends =
        text.starts_with(|it: char| it.is_ascii_lowercase()) && !text.ends_with('-');
    match text.len() <= 63 && text.chars().all(is_allowed) && has_valid_ends {
        true => Ok(text.to_owned()),
        false => Err(
            "expected up to 63 small letters, digits and inner hyphens, beginning with a letter",
        ),
    }
}

fn image(text: &str) -> Result<String, &'static str> {
    match !text.is_empty() && text.chars().all(|it| it.is_ascii_graphic()) {
        true => Ok(text.to_owned()),
        false => Err("expected the name of an image, such as catena:1"),
    }
}

fn networks(text: &str) -> Result<String, String> {
    text.parse::<TrustedProxies>().map(|_| text.to_owned())
}

fn members(text: &str) -> Result<u8, &'static str> {
    text.parse()
        .ok()
        .filter(|it| [1, 3, 5, 7].contains(it))
        .ok_or("expected 1, 3, 5 or 7")
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    scaler: Table,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    policies: BTreeMap<String, Policy>,
}

/// Writes the manifests, and returns what to do next.
pub(crate) fn write(options: &Options, binary: &Binary) -> Result<String> {
    let Options { dir, namespace, .. } = options;
    let services = services(&binary.catalog, &options.services)?;
    let (document, policies) = match &options.scaling {
        Some(path) => read_policies(path, &binary.catalog, &services)
            .with_context(|| format!("cannot use {}", path.display()))?,
        None => ("scaler: {policies: {}}\n".to_owned(), Policies::default()),
    };
    let cluster = Cluster {
        namespace,
        image: &options.image,
        members: options.members,
        policies: &policies,
        bucket_variable: binary.variables.bucket,
        built_in: catena_app::module::Offer::text_for(&services),
        trusted_proxies: &options.trusted_proxies,
        gateway_tls_secret: options.gateway_tls_secret.as_deref(),
    };
    fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let replicas = format!("  replicas: {}", options.members);
    ensure!(
        catena_text::read_file(dir.join(STORE_FILE))
            .map_or(true, |text| text.contains("--stateful-set=")
                || text.lines().any(|line| line == replicas)),
        "the store in {} is of a release whose number of members cannot change: first upgrade it with the same --members",
        dir.display()
    );
    let secrets = keep_secrets(dir, namespace)?;
    let metrics_api = metrics_api::write(dir, namespace, &policies, &secrets)?;
    replace_file(dir, STORE_FILE, &cluster.store())?;
    replace_file(
        dir,
        "3-services.yaml",
        &cluster.services(&services, &document),
    )?;
    replace_file(
        dir,
        "4-autoscalers.yaml",
        &autoscalers::manifests(namespace, &policies),
    )?;
    let keys = Vec::from_iter(
        services
            .iter()
            .flat_map(|it| super::workloads::secret_settings(*it)),
    );
    let databases = match keys.is_empty() {
        true => String::new(),
        false => {
            let keys = BTreeSet::from_iter(keys).into_iter();
            let literals: String = keys
                .map(|key| format!(" --from-literal={key}=URL"))
                .collect();
            format!(
                "\n\nThe order chain starts when it has the URLs of its database servers:\n  kubectl -n {namespace} create secret generic catena-databases{literals}"
            )
        }
    };
    Ok(format!(
        "wrote the manifests to {}, with {} scaling policies; keep {SECRETS_FILE} out of version control. Apply them:\n  kubectl apply -f {}{metrics_api}{databases}\n\n\
         Alerts are delivered when the collectors have a receiver:\n  \
         kubectl -n {namespace} create secret generic catena-alerts --from-literal=collector-webhook=URL",
        dir.display(),
        policies.0.len(),
        shell_quoted(dir)
    ))
}

/// Writes the secrets unless they exist, and returns their text.
fn keep_secrets(dir: &Path, namespace: &str) -> Result<String> {
    let path = dir.join(SECRETS_FILE);
    let text = match catena_text::read_file(&path) {
        Ok(old) => {
            ensure!(
                old.lines().any(|line| line == secrets::title(namespace)),
                "{} is not for the namespace {namespace}: use another --dir",
                path.display()
            );
            let text = secrets::without_metrics_api(&old);
            if text == old {
                return Ok(text);
            }
            metrics_api::save(dir, namespace, &text)?;
            text
        }
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            secrets::manifests(namespace)?
        }
        Err(error) => bail!("cannot read {}: {error}", path.display()),
    };
    write_file(dir, SECRETS_FILE, &text, PRIVATE)?;
    Ok(text)
}

fn services(catalog: &Catalog, names: &[String]) -> Result<Vec<&'static dyn Module>> {
    let always = ["collector", "backup", "scaler"];
    let mut known = catalog.modules.to_vec();
    known.retain(|it| it.is_local() || always.contains(&it.name()));
    if let Some(name) = names
        .iter()
        .find(|name| known.iter().all(|it| it.name() != *name))
    {
        bail!(
            "unknown service {name:?}: expected {}",
            Vec::from_iter(known.iter().map(|module| module.name())).join(", ")
        );
    }
    known.retain(|it| always.contains(&it.name()) || names.iter().any(|name| name == it.name()));
    Ok(known)
}

/// The text of the document, and its policies.
fn read_policies(
    path: &Path,
    catalog: &Catalog,
    services: &[&dyn Module],
) -> Result<(String, Policies)> {
    let text = catena_text::read_file(path)?.replace("\r\n", "\n");
    let document: Document = Format::Yaml.read("the document", text.as_bytes())?;
    let policies = Policies::new(document.scaler.policies).map_err(anyhow::Error::msg)?;
    for service in policies.0.iter().map(|it| &it.service) {
        dns_label(service)
            .map_err(anyhow::Error::msg)
            .context(service.clone())?;
        let Some(module) = catalog
            .modules
            .iter()
            .find(|it| [it.name(), it.registered_name()].contains(&&**service))
        else {
            continue;
        };
        let (name, registered) = (module.name(), module.registered_name());
        ensure!(
            registered == service,
            "{service} is registered as {registered}: use that name"
        );
        ensure!(
            module.database().map(|it| it.in_cluster) != Some(Placement::Volume)
                && name != "backup",
            "{service} cannot be scaled: each instance has a volume"
        );
        ensure!(
            services.iter().any(|it| it.name() == name),
            "{service} has a policy: add {name} to --services"
        );
    }
    Ok((text, policies))
}
