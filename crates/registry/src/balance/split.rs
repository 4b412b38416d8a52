//! [`Split`]: divides the calls to a service among groups of its instances.
//!
//! Each call orders the groups by weighted rendezvous hashing: every group draws a number from the
//! call's key, and divides it by its weight. The group with the lowest result gets the call, and the
//! others follow if it has no instance for the call. So calls with the same key stay in one group.
//! If the weight of a group rises, keys only move to this group.

use std::sync::Arc;

use super::{Selector, candidates::Selection, hash};

/// Divides the calls to a service among groups of its instances, as in a canary release. Insert it
/// into the extensions of a request; it then replaces the selector of the request's
/// [`CallOptions`](crate::channel::CallOptions). Clones are cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Split(Arc<[Share]>);

#[derive(Debug, PartialEq, Eq)]
struct Share {
    selection: Selection,
    weight: u32,
}

impl Split {
    /// A split among the instances that the selectors match, in proportion to the weights. An empty
    /// selector stands for the instances that no other selector matches.
    ///
    /// The calls of a group without a healthy instance go to the other groups. A group with weight
    /// 0 gets a call only if no instance of the other groups can be reached.
    pub fn new(groups: &[(Selector, u32)]) -> Self {
        let selectors = groups.iter().map(|(selector, _)| selector);
        let others: Vec<Selector> = selectors.filter(|it| !it.is_empty()).cloned().collect();
        let share = |(selector, weight): &(Selector, u32)| Share {
            selection: Selection {
                selector: selector.clone(),
                excluded: match selector.is_empty() {
                    true => others.clone(),
                    false => Vec::new(),
                },
            },
            weight: *weight,
        };
        Self(groups.iter().map(share).collect())
    }

    /// The groups with a weight above 0, in the order in which a call with this key tries them.
    pub(crate) fn weighted(&self, key: u64) -> Vec<&Selection> {
        let mut drawn: Vec<(f64, &Selection)> = (0..)
            .zip(self.0.iter())
            .filter(|(_, share)| share.weight > 0)
            .map(|(index, share)| {
                let uniform = hash::fraction(hash::mix(key ^ hash::mix(index)));
                let exponential = -(1.0 - uniform).ln();
                (exponential / f64::from(share.weight), &share.selection)
            })
            .collect();
        drawn.sort_by(|a, b| a.0.total_cmp(&b.0));
        drawn.into_iter().map(|(_, selection)| selection).collect()
    }

    /// The groups with weight 0.
    pub(crate) fn standby(&self) -> Vec<&Selection> {
        let shares = self.0.iter().filter(|share| share.weight == 0);
        shares.map(|share| &share.selection).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The keys among 10,000 that go to a canary with this percentage.
    fn keys_of_canary(percent: u32) -> Vec<u64> {
        let canary = Selector {
            version: Some("2".to_owned()),
            ..Selector::default()
        };
        let split = Split::new(&[(Selector::default(), 100 - percent), (canary, percent)]);
        let is_canary = |key: &u64| !split.weighted(*key)[0].selector.is_empty();
        (0..10_000).filter(is_canary).collect()
    }

    #[test]
    fn keys_follow_the_weights_and_only_move_to_the_growing_group() {
        let mut before = Vec::new();
        for percent in [0, 1, 10, 50, 90, 100] {
            let keys = keys_of_canary(percent);
            let expected = percent as usize * 100;
            assert!(keys.len().abs_diff(expected) < 200, "{percent}");
            assert!(before.iter().all(|key| keys.binary_search(key).is_ok()));
            before = keys;
        }
        assert_eq!((keys_of_canary(0).len(), before.len()), (0, 10_000));
    }
}
