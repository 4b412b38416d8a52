//! Encryption keys, and values sealed (encrypted) with them. Nothing here needs the store.

use std::{
    io::{self, IsTerminal},
    path::PathBuf,
};

use anyhow::{Context, Result, ensure};
use catena_app::module::{CONFIG_KEY_VARIABLE, Module, parse};
use catena_config::Keyring;

use super::document::{DocumentArgs, read_input};
use crate::{auth::read_secret, private_file::create_private_file};

/// The longest secret that can be sealed.
const SECRET_BYTES_MAX: usize = 64 * 1024;

/// The largest file: the longest secret in UTF-16, with a byte-order mark and a line end.
const FILE_BYTES_MAX: usize = 2 * (SECRET_BYTES_MAX + 3);

/// Subcommands for keys and sealed values.
#[derive(clap::Subcommand, Clone, Debug)]
pub(crate) enum Command {
    /// Create an encryption key in a new file that only its owner can read
    ///
    /// Start services with --config-keys FILE or CATENA_CONFIG_KEYS to let them decrypt values that
    /// were sealed with the key. A file can hold several keys, one per line: the first one
    /// encrypts, and all of them decrypt. Keep a copy: without the key, the sealed values are lost.
    Key {
        /// The file to create; it must not exist yet
        file: PathBuf,
    },
    /// Encrypt a secret for one setting of a document, and print the value to put there
    ///
    /// The value can only be decrypted at this path of this document in this namespace, by
    /// processes that have the key.
    Seal {
        #[command(flatten)]
        name: DocumentArgs,
        /// Path of the setting, such as db.password; for a text document, the name of the document
        path: String,
        /// File with the secret; - reads standard input. Line ends after the secret are removed
        #[arg(default_value = "-")]
        file: PathBuf,
        /// File with the encryption keys; alternatively, put a key in the environment variable CATENA_CONFIG_KEY
        #[arg(long, value_name = "FILE", env = "CATENA_CONFIG_KEYS")]
        config_keys: Option<String>,
    },
}

/// Runs a subcommand.
pub(crate) fn run(
    namespace: &str,
    command: Command,
    modules: &[&'static dyn Module],
) -> Result<()> {
    match command {
        Command::Key { file } => {
            let key = Keyring::generate();
            create_private_file(&file, format!("{key}\n"))?;
            let id = key.split(':').next().unwrap_or_default();
            crate::print(&format!("{}: created key {id}", file.display()));
        }
        Command::Seal {
            name,
            path,
            file,
            config_keys,
        } => {
            let name = name.new_document(namespace, modules)?;
            let keys = parse::keyring(
                config_keys.as_deref(),
                std::env::var(CONFIG_KEY_VARIABLE).ok().as_deref(),
            )
            .map_err(anyhow::Error::msg)?;
            ensure!(
                keys.ids().next().is_some(),
                "there is no key to seal with: create one with `catena ctl config key FILE`, and pass it with --config-keys FILE"
            );

            let secret = match file.as_os_str() == "-" && io::stdin().is_terminal() {
                true => read_secret("secret", SECRET_BYTES_MAX)?,
                false => catena_text::secret(&read_input(&file, FILE_BYTES_MAX)?)
                    .context("cannot read the secret")?,
            };
            crate::print(&keys.seal(&name, &path, &secret)?);
        }
    }
    Ok(())
}
