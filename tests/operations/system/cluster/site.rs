//! [`Site`]: the machines, and the shell of the administrator.

use std::{fs, os::unix::fs::symlink, path::PathBuf};

use anyhow::{Context, Result, ensure};
use framework::{
    ToolOutput, catena_binary,
    programs::{DatabaseKind, DatabaseServer},
};
use tempfile::TempDir;
use tokio::net::TcpListener;

use crate::{
    network::{CLIENT, Network, address},
    observe::alerts::Webhook,
    poll,
};

/// Two pages, with the same machines.
const PAGE: &str = concat!(
    include_str!("../../../../docs/operations/secure-cluster.md"),
    include_str!("../../../../docs/operations/machines.md"),
);

/// The machines of the page that are not 1, 2 and 3, each with its namespace.
const FURTHER_MACHINES: [(usize, usize); 5] = [(4, 1), (5, 2), (11, 1), (12, 2), (13, 3)];

/// The comment with which the manual marks a command that may fail for a while.
const WAIT_COMMENT: &str = "# repeat until";

const WEBHOOK_PORT: u16 = 9095;

pub(super) const CURL: &str =
    "curl -sS --fail-with-body --max-time 10 --cacert catena-cluster/admin/ca.pem";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Orders {
    Sqlite,
    Postgres,
}

/// Commands and expected texts have the addresses of the page.
pub(super) struct Site {
    pub(super) orders: Orders,
    /// The flag of `init` for the order chain.
    orders_flag: String,
    _database: Option<DatabaseServer>,
    pub(super) network: Network,
    webhook: Webhook,
    dir: TempDir,
}

pub(super) fn with_real_addresses(text: &str) -> String {
    text.replace("10.0.0.", address(0).trim_end_matches('0'))
}

fn has_text(output: &ToolOutput, text: &str) -> bool {
    let text = with_real_addresses(text);
    output.stdout.contains(&text) || output.stderr.contains(&text)
}

/// The fenced blocks of a section of the page, without their first lines.
pub(super) fn blocks(heading: &str) -> Result<Vec<&'static str>> {
    blocks_of(PAGE, heading)
}

