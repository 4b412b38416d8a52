//! The subcommands.

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Result, bail, ensure};
use catena_member_cli::{
    files::{PRIVATE, write_file},
    server::shell_quoted,
};

use crate::{
    commands::instructions,
    commands::keys::{self, Owner},
    commands::machines,
    decide::machine::INSTALLED_AT,
    decide::plan::{Folder, Plan, check_by_program},
    disk::authority::VALIDITY_DAYS,
    disk::directory::{ADMIN, BACKUP_KEY, Directory, ENV_FILE},
    disk::renewals,
    kubernetes,
    model::description::{DESCRIPTION_FILE, Description, Orders},
    model::host::Host,
    model::program::Program,
    model::settings::Settings,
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
        #[command(flatten)]
        options: Options,
    },
    /// Create a store user, certificates and a systemd unit for a program in any language
    #[command(
        after_help = "Example:\n  catena cluster program shop --url https://10.0.0.2:5000 -- python3 /opt/shop/shop.py"
    )]
    Program {
        #[command(flatten)]
        program: Program,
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
    /// Write manifests for Kubernetes: the store, services, disruption budgets and autoscalers
    Kubernetes(kubernetes::Options),
}

// A doc comment would replace the help text of the subcommand.
#[derive(clap::Args, Clone, Debug)]
pub struct System {
    /// Names or IP addresses of the machines, separated by commas
    #[arg(long, value_name = "HOSTS", value_delimiter = ',', required = true)]
    hosts: Vec<String>,
    /// Run the order chain on all machines, with this database: postgres://…, mysql://… or mariadb://…
    #[arg(long, value_name = "URL", conflicts_with = "orders_on")]
    database: Option<String>,
    /// Run the order chain on this machine only, with SQLite files
    #[arg(long, value_name = "HOST")]
    orders_on: Option<String>,
    /// URL that gets a POST request when an incident opens or is resolved
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// Alertmanagers that each get all alerts, separated by commas
    #[arg(long, value_name = "URLS", value_delimiter = ',')]
    alertmanager: Vec<String>,
    /// Serve clients of Nacos on ports 8848 and 9848
    #[arg(long)]
    nacos: bool,
    /// S3 bucket for encrypted backups: s3://KEY:SECRET@BUCKET/PREFIX?region=NAME&endpoint=URL
    #[arg(long, value_name = "URL")]
    backup_bucket: Option<String>,
    /// Lifetime of the automatically renewed certificates of machines and programs, such as 90d [default: as many days as --days]
    #[arg(long, value_name = "TIME")]
    certificate_lifetime: Option<String>,
}

impl System {
    /// `recipient` is the public key for backups.
    fn description(&self, days: u32, recipient: Option<&str>) -> Result<Description> {
        let orders = match (&self.database, &self.orders_on) {
            (Some(url), _) => Orders::Database(url.clone()),
            (None, Some(host)) => Orders::On(host.parse()?),
            (None, None) => Orders::None,
        };
        let mut settings = Settings::default();
        if let Some(url) = &self.webhook {
            ensure!(!catena_text::trim(url).is_empty(), "--webhook is empty");
            settings.set("collector.webhook", url.as_str());
        }
        if !self.alertmanager.is_empty() {
            settings.set("collector.alertmanager", self.alertmanager.clone());
        }
        if self.nacos {
            settings.set("nacos", true);
            settings.set("gateway.nacos-separate-groups", true);
        }
        if let (Some(url), Some(recipient)) = (&self.backup_bucket, recipient) {
            ensure!(
                !catena_text::trim(url).is_empty(),
                "--backup-bucket is empty"
            );
            settings.set("backup.bucket", url.as_str());
            settings.set("backup.encrypt-to", recipient);
        }
        let lifetime = self
            .certificate_lifetime
            .clone()
            .unwrap_or_else(|| format!("{days}d"));
        Description::new(&hosts(&self.hosts)?, &orders, &settings, &[])?.unattended(&lifetime)
    }
}

// A doc comment would replace the help text of the subcommands.
#[derive(clap::Args, Clone, Debug)]
pub struct Options {
    /// Directory for cluster.toml and the folders of the administrator, machines, programs and clients
    #[arg(long, value_name = "DIR", default_value = "catena-cluster")]
    pub(crate) dir: PathBuf,
    /// Days for which new certificates are valid, from 1 to 3650
    #[arg(long, value_name = "N", default_value_t = VALIDITY_DAYS, value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub(crate) days: u32,
}

/// Runs `catena cluster`.
pub fn main(command: &ClusterCommand) -> Result<ExitCode> {
    let report = match command {
        ClusterCommand::Init { system, options } => init(system, options),
        ClusterCommand::Update { force, options } => update(*force, options),
        ClusterCommand::Add { host, options } => machines::add(&host.parse()?, options),
        ClusterCommand::Remove { host, options } => machines::remove(&host.parse()?, options),
        ClusterCommand::Replace {
            host,
            new_host,
            options,
        } => {
            let new = new_host.as_ref().unwrap_or(host).parse()?;
            machines::replace(&host.parse()?, &new, options)
        }
        ClusterCommand::Move {
            hosts: new,
            options,
        } => machines::move_to(&hosts(new)?, options),
        ClusterCommand::Program { program, options } => add_program(program, options),
        ClusterCommand::Client { name, options } => client(name, options),
        ClusterCommand::Renew { options } => renew(options),
        ClusterCommand::LockOut { owner, options } => keys::lock_out(owner, false, options),
        ClusterCommand::Rekey { owner, options } => keys::lock_out(owner, true, options),
        ClusterCommand::Kubernetes(options) => kubernetes::write(options),
    };
    crate::print(&report?);
    Ok(ExitCode::SUCCESS)
}

