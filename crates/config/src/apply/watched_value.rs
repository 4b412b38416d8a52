//! [`WatchedValue`]: a typed part of the configuration that follows changes.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{Arc, Weak},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::watch;
use tracing::error;

use super::{Parser, Snapshot, Warning, reader};
use crate::{
    Error, Result, Violation,
    error::{catch_panic, check_limit},
    tree,
};

/// The most observers of one value. A program that needs more has probably forgotten to drop
/// subscriptions.
const OBSERVERS_MAX: usize = 256;

/// Why a check refuses a value. The texts are static so that they cannot contain the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidValue {
    /// The path below the watched one; empty for the whole value.
    pub path: &'static str,
    /// What is expected.
    pub message: &'static str,
}

/// The current value of a part of the configuration.
///
/// Clones see the same changes, each at its own pace.
///
/// ```no_run
/// # async fn example(config: catena_config::Config) -> catena_config::Result<()> {
/// let mut rate = config.watch::<u32>("limits.rate")?;
/// println!("at start: {}", rate.load());
/// while let Ok(rate) = rate.changed().await {
///     println!("now: {rate}");
/// }
/// # Ok(())
/// # }
/// ```
pub struct WatchedValue<T> {
    shared: Arc<SharedValue<T>>,
    changes: watch::Receiver<ChangeCount>,
    /// Changes that this clone has returned or skipped.
    seen: u64,
}

/// The number of times that a value has changed, and whether it can change again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ChangeCount {
    count: u64,
    closed: bool,
}

type Check<T> = Box<dyn Fn(&T) -> Result<(), InvalidValue> + Send + Sync>;
type Read<T> = Box<dyn Fn(&Snapshot) -> Result<(T, BTreeSet<Warning>)> + Send + Sync>;
type Observer<T> = Arc<dyn Fn(&Arc<T>) + Send + Sync>;

struct SharedValue<T> {
    /// `None` if a parser reads the value from the whole configuration.
    path: Option<String>,
    value: ArcSwap<T>,
    read: Read<T>,
    warnings: Mutex<BTreeSet<Warning>>,
    changes: watch::Sender<ChangeCount>,
    observers: Mutex<Vec<(u64, Observer<T>)>>,
}

impl<T: Send + Sync + 'static> WatchedValue<T> {
    /// The current value. Takes no lock.
    pub fn load(&self) -> Arc<T> {
        self.shared.value.load_full()
    }

    /// Waits for the next change that this clone has not seen, and returns the latest value.
    ///
    /// Intermediate changes may be skipped; use [`on_change`](Self::on_change) to see each one.
    /// This method is cancel safe.
    pub async fn changed(&mut self) -> Result<Arc<T>> {
        let seen = self.seen;
        let changes = self
            .changes
            .wait_for(|changes| changes.closed || changes.count != seen)
            .await;
        match changes {
            Ok(changes) if changes.count != seen => self.seen = changes.count,
            Ok(_) | Err(_) => return Err(Error::Closed),
        }
        Ok(self.shared.value.load_full())
    }

    /// Calls `observer` with each new value, in order, until the subscription is dropped.
    ///
    /// The observer runs on the task that applies changes, so it must be fast: later changes wait
    /// for it. A panic in the observer is logged and has no other effect.
    pub fn on_change(
        &self,
        observer: impl Fn(&Arc<T>) + Send + Sync + 'static,
    ) -> Result<Subscription> {
        let mut observers = self.shared.observers.lock();
        check_limit("observers of one value", observers.len() + 1, OBSERVERS_MAX)?;
        let id = observers.last().map_or(0, |(id, _)| id + 1);
        observers.push((id, Arc::new(observer)));
        Ok(Subscription {
            value: self.shared.clone(),
            id,
        })
    }
}

impl<T> Clone for WatchedValue<T> {
    fn clone(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            changes: self.changes.clone(),
            seen: self.seen,
        }
    }
}

impl<T> fmt::Debug for WatchedValue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchedValue")
            .field("path", &self.shared.path.as_deref().unwrap_or_default())
            .finish_non_exhaustive()
    }
}

/// Keeps an observer registered until the subscription is dropped.
///
/// The subscription also keeps the value watched, even when all [`WatchedValue`]s are dropped.
#[must_use = "dropping a subscription ends it"]
pub struct Subscription {
    value: Arc<dyn Unsubscribe>,
    id: u64,
}

impl fmt::Debug for Subscription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.value.unsubscribe(self.id);
    }
}

/// A [`SharedValue`] of any type, as a [`Subscription`] uses it.
trait Unsubscribe: Send + Sync {
    fn unsubscribe(&self, id: u64);
}

impl<T: Send + Sync> Unsubscribe for SharedValue<T> {
    fn unsubscribe(&self, id: u64) {
        self.observers.lock().retain(|(other, _)| *other != id);
    }
}

