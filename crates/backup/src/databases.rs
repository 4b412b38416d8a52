//! Which databases exist, and which of them this machine has.
//!
//! The store remembers the identity of each database and shard. That of an SQLite file is
//! `TOKEN-BOOT-INODE`, so it tells the file in use from an empty one, and from a copy.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use catena_app::{
    App,
    module::{Module, Placement, QUEUE_URL, Values},
};
use catena_client::{Result, request};
use catena_data::{DatabaseKeys, Identity, Progress, boot_id, sqlite_file, token_of};

use crate::sqlite;

/// The end of a queue's name in the store, after the name of its services.
const QUEUE_SUFFIX: &str = ".queue";

/// What follows the name of a service in that of a further shard, before the number.
pub(crate) const SHARD_INFIX: &str = "/shard";

const QUEUE_FILE: &str = "queue.db";

/// A database in the settings of a process.
#[derive(Clone, Debug)]
pub(crate) struct Configured {
    /// The name of its service or queue.
    pub(crate) owner: String,
    /// 1 for the first database of a service.
    pub(crate) shard: usize,
    /// Its name in a backup.
    pub(crate) name: String,
    /// The flag that sets it.
    pub(crate) flag: String,
    pub(crate) url: String,
    /// `None` unless it is an SQLite file.
    pub(crate) path: Option<PathBuf>,
}

impl Configured {
    /// Its name in the store.
    pub(crate) fn service(&self) -> String {
        match self.shard {
            1 => self.owner.clone(),
            shard => format!("{}{SHARD_INFIX}{shard}", self.owner),
        }
    }
}

/// The services whose data is in backups, with the names of their files. The collector's file belongs to
/// one instance.
pub(crate) fn saved(
    modules: &[&'static dyn Module],
) -> impl Iterator<Item = (&'static dyn Module, &'static str)> {
    modules.iter().filter_map(|module| {
        let file = module.database()?;
        (file.in_cluster != Placement::Volume).then_some((*module, file.name))
    })
}

/// The name of a shard in a backup. `first` is that of the service's first database.
pub(crate) fn shard_file(first: &str, shard: usize) -> String {
    match shard {
        1 => first.to_owned(),
        _ => first.replace(".db", &format!("-shard{shard}.db")),
    }
}

/// The databases of these services. The queue is the last, because services use it last.
pub(crate) fn configured(modules: &[&'static dyn Module], values: &Values) -> Vec<Configured> {
    let mut all = Vec::new();
    let mut add = |owner: &str, shard, first: &str, key: &str, url: &str| {
        all.push(Configured {
            owner: owner.to_owned(),
            shard,
            name: shard_file(first, shard),
            flag: format!("--{}", key.replace('.', "-")),
            url: url.to_owned(),
            path: sqlite_file(url),
        });
    };

    let text = |key: &str| values.get(key).map_or("", |setting| setting.text.as_str());
    for (module, file) in saved(modules) {
        let [first, further] = ["database", "shards"].map(|key| format!("{}.{key}", module.name()));
        add(module.registered_name(), 1, file, &first, text(&first));
        for (shard, url) in (2..).zip(catena_text::list(text(&further))) {
            add(module.registered_name(), shard, file, &further, url);
        }
    }

    if let Some(system) = modules.iter().find_map(|module| module.queue()) {
        add(
            &format!("{system}{QUEUE_SUFFIX}"),
            1,
            QUEUE_FILE,
            QUEUE_URL,
            text(QUEUE_URL),
        );
    }
    all
}

/// The kinds of databases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Sqlite,
    Server,
    Kafka,
    Store,
}

impl Place {
    pub(crate) fn of_identity(identity: &str) -> Self {
        match Identity::parse(identity) {
            Identity::Store => Self::Store,
            Identity::Kafka => Self::Kafka,
            Identity::File { .. } => Self::Sqlite,
            Identity::Server => Self::Server,
        }
    }

    pub(crate) fn of_url(url: &str) -> Self {
        match url.split(':').next().unwrap_or_default() {
            "store" => Self::Store,
            "kafka" => Self::Kafka,
            "sqlite" => Self::Sqlite,
            _ => Self::Server,
        }
    }

    pub(crate) fn in_words(self) -> &'static str {
        match self {
            Self::Sqlite => "in an SQLite file",
            Self::Server => "on a database server",
            Self::Kafka => "in Kafka",
            Self::Store => "in the store",
        }
    }

    /// The line of a manifest for a database in this place.
    pub(crate) fn describe(self, service: &str) -> String {
        match service.strip_suffix(QUEUE_SUFFIX) {
            Some(system) => format!("the queue of {system}, which is {}", self.in_words()),
            None => format!("the database of {service}, which is {}", self.in_words()),
        }
    }
}

