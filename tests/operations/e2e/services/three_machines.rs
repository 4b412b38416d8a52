//! The cluster example of `catena run --help`, on three network namespaces.

use std::{collections::BTreeSet, process};

use anyhow::{Context, Result, ensure};
use framework::{RunningTool, Target, Tool, programs::MissingProgram, skip, wait_until};
use serde_json::Value;

use super::process::{STEP_TIMEOUT, catena};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[case!(example_runs_on_three_machines).catena_only()];

/// The hosts 1, 2 and 3, with the addresses 10.0.0.1 to 10.0.0.3, and the host `c` for clients.
/// Dropping the value removes them and their processes.
struct Network(Tool);

impl Network {
    fn create() -> Result<Self> {
        let script = framework::root().join("tests/store/robustness/tools/netns3.sh");
        let name = format!("m{}", process::id());
        let network = Self(Tool::new(script).env("NS", &name).env("NET", "10.0.0"));
        network.0.run(&["up"])?.ok()?;
        Ok(network)
    }

    /// Starts a command of the shell on a host.
    fn spawn(&self, host: usize, line: &str) -> Result<RunningTool> {
        self.0.spawn(&["exec", &host.to_string(), "sh", "-c", line])
    }

    /// Sends a request to the gateway of a host, and returns the body if it succeeds.
    fn curl(&self, host: usize, path: &str, more: &[&str]) -> Result<String> {
        let url = format!("http://10.0.0.{host}:8080{path}");
        let curl = [
            "exec",
            "c",
            "curl",
            "-sSf",
            "--max-time",
            "10",
            "--noproxy",
            "*",
            &url,
        ];
        self.0.run(&[&curl, more].concat())?.ok()
    }

    /// Creates a user, and returns the id.
    fn create_user(&self, host: usize, name: &str) -> Result<String> {
        let body = format!(r#"{{"name":"{name}","email":"{name}@example.com"}}"#);
        let flags = ["-H", "content-type: application/json", "-d", &body];
        let created: Value = serde_json::from_str(&self.curl(host, "/users", &flags)?)?;
        Ok(created["data"]["id"].to_string().replace('"', ""))
    }

    async fn wait_for(&self, host: usize, path: &str, text: &str) -> Result<()> {
        wait_until(
            &format!("{path} on {host} has {text}"),
            STEP_TIMEOUT,
            async || {
                self.curl(host, path, &[])
                    .ok()?
                    .contains(text)
                    .then_some(())
            },
        )
        .await
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let _already_gone = self.0.run(&["down"]);
    }
}

async fn example_runs_on_three_machines(_: &Fixture<'_>) -> Result<()> {
    let network = match Network::create() {
        Ok(network) => network,
        Err(error) => {
            let missing = MissingProgram::new("a network namespace", format!("{error:#}"));
            return skip("services on three machines", &missing);
        }
    };
    let help = catena()?.run(&["run", "--help"])?.ok()?;
    let (_, example) = help
        .split_once("own --name:\n  catena ")
        .context("no example")?;
    let (dir, program) = (tempfile::tempdir()?, Target::Catena.program()?);
    let start = |host: usize| {
        let name = ["a", "b", "c"][host - 1];
        let arguments = example
            .trim()
            .replace("--name a", &format!("--name {name}"));
        let dir = dir.path().join(name);
        std::fs::create_dir_all(&dir)?;
        network.spawn(
            host,
            &format!(
                "cd {} && exec {} {arguments}",
                dir.display(),
                program.display()
            ),
        )
    };
    let [first, second, third] = [start(1)?, start(2)?, start(3)?];
    let mut ids = BTreeSet::new();
    for host in 1..=3 {
        let ready = network.wait_for(host, "/readyz", "ready").await;
        ready.with_context(|| first.output())?;
        let id = network.create_user(host, &format!("user{host}"))?;
        network
            .wait_for(
                host % 3 + 1,
                &format!("/users/{id}"),
                &format!("user{host}"),
            )
            .await?;
        ids.insert(id);
    }
    ensure!(ids.len() == 3, "{ids:?}");
    for (service, port) in [("user", 50051), ("chat", 50061)] {
        let mut list = network.spawn(2, &format!("{} ctl svc ls {service}", program.display()))?;
        let (_, list) = list.wait().await?;
        for host in 1..=3 {
            let row = format!("10.0.0.{host}-{port}  grpc://10.0.0.{host}:{port}");
            ensure!(list.contains(&row), "{row}: {list}");
        }
    }

    // A machine is lost, and returns.
    drop(first);
    network.wait_for(2, "/users", "user1").await?;
    let id = network.create_user(2, "late")?;
    ensure!(!ids.contains(&id), "{id} is in {ids:?}");
    let first = start(1)?;
    network.wait_for(1, &format!("/users/{id}"), "late").await?;
    drop((first, second, third));
    Ok(())
}
