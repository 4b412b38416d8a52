//! [`Manifest`]: the file `folder.yaml`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use catena_config::{Format, is_valid_name};
use serde::Deserialize;
use serde_json::json;

use crate::config::read_input;

pub(super) const FILE: &str = "folder.yaml";

/// Enough for the formats of 10,000 documents.
const BYTES_MAX: usize = 1024 * 1024;

/// What a folder declares about itself.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Manifest {
    /// Identifies the folder in the store, wherever it is checked out.
    pub(super) name: String,
    /// Services that need not run yet, besides those with a directory.
    #[serde(default)]
    pub(super) services: BTreeSet<String>,
    /// The formats of documents whose names do not tell them, by `{application}/{document}`.
    #[serde(default)]
    pub(super) formats: BTreeMap<String, Format>,
}

impl Manifest {
    pub(super) fn read(directory: &Path) -> Result<Self> {
        let shown = directory.display();
        ensure!(directory.is_dir(), "{shown} is not a directory");
        let path = directory.join(FILE);
        for near in ["folder.yml", "../folder.yaml"].map(|it| directory.join(it)) {
            ensure!(
                path.is_file() || !near.is_file(),
                "{shown} has no {FILE}, but there is {}: correct the name or the directory",
                near.display()
            );
        }
        ensure!(
            path.is_file(),
            "{shown} has no {FILE}: if this is the right folder, give it a name that no other team uses, \
             with `echo 'name: NAME' > {}`",
            path.display()
        );

        let content = read_input(&path, BYTES_MAX)?;
        let manifest: Self = Format::Yaml.read(FILE, &content).context(FILE)?;
        check_name(&manifest.name).context(FILE)?;
        Ok(manifest)
    }

    /// The text of a manifest without services. JSON's strings are also those of YAML.
    pub(super) fn to_yaml(&self) -> String {
        let mut text = format!("name: {}\n", json!(self.name));
        if !self.formats.is_empty() {
            text += "formats:\n";
        }
        for (document, format) in &self.formats {
            text += &format!("  {}: {}\n", json!(document), format.as_str());
        }
        text
    }
}

pub(super) fn check_name(name: &str) -> Result<()> {
    ensure!(
        is_valid_name(name),
        "invalid name {name:?}: use a-z, 0-9, '-', '.' and '_', with a letter or digit first and last"
    );
    Ok(())
}