pub(super) fn blocks_of(page: &'static str, heading: &str) -> Result<Vec<&'static str>> {
    let mut sections = page.split("\n## ");
    let section = sections.find(|it| it.starts_with(heading));
    let blocks = section.context("no such section")?.split("```");
    let blocks = blocks.skip(1).step_by(2);
    Ok(blocks
        .filter_map(|it| Some(it.split_once('\n')?.1))
        .collect())
}

/// Starts a server that the machines reach at [`CLIENT`].
pub(super) async fn start_postgres() -> Result<DatabaseServer> {
    // The page promises that PostgreSQL's default limit is enough.
    let flags = ["-h", "0.0.0.0", "--max-connections=100"];
    let server = DatabaseServer::start_with(DatabaseKind::Postgres, &flags).await?;
    let allow = "echo host all all samenet scram-sha-256 >> pg_hba.conf";
    server.execute(&format!("COPY (SELECT WHERE false) TO PROGRAM '{allow}'"))?;
    server.execute("SELECT pg_reload_conf()")?;
    Ok(server)
}

impl Site {
    pub(super) async fn new(orders: Orders) -> Result<Self> {
        let (network, dir) = (Network::enter()?, tempfile::tempdir()?);
        for (machine, host) in FURTHER_MACHINES {
            network.run(&format!(
                "exec {host} ip address add {}/24 dev eth0",
                address(machine)
            ))?;
        }

        let bin = dir.path().join("bin");
        fs::create_dir(&bin)?;
        symlink(catena_binary(), bin.join("catena"))?;

        let stand_in = framework::root().join("tests/operations/system/cluster/stand-in");
        for name in ["ssh", "scp", "systemctl", "useradd"] {
            symlink(&stand_in, bin.join(name))?;
        }

        // After a refusal, a collector can fail its check until its own next delivery.
        let webhook = Webhook::accepting_all();
        let receiver = webhook.clone();
        network.spawn_task("c", async move {
            receiver
                .serve(TcpListener::bind((CLIENT, WEBHOOK_PORT)).await?)
                .await
        })?;

        let (mut database, mut orders_flag) = (None, "--orders-on 10.0.0.3".to_owned());
        if orders == Orders::Postgres {
            let server = start_postgres().await?;
            let url = server.create_database()?.replace("127.0.0.1", CLIENT);
            (database, orders_flag) = (Some(server), format!("--database {url}"));
        }

        Ok(Self {
            orders,
            orders_flag,
            _database: database,
            network,
            webhook,
            dir,
        })
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(with_real_addresses(name))
    }

    pub(super) fn run(&self, command: &str) -> Result<ToolOutput> {
        let command = command
            .replace("--orders-on 10.0.0.3", &self.orders_flag)
            .replace(
                "https://chat.example/hook",
                &format!("http://{CLIENT}:{WEBHOOK_PORT}/"),
            );
        self.network.shell(&format!(
            "export SITE='{}' no_proxy='*' NO_PROXY='*'; cd \"$SITE\"; PATH=$SITE/bin:$PATH
             if [ -e catena-cluster ]; then . catena-cluster/admin/env; fi\n{}",
            self.dir.path().display(),
            with_real_addresses(&command)
        ))
    }

    /// Repeats a command until its result is accepted. Returns its standard output.
    pub(super) async fn repeat(
        &self,
        command: &str,
        accepts: impl Fn(&ToolOutput) -> bool,
    ) -> Result<String> {
        let mut last = None;
        let output = poll(command, async || {
            last = self.run(command).ok();
            last.clone().filter(&accepts)
        });
        Ok(output.await.with_context(|| format!("{last:?}"))?.stdout)
    }

    /// Runs a command once. Returns its standard output.
    pub(super) fn succeeds(&self, command: &str) -> Result<String> {
        self.run(command)?
            .ok()
            .with_context(|| format!("$ {command}"))
    }

    /// Runs a command once, and expects a text in its output or in its error.
    pub(super) fn prints(&self, command: &str, text: &str) -> Result<String> {
        let output = self.run(command)?;
        ensure!(
            has_text(&output, text),
            "$ {command}\nlacks {text:?}: {output:?}"
        );
        Ok(output.stdout)
    }

    pub(super) async fn wait_for_success(&self, command: &str) -> Result<String> {
        self.repeat(command, |output| output.code == 0).await
    }

    pub(super) async fn wait_for_text(&self, command: &str, text: &str) -> Result<String> {
        self.repeat(command, |output| has_text(output, text)).await
    }

    /// Runs the commands of a block, each once unless it has [`WAIT_COMMENT`]. A loop is one command.
    pub(super) async fn run_block(&self, block: &str) -> Result<()> {
        let mut command = String::new();
        for line in block.lines() {
            command = command + line + "\n";
            if command.starts_with("for ") && line != "done" {
                continue;
            }

            if line.contains(WAIT_COMMENT) {
                self.wait_for_success(&command).await?;
            } else {
                self.succeeds(&command)?;
            }
            command.clear();
        }
        ensure!(command.is_empty(), "a loop has no end: {command}");
        Ok(())
    }

    /// Runs the first block of a section.
    pub(super) async fn follow(&self, heading: &str) -> Result<()> {
        self.run_block(blocks(heading)?.first().context("no block")?)
            .await
    }

    /// Waits until all machines run their services, and no check fails.
    pub(super) async fn wait_until_healthy(&self) -> Result<()> {
        let is_healthy = |out: &ToolOutput| {
            let has = |words: &[&str]| {
                let mut lines = out.stdout.lines();
                lines.any(|line| {
                    line.split_whitespace()
                        .take(words.len())
                        .eq(words.iter().copied())
                })
            };

            let machines = out
                .stdout
                .lines()
                .filter(|it| it.split_whitespace().take(2).eq(["ok", "member"]));
            let machines = machines.count().to_string();
            out.code == 0
                && has(&[
                    "ok",
                    "service",
                    "catena-collector",
                    &machines,
                    "of",
                    &machines,
                ])
                && has(&["ok", "service", "catena-order"])
                && has(&["ok", "backup"])
        };
        self.repeat("catena status", is_healthy).await.map(drop)
    }

    /// Waits for a notification with this status whose text has all these parts.
    pub(super) async fn notified(&self, status: &str, parts: &[&str]) -> Result<()> {
        let parts = Vec::from_iter(parts.iter().map(|part| with_real_addresses(part)));
        let has_parts = |incident: &serde_json::Value| {
            parts.iter().all(|part| incident.to_string().contains(part))
        };
        let found = async || self.webhook.about(status, "").into_iter().find(has_parts);
        poll(&format!("{parts:?} is {status}"), found)
            .await
            .map(drop)
    }

    /// The warnings and errors in the logs of all units.
    pub(super) fn warnings(&self) -> Result<Vec<String>> {
        let found =
            self.run(r#"grep -HE '"level":"(warn|error)"|^catena:|WARN|ERROR' *.log || true"#)?;
        Ok(found.stdout.lines().map(str::to_owned).collect())
    }

    pub(super) fn with_logs(&self, error: anyhow::Error) -> anyhow::Error {
        let ends = self.run("for log in *.log; do echo $log; grep -v '\"level\":\"info' $log | tail -n 12 | cut -c1-500; done");
        eprintln!("{}", ends.map(|it| it.stdout).unwrap_or_default());
        error
    }
}
