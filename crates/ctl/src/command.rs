//! The command itself: connects to the store and runs the subcommand.

use std::{process::ExitCode, sync::Arc, time::Duration};

use anyhow::{Result, bail};
use catena_api::errors;
use catena_app::{
    App, Settings,
    module::{command_author, config_center, global_store::why_read_only, parse},
};
use catena_client::{Kv, Remote, request};
use catena_member_cli::remote_store::{PERMISSION_DENIED, RemoteStore, TlsFiles};
use catena_registry::{Registry, RegistryOptions};
use tokio::time::timeout;

use super::{audit, auth, config, database, grant, queue, service::ServiceCommand, svc};
use crate::modules;

/// Time for the store to answer, after which the command fails.
const STORE_TIMEOUT: Duration = Duration::from_secs(5);

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:2379";

/// Arguments of `catena ctl`.
#[derive(clap::Args, Clone, Debug)]
// Help texts list the flags of the subcommand first, and then these, as in `catena run`.
#[command(next_help_heading = "Store")]
pub struct CtlOptions {
    /// Client URLs of the store, separated by commas
    #[arg(
        long,
        global = true,
        env = "CATENA_ENDPOINTS",
        // Endpoints can contain a password.
        hide_env_values = true,
        value_name = "URLS",
        value_delimiter = ',',
        default_value = DEFAULT_ENDPOINT
    )]
    endpoints: Vec<String>,

    #[command(flatten)]
    tls: TlsFiles,

    /// Namespace in the store; it separates environments, such as staging and production
    #[arg(
        long,
        global = true,
        env = "CATENA_NAMESPACE",
        value_name = "NAME",
        default_value = "default"
    )]
    namespace: String,

    #[command(subcommand)]
    resource: Resource,
}

#[derive(clap::Subcommand, Clone, Debug)]
enum Resource {
    /// List services and their instances, and override what callers see of an instance
    #[command(subcommand)]
    Svc(svc::Command),
    /// Publish and read configuration documents, and see which instances follow them
    #[command(subcommand)]
    Config(config::Command),
    /// Manage accounts that can log in, and create keys and tokens
    #[command(subcommand)]
    Auth(auth::Command),
    /// Create a service's user and role in a store with authentication
    ///
    /// The service may register itself, discover other services and read its configuration. User and
    /// role are named SERVICE~NAMESPACE. The password of a new user is read from standard input; an
    /// existing user keeps its password. The role gets exactly the rights that the flags describe.
    Grant(grant::Command),
    /// Show who has changed what, from the audit logs of all members; exits with 1 if a member
    /// cannot be searched
    Audit(audit::Command),
    /// Change the database that the store remembers for a service
    #[command(subcommand)]
    Database(database::Command),
    /// Inspect the queue, replay dead letters, and add partitions
    Queue(queue::Command),
    #[command(flatten)]
    Service(ServiceCommand),
}

