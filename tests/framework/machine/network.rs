//! A virtual network of three members and the clients, created by `tools/netns3.sh`.

use std::{fs::File, os::fd::AsFd, process};

use anyhow::{Context, Result};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::{
    command::{run, run_blocking},
    names::{next_number, tool},
};

/// The host of the clients in the script. The hosts of the members are `1`, `2` and `3`.
const CLIENT: &str = "c";

/// Prefix of all addresses. Each network has its own namespaces, so all runs can use the same
/// addresses.
const NET: &str = "10.77.0";

/// The names of networks contain the process id modulo this number.
pub(super) const OWNERS: u32 = 1_000_000;

/// A virtual network with faults. Dropping it removes it.
#[derive(Debug)]
pub struct Network {
    name: String,
}

impl Network {
    /// Creates the network.
    pub async fn up() -> Result<Self> {
        // The script allows ten characters.
        let name = format!("f{}x{}", process::id() % OWNERS, next_number() % 100);
        let net = Self { name };
        net.tool(&["up"]).await?;
        Ok(net)
    }

    /// The host of the member with this index.
    pub fn host_of(index: usize) -> String {
        (index + 1).to_string()
    }

    /// The address of a host.
    pub fn address(host: &str) -> String {
        match host {
            CLIENT => format!("{NET}.100"),
            number => format!("{NET}.{number}"),
        }
    }

    /// The command that runs a program on a host by replacing itself.
    pub fn launcher(&self, host: &str) -> Vec<String> {
        let space = format!("--net=/run/netns/{}{host}", self.name);
        vec!["nsenter".to_owned(), space, "--".to_owned()]
    }

    /// Moves the calling thread to the host of the clients, where all its new sockets belong.
    pub fn enter(&self) -> Result<()> {
        let path = format!("/run/netns/{}{CLIENT}", self.name);
        let file = File::open(&path).with_context(|| path)?;
        move_into_link_name_space(file.as_fd(), Some(LinkNameSpaceType::Network))?;
        Ok(())
    }

    /// Adds a fault, by arguments of the script.
    pub async fn fault(&self, words: &[&str]) -> Result<()> {
        self.tool(words).await?;
        Ok(())
    }

    /// The rules of all faults with their packet counters, one rule per line.
    pub async fn counters(&self) -> Result<Vec<String>> {
        let status = self.tool(&["status"]).await?;
        let rules = status
            .lines()
            .map(str::trim)
            .filter(|line| line.starts_with("in:") || line.starts_with("out:"));
        Ok(rules.map(str::to_owned).collect())
    }

    /// The state of a host's link, such as `UP` or `DOWN`.
    pub async fn link(&self, host: &str) -> Result<String> {
        let status = self.tool(&["status"]).await?;
        let line = status.lines().find(|line| line.starts_with(host));
        let state = line.and_then(|line| line.split_whitespace().nth(2));
        Ok(state.context("a state of the link")?.to_owned())
    }

    /// Number of packets that a host's bandwidth limit has delayed or dropped.
    pub async fn overlimits(&self, host: &str) -> Result<u64> {
        let mut args = self.launcher(host);
        args.extend(["tc", "-s", "qdisc", "show", "dev", "eth0", "root"].map(str::to_owned));
        let printed = run(&args).await?;
        let (_, rest) = printed.split_once("overlimits ").context("overlimits")?;
        Ok(rest
            .split_whitespace()
            .next()
            .context("a number")?
            .parse()?)
    }

    /// Removes all faults.
    pub async fn heal(&self) -> Result<()> {
        self.fault(&["heal"]).await
    }

    async fn tool(&self, words: &[&str]) -> Result<String> {
        run(&line(&self.name, words)).await
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        remove_network(&self.name);
    }
}

/// Removes a network and the processes in it.
pub(super) fn remove_network(name: &str) {
    run_blocking(&line(name, &["down"]));
}

fn line(name: &str, words: &[&str]) -> Vec<String> {
    let script = tool("netns3.sh").display().to_string();
    let mut line = vec![
        "env".to_owned(),
        format!("NS={name}"),
        format!("NET={NET}"),
        script,
    ];
    line.extend(words.iter().map(|word| (*word).to_owned()));
    line
}
