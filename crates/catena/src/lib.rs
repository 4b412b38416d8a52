//! Internal: the `catena` binary. Its subcommands wire the crates together.
//!
//! The program checks the name that it was started under. As `etcd`, it behaves like
//! `catena server`; as `etcdctl`, like `catena etcdctl`; and as `etcdutl`, like etcd's tool for
//! snapshot files. So existing scripts, unit files and operators that call those programs run
//! Catena unchanged.
//!
//! | module | contents |
//! |---|---|
//! | `modules` | the list of built-in services |
//! | `run` | `catena run`: the services; `catena config explain`; `catena routes` |
//! | `up`, `dev`, `local` | a local cluster of several processes; everything in one process, with a team's programs |
//! | `register` | `catena register`: keeps a program in another language registered |
//! | `new` | `catena new`: creates the package of a service |
//! | `doctor` | `catena doctor`: checks what `catena run` would start |
//! | `status` | `catena status`: the health of a running system |
//! | `backup`, `ctl` | the command lines of `catena backup`, `catena ctl`, `catena apply` and `catena export` |
//! | `cluster` | the ports and the standard services of `catena cluster` |
//! | `man` | the manual pages |
//!
//! The commands `server`, `restore`, `rebuild` and `migrate` are in [`catena_member_cli`]. The
//! command `cluster` is in [`catena_deploy`], and most of `ctl` in [`catena_ctl`].
//!
//! This crate is a library only so that the parsing of settings can be fuzzed (`tests/store/fuzz`), and
//! so that a test can add a service.

mod backup;
mod cluster;
mod ctl;
mod dev;
mod doctor;
mod local;
mod man;
mod modules;
mod new;
mod register;
mod run;
mod status;
mod up;
mod variables;
mod version;

use std::{env, process::ExitCode};

use catena_app::module::{Module, normalize_arguments, parse::exit_with_usage_error};
use catena_etcdctl as etcdctl;
#[doc(hidden)]
pub use catena_member_cli::fuzzing;
use catena_member_cli::{
    config, notify,
    program::{self, DataCommand},
    remote_store, server, shutdown,
};
use catena_terminal::{print, print_to_stderr, with_right_suggestion};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

/// A replicated key-value store with etcd's API, a service registry, and services that use them
#[derive(Debug, Parser)]
#[command(name = "catena", version = version::catena_version(), long_version = version::with_build())]
struct Catena {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one member of a cluster, with etcd's flags (see `catena server --help`)
    Server,
    /// Start a local cluster: three members, each with all services
    Up(up::UpOptions),
    /// Set up a cluster of several machines, with TLS and authentication on every port
    #[command(subcommand)]
    Cluster(catena_deploy::ClusterCommand),
    /// Start a store, the services and your own programs, with temporary data
    ///
    /// If the file catena.yaml names your programs and your folder of documents, this command starts
    /// them, and restarts or applies them after each edit.
    Dev(dev::Options),
    /// Place a stream of orders through a gateway, and show their progress
    ///
    /// Creates products and users whose names begin with demo-. Some orders are declined, cancelled
    /// or out of stock.
    Demo(catena_services::demo::Options),
    /// Run built-in services, such as the gateway
    ///
    /// Services register in a store and find each other there. By default, the store is the cluster
    /// at --endpoints, which can be Catena or etcd. With --registry embedded, this process also
    /// runs a store member; all flags of `catena server` except --config-file then work here, too.
    ///
    /// A flag overrides its environment variable, which overrides the TOML file. To name the
    /// environment variable of a flag, write the flag in capitals after CATENA_: --user-listen is
    /// CATENA_USER_LISTEN. In the file, --user-listen is the key `listen` in the table `[user]`.
    /// `catena config explain` prints every setting and its source.
    #[command(after_help = run::EXAMPLES)]
    Run(run::RunOptions),
    /// Show the settings that `catena run` would use
    #[command(subcommand)]
    Config(run::explain::ConfigCommand),
    /// Show the routes of the gateways, and the order of their middleware
    ///
    /// Takes the same arguments as `catena run`, to find the store. Routes are configured with
    /// documents for the application `gateway`, under the key `gateway.routes`.
    Routes(run::routes::RoutesOptions),
    /// Register a program in any language as an instance of a service
    ///
    /// The instance gets requests while its health check passes. At SIGTERM or Ctrl-C, it is drained
    /// and deregistered, and then the command gets SIGTERM. If the command exits, this process
    /// deregisters the instance and exits with the same code.
    Register(Box<register::Options>),
    /// Create the package of a new service
    New(new::NewOptions),
    /// Publish a folder of configuration documents in one transaction
    ///
    /// The folder has a file folder.yaml with its name, and a directory for each application. The
    /// documents are checked together, and then all changed ones are published, or none. The command
    /// waits for the running instances, and fails if one of them rejects the change.
    Apply(catena_ctl::ApplyOptions),
    /// Write the current configuration documents into a folder for `catena apply`
    Export(catena_ctl::ExportOptions),
    /// Manage registered services, configuration documents, accounts, orders and queues
    Ctl(ctl::CtlOptions),
    /// Check that this machine and the store can run the services
    ///
    /// Takes the same arguments as `catena run`; without a service, it checks for all. It checks
    /// the settings, ports, open-file limit, disk sync latency, the endpoints and quorum of the
    /// store, and clock skew. For each problem it prints what to do. Exits with code 1 if a service
    /// could not run.
    Doctor(run::RunOptions),
    /// Show the health of a running system
    ///
    /// Checks the members and the quorum of the store, services, disks, certificates, queue lag and
    /// open incidents, within 5 seconds. Exits with code 1 if a check has failed or is unknown.
    Status(status::Options),
    /// Read and write keys, and manage members, with etcdctl's commands and flags
    Etcdctl(Box<etcdctl::Etcdctl>),
    /// Print shell completions; for bash: `source <(catena completions bash)`
    Completions {
        /// The shell to print completions for
        shell: clap_complete::Shell,
    },
    /// Print the manual page, or write one page per command into a directory
    Man(man::Options),
    /// Save the store and the SQLite databases of a running system in one file; list, verify and restore backups
    ///
    /// The file is verified, and the command says what it does not cover. Exits with code 1 if a
    /// database is missing, because its machine is down.
    Backup(Box<backup::Options>),
    #[command(flatten)]
    Data(DataCommand),
    /// Print the version
    Version,
}

