//! [`ShardingProxy`]: ShardingSphere-Proxy in front of one database of MySQL.
//!
//! The proxy listens on all addresses, so it only starts in a network namespace of the test's own.

use std::{
    fs,
    net::Ipv4Addr,
    path::PathBuf,
    process::{Command, Stdio},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::{
    DatabaseServer, MissingProgram, RunningTool, Tool, database::install_mysql, install_once,
    peers_dir, rerun_in_network_namespace, run_install_command,
};
use crate::{free_port, wait_until};

/// Time limit for the proxy to start, on a busy machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(180);

/// A running proxy. Dropping it kills the process.
#[derive(Debug)]
pub struct ShardingProxy {
    port: u16,
    running: RunningTool,
    _dir: TempDir,
}

impl ShardingProxy {
    /// Runs the test with this full name again, as a process in a new network namespace, and returns
    /// `false` when it has passed. In that process, returns `true`, and the test may start the proxy.
    /// Other programs than MySQL and the proxy must be installed before. The error can be a
    /// [`MissingProgram`].
    pub fn isolate(test: &str) -> Result<bool> {
        install_mysql()?;
        install()?;
        let Some(mut command) = rerun_in_network_namespace()? else {
            return Ok(true);
        };

        let output = command
            .args(["--exact", test])
            .stdin(Stdio::null())
            .output()?;
        let printed =
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(
            output.status.success() && printed.contains(" 1 passed"),
            "{printed}"
        );
        Ok(false)
    }

    /// Starts a proxy for a new, empty database of `mysql`. Needs [`isolate`](Self::isolate).
    pub async fn start(mysql: &DatabaseServer) -> Result<Self> {
        ensure!(
            rerun_in_network_namespace()?.is_none(),
            "call `isolate` first"
        );

        let (dir, port, url) = (tempfile::tempdir()?, free_port(), mysql.create_database()?);
        let (_, database) = url.rsplit_once('/').context("the URL names a database")?;
        for name in ["server.yaml", "config-shop.yaml", "logback.xml"] {
            let text = fs::read_to_string(peers_dir().join("shardingsphere").join(name))?
                .replace("ADDRESS", &format!("127.0.0.1:{}", mysql.port()))
                .replace("DATABASE", database)
                .replace("PASSWORD", DatabaseServer::PASSWORD);
            fs::write(dir.path().join(name), text)?;
        }

        let conf = dir.path().display().to_string();
        let classes = format!("{conf}:{}/*", install()?.display());
        // The proxy writes into its working directory.
        let running = Tool::new("env".into()).spawn(&[
            "-C",
            &conf,
            "java",
            "-Xmx256m",
            "-XX:TieredStopAtLevel=1",
            "-XX:+UseSerialGC",
            "-cp",
            &classes,
            "org.apache.shardingsphere.proxy.Bootstrap",
            &port.to_string(),
            &conf,
        ])?;

        let listens = wait_until("the proxy listens", STARTUP_TIMEOUT, async || {
            let has_failed = running.output().contains("Exception in thread \"main\"");
            let listens = TcpStream::connect((Ipv4Addr::LOCALHOST, port))
                .await
                .is_ok();
            (listens || has_failed).then_some(listens)
        });
        ensure!(
            matches!(listens.await, Ok(true)),
            "the proxy does not start: {}",
            running.output()
        );

        Ok(Self {
            port,
            running,
            _dir: dir,
        })
    }

    /// The URL of the database, through the proxy.
    pub fn url(&self) -> String {
        let (password, port) = (DatabaseServer::PASSWORD, self.port);
        format!("mysql://catena:{password}@127.0.0.1:{port}/shop")
    }

    /// What the proxy has logged.
    pub fn log(&self) -> String {
        self.running.output()
    }
}

fn install() -> Result<PathBuf> {
    let pom = peers_dir().join("shardingsphere/pom.xml");
    let installed = install_once("shardingsphere-proxy", &fs::read(&pom)?, |dir| {
        let mut mvn = Command::new("mvn");
        mvn.args(["--batch-mode", "--quiet", "--file"])
            .arg(&pom)
            .arg("org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies")
            .arg("-DincludeScope=runtime")
            .arg(format!("-DoutputDirectory={}", dir.display()));
        run_install_command(mvn, "java 25 and mvn")
    });
    Ok(installed.map_err(|error| MissingProgram::new("ShardingSphere-Proxy", error))?)
}
