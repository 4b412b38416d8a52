//! Creates a member's data directory from a snapshot file, with etcdutl's flags.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Result, anyhow};
use catena_raft::{
    id,
    restore::{Restore, restore},
};
use catena_runtime::Runtime;
use catena_server::ServerConfig;
use catena_store::{Member, backend::Engine, bbolt::DigestCheck};
use tracing::info;

use super::input;
use crate::{config, server::check_initial_cluster};

/// etcdutl's flags, and the storage engine.
#[derive(clap::Args, Clone, Debug)]
pub struct RestoreOptions {
    /// The snapshot file, from Catena or etcd
    file: PathBuf,

    /// Name of the member
    #[arg(long, default_value = "default")]
    name: String,

    /// All members of the new cluster, as NAME=URL,NAME=URL; restore the same file with the same
    /// list on every member
    #[arg(long, default_value = "default=http://localhost:2380")]
    initial_cluster: String,

    /// Token of the new cluster; a different token gives the cluster and its members different ids
    #[arg(long, default_value = "etcd-cluster")]
    initial_cluster_token: String,

    /// Peer URLs of this member, as listed in --initial-cluster
    #[arg(long, default_value = "http://localhost:2380")]
    initial_advertise_peer_urls: String,

    /// The data directory to create; must be absent or empty [default: NAME.etcd]
    #[arg(long)]
    data_dir: Option<PathBuf>,

    /// Separate directory for the write-ahead log; start the member with the same --wal-dir
    #[arg(long)]
    wal_dir: Option<PathBuf>,

    /// Skip the check of the file's SHA-256 hash; needed for a file that was copied from a data
    /// directory, because such a file has no hash
    #[arg(long)]
    skip_hash_check: bool,

    /// Raise the revision of the new cluster by this number, so that clients never see it go back
    #[arg(long, default_value_t = 0)]
    bump_revision: u64,

    /// Mark all revisions before the raised one as compacted; required with --bump-revision
    #[arg(long)]
    mark_compacted: bool,

    /// Has no effect: no file is mapped into memory
    #[arg(long, hide = true)]
    initial_memory_map_size: Option<u64>,

    /// Storage engine for the applied state
    #[arg(long, default_value = "redb", value_parser = ["redb", "sled"])]
    storage_engine: String,
}

/// Flags that contradict each other.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct BadArguments(&'static str);

#[tokio::main(flavor = "current_thread")]
pub(super) async fn run(options: &RestoreOptions) -> Result<()> {
    if (options.bump_revision > 0) != options.mark_compacted {
        // etcdutl's text, which calls the flag --revision-bump.
        return Err(BadArguments("--mark-compacted required if --revision-bump > 0").into());
    }

    let data_dir = options.data_dir.clone();
    let data_dir = data_dir.unwrap_or_else(|| PathBuf::from(format!("{}.etcd", options.name)));
    let target = target(options, data_dir.clone()).map_err(|error| anyhow!(error))?;
    let (path, dir) = (options.file.display(), data_dir.display());
    info!(%path, data_dir = %dir, "restoring snapshot");

    let digest = match options.skip_hash_check {
        true => DigestCheck::Skipped,
        false => DigestCheck::Required,
    };
    let file = input::open(&options.file, digest)?;

    for member in &target.members {
        info!(
            cluster_id = format!("{:x}", target.cluster_id),
            added_peer_id = format!("{:x}", member.id),
            added_peer_peer_urls = ?member.peer_urls,
            "added member"
        );
    }

    let runtime = Runtime::system();
    restore(&runtime, target, file).await?;
    info!(%path, data_dir = %dir, "restored snapshot");
    Ok(())
}

/// The member that the flags describe, checked as at a member's first start.
fn target(options: &RestoreOptions, data_dir: PathBuf) -> Result<Restore, String> {
    let mut config = ServerConfig::new(options.name.clone(), Path::new("unused"));
    config.initial_cluster = config::parse_initial_cluster(&options.initial_cluster);

    let advertised = options.initial_advertise_peer_urls.split(',');
    config.advertise_peer = advertised.map(|url| url.trim().to_owned()).collect();
    config.token.clone_from(&options.initial_cluster_token);
    config.engine = Engine::from_name(&options.storage_engine).unwrap_or_default();

    Ok(Restore {
        wal_dir: options
            .wal_dir
            .clone()
            .filter(|dir| !dir.as_os_str().is_empty()),
        revision_bump: i64::try_from(options.bump_revision)
            .map_err(|_| "--bump-revision is too large".to_owned())?,
        ..new_member(&config, data_dir)?
    })
}

/// A member of the initial cluster, with its log in `data_dir`.
pub(super) fn new_member(config: &ServerConfig, data_dir: PathBuf) -> Result<Restore, String> {
    check_initial_cluster(config)?;
    let mut urls: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (name, url) in &config.initial_cluster {
        urls.entry(name).or_default().push(url.trim().to_owned());
    }

    // Each member is restored by itself, and all must have the same state.
    urls.values_mut().for_each(|urls| urls.sort_unstable());

    let members: Vec<Member> = urls
        .into_iter()
        .map(|(name, peer_urls)| Member {
            id: id::member_id(&peer_urls, &config.token, None),
            name: name.to_owned(),
            peer_urls,
            ..Member::default()
        })
        .collect();

    let ids: Vec<u64> = members.iter().map(|member| member.id).collect();
    let own = members.iter().find(|member| member.name == config.name);
    Ok(Restore {
        data_dir,
        wal_dir: None,
        engine: config.engine,
        cluster_id: id::cluster_id(&ids),
        member_id: own.map_or(0, |member| member.id),
        members,
        revision_bump: 0,
    })
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: RestoreOptions,
    }

    fn options(arguments: &[&str]) -> RestoreOptions {
        Line::parse_from([&["restore", "file"], arguments].concat()).options
    }

    #[test]
    fn ids_match_those_of_a_new_cluster_with_the_same_list() {
        let target = target(&options(&[]), "dir".into()).unwrap();
        assert_eq!(target.member_id, 0x8e9e_05c5_2164_694d);
        assert_eq!(target.cluster_id, 0xcdf8_1819_4e3a_8c32);
        assert_eq!(target.members.len(), 1);
    }

    #[test]
    fn member_missing_in_initial_cluster_is_rejected() {
        let error = target(&options(&["--name", "foo"]), "dir".into()).unwrap_err();
        assert_eq!(
            error,
            "couldn't find local name \"foo\" in the initial cluster configuration"
        );
    }

    #[test]
    fn bump_revision_requires_mark_compacted() {
        for flags in [&["--bump-revision=5"][..], &["--mark-compacted"]] {
            assert!(run(&options(flags)).unwrap_err().is::<BadArguments>());
        }
    }
}
