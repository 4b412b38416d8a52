//! Makes the members follow the number of replicas.
//!
//! The leader adds and removes one member at a time. A surplus pod also removes itself when it is told to
//! stop, because the others may have no quorum without it. Zero replicas only stop the cluster.

use std::time::Duration;

use anyhow::{Context, Result};
use catena_raft::{MemberError, Node};
use catena_server::Member;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::{StatefulSet, stateful_set::REPLICAS_MAX};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Timeout of a change. It is shorter than the default grace period of a pod.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The detail of the audit records.
const FOLLOWS_REPLICAS: &str = "the replicas of the StatefulSet have changed";

impl StatefulSet {
    /// Starts the tasks of a running member.
    pub(crate) fn attach(&self, member: &mut Member) {
        let (set, node) = (self.impatient(), member.node().clone());
        let audit = member.auditor();
        member.run_in_background(
            "replicas",
            Box::pin(set.clone().follow(node.clone(), audit.clone())),
        );
        member.before_stop(Box::new(move || {
            Box::pin(set.clone().leave_if_surplus(node.clone(), audit.clone()))
        }));
    }

    async fn follow(self, node: Node, audit: impl Fn(&str, &str, &str)) {
        let mut logged = None;
        loop {
            sleep(CHECK_INTERVAL).await;
            if node.leadership().borrow().led_term().is_none() {
                continue;
            }

            let result = self.follow_once(&node, &audit).await;
            let error = result.err().map(|error| format!("{error:#}"));
            if error.is_some() && error != logged {
                warn!(
                    error,
                    "cannot make the members follow the replicas; trying again"
                );
            }
            logged = error;
        }
    }

    async fn follow_once(&self, node: &Node, audit: &impl Fn(&str, &str, &str)) -> Result<()> {
        let replicas @ 1.. = self.replicas().await? else {
            return Ok(());
        };
        let change = self.change_one(replicas, node, audit);
        timeout(CHANGE_TIMEOUT, change).await.context("no answer")?
    }

    async fn change_one(
        &self,
        replicas: u64,
        node: &Node,
        audit: &impl Fn(&str, &str, &str),
    ) -> Result<()> {
        let members = node.reader().members();
        let id_of = |ordinal| {
            let (_, url) = self.pod(ordinal);
            members
                .present
                .values()
                .find(|member| member.peer_urls.contains(&url))
                .map(|member| member.id)
        };

        let have_all_started = members
            .present
            .values()
            .all(|member| !member.client_urls.is_empty());
        if let Some(id) = (replicas..REPLICAS_MAX).rev().find_map(id_of) {
            node.remove_member(id).await?;
            audit("member-remove", &format!("{id:x}"), FOLLOWS_REPLICAS);
            info!(
                replicas,
                member_id = format!("{id:x}"),
                "removed the member of a surplus pod"
            );
        } else if have_all_started
            && let Some(ordinal) = (0..replicas).find(|ordinal| id_of(*ordinal).is_none())
        {
            let (pod, url) = self.pod(ordinal);
            node.add_member(vec![url.clone()]).await?;
            audit("member-add", &url, FOLLOWS_REPLICAS);
            info!(replicas, pod, "added the member of a new pod");
        }
        Ok(())
    }

    async fn leave_if_surplus(self, node: Node, audit: impl Fn(&str, &str, &str)) {
        if !self
            .replicas()
            .await
            .is_ok_and(|replicas| (1..=self.ordinal).contains(&replicas))
        {
            return;
        }

        let leave = async {
            while !matches!(
                node.remove_member(node.member_id()).await,
                Ok(_) | Err(MemberError::NotFound | MemberError::Stopped)
            ) {
                sleep(RETRY_PAUSE).await;
            }
            audit(
                "member-remove",
                &format!("{:x}", node.member_id()),
                FOLLOWS_REPLICAS,
            );
        };

        if timeout(CHANGE_TIMEOUT, leave).await.is_err() {
            warn!("this pod is surplus, but cannot leave the cluster");
        }
    }
}
