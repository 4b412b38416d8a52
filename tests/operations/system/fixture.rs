//! [`Chain`]: a store, and the processes of a gateway and of the four services.

use std::{collections::BTreeMap, thread};

use anyhow::{Context, Result, bail};
use framework::{Cluster, RunningTool, Setup, Target, Tool, ToolOutput, free_port, http_get};
use tempfile::TempDir;

use crate::{gateway::Gateway, poll};

pub(crate) const SERVICES: [&str; 4] = ["order", "inventory", "payment", "notification"];

/// The lines of each log that are printed after a failure.
const LOG_LINES: usize = 30;

/// Dropping it kills all processes.
pub(crate) struct Chain {
    /// By name: `all`, or a service with an optional number, such as `inventory2`.
    processes: BTreeMap<String, Process>,
    /// Flags without their dashes. A process does not get those of services that it does not run.
    flags: BTreeMap<String, String>,
    /// Environment variables of the processes that are started later.
    pub(crate) variables: Vec<(&'static str, String)>,
    pub(crate) gateway: Gateway,
    pub(crate) store: Cluster,
    dir: TempDir,
}

struct Process {
    args: Vec<String>,
    /// By service.
    addresses: BTreeMap<String, String>,
    running: Option<RunningTool>,
}

impl Chain {
    /// Starts only the store. Databases and queue are SQLite files.
    pub(crate) async fn new(registry: Target) -> Result<Self> {
        let mut chain = Self {
            processes: BTreeMap::new(),
            flags: BTreeMap::new(),
            variables: Vec::new(),
            gateway: Gateway::at(format!("127.0.0.1:{}", free_port())),
            store: Cluster::start(Setup::new(registry, 1)).await?,
            dir: tempfile::tempdir()?,
        };
        for service in SERVICES {
            chain.set(&format!("{service}-database"), &chain.sqlite(service));
        }
        chain.set("queue-url", &chain.sqlite("queue"));
        chain.set("log-level", "warn");
        Ok(chain)
    }

    /// Sets a flag for the processes that are added later.
    pub(crate) fn set(&mut self, flag: &str, value: &str) {
        self.flags.insert(flag.to_owned(), value.to_owned());
    }

    /// The path of a temporary file.
    pub(crate) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// The URL of a temporary database.
    pub(crate) fn sqlite(&self, name: &str) -> String {
        format!("sqlite:{}.db", self.path(name))
    }

    /// Starts the gateway and the services as the process `all`.
    pub(crate) async fn start_together(&mut self) -> Result<()> {
        self.add("all", &[&["gateway"], &SERVICES[..]].concat())?;
        self.wait_until_ready().await
    }

    /// Starts a process for the gateway, for each service, and for these further instances.
    pub(crate) async fn start_separately(&mut self, further: &[&str]) -> Result<()> {
        for name in [&["gateway"], &SERVICES[..], further].concat() {
            self.add(name, &[name.trim_end_matches(char::is_numeric)])?;
        }
        self.wait_until_ready().await
    }

    /// Starts a process, and does not wait for it.
    pub(crate) fn add(&mut self, name: &str, services: &[&str]) -> Result<()> {
        self.add_with(name, services, &[])
    }

    /// Like [`add`](Self::add), with flags for this process only.
    pub(crate) fn add_with(&mut self, name: &str, services: &[&str], flags: &[&str]) -> Result<()> {
        let mut args = vec![
            "run".to_owned(),
            format!("--endpoints={}", self.store.endpoints()),
        ];
        args.extend(flags.iter().map(|flag| (*flag).to_owned()));

        let mut addresses = BTreeMap::new();
        for &service in services {
            let address = match service {
                "gateway" => self.gateway.address.clone(),
                _ => format!("127.0.0.1:{}", free_port()),
            };
            args.extend([service.to_owned(), format!("--{service}-listen={address}")]);
            addresses.insert(service.to_owned(), address);
        }

        for (flag, value) in &self.flags {
            let owner = flag.split('-').next().unwrap_or_default();
            if services.contains(&owner) || !(SERVICES.contains(&owner) || owner == "collector") {
                args.push(format!("--{flag}={value}"));
            }
        }

        let process = Process {
            args,
            addresses,
            running: None,
        };
        self.processes.insert(name.to_owned(), process);
        self.start(name)
    }

    /// Starts a process that was killed, at the same addresses.
    pub(crate) fn start(&mut self, name: &str) -> Result<()> {
        let process = self.processes.get_mut(name).context("no such process")?;
        let variables = self.variables.iter();
        let tool = variables.fold(
            Tool::new(framework::catena_binary()),
            |tool, (name, text)| tool.env(name, text),
        );
        process.running = Some(tool.spawn(&process.args)?);
        Ok(())
    }

