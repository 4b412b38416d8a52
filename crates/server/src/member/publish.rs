//! Publishes the member's name and client URLs through the log. The leader also keeps the cluster
//! version up to date.

use std::{pin::pin, sync::Arc, time::Duration};

use catena_store::{Member, MemberChange, Request};

use crate::{
    server::{CLUSTER_VERSION, Server, StartStage},
    v3rpc::maintenance::minor,
};

/// Delay between two attempts.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Publishes the member's name and client URLs. The member is then ready.
pub(crate) async fn publish(server: Arc<Server>, client_urls: Vec<String>) {
    let id = server.node.member_id();
    let is_restarted = server.reader.member(id).is_some_and(|own| is_started(&own));
    let mut published = pin!(publish_with_retries(&server, client_urls));
    tokio::select! {
        biased;
        // A restarted member serves earlier, since serializable reads need no quorum.
        () = server.node.wait_for_log_tail(), if is_restarted => {
            server.set_stage(StartStage::Serving);
            published.await;
        }
        () = &mut published => {}
    }
    server.set_stage(StartStage::Ready);
    tracing::info!("ready to serve client requests");
}

async fn publish_with_retries(server: &Server, client_urls: Vec<String>) {
    let id = server.node.member_id();
    let change = MemberChange::Publish {
        id,
        name: server.config.name.clone(),
        client_urls,
    };

    while let Err(error) = publish_once(server, &change).await {
        tracing::warn!(
            local_member_id = format!("{id:x}"),
            publish_timeout = ?server.config.request_timeout(),
            error = error.message(),
            "failed to publish local member to cluster through raft"
        );
        server.runtime.clock.sleep(RETRY_INTERVAL).await;
    }

    tracing::info!(
        local_member_id = format!("{id:x}"),
        local_member_attributes = ?change,
        cluster_id = format!("{:x}", server.node.cluster_id()),
        publish_timeout = ?server.config.request_timeout(),
        "published local member to cluster through raft"
    );
}

async fn publish_once(server: &Server, change: &MemberChange) -> Result<(), tonic::Status> {
    let outcome = server.propose(Request::Member(change.clone())).await?;
    outcome.result.map(drop).map_err(crate::error::to_status)
}

fn is_started(member: &Member) -> bool {
    !member.name.is_empty() && !member.client_urls.is_empty()
}

/// Sets the cluster version to [`CLUSTER_VERSION`] whenever this member becomes the leader,
/// retrying until it succeeds.
pub(crate) async fn monitor_cluster_version(server: Arc<Server>) {
    let mut leadership = server.leadership_changes();
    loop {
        let is_leader = leadership.borrow_and_update().led_term().is_some();
        let is_done = !is_leader || update_cluster_version(&server).await;
        let retry = async {
            match is_done {
                true => std::future::pending().await,
                false => server.runtime.clock.sleep(RETRY_INTERVAL).await,
            }
        };

        tokio::select! {
            biased;
            changed = leadership.changed() => if changed.is_err() { return },
            () = retry => {}
        }
    }
}

/// Returns true if the cluster has the version.
async fn update_cluster_version(server: &Server) -> bool {
    if server.reader.cluster_version().as_deref() == Some(CLUSTER_VERSION) {
        return true;
    }

    // A new leader can write only after a quorum has answered it. `confirm_leader` waits for that.
    let Ok(term) = server.node.confirm_leader().await else {
        return false;
    };

    let command = Request::ClusterVersion(CLUSTER_VERSION.to_owned());
    let command = catena_store::Command::new(command);
    match server.node.propose_as_leader(term, &[command]).await {
        Ok(_) => {
            tracing::info!(
                cluster_id = format!("{:x}", server.node.cluster_id()),
                cluster_version = minor(CLUSTER_VERSION),
                "cluster version is updated"
            );
            true
        }
        Err(error) => {
            tracing::debug!(%error, "failed to update the cluster version");
            false
        }
    }
}
