//! Intervals of keys, as etcd's requests encode them.

use std::ops::Bound;

use bytes::Bytes;

/// An interval of keys: one key, `[key, end)`, or all keys from `key` on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Interval {
    first: Bytes,
    end: End,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum End {
    Single,
    Open,
    Before(Bytes),
}

impl Interval {
    /// Decodes `key` and `range_end` of a request.
    pub(crate) fn new(key: &Bytes, range_end: &Bytes) -> Self {
        let end = match &range_end[..] {
            b"" => End::Single,
            b"\0" => End::Open,
            _ => End::Before(range_end.clone()),
        };
        Self {
            first: key.clone(),
            end,
        }
    }

    /// The key, if the interval is a single key.
    pub(crate) fn single(&self) -> Option<&Bytes> {
        (self.end == End::Single).then_some(&self.first)
    }

    /// Whether the interval contains a key.
    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            End::Single => self.first == key,
            End::Open => self.first <= key,
            End::Before(end) => self.first <= key && key < end,
        }
    }

    /// Whether the interval contains every key.
    pub(crate) fn contains_all(&self) -> bool {
        self.end == End::Open && matches!(&self.first[..], b"" | b"\0")
    }

    /// The bounds for an ordered map. An interval whose end is before its start becomes a valid
    /// empty one.
    pub(crate) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let end = match &self.end {
            End::Single => Bound::Included(&self.first[..]),
            End::Open => Bound::Unbounded,
            End::Before(end) if *end <= self.first => Bound::Excluded(&self.first[..]),
            End::Before(end) => Bound::Excluded(&end[..]),
        };
        (Bound::Included(&self.first[..]), end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_end_is_decoded_as_in_etcd() {
        let interval = |key: &'static str, end: &'static str| {
            Interval::new(&Bytes::from(key), &Bytes::from(end))
        };
        assert!(interval("a", "").contains(b"a") && !interval("a", "").contains(b"aa"));
        assert!(interval("a", "\0").contains(b"z") && !interval("b", "\0").contains(b"a"));
        assert!(interval("a", "c").contains(b"b") && !interval("a", "c").contains(b"c"));
        assert!(interval("\0", "\0").contains_all() && !interval("a", "\0").contains_all());
        let map = std::collections::BTreeMap::from([(Bytes::from("a"), ())]);
        assert_eq!(map.range::<[u8], _>(interval("b", "a").bounds()).count(), 0);
    }
}
