//! Which members have confirmed this leader lately, by answering a heartbeat.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use parking_lot::Mutex;

/// When the last answered heartbeat to each member was sent.
///
/// openraft records such times too, but not only for heartbeats. It mistakes the answer to an old
/// append request for the answer to a later request, if both requests end with the same entry. So a
/// leader that resumes after a long pause, and finds old answers in its socket buffers, would count
/// as confirmed although another leader has been elected. Each heartbeat is a call with its own
/// answer.
#[derive(Default)]
pub(crate) struct HeartbeatAnswers(Mutex<BTreeMap<u64, AnsweredHeartbeat>>);

/// Ordered by term, then by time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct AnsweredHeartbeat {
    /// The term of the leader that sent it.
    term: u64,
    sent: Duration,
}

impl HeartbeatAnswers {
    /// Records that a member has accepted the leader of `term`, after the time `sent`.
    pub(super) fn record(&self, member: u64, term: u64, sent: Duration) {
        let answered = AnsweredHeartbeat { term, sent };
        let mut heartbeats = self.0.lock();
        let last = heartbeats.entry(member).or_insert(answered);
        *last = answered.max(*last);
    }

    /// Whether a member has answered a heartbeat that was sent after `time`.
    pub(super) fn has_answered_since(&self, member: u64, time: Duration) -> bool {
        self.0
            .lock()
            .get(&member)
            .is_some_and(|last| last.sent > time)
    }

    /// The members that have answered a heartbeat of `term` that was sent less than `limit` ago.
    pub(crate) fn within(&self, limit: Duration, term: u64, now: Duration) -> BTreeSet<u64> {
        let is_recent = |heartbeat: &AnsweredHeartbeat| {
            heartbeat.term == term && now.saturating_sub(heartbeat.sent) < limit
        };
        let heartbeats = self.0.lock();
        let recent = heartbeats.iter().filter(|(_, last)| is_recent(last));
        recent.map(|(member, _)| *member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recent_answers_of_the_term_count() {
        let secs = Duration::from_secs;
        let answers = HeartbeatAnswers::default();
        answers.record(1, 7, secs(10));
        answers.record(2, 7, secs(12));
        answers.record(2, 7, secs(11));
        answers.record(3, 8, secs(12));
        answers.record(3, 7, secs(13));
        let within = |limit, term| answers.within(secs(limit), term, secs(13));
        assert_eq!(within(2, 7), BTreeSet::from([2]));
        assert_eq!(within(4, 7), BTreeSet::from([1, 2]));
        assert_eq!(within(4, 8), BTreeSet::from([3]));
    }
}
