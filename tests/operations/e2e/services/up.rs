//! `catena up`: services keep answering while any of its processes, or any member of its store, is
//! killed.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, ensure};
use framework::{RunningTool, Tool, eventually, free_port_range, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::timeout;

use super::{
    process::{REGISTRATION_PREFIX, STEP_TIMEOUT, catena, create_user, get_user, wait_ready},
    slow_proxy::SlowProxy,
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[
    case!(services_survive_the_kill_of_any_up_process),
    case!(printed_commands_trust_the_certificate),
    case!(printed_commands_log_in),
    case!(services_become_ready_on_a_slow_store)
        .members(1)
        .fresh(&[]),
    case!(services_survive_the_kill_of_any_store_member)
        .members(3)
        .fresh(&[]),
];

/// Time limit of one write that shows whether the store has a leader. The gateways are called
/// between two attempts.
const WRITE_TIMEOUT: Duration = Duration::from_millis(250);

/// On a slow store, the start takes almost a minute.
const START_TIMEOUT: Duration = Duration::from_secs(180);

/// A running `catena up` and the addresses of its gateways.
struct Up {
    running: RunningTool,
    gateways: Vec<String>,
    dir: tempfile::TempDir,
}

/// Starts `catena up` with its data in `dir`, and waits until it is ready. Returns the port of the
/// first gateway.
async fn start(dir: &Path, more: &[&str]) -> Result<(RunningTool, u16)> {
    let data = dir.join("data");
    let data = data.to_str().context("the path is UTF-8")?;
    let (first, http, grpc) = (free_port_range(6), free_port_range(3), free_port_range(3));
    let [first, rest, grpc] = [first, http, grpc].map(|port| port.to_string());
    let fixed = [
        "up",
        "--data-dir",
        data,
        "--first-port",
        &first,
        "--http-port",
        &rest,
        "--grpc-port",
        &grpc,
    ];

    let running = catena()?.spawn(&[&fixed, more].concat())?;
    let is_ready = async || running.output().contains("Ctrl-C stops").then_some(());
    let ready = wait_until("`up` is ready", START_TIMEOUT, is_ready).await;
    ready.with_context(|| running.output())?;
    Ok((running, http))
}

impl Up {
    async fn start(more: &[&str]) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let (running, http) = start(dir.path(), more).await?;
        let gateways: Vec<String> = (0..3)
            .map(|index| format!("127.0.0.1:{}", http + index))
            .collect();
        for gateway in &gateways {
            wait_ready(gateway).await?;
        }

        create_user(&gateways[0]).await?;
        for gateway in &gateways {
            get_user(gateway).await?;
        }

        Ok(Self {
            running,
            gateways,
            dir,
        })
    }

    /// The process id in the latest "is ready" line for `name`.
    fn pid(&self, name: &str) -> Result<Pid> {
        let begin = format!("{name} is ready (pid ");
        let printed = self.running.output();
        let pid = printed
            .lines()
            .rev()
            .find_map(|line| line.strip_prefix(&begin)?.split(',').next()?.parse().ok());
        pid.and_then(Pid::from_raw).with_context(|| printed)
    }

    /// Calls all gateways except the one at `except`, at least once and until `done` returns true.
    /// Every call must succeed.
    async fn answers_until(
        &self,
        except: Option<usize>,
        done: impl AsyncFn() -> bool,
    ) -> Result<()> {
        let end = Instant::now() + STEP_TIMEOUT;
        loop {
            for (index, gateway) in self.gateways.iter().enumerate() {
                if Some(index) != except {
                    get_user(gateway).await.with_context(|| gateway.clone())?;
                }
            }
            if done().await {
                return Ok(());
            }
            ensure!(Instant::now() < end, "{}", self.running.output());
        }
    }
}

/// Runs the commands for the gateway that `up --tls` prints, as a user does.
async fn printed_commands_trust_the_certificate(f: &Fixture<'_>) -> Result<()> {
    let program = f.release.programs()?.etcd;
    let program = program.to_str().context("the path is UTF-8")?;
    let mut flags = vec!["--tls", "--members", "1"];
    if !f.cluster.setup.target.is_catena() {
        flags.extend(["--etcd", program]);
    }

    let dir = tempfile::tempdir()?;
    let (running, _gateway) = start(dir.path(), &flags).await?;
    let printed = running.output().replace("\\\n", "");
    let lines = printed.lines().map(str::trim);
    let commands: Vec<&str> = lines.filter(|line| line.starts_with("curl ")).collect();
    ensure!(commands.len() == 5, "{printed}");

    for command in commands {
        ensure!(command.contains(" https://localhost:"), "{command}");
        let answer = Tool::new("/bin/sh".into()).run(&["-c", command])?.ok()?;
        let envelope = answer.trim_start_matches("data: ");
        ensure!(envelope.starts_with(r#"{"code":20"#), "{command}: {answer}");
    }

    let (code, printed) = running.interrupt().await?;
    ensure!(code == 0, "{printed}");
    Ok(())
}

/// Runs the commands that `up --auth` prints, as a user does.
async fn printed_commands_log_in(f: &Fixture<'_>) -> Result<()> {
    let program = f.release.programs()?.etcd;
    let program = program.to_str().context("the path is UTF-8")?;
    let dir = tempfile::tempdir()?;
    let settings = dir.path().join("auth.yaml");
    let settings = settings.to_str().context("the path is UTF-8")?;
    catena()?.run(&["ctl", "auth", "init", settings])?.ok()?;

    // No store runs at this address.
    let token = ["ctl", "--endpoints", "http://127.0.0.1:1", "auth", "token"];
    let token = [&token[..], &["prometheus", "--auth", settings]].concat();
    catena()?.run(&token)?.ok()?;

    let mut flags = vec!["--members", "1", "--auth", settings];
    if !f.cluster.setup.target.is_catena() {
        flags.extend(["--etcd", program]);
    }

    let (running, _gateway) = start(dir.path(), &flags).await?;
    let printed = running.output().replace("\\\n", "");
    let line = |part: &str| {
        let mut lines = printed.lines().map(str::trim);
        let found = lines.find(|line| line.contains(part));
        found.with_context(|| format!("no line with {part}: {printed}"))
    };

    let shell = |command: &str| Tool::new("/bin/sh".into()).run(&["-c", command])?.ok();
    ensure!(shell(line("ctl auth put")?)?.starts_with("alice: saved"));

    let answer: serde_json::Value = serde_json::from_str(&shell(line("/auth/login")?)?)?;
    let token = answer["data"]["access_token"].as_str();
    let token = token.with_context(|| answer.to_string())?;
    for (command, expected) in [
        ("-X POST", r#""message":"success""#),
        ("/users/1", r#""name":"Alice""#),
    ] {
        let lines = printed.lines().map(str::trim);
        let mut lines = lines.filter(|line| line.contains("Bearer TOKEN"));
        let command = lines.find(|line| line.contains(command));
        let command = command.context(expected)?.replace("TOKEN", token);
        let output = shell(&command)?;
        ensure!(output.contains(expected), "{command}: {output}");
    }

    let refused = shell(line("Bearer TOKEN")?)?;
    ensure!(refused.contains("TOKEN_INVALID"), "{refused}");

    let (code, printed) = running.interrupt().await?;
    ensure!(code == 0, "{printed}");
    Ok(())
}

/// Kills each member in turn. A Catena member has its services in the same process; with `--etcd`,
/// `up` starts the real etcd's members and the services separately.
async fn services_survive_the_kill_of_any_up_process(f: &Fixture<'_>) -> Result<()> {
    let is_catena = f.cluster.setup.target.is_catena();
    let program = f.release.programs()?.etcd;
    let program = program.to_str().context("the path is UTF-8")?;
    let more: &[&str] = if is_catena { &[] } else { &["--etcd", program] };
    let up = Up::start(more).await?;
    for (index, name) in ["infra1", "infra2", "infra3"].into_iter().enumerate() {
        let killed = up.pid(name)?;
        kill_process(killed, Signal::KILL)?;
        let again = async || up.pid(name).is_ok_and(|pid| pid != killed);
        up.answers_until(is_catena.then_some(index), again)
            .await
            .with_context(|| name)?;
        let ready = wait_ready(&up.gateways[index]).await;
        ready.with_context(|| logs(&up.dir.path().join("data")).unwrap_or_default())?;
    }

    let (code, printed) = up.running.interrupt().await?;
    ensure!(code == 0, "{printed}");

    // The nine services of each process deregistered before the store lost its quorum.
    let logs = logs(&up.dir.path().join("data"))?;
    ensure!(logs.matches("\"deregistered\"").count() == 27, "{logs}");

    for late in [
        "expires with its lease",
        "cannot mark this instance as draining",
        "without marking this instance as draining",
        "are deleted when its leases expire",
    ] {
        ensure!(!logs.contains(late), "{late}: {logs}");
    }
    Ok(())
}

/// The contents of all log files below a directory.
fn logs(dir: &Path) -> Result<String> {
    let mut text = String::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            text.push_str(&fs::read_to_string(&path)?);
        } else if path.ends_with("real-etcd") {
            text.push_str(&logs(&path)?);
        }
    }
    Ok(text)
}

/// Runs the services of `up` on a store that `up` did not start, and kills each of its members in
/// turn.
async fn services_survive_the_kill_of_any_store_member(f: &mut Fixture<'_>) -> Result<()> {
    let endpoints = f.cluster.endpoints();
    let up = Up::start(&["--etcd", &endpoints]).await?;
    for index in 0..3 {
        f.cluster.members[index].kill()?;
        let client = f.cluster.client(index + 1)?;
        let has_leader = async || {
            timeout(WRITE_TIMEOUT, client.put("a", "b"))
                .await
                .is_ok_and(|put| put.is_ok())
        };
        up.answers_until(None, has_leader).await?;
        f.cluster.start_all().await?;
    }

    let (code, printed) = up.running.interrupt().await?;
    ensure!(code == 0, "{printed}");
    ensure!(f.ok(&["get", "--prefix", REGISTRATION_PREFIX])?.is_empty());
    Ok(())
}

/// F6
async fn services_become_ready_on_a_slow_store(f: &Fixture<'_>) -> Result<()> {
    let proxy = SlowProxy::start(&f.cluster.endpoints()).await?;
    let _up = Up::start(&["--etcd", &proxy.url]).await?;

    // On a busy machine, a read can take so long that the check fails instead.
    eventually("status warns of a slow store", STEP_TIMEOUT, async || {
        let status = catena()?.spawn(&["status", "--endpoints", &proxy.url])?;
        let printed = status.wait_for_output("quorum").await?;
        ensure!(printed.contains("the store is slow"), "{printed}");
        Ok(())
    })
    .await?;
    Ok(())
}
