//! Loading all sources at startup.

use std::path::PathBuf;

use catena_util::task::spawn_blocking;
use futures_util::FutureExt;
use serde_json::{Map, Value};
use tokio::{sync::mpsc, task::JoinSet, time::timeout};
use tracing::warn;

use super::{
    Histories, SourceUpdate, StorePosition, StoreUpdate, files,
    last_good::{self, LastGood},
    pairs::tree_of_pairs,
    store::StoreWatcher,
    stored_documents::StoredDocuments,
};
use crate::{ConfigOptions, Error, Layer, Result, StoreOptions, StoreState, documents::Document};

/// The store's documents at startup.
pub(crate) struct InitialLoad {
    /// Later updates of all sources.
    pub(crate) updates: mpsc::Receiver<SourceUpdate>,
    pub(crate) documents: Vec<Document>,
    pub(crate) histories: Histories,
    /// The last good configuration of earlier runs, if there is one. It may have no documents.
    pub(crate) last_good: Option<LastGood>,
    pub(crate) position: StorePosition,
    pub(crate) state: StoreState,
}

impl InitialLoad {
    /// For a configuration without a store.
    pub(crate) fn without_store(updates: mpsc::Receiver<SourceUpdate>) -> Self {
        Self {
            updates,
            documents: Vec::new(),
            histories: Histories::new(),
            last_good: None,
            position: StorePosition::default(),
            state: StoreState::None,
        }
    }

    /// Starts following the store, and waits for its documents. If the store does not answer in
    /// time, the last good configuration is used until it does. So a process that starts after a restore
    /// gets the restored documents.
    pub(crate) async fn from_store(
        options: &StoreOptions,
        sender: &mpsc::Sender<SourceUpdate>,
        tasks: &mut JoinSet<()>,
        mut updates: mpsc::Receiver<SourceUpdate>,
    ) -> Result<Self> {
        let saved = load_last_good(options.last_good.clone()).await?;
        let has_last_good = saved.is_some();
        let last_good = saved.clone().unwrap_or_default();
        let watcher = StoreWatcher {
            kv: options.kv.clone(),
            scope: options.scope()?,
            stored: StoredDocuments::default(),
            next_revisions: Vec::new(),
        };

        tasks.spawn(watcher.run(sender.clone()).boxed());
        let startup_timeout = match has_last_good {
            true => options.patience,
            false => options.cold_patience,
        };

        let mut cause = Error::Store(catena_client::Error::Deadline);
        let first = timeout(startup_timeout, async {
            loop {
                match updates.recv().await {
                    Some(SourceUpdate::Store(update)) => return Ok(update),
                    Some(SourceUpdate::Unavailable(_, error)) => cause = error,
                    // Files are followed only after the start.
                    Some(SourceUpdate::Documents(..)) | None => return Err(Error::Closed),
                }
            }
        })
        .await;

        let (update, state) = match first {
            Ok(first) => (first?, StoreState::Followed),
            Err(_elapsed) if has_last_good || options.begins_without => {
                let start = match has_last_good {
                    true => "starting with its last known documents",
                    false => "starting without its documents",
                };
                warn!(error = %cause, "cannot read the configuration from the store; {start}");

                let documents = last_good.documents.iter();
                let documents = documents.map(|document| (**document).clone());
                let update = StoreUpdate {
                    documents: documents.collect(),
                    position: last_good.position,
                    ..StoreUpdate::default()
                };
                (update, StoreState::Stale(cause))
            }
            Err(_elapsed) => {
                return Err(Error::NotReady {
                    waited: startup_timeout,
                    cause: cause.to_string(),
                });
            }
        };

        Ok(Self {
            updates,
            documents: update.documents,
            histories: update.histories.unwrap_or_default(),
            last_good: saved,
            position: update.position,
            state,
        })
    }
}

/// Loads the last good configuration. An unreadable file is treated as missing, because the file is
/// only a fallback for the store.
async fn load_last_good(path: Option<PathBuf>) -> Result<Option<LastGood>> {
    let Some(path) = path else { return Ok(None) };
    let loaded = spawn_blocking(move || last_good::load(&path)).await;
    match loaded.map_err(|_stopping| Error::Closed)? {
        Ok(last_good) => Ok(last_good),
        Err(error) => {
            warn!(%error, "cannot read the last good configuration");
            Ok(None)
        }
    }
}

/// The documents of all sources except the store.
pub(crate) async fn load_local_documents(options: &ConfigOptions) -> Result<Vec<Document>> {
    let mut documents = constant_documents(options)?;
    for (layer, path) in file_layers(&options.files)? {
        let read = spawn_blocking(move || files::read(layer, &path)).await;
        documents.extend(read.map_err(|_stopping| Error::Closed)??);
    }
    Ok(documents)
}

/// The layers that cannot change while the process runs.
fn constant_documents(options: &ConfigOptions) -> Result<Vec<Document>> {
    let defaults = match &options.defaults {
        Value::Null => Value::Object(Map::new()),
        defaults => defaults.clone(),
    };

    let tree = |what, pairs: &[(String, String)]| {
        let pairs = pairs.iter();
        tree_of_pairs(
            what,
            pairs.map(|(path, value)| (path.clone(), value.as_str())),
        )
    };

    let environment = tree("variable", &options.environment)?;
    let flags = tree("flag", &options.flags)?;
    Ok(vec![
        Document::from_tree(Layer::Defaults, "defaults", &defaults),
        Document::from_tree(Layer::Environment, "environment", &environment),
        Document::from_tree(Layer::Flags, "flags", &flags),
    ])
}

/// The files with their layers.
pub(crate) fn file_layers(files: &[PathBuf]) -> Result<Vec<(Layer, PathBuf)>> {
    let layer = |(n, path): (usize, &PathBuf)| match u16::try_from(n) {
        Ok(n) => Ok((Layer::File(n), path.clone())),
        Err(_) => Err(Error::TooMuch {
            what: "files of a configuration",
            actual: files.len(),
            limit: usize::from(u16::MAX),
        }),
    };
    files.iter().enumerate().map(layer).collect()
}
