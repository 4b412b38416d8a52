//! The arguments and the steps of the command.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result, anyhow};
use catena_api::etcd::etcdserverpb as pb;
use catena_terminal::PROGRAM;

use super::{
    cluster::{Cluster, refusal_of_credentials},
    decide::{self, Seat, Target},
    directory::Directory,
};
use crate::{
    remote_store::{RemoteStore, TlsFiles},
    server::shell_quoted,
};

/// The credentials that the command needs in a cluster with authentication.
pub(crate) const CREDENTIALS_ADVICE: &str = "the command needs the role root: use the certificate of such a user, or replace \
     --endpoints by CATENA_ENDPOINTS with root:PASSWORD@ before each host";

/// Arguments of `catena rebuild`.
#[derive(clap::Args, Clone, Debug)]
pub struct RebuildOptions {
    /// The data directory of the member to rebuild
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

    /// The member's --wal-dir; needed only if the data directory is lost or damaged
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,

    /// The member's peer URLs, separated by commas; needed only if the data directory is lost or
    /// damaged
    #[arg(long, value_name = "URLS", value_delimiter = ',')]
    peer_urls: Vec<String>,

    /// Client URLs of the other members, separated by commas; with authentication, as
    /// https://root:PASSWORD@HOST:PORT
    #[arg(
        long,
        env = "CATENA_ENDPOINTS",
        hide_env_values = true,
        value_name = "URLS"
    )]
    endpoints: String,

    #[command(flatten)]
    tls: TlsFiles,
}

/// The command that rebuilds the member with this directory, without `--endpoints`.
pub(crate) fn command_line(data_dir: &Path) -> String {
    let data_dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    format!("{PROGRAM} rebuild --data-dir {}", shell_quoted(data_dir))
}

/// Runs `catena rebuild`.
#[tokio::main(flavor = "current_thread")]
pub async fn run(options: &RebuildOptions) -> Result<ExitCode> {
    rebuild(options)
        .await
        .map_err(|error| match refusal_of_credentials(&error) {
            Some(refusal) => anyhow!("{refusal}; {CREDENTIALS_ADVICE}"),
            None => error,
        })
}

async fn rebuild(options: &RebuildOptions) -> Result<ExitCode> {
    let mut directory = Directory::open(&options.data_dir, !options.peer_urls.is_empty())?;
    let cluster_id = directory.identity.map(|identity| identity.cluster_id);
    let target = Target {
        id: directory.identity.map(|identity| identity.member_id),
        peer_urls: options.peer_urls.clone(),
        has_files: directory.has_files(),
    };

    let store = RemoteStore::new(&options.endpoints, options.tls.clone())?;
    let cluster = Cluster::connect(store.connect()?, cluster_id).await?;
    let members = cluster.members().await?;

    let listed = target.find(&members)?;
    let is_new = |member: &pb::Member| Some(member.id) == target.id && member.name.is_empty();
    if listed.is_some_and(is_new) && directory.is_unused() {
        crate::print("the member has no data yet: start it as before");
        return Ok(ExitCode::SUCCESS);
    }

    decide::check_source(&members, listed)?;
    let seat = target.seat(listed, directory.saved_seat()?)?;
    let old = listed.map_or(seat.member_id, |member| member.id);
    if let Some(wal_dir) = &options.wal_dir {
        directory.use_wal_dir(wal_dir, cluster.id, seat.member_id)?;
    }
    cluster.check_leader(old).await?;

    directory.save(&seat)?;
    let alarms = replace(&cluster, &directory, listed, &seat)
        .await
        .context("the member is not rebuilt yet; run the same command again")?;

    for id in alarms {
        crate::print(&format!(
            "the alarm CORRUPT of member {id:x} remains; when no member is corrupt, clear it with \
             `{PROGRAM} etcdctl alarm disarm`"
        ));
    }
    crate::print("start the member as before; it receives its data from the others");
    Ok(ExitCode::SUCCESS)
}

/// The steps that change the cluster and the files. Returns the member ids of the remaining alarms.
async fn replace(
    cluster: &Cluster,
    directory: &Directory,
    listed: Option<&pb::Member>,
    seat: &Seat,
) -> Result<Vec<u64>> {
    let old = listed.map_or(seat.member_id, |member| member.id);
    if listed.is_some() {
        cluster.remove(old).await?;
        crate::print(&format!("removed member {old:x}"));
    }
    let _lock = directory.wait_for_exit().await?;

    cluster.check_leader(old).await?;
    let id = cluster.add(seat).await?;
    crate::print(&format!("added it again as member {id:x}"));
    let alarms = cluster.clear_alarms_of_removed().await?;

    for aside in directory.replace(cluster.id, id)? {
        crate::print(&format!("the old files are in {}", aside.display()));
    }
    Ok(alarms)
}