/// Runs the subcommand.
#[tokio::main(flavor = "current_thread")]
pub async fn run(mut options: CtlOptions) -> Result<ExitCode> {
    // Variables without a value count as not set.
    options.namespace = match catena_text::trim(&options.namespace) {
        "" => "default".to_owned(),
        namespace => namespace.to_owned(),
    };
    if options
        .endpoints
        .iter()
        .all(|url| catena_text::trim(url).is_empty())
    {
        options.endpoints = vec![DEFAULT_ENDPOINT.to_owned()];
    }
    // Keys and sealed values need no store, so these commands also work without one.
    if let Resource::Config(config::Command::Secret(command)) = options.resource {
        config::run_without_store(&options.namespace, command)?;
        return Ok(ExitCode::SUCCESS);
    }
    if let Resource::Auth(auth::Command::Init { file, issuer }) = &options.resource {
        auth::init(file, issuer)?;
        return Ok(ExitCode::SUCCESS);
    }
    // Documents also have the namespaces of Nacos, which have more characters.
    if !matches!(options.resource, Resource::Config(_)) {
        parse::namespace(&options.namespace).map_err(anyhow::Error::msg)?;
    }
    let store = options.connect().await?;
    let kv: Arc<dyn Kv> = Arc::new(store.clone());
    let namespace = options.namespace;
    if let Resource::Auth(auth::Command::Put { .. } | auth::Command::Rm { .. }) = options.resource
        && let Some(reason) = why_read_only(&*kv, &namespace).await?
    {
        bail!("{}", catena_text::printable(&reason));
    }
    match options.resource {
        Resource::Svc(command) => {
            let options = RegistryOptions {
                namespace,
                ..RegistryOptions::default()
            };
            let registry = Registry::new(kv, options)?;
            svc::run(&registry, command).await?;
            registry.close().await;
        }
        Resource::Config(command) => {
            let author = command_author(&store, options.tls.cert.as_ref()).await?;
            // A namespace of Nacos can have a name that services cannot use.
            let app =
                App::with_store(kv.clone(), Settings::new("catena").namespace(&namespace)).ok();
            let center = config_center(kv, modules::all(), app.as_ref()).acting_as(author);
            let done = config::run(&center, &namespace, command).await;
            if let Some(app) = app {
                app.shut_down().await;
            }
            done?;
        }
        Resource::Audit(command) => audit::run(&store, command).await?,
        Resource::Service(command) => {
            audit::reported(&store, command.change(), command.run(kv, &namespace)).await?
        }
        Resource::Database(command) => database::run(kv, &namespace, command).await?,
        Resource::Queue(command) => {
            let change = command.change();
            audit::reported(&store, change, queue::run(kv, &namespace, command)).await?;
        }
        Resource::Auth(command) => auth::run(kv, &namespace, command).await?,
        Resource::Grant(command) => grant::run(&store, &namespace, command).await?,
    }
    Ok(ExitCode::SUCCESS)
}

impl CtlOptions {
    /// Connects to the store, and waits for its first answer if the command uses the store.
    async fn connect(&self) -> Result<Remote> {
        let store = RemoteStore::new(&self.endpoints.join(","), self.tls.clone())?;
        let kv = store.connect()?;
        let needs_store = match &self.resource {
            Resource::Auth(command) => command.needs_store(),
            Resource::Queue(command) => command.given_url().is_none(),
            // This check needs a quorum, and a search does not.
            Resource::Audit(_) => false,
            _ => true,
        };
        if !needs_store {
            return Ok(kv);
        }
        let remedy = "start it, or correct --endpoints or CATENA_ENDPOINTS, and for TLS --cacert, --cert and --key";
        match timeout(STORE_TIMEOUT, kv.range(request::get("\0"))).await {
            Ok(Ok(_answer)) => Ok(kv),
            // The user may have access to the keys of the registry only.
            Ok(Err(error)) if error.to_string() == PERMISSION_DENIED => Ok(kv),
            Ok(Err(error)) if error.is(errors::USER_EMPTY) || error.is(errors::AUTH_FAILED) => {
                bail!(
                    "the store at {store} requires a valid login ({error}): write the endpoints as \
                     https://USER:PASSWORD@HOST:PORT in CATENA_ENDPOINTS"
                )
            }
            Ok(Err(error)) => bail!("the store at {store} does not answer ({error}): {remedy}"),
            Err(_) => {
                bail!(
                    "the store at {store} does not answer within {STORE_TIMEOUT:?}: {remedy}; if it runs, `catena status` shows whether it has a quorum"
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: CtlOptions,
    }

    /// No service can use such a namespace, so an account in it would have no effect.
    #[test]
    fn invalid_namespace_is_refused() {
        let line = CommandLine::parse_from(["ctl", "--namespace=Staging", "auth", "ls"]);
        let error = run(line.options).unwrap_err().to_string();
        let expected = "invalid namespace name \"Staging\"";
        assert!(error.starts_with(expected), "{error}");
    }
}
