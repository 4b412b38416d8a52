//! Whether this member is the only one of its cluster.
//!
//! Without another voter or learner, no other member can commit an entry or answer a client. Every
//! write that was ever answered is then in the applied state of this member, and reads need no
//! confirmation of the leader.
//!
//! Other members can join only through the log of this one. So the member stops counting as single
//! just before it appends a configuration with other members. It counts as single again once it has
//! applied a configuration with only itself, if no other configuration was appended since.
//!
//! After a restart, configurations that are already in the log are applied without being appended.
//! A leader has applied all of them before it applies the first entry of its own term. Only then it
//! reads without a quorum; see `Shared::single_member_term`.

use std::sync::atomic::{AtomicU64, Ordering};

use openraft::entry::RaftEntry;

use crate::types::{Entry, Membership};

/// Compares the last configurations with and without other members. Indexes count from 1; 0 means
/// none.
#[derive(Debug)]
pub(crate) struct SingleMember {
    own: u64,
    /// The last applied entry whose configuration names only this member.
    single_since: AtomicU64,
    /// The last entry in the log whose configuration may name other members.
    others_since: AtomicU64,
}

impl SingleMember {
    /// Nothing is known yet, so [`SingleMember::is_single`] is false.
    pub(crate) fn new(own: u64) -> Self {
        Self {
            own,
            single_since: AtomicU64::new(0),
            others_since: AtomicU64::new(0),
        }
    }

    /// Whether this member is the only one.
    pub(crate) fn is_single(&self) -> bool {
        self.single_since.load(Ordering::SeqCst) > self.others_since.load(Ordering::SeqCst)
    }

    /// To be called before an entry is appended.
    pub(crate) fn before_append(&self, entry: &Entry) {
        if let Some(membership) = &entry.payload.membership
            && !self.names_only_self(membership)
        {
            self.other_members_until(entry.index());
        }
    }

    /// Records the configuration of an applied entry.
    pub(crate) fn membership_applied(&self, index: u64, membership: &Membership) {
        match self.names_only_self(membership) {
            true => self.single_since.fetch_max(index + 1, Ordering::SeqCst),
            false => self.others_since.fetch_max(index + 1, Ordering::SeqCst),
        };
    }

    /// Records that the log up to `index` may name other members: by an entry, or by a snapshot
    /// that replaces the entries.
    pub(crate) fn other_members_until(&self, index: u64) {
        self.others_since.fetch_max(index + 1, Ordering::SeqCst);
    }

    /// Records the configuration that consensus has found in the log at start, in entry `index`.
    pub(crate) fn recovered(&self, index: u64, mut members: impl Iterator<Item = u64>) {
        match members.all(|id| id == self.own) {
            true => self.single_since.fetch_max(index + 1, Ordering::SeqCst),
            false => self.others_since.fetch_max(index + 1, Ordering::SeqCst),
        };
    }

    fn names_only_self(&self, membership: &Membership) -> bool {
        membership.nodes().all(|(id, _)| *id == self.own)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::types::{self, CommittedLeaderId, LogId, Payload, Peer};

    fn members(ids: &[u64], voters: &[u64]) -> Membership {
        let peers = ids.iter().map(|id| (*id, Peer::default())).collect();
        types::membership(voters.iter().copied().collect(), peers).unwrap()
    }

    fn entry(index: u64, membership: Membership) -> Entry {
        let payload = Payload {
            membership: Some(Arc::new(membership)),
            ..Payload::default()
        };
        Entry::new(LogId::new(CommittedLeaderId::new(1), index), payload)
    }

    #[test]
    fn single_member_until_another_is_appended() {
        let single_member = SingleMember::new(7);
        assert!(!single_member.is_single(), "nothing is known");

        let own = members(&[7], &[7]);
        single_member.before_append(&entry(0, own.clone()));
        assert!(!single_member.is_single(), "not applied");
        single_member.membership_applied(0, &own);
        assert!(single_member.is_single());

        single_member.before_append(&entry(5, members(&[7, 8], &[7])));
        assert!(
            !single_member.is_single(),
            "the other member is a learner, which answers clients too"
        );

        single_member.membership_applied(0, &own);
        assert!(
            !single_member.is_single(),
            "an older configuration was applied"
        );
        single_member.membership_applied(9, &own);
        assert!(single_member.is_single(), "the other member was removed");
    }

    #[test]
    fn removal_does_not_count_if_a_newer_configuration_is_in_the_log() {
        let single_member = SingleMember::new(7);
        single_member.before_append(&entry(3, members(&[7], &[7])));
        single_member.before_append(&entry(4, members(&[7, 8], &[7, 8])));
        single_member.membership_applied(3, &members(&[7], &[7]));
        assert!(!single_member.is_single());
    }

    /// After a restart, entries of the log may be applied again. They are not appended again.
    #[test]
    fn applied_configuration_with_others_counts() {
        let single_member = SingleMember::new(7);
        single_member.membership_applied(0, &members(&[7], &[7]));
        assert!(single_member.is_single());
        single_member.membership_applied(3, &members(&[7, 8], &[7]));
        assert!(!single_member.is_single());
    }

    #[test]
    fn recovered_configuration_counts() {
        let single_member = SingleMember::new(7);
        single_member.recovered(3, [7].into_iter());
        assert!(single_member.is_single());
        single_member.other_members_until(3);
        assert!(!single_member.is_single());
        let single_member = SingleMember::new(7);
        single_member.recovered(3, [7, 8].into_iter());
        assert!(!single_member.is_single());
        assert!(!SingleMember::new(8).is_single());
    }
}
