//! Bootstrap: determines the identity of a member. It is read from the data directory, computed
//! from `--initial-cluster` in a new cluster, or requested from the members of a running cluster.

use std::{collections::BTreeMap, path::Path, time::Duration};

use catena_raft::{
    id,
    identity::{self, Identity},
    transport, wal_dir,
};
use catena_runtime::Runtime;
use catena_store::Member;
use catena_tls::TlsContext;

use super::StartError;
use crate::config::{InitialState, ServerConfig};

/// Timeout for the answer of each member when joining a running cluster.
const DISCOVER_TIMEOUT: Duration = Duration::from_secs(5);

/// The identity of this member. `initial_members` is set if the cluster may still have to be
/// initialised.
pub(crate) struct Bootstrap {
    pub(crate) identity: Identity,
    pub(crate) initial_members: Option<Vec<Member>>,
}

/// Determines the identity of this member, creates the data directory if there is none, and checks
/// that the log directory belongs to it.
pub(crate) async fn open_directories(
    config: &ServerConfig,
    tls: &TlsContext,
    log_dir: Option<&Path>,
    runtime: &Runtime,
) -> Result<Bootstrap, StartError> {
    let disk = runtime.disk.as_ref();
    if let Some(log_dir) = log_dir
        && identity::read(disk, &config.data_dir)?.is_none()
    {
        wal_dir::check_unused(disk, log_dir)?;
    }
    let bootstrapped = bootstrap(config, tls, runtime).await?;
    wal_dir::claim(disk, &config.data_dir, log_dir, &bootstrapped.identity)?;
    Ok(bootstrapped)
}

/// Determines the identity of this member, and creates the data directory if there is none.
async fn bootstrap(
    config: &ServerConfig,
    tls: &TlsContext,
    runtime: &Runtime,
) -> Result<Bootstrap, StartError> {
    let existing = identity::read(runtime.disk.as_ref(), &config.data_dir)?;
    let initial_members = initial_members(config);
    let cluster_id = id::cluster_id(&initial_members.iter().map(|m| m.id).collect::<Vec<_>>());
    if let Some(identity) = existing {
        // Once there is data, the bootstrap flags have no effect, unless the member stopped before
        // the cluster was initialised.
        let matches_initial_cluster = identity.cluster_id == cluster_id
            && initial_members
                .iter()
                .any(|member| member.id == identity.member_id);
        return Ok(Bootstrap {
            identity,
            initial_members: matches_initial_cluster.then_some(initial_members),
        });
    }

    match config.initial_state {
        InitialState::New => {
            let (own, _) = founder_ids(config)?;
            Ok(Bootstrap {
                identity: identity::open(runtime, &config.data_dir, cluster_id, own)?,
                initial_members: Some(initial_members),
            })
        }
        InitialState::Existing => {
            let identity = join_cluster(config, tls, runtime).await?;
            Ok(Bootstrap {
                identity,
                initial_members: None,
            })
        }
    }
}

/// The id of this member in a new cluster, and the ids of all its first members.
pub fn founder_ids(config: &ServerConfig) -> Result<(u64, Vec<u64>), StartError> {
    let members = initial_members(config);
    let is_own = |member: &&Member| match member.name.is_empty() {
        true => member.peer_urls == config.advertise_peer,
        false => member.name == config.name,
    };
    let own = members.iter().find(is_own);
    let own = own.ok_or_else(|| StartError::NotInCluster(config.name.clone()))?;
    Ok((own.id, members.iter().map(|member| member.id).collect()))
}

