//! Sets of keys that consist of ranges.

use std::ops::Bound;

use bytes::Bytes;
use imbl::OrdSet;

use crate::mvcc::{Interval, IntervalEnd, Key};

/// A union of key ranges.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyRanges {
    /// In ascending order. No two ranges overlap or touch.
    ranges: Vec<Range>,
}

/// The keys from `start` up to, but not including, `end`.
#[derive(Clone, Debug)]
struct Range {
    start: Bytes,
    /// `None` if the range has no end.
    end: Option<Bytes>,
}

impl Range {
    fn reaches(&self, key: &[u8]) -> bool {
        self.end.as_ref().is_none_or(|end| key <= &end[..])
    }
}

impl KeyRanges {
    /// The union of the intervals.
    pub(super) fn new(mut intervals: Vec<Interval>) -> Self {
        intervals.retain(|interval| !interval.is_empty());
        intervals.sort_unstable_by(|a, b| a.start.cmp(&b.start));

        let mut ranges: Vec<Range> = Vec::new();
        for Interval { start, end } in intervals {
            let end = match end {
                IntervalEnd::Single => Some([&start[..], b"\0"].concat().into()),
                IntervalEnd::Before(end) => Some(end),
                IntervalEnd::Unbounded => None,
            };
            match ranges.last_mut() {
                Some(last) if last.reaches(&start) => {
                    last.end = last.end.take().zip(end).map(|(a, b)| a.max(b));
                }
                _ => ranges.push(Range { start, end }),
            }
        }
        Self { ranges }
    }

    /// The range that contains the key.
    fn find(&self, key: &[u8]) -> Option<&Range> {
        let after = self.ranges.partition_point(|range| &range.start[..] <= key);
        let range = self.ranges[..after].last()?;
        let is_inside = range.end.as_ref().is_none_or(|end| key < &end[..]);
        is_inside.then_some(range)
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.find(key).is_some()
    }

    /// Whether all keys of the interval are in the set. For an empty interval, its start must be.
    pub(super) fn covers(&self, interval: &Interval) -> bool {
        self.find(&interval.start)
            .is_some_and(|range| match &interval.end {
                IntervalEnd::Single => true,
                IntervalEnd::Before(end) => range.reaches(end),
                IntervalEnd::Unbounded => range.end.is_none(),
            })
    }

    /// Whether all keys are in the set. Looks up one key for each range, so that a put with a lease
    /// does not take longer when the lease has many keys.
    pub(super) fn contains_all(&self, keys: &OrdSet<Key>) -> bool {
        let mut next = keys.get_min();
        while let Some(key) = next {
            let Some(range) = self.find(key) else {
                return false;
            };
            next = range.end.as_ref().and_then(|end| {
                let rest = (Bound::Included(&end[..]), Bound::Unbounded);
                keys.range::<_, [u8]>(rest).next()
            });
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const LETTERS: [u8; 4] = [0, b'a', b'b', 0xff];

    fn key(lengths: std::ops::Range<usize>) -> impl Strategy<Value = Bytes> {
        vec(proptest::sample::select(&LETTERS[..]), lengths).prop_map(Bytes::from)
    }

    fn interval() -> impl Strategy<Value = Interval> {
        (key(1..3), key(0..3)).prop_map(|(key, range_end)| Interval::new(&key, &range_end))
    }

    /// All keys of up to three letters. Every gap between the generated intervals contains one.
    fn all_keys() -> Vec<Vec<u8>> {
        let longer = |keys: &[Vec<u8>]| -> Vec<Vec<u8>> {
            let extend = |key: &Vec<u8>| LETTERS.map(|letter| [&key[..], &[letter]].concat());
            keys.iter().flat_map(extend).collect()
        };
        let one = longer(&[Vec::new()]);
        let two = longer(&one);
        [longer(&two), two, one].concat()
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5000))]

        #[test]
        fn union_agrees_with_a_check_of_each_key(
            grants in vec(interval(), 0..6),
            request in interval(),
            attached in vec(key(1..4), 0..5),
        ) {
            let ranges = KeyRanges::new(grants.clone());
            let is_granted = |key: &[u8]| grants.iter().any(|grant| grant.contains(key));
            let expected = is_granted(&request.start)
                && all_keys().iter().all(|key| !request.contains(key) || is_granted(key));
            prop_assert_eq!(ranges.covers(&request), expected);
            let keys: OrdSet<Key> = attached.iter().map(|key| Key::from(&key[..])).collect();
            let expected = attached.iter().all(|key| is_granted(key));
            prop_assert_eq!(ranges.contains_all(&keys), expected);
        }
    }
}
