//! [`Binary`]: what the program that runs `catena cluster` passes in.

use std::pin::Pin;

use anyhow::Result;
use catena_app::module::Module;
use catena_client::Remote;

/// The services of the program, and the parts of its other commands that a deployment needs.
#[derive(Clone, Copy)]
pub struct Binary {
    /// Its built-in services.
    pub catalog: Catalog,
    /// The environment variables that its other commands read.
    pub variables: VariableNames,
    /// Creates a private key for backups, and returns it with its public key.
    pub generate_backup_key: fn() -> Result<(String, String)>,
    /// Creates the store user of a program.
    pub grant: Grant,
}

/// Gives a service's certificate its rights in the store, and keeps the rights of earlier grants.
pub type Grant = for<'a> fn(
    store: &'a Remote,
    namespace: &'a str,
    service: &'a str,
) -> Pin<Box<dyn Future<Output = Result<()>> + 'a>>;

/// The names of environment variables.
#[derive(Clone, Copy)]
pub struct VariableNames {
    /// For the file with the key that signs tokens.
    pub auth: &'static str,
    /// For the URL of the bucket with backups.
    pub bucket: &'static str,
    /// For the file with the private key of backups.
    pub identity: &'static str,
}

/// The built-in services, and how machines run them.
#[derive(Clone, Copy)]
pub struct Catalog {
    /// All built-in services.
    pub modules: &'static [&'static dyn Module],
    /// The fixed port of each service, by its name.
    pub ports: &'static [(&'static str, u16)],
    /// The services of every machine, unless the description has the setting `services`.
    pub standard: &'static [&'static str],
    /// The service whose settings show whether a machine has the SQLite files of the order chain.
    pub order_service: &'static str,
    /// What these files contain, as the plural subject of a sentence.
    pub order_data: &'static str,
}

impl Catalog {
    pub(crate) fn select(
        &self,
        is_wanted: impl Fn(&dyn Module) -> bool,
    ) -> Vec<&'static dyn Module> {
        let modules = self.modules.iter().copied();
        modules.filter(|module| is_wanted(*module)).collect()
    }

    /// The services with these names, in the order of the catalog.
    pub(crate) fn named(&self, names: &[String]) -> Vec<&'static dyn Module> {
        self.select(|module| names.iter().any(|name| name == module.name()))
    }

    /// The order chain: the services that share the queue.
    pub(crate) fn chain(&self) -> Vec<&'static dyn Module> {
        self.select(|module| module.queue().is_some())
    }

    pub(crate) fn port(&self, service: &str) -> Option<u16> {
        let (_, port) = self.ports.iter().find(|(name, _)| *name == service)?;
        Some(*port)
    }
}