/// The members in `initial_cluster`, which lists a member with several peer URLs once per URL. Here
/// each member occurs once. Its URLs are sorted, as in etcd: each first member writes the first log
/// entry by itself, and these entries must be equal. Each URL without a name is a member.
fn initial_members(config: &ServerConfig) -> Vec<Member> {
    let mut urls: BTreeMap<(&str, Option<&str>), Vec<String>> = BTreeMap::new();
    for (name, url) in &config.initial_cluster {
        let key = (name.as_str(), name.is_empty().then_some(url.as_str()));
        urls.entry(key).or_default().push(url.clone());
    }
    urls.values_mut().for_each(|urls| urls.sort_unstable());
    let initial_member = |((name, _), peer_urls): ((&str, _), Vec<String>)| Member {
        id: id::member_id(&peer_urls, &config.token, None),
        name: name.to_owned(),
        peer_urls,
        ..Member::default()
    };
    urls.into_iter().map(initial_member).collect()
}

/// Asks the running cluster for the cluster id, and for the id that it gave this member in `member
/// add`.
async fn join_cluster(
    config: &ServerConfig,
    tls: &TlsContext,
    runtime: &Runtime,
) -> Result<Identity, StartError> {
    let own = &config.advertise_peer;
    let others: Vec<String> = config
        .initial_cluster
        .iter()
        .map(|(_, url)| url.clone())
        .filter(|url| !own.contains(url))
        .collect();

    let cluster = transport::discover(&others, own, tls, DISCOVER_TIMEOUT)
        .await
        .map_err(|error| StartError::Discover(error.to_string()))?;
    let added = cluster.member_at(own);
    let added = added.ok_or_else(|| StartError::NotAdded(own.join(",")))?;
    cluster
        .check_new(added.id)
        .map_err(|error| StartError::LostData(error.to_string()))?;
    Ok(identity::open(
        runtime,
        &config.data_dir,
        cluster.cluster_id,
        added.id,
    )?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_with_several_urls_is_one_member() {
        let mut config = ServerConfig::new("a", "unused");
        let pair = |name: &str, url: &str| (name.to_owned(), url.to_owned());
        config.initial_cluster = vec![
            pair("b", "http://b:1"),
            pair("a", "http://a:1"),
            pair("a", "http://a:2"),
        ];
        let initial_members = initial_members(&config);
        let urls: Vec<_> = initial_members
            .iter()
            .map(|m| (m.name.as_str(), m.peer_urls.len()))
            .collect();
        assert_eq!(urls, [("a", 2), ("b", 1)]);
    }

    #[test]
    fn order_of_urls_does_not_matter() {
        let members = |urls: [&str; 2]| {
            let mut config = ServerConfig::new("a", "unused");
            let pair = |url: &str| ("a".to_owned(), url.to_owned());
            config.initial_cluster = urls.map(pair).to_vec();
            initial_members(&config)
        };
        assert_eq!(
            members(["http://a:1", "http://a:2"]),
            members(["http://a:2", "http://a:1"])
        );
    }

    #[tokio::test]
    async fn new_member_must_be_in_initial_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = ServerConfig::new("a", dir.path());
        config.name = "other".to_owned();
        let refused = bootstrap(&config, &TlsContext::default(), &Runtime::system()).await;
        assert!(matches!(refused.err(), Some(StartError::NotInCluster(name)) if name == "other"));
    }

    #[tokio::test]
    async fn existing_member_ignores_bootstrap_flags() {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Runtime::system();
        let mut config = ServerConfig::new("a", dir.path());
        let first = bootstrap(&config, &TlsContext::default(), &runtime)
            .await
            .unwrap();
        assert_eq!(first.identity.member_id, 0x8e9e_05c5_2164_694d);
        assert_eq!(first.identity.cluster_id, 0xcdf8_1819_4e3a_8c32);

        assert!(
            bootstrap(&config, &TlsContext::default(), &runtime)
                .await
                .unwrap()
                .initial_members
                .is_some()
        );
        config.token = "another".to_owned();

        let again = bootstrap(&config, &TlsContext::default(), &runtime)
            .await
            .unwrap();
        assert_eq!(again.identity, first.identity);
        assert!(again.initial_members.is_none());
    }
}
