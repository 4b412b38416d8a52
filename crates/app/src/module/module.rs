//! [`Module`]: what the `catena` program knows about a built-in service.

use std::path::{Path, PathBuf};

use catena_config::center::invariant::Invariant;

use super::{
    Context, DocumentResult, Finding, Key, KnownNames, Lookup, ModuleSettings, Names, Reader,
    Values,
};
use crate::{App, RunningService, Settings, StartError};

/// A built-in service.
#[tonic::async_trait]
pub trait Module: Sync {
    /// The name in `catena run NAME`, in flags and in configuration documents.
    fn name(&self) -> &'static str;

    /// The name in the registry. A new service must not take a name that services of users may have.
    fn registered_name(&self) -> &'static str {
        self.name()
    }

    /// The heading of its settings, such as "User service".
    fn title(&self) -> &'static str;

    /// What it serves, for the table of addresses.
    fn serves(&self) -> &'static str;

    /// Whether its address is shown with `grpc://`, and not with `http://`.
    fn serves_grpc(&self) -> bool {
        !self.is_entry_point()
    }

    /// Its own settings. Every service also has `listen`, and a registered service has `advertise`,
    /// `id`, `ttl` and `layouts`.
    fn settings(&self) -> Vec<Key> {
        Vec::new()
    }

    /// Other defaults for the settings that every service has. By default, a service listens on a
    /// free port of 127.0.0.1.
    fn defaults(&self) -> &'static [(&'static str, &'static str)] {
        &[]
    }

    /// Whether this is the entry point for clients. An entry point is not registered, starts after
    /// the other services of its process, and refuses requests until it has read its documents.
    fn is_entry_point(&self) -> bool {
        false
    }

    /// Whether `catena up` and `catena dev` run it.
    fn is_local(&self) -> bool {
        true
    }

    /// The encoded `FileDescriptorSet` with its gRPC services.
    fn descriptors(&self) -> &'static [u8] {
        catena_api::SERVICES
    }

    /// The full names of its gRPC services. Gateways serve their methods that have the option
    /// `google.api.http`.
    fn grpc_services(&self) -> &'static [&'static str] {
        &[]
    }

    /// Its routes that have handlers of their own in each gateway.
    fn routes(&self) -> Option<&'static super::rest::Routes> {
        None
    }

    /// Whether gateways have routes to it, unless their [`Offer`](super::Offer) leaves it out.
    fn has_routes(&self) -> bool {
        self.routes().is_some() || !self.grpc_services().is_empty()
    }

    /// Checks the settings together, if the service is to run.
    fn check(&self, _settings: &ModuleSettings) -> Result<(), String> {
        Ok(())
    }

    /// Checks its settings against those of the process.
    fn check_process(&self, _values: &Values, _process: &Settings) -> Result<(), String> {
        Ok(())
    }

    /// The keys of its table in configuration documents that have no flag, such as `routes`.
    fn tables(&self) -> &'static [&'static str] {
        &[]
    }

    /// Places in documents, such as "in an entry of gateway.routes", each with the keys that belong
    /// only there. The error for such a key in another place names the right one.
    fn key_places(&self) -> &'static [(&'static str, &'static [&'static str])] {
        &[]
    }

    /// Checks the values of [`tables`](Self::tables).
    fn check_tables(&self, _documents: &Reader<'_>) -> DocumentResult<()> {
        Ok(())
    }

    /// A condition on its table and those of other applications, which even a forced publication must
    /// keep.
    fn invariant(&self) -> Option<Invariant> {
        None
    }

    /// Where its table names services and routes.
    fn names(&self) -> Names {
        Names::default()
    }

    /// The services and routes that it knows, apart from those in the registry.
    async fn known_names(&self, _lookup: &Lookup<'_>) -> KnownNames {
        KnownNames::default()
    }

    /// Starts the service with [`Context::serve`]. Must not wait for the store or other services.
    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError>;

    /// Its database, if it has the setting `database`.
    fn database(&self) -> Option<DatabaseFile> {
        None
    }

    /// The roots of its keys in the store.
    fn key_roots(&self) -> &'static [catena_key_roots::Root] {
        &[]
    }

    /// Adds its health checks, as a `CheckSource` of the collector, and its pages, as a `Section` of the
    /// console. These run in other processes, also while the service is down.
    fn add_parts(&self, _app: &App, _parts: &mut super::Parts) {}

    /// If its keys in the store depend on each other, a function that makes them fit after a recovery has
    /// changed some of them. The function's error refuses the recovery.
    fn complete_recovery(&self) -> Option<CompleteRecovery> {
        None
    }

    /// The name under which it claims the queue, if it uses the queue.
    fn queue(&self) -> Option<&'static str> {
        None
    }

    /// The directory that the service writes to, so that `catena doctor` can measure its disk.
    /// By default, it is the directory of its [`database`](Self::database), if that is a file.
    #[cfg_attr(
        not(feature = "queue"),
        allow(unused_variables, reason = "no database")
    )]
    fn data_directory(&self, settings: &ModuleSettings) -> Option<PathBuf> {
        #[cfg(feature = "queue")]
        if self.database().is_some() {
            let file = catena_data::sqlite_file(settings.text("database"))?;
            return file.parent().map(Path::to_owned);
        }
        None
    }

    /// Its own checks for `catena doctor`.
    async fn examine(&self, _settings: &ModuleSettings) -> Vec<Finding> {
        Vec::new()
    }

    /// The flag with which `catena up` and `catena dev` set its port. Without a flag, they select a
    /// free port.
    fn port_flag(&self) -> Option<PortFlag> {
        None
    }

    /// Its settings in `catena up` and `catena dev`, whose services keep their data in `dir`.
    fn local_settings(&self, dir: &Path) -> Vec<(&'static str, String)> {
        Vec::from_iter(self.database().map(|file| file.setting_in(dir)))
    }

    /// Adds what a user of `catena up` or `catena dev` can try.
    fn examples(&self, _examples: &mut Examples) {}

    /// Its commands below `catena ctl`.
    fn commands(&self) -> Vec<clap::Command> {
        Vec::new()
    }

    /// The commands that change nothing, each with all its words, such as `order ls`. The audit log
    /// records every other command, including the subcommands of a listed command.
    fn read_only_commands(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Runs one of its commands, and returns the text to print.
    async fn run_command(
        &self,
        _app: &App,
        _command: &str,
        _flags: &clap::ArgMatches,
    ) -> Result<String, StartError> {
        Ok(String::new())
    }
}

