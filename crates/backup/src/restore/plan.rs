//! [`Plan`]: what a restore does with each database in the settings.
//!
//! The settings may have changed since the backup. So the plan makes the checks of a start in advance, with
//! the databases as they will be, and fails before anything has changed.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use anyhow::{Result, bail, ensure};
use catena_data::Coverage;

use crate::{
    archive::Manifest,
    contents::{Contents, bucket_lists},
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

#[derive(Default)]
pub(super) struct Plan {
    /// The files that are replaced, each with the name of its new content in the backup's directory.
    pub(super) restored: BTreeMap<PathBuf, String>,
    /// Shards that are moved aside without a replacement, because the backup has their buckets.
    pub(super) removed: BTreeSet<PathBuf>,
    pub(super) warnings: Vec<String>,
}

impl Plan {
    /// The paths in `configured` must be canonical.
    pub(super) async fn new(backup: &Backup<'_>, configured: &[Configured]) -> Result<Self> {
        let mut plan = Self::default();
        for database in configured {
            plan.add_file(backup, database)?;
        }
        ensure!(
            backup.restores_store || !plan.restored.is_empty(),
            "the backup has none of the SQLite files of these services"
        );
        for service in configured.chunk_by(|first, second| first.owner == second.owner) {
            plan.check_service(backup, service, configured).await?;
        }
        Ok(plan)
    }

    fn add_file(&mut self, backup: &Backup<'_>, database: &Configured) -> Result<()> {
        let (Some(path), Some(file)) = (&database.path, backup.manifest.file_of(&database.name))
        else {
            return Ok(());
        };
        match self.restored.insert(path.clone(), file.to_owned()) {
            Some(other) if other != file => bail!(
                "{other} and {file} are separate databases in the backup, but the settings name {} for both: give {} a file of its own",
                path.display(),
                database.flag
            ),
            Some(_) | None => Ok(()),
        }
    }

    /// `shards` are the databases of one service, and `all` those of all services.
    async fn check_service(
        &mut self,
        backup: &Backup<'_>,
        shards: &[Configured],
        all: &[Configured],
    ) -> Result<()> {
        let Configured { owner, name, .. } = &shards[0];
        let saved = Coverage::of(&bucket_lists(backup.manifest, backup.dir, owner, name).await?);
        let (mut lists, mut knows_all) = (Vec::new(), true);
        for database in shards {
            let Some(contents) = self.contents(backup, database).await? else {
                knows_all = false;
                continue;
            };
            if let Some(path) = &database.path
                && !self.restored.contains_key(path)
            {
                let is_shared = all
                    .iter()
                    .filter(|other| other.path == database.path)
                    .count()
                    > 1;
                if database.shard > 1 && !is_shared && !adds_buckets(&contents, &saved) {
                    self.removed.insert(path.clone());
                    self.warnings.push(format!(
                        "the backup has no {}, so {} begins empty",
                        database.name,
                        path.display()
                    ));
                    continue;
                }
                self.keep(backup, database, path);
            }
            check_identity(backup, database, &contents)?;
            check_use(backup, database, &contents)?;
            lists.extend(contents.buckets);
        }
        self.check_buckets(owner, &lists, &saved, knows_all)
    }

    /// Handles a file that is not in the backup.
    fn keep(&mut self, backup: &Backup<'_>, database: &Configured, path: &Path) {
        let outcome = if path.exists() {
            "was not restored"
        } else {
            "begins empty"
        };
        self.warnings.push(format!(
            "the backup has no {}, so {} {outcome}",
            database.name,
            path.display()
        ));
        // The living store may remember the lost file of a service that is newer than the backup.
        if !backup.restores_store && !path.exists() {
            self.restored.insert(path.to_owned(), database.name.clone());
        }
    }

    /// What a database has after the restore. `None` if only its kind can be checked.
    async fn contents(
        &mut self,
        backup: &Backup<'_>,
        database: &Configured,
    ) -> Result<Option<Contents>> {
        let Configured {
            owner,
            shard,
            url,
            flag,
            ..
        } = database;
        if let Some(path) = &database.path {
            let restored = self.restored.get(path).map(|name| backup.dir.join(name));
            let contents =
                Contents::of_file(restored.as_ref().unwrap_or(path), owner, *shard).await?;
            let was_refused = contents.was_refused && restored.is_none();
            return Ok(Some(Contents {
                was_refused,
                ..contents
            }));
        }
        if backup.manifest.file_of(&database.name).is_some() {
            self.warnings.push(format!(
                "{} was not restored, because {flag} names no SQLite file",
                database.name
            ));
        }
        let (place, service) = (Place::of_url(url), database.service());
        let remembered = backup.databases.identities.get(&service);
        match place {
            Place::Sqlite => return Ok(Some(Contents::default())),
            Place::Server => match Contents::of_server(url, owner, *shard).await {
                Ok(contents) => return Ok(Some(contents)),
                Err(error) if *shard > 1 && remembered.is_none() => {
                    bail!("cannot check that shard {shard} in {flag} fits the backup: {error}")
                }
                Err(error) => self
                    .warnings
                    .push(format!("cannot check the database in {flag}: {error}")),
            },
            Place::Kafka | Place::Store => {}
        }
        match remembered.map(|identity| Place::of_identity(identity)) {
            Some(expected) if backup.restores_store && expected != place => {
                bail!(mismatch(backup, database, expected))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// `lists` are those after the restore, and `saved` tells which buckets the backup has.
    fn check_buckets(
        &mut self,
        owner: &str,
        lists: &[String],
        saved: &Coverage,
        knows_all: bool,
    ) -> Result<()> {
        let Coverage {
            missing,
            duplicated,
        } = Coverage::of(lists);
        if let Some(bucket) = duplicated.first() {
            bail!(
                "bucket {} of {owner} would be in two shards, because it has moved since the backup: restore the shards that the backup \
                 lacks to the same time, and name empty databases for those that were added later",
                bucket.number()
            );
        }
        if let Some(bucket) = missing
            .iter()
            .find(|bucket| !saved.missing.contains(bucket))
        {
            bail!(
                "the backup has bucket {} of {owner} in a shard that the settings lack: list an SQLite file for each shard in the backup",
                bucket.number()
            );
        }
        if knows_all && !lists.is_empty() && !missing.is_empty() {
            self.warnings.push(format!(
                "{} buckets of {owner} are in no shard, so their users are refused: bring their shard back, or run `catena ctl order give-up`",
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

/// Fails if the store would refuse the database.
fn check_identity(backup: &Backup<'_>, database: &Configured, contents: &Contents) -> Result<()> {
    let service = database.service();
    ensure!(
        !contents.was_refused,
        "the store has refused the database of {service} in {}: name the one that the service has used, or a new one",
        database.flag
    );
    let Some(identity) = backup.databases.identities.get(&service) else {
        return Ok(());
    };
    let is_replaceable = database.shard > 1 && !contents.has_buckets();
    let is_accepted = match backup.restores_store {
        true => contents.token.as_deref() == backup.databases.token(&service),
        // The living store may remember a later database.
        false => contents.token.is_some(),
    };
    ensure!(
        is_accepted || is_replaceable,
        mismatch(backup, database, Place::of_identity(identity))
    );
    Ok(())
}

/// Fails if the database has had another purpose than in the settings.
fn check_use(backup: &Backup<'_>, database: &Configured, contents: &Contents) -> Result<()> {
    let (service, flag) = (database.service(), &database.flag);
    if let Some(other) = contents
        .namespace
        .as_ref()
        .filter(|other| *other != backup.namespace)
    {
        let other = catena_text::printable(other);
        bail!(
            "the database of {service} belongs to the namespace {other}: restore and run with --namespace {other}"
        );
    }
    ensure!(
        !contents.is_other_shard,
        "the database of {service} in {flag} is another shard: list each shard once, in the original order"
    );
    Ok(())
}

fn mismatch(backup: &Backup<'_>, database: &Configured, expected: Place) -> String {
    let (service, flag) = (database.service(), &database.flag);
    let remedy = match expected {
        Place::Store => "`store:`",
        _ if backup.manifest.file_of(&database.name).is_some() => "an SQLite file",
        _ => "that database, which the backup does not contain",
    };
    format!(
        "{service} would not start: at the time of the backup its data was {}, and {flag} names another database. Set it to {remedy}. \
         To leave that data behind instead, restore without this service, start it, and run the command in its error",
        expected.in_words()
    )
}
