//! [`Watcher`]: a stream of changes for one user of a service.

use std::{cmp::Ordering, sync::Arc};

use futures_util::{Stream, stream};
use tokio::sync::watch;

use super::{Change, Snapshot, View};
use crate::{Error, Instance, Registry, Result};

/// Follows a service. Changes are not queued: each call returns the difference between what the
/// caller saw last and the current state, so a slow caller skips intermediate states and never
/// falls behind.
pub struct Watcher {
    views: watch::Receiver<View>,
    /// The state that the last change led to. `None` before the first change.
    seen: Option<Arc<Snapshot>>,
    /// Keeps the background tasks of the registry alive.
    _registry: Registry,
}

impl Watcher {
    pub(crate) fn new(views: watch::Receiver<View>, registry: Registry) -> Self {
        Self {
            views,
            seen: None,
            _registry: registry,
        }
    }

    /// Waits for the next change. The first call returns the current state at once, even if it is
    /// empty; [`Change::synced`] then tells "none" from "unknown". Cancel-safe. Fails when the
    /// registry is closed.
    pub async fn next(&mut self) -> Result<Change> {
        loop {
            if self.seen.is_some() {
                let changed = self.views.changed().await;
                changed.map_err(|_closed| Error::Closed)?;
            }
            let now = self.views.borrow_and_update().snapshot.clone();
            let before = self.seen.replace(now.clone());
            let change = change(before.as_deref(), &now);
            if before.is_none_or(|before| differs(&before, &change)) {
                return Ok(change);
            }
        }
    }

    /// The changes as a stream, which ends when the registry is closed.
    pub fn into_stream(self) -> impl Stream<Item = Change> {
        stream::unfold(self, |mut watcher| async move {
            let change = watcher.next().await.ok()?;
            Some((change, watcher))
        })
    }
}

impl std::fmt::Debug for Watcher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Watcher")
            .field("seen", &self.seen)
            .finish_non_exhaustive()
    }
}

/// Whether there is anything to report. An instance that was removed and added again unchanged
/// since the last call does not count as a change.
fn differs(before: &Snapshot, change: &Change) -> bool {
    !(change.added.is_empty() && change.updated.is_empty() && change.removed.is_empty())
        || before.settings != change.settings
        || (before.synced, before.stale) != (change.synced, change.stale)
}

/// The difference between two snapshots. Both are sorted by id.
fn change(before: Option<&Snapshot>, now: &Snapshot) -> Change {
    let mut change = Change {
        revision: now.revision,
        all: now.instances.clone(),
        added: Vec::new(),
        updated: Vec::new(),
        removed: Vec::new(),
        settings: now.settings.clone(),
        synced: now.synced,
        stale: now.stale,
    };

    let mut old = before.map_or(&[][..], |before| &before.instances);
    let mut new = &now.instances[..];
    loop {
        let order = match (old.first(), new.first()) {
            (Some(old), Some(new)) => old.id.cmp(&new.id),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return change,
        };

        if order.is_le() {
            let previous = pop_front(&mut old);
            if order.is_eq() {
                let current = pop_front(&mut new);
                if !Arc::ptr_eq(&previous, &current) && !previous.same_for_callers(&current) {
                    change.updated.push((previous, current));
                }
            } else {
                change.removed.push(previous);
            }
        } else {
            change.added.push(pop_front(&mut new));
        }
    }
}

fn pop_front(rest: &mut &[Arc<Instance>]) -> Arc<Instance> {
    let (first, others) = rest
        .split_first()
        .expect("the caller has checked that it is not empty");
    *rest = others;
    first.clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ServiceName;

    fn snapshot(instances: &[&Arc<Instance>]) -> Snapshot {
        Snapshot {
            instances: instances.iter().copied().cloned().collect(),
            synced: true,
            stale: false,
            ..Snapshot::unknown()
        }
    }

    fn instance(id: &str) -> Arc<Instance> {
        let service = ServiceName::new("user").unwrap();
        Arc::new(Instance::new(service, id, Vec::new()))
    }

    #[test]
    fn change_is_the_difference_of_two_snapshots() {
        let (a, b, c) = (instance("a"), instance("b"), instance("c"));
        let b2 = Arc::new(Instance {
            weight: 7,
            ..(*b).clone()
        });
        let first = change(None, &snapshot(&[&a, &b]));
        assert_eq!(first.added, [a.clone(), b.clone()]);
        let second = change(Some(&snapshot(&[&a, &b])), &snapshot(&[&b2, &c]));
        assert_eq!(second.added, std::slice::from_ref(&c));
        assert_eq!(second.removed, std::slice::from_ref(&a));
        assert_eq!(second.updated, [(b, b2.clone())]);
        let last = change(Some(&snapshot(&[&b2, &c])), &snapshot(&[]));
        assert_eq!(last.removed, [b2, c]);
        assert!(last.synced && last.all.is_empty());
    }

    #[test]
    fn instance_that_was_added_again_unchanged_is_not_reported() {
        let before = instance("a");
        let again = Arc::new(Instance {
            revision: 7,
            ..(*before).clone()
        });
        let before = snapshot(&[&before]);
        let change = change(Some(&before), &snapshot(&[&again]));
        assert!(change.updated.is_empty());
        assert!(!differs(&before, &change));
    }
}