/// Changes keys so that they fit each other, or returns the reason why they cannot.
pub type CompleteRecovery = fn(&mut RootKeys) -> Result<(), String>;

/// The values below one root in one namespace, by the rest of their keys.
pub type RootKeys = std::collections::BTreeMap<String, bytes::Bytes>;

/// The SQLite file that the instances of a service share on one machine.
#[derive(Clone, Copy, Debug)]
pub struct DatabaseFile {
    /// The name of the file, such as `users.db`.
    pub name: &'static str,
    /// Where the data is if the instances cannot share a file, as in Kubernetes.
    pub in_cluster: Placement,
}

impl DatabaseFile {
    /// The setting `database` for the file in this directory.
    pub fn setting_in(self, dir: &Path) -> (&'static str, String) {
        ("database", catena_util::sqlite_url(&dir.join(self.name)))
    }
}

/// Where a service keeps its data in a cluster of several machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// In the replicated store, with the URL `store:`.
    Store,
    /// On a database server, whose URL is a secret.
    Server,
    /// In the file, on the volume of a single instance.
    Volume,
}

/// A flag of `catena up` and `catena dev` for the port of a service.
#[derive(Clone, Copy, Debug)]
pub struct PortFlag {
    /// The name, without the dashes.
    pub name: &'static str,
    /// The default; 0 for any free port.
    pub default: u16,
    /// Whether the service takes a free port if the default is in use.
    pub has_fallback: bool,
}

/// What a user of `catena up` or `catena dev` can try.
#[derive(Clone, Debug, Default)]
pub struct Examples {
    /// The URL of a gateway.
    pub gateway: String,
    /// The command `curl`, with the options that the gateway needs.
    pub curl: String,
    /// The option of `curl` for the token, with a space before it. Empty without authentication.
    pub token: &'static str,
    /// The client URLs of the store.
    pub endpoints: String,
    /// The address of an instance of the service that adds its examples.
    pub address: String,
    /// Commands for a shell.
    pub commands: Vec<String>,
    /// Lines with the addresses of web pages.
    pub pages: Vec<String>,
}
