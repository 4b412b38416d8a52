//! [`Host`]: the name or IP address of a machine.

use std::{fmt, net::IpAddr, str::FromStr};

pub(crate) const CLIENT_PORT: u16 = 2379;
pub(crate) const PEER_PORT: u16 = 2380;

/// The limits of DNS (RFC 1035).
const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// A host in its canonical form, so that different spellings are equal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    Name(String),
    Address(IpAddr),
}

#[derive(Debug, thiserror::Error)]
#[error("invalid host {text:?}: {problem}")]
pub(crate) struct HostError {
    /// The input without a user and a password.
    text: String,
    problem: Problem,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("expected the address at which other machines reach this machine")]
    SpecialAddress,
    #[error("it is empty")]
    Empty,
    #[error("expected a name or an IP address, without a scheme or a port")]
    SchemeOrPort,
    #[error(
        "a name has at most {NAME_BYTES_MAX} characters, in parts of 1 to {LABEL_BYTES_MAX} \
         ASCII letters, digits and inner hyphens"
    )]
    InvalidName,
    #[error("it ends with a number, but is not an IPv4 address")]
    EndsWithNumber,
}

impl Host {
    /// The name of the member and of its folder. It has no colons, which `scp` would misread.
    pub(crate) fn member_name(&self) -> String {
        self.to_string().replace(':', "_")
    }

    pub(crate) fn from_member_name(name: &str) -> Result<Self, HostError> {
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

    pub(crate) fn is_loopback(&self) -> bool {
        match self {
            Self::Name(name) => name == "localhost",
            Self::Address(address) => address.is_loopback(),
        }
    }
}

impl FromStr for Host {
    type Err = HostError;

    fn from_str(text: &str) -> Result<Self, HostError> {
        let text = catena_text::trim(text);
        let inside = text.strip_prefix('[').and_then(|ip| ip.strip_suffix(']'));
        let host = match inside.unwrap_or(text).parse::<IpAddr>() {
            Ok(address) => check_address(address.to_canonical()),
            Err(_) => parse_name(text),
        };

        host.map_err(|problem| HostError {
            text: catena_text::without_user(text).to_string(),
            problem,
        })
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

pub(crate) fn parse_hosts(texts: &[String]) -> Result<Vec<Host>, HostError> {
    texts.iter().map(|text| text.parse()).collect()
}

/// The client URLs of the members on these hosts, separated by commas.
pub(crate) fn endpoints(hosts: &[Host]) -> String {
    let urls: Vec<String> = hosts.iter().map(|host| host.url(CLIENT_PORT)).collect();
    urls.join(",")
}

fn check_address(address: IpAddr) -> Result<Host, Problem> {
    let is_special = match address {
        IpAddr::V4(address) => address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    if is_special || address.is_unspecified() || address.is_multicast() {
        return Err(Problem::SpecialAddress);
    }
    Ok(Host::Address(address))
}

fn parse_name(text: &str) -> Result<Host, Problem> {
    let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
    if name.is_empty() {
        return Err(Problem::Empty);
    }
    if name.contains([':', '/']) {
        return Err(Problem::SchemeOrPort);
    }
    if name.len() > NAME_BYTES_MAX || !name.split('.').all(is_label) {
        return Err(Problem::InvalidName);
    }

    let last = name.rsplit('.').next().unwrap_or_default();
    if last.chars().all(|c| c.is_ascii_digit()) {
        return Err(Problem::EndsWithNumber);
    }
    Ok(Host::Name(name))
}

pub(crate) fn is_label(label: &str) -> bool {
    (1..=LABEL_BYTES_MAX).contains(&label.len())
        && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
        && !label.starts_with('-')
        && !label.ends_with('-')
}
