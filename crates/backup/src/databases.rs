//! Which SQLite files exist, and which of them this machine has.
//!
//! The store remembers the identity of each service's database. That of an SQLite file is
//! `TOKEN-BOOT-INODE`, so it tells the file in use from an empty one, and from a copy.

use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt, path::PathBuf};

use catena_app::{
    App,
    module::{Module, Placement, QUEUE_URL, Values},
};
use catena_client::{Result, request};
use catena_data::sqlite_file;

/// The end of a queue's name in the store, after the name of its services.
const QUEUE_SUFFIX: &str = ".queue";

/// An SQLite file in the settings of a process.
#[derive(Clone, Debug)]
pub(crate) struct SqliteFile {
    /// The name of its service or queue in the store.
    pub(crate) service: String,
    /// Its name in a backup.
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// Whether it is a further database of its service, whose identity the store does not know.
    pub(crate) is_shard: bool,
}

/// The services whose data is in backups. The collector's file belongs to one instance.
fn saved(modules: &[&'static dyn Module]) -> impl Iterator<Item = &'static dyn Module> {
    let all = modules.iter().copied();
    all.filter(|it| {
        it.database()
            .is_some_and(|it| it.in_cluster != Placement::Volume)
    })
}

/// The SQLite files of these services. The queue is the last, because services use it last.
pub(crate) fn files(modules: &[&'static dyn Module], values: &Values) -> Vec<SqliteFile> {
    let mut files = Vec::new();
    let mut add = |service: &str, name: &str, url: &str, is_shard| {
        files.extend(sqlite_file(url).map(|path| SqliteFile {
            service: service.to_owned(),
            name: name.to_owned(),
            path,
            is_shard,
        }));
    };
    for module in saved(modules) {
        let setting = |key| values.get(&format!("{}.{key}", module.name()));
        let text = |key| setting(key).map_or("", |it| it.text.as_str());
        let (service, name) = (
            module.registered_name(),
            module.database().map_or("", |it| it.name),
        );
        add(service, name, text("database"), false);
        for (number, url) in (2..).zip(catena_text::list(text("shards"))) {
            add(
                service,
                &name.replace(".db", &format!("-shard{number}.db")),
                url,
                true,
            );
        }
    }
    if let Some(system) = modules.iter().find_map(|it| it.queue()) {
        add(
            &format!("{system}{QUEUE_SUFFIX}"),
            "queue.db",
            values.text(QUEUE_URL),
            false,
        );
    }
    files
}

/// The databases that the store remembers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Databases {
    /// The identities of the SQLite databases of built-in services. A complete backup has all of them.
    pub(crate) required: BTreeMap<String, String>,
    /// The other databases, in words.
    pub(crate) not_covered: Vec<String>,
}

impl Databases {
    pub(crate) async fn read(app: &App, modules: &[&'static dyn Module]) -> Result<Self> {
        let prefix = format!("/databases/v1/{}/", app.namespace());
        let found = app.kv().range(request::get_prefix(prefix.clone())).await?;
        let mut databases = Self::default();
        for kv in &found.kvs {
            let key = String::from_utf8_lossy(&kv.key()).into_owned();
            let rest = key
                .strip_prefix(&prefix)
                .and_then(|it| it.strip_suffix("/remembered"));
            if let Some((service, identity)) = rest.and_then(|it| it.split_once('/')) {
                databases.add(service, identity, modules);
            }
        }
        Ok(databases)
    }

    fn add(&mut self, service: &str, identity: &str, modules: &[&'static dyn Module]) {
        let system = service.strip_suffix(QUEUE_SUFFIX);
        let is_built_in = saved(modules).any(|it| {
            it.registered_name() == service || (system.is_some() && it.queue() == system)
        });
        let place = match identity {
            "store" => return,
            _ if identity.starts_with("kafka") => "in Kafka",
            _ if !identity.contains('-') => "on a database server",
            _ if !is_built_in => "in an SQLite file",
            _ => {
                self.required
                    .insert(service.to_owned(), identity.to_owned());
                return;
            }
        };
        self.not_covered.push(match system {
            Some(system) => format!("the queue of {system}, which is {place}"),
            None => format!("the database of {service}, which is {place}"),
        });
    }

    /// The token that a file must have. `None` if it is absent, or if its service uses another file.
    pub(crate) fn token_of(&self, file: &SqliteFile) -> Option<&str> {
        let identity = self
            .required
            .get(&file.service)
            .filter(|_| !file.is_shard)?;
        let inode = fs::metadata(&file.path).ok()?.ino();
        let start = identity.strip_suffix(&format!("-{inode}"))?;
        start.split('-').next()
    }
}
