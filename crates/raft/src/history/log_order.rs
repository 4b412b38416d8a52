//! [`LogOrder`]: checks that votes, entries and commits only move forward.
//!
//! openraft makes such checks only in a debug build. These run in every build, before the write.

use catena_store::Position;

use crate::types::Vote;

/// A write that would destroy acknowledged data.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OrderError {
    #[error("refusing to replace the vote {old} by {new}")]
    Vote { old: Vote, new: Vote },
    #[error("refusing to append {new:?} after {last:?}")]
    Append { last: Position, new: Position },
    #[error("refusing to move the commit back from {0:?}")]
    Commit(Position),
    #[error("refusing to truncate the committed entry {0:?}")]
    Truncate(Position),
    #[error("refusing to apply {new:?} after {last:?}")]
    Apply {
        last: Option<Position>,
        new: Position,
    },
}

/// How far a member has come. The values may not be durable yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogOrder {
    pub(crate) vote: Option<Vote>,
    /// The last entry of the log, even if it is purged.
    pub(crate) appended: Option<Position>,
    pub(crate) committed: Option<Position>,
    pub(crate) applied: Option<Position>,
}

impl LogOrder {
    pub(crate) fn term(&self) -> u64 {
        self.vote.map_or(0, |vote| vote.leader_id.term)
    }

    /// The last entry that the member has, in its log or in a snapshot.
    pub(crate) fn last(&self) -> Option<Position> {
        self.appended.max(self.applied)
    }

    pub(crate) fn save_vote(&mut self, new: Vote) -> Result<(), OrderError> {
        // Votes for two candidates of one term have no order.
        if let Some(old) = self.vote
            && new.partial_cmp(&old).is_none_or(|order| order.is_lt())
        {
            return Err(OrderError::Vote { old, new });
        }
        self.vote = Some(new);
        Ok(())
    }

    pub(crate) fn append(&mut self, new: Position) -> Result<(), OrderError> {
        if let Some(last) = self.appended
            && !follows(new, last)
        {
            return Err(OrderError::Append { last, new });
        }
        self.appended = Some(new);
        Ok(())
    }

    pub(crate) fn commit(&mut self, new: Option<Position>) -> Result<(), OrderError> {
        if let Some(old) = self.committed
            && !reaches(new, old)
        {
            return Err(OrderError::Commit(old));
        }
        self.committed = new;
        Ok(())
    }

    pub(crate) fn truncate_after(&mut self, last: Option<Position>) -> Result<(), OrderError> {
        if let Some(committed) = self.committed
            && !reaches(last, committed)
        {
            return Err(OrderError::Truncate(committed));
        }
        self.appended = last;
        Ok(())
    }

    pub(crate) fn purge(&mut self, upto: Position) {
        if self.appended.is_none_or(|last| last.index <= upto.index) {
            self.appended = Some(upto);
        }
    }

    pub(crate) fn apply(&mut self, new: Position) -> Result<(), OrderError> {
        let last = self.applied;
        if !last.map_or(new.index == 0, |last| follows(new, last)) {
            return Err(OrderError::Apply { last, new });
        }
        self.applied = Some(new);
        Ok(())
    }
}

fn follows(new: Position, last: Position) -> bool {
    new.term >= last.term && new.index.checked_sub(1) == Some(last.index)
}

fn reaches(new: Option<Position>, old: Position) -> bool {
    new.is_some_and(|new| new.term >= old.term && new.index >= old.index)
}
