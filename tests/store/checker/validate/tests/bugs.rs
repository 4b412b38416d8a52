//! Bugs that the store can have, each for one operation of a run.

/// A bug of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bug {
    AcknowledgedWriteLost,
    AppliedTwice,
    UnknownAppliedTwice,
    RefusedAndApplied,
    PartlyApplied,
    WrongBranch,
    CompareSeesWrites,
    WrongOrder,
    RevisionSkipped,
    VersionNotReset,
    CreateRevisionMoves,
    StaleRead,
    ReadOfUnknownValue,
    AppliedBeforeCall,
    UnrequestedPut,
    UnrequestedDelete,
    SerializableGoesBack,
    SerializableMixed,
    PastReadShowsPresent,
    CompactedRead,
    FutureRead,
    FalseCompactedError,
    FalseFutureError,
    LeaseEndsEarly,
    LeaseNeverEnds,
    LeaseKeepsOneKey,
    RenewedAfterEnd,
    RenewalRefused,
    AttachedAfterEnd,
}

/// Triggers a bug once, at the first opportunity.
pub(super) struct BugInjector {
    bug: Option<Bug>,
    pub(super) occurred: bool,
}

impl BugInjector {
    pub(super) fn none() -> Self {
        Self {
            bug: None,
            occurred: false,
        }
    }

    pub(super) fn new(bug: Bug) -> Self {
        Self {
            bug: Some(bug),
            occurred: false,
        }
    }

    /// Whether the bug happens now.
    pub(super) fn occurs(&mut self, bug: Bug) -> bool {
        if self.bug != Some(bug) || self.occurred {
            return false;
        }
        self.occurred = true;
        true
    }

    /// Whether this bug is selected, for bugs that persist.
    pub(super) fn persists(&mut self, bug: Bug) -> bool {
        let keeps = self.bug == Some(bug);
        self.occurred |= keeps;
        keeps
    }
}
