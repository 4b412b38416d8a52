//! [`WatchedValue`]: a typed part of the configuration that follows changes.

use std::{any::Any, collections::BTreeSet, fmt, marker::PhantomData, sync::Arc};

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
    any: AnyWatchedValue,
    value_type: PhantomData<Arc<T>>,
}

/// A [`WatchedValue`] without its type, so that its code is compiled only once.
#[derive(Clone)]
pub(crate) struct AnyWatchedValue {
    pub(super) shared: Arc<SharedValue>,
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
type AnyValue = Arc<dyn Any + Send + Sync>;
type Read = Box<dyn Fn(&Snapshot) -> Result<(AnyValue, BTreeSet<Warning>)> + Send + Sync>;
type Observer = Arc<dyn Fn(&AnyValue) + Send + Sync>;

/// The state that the applier and all readers of a value share.
pub(super) struct SharedValue {
    /// `None` if a parser reads the value from the whole configuration.
    path: Option<String>,
    value: ArcSwap<AnyValue>,
    read: Read,
    warnings: Mutex<BTreeSet<Warning>>,
    changes: watch::Sender<ChangeCount>,
    observers: Mutex<Vec<(u64, Observer)>>,
}

impl<T: Send + Sync + 'static> WatchedValue<T> {
    /// The current value. Takes no lock.
    pub fn load(&self) -> Arc<T> {
        downcast(&self.any.shared.value.load())
    }

    /// Waits for the next change that this clone has not seen, and returns the latest value.
    ///
    /// Intermediate changes may be skipped; use [`on_change`](Self::on_change) to see each one.
    /// This method is cancel safe.
    pub async fn changed(&mut self) -> Result<Arc<T>> {
        self.any.changed().await?;
        Ok(self.load())
    }

    /// Calls `observer` with each new value, in order, until the subscription is dropped.
    ///
    /// The observer runs on the task that applies changes, so it must be fast: later changes wait
    /// for it. A panic in the observer is logged and has no other effect.
    pub fn on_change(
        &self,
        observer: impl Fn(&Arc<T>) + Send + Sync + 'static,
    ) -> Result<Subscription> {
        self.any
            .on_change(Arc::new(move |value| observer(&downcast(value))))
    }
}

fn downcast<T: Send + Sync + 'static>(value: &AnyValue) -> Arc<T> {
    match value.clone().downcast() {
        Ok(value) => value,
        Err(_) => unreachable!("a value has the type with which it is watched"),
    }
}

impl AnyWatchedValue {
    /// `T` must be the type with which the value was created.
    pub(crate) fn typed<T>(self) -> WatchedValue<T> {
        WatchedValue {
            any: self,
            value_type: PhantomData,
        }
    }

    async fn changed(&mut self) -> Result<()> {
        let seen = self.seen;
        let changes = self
            .changes
            .wait_for(|changes| changes.closed || changes.count != seen)
            .await;
        match changes {
            Ok(changes) if changes.count != seen => self.seen = changes.count,
            Ok(_) | Err(_) => return Err(Error::Closed),
        }
        Ok(())
    }

    fn on_change(&self, observer: Observer) -> Result<Subscription> {
        let mut observers = self.shared.observers.lock();
        check_limit("observers of one value", observers.len() + 1, OBSERVERS_MAX)?;
        let id = observers.last().map_or(0, |(id, _)| id + 1);
        observers.push((id, observer));
        Ok(Subscription {
            value: self.shared.clone(),
            id,
        })
    }
}

impl<T> Clone for WatchedValue<T> {
    fn clone(&self) -> Self {
        self.any.clone().typed()
    }
}

impl<T> fmt::Debug for WatchedValue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WatchedValue")
            .field("path", &self.any.shared.path.as_deref().unwrap_or_default())
            .finish_non_exhaustive()
    }
}

/// Keeps an observer registered until the subscription is dropped.
///
/// The subscription also keeps the value watched, even when all [`WatchedValue`]s are dropped.
#[must_use = "dropping a subscription ends it"]
pub struct Subscription {
    value: Arc<SharedValue>,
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
        self.value.observers.lock().retain(|(id, _)| *id != self.id);
    }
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

/// Reads the value at a path.
pub(crate) fn at_path<T: DeserializeOwned + Send + Sync + 'static>(
    path: &str,
    snapshot: &Snapshot,
    check: Check<T>,
) -> Result<AnyWatchedValue> {
    let own_path = path.to_owned();
    let read = move |snapshot: &Snapshot| {
        let value: AnyValue = Arc::new(read_checked(&own_path, snapshot, &check)?);
        Ok((value, BTreeSet::new()))
    };
    create(Some(path.to_owned()), snapshot, Box::new(read))
}

/// Reads a value with a parser.
pub(crate) fn parsed<T: Send + Sync + 'static>(
    snapshot: &Snapshot,
    parser: Parser<T>,
) -> Result<AnyWatchedValue> {
    let read = move |snapshot: &Snapshot| {
        let (value, warnings) = reader::run(&parser, snapshot)?;
        Ok((Arc::new(value) as AnyValue, warnings))
    };
    create(None, snapshot, Box::new(read))
}

fn create(path: Option<String>, snapshot: &Snapshot, read: Read) -> Result<AnyWatchedValue> {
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

    Ok(AnyWatchedValue {
        shared,
        changes,
        seen: 0,
    })
}

impl SharedValue {
    /// Reads and checks the value in the next configuration; `None` if it is unchanged.
    pub(super) fn prepare(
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
        let value = (!is_unchanged).then_some(value);
        let (shared, stored) = (self.clone(), value.clone());
        Ok(Some(PreparedUpdate {
            store: Box::new(move || {
                *shared.warnings.lock() = warnings;
                if let Some(value) = stored {
                    shared.value.store(Arc::new(value));
                }
            }),
            notify: Box::new(move || value.iter().for_each(|value| self.notify(value))),
        }))
    }

    /// The warnings about the current value.
    pub(super) fn warnings(&self) -> BTreeSet<Warning> {
        self.warnings.lock().clone()
    }

    /// Ends all waits for a change.
    pub(super) fn close(&self) {
        self.changes.send_modify(|changes| changes.closed = true);
    }

    fn notify(&self, value: &AnyValue) {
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
