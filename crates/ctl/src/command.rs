//! The command itself: connects to the store and runs the subcommand.

use std::sync::Arc;

use anyhow::{Result, bail};
use catena_app::module::{Module, global_store::why_read_only};
use catena_client::Kv;
use catena_registry::{Registry, RegistryOptions};

use super::{StoreOptions, audit, auth, clients, config, database, grant, svc};

/// The subcommands that do not depend on a particular service.
#[derive(clap::Subcommand, Clone, Debug)]
#[expect(
    private_interfaces,
    reason = "other crates only parse the arguments and pass them to `run`"
)]
pub enum Resource {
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
    /// Show who is loading the store: the requests, bytes, watches and leases of each client; exits
    /// with 1 if a member does not answer
    Clients(clients::Command),
    /// Change the database that the store remembers for a service
    #[command(subcommand)]
    Database(database::Command),
}

impl Resource {
    /// Whether the command first waits for an answer of the store.
    fn needs_store(&self) -> bool {
        match self {
            Self::Auth(command) => command.needs_store(),
            // That answer needs a quorum, and these commands do not.
            Self::Audit(_) | Self::Clients(_) => false,
            _ => true,
        }
    }
}

/// Runs a subcommand. `modules` are the built-in services of the program.
pub async fn run(
    options: &StoreOptions,
    resource: Resource,
    modules: &[&'static dyn Module],
) -> Result<()> {
    match resource {
        // Keys and sealed values need no store, so these commands also work without one.
        Resource::Config(config::Command::Secret(command)) => {
            config::run_without_store(options.namespace(), command, modules)
        }
        Resource::Auth(auth::Command::Init { file, issuer }) => auth::init(&file, &issuer),
        // Documents also have the namespaces of Nacos, which have more characters.
        Resource::Config(command) => {
            let publisher = config::Publisher::connect(options, modules).await?;
            let done = config::run(&publisher.center, options.namespace(), command, modules).await;
            publisher.close().await;
            done
        }
        resource => run_for_services(options, resource, modules).await,
    }
}

/// Runs a subcommand in a namespace that services can use.
async fn run_for_services(
    options: &StoreOptions,
    resource: Resource,
    modules: &[&'static dyn Module],
) -> Result<()> {
    let namespace = options.service_namespace()?;
    let store = if resource.needs_store() {
        options.connect().await?
    } else {
        options.connect_lazily()?
    };
    let kv: Arc<dyn Kv> = Arc::new(store.clone());

    if let Resource::Auth(auth::Command::Put { .. } | auth::Command::Rm { .. }) = resource
        && let Some(reason) = why_read_only(&*kv, namespace).await?
    {
        bail!("{}", catena_text::printable(&reason));
    }

    match resource {
        Resource::Svc(command) => {
            let options = RegistryOptions {
                namespace: namespace.to_owned(),
                ..RegistryOptions::default()
            };
            let registry = Registry::new(kv, options)?;
            svc::run(&registry, command).await?;
            registry.close().await;
        }
        Resource::Config(_) => unreachable!("`run` handles this command"),
        Resource::Audit(command) => audit::run(&store, command).await?,
        Resource::Clients(command) => clients::run(&store, command).await?,
        Resource::Database(command) => database::run(kv, namespace, command).await?,
        Resource::Auth(command) => auth::run(kv, namespace, command).await?,
        Resource::Grant(command) => grant::run(&store, namespace, command, modules).await?,
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct CommandLine {
        #[command(flatten)]
        options: StoreOptions,
        #[command(subcommand)]
        resource: Resource,
    }

    /// No service can use such a namespace, so an account in it would have no effect.
    #[tokio::test]
    async fn invalid_namespace_is_refused() {
        let line = CommandLine::parse_from(["ctl", "--namespace=Staging", "auth", "ls"]);
        let result = run(&line.options, line.resource, &[]).await;
        let error = result.unwrap_err().to_string();
        let expected = "invalid namespace name \"Staging\"";
        assert!(error.starts_with(expected), "{error}");
    }
}
