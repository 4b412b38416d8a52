//! [`ReplacedData`]: some keys of the data that a restore has moved aside.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow};
use bytes::Bytes;
use catena_client::request;
use catena_runtime::Runtime;
use catena_store::{
    Options, Store,
    backend::{self, Engine},
};

use super::recovery::give_files_to_owner;

/// The state in a member's storage engine. After a crash, it lacks the last moment, which only the log has.
pub struct ReplacedData {
    /// The revision of the state.
    pub revision: i64,
    /// The values of the requested keys.
    pub values: BTreeMap<Vec<u8>, Bytes>,
}

impl ReplacedData {
    /// Reads the keys with these prefixes. `folders` is the result of [`Recovery::run`](super::Recovery::run).
    pub fn read(folders: &[PathBuf], prefixes: &[&str]) -> Result<Self> {
        let mut engines = folders.iter().map(|folder| folder.join("snap"));
        let dir = engines.find(|dir| dir.is_dir());
        let dir = dir.context("this machine has no old data")?;

        // An engine can panic on damaged files, and damage is a usual reason for a restore.
        let read = catena_telemetry::panic::catch(|| Self::read_engine(&dir, prefixes));
        give_files_to_owner(&dir)?;
        let read = read.unwrap_or_else(|panic| Err(anyhow!(panic)));
        read.context("the old data cannot be read")
    }

    fn read_engine(dir: &Path, prefixes: &[&str]) -> Result<Self> {
        let disk = Runtime::system().disk;
        let engine = Engine::of_directory(disk.as_ref(), dir)?;
        let engine = engine.context("it has no storage engine")?;
        let store = Store::open(backend::open(engine, &disk, dir)?, Options::default())?;
        let reader = store.reader();

        let mut values = BTreeMap::new();
        for prefix in prefixes {
            let (found, _revision) = reader.range(&request::get_prefix((*prefix).to_owned()))?;
            for pair in found.kvs {
                values.insert(pair.key().to_vec(), pair.value());
            }
        }
        Ok(Self {
            revision: reader.revision(),
            values,
        })
    }
}
