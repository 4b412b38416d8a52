//! [`EventId`]: identifies an event, so that a client can continue after it.

use std::{fmt, str::FromStr};

/// The id of an event: `{revision}.{index}`.
///
/// One transaction can change several documents, so a revision alone does not identify an event.
/// `7.2` is the second event of revision 7. `7` stands for the end of revision 7; it is the id of
/// the `documents` event that was read at that revision.
///
/// The store returns the events of a revision in the same order to every watch, so counting them
/// again results in the same index. There is one exception: etcd before 3.4.34 and 3.5.16 loses
/// deletions at the revision that it compacts to. A client that continues within exactly that
/// revision can miss as many events as etcd has lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EventId {
    revision: i64,
    /// Starts at 1. 0 is the position before the first event of the revision.
    index: u64,
}

impl EventId {
    /// The position before all events.
    pub(super) const START: Self = Self {
        revision: 0,
        index: 0,
    };

    /// The position after all events of a revision.
    pub(super) fn after_revision(revision: i64) -> Self {
        Self {
            revision: revision.saturating_add(1),
            index: 0,
        }
    }

    /// Parses an id; `None` if it is invalid.
    pub(super) fn parse(id: &str) -> Option<Self> {
        match id.split_once('.') {
            Some((revision, index)) => Some(Self {
                revision: parse_digits(revision)?,
                index: parse_digits(index)?,
            }),
            None => parse_digits(id).map(Self::after_revision),
        }
    }

    /// The revision from which a watch has to start to continue here; 0 if the documents must be
    /// read first.
    pub(super) fn revision(self) -> i64 {
        self.revision
    }

    /// The position before the first event of this revision. A watch from
    /// [`revision`](Self::revision) starts there.
    pub(super) fn start_of_revision(self) -> Self {
        Self { index: 0, ..self }
    }

    /// The id of the next event, which has this revision.
    pub(super) fn next(self, revision: i64) -> Self {
        let index = if revision == self.revision {
            self.index
        } else {
            0
        };
        Self {
            revision,
            index: index + 1,
        }
    }
}

impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.revision, self.index)
    }
}

/// Parses a number that consists of digits only. `str::parse` also accepts a sign.
fn parse_digits<N: FromStr>(text: &str) -> Option<N> {
    let only_digits = text.bytes().all(|byte| byte.is_ascii_digit());
    only_digits.then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(revision: i64, index: u64) -> EventId {
        EventId { revision, index }
    }

    #[test]
    fn ids_round_trip() {
        assert_eq!(EventId::parse("7"), Some(id(8, 0)));
        assert_eq!(EventId::parse("7.2"), Some(id(7, 2)));
        assert_eq!(EventId::parse(&id(7, 2).to_string()), Some(id(7, 2)));
        assert_eq!(EventId::parse("0.3").unwrap().revision(), 0);
    }

    #[test]
    fn the_largest_ids_are_valid() {
        let revision = i64::MAX;
        assert_eq!(EventId::parse(&revision.to_string()), Some(id(revision, 0)));
        let last = id(revision, u64::MAX);
        assert_eq!(EventId::parse(&last.to_string()), Some(last));
        assert!(last.start_of_revision().next(revision) < last);
    }

    #[test]
    fn invalid_ids_are_refused() {
        for id in [
            "",
            ".",
            "7.",
            ".2",
            "-1",
            "+7",
            "-1.2",
            "7.-2",
            "7.+2",
            "7.2.1",
            "7,2",
            " 7",
            "7x",
            "٧",
            "1e3",
            "9223372036854775808",
            "9223372036854775808.1",
            "7.18446744073709551616",
        ] {
            assert_eq!(EventId::parse(id), None, "{id:?}");
        }
    }

    #[test]
    fn events_that_a_client_has_received_are_skipped() {
        let sent = |from: EventId, revisions: &[i64]| {
            let mut read = from.start_of_revision();
            let mut ids = Vec::new();
            for revision in revisions {
                read = read.next(*revision);
                if read > from {
                    ids.push(read.to_string());
                }
            }
            ids
        };

        let revisions = [7, 7, 7, 9, 9];
        assert_eq!(
            sent(EventId::after_revision(6), &revisions),
            ["7.1", "7.2", "7.3", "9.1", "9.2"]
        );
        assert_eq!(sent(id(7, 1), &revisions), ["7.2", "7.3", "9.1", "9.2"]);
        assert_eq!(sent(id(7, 3), &revisions), ["9.1", "9.2"]);
        // An index beyond the last event of a revision does not skip events of the next one.
        assert_eq!(sent(id(7, u64::MAX), &revisions), ["9.1", "9.2"]);
        assert_eq!(sent(EventId::after_revision(7), &[9]), ["9.1"]);
    }
}
