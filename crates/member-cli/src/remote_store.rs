//! [`RemoteStore`]: a store in other processes, which can use TLS and passwords.

use std::{fmt, net::SocketAddr};

use anyhow::{Context, Result, anyhow};
use catena_client::Remote;
pub use catena_etcdctl::{PERMISSION_DENIED, TlsFiles};

use crate::config::syntax;

/// The address of a store, and its TLS files. `Display` shows the address without passwords.
#[derive(Clone)]
pub struct RemoteStore {
    /// URLs, which can contain a user and a password.
    pub endpoints: Vec<String>,
    /// The files for `https` endpoints.
    pub tls: TlsFiles,
}

impl RemoteStore {
    /// As in etcdctl, endpoints without a scheme use TLS if any of the files is set, and the files
    /// have no effect on `http://`.
    pub fn new(endpoints: &str, tls: TlsFiles) -> Result<Self> {
        let endpoints = syntax::parse_endpoints(endpoints);
        let endpoints = endpoints.map_err(|error| anyhow!("--endpoints: {error}"))?;
        let default_scheme = if tls.is_any_set() { "https" } else { "http" };
        let with_scheme = |endpoint: String| match endpoint.contains("://") {
            true => endpoint,
            false => format!("{default_scheme}://{endpoint}"),
        };
        let endpoints = endpoints.into_iter().map(with_scheme).collect();
        Ok(Self { endpoints, tls })
    }

    /// Whether any endpoint is `https`.
    pub fn uses_tls(&self) -> bool {
        let mut endpoints = self.endpoints.iter();
        endpoints.any(|endpoint| endpoint.starts_with("https://"))
    }

    /// Whether all endpoints are on a loopback address.
    pub fn is_on_loopback(&self) -> bool {
        self.endpoints.iter().all(|endpoint| {
            let address = endpoint.rsplit(['/', '@']).find(|part| !part.is_empty());
            let address = address.unwrap_or_default();
            let parsed = address.parse::<SocketAddr>();
            address.starts_with("localhost:") || parsed.is_ok_and(|it| it.ip().is_loopback())
        })
    }

    /// The store at only one of its endpoints.
    pub fn member(&self, endpoint: &str) -> Self {
        Self {
            endpoints: vec![endpoint.to_owned()],
            tls: self.tls.clone(),
        }
    }

    /// Creates the client. The store need not answer yet.
    pub fn connect(&self) -> Result<Remote> {
        let builder = self.tls.apply(Remote::builder(&self.endpoints))?;
        let remote = builder.connect();
        remote.with_context(|| format!("--endpoints {self}"))
    }
}

impl fmt::Display for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let endpoints = self.endpoints.iter();
        let shown = endpoints.map(|endpoint| catena_text::without_user(endpoint));
        f.write_str(&shown.collect::<Vec<_>>().join(","))
    }
}

impl fmt::Debug for RemoteStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn store(endpoints: &str, cacert: &str) -> Result<RemoteStore> {
        let cacert = cacert.to_owned();
        RemoteStore::new(
            endpoints,
            TlsFiles {
                cacert,
                ..TlsFiles::default()
            },
        )
    }

    #[test]
    fn passwords_are_not_shown() {
        let store = store("https://ann:secret@a:1,b:2", "ca.pem").unwrap();
        assert_eq!(store.endpoints, ["https://ann:secret@a:1", "https://b:2"]);
        assert_eq!(store.to_string(), "https://a:1,https://b:2");
        assert_eq!(format!("{store:?}"), "https://a:1,https://b:2");
    }

    #[test]
    fn files_turn_on_tls_only_for_endpoints_without_a_scheme() {
        for (endpoints, cacert, expected) in [
            ("http://a:1", "ca.pem", "http://a:1"),
            ("a:1,b:2", "ca.pem", "https://a:1,https://b:2"),
            ("a:1,b:2", "", "http://a:1,http://b:2"),
            ("https://a:1", "", "https://a:1"),
        ] {
            let store = store(endpoints, cacert).unwrap();
            assert_eq!(store.to_string(), expected, "{endpoints} {cacert}");
        }
    }
}
