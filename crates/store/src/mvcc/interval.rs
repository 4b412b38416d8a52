//! Key ranges, which requests specify by a key and a range end.

use std::ops::Bound;

use bytes::Bytes;

/// A range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Interval {
    pub(crate) start: Bytes,
    pub(crate) end: IntervalEnd,
}

/// The end of an interval. Ends are ordered by the size of the intervals that have the same start.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum IntervalEnd {
    /// The interval contains only its start. The range end is empty.
    Single,
    /// The interval ends before this key.
    Before(Bytes),
    /// The interval has no end. The range end is one zero byte.
    Unbounded,
}

impl Interval {
    pub(crate) fn new(key: &Bytes, range_end: &Bytes) -> Self {
        let end = match &range_end[..] {
            [] => IntervalEnd::Single,
            [0] => IntervalEnd::Unbounded,
            _ => IntervalEnd::Before(range_end.clone()),
        };
        Self {
            start: key.clone(),
            end,
        }
    }

    /// The end in the form of a request.
    pub(crate) fn range_end(&self) -> Bytes {
        match &self.end {
            IntervalEnd::Single => Bytes::new(),
            IntervalEnd::Before(end) => end.clone(),
            IntervalEnd::Unbounded => Bytes::from_static(b"\0"),
        }
    }

    /// Whether the interval contains no key.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(&self.end, IntervalEnd::Before(end) if *end <= self.start)
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            IntervalEnd::Single => key == self.start,
            IntervalEnd::Before(end) => self.start <= key && key < &end[..],
            IntervalEnd::Unbounded => self.start <= key,
        }
    }

    /// Bounds for a lookup in an ordered map. Must not be used for an empty interval.
    pub(crate) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let end = match &self.end {
            IntervalEnd::Single => Bound::Included(&self.start[..]),
            IntervalEnd::Before(end) => Bound::Excluded(&end[..]),
            IntervalEnd::Unbounded => Bound::Unbounded,
        };
        (Bound::Included(&self.start[..]), end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_ends() {
        let cases: [(&str, &str, &str, bool); 12] = [
            ("b", "", "b", true),
            ("b", "", "bb", false),
            ("b", "\0", "a", false),
            ("b", "\0", "b", true),
            ("b", "\0", "\u{7f}", true),
            ("b", "d", "b", true),
            ("b", "d", "cz", true),
            ("b", "d", "d", false),
            ("d", "b", "c", false),
            ("b", "b", "b", false),
            ("\0", "\0", "\0", true),
            ("\0", "\0", "x", true),
        ];

        for (start, end, key, inside) in cases {
            let interval = Interval::new(
                &start.as_bytes().to_vec().into(),
                &end.as_bytes().to_vec().into(),
            );
            assert_eq!(
                interval.contains(key.as_bytes()),
                inside,
                "{start:?} {end:?} {key:?}"
            );
        }
    }
}
