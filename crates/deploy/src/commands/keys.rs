//! The commands for keys and certificates: `client`, `renew`, `lock-out` and `rekey`.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use catena_app::audit::{Record, report_command};
use catena_terminal::print_to_stderr;

use super::instructions;
use crate::{
    decide::{
        lock_out::{self, Action, Kind},
        plan::Plan,
    },
    disk::{
        description::{self, read_token},
        directory::Directory,
        folders, issued_keys, renewals,
    },
    model::{
        description::Description,
        holder::Keyholder,
        host::Host,
        layout::{ADMIN, DESCRIPTION_FILE, INSTALLED_AT},
    },
    remote::delivery::{COPY_BY_HAND, deliver},
};

// A doc comment would replace the help text of the subcommands.
#[derive(clap::Args, Clone, Debug)]
pub struct Owner {
    /// Whose key it is
    kind: Kind,
    /// The host of the machine, or the name of the client or program; NAME/HOST for a program on one machine
    #[arg(required_if_eq_any = [("kind", "machine"), ("kind", "program"), ("kind", "client")])]
    name: Option<String>,
    /// Proceed even if the other machines have no quorum without this machine
    #[arg(long)]
    force: bool,
}

pub(super) fn add_client(directory: &Directory, name: &str, days: u32) -> Result<String> {
    let folder = folders::add_client(directory, name, days)?;

    // The users of services are named SERVICE~NAMESPACE.
    let commands = match name.split_once('~') {
        Some((service, namespace)) => {
            format!(
                "catena ctl grant {service} --namespace {namespace} --no-password\n\
                 If it is for `catena apply`, and not for a service, add --apply."
            )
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

pub(super) fn renew(directory: &Directory, days: u32) -> Result<String> {
    // A directory of release 0.3.0 has no description, and needs none here.
    let description = if directory.path.join(DESCRIPTION_FILE).exists() {
        Some(description::read(directory)?)
    } else {
        None
    };

    let paths = renewals::renew_all(directory, days)?;
    let mut limit = "";
    if let Some(description) = description.filter(Description::renews) {
        renewals::write(directory, &description)?;
        limit = ", but machines and programs at most for their certificate-lifetime";
    }

    let lines = paths.iter().map(|path| format!("  {}\n", path.display()));
    Ok(format!(
        "renewed for {days} days{limit}:\n{}\n\
         Copy the file of each machine to {INSTALLED_AT} on that machine, and the files of each program \
         and client to them. The machines need no restart; restart programs that read the files only once.",
        lines.collect::<String>()
    ))
}

/// Locks out all keys that the owner has ever had.
#[tokio::main(flavor = "current_thread")]
pub(super) async fn lock_out(
    directory: &Directory,
    owner: &Owner,
    action: Action,
    days: u32,
) -> Result<String> {
    let description = description::read(directory)?;
    lock_out::check_is_allowed(&description, action, owner.kind)?;

    let name = owner.name.as_deref().unwrap_or_default();
    let folder = lock_out::folder(&directory.path, owner.kind, name)?;
    let shown = folder.display();
    let keyholders = record_keyholders(directory, &description, owner.kind, &folder)?;
    if action == Action::Rekey && keyholders.is_empty() {
        bail!("{shown} is lost: use `catena cluster lock-out`, and then create the folder again");
    }

    let mut others = description.hosts.clone();
    others.retain(|host| directory.machine_folder(host) != folder);
    let is_member = others.len() < description.hosts.len();
    if is_member
        && !owner.force
        && let Err(error) = check_quorum(directory, &others).await
    {
        bail!(
            "nothing was changed, because the cluster would stop without this machine: {error:#}; \
             to continue anyway, add --force"
        );
    }

    renewals::lock_out(directory, |own| own.starts_with(&folder))?;
    if action == Action::Rekey {
        for Keyholder { holder, folder } in &keyholders {
            directory.issue(holder, folder, days)?;
        }
    }
    renewals::write(directory, &description)?;

    let mut report = format!("locked out all keys that {shown} has had so far");
    if !others.is_empty() {
        let silent = deliver(directory, &others, &keyholders)
            .await
            .with_context(|| format!("the folders are changed, but {COPY_BY_HAND}"))?;
        audit(
            directory,
            &others,
            action,
            owner.name.as_deref().unwrap_or("root"),
        )
        .await?;
        if !silent.is_empty() {
            report += &format!(
                ", but NOT YET on {}: the member there learns of it when it is back in the cluster",
                silent.join(", ")
            );
        }
    }

    let plan = folders::plan(directory, description, read_token(directory)?)?;
    let steps = next_steps(owner.kind, action, &plan, &keyholders);
    Ok(format!(
        "{report}\nRefresh your copies of the folder {ADMIN}.\n\n{steps}"
    ))
}

/// The members know only the ids of the keys, so the command reports the name.
async fn audit(directory: &Directory, hosts: &[Host], action: Action, name: &str) -> Result<()> {
    let action = match action {
        Action::LockOut => "ctl-lock-out",
        Action::Rekey => "ctl-rekey",
    };
    let record = Record {
        action: action.into(),
        target: name.into(),
        ..Record::default()
    };

    if let Err(warning) = report_command(&directory.store(hosts)?.connect()?, record).await {
        print_to_stderr(warning);
    }
    Ok(())
}

/// Records the present keys below the folder, and returns their holders. A lost folder has none.
/// Fails if the folder has never had a key.
fn record_keyholders(
    directory: &Directory,
    description: &Description,
    kind: Kind,
    folder: &Path,
) -> Result<Vec<Keyholder>> {
    let mut keyholders = match kind {
        Kind::Machine => directory.machines()?,
        Kind::Program => directory.programs(description),
        Kind::Client | Kind::Root => directory.clients()?,
    };
    keyholders.retain(|keyholder| keyholder.folder.starts_with(folder));
    issued_keys::record(directory, &keyholders)?;

    let key_ids = issued_keys::in_folders(directory, |own| own.starts_with(folder))?;
    ensure!(
        !key_ids.is_empty(),
        "{} is not a folder of this cluster",
        folder.display()
    );
    Ok(keyholders)
}

/// A machine that confirms a message runs, and has the key in its folder.
async fn check_quorum(directory: &Directory, others: &[Host]) -> Result<()> {
    // A cluster that is too small gets no message.
    lock_out::check_quorum(others.len(), &[])?;

    let silent = deliver(directory, others, &[]).await?;
    Ok(lock_out::check_quorum(others.len(), &silent)?)
}

fn next_steps(kind: Kind, action: Action, plan: &Plan, keyholders: &[Keyholder]) -> String {
    let Some(first) = keyholders.first() else {
        return "A new folder with this name gets a new key.".to_owned();
    };
    let shown = first.folder.display();

    match (kind, action) {
        (Kind::Root, _) => format!("{shown} has the new key."),
        (Kind::Client, Action::Rekey) => format!("Copy the files in {shown} to the client."),
        (Kind::Machine | Kind::Program, Action::Rekey) => {
            let has_new_key = |path: &Path| keyholders.iter().any(|own| own.folder == path);
            instructions::restart(&plan.select(|folder| has_new_key(&folder.path)))
        }
        (Kind::Machine, Action::LockOut) => String::from(
            "The machine still counts towards the quorum: \
             continue with `catena cluster rekey`, `replace` or `remove`.\n\
             If it was stolen, also follow docs/operations/security.md.",
        ),
        (Kind::Program | Kind::Client, Action::LockOut) => {
            "`catena cluster rekey` lets it in again, with a new key.".to_owned()
        }
    }
}
