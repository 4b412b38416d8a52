//! Checks of single settings, so that an error is reported before anything starts.

use std::net::Ipv6Addr;

use anyhow::{Result, bail, ensure};
use catena_redis::RedisUrl;
use catena_registry::{Endpoint, Error, Scheme, ServiceName, config::is_valid_name};
use catena_server::Url;
use catena_services::user::check_database_url;

pub(crate) fn namespace(text: &str) -> Result<()> {
    let error = || Error::BadName {
        what: "namespace",
        name: text.to_owned(),
    };
    ensure!(is_valid_name(text), error());
    Ok(())
}

pub(super) fn database(text: &str) -> Result<()> {
    check_database_url(text).map_err(anyhow::Error::msg)
}

/// The URL of a Redis server; `None` if it is empty.
pub(crate) fn redis(text: &str) -> Result<Option<RedisUrl>> {
    if text.is_empty() {
        return Ok(None);
    }
    let url = RedisUrl::from(text.to_owned());
    url.check()?;
    Ok(Some(url))
}

/// Ids of instances follow the same rules as service names. Without an id, one is generated.
pub(super) fn instance_id(text: &str) -> Result<()> {
    if !text.is_empty() {
        ServiceName::new(text)?;
    }
    Ok(())
}

pub(super) fn advertised_address(text: &str) -> Result<()> {
    if !text.is_empty() {
        Endpoint::at(Scheme::Grpc, text)?;
    }
    Ok(())
}

/// The address of a service, `host:port`. Without a host, it means all addresses of this machine,
/// which is an error unless other machines may have access.
pub(super) fn listen_address(text: &str, allows_remote: bool) -> Result<String> {
    let url = match text.rsplit_once(':') {
        Some(("", port)) => format!("http://:{port}"),
        // An IPv6 address can be written without brackets.
        Some((host, port)) if host.parse::<Ipv6Addr>().is_ok() => format!("[{host}]:{port}"),
        Some(_) | None => text.to_owned(),
    };
    match url.parse() {
        Ok(Url::Http { host, port }) if host.is_empty() => {
            ensure!(
                allows_remote,
                "without a host, other machines could reach the service without authentication: turn it on with --auth, add the host, as in \
                 127.0.0.1:{port}, or allow access with --insecure"
            );
            Ok(format!("0.0.0.0:{port}"))
        }
        Ok(url @ Url::Http { .. }) => Ok(url.address()),
        Ok(Url::Unix { .. }) | Err(_) => {
            bail!("expected a host and a port, such as 127.0.0.1:8080")
        }
    }
}
