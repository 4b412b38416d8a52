//! Starts a member, with the background tasks that its flags ask for.

use std::fmt;

use catena_raft::identity;
use catena_runtime::{Runtime, SystemDisk};
use catena_server::{Member, Remedy, StopReason};
use tracing::info;

use super::{
    check_initial_cluster, expiry, initial_cluster::warn_about_unknown_files,
    open_ports::OpenPorts, renewal::Renewal, root_password,
};
use crate::{config::ServerSettings, container, heal::Healer, sandbox};

/// Why a member did not start, and what helps.
#[derive(Debug)]
pub struct StartFailure {
    pub(super) cause: String,
    pub(super) remedy: Remedy,
}

impl fmt::Display for StartFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)
    }
}

impl From<String> for StartFailure {
    fn from(cause: String) -> Self {
        let remedy = Remedy::SEE_MESSAGE;
        Self { cause, remedy }
    }
}

impl From<anyhow::Error> for StartFailure {
    fn from(error: anyhow::Error) -> Self {
        format!("{error:#}").into()
    }
}

/// Starts the member. With `--auto-heal`, a member without data first waits for the others.
pub async fn start(settings: ServerSettings) -> Result<Member, StartFailure> {
    let (mut open_ports, healer) = (OpenPorts::of(&settings), Healer::of(&settings));
    sandbox::warn_about_member(&settings);
    check_data_dir(&settings)?;

    let root_password = root_password::read(settings.root_password_file.as_deref())?;
    let requires_certificates = settings.tls.verifies_clients() && open_ports.clients.is_none();
    if root_password.is_none() && !requires_certificates {
        container::check_may_be_open()?;
    }

    let (config, mut options) = (settings.server, settings.options);
    options.waits_for_auth = root_password.is_some();
    options.tls = settings.tls.open(&config.data_dir)?;

    // Only now is it certain that the settings have paths, and not the text of a key.
    settings.tls.log(&config);

    let renewal = settings
        .renewals_file
        .map(|file| Renewal::open(&file, &config.data_dir, &options.tls))
        .transpose()?;
    if let Some(healer) = &healer {
        Box::pin(healer.prepare(&options)).await?;
    }

    let check_expiry = expiry::warn_periodically(options.tls.clone());
    let mut member = match Member::start_with(config, options, Runtime::system()).await {
        Ok(member) => member,
        Err(error) => {
            let cause = error.to_string();
            let remedy = match error.remedy() {
                Remedy::CheckDisk if sandbox::is_refusal(&cause) => Remedy::SEE_MESSAGE,
                remedy => remedy,
            };
            if let Some(healer) = &healer {
                healer
                    .restart_if_curable(&StopReason::Failed {
                        why: cause.clone(),
                        remedy,
                    })
                    .await;
            }
            return Err(StartFailure { cause, remedy });
        }
    };

    if root_password.is_some() {
        open_ports.clients = None;
    }

    open_ports.warn(&mut member);
    if let Some(healer) = healer {
        healer.attach(&mut member);
    }
    if let Some(renewal) = renewal {
        renewal.attach(&mut member);
    }
    if let Some(password) = root_password {
        member.enable_auth(Some(password));
    }

    if settings.tls.is_used() {
        member.run_in_background("check-expiry", Box::pin(check_expiry));
    }
    if settings.auto_defrag {
        member.defragment_automatically();
    }
    if settings.defragment_above > 0 {
        member.defragment_above(settings.defragment_above);
    }
    Ok(member)
}

/// If the directory is new, this makes etcd's checks of the initial cluster.
fn check_data_dir(settings: &ServerSettings) -> Result<(), StartFailure> {
    let config = &settings.server;
    warn_about_unknown_files(&config.data_dir);

    let identity = match identity::read(&SystemDisk, &config.data_dir) {
        Ok(identity) => identity,
        Err(error) if error.remedy() == Remedy::Replace && settings.marker.is_some() => None,
        Err(error) => {
            return Err(StartFailure {
                cause: error.to_string(),
                remedy: error.remedy(),
            });
        }
    };

    crate::migrate::check_start(settings, identity)?;
    let data_dir = config.data_dir.display();
    match identity {
        Some(_) => info!(%data_dir, dir_type = "member", "server has already been initialized"),
        None => {
            if settings.discovery.is_none() {
                check_initial_cluster(config)?;
            }
            info!(%data_dir, dir_type = "empty", "Initialize and start etcd server");
        }
    }
    Ok(())
}
