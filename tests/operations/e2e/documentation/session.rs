//! A shell in a directory of its own, and the cluster that its commands use.

use std::{env, path::Path};

use anyhow::{Context, Result, ensure};
use catena_app::module::default_admin_port;
use framework::{RunningTool, Tool, free_port, free_port_range, wait_until};

use super::{
    example,
    page::{KILL_LEADER, Step, matches},
};
use crate::services::process::{STEP_TIMEOUT, wait_ready};

/// `catena up` prints this after the table of addresses.
const CLUSTER_READY: &str = "Ctrl-C stops";

const HOSTS: [&str; 2] = ["127.0.0.1", "localhost"];

/// The most members that `catena up` starts.
const MEMBERS_MAX: u16 = 7;
/// The default client ports of the members. The peer port of each is its client port plus one.
const MEMBER_PORTS: [u16; MEMBERS_MAX as usize] = [2379, 22379, 32379, 42379, 52379, 62379, 12379];
/// The default port of the first gateway.
const GATEWAY_PORT: u16 = 8080;
/// The default port of the first user service.
const USER_PORT: u16 = 50051;
/// The preferred port of the first collector.
const COLLECTOR_PORT: u16 = 4318;
/// The preferred port of the first chat service.
const CHAT_PORT: u16 = 50061;
/// The port of a service that a page starts.
const SERVICE_PORT: u16 = 8091;

pub(super) struct Session {
    directory: tempfile::TempDir,
    shell: Tool,
    cluster: Option<RunningTool>,
    /// The first port of members, gateways and user services, which `catena up` gets by flags.
    ports: [u16; 3],
    /// The client port and peer port of each member, as `catena up` printed them.
    members: Vec<[u16; 2]>,
    /// The port of the first collector, as `catena up` printed it.
    collector_port: Option<u16>,
    /// The port of the first chat service, as `catena up` printed it.
    chat_port: Option<u16>,
    /// Further flags for each `catena up`.
    up_flags: &'static str,
    /// The process of the page's own service.
    service: Option<RunningTool>,
    service_port: u16,
}

impl Session {
    /// A session that finds the programs by their names.
    pub(super) fn new(programs: &[&Path], up_flags: &'static str) -> Result<Self> {
        let ports = [2 * MEMBERS_MAX, MEMBERS_MAX, MEMBERS_MAX].map(free_port_range);
        let path = env::var_os("PATH").unwrap_or_default();
        let directories = programs.iter().filter_map(|program| program.parent());
        let path = env::join_paths(
            directories
                .map(Path::to_owned)
                .chain(env::split_paths(&path)),
        )?;
        let path = path.to_str().context("the path is UTF-8")?;

        let endpoint = format!("http://127.0.0.1:{}", ports[0]);
        Ok(Self {
            directory: tempfile::tempdir()?,
            shell: Tool::new("/bin/sh".into())
                .env("PATH", path)
                .env("LC_ALL", "en_US.UTF-8")
                .env("CATENA_ENDPOINTS", &endpoint)
                .env("ETCDCTL_ENDPOINTS", &endpoint),
            cluster: None,
            ports,
            members: Vec::new(),
            collector_port: None,
            chat_port: None,
            up_flags,
            service: None,
            service_port: free_port(),
        })
    }

    /// Runs a command and checks its output.
    pub(super) async fn run(&mut self, step: &Step) -> Result<()> {
        let expected = self.with_own_ports(&step.output);
        if step.starts_cluster() {
            return self.start_cluster(&step.command, &expected).await;
        }
        if step.starts_service() {
            return self.start_service(&step.command).await;
        }
        if step.command.starts_with("etcdctl watch ") {
            return wait_for_match(&self.spawn(&step.command)?, &expected).await;
        }
        if step.command == KILL_LEADER {
            return self.kill_leader().await;
        }

        let line = self.line(&self.with_own_ports(&step.command));
        let run = || self.shell.run(&["-c", &line])?.ok();
        let is_expected = |printed: &str| expected.is_empty() || matches(printed, &expected);
        let mut last = run();
        if step.only_reads() {
            // The last result tells more than the timeout.
            let _timeout = wait_until("the output is as expected", STEP_TIMEOUT, async || {
                if !last.as_ref().is_ok_and(|printed| is_expected(printed)) {
                    last = run();
                }
                let is_done = last.as_ref().is_ok_and(|printed| is_expected(printed));
                is_done.then_some(())
            })
            .await;
        }

        let printed = last?;
        ensure!(
            is_expected(&printed),
            "expected:\n{expected}\nprinted:\n{printed}"
        );
        Ok(())
    }

    /// Starts a cluster with `catena up`, in place of a running one.
    pub(super) async fn start_cluster(&mut self, command: &str, expected: &str) -> Result<()> {
        self.stop_cluster().await?;
        let [member, gateway, user] = self.ports;
        let line = self.line(&format!(
            "exec {command} --first-port {member} --http-port {gateway} --grpc-port {user} {}",
            self.up_flags
        ));
        let cluster = self.cluster.insert(self.shell.spawn(&["-c", &line])?);
        let printed = cluster.wait_for_output(CLUSTER_READY).await?;
        self.members = member_ports(&printed);

        let collector = printed.lines().find(|line| line.contains("OTLP"));
        self.collector_port = collector.and_then(port);
        let chat = printed.lines().find(|line| line.starts_with("CHAT"));
        self.chat_port = chat.and_then(|row| row.split_whitespace().find_map(port));
        if !command.contains("--members-only") {
            for index in 0..self.members.len() as u16 {
                let ready = wait_ready(&format!("127.0.0.1:{}", gateway + index)).await;
                ready.with_context(|| cluster.output())?;
            }
        }

        if !expected.is_empty() {
            wait_for_match(cluster, expected).await?;
        }
        Ok(())
    }

