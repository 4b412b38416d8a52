//! The command `init`.

use std::path::Path;

use anyhow::{Result, ensure};
use catena_member_cli::server::shell_quoted;

use super::instructions;
use crate::{
    disk::{
        checks::check_by_program, description::read_token, files::replace_private_file, folders,
    },
    model::{
        binary::Binary,
        description::{Draft, Orders},
        host::parse_hosts,
        layout::{BACKUP_KEY, ENV_FILE},
        settings::Settings,
    },
};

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
    fn draft(&self, days: u32, recipient: Option<&str>) -> Result<Draft> {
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
        Ok(Draft {
            hosts: parse_hosts(&self.hosts)?,
            orders,
            certificate_lifetime: Some(lifetime),
            settings,
            machines: Vec::new(),
        })
    }
}

pub(super) fn init(dir: &Path, binary: Binary, system: &System, days: u32) -> Result<String> {
    let backup_keys = match system.backup_bucket {
        Some(_) => Some((binary.generate_backup_key)()?),
        None => None,
    };
    let (identity, recipient) = backup_keys.unzip();
    let draft = system.draft(days, recipient.as_deref())?;
    let description = draft.finish(binary.catalog)?;

    let directory = folders::create(dir, binary, &description, days, check_by_program)?;
    let admin = directory.admin();
    let mut about_key = String::new();
    if let Some(identity) = identity {
        replace_private_file(&admin, BACKUP_KEY, &identity)?;
        let path = admin.join(BACKUP_KEY);
        about_key = format!(
            "Keep {} in a password manager too: only this new key decrypts the bucket.\n",
            path.display()
        );
    }

    let plan = folders::plan(&directory, description, read_token(&directory)?)?;
    Ok(format!(
        "created {}; the certificates of its machines renew themselves\n\n{}\n\n{}\n\n\
         {about_key}Do not copy {}: it has the CA's key. To use the cluster as its administrator:\n  \
         . {}\n  catena status",
        dir.display(),
        instructions::risks(&plan.description),
        instructions::start(&plan.machines()),
        admin.display(),
        shell_quoted(admin.join(ENV_FILE)),
    ))
}
