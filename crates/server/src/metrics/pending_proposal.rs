//! Counts a proposal while it waits for its outcome.

use super::ServerMetrics;

/// A proposal without an outcome. If it is dropped before [`PendingProposal::succeed`], it counts as
/// failed. As in etcd, that includes a proposal whose client has given up: most clients do so before
/// the member's own timeout.
pub(crate) struct PendingProposal<'a> {
    metrics: &'a ServerMetrics,
    has_succeeded: bool,
}

impl ServerMetrics {
    /// Counts a pending proposal until the returned guard is dropped.
    pub(crate) fn pending_proposal(&self) -> PendingProposal<'_> {
        self.proposals_pending.inc();
        PendingProposal {
            metrics: self,
            has_succeeded: false,
        }
    }
}

impl PendingProposal<'_> {
    /// Records that the proposal was applied.
    pub(crate) fn succeed(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for PendingProposal<'_> {
    fn drop(&mut self) {
        self.metrics.proposals_pending.dec();
        if !self.has_succeeded {
            self.metrics.proposals_failed.inc();
        }
    }
}
