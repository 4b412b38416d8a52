//! [`Member`]: `catena server` on free ports.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use framework::free_port_range;

use crate::{RunningProgram, catena, output, stderr, stdout};

pub(crate) const READY: &str = "ready to serve client requests";

/// The settings of a member.
pub(crate) struct Member {
    name: String,
    pub(crate) data_dir: PathBuf,
    pub(crate) client_port: u16,
    pub(crate) peer_port: u16,
}

impl Member {
    pub(crate) fn new(dir: &Path, name: &str) -> Self {
        let port = free_port_range(2);
        Self {
            name: name.to_owned(),
            data_dir: dir.join(name),
            client_port: port,
            peer_port: port + 1,
        }
    }

    /// The flag for a cluster of these members.
    pub(crate) fn initial_cluster(members: &[Self]) -> String {
        let entry =
            |member: &Self| format!("{}=http://127.0.0.1:{}", member.name, member.peer_port);
        format!(
            "--initial-cluster={}",
            Vec::from_iter(members.iter().map(entry)).join(",")
        )
    }

    pub(crate) fn command(&self) -> Command {
        let client = format!("http://127.0.0.1:{}", self.client_port);
        let peer = format!("http://127.0.0.1:{}", self.peer_port);
        let mut command = catena();
        command
            .args(["server", "--name", &self.name, "--data-dir"])
            .arg(&self.data_dir)
            .args(["--listen-client-urls", &client])
            .args(["--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer])
            .args(["--initial-advertise-peer-urls", &peer]);
        command
    }

    /// Starts the member, and waits until it serves clients.
    pub(crate) fn start(&self, flags: &[&str]) -> RunningProgram {
        let mut running = RunningProgram::start(self.command().args(flags));
        running.wait_for(READY);
        running
    }

    pub(crate) fn etcdctl(&self, arguments: &[&str]) -> Command {
        let mut command = catena();
        command
            .args(["etcdctl", "--command-timeout=60s"])
            .arg(format!("--endpoints=127.0.0.1:{}", self.client_port))
            .args(arguments);
        command
    }
}

/// The standard output of a command that must succeed.
pub(crate) fn succeed(command: &mut Command) -> String {
    let done = output(command);
    assert!(done.status.success(), "{command:?}: {}", stderr(&done));
    stdout(&done)
}
