//! [`DatabaseServer`]: MySQL, MariaDB or PostgreSQL on a free loopback port.

use std::{
    fs::{self, File, Permissions},
    io,
    net::Ipv4Addr,
    os::unix::{
        fs::{PermissionsExt, chown},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio::{net::TcpStream, time::sleep};

use super::{
    MissingProgram,
    debian::{MARIADB, POSTGRES},
    install_once, run_install_command,
};
use crate::{Authority, free_port, wait_until};

/// Time limit for a server to start, on a busy machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(180);

/// User id of `nobody`, which runs PostgreSQL if the tests run as root: it refuses to run as root.
pub(super) const NOBODY: u32 = 65_534;

const MYSQL_PACKAGES: [&str; 2] = ["mysql-server=8.4.2", "mysql-client=8.4.2"];

/// Small files are copied faster for each server.
const MYSQL_FILES: [&str; 3] = [
    "--user=root",
    "--innodb-redo-log-capacity=16M",
    "--innodb-doublewrite=OFF",
];
const MARIADB_FILES: &str = "--innodb-log-file-size=16M";

/// A kind of database server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DatabaseKind {
    /// MySQL 8.4. Its logins use `caching_sha2_password`.
    MySql,
    /// MariaDB.
    MariaDb,
    /// PostgreSQL. Its logins use SCRAM.
    Postgres,
}

/// A running server. It offers TLS, with a certificate for `127.0.0.1`, and does not sync its
/// commits. Dropping it kills the process.
#[derive(Debug)]
pub struct DatabaseServer {
    kind: DatabaseKind,
    child: Child,
    command: Command,
    /// The administrator's client. Its last argument, the statement, is missing.
    client: Command,
    port: u16,
    databases: AtomicU32,
    dir: TempDir,
}

impl DatabaseServer {
    /// The password of all users.
    pub const PASSWORD: &str = "s3cret-of-tests";

    /// Starts a server. The error can be a [`MissingProgram`].
    pub async fn start(kind: DatabaseKind) -> Result<Self> {
        Self::start_with(kind, &[]).await
    }

    /// Starts a server with further flags.
    pub async fn start_with(kind: DatabaseKind, flags: &[&str]) -> Result<Self> {
        let (dir, port) = (tempfile::tempdir()?, free_port());
        write_certificates(dir.path())?;

        let (mut server, client) = match kind {
            DatabaseKind::MySql => mysql(dir.path(), port)?,
            DatabaseKind::MariaDb => mariadb(dir.path(), port)?,
            DatabaseKind::Postgres => postgres(dir.path(), port)?,
        };
        server.args(flags);

        let output = File::create(dir.path().join("log"))?;
        server.stdin(Stdio::null()).stdout(output.try_clone()?);

        let server = Self {
            kind,
            child: server.stderr(output).spawn()?,
            command: server,
            client,
            port,
            databases: AtomicU32::new(0),
            dir,
        };
        server.wait_for_start().await?;
        Ok(server)
    }

    /// Stops the server in order, and starts it again with the same files.
    pub async fn restart(&mut self) -> Result<()> {
        // After SIGTERM, PostgreSQL would wait for its clients.
        let signal = match self.kind {
            DatabaseKind::Postgres => Signal::INT,
            DatabaseKind::MySql | DatabaseKind::MariaDb => Signal::TERM,
        };
        kill_process(Pid::from_child(&self.child), signal)?;
        while self.child.try_wait()?.is_none() {
            sleep(Duration::from_millis(50)).await;
        }

        self.child = self.command.spawn()?;
        self.wait_for_start().await
    }

    async fn wait_for_start(&self) -> Result<()> {
        let answered = wait_until("the database answers", STARTUP_TIMEOUT, async || {
            let address = (Ipv4Addr::LOCALHOST, self.port);
            TcpStream::connect(address).await.ok()?;
            self.execute("SELECT 1").ok().map(drop)
        });
        let log = || fs::read_to_string(self.path("log")).unwrap_or_default();
        answered.await.with_context(log)
    }

    /// Creates an empty database, and a user of the same name who may use only this database.
    /// Returns the URL, which has no parameters.
    pub fn create_database(&self) -> Result<String> {
        let name = format!("db{}", self.databases.fetch_add(1, Ordering::Relaxed));
        let password = Self::PASSWORD;
        if self.kind == DatabaseKind::Postgres {
            self.execute(&format!("CREATE USER {name} PASSWORD '{password}'"))?;
            self.execute(&format!("CREATE DATABASE {name} OWNER {name}"))?;
        } else {
            self.execute(&format!(
                "CREATE DATABASE {name}; CREATE USER {name} IDENTIFIED BY '{password}'; \
                 GRANT ALL ON {name}.* TO {name}"
            ))?;
        }

        let scheme = match self.kind {
            DatabaseKind::MySql => "mysql",
            DatabaseKind::MariaDb => "mariadb",
            DatabaseKind::Postgres => "postgres",
        };
        let port = self.port;
        Ok(format!(
            "{scheme}://{name}:{password}@127.0.0.1:{port}/{name}"
        ))
    }

    /// Runs a statement as the administrator, and returns its rows as text.
    pub fn execute(&self, sql: &str) -> Result<String> {
        let variables = self.client.get_envs();
        run(Command::new(self.client.get_program())
            .envs(variables.filter_map(|(name, value)| Some((name, value?))))
            .args(self.client.get_args())
            .arg(sql))
    }

    /// The kind of the server.
    pub fn kind(&self) -> DatabaseKind {
        self.kind
    }

    /// The port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The certificate of the authority that has signed the server's certificate.
    pub fn authority(&self) -> PathBuf {
        self.path("ca.pem")
    }

    /// A file of the server, such as `server.pem`, `server.key` or `data/pg_hba.conf`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }
}

impl Drop for DatabaseServer {
    fn drop(&mut self) {
        // After SIGKILL, PostgreSQL would leave its shared memory behind.
        let signal = match self.kind {
            DatabaseKind::Postgres => Signal::QUIT,
            DatabaseKind::MySql | DatabaseKind::MariaDb => Signal::KILL,
        };
        // Killing fails only if the process has already exited.
        let _gone = kill_process(Pid::from_child(&self.child), signal);
        let _status = self.child.wait();
    }
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output();
    let output = output.with_context(|| format!("{command:?}"))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}");
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn write_certificates(dir: &Path) -> Result<()> {
    let authority = Authority::new("databases")?;
    authority.issue("server", &["127.0.0.1"])?;
    for name in ["ca.pem", "server.pem", "server.key"] {
        fs::copy(authority.path(name), dir.join(name))?;
        fs::set_permissions(dir.join(name), Permissions::from_mode(0o600))?;
    }
    Ok(())
}

/// Installs MySQL into `env`, and initialises the data directory `data`, which takes seconds.
pub(super) fn install_mysql() -> Result<PathBuf, MissingProgram> {
    let pin = format!("{MYSQL_PACKAGES:?} {MYSQL_FILES:?}");
    let installed = install_once("mysql-8.4", pin.as_bytes(), |dir| {
        remove_if_present(&dir.join("env"))?;
        remove_if_present(&dir.join("data"))?;

        let mut create = Command::new("micromamba");
        create
            .args(["create", "--yes", "--quiet", "--override-channels"])
            .args(["--channel", "conda-forge", "--prefix"])
            .arg(dir.join("env"))
            .args(MYSQL_PACKAGES);
        run_install_command(create, "micromamba")?;

        let mut initialise = Command::new(dir.join("env/bin/mysqld"));
        initialise
            .args(["--no-defaults", "--initialize-insecure"])
            .args(MYSQL_FILES)
            .arg(format!("--datadir={}/data", dir.display()));
        run_install_command(initialise, "a working mysqld")
    });
    installed.map_err(|error| MissingProgram::new("MySQL 8.4", error))
}

fn remove_if_present(dir: &Path) -> io::Result<()> {
    match dir.exists() {
        true => fs::remove_dir_all(dir),
        false => Ok(()),
    }
}

/// The commands of the server and of its client.
fn mysql(dir: &Path, port: u16) -> Result<(Command, Command)> {
    let installed = install_mysql()?;
    let mut server = Command::new(installed.join("env/bin/mysqld"));
    server.arg("--no-defaults").args(MYSQL_FILES);
    server.args(["--mysqlx=OFF", "--innodb-flush-method=nosync"]);
    let client = Command::new(installed.join("env/bin/mysql"));
    mysql_family(server, client, &installed, dir, port)
}

fn mariadb(dir: &Path, port: u16) -> Result<(Command, Command)> {
    let programs = MARIADB.programs(&["mariadb-install-db", "mariadbd", "mariadb"])?;
    // Unpacked programs need the path of their files.
    let base = programs.unpacked.as_ref();
    let base = base.map(|dir| format!("--basedir={}", dir.join("usr").display()));

    let pin = run(programs.command("mariadbd").arg("--version"))? + MARIADB_FILES;
    let installed = install_once("mariadb-data", pin.as_bytes(), |dir| {
        remove_if_present(&dir.join("data"))?;
        let mut initialise = programs.command("mariadb-install-db");
        initialise
            .args(["--no-defaults", "--auth-root-authentication-method=normal"])
            .args(["--skip-test-db", MARIADB_FILES])
            .args(&base)
            .arg(format!("--datadir={}/data", dir.display()));
        run_install_command(initialise, "a working mariadb-install-db")
    })?;

    let mut server = programs.command("mariadbd");
    server.args(["--no-defaults", "--user=root", MARIADB_FILES]);
    server.args(&base).arg("--debug-no-sync");
    mysql_family(server, programs.command("mariadb"), &installed, dir, port)
}

/// Copies the initialised data directory, and adds the flags that MySQL and MariaDB share.
fn mysql_family(
    mut server: Command,
    mut client: Command,
    installed: &Path,
    dir: &Path,
    port: u16,
) -> Result<(Command, Command)> {
    run(Command::new("cp")
        .arg("-R")
        .arg(installed.join("data"))
        .arg(dir))?;

    let file = |flag: &str, name: &str| format!("--{flag}={}", dir.join(name).display());
    server
        .args(["--bind-address=127.0.0.1", &format!("--port={port}")])
        .args(["--skip-log-bin", "--performance-schema=OFF"])
        .args([
            "--innodb-flush-log-at-trx-commit=0",
            "--max-connections=500",
        ])
        .args([file("datadir", "data"), file("tmpdir", "")])
        .args([file("socket", "socket"), file("pid-file", "pid")])
        .args([
            file("ssl-cert", "server.pem"),
            file("ssl-key", "server.key"),
        ]);

    client
        .args(["--no-defaults", "--user=root", &file("socket", "socket")])
        .args(["--batch", "--skip-column-names", "--execute"]);
    Ok((server, client))
}

fn postgres(dir: &Path, port: u16) -> Result<(Command, Command)> {
    let programs = POSTGRES.programs(&["initdb", "postgres", "psql"])?;
    let [mut initialise, mut server] = ["initdb", "postgres"].map(|name| programs.command(name));
    for command in [&mut initialise, &mut server] {
        command.current_dir(dir).args(["-D", "data"]);
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
    }

    if geteuid().is_root() {
        for name in ["", "server.pem", "server.key"] {
            chown(dir.join(name), Some(NOBODY), Some(NOBODY))?;
        }
    }
    run(initialise
        .args(["-U", "postgres", "--no-sync", "-E", "UTF8", "--locale=C"])
        .args(["--auth-local=trust", "--auth-host=scram-sha-256"]))?;

    let port = port.to_string();
    server
        .args(["-h", "127.0.0.1", "-p", &port, "--fsync=off", "--ssl=on"])
        .args([
            "--ssl-cert-file=../server.pem",
            "--ssl-key-file=../server.key",
        ])
        .args(["--max-connections=300", "-k"])
        .arg(dir);

    let mut client = programs.command("psql");
    client.arg("-h").arg(dir);
    client.args(["-p", &port, "-U", "postgres", "-XAt", "-c"]);
    Ok((server, client))
}
