//! An interval tree: finds all watchers whose interval contains a key.
//!
//! It is a binary search tree, ordered by start and end of the intervals. Each node knows the
//! greatest end in its subtree, so a lookup can skip subtrees that end before the key. The tree is
//! balanced as a treap. The priorities are hashes of the intervals, so the shape of the tree
//! depends only on its contents.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use super::synced_watcher::{SyncedWatcher, Watchers};
use crate::mvcc::{Interval, IntervalEnd};

type Subtree = Option<Box<Node>>;

/// The watchers of intervals with more than one key.
#[derive(Default)]
pub(super) struct IntervalTree {
    root: Subtree,
}

struct Node {
    interval: Interval,
    priority: u64,
    /// The greatest end in this subtree.
    max_end: IntervalEnd,
    watchers: Watchers,
    left: Subtree,
    right: Subtree,
}

impl IntervalTree {
    pub(super) fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    pub(super) fn insert(&mut self, watcher: Arc<SyncedWatcher>) {
        let root = self.root.take();
        self.root = Some(insert(root, watcher));
    }

    /// Removes the watcher of an interval that has this serial number.
    pub(super) fn remove(&mut self, interval: &Interval, serial: u64) {
        let root = self.root.take();
        self.root = remove(root, interval, serial);
    }

    /// Calls `visit` for the watchers whose interval contains the key.
    pub(super) fn for_each_containing(
        &self,
        key: &[u8],
        visit: &mut dyn FnMut(&Arc<SyncedWatcher>),
    ) {
        for_each_containing(&self.root, key, visit);
    }

    /// Calls `visit` for all watchers.
    pub(super) fn for_each(&self, visit: &mut dyn FnMut(&Arc<SyncedWatcher>)) {
        for_each(&self.root, visit);
    }

    /// Removes and returns all watchers.
    pub(super) fn drain(&mut self) -> Vec<Arc<SyncedWatcher>> {
        let mut all = Vec::new();
        let mut rest: Vec<Box<Node>> = self.root.take().into_iter().collect();
        while let Some(mut node) = rest.pop() {
            rest.extend(node.left.take());
            rest.extend(node.right.take());
            all.extend(node.watchers.into_values());
        }
        all
    }
}

impl Node {
    fn new(watcher: Arc<SyncedWatcher>) -> Self {
        let mut hasher = DefaultHasher::new();
        watcher.interval.hash(&mut hasher);
        Self {
            interval: watcher.interval.clone(),
            priority: hasher.finish(),
            max_end: watcher.interval.end.clone(),
            watchers: Watchers::from([(watcher.id.serial, watcher)]),
            left: None,
            right: None,
        }
    }

    fn order(&self, interval: &Interval) -> std::cmp::Ordering {
        let own = (&self.interval.start, &self.interval.end);
        (&interval.start, &interval.end).cmp(&own)
    }

    fn with_max_end(mut self: Box<Self>) -> Box<Self> {
        let children = [&self.left, &self.right].into_iter().flatten();
        let children_max_end = children.map(|child| &child.max_end).max();
        self.max_end = match children_max_end {
            Some(end) if *end > self.interval.end => end.clone(),
            _ => self.interval.end.clone(),
        };
        self
    }
}

fn insert(link: Subtree, watcher: Arc<SyncedWatcher>) -> Box<Node> {
    let Some(mut node) = link else {
        return Box::new(Node::new(watcher));
    };

    match node.order(&watcher.interval) {
        std::cmp::Ordering::Equal => {
            node.watchers.insert(watcher.id.serial, watcher);
            node
        }
        std::cmp::Ordering::Less => {
            let left = insert(node.left.take(), watcher);
            match left.priority > node.priority {
                true => rotate_right(node, left),
                false => {
                    node.left = Some(left);
                    node.with_max_end()
                }
            }
        }
        std::cmp::Ordering::Greater => {
            let right = insert(node.right.take(), watcher);
            match right.priority > node.priority {
                true => rotate_left(node, right),
                false => {
                    node.right = Some(right);
                    node.with_max_end()
                }
            }
        }
    }
}

/// Makes `left`, the left child of `node`, its parent.
fn rotate_right(mut node: Box<Node>, mut left: Box<Node>) -> Box<Node> {
    node.left = left.right.take();
    left.right = Some(node.with_max_end());
    left.with_max_end()
}

