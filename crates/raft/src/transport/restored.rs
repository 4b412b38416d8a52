//! Tells the members of a restored cluster from members that have missed the restore.
//!
//! As in etcd, a restore can give the members the ids that they had before. A member that still has
//! the old data then refuses the restored ones, because it knows other data directories for them.
//! Only the stale side stops:
//!
//! - A restored member ignores such refusals, also those of a majority, and reports them.
//! - Once the restored cluster has committed an entry, it refuses the stale member in turn.
//!
//! A restore with another token gives the cluster another id. The stale member then asks the members
//! that refuse it, and stops if they are a working majority.

use std::time::Duration;

use super::{network::TransportShared, rejoin};
use crate::{Node, founding::Standing, restore, runtime::timeout, wire::method};

/// The timeout of the question to a caller. It is shorter than that of the caller's handshake.
const QUESTION_TIMEOUT: Duration = Duration::from_millis(500);

/// Why a member stops whose data has the id of a cluster that a restore has replaced.
pub const REPLACED_CLUSTER: &str = "the other members were restored as a new cluster, and this member \
    has the data from before: unless it heals, restore the same backup here, or move its data \
    directory away before you rebuild it";

impl TransportShared {
    /// Whether this member continues although a peer says that it must stop.
    pub(super) fn ignores_refusal(&self, peer: u64, refusal: &str) -> bool {
        let demands_stop =
            method::is_data_loss_refusal(refusal) || method::is_removed_refusal(refusal);
        // A member that has once accepted this one belongs to the restored cluster.
        self.is_restored && demands_stop && !self.incarnations.is_known(peer)
    }

    /// Whether this member has ever been part of a quorum with its present data.
    fn has_committed(&self, node: &Node) -> bool {
        let applied = node.reader().applied();
        applied.is_some_and(|applied| !self.is_restored || applied.term > restore::TERM)
    }

    /// Stops this member if `peers`, which have another cluster id, have replaced its cluster.
    pub(super) async fn stop_if_replaced(&self, node: &Node, peers: &[u64]) {
        // A member that was just restored waits for the restore of the others.
        if peers.is_empty() || !self.has_committed(node) {
            return;
        }

        let mut others = Vec::new();
        for peer in peers {
            for url in self.addresses.urls(*peer) {
                others.extend(rejoin::ask_side(&url, &self.tls).await);
            }
        }

        let own = node.side();
        if self
            .expected
            .peer_urls
            .iter()
            .any(|url| own.is_replaced_by(&others, url))
        {
            node.stop_as_diverged(REPLACED_CLUSTER).await;
        }
    }

    /// Whether the restored cluster works, and a caller knows this member from before the restore.
    pub(super) async fn has_missed_restore(&self, node: &Node, caller: u64) -> bool {
        if !self.has_committed(node) {
            return false;
        }

        // An earlier refusal proves nothing, because the caller may have been restored since.
        let own = self.identity;
        let ask = async {
            for url in self.addresses.urls(caller) {
                if let Ok(standing) = rejoin::ask_standing(&url, &self.tls, own.member_id).await {
                    return matches!(standing, Standing::Running(Some(known)) if known != own.incarnation);
                }
            }
            false
        };
        timeout(self.runtime.clock.as_ref(), QUESTION_TIMEOUT, ask).await == Some(true)
    }
}
