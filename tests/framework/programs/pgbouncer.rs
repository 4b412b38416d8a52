//! [`PgBouncer`]: a pooler in front of PostgreSQL.

use std::{
    fs::{self, File},
    net::Ipv4Addr,
    os::unix::{fs::chown, process::CommandExt},
    process::{Child, Stdio},
    time::Duration,
};

use anyhow::{Context, Result};
use rustix::process::geteuid;
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::{DatabaseServer, database::NOBODY, debian::PGBOUNCER};
use crate::{free_port, wait_until};

/// Time limit for the pooler to start, on a busy machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// [`DatabaseServer::create_database`] numbers its users. The pooler knows this many.
const USERS: usize = 1000;

/// A running pooler without TLS. Dropping it kills the process.
#[derive(Debug)]
pub struct PgBouncer {
    child: Child,
    port: u16,
    server_port: u16,
    _dir: TempDir,
}

impl PgBouncer {
    /// Starts a pooler for all databases of `server`, with this `pool_mode`. The error can be a
    /// [`MissingProgram`](super::MissingProgram).
    pub async fn start(server: &DatabaseServer, mode: &str) -> Result<Self> {
        let (dir, port, server_port) = (tempfile::tempdir()?, free_port(), server.port());
        let settings = format!(
            "[databases]\n* = host=127.0.0.1 port={server_port}\n[pgbouncer]\nlisten_addr=127.0.0.1\n\
             listen_port={port}\nunix_socket_dir=\npool_mode={mode}\nauth_type=plain\nauth_file=users\n\
             max_client_conn=300\n"
        );

        let user = |number| format!("\"db{number}\" \"{}\"\n", DatabaseServer::PASSWORD);
        fs::write(dir.path().join("settings.ini"), settings)?;
        fs::write(
            dir.path().join("users"),
            String::from_iter((0..USERS).map(user)),
        )?;

        let mut command = PGBOUNCER.programs(&["pgbouncer"])?.command("pgbouncer");
        if geteuid().is_root() {
            for name in ["", "settings.ini", "users"] {
                chown(dir.path().join(name), Some(NOBODY), Some(NOBODY))?;
            }
            command.uid(NOBODY).gid(NOBODY);
        }

        let log = dir.path().join("log");
        command.current_dir(dir.path()).arg("settings.ini");

        let pooler = Self {
            child: command
                .stdin(Stdio::null())
                .stderr(File::create(&log)?)
                .spawn()?,
            port,
            server_port,
            _dir: dir,
        };

        wait_until("the pooler listens", STARTUP_TIMEOUT, async || {
            TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.ok()
        })
        .await
        .with_context(|| fs::read_to_string(log).unwrap_or_default())?;
        Ok(pooler)
    }

    /// Makes a URL of the server lead through the pooler.
    pub fn url(&self, direct: &str) -> String {
        let [server, own] = [self.server_port, self.port].map(|port| format!(":{port}/"));
        direct.replace(&server, &own)
    }
}

impl Drop for PgBouncer {
    fn drop(&mut self) {
        // Killing fails only if the process has already exited.
        let _gone = self.child.kill();
        let _status = self.child.wait();
    }
}