/// The databases that the store remembers, by their names in the store.
#[derive(Clone, Debug, Default)]
pub(crate) struct Databases {
    pub(crate) identities: BTreeMap<String, String>,
    /// The SQLite databases of built-in services, with their names in a backup. A complete backup has all.
    pub(crate) required: BTreeMap<String, String>,
    /// The other databases, in words.
    pub(crate) not_covered: Vec<String>,
    /// The databases that running instances use.
    claimed: BTreeSet<String>,
    /// The newest states of the SQLite files, and the namespace of their services.
    progress: BTreeMap<String, Progress>,
    namespace: String,
}

impl Databases {
    pub(crate) fn prefix(namespace: &str) -> String {
        format!("/databases/v1/{namespace}/")
    }

    pub(crate) async fn read(app: &App, modules: &[&'static dyn Module]) -> Result<Self> {
        let prefix = Self::prefix(app.namespace());
        let found = app.kv().range(request::get_prefix(prefix.clone())).await?;
        let mut databases = Self::of_keys(found.kvs.iter().map(|kv| kv.key()), &prefix, modules);

        databases.namespace = app.namespace().to_owned();
        for pair in &found.kvs {
            let key = pair.key();
            let name = String::from_utf8_lossy(&key[prefix.len()..]);
            if let Some(service) = DatabaseKeys::service_of_progress(&name)
                && let Some(progress) = Progress::parse(&pair.value())
            {
                databases.progress.insert(service.to_owned(), progress);
            }
        }
        Ok(databases)
    }

    pub(crate) fn of_keys(
        keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
        prefix: &str,
        modules: &[&'static dyn Module],
    ) -> Self {
        let mut databases = Self::default();
        for key in keys {
            let key = String::from_utf8_lossy(key.as_ref());
            match key.strip_prefix(prefix).and_then(DatabaseKeys::split_key) {
                Some((service, identity, "remembered")) => {
                    databases.add(service, identity, modules)
                }
                Some((service, ..)) => databases.claimed.extend([service.to_owned()]),
                None => {}
            }
        }
        databases
    }

    fn add(&mut self, service: &str, identity: &str, modules: &[&'static dyn Module]) {
        self.identities
            .insert(service.to_owned(), identity.to_owned());
        match (
            Place::of_identity(identity),
            name_in_backup(service, modules),
        ) {
            (Place::Store, _) => {}
            (Place::Sqlite, Some(name)) => self.required.extend([(service.to_owned(), name)]),
            (place, _) => self.not_covered.push(place.describe(service)),
        }
    }

    /// The random token of a database, which its copies have too.
    pub(crate) fn token(&self, service: &str) -> Option<&str> {
        Some(token_of(self.identities.get(service)?))
    }

    /// The file at the location that the store remembers, under whichever setting it is.
    pub(crate) fn find<'a>(
        &self,
        service: &str,
        configured: &'a [Configured],
    ) -> Option<&'a PathBuf> {
        let Identity::File { boot, inode } = Identity::parse(self.identities.get(service)?) else {
            return None;
        };
        // A clone of a machine has the same inodes. Without a claim, this machine may have restarted.
        if self.claimed.contains(service) && boot != boot_id() {
            return None;
        }
        let mut paths = configured
            .iter()
            .filter_map(|database| database.path.as_ref());
        paths.find(|path| fs::metadata(path).is_ok_and(|file| file.ino().to_string() == inode))
    }

    /// Whether a file is an earlier state of the service's database. A backup of it would pass for the newest.
    pub(crate) async fn is_old(&self, service: &str, path: &Path) -> anyhow::Result<bool> {
        let Some(progress) = self.progress.get(service) else {
            return Ok(false);
        };
        let token = sqlite::token(path).await?.unwrap_or_default();
        let file = sqlite::progress(path, &self.namespace, service).await?;
        Ok(progress.is_ahead_of(&token, file))
    }

    /// The services that do not run, and whose file on this machine [is old](Self::is_old).
    pub(crate) async fn old_among(&self, configured: &[Configured]) -> Vec<String> {
        let mut old = Vec::new();
        for database in configured {
            let service = database.service();
            // The next backup reports a file that cannot be read.
            if let Some(path) = &database.path
                && !self.claimed.contains(&service)
                && self.is_old(&service, path).await.unwrap_or(false)
            {
                old.push(service);
            }
        }
        old
    }

    /// Whether the backup services together can save all required databases.
    pub(crate) fn are_among<'a>(&self, offered: impl Iterator<Item = &'a String>) -> bool {
        let offered = BTreeSet::from_iter(offered);
        self.required
            .keys()
            .all(|service| offered.contains(service))
    }
}

/// `None` unless the database is that of a built-in service.
fn name_in_backup(service: &str, modules: &[&'static dyn Module]) -> Option<String> {
    if let Some(system) = service.strip_suffix(QUEUE_SUFFIX) {
        let is_built_in = modules.iter().any(|module| module.queue() == Some(system));
        return is_built_in.then(|| QUEUE_FILE.to_owned());
    }
    let (owner, shard) = service.split_once(SHARD_INFIX).unwrap_or((service, "1"));
    let (_, first) = saved(modules).find(|(module, _)| module.registered_name() == owner)?;
    Some(shard_file(first, shard.parse().ok()?))
}
