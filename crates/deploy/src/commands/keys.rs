//! The commands `lock-out` and `rekey`.

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::{
    commands::command::Options,
    commands::instructions,
    decide::plan::Plan,
    disk::directory::{ADMIN, CLIENTS, Directory, Keyholder, PROGRAMS, check_client_name},
    disk::issued_keys,
    disk::renewals::{self, COPY_BY_HAND},
    model::description::{DESCRIPTION_FILE, Description},
    model::host::Host,
};

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Machine,
    Program,
    Client,
    Root,
}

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

impl Owner {
    /// The owner's folder, which may be lost, and the holders that are in it now.
    fn find(
        &self,
        directory: &Directory,
        description: &Description,
    ) -> Result<(PathBuf, Vec<Keyholder>)> {
        let name = self.name.as_deref().unwrap_or_default();
        let (mut holders, folder) = match self.kind {
            Kind::Root if name.is_empty() => (directory.clients()?, directory.path.join(ADMIN)),
            Kind::Root => bail!("root takes no name"),
            _ if !name.starts_with(|first: char| !"./".contains(first)) => {
                bail!("invalid name {name:?}")
            }
            Kind::Machine => (
                directory.machines()?,
                directory.machine_folder(&name.parse()?),
            ),
            Kind::Program => (
                directory.programs(description)?,
                directory.path.join(PROGRAMS).join(name),
            ),
            Kind::Client => {
                check_client_name(name)?;
                (
                    directory.clients()?,
                    directory.path.join(CLIENTS).join(name),
                )
            }
        };
        holders.retain(|(_, own)| own.starts_with(&folder));
        issued_keys::record(directory, &holders)?;
        ensure!(
            !issued_keys::in_folders(directory, |own| own.starts_with(&folder))?.is_empty(),
            "{} is not a folder of this cluster",
            folder.display()
        );
        Ok((folder, holders))
    }
}

/// Locks all keys out that the owner has ever had. With `rekeys`, it gets new ones.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn lock_out(
    owner: &Owner,
    rekeys: bool,
    Options { dir, days }: &Options,
) -> Result<String> {
    let directory = Directory::open(dir)?;
    let description = directory.description()?;
    ensure!(
        description.renewal_lifetime.is_some(),
        "first set auto-renew = true in {DESCRIPTION_FILE}, and run `catena cluster update`"
    );
    ensure!(
        rekeys || owner.kind != Kind::Root,
        "nobody could administer the cluster: use `catena cluster rekey root`"
    );
    let (folder, holders) = owner.find(&directory, &description)?;
    ensure!(
        !rekeys || !holders.is_empty(),
        "{} is lost: use `catena cluster lock-out`, and then create the folder again",
        folder.display()
    );
    let mut others = description.hosts.clone();
    others.retain(|host| directory.machine_folder(host) != folder);
    if others.len() < description.hosts.len() && !owner.force {
        let checked = check_quorum(&directory, &others).await;
        checked.map_err(|error| anyhow!("nothing was changed, because the cluster would stop without this machine: {error:#}; to continue anyway, add --force"))?;
    }
    renewals::lock_out(&directory, |own| own.starts_with(&folder))?;
    for (holder, folder) in holders.iter().filter(|_| rekeys) {
        directory.issue(holder, folder, *days)?;
    }
    renewals::write(&directory, &description)?;
    let mut report = format!(
        "locked out all keys that {} has had so far",
        folder.display()
    );
    if !others.is_empty() {
        let silent = renewals::deliver(&directory, &others, &holders).await;
        let silent =
            silent.with_context(|| format!("the folders are changed, but {COPY_BY_HAND}"))?;
        if !silent.is_empty() {
            report += &format!(
                ", but NOT YET on {}: the member there learns of it when it is back in the cluster",
                silent.join(", ")
            );
        }
    }
    let plan = Plan::new(&directory, description, directory.token()?)?;
    Ok(format!(
        "{report}\nRefresh your copies of the folder {ADMIN}.\n\n{}",
        next_steps(owner.kind, rekeys, &plan, &holders)
    ))
}

/// A machine that confirms a message runs, and has the key in its folder.
async fn check_quorum(directory: &Directory, others: &[Host]) -> Result<()> {
    let needed = others.len().div_ceil(2) + 1;
    ensure!(others.len() >= needed, "it has fewer than three machines");
    let silent = renewals::deliver(directory, others, &[]).await?;
    ensure!(
        others.len() - silent.len() >= needed,
        "no answer from {}",
        silent.join(", ")
    );
    Ok(())
}

fn next_steps(kind: Kind, rekeys: bool, plan: &Plan<'_>, holders: &[Keyholder]) -> String {
    let folders = plan
        .folders
        .iter()
        .filter(|folder| holders.iter().any(|(_, path)| *path == folder.path));
    let Some(folder) = holders.first().map(|(_, folder)| folder.display()) else {
        return "A new folder with this name gets a new key.".to_owned();
    };
    match (kind, rekeys) {
        (Kind::Root, _) => format!("{folder} has the new key."),
        (Kind::Client, true) => format!("Copy the files in {folder} to the client."),
        (Kind::Machine | Kind::Program, true) => instructions::restart(&Vec::from_iter(folders)),
        (Kind::Machine, false) => "The machine still counts towards the quorum: continue with `catena cluster rekey`, `replace` or `remove`.\n\
             If it was stolen, also follow docs/operations/security.md."
            .to_owned(),
        (Kind::Program | Kind::Client, false) => "`catena cluster rekey` lets it in again, with a new key.".to_owned(),
    }
}
