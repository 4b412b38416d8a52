//! `catena man`: manual pages, generated from the same definitions as the help texts.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result};
use clap::{Command, CommandFactory};
use clap_mangen::Man;

use crate::{Catena, server};

/// Arguments of `catena man`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Options {
    /// Directory for the manual pages, one for each command; it is created if it does not exist. If
    /// DIR is left out, the main page is printed
    #[arg(value_name = "DIR")]
    dir: Option<PathBuf>,
}

/// Prints the main page, or writes all pages.
pub(crate) fn main(options: &Options) -> Result<ExitCode> {
    match &options.dir {
        Some(dir) => {
            let pages = write(dir)
                .with_context(|| format!("cannot write manual pages into {}", dir.display()))?;
            crate::print(&format!(
                "wrote {pages} pages to {dir}; to read the first one, run `man {dir}/catena.1`",
                dir = dir.display()
            ));
        }
        None => {
            let mut page = Vec::new();
            Man::new(command()).render(&mut page)?;
            crate::print(String::from_utf8_lossy(&page).trim_end());
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Writes a page for the program and each of its subcommands, and returns their number.
fn write(dir: &Path) -> io::Result<usize> {
    fs::create_dir_all(dir)?;
    write_pages(&command(), dir)
}

fn write_pages(command: &Command, dir: &Path) -> io::Result<usize> {
    Man::new(command.clone()).generate_to(dir)?;
    let mut written = 1;
    for subcommand in command.get_subcommands() {
        written += write_pages(subcommand, dir)?;
    }
    Ok(written)
}

/// The clap command, with the help of `catena server` added: clap does not know those flags.
fn command() -> Command {
    let mut command = Catena::command()
        .disable_help_subcommand(true)
        .mut_subcommand("server", |command| {
            command.after_long_help(server::help_text())
        });
    // Sets the full name of each subcommand, which is the name of its page.
    command.build();
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Collects the names of all pages that must exist.
    fn expected(command: &Command, name: &str, names: &mut Vec<String>) {
        names.push(format!("{name}.1"));
        for subcommand in command.get_subcommands() {
            expected(
                subcommand,
                &format!("{name}-{}", subcommand.get_name()),
                names,
            );
        }
    }

    #[test]
    fn every_command_has_a_page() {
        let dir = tempfile::tempdir().unwrap();
        let mut names = Vec::new();
        expected(&command(), "catena", &mut names);
        assert_eq!(write(dir.path()).unwrap(), names.len());
        assert!(names.contains(&"catena-ctl-config-gray-put.1".to_owned()));

        for name in &names {
            let page = fs::read_to_string(dir.path().join(name)).expect(name);
            let title = name.strip_suffix(".1").unwrap();
            let head = page.lines().find(|line| line.starts_with(".TH"));
            let head = head.expect(name);
            assert!(
                head.starts_with(&format!(".TH {title} 1")),
                "{name}: {head}"
            );
            assert!(page.contains(".SH NAME") && page.contains(".SH SYNOPSIS"));
        }

        let server = fs::read_to_string(dir.path().join("catena-server.1")).unwrap();
        assert!(server.contains("initial\\-cluster"), "{server}");
    }
}
