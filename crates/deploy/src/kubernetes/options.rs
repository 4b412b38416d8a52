//! The flags of the command.

use std::path::PathBuf;

use catena_middleware::client_address::TrustedProxies;

use crate::model::host::is_label;

// A doc comment would replace the help text of the subcommand.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Image with the catena program, as cluster/Dockerfile builds it
    #[arg(long, value_name = "IMAGE", value_parser = image)]
    pub(super) image: String,
    /// Give the store TLS and a password; this cannot change later
    #[arg(long)]
    pub(super) secure: bool,
    /// File with `settings` and `database`, as in cluster.toml; the pods get the files that it names from the folder `files` beside it
    #[arg(long, value_name = "FILE")]
    pub(super) settings: Option<PathBuf>,
    /// Leave the user and group ids of the pods to the cluster, as OpenShift requires
    #[arg(long)]
    pub(super) assigned_ids: bool,
    /// Built-in services, separated by commas; the collector, backups and the scaler are always included
    #[arg(
        long,
        value_name = "NAMES",
        value_delimiter = ',',
        default_value = "gateway,user,chat,console"
    )]
    pub(super) services: Vec<String>,
    /// Document with the policies of the scaler, in YAML; each policy becomes an autoscaler
    #[arg(long, value_name = "FILE")]
    pub(super) scaling: Option<PathBuf>,
    /// Namespace in Kubernetes
    #[arg(long, value_name = "NAME", default_value = "catena", value_parser = dns_label)]
    pub(super) namespace: String,
    /// Members of the store: 1, 3, 5 or 7
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = members)]
    pub(super) members: u8,
    /// Networks of the Ingress controller's pods, from which the gateway and the console accept
    /// X-Forwarded-For, separated by commas; without it, no proxy is trusted
    #[arg(long, value_name = "NETWORKS", value_parser = networks)]
    pub(super) trusted_proxies: Option<String>,
    /// Secret with tls.crt, tls.key and ca.crt for the name gateway.NAMESPACE.svc; the gateway then
    /// serves only HTTPS
    #[arg(long, value_name = "NAME", value_parser = dns_label)]
    pub(super) gateway_tls_secret: Option<String>,
    /// Directory for the manifests; its secrets are kept if the command runs again
    #[arg(long, value_name = "DIR", default_value = "catena-kubernetes")]
    pub(super) dir: PathBuf,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum ValueError {
    #[error("expected up to 63 small letters, digits and inner hyphens, beginning with a letter")]
    DnsLabel,
    #[error("expected the name of an image, such as catena:1")]
    Image,
    #[error("{0}")]
    Networks(String),
    #[error("expected 1, 3, 5 or 7")]
    Members,
}

pub(super) fn dns_label(text: &str) -> Result<String, ValueError> {
    let is_valid = is_label(text)
        && text.starts_with(|c: char| c.is_ascii_lowercase())
        && !text.contains(|c: char| c.is_ascii_uppercase());
    if !is_valid {
        return Err(ValueError::DnsLabel);
    }
    Ok(text.to_owned())
}

fn image(text: &str) -> Result<String, ValueError> {
    if text.is_empty() || !text.chars().all(|c| c.is_ascii_graphic()) {
        return Err(ValueError::Image);
    }
    Ok(text.to_owned())
}

fn networks(text: &str) -> Result<String, ValueError> {
    text.parse::<TrustedProxies>()
        .map_err(ValueError::Networks)?;
    Ok(text.to_owned())
}

fn members(text: &str) -> Result<u8, ValueError> {
    match text.parse() {
        Ok(count @ (1 | 3 | 5 | 7)) => Ok(count),
        _ => Err(ValueError::Members),
    }
}