/// A [`SharedValue`] of any type, as the applier uses it.
pub(crate) trait AnyWatchedValue: Send + Sync {
    /// Reads and checks the value in the next configuration; `None` if it is unchanged.
    fn prepare(
        self: Arc<Self>,
        before: &Snapshot,
        next: &Snapshot,
    ) -> Result<Option<PreparedUpdate>>;

    /// The warnings about the current value.
    fn warnings(&self) -> BTreeSet<Warning>;

    /// Ends all waits for a change.
    fn close(&self);
}

/// A new value that passed its check. All values of one change are stored before any observer is
/// notified.
pub(crate) struct PreparedUpdate {
    pub(crate) store: Box<dyn FnOnce() + Send>,
    pub(crate) notify: Box<dyn FnOnce() + Send>,
}

fn read_checked<T: DeserializeOwned>(
    path: &str,
    snapshot: &Snapshot,
    check: &Check<T>,
) -> Result<T> {
    let value = snapshot.documents.read(&snapshot.tree, path)?;
    match check(&value) {
        Ok(()) => Ok(value),
        Err(invalid) => Err(Error::Refused(vec![Violation {
            path: match invalid.path {
                "" => path.to_owned(),
                below => tree::join(path, below),
            },
            rule: "valid",
            message: invalid.message.to_owned(),
        }])),
    }
}

/// One handle of a value for its readers, and one for the applier.
type Handles<T> = (WatchedValue<T>, Weak<dyn AnyWatchedValue>);

/// Reads the value at a path.
pub(crate) fn at_path<T: DeserializeOwned + Send + Sync + 'static>(
    path: &str,
    snapshot: &Snapshot,
    check: Check<T>,
) -> Result<Handles<T>> {
    let own_path = path.to_owned();
    let read = move |snapshot: &Snapshot| {
        read_checked(&own_path, snapshot, &check).map(|value| (value, BTreeSet::new()))
    };
    create(Some(path.to_owned()), snapshot, Box::new(read))
}

/// Reads a value with a parser.
pub(crate) fn parsed<T: Send + Sync + 'static>(
    snapshot: &Snapshot,
    parser: Parser<T>,
) -> Result<Handles<T>> {
    let read = move |snapshot: &Snapshot| reader::run(&parser, snapshot);
    create(None, snapshot, Box::new(read))
}

fn create<T: Send + Sync + 'static>(
    path: Option<String>,
    snapshot: &Snapshot,
    read: Read<T>,
) -> Result<Handles<T>> {
    let (value, warnings) = catch_panic(|| read(snapshot))?;
    let (sender, changes) = watch::channel(ChangeCount {
        count: 0,
        closed: false,
    });
    let shared = Arc::new(SharedValue {
        path,
        value: ArcSwap::from_pointee(value),
        read,
        warnings: Mutex::new(warnings),
        changes: sender,
        observers: Mutex::default(),
    });
    let any: Arc<dyn AnyWatchedValue> = shared.clone();
    // The applier's handle is weak, so the value is dropped with its last reader.
    let any = Arc::downgrade(&any);
    let watched = WatchedValue {
        shared,
        changes,
        seen: 0,
    };
    Ok((watched, any))
}

impl<T: Send + Sync + 'static> AnyWatchedValue for SharedValue<T> {
    fn prepare(
        self: Arc<Self>,
        before: &Snapshot,
        next: &Snapshot,
    ) -> Result<Option<PreparedUpdate>> {
        let is_unchanged = match &self.path {
            Some(path) => tree::lookup(&before.tree, path) == tree::lookup(&next.tree, path),
            None => before.tree == next.tree && reader::own_keys(before) == reader::own_keys(next),
        };
        if is_unchanged && self.path.is_some() {
            return Ok(None);
        }
        // A parser also runs for an unchanged value: its warnings may belong to other documents.
        let (value, warnings) = catch_panic(|| (self.read)(next))?;
        let value = (!is_unchanged).then(|| Arc::new(value));
        let (shared, stored) = (self.clone(), value.clone());
        Ok(Some(PreparedUpdate {
            store: Box::new(move || {
                *shared.warnings.lock() = warnings;
                if let Some(value) = stored {
                    shared.value.store(value);
                }
            }),
            notify: Box::new(move || value.iter().for_each(|value| self.notify(value))),
        }))
    }

    fn warnings(&self) -> BTreeSet<Warning> {
        self.warnings.lock().clone()
    }

    fn close(&self) {
        self.changes.send_modify(|changes| changes.closed = true);
    }
}

impl<T> SharedValue<T> {
    fn notify(&self, value: &Arc<T>) {
        self.changes.send_modify(|changes| changes.count += 1);
        // Cloned, so that an observer may subscribe and unsubscribe.
        let observers = self.observers.lock().clone();
        for (_, observer) in observers {
            if catena_telemetry::panic::catch(|| observer(value)).is_err() {
                error!(
                    path = self.path.as_deref().unwrap_or_default(),
                    "an observer of the configuration panicked"
                );
            }
        }
    }
}
