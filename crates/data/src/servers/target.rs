//! [`Target`]: where and how the tunnel connects, by the rules of `mysql` and `psql`.

use std::{env, io, path::PathBuf, time::Duration};

use catena_tls::Stream;
use sqlx::{mysql::MySqlConnectOptions, postgres::PgConnectOptions};
use tokio::net::{TcpStream, UnixStream};

use super::{
    tls::{Mode, Tls},
    url::ServerUrl,
};
use crate::{OpenError, pools::START_TIMEOUT};

/// The default time limit for connecting, if the URL has further hosts to try.
const NEXT_HOST_AFTER: Duration = Duration::from_secs(5);

/// Parameters of `psql`, with the values that need no further code.
const FIXED: [(&str, &[&str]); 4] = [
    ("ssl", &["true"]),
    ("client_encoding", &["UTF8", "UTF-8"]),
    ("gssencmode", &["disable", "prefer"]),
    ("channel_binding", &["disable", "prefer"]),
];

pub(super) struct Target {
    pub(super) protocol: Protocol,
    /// At least one.
    pub(super) addresses: Vec<Address>,
    pub(super) tls: Tls,
    pub(super) connect_timeout: Duration,
}

pub(super) enum Protocol {
    MySql { password: String },
    Postgres { needs_writer: bool },
}

pub(super) struct Address {
    /// The name that the certificate must have.
    pub(super) name: String,
    socket: Socket,
}

enum Socket {
    Tcp(String, u16),
    Unix(PathBuf),
}

impl Address {
    fn tcp(host: &str, port: u16) -> Self {
        let name = host.trim_matches(['[', ']']).to_owned();
        let socket = Socket::Tcp(name.clone(), port);
        Self { name, socket }
    }

    pub(super) fn is_unix_socket(&self) -> bool {
        matches!(self.socket, Socket::Unix(_))
    }

    pub(super) async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        match &self.socket {
            Socket::Unix(path) => Ok(Box::new(UnixStream::connect(path).await?)),
            Socket::Tcp(host, port) => {
                let stream = TcpStream::connect((host.as_str(), *port)).await?;
                stream.set_nodelay(true)?;
                Ok(Box::new(stream))
            }
        }
    }
}

impl Target {
    pub(super) fn mysql(url: &ServerUrl, options: &MySqlConnectOptions) -> Result<Self, OpenError> {
        let [authorities, certificate, key] =
            ["ssl-ca", "ssl-cert", "ssl-key"].map(|name| url.get(name).map(str::to_owned));
        let mode = match url.get("ssl-mode") {
            Some(mode) => Mode::parse(mode, Mode::MYSQL)?,
            None if authorities.is_some() => Mode::VerifyCa,
            None => Mode::Prefer,
        };
        if mode < Mode::VerifyCa && authorities.is_some() {
            let text = "ssl-ca has no effect: set ssl-mode=verify_identity";
            return Err(OpenError::configuration(text));
        }

        let mut address = Address::tcp(options.get_host(), options.get_port());
        if let Some(path) = options.get_socket() {
            address.socket = Socket::Unix(path.clone());
        }

        let password = url.password();
        Ok(Self {
            protocol: Protocol::MySql { password },
            addresses: vec![address],
            tls: Tls::new(mode, authorities, certificate, key)?,
            connect_timeout: seconds(url.get("connect-timeout"))?.unwrap_or(START_TIMEOUT),
        })
    }

    pub(super) fn postgres(url: &ServerUrl, options: &PgConnectOptions) -> Result<Self, OpenError> {
        for (name, supported) in FIXED {
            if let Some(value) = url.get(name)
                && !supported.iter().any(|it| it.eq_ignore_ascii_case(value))
            {
                let text = format!("{name} can only be {}", supported.join(" or "));
                return Err(OpenError::configuration(text));
            }
        }

        let attributes = setting(url, "target_session_attrs", "PGTARGETSESSIONATTRS");
        let needs_writer = matches!(attributes.as_deref(), Some("read-write" | "primary"));
        if !needs_writer && attributes.is_some_and(|value| value != "any") {
            let text = "target_session_attrs can only be any, read-write or primary";
            return Err(OpenError::configuration(text));
        }

        let addresses = postgres_addresses(url, options)?;
        let timeout = setting(url, "connect_timeout", "PGCONNECT_TIMEOUT");
        Ok(Self {
            protocol: Protocol::Postgres { needs_writer },
            tls: postgres_tls(url)?,
            connect_timeout: seconds(timeout.as_deref())?.unwrap_or(match addresses.len() {
                1 => START_TIMEOUT,
                _ => NEXT_HOST_AFTER,
            }),
            addresses,
        })
    }
}

