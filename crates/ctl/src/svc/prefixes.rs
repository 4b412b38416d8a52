//! `catena ctl svc prefix`: further prefixes of registrations.

use anyhow::{Result, ensure};
use catena_registry::Registry;

use super::text::cell;

/// Subcommands of `catena ctl svc prefix`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// List the added prefixes
    Ls,
    /// Read PREFIX/SERVICE/ID as an instance of SERVICE
    ///
    /// The same holds for PREFIX/SERVICE/VERSION/ID. All processes of the namespace apply the change
    /// within a few seconds.
    Add {
        /// The start of the keys, such as /micro/registry/ or /
        prefix: String,
    },
    /// Remove a prefix
    Rm {
        /// The prefix, as listed
        prefix: String,
    },
}

pub(super) async fn run(registry: &Registry, command: Command) -> Result<()> {
    match command {
        Command::Ls => {
            for prefix in registry.prefixes().await? {
                crate::print(&cell(&prefix));
            }
            Ok(())
        }
        Command::Add { prefix } => add(registry, &prefix).await,
        Command::Rm { prefix } => {
            ensure!(
                registry.remove_prefix(&prefix).await?,
                "{prefix:?} is not a prefix; `catena ctl svc prefix ls` lists them"
            );
            crate::print(&format!("{}: removed", cell(&prefix)));
            Ok(())
        }
    }
}

async fn add(registry: &Registry, prefix: &str) -> Result<()> {
    let before = registry.listing().await?.services;
    if !registry.add_prefix(prefix).await? {
        crate::print(&format!("{}: already added", cell(prefix)));
        return Ok(());
    }
    crate::print(&format!("{}: added", cell(prefix)));

    let after = registry.listing().await?.services;
    if before == after {
        crate::print_to_stderr("warning: no service was found below this prefix yet");
    }
    for service in after.iter().filter(|service| !before.contains(service)) {
        crate::print(&format!("+ {service}"));
    }
    for service in before.iter().filter(|service| !after.contains(service)) {
        crate::print(&format!(
            "- {service}: use the new name in routes and overrides"
        ));
    }
    Ok(())
}
