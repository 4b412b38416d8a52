//! [`ServerProcess`]: a child process that runs servers.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use anyhow::{Context, Result, ensure};
use clap::Subcommand;
use tokio::runtime::Runtime;

use super::{catena, minimal};
use crate::process::Servers;

/// Selects the servers that a process runs.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum Implementation {
    /// Minimal axum and tonic servers
    Minimal {
        /// Directory of the database
        directory: PathBuf,
    },
    /// The user service and the gateways
    Catena {
        /// Directory of the database and of the settings for authentication
        directory: PathBuf,
        /// URL of the store
        store: String,
    },
}

/// A running process. Dropping it kills the process.
#[derive(Debug)]
pub(crate) struct ServerProcess {
    process: Child,
    /// The addresses of its servers.
    pub(super) addresses: Vec<SocketAddr>,
}

impl ServerProcess {
    /// Starts this program again with the arguments of an [`Implementation`], and waits until its
    /// servers listen.
    pub(super) fn start(arguments: &[&str]) -> Result<Self> {
        let mut process = Command::new(std::env::current_exe()?)
            .arg("services-server")
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()?;
        let stdout = process.stdout.take().context("stdout is piped")?;
        let mut line = String::new();
        BufReader::new(stdout).read_line(&mut line)?;
        let addresses = line.split_whitespace().map(str::parse::<SocketAddr>);
        let addresses = addresses.collect::<Result<Vec<_>, _>>()?;
        ensure!(!addresses.is_empty(), "the servers did not start");
        Ok(Self { process, addresses })
    }

    /// The process of the servers.
    pub(super) fn servers(&self) -> Servers {
        Servers::new(vec![self.process.id()])
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // Killing fails only if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Runs the servers until the process is killed. The process first prints their addresses.
pub(crate) fn serve(implementation: Implementation) -> Result<()> {
    Runtime::new()?.block_on(async {
        match implementation {
            Implementation::Minimal { directory } => minimal::serve(&database(&directory)).await,
            Implementation::Catena { directory, store } => catena::serve(&directory, &store).await,
        }
    })
}

/// Prints the addresses. This tells the parent process that the servers listen.
pub(super) fn print_addresses(addresses: &[SocketAddr]) -> io::Result<()> {
    let addresses: Vec<_> = addresses.iter().map(SocketAddr::to_string).collect();
    let mut stdout = io::stdout();
    writeln!(stdout, "{}", addresses.join(" "))?;
    stdout.flush()
}

/// The URL of the users' database.
pub(super) fn database(directory: &Path) -> String {
    format!("sqlite:{}", directory.join("users.db").display())
}