/// Makes `right`, the right child of `node`, its parent.
fn rotate_left(mut node: Box<Node>, mut right: Box<Node>) -> Box<Node> {
    node.right = right.left.take();
    right.left = Some(node.with_max_end());
    right.with_max_end()
}

fn remove(link: Subtree, interval: &Interval, serial: u64) -> Subtree {
    let mut node = link?;
    match node.order(interval) {
        std::cmp::Ordering::Equal => {
            node.watchers.remove(&serial);
            if node.watchers.is_empty() {
                return merge(node.left, node.right);
            }
        }
        std::cmp::Ordering::Less => node.left = remove(node.left.take(), interval, serial),
        std::cmp::Ordering::Greater => node.right = remove(node.right.take(), interval, serial),
    }
    Some(node.with_max_end())
}

/// Merges two trees. All intervals of `left` are ordered before those of `right`.
fn merge(left: Subtree, right: Subtree) -> Subtree {
    match (left, right) {
        (None, link) | (link, None) => link,
        (Some(mut left), Some(mut right)) => Some(match left.priority > right.priority {
            true => {
                left.right = merge(left.right.take(), Some(right));
                left.with_max_end()
            }
            false => {
                right.left = merge(Some(left), right.left.take());
                right.with_max_end()
            }
        }),
    }
}

fn for_each_containing(link: &Subtree, key: &[u8], visit: &mut dyn FnMut(&Arc<SyncedWatcher>)) {
    let Some(node) = link else {
        return;
    };
    let ends_before_key = matches!(&node.max_end, IntervalEnd::Before(end) if &end[..] <= key);
    if ends_before_key {
        return;
    }
    for_each_containing(&node.left, key, visit);
    if node.interval.start <= key {
        if node.interval.contains(key) {
            node.watchers.values().for_each(&mut *visit);
        }
        for_each_containing(&node.right, key, visit);
    }
}

fn for_each(link: &Subtree, visit: &mut dyn FnMut(&Arc<SyncedWatcher>)) {
    if let Some(node) = link {
        for_each(&node.left, visit);
        node.watchers.values().for_each(&mut *visit);
        for_each(&node.right, visit);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::watch::queue::{WatchQueue, WatcherId};

    fn watcher(id: u64, start: u8, end: u8) -> Arc<SyncedWatcher> {
        let end = match end {
            0 => Bytes::from_static(b"\0"),
            end => Bytes::copy_from_slice(&[end]),
        };
        let interval = Interval::new(&Bytes::copy_from_slice(&[start]), &end);

        let watcher_id = WatcherId {
            serial: id,
            watch_id: 0,
        };
        Arc::new(SyncedWatcher::new(
            watcher_id,
            interval,
            0,
            Default::default(),
            Arc::new(WatchQueue::new(0)),
        ))
    }

    #[test]
    fn finds_the_same_watchers_as_a_list() {
        let mut range_watchers = IntervalTree::default();
        let mut plain: Vec<Arc<SyncedWatcher>> = Vec::new();
        let mut seed = 1_u32;
        let mut next = |bound: u32| {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            (seed >> 8) % bound
        };

        for id in 0..3000 {
            if next(3) == 0 && !plain.is_empty() {
                let victim = plain.swap_remove(next(plain.len() as u32) as usize);
                range_watchers.remove(&victim.interval, victim.id.serial);
            } else {
                let start = 1 + next(60) as u8;
                let end = if next(9) == 0 {
                    0
                } else {
                    start + 1 + next(20) as u8
                };
                plain.push(watcher(id, start, end));
                range_watchers.insert(plain[plain.len() - 1].clone());
            }

            let key = [next(90) as u8];
            let mut found = Vec::new();
            range_watchers.for_each_containing(&key, &mut |watcher| found.push(watcher.id.serial));
            found.sort_unstable();

            let containing = plain
                .iter()
                .filter(|watcher| watcher.interval.contains(&key));
            let mut expected: Vec<u64> = containing.map(|watcher| watcher.id.serial).collect();
            expected.sort_unstable();
            assert_eq!(found, expected, "step {id}");
        }
        assert_eq!(range_watchers.drain().len(), plain.len());
        assert!(range_watchers.is_empty());
    }
}