    /// Sends SIGKILL, and waits for the end.
    pub(crate) fn kill(&mut self, name: &str) -> Result<()> {
        let process = self.processes.get_mut(name).context("no such process")?;
        process.running.take().map(drop).context("not running")
    }

    pub(crate) fn process(&self, name: &str) -> Result<&RunningTool> {
        self.processes[name].running.as_ref().context("not running")
    }

    pub(crate) fn address(&self, process: &str, service: &str) -> &str {
        &self.processes[process].addresses[service]
    }

    /// Waits until all services are ready, and the gateway has their routes.
    pub(crate) async fn wait_until_ready(&self) -> Result<()> {
        for (name, process) in &self.processes {
            for address in process.addresses.values() {
                let mut last = None;
                let what = format!("{name} is ready");
                let ready = poll(&what, async || {
                    last = http_get(address, "/readyz").await.ok();
                    (last.as_ref()?.status == 200).then_some(())
                });
                let ready = ready.await;
                ready.with_context(|| format!("{last:?}"))?;
            }
        }

        for path in ["/orders", "/products", "/balance", "/notifications"] {
            poll(&format!("{path} is routed"), async || {
                let response = self.gateway.request("GET", path, "", "").await.ok()?;
                (response.status == 200).then_some(())
            })
            .await?;
        }
        Ok(())
    }

    /// Runs the binary with arguments that spaces separate.
    pub(crate) async fn catena(&self, args: &str) -> Result<ToolOutput> {
        let tool =
            Tool::new(framework::catena_binary()).env("CATENA_ENDPOINTS", &self.store.endpoints());
        let args: Vec<String> = args.split(' ').map(str::to_owned).collect();
        tokio::task::spawn_blocking(move || tool.run(&args)).await?
    }

    /// Runs `catena ctl`, which must succeed. Returns the lines of its output, with single spaces
    /// between the columns.
    ///
    /// A query is repeated, because its subject may arrive later. Any other command is repeated only
    /// while its service has not started.
    pub(crate) async fn ctl(&self, args: &str) -> Result<Vec<String>> {
        if args.split(' ').take(2).any(|word| QUERIES.contains(&word)) {
            return self.ctl_until(args, |_| true).await;
        }

        let command = format!("ctl {args}");
        let output = poll(&command, async || match self.catena(&command).await {
            Ok(output) if has_found_no_instance(&output) => None,
            result => Some(result),
        });
        let stdout = output.await??.ok().context(command)?;
        Ok(table_lines(&stdout))
    }

    /// Repeats `catena ctl` until it succeeds, and its lines satisfy a condition.
    pub(crate) async fn ctl_until(
        &self,
        args: &str,
        condition: impl Fn(&[String]) -> bool,
    ) -> Result<Vec<String>> {
        let (command, mut last) = (format!("ctl {args}"), None);
        let result = poll(&command, async || {
            last = self.catena(&command).await.ok();
            let output = last.as_ref().filter(|output| output.code == 0)?;
            let lines = table_lines(&output.stdout);
            condition(&lines).then_some(lines)
        });
        let result = result.await;
        result.with_context(|| format!("{last:?}"))
    }

    /// Adds the ends of the logs to an error.
    pub(crate) fn finish(self, result: Result<()>) -> Result<()> {
        match result {
            Err(error) if !error.is::<framework::programs::MissingProgram>() => {
                bail!("{error:#}\n{}", self.logs())
            }
            result => result,
        }
    }

    fn logs(&self) -> String {
        let mut text = Vec::new();
        for (name, process) in &self.processes {
            let log = process.running.as_ref().map(RunningTool::output);
            let lines: Vec<&str> = log.iter().flat_map(|log| log.lines()).collect();
            let end = &lines[lines.len().saturating_sub(LOG_LINES)..];
            text.push(format!("--- {name}\n{}", end.join("\n")));
        }
        text.join("\n")
    }
}

impl Drop for Chain {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}

/// The subcommands of `ctl` that change nothing, and show what other processes report.
const QUERIES: [&str; 8] = [
    "ls", "scale", "shards", "show", "silences", "topics", "topology", "trace",
];

fn has_found_no_instance(output: &ToolOutput) -> bool {
    ["no instance of the service", "NO_INSTANCE"]
        .iter()
        .any(|text| output.stderr.contains(text))
}

fn table_lines(stdout: &str) -> Vec<String> {
    let with_single_spaces = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    stdout.lines().map(with_single_spaces).collect()
}