fn postgres_addresses(
    url: &ServerUrl,
    options: &PgConnectOptions,
) -> Result<Vec<Address>, OpenError> {
    let only = match options.get_socket() {
        Some(directory) => directory.display().to_string(),
        None => options.get_host().to_owned(),
    };
    let hosts: Vec<&str> = url.get("host").unwrap_or(&only).split(',').collect();
    let ports: Option<Vec<u16>> = match url.get("port") {
        Some(ports) if ports.contains(',') => ports.split(',').map(|it| it.parse().ok()).collect(),
        Some(_) | None => Some(vec![options.get_port(); hosts.len()]),
    };

    let ip = setting(url, "hostaddr", "PGHOSTADDR");
    let ports = ports.filter(|ports| ports.len() == hosts.len());
    let ports = ports.filter(|_| ip.is_none() || hosts.len() == 1);
    let ports = ports.ok_or_else(|| {
        OpenError::configuration("several hosts need one port or a port each, and no hostaddr")
    })?;
    let addresses = hosts.into_iter().zip(ports).map(|(host, port)| {
        let mut address = Address::tcp(host, port);
        if let Some(ip) = &ip {
            address.socket = Socket::Tcp(ip.clone(), port);
        } else if host.starts_with('/') {
            address.socket = Socket::Unix(format!("{host}/.s.PGSQL.{port}").into());
        }
        address
    });
    Ok(addresses.collect())
}

fn postgres_tls(url: &ServerUrl) -> Result<Tls, OpenError> {
    let file = |name, variable, default| {
        setting(url, name, variable).or_else(|| {
            let path = env::home_dir()?.join(".postgresql").join(default);
            path.exists().then(|| path.display().to_string())
        })
    };
    let mut authorities = file("sslrootcert", "PGSSLROOTCERT", "root.crt");
    let trusts_system = authorities.take_if(|file| file == "system").is_some();

    let implied = (url.get("ssl") == Some("true")).then_some("require");
    let mode = url.get("sslmode").or(implied).map(str::to_owned);
    let mode = match mode.or_else(|| variable("PGSSLMODE")) {
        Some(mode) => Mode::parse(&mode, Mode::POSTGRES)?,
        None if trusts_system => Mode::VerifyFull,
        None => Mode::Prefer,
    };
    if trusts_system && mode != Mode::VerifyFull {
        let text = "sslrootcert=system needs sslmode=verify-full";
        return Err(OpenError::configuration(text));
    }

    if mode == Mode::Disable && url.get("sslrootcert").is_some() {
        let text = "sslrootcert has no effect: set sslmode=verify-full";
        return Err(OpenError::configuration(text));
    }

    let certificate = file("sslcert", "PGSSLCERT", "postgresql.crt");
    let key = file("sslkey", "PGSSLKEY", "postgresql.key");
    Tls::new(mode, authorities, certificate, key)
}

/// A parameter, or else the environment variable that `psql` reads for it.
fn setting(url: &ServerUrl, name: &str, fallback: &str) -> Option<String> {
    let value = url.get(name).map(str::to_owned);
    value.or_else(|| variable(fallback))
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reads a time limit for connecting. 0 stands for the default.
fn seconds(text: Option<&str>) -> Result<Option<Duration>, OpenError> {
    let seconds: u32 = text.unwrap_or("0").parse().map_err(|_| {
        OpenError::configuration("connect_timeout must be a whole number of seconds")
    })?;
    Ok((seconds > 0).then(|| Duration::from_secs(seconds.into())))
}
