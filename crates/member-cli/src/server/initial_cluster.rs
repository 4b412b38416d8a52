//! Checks of the initial cluster, made when a member starts for the first time.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{SocketAddr, ToSocketAddrs},
    path::Path,
};

use catena_server::{ServerConfig, Url};
use catena_text::MemberUrl;
use tracing::warn;

use crate::config::auto_tls;

/// etcd's checks before a new member starts, with etcd's error texts. A member that has data skips
/// them: its data says which cluster it belongs to.
pub fn check_initial_cluster(config: &ServerConfig) -> Result<(), String> {
    let cluster = peer_urls_by_member(config)?;
    if cluster.is_empty() {
        return Err("initial cluster unset and no discovery URL found".to_owned());
    }
    let own = cluster.get(config.name.as_str()).ok_or_else(|| {
        format!(
            "couldn't find local name \"{}\" in the initial cluster configuration",
            config.name
        )
    })?;
    check_duplicate_urls(config)?;
    check_advertised_urls(config, own)
}

/// The peer URLs of each member, sorted.
fn peer_urls_by_member(config: &ServerConfig) -> Result<BTreeMap<&str, BTreeSet<String>>, String> {
    let mut cluster: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (name, url) in &config.initial_cluster {
        if url.is_empty() {
            return Err(format!(
                "error setting up initial cluster: empty URL given for \"{name}\""
            ));
        }
        let url: MemberUrl = url
            .trim()
            .parse()
            .map_err(|error| format!("error setting up initial cluster: {error}"))?;
        cluster.entry(name).or_default().insert(url.to_string());
    }
    Ok(cluster)
}

fn check_duplicate_urls(config: &ServerConfig) -> Result<(), String> {
    let mut seen = BTreeSet::new();
    match config
        .initial_cluster
        .iter()
        .all(|(_, url)| seen.insert(url.trim()))
    {
        true => Ok(()),
        false => Err(format!(
            "initial cluster {} has duplicate url",
            format_cluster(&config.initial_cluster)
        )),
    }
}

fn format_cluster(cluster: &[(String, String)]) -> String {
    let pairs: Vec<String> = cluster
        .iter()
        .map(|(name, url)| format!("{name}={url}"))
        .collect();
    pairs.join(",")
}

/// The URLs that `--initial-cluster` lists for this member must be those that it advertises. They
/// are compared as text, then by the addresses that they resolve to.
fn check_advertised_urls(config: &ServerConfig, own: &BTreeSet<String>) -> Result<(), String> {
    let advertised: BTreeSet<String> = config.advertise_peer.iter().cloned().collect();
    if *own == advertised || resolve(own).is_some_and(|own| resolve(&advertised) == Some(own)) {
        return Ok(());
    }

    let name = &config.name;
    let format_urls = |urls: Vec<&String>| {
        let urls: Vec<String> = urls
            .into_iter()
            .map(|url| format!("{name}={url}"))
            .collect();
        urls.join(",")
    };

    let all: Vec<&str> = advertised.iter().map(String::as_str).collect();
    let missing: Vec<&String> = own.difference(&advertised).collect();
    if !missing.is_empty() {
        return Err(format!(
            "--initial-cluster has {} but missing from --initial-advertise-peer-urls={}",
            format_urls(missing),
            all.join(",")
        ));
    }

    let extra: Vec<&str> = advertised.difference(own).map(String::as_str).collect();
    Err(format!(
        "--initial-advertise-peer-urls has {} but missing from --initial-cluster={}",
        extra.join(","),
        format_urls(own.iter().collect())
    ))
}

/// The addresses that the URLs resolve to, and whether they use TLS; `None` if any URL has no
/// address.
fn resolve(urls: &BTreeSet<String>) -> Option<BTreeSet<(SocketAddr, bool)>> {
    let mut addresses = BTreeSet::new();
    for url in urls {
        let url: MemberUrl = url.parse().ok()?;
        let Url::Http { host, port } = url.socket else {
            return None;
        };
        let address = (host.as_str(), port).to_socket_addrs().ok()?.next()?;
        addresses.insert((address, url.is_tls));
    }
    Some(addresses)
}

/// Logs etcd's warning for each unknown file in the data directory, which hints at a wrong
/// directory.
pub(crate) fn warn_about_unknown_files(data_dir: &Path) {
    let Ok(entries) = std::fs::read_dir(data_dir) else {
        return;
    };

    for entry in entries.flatten().filter(|entry| {
        ["member", auto_tls::DIRECTORY, crate::heal::HISTORY]
            .iter()
            .all(|name| entry.file_name() != *name)
            && !entry
                .file_name()
                .to_string_lossy()
                .starts_with("member.damaged")
    }) {
        warn!(
            filename = %entry.file_name().to_string_lossy(),
            data_dir = %data_dir.display(),
            "found invalid file under data directory"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(cluster: &str, advertise: &str) -> ServerConfig {
        let mut config = ServerConfig::new("a", "a.etcd");
        config.initial_cluster = crate::config::parse_initial_cluster(cluster);
        config.advertise_peer = advertise.split(',').map(str::to_owned).collect();
        config
    }

    #[test]
    fn matching_initial_cluster_is_accepted() {
        for (cluster, advertise) in [
            (
                "a=http://127.0.0.1:1,b=http://127.0.0.1:2",
                "http://127.0.0.1:1",
            ),
            (
                "a=http://127.0.0.1:2,a=http://127.0.0.1:1",
                "http://127.0.0.1:1,http://127.0.0.1:2",
            ),
            ("a=HTTP://127.0.0.1:1 ", "http://127.0.0.1:1"),
            ("a=127.0.0.1:1", "http://127.0.0.1:1"),
            // The texts differ, but the addresses are equal.
            ("a=http://[::1]:1", "http://[0:0:0:0:0:0:0:1]:1"),
        ] {
            assert_eq!(
                check_initial_cluster(&config(cluster, advertise)),
                Ok(()),
                "{cluster}"
            );
        }
    }

    #[test]
    fn invalid_initial_cluster_returns_the_error_of_etcd() {
        for (cluster, advertise, error) in [
            (
                "",
                "http://x:1",
                "initial cluster unset and no discovery URL found",
            ),
            (
                "b=http://127.0.0.1:1",
                "http://127.0.0.1:1",
                "couldn't find local name \"a\" in the initial cluster configuration",
            ),
            (
                "a=http://127.0.0.1:1,b=http://127.0.0.1:1",
                "http://127.0.0.1:1",
                "initial cluster a=http://127.0.0.1:1,b=http://127.0.0.1:1 has duplicate url",
            ),
            (
                "a=http://127.0.0.1:1",
                "http://127.0.0.1:2",
                "--initial-cluster has a=http://127.0.0.1:1 but missing from --initial-advertise-peer-urls=http://127.0.0.1:2",
            ),
            (
                "a=http://127.0.0.1:1",
                "http://127.0.0.1:1,http://127.0.0.1:2",
                "--initial-advertise-peer-urls has http://127.0.0.1:2 but missing from --initial-cluster=a=http://127.0.0.1:1",
            ),
            (
                "a",
                "http://x:1",
                "error setting up initial cluster: empty URL given for \"a\"",
            ),
            (
                "a=127.0.0.1",
                "http://127.0.0.1:1",
                "error setting up initial cluster: URL scheme must be http, https, unix, or unixs: 127.0.0.1",
            ),
        ] {
            assert_eq!(
                check_initial_cluster(&config(cluster, advertise)).unwrap_err(),
                error
            );
        }
    }
}
