//! `catena ctl svc prefix`: further prefixes of registrations.

use anyhow::{Result, ensure};
use catena_registry::{Registry, ServiceName};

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
        Command::Rm { prefix } => remove(registry, &prefix).await,
    }
}

async fn remove(registry: &Registry, prefix: &str) -> Result<()> {
    let before = registry.listing().await?.services;
    ensure!(
        registry.remove_prefix(prefix).await?,
        "{prefix:?} is not a prefix; `catena ctl svc prefix ls` lists them"
    );
    crate::print(&format!("{}: removed", cell(prefix)));

    let after = registry.listing().await?.services;
    print_renames(
        &before,
        &after,
        "its routes and overrides no longer work; `catena ctl alerts forget` ends its alert",
    );
    Ok(())
}

async fn add(registry: &Registry, prefix: &str) -> Result<()> {
    let overrides = registry
        .overrides_below(&format!("{}/", prefix.trim_end_matches('/')))
        .await?;
    ensure!(
        overrides.is_empty(),
        "these overrides would not apply under the new names, so clear them first: {}",
        cell(&overrides.join(", "))
    );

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
    print_renames(
        &before,
        &after,
        "its routes keep working; use the new name for overrides",
    );
    Ok(())
}

/// `advice` is for the names that are no longer listed.
fn print_renames(before: &[ServiceName], after: &[ServiceName], advice: &str) {
    for service in after.iter().filter(|service| !before.contains(service)) {
        crate::print(&format!("+ {service}"));
    }
    for service in before.iter().filter(|service| !after.contains(service)) {
        crate::print(&format!("- {service}: {advice}"));
    }
}
