//! The command line.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Result;

use super::{
    init::{System, init},
    keys::{self, Owner},
    machines,
    replace_keys::replace_keys,
    update,
};
use crate::{
    decide::lock_out::Action,
    disk::{authority::VALIDITY_DAYS, directory::Directory},
    kubernetes,
    model::{binary::Binary, host::parse_hosts, program::ProgramEntry},
};

/// Subcommands of `catena cluster`.
#[derive(clap::Subcommand, Clone, Debug)]
#[expect(missing_docs, reason = "clap uses doc comments as help text")]
pub enum ClusterCommand {
    /// Write a folder for each machine, with certificates, settings and a systemd unit
    ///
    /// Each machine runs a member of the store, a gateway, users, chat, traces, alerts, the console
    /// and backups, with TLS and authentication on every port. The folders are generated from the
    /// description cluster.toml. The CA key and the administrator's certificate are in the
    /// folder `admin`, which no machine needs.
    Init {
        #[command(flatten)]
        system: System,
        #[command(flatten)]
        options: Options,
    },
    /// Write the folders again, after a change of cluster.toml, admin/auth.yaml or files/
    Update {
        /// Proceed even if the order chain leaves the machine that has its SQLite files
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Add a machine to the running cluster, and write its folder
    Add {
        /// Name or IP address of the machine
        host: String,
        #[command(flatten)]
        options: Options,
    },
    /// Remove a machine from the running cluster
    Remove {
        /// Name or IP address of the machine
        host: String,
        #[command(flatten)]
        options: Options,
    },
    /// Replace a lost or wiped machine with an empty one
    Replace {
        /// Name or IP address of the machine; its member must be stopped
        host: String,
        /// Name or IP address of the new machine [default: the same]
        new_host: Option<String>,
        #[command(flatten)]
        options: Options,
    },
    /// Write folders for restoring a backup on other machines
    ///
    /// Only files change. The CA, the clients and the programs stay the same.
    Move {
        /// Names or IP addresses of the machines, separated by commas; new machines replace the omitted ones, in order
        #[arg(long, value_name = "HOSTS", value_delimiter = ',', required = true)]
        hosts: Vec<String>,
        /// Lock the omitted machines out although their members are running
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Create a store user, certificates and a systemd unit for a program in any language
    #[command(
        after_help = "Example:\n  catena cluster program shop --url https://10.0.0.2:5000 -- python3 /opt/shop/shop.py"
    )]
    Program {
        #[command(flatten)]
        program: ProgramEntry,
        #[command(flatten)]
        options: Options,
    },
    /// Write a folder with a certificate for a user of the store
    Client {
        /// Name of the user
        name: String,
        #[command(flatten)]
        options: Options,
    },
    /// Replace the certificates in all folders; the keys stay the same
    Renew {
        #[command(flatten)]
        options: Options,
    },
    /// Permanently block the key of a machine, program or client from the store and from renewals
    LockOut {
        #[command(flatten)]
        owner: Owner,
        #[command(flatten)]
        options: Options,
    },
    /// Give a machine, a program, a client or root a new key, and lock the old key out
    Rekey {
        #[command(flatten)]
        owner: Owner,
        #[command(flatten)]
        options: Options,
    },
    /// Replace the CA and all keys in the directory, for example when an administrator leaves
    ///
    /// This includes the key that signs tokens, and the key for backups. Only files change. The whole
    /// cluster must be stopped while you install them, and keeps its data.
    ReplaceKeys {
        /// Proceed although members are running; they refuse your commands until they have their new folders
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Write manifests for Kubernetes: the store, services, disruption budgets and autoscalers
    Kubernetes(kubernetes::Options),
}

// A doc comment would replace the help text of the subcommands.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Directory for cluster.toml and the folders of the administrator, machines, programs and clients
    #[arg(long, value_name = "DIR", default_value = "catena-cluster")]
    dir: PathBuf,
    /// Days for which new certificates are valid, from 1 to 3650
    #[arg(long, value_name = "N", default_value_t = VALIDITY_DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

/// Runs `catena cluster`.
pub fn main(command: &ClusterCommand, binary: Binary) -> Result<ExitCode> {
    catena_terminal::print(&run(command, binary)?);
    Ok(ExitCode::SUCCESS)
}

fn run(command: &ClusterCommand, binary: Binary) -> Result<String> {
    let open = |options: &Options| Directory::open(&options.dir, binary);

    match command {
        ClusterCommand::Init { system, options } => {
            init(&options.dir, binary, system, options.days)
        }
        ClusterCommand::Update { force, options } => {
            update::update(&open(options)?, *force, options.days)
        }
        ClusterCommand::Add { host, options } => {
            let host = host.parse()?;
            machines::add(&open(options)?, &host, options.days)
        }
        ClusterCommand::Remove { host, options } => {
            let host = host.parse()?;
            machines::remove(&open(options)?, &host, options.days)
        }
        ClusterCommand::Replace {
            host,
            new_host,
            options,
        } => {
            let new = new_host.as_ref().unwrap_or(host).parse()?;
            let old = host.parse()?;
            machines::replace(&open(options)?, &old, &new, options.days)
        }
        ClusterCommand::Move {
            hosts,
            force,
            options,
        } => {
            let hosts = parse_hosts(hosts)?;
            machines::move_to(&open(options)?, &hosts, *force, options.days)
        }
        ClusterCommand::ReplaceKeys { force, options } => {
            replace_keys(open(options)?, *force, options.days)
        }
        ClusterCommand::Program { program, options } => {
            update::add_program(&open(options)?, program, options.days)
        }
        ClusterCommand::Client { name, options } => {
            keys::add_client(&open(options)?, name, options.days)
        }
        ClusterCommand::Renew { options } => keys::renew(&open(options)?, options.days),
        ClusterCommand::LockOut { owner, options } => {
            keys::lock_out(&open(options)?, owner, Action::LockOut, options.days)
        }
        ClusterCommand::Rekey { owner, options } => {
            keys::lock_out(&open(options)?, owner, Action::Rekey, options.days)
        }
        ClusterCommand::Kubernetes(options) => kubernetes::write(options, &binary),
    }
}
