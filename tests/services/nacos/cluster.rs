//! [`Cluster`]: `catena up --nacos` with authentication.

use anyhow::{Context, Result, bail, ensure};
use framework::{Client, RunningTool, Tool, catena_binary, eventually};
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::STEP_TIMEOUT;

/// The account of the clients, which may use all namespaces.
pub(crate) const USER: &str = "shop";
pub(crate) const PASSWORD: &str = "a-long-secret";

/// The client ports of the members.
const STORE_PORTS: [u16; 3] = [2379, 22379, 32379];

pub(crate) struct Cluster {
    up: RunningTool,
    /// The processes that `up` has started first.
    pids: Vec<Pid>,
    pub(crate) dir: TempDir,
}

impl Cluster {
    pub(crate) async fn start(members: usize) -> Result<Self> {
        Self::start_with(members, "").await
    }

    /// `flags` are further flags of `up`.
    pub(crate) async fn start_with(members: usize, flags: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let path = dir.path().display();
        let catena = Tool::new(catena_binary());
        catena
            .run(&["ctl", "auth", "init", &format!("{path}/auth.yaml")])?
            .ok()?;

        let up = format!(
            "up --nacos --members {members} --auth {path}/auth.yaml --data-dir {path}/data {flags}"
        );
        let up = catena.spawn(&Vec::from_iter(up.split_whitespace()))?;
        let printed = eventually("`up` is ready", STEP_TIMEOUT, async || {
            let printed = up.output();
            ensure!(
                printed.contains("Clients of Nacos: 127.0.0.1:8848"),
                "{printed}"
            );
            Ok(printed)
        });

        let printed = printed.await?;
        let pids = (1..=members).map(|number| {
            let (_, rest) = printed.split_once(&format!("infra{number} is ready (pid "))?;
            Pid::from_raw(rest.split(',').next()?.parse().ok()?)
        });
        let pids = pids
            .collect::<Option<_>>()
            .context("`up` prints each process id")?;
        let cluster = Self { up, pids, dir };
        cluster.ctl(&format!("auth put {USER} --scope nacos:*"), PASSWORD)?;
        Ok(cluster)
    }

    /// Runs `catena ctl` with these words and this input, and returns its output.
    pub(crate) fn ctl(&self, words: &str, input: &str) -> Result<String> {
        let endpoints = STORE_PORTS[..self.pids.len()]
            .iter()
            .map(|port| format!("127.0.0.1:{port}"));
        let line = format!(
            "ctl --endpoints {} {words}",
            Vec::from_iter(endpoints).join(",")
        );
        Tool::new(catena_binary())
            .run_with_input(&Vec::from_iter(line.split(' ')), input)?
            .ok()
    }

    /// The address of a member for clients of Nacos.
    pub(crate) fn address(index: usize) -> String {
        format!("127.0.0.1:{}", 8848 + index)
    }

    /// The addresses of all members, as clients take them.
    pub(crate) fn addresses(&self) -> String {
        Vec::from_iter((0..self.pids.len()).map(Self::address)).join(",")
    }

    pub(crate) async fn leader(&self) -> Result<usize> {
        eventually("a leader", STEP_TIMEOUT, async || {
            for (index, port) in STORE_PORTS.into_iter().enumerate() {
                if let Ok(status) = Client::new(&format!("http://127.0.0.1:{port}"))?
                    .status()
                    .await
                    && status.header.unwrap_or_default().member_id == status.leader
                {
                    return Ok(index);
                }
            }
            bail!("no member leads")
        })
        .await
    }

    /// Kills a member with its gateway. It stays dead until [`revive`](Self::revive).
    pub(crate) fn kill(&self, index: usize) -> Result<()> {
        // While `up` is paused, it cannot restart the member.
        self.up.signal(Signal::STOP)?;
        Ok(kill_process(self.pids[index], Signal::KILL)?)
    }

    pub(crate) fn revive(&self) -> Result<()> {
        self.up.signal(Signal::CONT)
    }
}
