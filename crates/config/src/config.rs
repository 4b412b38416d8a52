//! [`Config`]: the configuration of a process, and the tasks that keep it up to date.

use std::{fmt, sync::Arc};

use catena_util::task::{spawn, spawn_blocking};
use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::{
    ConfigOptions, Error, InvalidValue, LayerValue, Parser, Result, Status, StoreOptions,
    WatchedValue,
    apply::{Updater, watched_value},
    error::catch_panic,
    listener::DEREGISTER_TIMEOUT,
    sources::{
        InitialLoad, LastGoodWriter, file_layers, follow_files, load_local_documents,
        save_last_good,
    },
};

/// The most updates that wait to be applied. The queue is short because each update can hold all
/// documents of a source. Sources block while it is full.
const UPDATES_MAX: usize = 4;

/// The merged configuration of a process, which follows changes of its sources.
///
/// Clones share one configuration. It follows its sources until the last clone is dropped or
/// [`close`](Self::close) is called.
#[derive(Clone)]
pub struct Config {
    inner: Arc<Inner>,
}

struct Inner {
    updater: Arc<Updater>,
    /// The tasks that follow the sources, apply updates and save the last good configuration.
    tasks: Mutex<JoinSet<()>>,
    /// The task that reports to the store which versions are applied. It is separate from the other
    /// tasks because it must delete its record before it ends.
    listener: Mutex<Option<AbortOnDropHandle<()>>>,
    closing: CancellationToken,
    last_good_writer: Option<Arc<LastGoodWriter>>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.updater.close();
    }
}

impl Config {
    /// Loads all sources, and follows them from then on. Must be called within a tokio runtime.
    ///
    /// If the store does not answer within [`StoreOptions::patience`], the store's documents of the
    /// last run are used, provided that they are on disk.
    pub async fn open(options: ConfigOptions) -> Result<Self> {
        Self::open_boxed(options).await
    }

