//! The subcommands, and what they print.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Result, anyhow};
use catena_member_cli::server::shell_quoted;

use super::{
    authority::VALIDITY_DAYS,
    directory::{ADMIN, Directory, ENV_FILE},
    files::ensure_is_new,
    host::{self, Host},
    kubernetes,
    machine::{CLIENT_PORT, INSTALLED_AT, SETTINGS_FILE, UNIT_FILE},
    members,
};

/// Subcommands of `catena cluster`.
#[derive(clap::Subcommand, Clone, Debug)]
#[expect(missing_docs, reason = "clap uses doc comments as help text")]
pub enum ClusterCommand {
    /// Write a folder for each machine, with certificates, settings and a systemd unit
    ///
    /// Each machine runs a member and all services, with TLS and authentication on every port. The
    /// authority's key and the administrator's certificate are in the folder `admin`, which no
    /// machine needs.
    Init {
        /// Names or IP addresses of the machines, separated by commas
        #[arg(long, value_name = "HOSTS", value_delimiter = ',', required = true)]
        hosts: Vec<String>,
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
    /// Write manifests for Kubernetes: the store, services, disruption budgets and autoscalers
    Kubernetes(kubernetes::Options),
}

// A doc comment would replace the help text of the subcommands.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Directory for the folders of the administrator, the machines and the clients
    #[arg(long, value_name = "DIR", default_value = "catena-cluster")]
    dir: PathBuf,
    /// Days for which new certificates are valid, from 1 to 3650
    #[arg(long, value_name = "N", default_value_t = VALIDITY_DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

/// Runs `catena cluster`.
pub fn main(command: &ClusterCommand) -> Result<ExitCode> {
    let report = match command {
        ClusterCommand::Init { hosts, options } => init(hosts, options),
        ClusterCommand::Add { host, options } => add(&host.parse()?, options),
        ClusterCommand::Client { name, options } => client(name, options),
        ClusterCommand::Renew { options } => renew(options),
        ClusterCommand::Kubernetes(options) => kubernetes::write(options),
    };
    crate::print(&report?);
    Ok(ExitCode::SUCCESS)
}

fn init(hosts: &[String], Options { dir, days }: &Options) -> Result<String> {
    let hosts = hosts.iter().map(|host| host.parse());
    let hosts: Vec<Host> = hosts.collect::<Result<_>>()?;
    let directory = Directory::create(dir, &hosts, *days)?;
    let admin = dir.join(ADMIN);
    Ok(format!(
        "created {}, with certificates for {days} days\n\n{}\n\n\
         Do not copy {}: it has the authority's key. To use the cluster as its administrator:\n  \
         . {}\n  catena etcdctl endpoint health",
        dir.display(),
        start_instructions(&directory, &hosts),
        admin.display(),
        shell_quoted(admin.join(ENV_FILE)),
    ))
}

fn add(host: &Host, Options { dir, days }: &Options) -> Result<String> {
    let directory = Directory::open(dir)?;
    ensure_is_new(&directory.machine_folder(host)).map_err(|error| {
        anyhow!("{error}: to replace the machine, remove its member with `catena etcdctl member remove ID`, and delete this folder")
    })?;
    let mut hosts = directory.hosts()?;
    hosts.push(host.clone());
    host::check_cluster(&hosts)?;
    directory.check_admin_files()?;
    let cluster = members::add(&directory.store()?, host)?;
    directory.add_machine(host, &cluster, *days)?;
    Ok(format!(
        "added {host} to the cluster; it counts towards the quorum, so start it now\n\n{}\n\n\
         Add {} to the endpoints in {}, unless it is there.",
        start_instructions(&directory, std::slice::from_ref(host)),
        host.url(CLIENT_PORT),
        dir.join(ADMIN).join(ENV_FILE).display()
    ))
}

fn client(name: &str, Options { dir, days }: &Options) -> Result<String> {
    let folder = Directory::open(dir)?.add_client(name, *days)?;
    // The users of services are named SERVICE~NAMESPACE.
    let commands = match name.split_once('~') {
        Some((service, namespace)) => {
            format!("catena ctl grant {service} --namespace {namespace} --no-password")
        }
        None => format!(
            "catena etcdctl user add {name} --no-password\n  catena etcdctl user grant-role {name} ROLE"
        ),
    };
    Ok(format!(
        "created {}, with a certificate for {days} days\n\n\
         It has the rights of the user {name}. If this user does not exist yet, create it:\n  {commands}",
        folder.display()
    ))
}

fn renew(Options { dir, days }: &Options) -> Result<String> {
    let paths = Directory::open(dir)?.renew(*days)?;
    let lines = paths.iter().map(|path| format!("  {}\n", path.display()));
    Ok(format!(
        "renewed for {days} days:\n{}\n\
         Copy the file of each machine to {INSTALLED_AT} on that machine, and the file of each client \
         to that client. No restart is needed.",
        lines.collect::<Vec<_>>().concat()
    ))
}

fn start_instructions(directory: &Directory, hosts: &[Host]) -> String {
    let copies = hosts.iter().map(|host| {
        let target = match host.to_string() {
            address if address.contains(':') => format!("root@[{address}]:{INSTALLED_AT}/"),
            host => format!("root@{host}:{INSTALLED_AT}/"),
        };
        let folder = shell_quoted(directory.machine_folder(host));
        // `scp -r` would copy the folder into a target that exists, and leave the old files in use.
        let create = format!("ssh root@{host} mkdir -pm 700 {INSTALLED_AT}");
        format!("  {create} && scp -p {folder}/* {}\n", shell_quoted(target))
    });
    format!(
        "Copy each folder to its machine:\n{}\n\
         Then run on each machine:\n  systemctl enable --now --no-block {}\n\
         Without systemd, run `catena run {SETTINGS_FILE}` in the folder.",
        copies.collect::<Vec<_>>().concat(),
        Path::new(INSTALLED_AT).join(UNIT_FILE).display()
    )
}
