//! Adds a machine to the members of a running cluster.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use catena_api::{
    errors,
    etcd::{etcdserverpb as pb, etcdserverpb::cluster_client::ClusterClient},
};
use catena_client::{Error, Remote, Retry};
use catena_member_cli::remote_store::RemoteStore;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::{
    host::Host,
    machine::{self, InitialCluster, PEER_PORT},
};

/// A cluster refuses new members during an election, and for some seconds after a member has
/// connected.
const ADD_TIMEOUT: Duration = Duration::from_secs(30);

const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Adds the member, unless it was added before and has not started yet.
#[tokio::main(flavor = "current_thread")]
pub(super) async fn add(store: &RemoteStore, host: &Host) -> Result<InitialCluster> {
    let (remote, url) = (store.connect()?, host.url(PEER_PORT));
    let deadline = Instant::now() + ADD_TIMEOUT;
    let mut is_reported = false;
    let members = loop {
        match add_if_missing(&remote, &url).await {
            Err(error) if may_pass(&error) && Instant::now() < deadline => {
                if !std::mem::replace(&mut is_reported, true) {
                    report_wait(store, &error).await;
                }
                sleep(RETRY_PAUSE).await;
            }
            members => break members,
        }
    };
    let members = members.with_context(|| {
        format!("cannot add {host} to the cluster at {store}, all of whose members must run")
    })?;
    let mut entries = vec![machine::entry(host)];
    for member in members {
        let id = format!("{:x}", member.id);
        if member.peer_urls.contains(&url) {
            ensure!(
                member.name.is_empty(),
                "{host} is a member already: to replace it, first run `catena etcdctl member remove {id}`"
            );
            continue;
        }
        // A member has no name before its first start.
        let name = match member.name.is_empty() {
            true => id,
            false => member.name,
        };
        entries.extend(member.peer_urls.iter().map(|url| format!("{name}={url}")));
    }
    Ok(InitialCluster {
        members: entries,
        token: None,
    })
}

/// Prints the cause of the wait, and the machines that do not answer.
async fn report_wait(store: &RemoteStore, error: &Error) {
    crate::print_to_stderr(format_args!(
        "waiting up to {ADD_TIMEOUT:?} for the cluster: {error}"
    ));
    let probes = store.endpoints.iter().map(|endpoint| async move {
        let mut machine = store.clone();
        machine.endpoints = vec![endpoint.clone()];
        if let Ok(remote) = machine.connect()
            && let Err(error) = list(&remote).await
        {
            crate::print_to_stderr(format_args!("{machine} does not answer: {error}"));
        }
    });
    join_all(probes).await;
}

fn may_pass(error: &Error) -> bool {
    error.is_transient() || error.is(errors::UNHEALTHY) || error.is(errors::PEER_URL_EXISTS)
}

async fn list(remote: &Remote) -> Result<Vec<pb::Member>, Error> {
    // After an earlier attempt, a cluster that had one member has no quorum.
    let request = pb::MemberListRequest {
        linearizable: false,
    };
    let listed = remote.call(Retry::Always, request, |channel, request| async move {
        ClusterClient::new(channel).member_list(request).await
    });
    Ok(listed.await?.members)
}

/// Returns all members.
async fn add_if_missing(remote: &Remote, url: &str) -> Result<Vec<pb::Member>, Error> {
    let members = list(remote).await?;
    let mut urls = members.iter().flat_map(|member| &member.peer_urls);
    if urls.any(|known| known == url) {
        return Ok(members);
    }
    let request = pb::MemberAddRequest {
        peer_urls: vec![url.to_owned()],
        is_learner: false,
    };
    let added = remote.call(Retry::IfUnsent, request, |channel, request| async move {
        ClusterClient::new(channel).member_add(request).await
    });
    Ok(added.await?.members)
}