    async fn start_service(&mut self, command: &str) -> Result<()> {
        // A member that was killed may still be starting its services.
        for gateway in (self.ports[1]..).take(self.members.len()) {
            wait_ready(&format!("127.0.0.1:{gateway}")).await?;
        }
        let command = match command {
            example::COMMAND => example::command(self.service_port)?,
            other => self.with_own_ports(other),
        };
        self.service = Some(self.spawn(&command)?);
        Ok(())
    }

    fn spawn(&self, command: &str) -> Result<RunningTool> {
        self.shell
            .spawn(&["-c", &self.line(&format!("exec {command}"))])
    }

    /// Finds the process id as a reader does: by `catena status`, and the output of `up`.
    async fn kill_leader(&self) -> Result<()> {
        let cluster = self.cluster.as_ref().context("no cluster runs")?;
        let leader = wait_until("a member leads", STEP_TIMEOUT, async || {
            let status = self.shell.run(&["-c", "catena status"]).ok()?.stdout;
            let row = status.lines().find(|row| row.contains("leader at"))?;
            row.split_whitespace().nth(2).map(str::to_owned)
        });

        let name = leader.await?;
        let printed = cluster.output();
        let ready = printed.rsplit_once(&format!("{name} is ready (pid "));
        let (pid, _) = ready
            .and_then(|(_, rest)| rest.split_once(','))
            .context("no process id")?;
        self.shell.run(&["-c", &format!("kill -9 {pid}")])?.ok()?;
        cluster.wait_for_output(&format!("{name} died")).await?;
        Ok(())
    }

    /// Stops the service and then the cluster, as Ctrl-C does.
    pub(super) async fn stop_cluster(&mut self) -> Result<()> {
        for running in [self.service.take(), self.cluster.take()]
            .into_iter()
            .flatten()
        {
            let (code, printed) = running.interrupt().await?;
            ensure!(code == 0, "exit code {code}: {printed}");
        }
        Ok(())
    }

    /// A line for the shell that runs `command` in the directory of the session.
    fn line(&self, command: &str) -> String {
        format!("cd {} && {command}", self.directory.path().display())
    }

    /// Replaces default ports with those of this cluster.
    fn with_own_ports(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for host in HOSTS {
            let mut parts = text.split(host);
            let mut replaced = parts.next().unwrap_or_default().to_owned();
            for part in parts {
                replaced += host;
                // Instance IDs have a dash between host and port.
                let digits = part.strip_prefix([':', '-']).unwrap_or_default();
                let end = digits.find(|c: char| !c.is_ascii_digit());
                let (port, after) = digits.split_at(end.unwrap_or(digits.len()));
                match port.parse().ok().and_then(|port| self.own_port(port)) {
                    Some(port) => replaced += &format!("{}{port}{after}", &part[..1]),
                    None => replaced += part,
                }
            }
            text = replaced;
        }
        text
    }

    /// The port of this cluster in place of a default one.
    fn own_port(&self, port: u16) -> Option<u16> {
        match port {
            COLLECTOR_PORT => return self.collector_port,
            CHAT_PORT => return self.chat_port,
            SERVICE_PORT => return Some(self.service_port),
            _ => {}
        }

        let [_, gateway, user] = self.ports;
        for (client, own) in MEMBER_PORTS.iter().zip(&self.members) {
            if let Some(offset) = port.checked_sub(*client).filter(|offset| *offset < 2) {
                return Some(own[usize::from(offset)]);
            }
        }
        let admin = (0..MEMBERS_MAX).find(|index| default_admin_port(GATEWAY_PORT + index) == port);
        if let Some(index) = admin {
            return Some(default_admin_port(gateway + index));
        }
        [(GATEWAY_PORT, gateway), (USER_PORT, user)]
            .into_iter()
            .find(|(default, _)| (*default..default + MEMBERS_MAX).contains(&port))
            .map(|(default, first)| first + (port - default))
    }
}

async fn wait_for_match(running: &RunningTool, expected: &str) -> Result<()> {
    let printed = wait_until("the output is as expected", STEP_TIMEOUT, async || {
        matches(&running.output(), expected).then_some(())
    });
    printed
        .await
        .with_context(|| format!("expected:\n{expected}\nprinted:\n{}", running.output()))
}

/// Reads the ports of the members from the table that `catena up` prints.
fn member_ports(printed: &str) -> Vec<[u16; 2]> {
    let ports = |title: &'static str| {
        let rows = printed.lines().filter(move |line| line.starts_with(title));
        rows.flat_map(str::split_whitespace).filter_map(port)
    };
    ports("CLIENTS")
        .zip(ports("PEERS"))
        .map(Into::into)
        .collect()
}

/// The port at the end of a URL.
fn port(url: &str) -> Option<u16> {
    url.rsplit(':').next()?.parse().ok()
}