/// Runs the subcommand that the command line names.
pub fn main() -> ExitCode {
    main_with(&[])
}

/// Like [`main`], with further built-in services.
#[doc(hidden)]
pub fn main_with(more: &[&'static dyn Module]) -> ExitCode {
    // Must come first, before any task or thread starts: see the release profile in `Cargo.toml`.
    catena_telemetry::panic::install_hook();
    modules::extend(more);
    program::dispatch(Catena::command, run_command)
}

/// Declares the key roots of the built-in services, and returns all roots.
#[doc(hidden)]
pub fn key_roots() -> impl Iterator<Item = &'static catena_key_roots::Root> {
    modules::all();
    catena_key_roots::all()
}

/// Runs the commands that are not programs of etcd.
fn run_command(arguments: &[String]) -> anyhow::Result<ExitCode> {
    match arguments.get(1).map(String::as_str) {
        Some("config") if is_explain_server(&arguments[2..]) => {
            run::explain::server(&arguments[4..])
        }
        Some("up" | "dev") if env::args_os().skip(1).any(|word| word.to_str().is_none()) => {
            anyhow::bail!("paths and other arguments must be valid UTF-8")
        }
        _ => run_subcommand(arguments),
    }
}

fn parse(arguments: &[String]) -> Result<Catena, clap::Error> {
    // Describing all commands takes most of the time of a short one, so this does it once.
    let program = Catena::command();
    let words = normalize_arguments(&program, arguments);
    let parsed = program
        .try_get_matches_from(&words)
        .and_then(|mut matches| {
            Catena::from_arg_matches_mut(&mut matches)
                .map_err(|error| error.format(&mut Catena::command()))
        });
    parsed.map_err(|error| {
        local::misplaced_flag(arguments, &error)
            .unwrap_or_else(|| with_right_suggestion(error, Catena::command(), &words))
    })
}

fn run_subcommand(arguments: &[String]) -> anyhow::Result<ExitCode> {
    let line = parse(arguments).unwrap_or_else(|error| exit_with_usage_error(&error));
    match line.command {
        Command::Server | Command::Etcdctl(_) => unreachable!("`dispatch` handles this command"),
        Command::Up(options) => up::main(options),
        Command::Cluster(command) => cluster::main(&command),
        Command::Dev(options) => dev::main(&options),
        Command::Demo(options) => catena_services::demo::run(&options),
        Command::Run(options) => run::main(&options),
        Command::Register(options) => {
            variables::warn_about_typos("register");
            register::run(*options)
        }
        Command::New(options) => new::main(&options),
        Command::Config(options) => run::explain::main(&options),
        Command::Routes(options) => run::routes::main(&options),
        Command::Apply(options) => {
            variables::warn_about_typos("apply");
            ctl::apply(&options)
        }
        Command::Export(options) => {
            variables::warn_about_typos("export");
            ctl::export(&options)
        }
        Command::Ctl(options) => {
            variables::warn_about_typos("ctl");
            ctl::run(options)
        }
        Command::Doctor(options) => doctor::run(&options),
        Command::Status(options) => {
            variables::warn_about_typos("status");
            status::run(&options)
        }
        Command::Completions { shell } => {
            program::print_completions(shell, Catena::command());
            Ok(ExitCode::SUCCESS)
        }
        Command::Man(options) => man::main(&options),
        Command::Backup(options) => backup::main(&options),
        Command::Data(command) => command.run(),
        Command::Version => {
            print(&format!("catena {}", version::with_build()));
            Ok(ExitCode::SUCCESS)
        }
    }
}

/// Whether the command is `catena config explain server`, which also takes etcd's flags.
fn is_explain_server(arguments: &[String]) -> bool {
    matches!(arguments, [explain, server, ..] if explain == "explain" && server == "server")
}

#[cfg(test)]
mod tests;