fn hosts(texts: &[String]) -> Result<Vec<Host>> {
    texts.iter().map(|host| host.parse()).collect()
}

fn init(system: &System, Options { dir, days }: &Options) -> Result<String> {
    let keys = system
        .backup_bucket
        .is_some()
        .then(catena_backup::bucket::generate_identity);
    let (identity, recipient) = keys.transpose()?.unzip();
    let description = &system.description(*days, recipient.as_deref())?;
    let directory = Directory::create(dir, description, *days, check_by_program)?;
    let plan = Plan::new(&directory, description.clone(), directory.token()?)?;
    let admin = dir.join(ADMIN);
    if let Some(identity) = identity {
        write_file(&admin, BACKUP_KEY, &identity, PRIVATE)?;
    }
    Ok(format!(
        "created {}; the certificates of its machines renew themselves\n\n{}\n\n{}\n\n\
         Do not copy {}: it has the CA's key. To use the cluster as its administrator:\n  \
         . {}\n  catena status",
        dir.display(),
        instructions::risks(description),
        instructions::start(&Vec::from_iter(&plan.folders)),
        admin.display(),
        shell_quoted(admin.join(ENV_FILE)),
    ))
}

/// The plan for a description with the present hosts.
fn plan_for_same_hosts(directory: &Directory, description: Description) -> Result<Plan<'_>> {
    let (listed, existing) = (&description.hosts, directory.hosts_with_folders()?);
    if let Some(host) = listed.iter().find(|host| !existing.contains(host)) {
        bail!(
            "{host} is in `hosts`, but has no folder: undo the change, and use `catena cluster add`, `replace` or `move`"
        );
    }
    if let Some(host) = existing.iter().find(|host| !listed.contains(host)) {
        bail!("{host} has a folder, but is not in `hosts`: run `catena cluster remove {host}`");
    }
    let plan = Plan::new(directory, description, directory.token()?)?;
    plan.check_edits()?;
    plan.check_settings(check_by_program)?;
    Ok(plan)
}

fn update(force: bool, Options { dir, days }: &Options) -> Result<String> {
    let directory = Directory::open(dir)?;
    let plan = plan_for_same_hosts(&directory, directory.description()?)?;
    if !force {
        plan.check_orders_stay()?;
    }
    // The machines need the future certificates of a new program.
    let has_new_keys = plan.description.renewal_lifetime.is_some()
        && plan.folders.iter().any(|folder| !folder.path.exists());
    let changed = plan.write(*days)?;
    let must_be_copied = |folder: &&Folder| {
        (has_new_keys && folder.is_machine())
            || changed.iter().any(|other| other.path == folder.path)
    };
    Ok(
        match &Vec::from_iter(plan.folders.iter().filter(must_be_copied))[..] {
            [] => "no folder has changed".to_owned(),
            changed => instructions::restart(changed),
        },
    )
}

#[tokio::main(flavor = "current_thread")]
async fn add_program(program: &Program, Options { dir, days }: &Options) -> Result<String> {
    let directory = Directory::open(dir)?;
    let mut description = directory.description()?;
    if !description.programs.contains(program) {
        description = description.with_program(program)?;
    }
    let (folder, mut plan) = (
        program.folder()?,
        plan_for_same_hosts(&directory, description)?,
    );
    // Other changes of the description wait for `update`, which says where to copy them.
    plan.folders
        .retain(|it| !it.is_machine() && it.path.ends_with(&folder));
    let store = directory.store(&plan.description.hosts)?.connect()?;
    catena_ctl::grant_to_certificate(
        &store,
        plan.description.namespace(),
        &program.name,
        crate::modules::all(),
    )
    .await?;
    plan.write_and_announce(*days).await?;
    let warning = match program.uses_tls() {
        true => "",
        false => {
            "\n\nCalls of the program, with their tokens, are not encrypted. For TLS, use https:// or grpcs://."
        }
    };
    let steps = instructions::start(&Vec::from_iter(&plan.folders));
    Ok(format!("\n{steps}{warning}"))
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
    let directory = Directory::open(dir)?;
    // A directory of release 0.3.0 has no description, and needs none here.
    let description = dir
        .join(DESCRIPTION_FILE)
        .exists()
        .then(|| directory.description())
        .transpose()?;
    let (paths, mut limit) = (directory.renew(*days)?, "");
    if let Some(description) = description.filter(|it| it.renewal_lifetime.is_some()) {
        renewals::write(&directory, &description)?;
        limit = ", but machines and programs at most for their certificate-lifetime";
    }
    let lines = paths.iter().map(|path| format!("  {}\n", path.display()));
    Ok(format!(
        "renewed for {days} days{limit}:\n{}\n\
         Copy the file of each machine to {INSTALLED_AT} on that machine, and the files of each program \
         and client to them. The machines need no restart; restart programs that read the files only once.",
        lines.collect::<Vec<_>>().concat()
    ))
}