    /// Each crate that awaits an `async fn` compiles it again. This function is compiled once.
    #[inline(never)]
    fn open_boxed(options: ConfigOptions) -> BoxFuture<'static, Result<Self>> {
        Box::pin(Self::load_and_follow(options))
    }

    async fn load_and_follow(options: ConfigOptions) -> Result<Self> {
        let documents = load_local_documents(&options).await?;
        let mut tasks = JoinSet::new();
        let (sender, updates) = mpsc::channel(UPDATES_MAX);
        let initial = match &options.store {
            Some(store) => InitialLoad::from_store(store, &sender, &mut tasks, updates).await?,
            None => InitialLoad::without_store(updates),
        };
        let (updater, updates) = Updater::start(documents, initial, &options)?;

        for (layer, path) in file_layers(&options.files)? {
            tasks.spawn(follow_files(layer, path, sender.clone()).boxed());
        }

        let store = options.store.as_ref();
        let path = store.and_then(|store| store.last_good.clone());
        let last_good_writer = path.map(|path| Arc::new(LastGoodWriter::new(path)));
        if let Some(writer) = last_good_writer.clone() {
            tasks.spawn(save_last_good(writer, updater.last_good()).boxed());
        }

        let closing = CancellationToken::new();
        let start_reporting = |store: &StoreOptions| -> Result<_> {
            let reporter = store.listener_reporter(closing.clone())?;
            let task = spawn(reporter.run(updater.clone()));
            Ok(AbortOnDropHandle::new(task))
        };

        let reporting_store = store.filter(|store| store.is_listed);
        let listener = reporting_store.map(start_reporting).transpose()?;
        tasks.spawn(updater.clone().run(updates).boxed());

        let inner = Inner {
            updater,
            tasks: Mutex::new(tasks),
            listener: Mutex::new(listener),
            closing,
            last_good_writer,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// The current value at a path.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let current = self.inner.updater.current();
        current.documents.check_path(path)?;
        catch_panic(|| current.documents.read(&current.tree, path))
    }

    /// The value at a path, kept up to date. A change is rejected if its value at this path is not
    /// a valid `T`.
    pub fn watch<T: DeserializeOwned + Send + Sync + 'static>(
        &self,
        path: &str,
    ) -> Result<WatchedValue<T>> {
        self.watch_checked(path, |_: &T| Ok(()))
    }

    /// As [`watch`](Self::watch), but a change is also rejected if `check` returns an error.
    ///
    /// `check` must be fast and deterministic.
    pub fn watch_checked<T: DeserializeOwned + Send + Sync + 'static>(
        &self,
        path: &str,
        check: impl Fn(&T) -> Result<(), InvalidValue> + Send + Sync + 'static,
    ) -> Result<WatchedValue<T>> {
        self.inner.updater.current().documents.check_path(path)?;
        let check = Arc::new(check);
        let watched = self.inner.updater.watch(&|snapshot| {
            let check = check.clone();
            watched_value::at_path(path, snapshot, Box::new(move |value: &T| check(value)))
        })?;
        Ok(watched.typed())
    }

    /// The value that a parser reads from the whole configuration, kept up to date. A change is
    /// rejected if the parser fails or panics.
    pub fn watch_with<T: Send + Sync + 'static>(
        &self,
        parser: Parser<T>,
    ) -> Result<WatchedValue<T>> {
        let updater = &self.inner.updater;
        let watched = updater.watch(&|snapshot| watched_value::parsed(snapshot, parser.clone()))?;
        Ok(watched.typed())
    }

    /// Why the process should not serve requests with this configuration, and what to do.
    ///
    /// There is a problem if the store's documents were never read and there is no last good
    /// configuration, or if a stored document is invalid and its last valid version is not known.
    /// Both need [`StoreOptions::with_optional_store`]; otherwise the start fails.
    ///
    /// [`status`](Self::status) signals each change. When the problem ends, the watched values have
    /// the documents, and their observers have been called.
    pub fn problem(&self) -> Option<String> {
        self.inner.updater.problem()
    }

    /// The current warnings of the parsers, each with the name of its document if that is known.
    pub fn warnings(&self) -> Vec<String> {
        let warnings = self.inner.updater.warnings().into_iter();
        let lines = warnings.map(|warning| match &warning.document {
            Some(document) => format!("{document}: {warning}"),
            None => warning.to_string(),
        });
        lines.collect()
    }

    /// The value that each layer has at a path, weakest layer first.
    ///
    /// The last value is in effect. Placeholders are not resolved, and sealed values are masked.
    pub fn explain(&self, path: &str) -> Vec<LayerValue> {
        self.inner.updater.current().documents.explain(path)
    }

    /// Confirms that this process works with the current configuration, so that it may be saved as
    /// the last good one. Call it once all values are watched.
    ///
    /// The configuration also counts as confirmed when a change is applied that a watched value has
    /// accepted.
    pub fn confirm(&self) {
        self.inner.updater.confirm();
    }

    /// The state of the store and of each document, and its changes.
    pub fn status(&self) -> watch::Receiver<Status> {
        self.inner.updater.status()
    }

    /// Stops following the sources, and saves the last good configuration.
    ///
    /// Current values can still be read. Calls that wait for a change return [`Error::Closed`].
    pub async fn close(&self) -> Result<()> {
        self.inner.closing.cancel();
        let listener = self.inner.listener.lock().take();
        if let Some(listener) = listener {
            // If the store is unreachable, the record disappears when its lease expires.
            let _in_time = timeout(2 * DEREGISTER_TIMEOUT, listener).await;
        }

        let mut tasks = std::mem::take(&mut *self.inner.tasks.lock());
        tasks.shutdown().await;

        let last_good = self.inner.updater.close();
        match (self.inner.last_good_writer.clone(), last_good) {
            (Some(writer), Some(last_good)) => {
                let saved = spawn_blocking(move || writer.save(&last_good)).await;
                saved.map_err(|_stopping| Error::Closed)?
            }
            _ => Ok(()),
        }
    }
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config").finish_non_exhaustive()
    }
}
