//! [`Nginx`]: the nginx of this machine, as a proxy.

use std::{
    env, fs,
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use anyhow::{Context, Result};
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::{MissingProgram, RunningTool, Tool};
use crate::{free_port, wait_until};

/// Time limit for nginx to start, on a busy machine.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(60);

/// A running nginx. Dropping it kills the process.
#[derive(Debug)]
pub struct Nginx {
    address: SocketAddr,
    _running: RunningTool,
    _dir: TempDir,
}

impl Nginx {
    /// Finds the program.
    pub fn find() -> Result<Tool, MissingProgram> {
        let path = env::var_os("PATH").unwrap_or_default();
        // On Debian, only root has this directory in its `PATH`.
        let directories = env::split_paths(&path).chain([PathBuf::from("/usr/sbin")]);
        let program = directories
            .map(|directory| directory.join("nginx"))
            .find(|program| program.is_file());
        program
            .map(Tool::new)
            .ok_or_else(|| MissingProgram::new("nginx", "requires apt-get install nginx"))
    }

    /// Starts nginx on a free port, with these settings in its block `server`.
    pub async fn start(program: &Tool, settings: &str) -> Result<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
        let dir = tempfile::tempdir()?;
        let configuration = configuration(address, settings);
        fs::write(dir.path().join("nginx.conf"), configuration)?;

        let prefix = dir.path().to_str().context("the path is UTF-8")?;
        let running = program.spawn(&["-e", "stderr", "-p", prefix, "-c", "nginx.conf"])?;
        wait_until("nginx accepts connections", STARTUP_TIMEOUT, async || {
            TcpStream::connect(address).await.ok()
        })
        .await
        .with_context(|| running.output())?;
        Ok(Self {
            address,
            _running: running,
            _dir: dir,
        })
    }

    /// The address that nginx listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// The configuration file. nginx runs as a single process, because workers would outlive a master
/// that is killed, and writes only to its own directory.
fn configuration(address: SocketAddr, settings: &str) -> String {
    format!(
        "
        daemon off;
        master_process off;
        pid nginx.pid;
        events {{}}
        http {{
            access_log off;
            client_body_temp_path temp;
            proxy_temp_path temp;
            fastcgi_temp_path temp;
            uwsgi_temp_path temp;
            scgi_temp_path temp;
            server {{
                listen {address};
                {settings}
            }}
        }}
        "
    )
}
