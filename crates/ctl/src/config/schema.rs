//! `catena ctl config schema`: the JSON schema that a document must match.

use std::path::PathBuf;

use anyhow::{Result, bail};
use catena_config::{ConfigCenter, DocumentName, center::schema::SCHEMA_BYTES_MAX};
use catena_terminal::print_content;

use super::document::{DocumentArgs, read_input};

/// Subcommands of `catena ctl config schema`.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// Set the schema; the current document must match it, and so must every later version
    Put {
        #[command(flatten)]
        name: DocumentArgs,
        /// File with the JSON schema; - reads standard input
        file: PathBuf,
    },
    /// Print the schema of a document
    Get {
        #[command(flatten)]
        name: DocumentArgs,
    },
    /// Remove the schema of a document
    Rm {
        #[command(flatten)]
        name: DocumentArgs,
    },
}

/// Runs a subcommand.
pub(super) async fn run(center: &ConfigCenter, namespace: &str, command: Command) -> Result<()> {
    match command {
        Command::Put { name, file } => {
            let name = name.document(center, namespace).await?;
            let schema = read_input(&file, SCHEMA_BYTES_MAX)?;
            center.set_schema(&name, Some(&schema)).await?;
            crate::print(&format!("{name}: schema set"));
        }
        Command::Get { name } => {
            let schema = schema(center, &name.document(center, namespace).await?).await?;
            print_content(&schema)?;
        }
        Command::Rm { name } => {
            let name = name.document(center, namespace).await?;
            schema(center, &name).await?;
            center.set_schema(&name, None).await?;
            crate::print(&format!("{name}: schema removed"));
        }
    }
    Ok(())
}

async fn schema(center: &ConfigCenter, name: &DocumentName) -> Result<Vec<u8>> {
    match center.schema(name).await? {
        Some(schema) => Ok(schema.to_vec()),
        None => bail!("{name} has no schema: `catena ctl config schema put` sets one"),
    }
}
