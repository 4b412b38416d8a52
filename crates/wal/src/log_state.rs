//! The state of a log after any number of records.

use bytes::Bytes;

use crate::{Error, Record};

/// The state of a log, without the contents of its entries. Appending, writing and recovery all
/// apply records to it with the same rules.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogState {
    /// Indexes of the first and the last entry.
    pub(crate) bounds: Option<(u64, u64)>,
    /// The last purged index, and the caller's description of that entry.
    pub(crate) purge: Option<(u64, Bytes)>,
    pub(crate) vote: Option<Bytes>,
    pub(crate) commit: Option<Bytes>,
}

impl LogState {
    /// Applies a record. An error leaves the state unchanged.
    pub(crate) fn apply(&mut self, record: &Record) -> Result<(), Error> {
        match record {
            Record::Entry { index, .. } => return self.entry(*index),
            Record::Truncate { keep_to } => self.truncate(*keep_to),
            Record::Purge { upto, mark } => self.purge(*upto, mark),
            Record::Vote(vote) => self.vote = Some(vote.clone()),
            Record::Commit(commit) => self.commit = Some(commit.clone()),
        }
        Ok(())
    }

    /// Applies an entry.
    pub(crate) fn entry(&mut self, index: u64) -> Result<(), Error> {
        let invalid = |what| Err(Error::Invalid { what });
        if index == u64::MAX {
            return invalid(format!("entry index {index} is too large"));
        }
        if let Some((upto, _)) = &self.purge
            && index <= *upto
        {
            return invalid(format!(
                "entry {index} was purged: the log begins after entry {upto}"
            ));
        }

        match &mut self.bounds {
            None => self.bounds = Some((index, index)),
            Some((_, last)) if last.checked_add(1) == Some(index) => *last = index,
            Some((_, last)) => return invalid(format!("entry {index} does not follow {last}")),
        }
        Ok(())
    }

    fn truncate(&mut self, keep_to: Option<u64>) {
        self.bounds = match (self.bounds, keep_to) {
            (Some((first, last)), Some(keep_to)) if keep_to >= first => {
                Some((first, last.min(keep_to)))
            }
            _ => None,
        };
    }

    fn purge(&mut self, upto: u64, mark: &Bytes) {
        if self
            .purge
            .as_ref()
            .is_some_and(|(previous, _)| *previous >= upto)
        {
            return;
        }
        self.purge = Some((upto, mark.clone()));
        self.bounds = match self.bounds {
            Some((first, last)) if last > upto => Some((first.max(upto + 1), last)),
            _ => None,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64) -> Record {
        Record::Entry {
            index,
            data: Bytes::new(),
        }
    }

    fn purge(upto: u64) -> Record {
        Record::Purge {
            upto,
            mark: Bytes::new(),
        }
    }

    fn bounds(records: &[Record]) -> Option<(u64, u64)> {
        let mut log_state = LogState::default();
        for record in records {
            log_state.apply(record).unwrap();
        }
        log_state.bounds
    }

    #[test]
    fn bounds_follow_the_records() {
        let keep = |index| Record::Truncate {
            keep_to: Some(index),
        };
        let all = Record::Truncate { keep_to: None };
        assert_eq!(bounds(&[]), None);
        assert_eq!(bounds(&[entry(5), entry(6)]), Some((5, 6)));
        assert_eq!(bounds(&[entry(5), entry(6), keep(9)]), Some((5, 6)));
        assert_eq!(bounds(&[entry(5), entry(6), keep(5)]), Some((5, 5)));
        assert_eq!(bounds(&[entry(5), entry(6), keep(4)]), None);
        assert_eq!(bounds(&[entry(5), all, entry(1)]), Some((1, 1)));
        assert_eq!(bounds(&[entry(5), entry(6), purge(5)]), Some((6, 6)));
        assert_eq!(bounds(&[entry(5), purge(3)]), Some((5, 5)));
        assert_eq!(bounds(&[entry(5), purge(9)]), None);
        assert_eq!(bounds(&[purge(9), entry(10)]), Some((10, 10)));
    }

    #[test]
    fn the_purge_mark_never_goes_back() {
        let mut log_state = LogState::default();
        log_state.apply(&purge(9)).unwrap();
        log_state.apply(&purge(4)).unwrap();
        assert_eq!(log_state.purge, Some((9, Bytes::new())));
    }

    #[test]
    fn gaps_and_purged_entries_are_refused() {
        let mut log_state = LogState::default();
        log_state.apply(&purge(9)).unwrap();
        assert!(log_state.apply(&entry(9)).is_err());
        log_state.apply(&entry(10)).unwrap();
        assert!(log_state.apply(&entry(12)).is_err());
        assert!(log_state.apply(&entry(10)).is_err());
        assert_eq!(log_state.bounds, Some((10, 10)));
    }

    #[test]
    fn entry_with_the_greatest_index_is_refused() {
        let mut log_state = LogState::default();
        assert!(log_state.apply(&entry(u64::MAX)).is_err());
        log_state.apply(&entry(u64::MAX - 1)).unwrap();
        assert!(log_state.apply(&entry(u64::MAX)).is_err());
        assert_eq!(log_state.bounds, Some((u64::MAX - 1, u64::MAX - 1)));
    }
}
