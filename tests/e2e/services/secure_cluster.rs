//! The commands of `docs/secure-cluster.md`, on network namespaces.

use std::{fs, path::PathBuf};

use anyhow::{Context, Result, ensure};
use framework::{RunningTool, Target, ToolOutput, programs::MissingProgram, skip, wait_until};
use serde_json::Value;
use tempfile::TempDir;

use super::{
    process::{ALICE, STEP_TIMEOUT},
    three_machines::Network,
};
use crate::fixture::{Case, Fixture, case};

pub(crate) const CASES: &[Case] = &[case!(documented_cluster_is_secure).catena_only()];

const PAGE: &str = include_str!("../../../docs/secure-cluster.md");

/// Begins each script of the administrator. The files of a machine are below `./HOST`.
const PRELUDE: &str = r#"
ssh() { mkdir -p "${1#root@}$5"; }
scp() { for to; do :; done; while [ $# -gt 2 ]; do shift; cp -p "$1" "$(echo "${to#root@}" | tr -d :)" || return; done; }
curl() { command curl -sS --fail-with-body --max-time 10 --noproxy '*' "$@"; }
if [ -e catena-cluster ]; then . catena-cluster/admin/env; fi
"#;

const CURL: &str = "curl --cacert catena-cluster/admin/ca.pem";

/// Makes etcdctl present the certificate of a client.
const AS_SHOP: &str =
    "cd catena-cluster/clients/shop; ETCDCTL_CERT=client.pem ETCDCTL_KEY=client.key catena etcdctl";

/// The machines and their files. The administrator works on the host `c`.
struct Site {
    network: Network,
    dir: TempDir,
    /// The folder with the program.
    bin: PathBuf,
}

impl Site {
    fn arguments(&self, host: &str, script: &str) -> [String; 5] {
        let (dir, bin) = (self.dir.path().display(), self.bin.display());
        let script = format!("cd '{dir}'; PATH='{bin}':$PATH; {script}");
        ["exec", host, "sh", "-c", &script].map(str::to_owned)
    }

    fn run(&self, line: &str) -> Result<ToolOutput> {
        let arguments = self.arguments("c", &format!("{PRELUDE}{line}"));
        self.network.0.run(&arguments)
    }

    /// Repeats a command until its result is accepted. Returns its standard output.
    async fn repeat(&self, line: &str, accepts: impl Fn(&ToolOutput) -> bool) -> Result<String> {
        let mut last = None;
        let output = wait_until(line, STEP_TIMEOUT, async || {
            last = self.run(line).ok();
            last.clone().filter(&accepts)
        })
        .await;
        Ok(output.with_context(|| format!("{last:?}"))?.stdout)
    }

    /// An attempt that was interrupted by an election may have had its effect.
    async fn succeeds(&self, line: &str) -> Result<String> {
        let is_done = |out: &ToolOutput| out.code == 0 || out.stderr.contains("already exists");
        self.repeat(line, is_done).await
    }

    async fn prints(&self, line: &str, text: &str) -> Result<String> {
        let has_text = |out: &ToolOutput| out.stdout.contains(text) || out.stderr.contains(text);
        self.repeat(line, has_text).await
    }

    /// Runs the first block of a section of the page. Returns the output of the last command.
    async fn follow(&self, heading: &str) -> Result<String> {
        let (_, section) = PAGE.split_once(heading).context("no such section")?;
        let block = section.split("```").nth(1).context("no block")?;
        let mut output = String::new();
        for line in block.lines().skip(1) {
            output = self.succeeds(line).await?;
        }
        Ok(output)
    }

    /// Starts the machine 10.0.0.`number` with the directory and the command of its unit.
    fn start(&self, host: &str, number: usize) -> Result<RunningTool> {
        let root = self.dir.path().join(format!("10.0.0.{number}"));
        let unit = fs::read_to_string(root.join("etc/catena-member/catena-member.service"))?;
        let value = |key: &str| {
            let value = unit.lines().find_map(|line| line.strip_prefix(key));
            value.with_context(|| format!("the unit has no {key}"))
        };
        let script = format!(
            "cd {} && exec {}",
            value("WorkingDirectory=")?,
            value("ExecStart=")?
        );
        let script = script.replace(" /", &format!(" {}/", root.display()));
        self.network.0.spawn(&self.arguments(host, &script))
    }
}

async fn documented_cluster_is_secure(_: &Fixture<'_>) -> Result<()> {
    let network = match Network::create('s') {
        Ok(network) => network,
        Err(error) => {
            let missing = MissingProgram::new("a network namespace", format!("{error:#}"));
            return skip("a secure cluster", &missing);
        }
    };
    let program = Target::Catena.program()?;
    let site = Site {
        network,
        dir: tempfile::tempdir()?,
        bin: program.parent().context("no folder")?.to_owned(),
    };
    let mut machines = Vec::new();
    let result = follow_page(&site, &mut machines).await;
    result.inspect_err(|_| {
        for machine in &machines {
            eprintln!("{}", machine.output());
        }
    })
}

async fn follow_page(site: &Site, machines: &mut Vec<RunningTool>) -> Result<()> {
    site.follow("## Creating the cluster").await?;
    // The ports are closed to strangers even before the cluster has a quorum.
    machines.push(site.start("1", 1)?);
    strangers_are_refused(site).await?;
    machines.extend([site.start("2", 2)?, site.start("3", 3)?]);
    site.prints("catena etcdctl auth status", "Status: true")
        .await?;

    let login: Value = serde_json::from_str(&site.follow("## Using the cluster").await?)?;
    let token = login["data"]["access_token"].as_str();
    let token = token.with_context(|| format!("no token in {login}"))?;
    let users = |number: usize| {
        format!("{CURL} -H 'authorization: Bearer {token}' https://10.0.0.{number}:8080/users")
    };
    let create = format!(
        "{} -H 'content-type: application/json' -d '{ALICE}'",
        users(2)
    );
    site.repeat(&create, |out| out.code == 0 || out.stderr.contains("409"))
        .await?;
    site.prints(&users(3), "Alice").await?;
    site.prints("catena ctl svc ls user", "grpcs://10.0.0.3:50051")
        .await?;
    tokens_are_required(site).await?;

    site.follow("## Clients of the store").await?;
    rights_are_limited(site).await?;

    let before = fs::read(
        site.dir
            .path()
            .join("10.0.0.2/etc/catena-member/member.pem"),
    )?;
    site.follow("## Renewing the certificates").await?;
    renewed_certificate_is_served(site, &before).await?;

    site.succeeds("ip address add 10.0.0.4/24 dev eth0").await?;
    site.follow("## Adding a machine").await?;
    // After a failure, `add` finds the member that it has added.
    site.succeeds("rm -r catena-cluster/machines/10.0.0.4 10.0.0.4")
        .await?;
    site.follow("## Adding a machine").await?;
    machines.push(site.start("c", 4)?);
    site.prints(&users(4), "Alice").await?;
    site.succeeds("rm -r catena-cluster/machines/10.0.0.2")
        .await?;
    site.prints("catena cluster add 10.0.0.2", "is a member already")
        .await?;

    // The quorum now needs the new member.
    drop(machines.remove(0));
    site.succeeds("catena etcdctl put after loss").await?;
    machines.push(site.start("1", 1)?);
    site.prints(&users(1), "Alice").await?;
    Ok(())
}

async fn strangers_are_refused(site: &Site) -> Result<()> {
    for port in [2379, 2380] {
        let line = format!("{CURL} https://10.0.0.1:{port}/version");
        site.repeat(&line, is_refused_by_tls).await?;
    }
    for port in [2379, 2380, 8080, 50051, 50061] {
        site.run(&format!("curl http://10.0.0.1:{port}/version"))?
            .err()?;
    }
    Ok(())
}

/// Whether curl has connected, and has failed in or right after the handshake.
fn is_refused_by_tls(output: &ToolOutput) -> bool {
    [16, 35, 52, 55, 56].contains(&output.code)
}

async fn tokens_are_required(site: &Site) -> Result<()> {
    site.prints(&format!("{CURL} https://10.0.0.1:8080/users"), "error: 401")
        .await?;
    for path in [
        "50051/example.UserService/GetUser",
        "50061/example.ChatService/BidirectionalChat",
    ] {
        let call =
            format!("{CURL} -i -H 'content-type: application/grpc' -d '' https://10.0.0.1:{path}");
        site.prints(&call, "grpc-status: 16").await?;
    }
    Ok(())
}

async fn rights_are_limited(site: &Site) -> Result<()> {
    site.succeeds(&format!("{AS_SHOP} put /shop/open yes"))
        .await?;
    site.prints(&format!("{AS_SHOP} get greeting"), "permission denied")
        .await?;
    let to_peer_port = |files: &str| {
        let files = format!("catena-cluster/{files}");
        format!("{CURL} --cert {files}.pem --key {files}.key https://10.0.0.1:2380/version")
    };
    let is_answered = |out: &ToolOutput| [0, 22].contains(&out.code);
    site.repeat(&to_peer_port("machines/10.0.0.2/member"), is_answered)
        .await?;
    for client in ["clients/shop/client", "admin/client"] {
        site.repeat(&to_peer_port(client), is_refused_by_tls)
            .await?;
    }
    Ok(())
}

async fn renewed_certificate_is_served(site: &Site, old: &[u8]) -> Result<()> {
    let new = fs::read_to_string(
        site.dir
            .path()
            .join("10.0.0.2/etc/catena-member/member.pem"),
    )?;
    ensure!(new.as_bytes() != old, "the certificate is the same");
    let files =
        "--cert 10.0.0.1/etc/catena-member/member.pem --key 10.0.0.1/etc/catena-member/member.key";
    for port in [2379, 2380, 8080, 50051, 50061] {
        let line = format!("{CURL} {files} -w '%{{certs}}' https://10.0.0.2:{port}/version");
        site.prints(&line, new.trim()).await?;
    }
    Ok(())
}
