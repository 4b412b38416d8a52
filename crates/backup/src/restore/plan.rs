//! [`Plan`]: what a restore does with each database in the settings.
//!
//! The settings may have changed since the backup. So the plan makes the checks of a start in advance, with
//! the databases as they will be, and fails before anything has changed. This module does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use catena_data::Coverage;

use super::refusal::Refusal;
use crate::{
    archive::Manifest,
    contents::Contents,
    databases::{Configured, Databases, Place},
};

/// An unpacked backup, and how it is restored.
pub(super) struct Backup<'a> {
    pub(super) manifest: &'a Manifest,
    pub(super) dir: &'a Path,
    /// What its store remembers in `namespace`.
    pub(super) databases: Databases,
    pub(super) namespace: &'a str,
    pub(super) restores_store: bool,
}

/// The state of a database. For a file that is replaced, it is that of the copy in the backup.
pub(super) enum Finding {
    Present(Contents),
    /// The file does not exist, or the database is in memory.
    Absent,
    Unreachable(anyhow::Error),
    /// The data is in Kafka or in the store.
    NotSql,
}

#[derive(Default)]
pub(super) struct Plan {
    /// The files that are replaced, each with the name of its new content in the backup's directory.
    pub(super) restored: BTreeMap<PathBuf, String>,
    /// Shards that are moved aside without a replacement, because the backup has their buckets.
    pub(super) removed: BTreeSet<PathBuf>,
    pub(super) warnings: Vec<String>,
    /// The files that the settings name for several databases.
    shared: BTreeSet<PathBuf>,
}

impl Plan {
    /// Assigns the files of the backup to the paths in the settings.
    pub(super) fn new(backup: &Backup<'_>, configured: &[Configured]) -> Result<Self, Refusal> {
        let mut plan = Self::default();
        let mut seen = BTreeSet::new();

        for database in configured {
            let Some(path) = &database.path else {
                continue;
            };
            if !seen.insert(path) {
                plan.shared.insert(path.clone());
            }

            let Some(file) = backup.manifest.file_of(&database.name) else {
                continue;
            };
            let earlier = plan.restored.insert(path.clone(), file.to_owned());
            if let Some(first) = earlier.filter(|earlier| earlier != file) {
                return Err(Refusal::SharedFile {
                    first,
                    second: file.to_owned(),
                    path: path.clone(),
                    flag: database.flag.clone(),
                });
            }
        }

        if !backup.restores_store && plan.restored.is_empty() {
            return Err(Refusal::NothingToRestore);
        }
        Ok(plan)
    }

    /// Checks the databases of one service, each with its finding. `saved` tells which of the
    /// service's buckets the backup has.
    pub(super) fn add_service(
        &mut self,
        backup: &Backup<'_>,
        shards: &[Configured],
        findings: Vec<Finding>,
        saved: &Coverage,
    ) -> Result<(), Refusal> {
        let mut lists = Vec::new();
        let mut knows_all = true;

        for (database, finding) in shards.iter().zip(findings) {
            let exists = !matches!(finding, Finding::Absent);
            let Some(mut contents) = self.contents(backup, database, finding)? else {
                check_place(backup, database)?;
                knows_all = false;
                continue;
            };

            if let Some(path) = &database.path {
                let is_separate_shard = database.shard > 1 && !self.shared.contains(path);
                if self.restored.contains_key(path) {
                    // The restore marks the file as confirmed.
                    contents.was_refused = false;
                } else if is_separate_shard && !adds_buckets(&contents, saved) {
                    self.removed.insert(path.clone());
                    self.warn_of_lack(database, path, "begins empty");
                    continue;
                } else if exists {
                    self.warn_of_lack(database, path, "was not restored");
                } else {
                    self.begin_empty(backup, database, path);
                }
            }

            check_identity(backup, database, &contents)?;
            check_use(backup, database, &contents)?;
            lists.extend(contents.buckets);
        }

        self.check_buckets(&shards[0].owner, &lists, saved, knows_all)
    }

    /// The contents of a database after the restore. `None` if only its kind can be checked.
    fn contents(
        &mut self,
        backup: &Backup<'_>,
        database: &Configured,
        finding: Finding,
    ) -> Result<Option<Contents>, Refusal> {
        let Configured { name, flag, .. } = database;
        if database.path.is_none() && backup.manifest.file_of(name).is_some() {
            let warning = format!("{name} was not restored, because {flag} names no SQLite file");
            self.warnings.push(warning);
        }

        let is_new_shard = database.shard > 1 && remembered_place(backup, database).is_none();
        match finding {
            Finding::Present(contents) => Ok(Some(contents)),
            Finding::Absent => Ok(Some(Contents::default())),
            Finding::NotSql => Ok(None),
            Finding::Unreachable(cause) if is_new_shard => Err(Refusal::UnreachableShard {
                shard: database.shard,
                flag: flag.clone(),
                cause,
            }),
            Finding::Unreachable(cause) => {
                let warning = format!("cannot check the database in {flag}: {cause}");
                self.warnings.push(warning);
                Ok(None)
            }
        }
    }

