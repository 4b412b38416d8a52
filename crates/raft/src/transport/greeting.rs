//! Makes a handshake with every other member, so that all members know all incarnations.
//!
//! Raft connects a follower only to its leader. Without these handshakes, two followers would first
//! meet in an election. If one of them had lost its data by then, the other would accept its vote,
//! and could become the leader without the entries that the first one had acknowledged.
//!
//! A member learns that it is refused only from its own calls. Raft makes no calls for a member
//! without data, which knows no other members or only the first ones. So such a member asks for the
//! current members, and greets them until it has data.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use catena_runtime::{NetError, Network, Task};
use futures_util::future::join_all;

use super::{Transport, discover, handshake::CLUSTER_MISMATCH};
use crate::{Node, wire::method};

/// Pause between two rounds of calls.
const PAUSE: Duration = Duration::from_millis(500);

/// Timeout of a call. An attempt to connect continues after it.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

impl Transport {
    /// Greets the members, including those that are added later, until the task is dropped.
    pub(super) fn spawn_greeting(self: &Arc<Self>, node: Node) -> Task {
        let greeting = Box::pin(self.clone().greet_members(node));
        self.shared.runtime.tasks.spawn("greeting", greeting)
    }

    async fn greet_members(self: Arc<Self>, node: Node) {
        let (mut greeted, mut logged) = (BTreeSet::new(), BTreeSet::new());
        loop {
            let mut ids = self.shared.addresses.ids();
            ids.retain(|id| *id != node.member_id() && !greeted.contains(id));
            // Any method would do. All versions have this one, and it changes nothing.
            let call = |id: &u64| self.call(*id, method::GET_VOTE, Bytes::new(), CALL_TIMEOUT);
            let calls: Vec<_> = ids.iter().map(call).collect();
            let answers = join_all(calls).await;
            let mut of_other_cluster = Vec::new();
            for (id, answer) in ids.into_iter().zip(answers) {
                log_as_etcd(id, &answer, &mut logged);
                match answer {
                    Ok(_) => greeted.extend([id]),
                    Err(NetError::Refused(text)) if text.starts_with(CLUSTER_MISMATCH) => {
                        of_other_cluster.push(id)
                    }
                    Err(NetError::Refused(text)) => node.stop_if_refused(text),
                    Err(_) => {}
                }
            }
            self.shared.stop_if_replaced(&node, &of_other_cluster).await;

            self.shared.runtime.clock.sleep(PAUSE).await;
            // The others may have been restored meanwhile.
            if node.leadership().borrow().leader.is_none() {
                greeted.clear();
            }
            if node.reader().applied().is_none() {
                greeted.clear();
                self.learn_addresses().await;
            }
        }
    }

    async fn learn_addresses(&self) {
        let shared = &self.shared;
        let own = &shared.expected.peer_urls;
        let mut others = shared.expected.cluster_urls.clone();
        others.retain(|url| !own.contains(url));
        if let Ok(cluster) = discover(&others, own, &shared.tls, CALL_TIMEOUT).await
            && cluster.cluster_id == shared.identity.cluster_id
        {
            for member in cluster.members {
                shared.addresses.learn(member.id, &member.peer_urls);
            }
        }
    }
}

/// Start scripts of Helm charts for etcd wait for these lines. Each is logged once for a member.
fn log_as_etcd(id: u64, answer: &Result<Bytes, NetError>, logged: &mut BTreeSet<(u64, bool)>) {
    let is_mismatch =
        matches!(answer, Err(NetError::Refused(text)) if text.starts_with(CLUSTER_MISMATCH));
    if answer.is_err() && !is_mismatch {
        return;
    }

    let remote_peer_id = format!("{id:x}");
    let is_first = logged.insert((id, is_mismatch));
    if is_first && is_mismatch {
        tracing::warn!(
            remote_peer_id,
            error = CLUSTER_MISMATCH,
            "request sent was ignored by remote peer due to cluster ID mismatch"
        );
    } else if is_first {
        tracing::info!(
            remote_peer_id,
            "established TCP streaming connection with remote peer"
        );
    }
}
