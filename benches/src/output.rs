//! [`Output`]: the directory to which a command writes its report.

use std::{
    fs,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use clap::Args;

use crate::summary;

/// The directory of the published reports.
const PUBLISHED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/results");

#[derive(Args, Debug)]
pub(crate) struct Output {
    /// Directory for the report; with the default, the goals and the README are updated too
    #[arg(long = "output", value_name = "DIR", default_value = PUBLISHED)]
    pub(crate) dir: PathBuf,
}

impl Output {
    /// Prints a report, and writes it to the file `name`.
    pub(crate) fn write(&self, name: &str, report: &str) -> Result<()> {
        println!("\n{report}");
        let path = self.save(name, report)?;
        println!("written to {}", path.display());

        if self.dir == Path::new(PUBLISHED) {
            summary::write()?;
        }
        Ok(())
    }

    /// Only writes the file `name`, and returns its path.
    pub(crate) fn save(&self, name: &str, report: &str) -> Result<PathBuf> {
        let path = self.dir.join(name);
        fs::create_dir_all(&self.dir)
            .and_then(|()| fs::write(&path, report))
            .with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }
}
