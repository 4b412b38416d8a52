//! [`World`]: each region has a member of the global store, a store, a gateway and a region service.

use std::{collections::BTreeMap, fs};

use anyhow::{Context, Error, Result, anyhow};
use framework::{RunningTool, Tool, ToolOutput, programs::MissingProgram};
use serde_json::Value;
use tempfile::TempDir;

use super::traffic::Traffic;
use crate::network::{CLIENT, Network, address};
use crate::poll;

pub(super) const HOSTS: [usize; 3] = [1, 2, 3];
pub(super) const NAME: &str = "shop.example.com";
pub(super) const GLOBAL: &str = "http://10.77.0.1:2479,http://10.77.0.2:2479,http://10.77.0.3:2479";

pub(super) const ROUTES: &str = "gateway:
  routes:
    - {path: /orders, methods: [POST], url: 'http://127.0.0.1:9000/v1', single-writer: true}
    - {path: /orders, methods: [GET], url: 'http://127.0.0.1:9000/v1'}";

const LOG_LINES: usize = 25;

/// The store of a region.
pub(super) fn store(host: usize) -> String {
    format!("http://{}:2379", address(host))
}

pub(super) struct World {
    /// By role and host.
    processes: BTreeMap<(&'static str, usize), RunningTool>,
    pub(super) network: Network,
    pub(super) traffic: Traffic,
    dir: TempDir,
}

impl World {
    pub(super) fn new() -> Result<Self> {
        for program in ["named", "dig"] {
            let found = Tool::new(program.into()).run(&["-v"]);
            found.map_err(|_| {
                MissingProgram::new("BIND", "Debian's packages are bind9 and bind9-dnsutils")
            })?;
        }
        Ok(Self {
            processes: BTreeMap::new(),
            network: Network::enter()?,
            traffic: Traffic::default(),
            dir: tempfile::tempdir()?,
        })
    }

    /// Starts everything. Only the region `r1` gets the documents, so it is the first writer.
    pub(super) async fn start(&mut self) -> Result<()> {
        for role in ["global", "store"] {
            HOSTS
                .into_iter()
                .try_for_each(|host| self.spawn(role, host))?;
        }
        self.put(1, "gateway", ROUTES).await?;
        self.put_plan(1, 1).await?;

        for role in ["gateway", "region"] {
            HOSTS
                .into_iter()
                .try_for_each(|host| self.spawn(role, host))?;
        }
        self.traffic.start(&self.network)?;

        let servers = HOSTS.map(address).join("; ");
        let settings = format!(
            r#"options {{ directory "{}"; pid-file none; session-keyfile none; listen-on {{ 127.0.0.1; }}; listen-on-v6 {{ none; }};
                         query-source address {CLIENT}; dnssec-validation no; }};
               controls {{ }};
               zone "{NAME}" {{ type static-stub; server-addresses {{ {servers}; }}; }};"#,
            self.path("")
        );

        self.spawn_beside_client(
            "named",
            &Tool::new("named".into()),
            &["-g", "-4", "-n1", "-c"],
            &settings,
        )?;
        self.wait_until_healthy(1).await.map(drop)
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    pub(super) fn spawn(&mut self, role: &'static str, host: usize) -> Result<()> {
        let (ip, dir) = (address(host), self.path(&format!("{role}{host}")));
        let member = |port: u16, cluster: &[usize]| {
            let peer = |host: &usize| format!("m{host}=http://{}:{}", address(*host), port + 1);
            format!(
                "server --name m{host} --data-dir {dir} --listen-client-urls http://{ip}:{port} --advertise-client-urls http://{ip}:{port}
                 --listen-peer-urls http://{ip}:{0} --initial-advertise-peer-urls http://{ip}:{0} --initial-cluster {1}",
                port + 1,
                Vec::from_iter(cluster.iter().map(peer)).join(",")
            )
        };

        let run = format!(
            "run {role} --insecure --endpoints {} --{role}-global-endpoints {GLOBAL}",
            store(host)
        );
        let arguments = match role {
            "global" => member(2479, &HOSTS),
            "store" => member(2379, &[host]),
            "console" => format!(
                "run console --insecure --endpoints {} --console-listen {ip}:8090",
                store(host)
            ),
            "gateway" => format!(
                "{run} --gateway-region r{host} --gateway-listen {ip}:8080 --log-level error"
            ),
            _ => format!(
                "{run} --region-name r{host} --region-dns-listen {ip}:53 --region-listen {ip}:8081"
            ),
        };

        let line = format!("{} {arguments}", framework::catena_binary().display());
        let process = self.network.spawn(host, &line)?;
        self.processes.insert((role, host), process);
        Ok(())
    }

    /// Starts a program whose last argument is a file with these settings.
    pub(super) fn spawn_beside_client(
        &mut self,
        role: &'static str,
        tool: &Tool,
        flags: &[&str],
        settings: &str,
    ) -> Result<()> {
        let path = self.path(role);
        fs::write(&path, settings)?;
        self.processes
            .insert((role, 0), tool.spawn(&[flags, &[&path]].concat())?);
        Ok(())
    }

