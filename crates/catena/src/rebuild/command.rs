//! The arguments and the steps of the command.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result, ensure};

use super::{cluster::Cluster, directory::Directory};
use crate::{
    remote_store::{RemoteStore, TlsFiles},
    server::shell_quoted,
};

/// Arguments of `catena rebuild`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RebuildOptions {
    /// The data directory of the member to rebuild
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,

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
    format!("catena rebuild --data-dir {}", shell_quoted(data_dir))
}

/// Runs `catena rebuild`.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn run(options: &RebuildOptions) -> Result<ExitCode> {
    let directory = Directory::open(&options.data_dir)?;
    let old = directory.identity;
    let store = RemoteStore::new(&options.endpoints, options.tls.clone())?;
    let cluster = Cluster::new(store.connect()?, old.cluster_id);
    let members = cluster.members().await?;
    let listed = members.iter().find(|member| member.id == old.member_id);
    if listed.is_some_and(|member| member.name.is_empty()) && directory.is_unused() {
        crate::print("the member has no data yet: start it as before");
        return Ok(ExitCode::SUCCESS);
    }
    ensure!(
        members
            .iter()
            .any(|member| member.id != old.member_id && !member.is_learner),
        "there is no other member to get the data from: restore a snapshot with `catena restore`"
    );
    let seat = directory.remember_seat(listed)?;
    cluster.check_leader(old.member_id).await?;
    let replaced = async {
        cluster.remove(old.member_id).await?;
        crate::print(&format!("removed member {:x}", old.member_id));
        let _lock = directory.wait_for_exit().await?;
        cluster.check_leader(old.member_id).await?;
        let id = cluster.add(&seat).await?;
        crate::print(&format!("added it again as member {id:x}"));
        let alarms = cluster.clear_alarms_of_removed().await?;
        for aside in directory.replace(id)? {
            crate::print(&format!("the old files are in {}", aside.display()));
        }
        anyhow::Ok(alarms)
    };
    let alarms = replaced.await;
    let alarms = alarms.context("the member is not rebuilt yet; run the same command again")?;
    for id in alarms {
        crate::print(&format!(
            "the alarm CORRUPT of member {id:x} remains; when no member is corrupt, clear it with \
             `etcdctl alarm disarm`"
        ));
    }
    crate::print("start the member as before; it receives its data from the others");
    Ok(ExitCode::SUCCESS)
}