    /// Handles a file that is neither in the backup nor on the disk.
    fn begin_empty(&mut self, backup: &Backup<'_>, database: &Configured, path: &Path) {
        self.warn_of_lack(database, path, "begins empty");

        // The running store may remember the lost file of a service that is newer than the backup.
        if !backup.restores_store {
            self.restored.insert(path.to_owned(), database.name.clone());
        }
    }

    fn warn_of_lack(&mut self, database: &Configured, path: &Path, outcome: &str) {
        let name = &database.name;
        let warning = format!("the backup has no {name}, so {} {outcome}", path.display());
        self.warnings.push(warning);
    }

    /// `lists` are the shards' lists of buckets after the restore.
    fn check_buckets(
        &mut self,
        owner: &str,
        lists: &[String],
        saved: &Coverage,
        knows_all: bool,
    ) -> Result<(), Refusal> {
        let Coverage {
            missing,
            duplicated,
        } = Coverage::of(lists);

        if let Some(bucket) = duplicated.first() {
            return Err(Refusal::DuplicatedBucket {
                bucket: bucket.number(),
                owner: owner.to_owned(),
            });
        }
        if let Some(bucket) = missing
            .iter()
            .find(|bucket| !saved.missing.contains(bucket))
        {
            return Err(Refusal::LostBucket {
                bucket: bucket.number(),
                owner: owner.to_owned(),
            });
        }

        if knows_all && !lists.is_empty() && !missing.is_empty() {
            self.warnings.push(format!(
                "{} buckets of {owner} are in no shard, so their users are refused: bring their \
                 shard back, or run `catena ctl order give-up`",
                missing.len()
            ));
        }
        Ok(())
    }
}

/// Whether a shard has a bucket that the backup lacks.
fn adds_buckets(contents: &Contents, saved: &Coverage) -> bool {
    let absent = Coverage::of(&contents.buckets).missing;
    saved.missing.iter().any(|bucket| !absent.contains(bucket))
}

/// Where the data was at the time of the backup.
fn remembered_place(backup: &Backup<'_>, database: &Configured) -> Option<Place> {
    let identity = backup.databases.identities.get(&database.service())?;
    Some(Place::of_identity(identity))
}

/// Fails if the restored store would expect another kind of database.
fn check_place(backup: &Backup<'_>, database: &Configured) -> Result<(), Refusal> {
    match remembered_place(backup, database) {
        Some(expected) if backup.restores_store && expected != Place::of_url(&database.url) => {
            Err(mismatch(backup, database, expected))
        }
        Some(_) | None => Ok(()),
    }
}

/// Fails if the store would refuse the database.
fn check_identity(
    backup: &Backup<'_>,
    database: &Configured,
    contents: &Contents,
) -> Result<(), Refusal> {
    let service = database.service();
    if contents.was_refused {
        let flag = database.flag.clone();
        return Err(Refusal::RefusedByStore { service, flag });
    }
    let Some(expected) = remembered_place(backup, database) else {
        return Ok(());
    };

    let is_replaceable = database.shard > 1 && !contents.has_buckets();
    let is_accepted = if backup.restores_store {
        contents.token.as_deref() == backup.databases.token(&service)
    } else {
        // The running store may remember a later database.
        contents.token.is_some()
    };

    if is_accepted || is_replaceable {
        Ok(())
    } else {
        Err(mismatch(backup, database, expected))
    }
}

/// Fails if the database has had another purpose than in the settings.
fn check_use(
    backup: &Backup<'_>,
    database: &Configured,
    contents: &Contents,
) -> Result<(), Refusal> {
    let service = database.service();
    if let Some(namespace) = contents.namespace.clone()
        && namespace != backup.namespace
    {
        return Err(Refusal::OtherNamespace { service, namespace });
    }
    if contents.is_other_shard {
        let flag = database.flag.clone();
        return Err(Refusal::OtherShard { service, flag });
    }
    Ok(())
}

fn mismatch(backup: &Backup<'_>, database: &Configured, expected: Place) -> Refusal {
    let remedy = match expected {
        Place::Store => "`store:`",
        _ if backup.manifest.file_of(&database.name).is_some() => "an SQLite file",
        _ => "that database, which the backup does not contain",
    };
    Refusal::OtherDatabase {
        service: database.service(),
        flag: database.flag.clone(),
        expected,
        remedy,
    }
}
