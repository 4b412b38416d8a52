//! [`Host`]: the name or IP address of a machine.

use std::{fmt, net::IpAddr, str::FromStr};

use anyhow::{Error, Result, anyhow, bail, ensure};

/// The limits of DNS (RFC 1035).
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// A host in its canonical form, so that different spellings are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    Name(String),
    Address(IpAddr),
}

impl Host {
    /// The name of the member and of its folder. It has no colons, which `scp` would misread.
    pub(crate) fn member_name(&self) -> String {
        self.to_string().replace(':', "_")
    }

    pub(crate) fn from_member_name(name: &str) -> Result<Self> {
        name.replace('_', ":").parse()
    }

    pub(crate) fn with_port(&self, port: u16) -> String {
        match self {
            Self::Address(IpAddr::V6(address)) => format!("[{address}]:{port}"),
            Self::Address(IpAddr::V4(_)) | Self::Name(_) => format!("{self}:{port}"),
        }
    }

    pub(crate) fn url(&self, port: u16) -> String {
        format!("https://{}", self.with_port(port))
    }

    /// The address to listen on. On the machine itself, its name often resolves to loopback.
    pub(crate) fn listen_address(&self, port: u16) -> String {
        match self {
            Self::Address(_) => self.with_port(port),
            Self::Name(_) if self.is_loopback() => format!("127.0.0.1:{port}"),
            Self::Name(_) => format!("0.0.0.0:{port}"),
        }
    }

    fn is_loopback(&self) -> bool {
        match self {
            Self::Name(name) => name == "localhost",
            Self::Address(address) => address.is_loopback(),
        }
    }
}

impl FromStr for Host {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let text = catena_text::trim(text);
        let inside = text.strip_prefix('[').and_then(|ip| ip.strip_suffix(']'));
        let host = match inside.unwrap_or(text).parse::<IpAddr>() {
            Ok(address) => check_address(address.to_canonical()),
            Err(_) => parse_name(text),
        };
        host.map_err(|why| anyhow!("invalid host {:?}: {why}", catena_text::without_user(text)))
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(name) => name.fmt(f),
            Self::Address(address) => address.fmt(f),
        }
    }
}

fn check_address(address: IpAddr) -> Result<Host> {
    let is_special = match address {
        IpAddr::V4(address) => address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    ensure!(
        !is_special && !address.is_unspecified() && !address.is_multicast(),
        "expected the address at which other machines reach this machine"
    );
    Ok(Host::Address(address))
}

fn parse_name(text: &str) -> Result<Host> {
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    ensure!(!name.is_empty(), "it is empty");
    ensure!(
        !name.contains([':', '/']),
        "expected a name or an IP address, without a scheme or a port"
    );
    let is_label = |label: &str| {
        (1..=LABEL_BYTES_MAX).contains(&label.len())
            && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    ensure!(
        name.len() <= NAME_BYTES_MAX && name.split('.').all(is_label),
        "a name has at most {NAME_BYTES_MAX} characters, in parts of 1 to {LABEL_BYTES_MAX} ASCII letters, digits and inner hyphens"
    );
    let last = name.rsplit('.').next().unwrap_or_default();
    ensure!(
        !last.chars().all(|c| c.is_ascii_digit()),
        "it ends with a number, but is not an IPv4 address"
    );
    Ok(Host::Name(name))
}

/// Checks that the hosts can form a cluster.
pub(crate) fn check_cluster(hosts: &[Host]) -> Result<()> {
    ensure!(!hosts.is_empty(), "a cluster needs at least one host");
    for (index, host) in hosts.iter().enumerate() {
        ensure!(
            !hosts[..index].contains(host),
            "the host {host} is listed twice"
        );
    }
    let local = hosts.iter().find(|host| host.is_loopback());
    let remote = hosts.iter().find(|host| !host.is_loopback());
    if let (Some(local), Some(remote)) = (local, remote) {
        bail!("{remote} cannot reach the loopback host {local}: use the address in the network");
    }
    Ok(())
}