    pub(super) fn take(&mut self, role: &'static str, host: usize) -> Result<RunningTool> {
        self.processes.remove(&(role, host)).context("not running")
    }

    /// Kills the store of a region, and starts an empty one.
    pub(super) fn wipe_store(&mut self, host: usize) -> Result<()> {
        self.take("store", host)?;
        fs::remove_dir_all(self.path(&format!("store{host}")))?;
        self.spawn("store", host)
    }

    /// Publishes a document in the store of a region.
    pub(super) async fn put(&self, host: usize, application: &str, text: &str) -> Result<()> {
        let path = self.path("main.yaml");
        fs::write(&path, text)?;
        until(
            &store(host),
            &format!("ctl config put {application} main.yaml {path}"),
            |_| true,
        )
        .await
        .map(drop)
    }

    /// Publishes the regions, with the client near to `home`. They recover sooner than by default.
    pub(super) async fn put_plan(&self, writer: usize, home: usize) -> Result<()> {
        let mut text = format!(
            "region:\n  probe: {{recover-after: 4s}}\n  mirror: [/shop/]\n  dns: {{name: {NAME}, name-servers: [ns.example.com], coredns: /skydns}}\n  regions:\n"
        );
        for host in HOSTS {
            let client = if host == home {
                format!(", {CLIENT}/32")
            } else {
                String::new()
            };
            text += &format!(
                "    - {{name: r{host}, gateway: 'http://{}:8080', networks: [10.{host}.0.0/16{client}]}}\n",
                address(host)
            );
        }
        self.put(writer, "region", &text).await
    }

    /// Waits until the rows of `catena ctl region ls` satisfy a condition.
    pub(super) async fn regions(
        &self,
        endpoints: &str,
        condition: impl Fn(&[Value]) -> bool,
    ) -> Result<Vec<Value>> {
        let rows = |text: &str| {
            serde_json::from_str::<Value>(text).ok()?["regions"]
                .as_array()
                .cloned()
        };
        let text = until(endpoints, "ctl region ls --json", |text| {
            rows(text).is_some_and(|it| it.len() == 3 && condition(&it))
        });
        rows(&text.await?).context("the rows were read before")
    }

    /// Waits until nothing is wrong, and the client writes through `home`. Returns the writer.
    pub(super) async fn wait_until_healthy(&self, home: usize) -> Result<usize> {
        let is_healthy = |it: &Value| {
            it["health"] == "up"
                && it["lag_seconds"] == 0
                && it["problem"] == ""
                && it["reported_down_by"][0].is_null()
        };
        self.regions(GLOBAL, |rows| rows.iter().all(is_healthy))
            .await?;

        let mut writer = None;
        for host in HOSTS {
            poll("each DNS server has the plan", async || {
                (dig(&format!("@{}", address(host))).await == address(home)).then_some(())
            })
            .await?;
            writer = Some(
                poll("each gateway takes writes", async || {
                    super::traffic::write(&address(host)).await
                })
                .await?,
            );
        }

        poll("the resolver has the home", async || {
            (dig("@127.0.0.1").await == address(home)).then_some(())
        })
        .await?;
        writer.context("there are hosts")
    }

    pub(super) fn with_logs(&self, error: Error) -> Error {
        if error.is::<MissingProgram>() {
            return error;
        }
        let logs = self.processes.iter().map(|((role, host), process)| {
            let log = process.output();
            let lines = Vec::from_iter(log.lines());
            format!(
                "--- {role} {host}\n{}\n",
                lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
            )
        });
        anyhow!("{error:#}\n{}", String::from_iter(logs))
    }
}

pub(super) fn binary() -> Tool {
    Tool::new(framework::catena_binary())
}

/// Runs the binary with arguments that spaces separate.
pub(super) fn catena(endpoints: &str, line: &str) -> Result<ToolOutput> {
    binary().run(&Vec::from_iter(
        line.split(' ').chain(["--endpoints", endpoints]),
    ))
}

/// Repeats a command until it succeeds with an output that satisfies a condition.
pub(super) async fn until(
    endpoints: &str,
    line: &str,
    condition: impl Fn(&str) -> bool,
) -> Result<String> {
    let mut last = None;
    let output = poll(line, async || {
        last = catena(endpoints, line).ok();
        Some(last.clone()?.ok().ok()?).filter(|it| condition(it))
    });
    let output = output.await;
    output.with_context(|| format!("{last:?}"))
}

/// The addresses of the shop, sorted and separated by spaces. `flags` name the server.
pub(super) async fn dig(flags: &str) -> String {
    let mut dig = tokio::process::Command::new("dig");
    dig.args(["-r", "+short", "+tries=1", "+timeout=5", NAME])
        .args(flags.split(' '));
    let output = dig
        .kill_on_drop(true)
        .output()
        .await
        .map(|it| it.stdout)
        .unwrap_or_default();
    let output = String::from_utf8_lossy(&output);
    let mut addresses = Vec::from_iter(output.lines().filter(|it| it.starts_with("10.")));
    addresses.sort_unstable();
    addresses.join(" ")
}
