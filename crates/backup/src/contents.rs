//! [`Contents`]: what a database says about itself.

use std::path::Path;

use anyhow::{Result, anyhow};
use catena_app::module::Module;
use catena_data::{Bucket, Coverage, Database};

use crate::{
    archive::Manifest,
    databases::{SHARD_INFIX, saved, shard_file},
    sqlite,
};

/// All fields are empty for a new database.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    pub(crate) token: Option<String>,
    /// Whether the store has refused it at its last start.
    pub(crate) was_refused: bool,
    /// The namespace in which the service has used it.
    pub(crate) namespace: Option<String>,
    /// Its list of buckets, if it is a shard of the service.
    pub(crate) buckets: Option<String>,
    /// Whether it is a shard with another number than the expected one.
    pub(crate) is_other_shard: bool,
}

impl Contents {
    /// `owner` is the name of a built-in service, and `shard` the number that the database should have.
    pub(crate) async fn of_file(path: &Path, owner: &str, shard: usize) -> Result<Self> {
        let mut values: [Option<String>; 5] = Default::default();
        if path.exists() {
            for (value, query) in values.iter_mut().zip(queries(owner, shard)) {
                *value = sqlite::optional_value(path, query).await?;
            }
        }
        Ok(Self::new(values))
    }

    /// Like [`of_file`](Self::of_file), for a database on a server.
    pub(crate) async fn of_server(url: &str, owner: &str, shard: usize) -> Result<Self> {
        let database = Database::open_unchanged(url).await;
        let database = database.map_err(|error| anyhow!(error.cause()))?.patient();
        let mut values: [Option<String>; 5] = Default::default();
        for (value, query) in values.iter_mut().zip(queries(owner, shard)) {
            match database.query(&query, Vec::new()).await {
                Ok(rows) => *value = rows.first().map(|row| row.text(0)).transpose()?,
                // A missing table is an internal error; outages and timeouts have other statuses.
                Err(error) if error.code() == 500 => {}
                Err(error) => return Err(error.into()),
            }
        }
        database.close().await;
        Ok(Self::new(values))
    }

    fn new([token, refused, namespace, buckets, other]: [Option<String>; 5]) -> Self {
        Self {
            token,
            was_refused: refused.is_some(),
            namespace,
            buckets,
            is_other_shard: other.is_some(),
        }
    }

    pub(crate) fn has_buckets(&self) -> bool {
        Coverage::of(&self.buckets).missing.len() < Bucket::COUNT
    }
}

fn queries(owner: &str, shard: usize) -> [String; 5] {
    [
        "SELECT token FROM catena_identity".to_owned(),
        "SELECT token FROM catena_identity WHERE verdict = 'refused'".to_owned(),
        format!("SELECT namespace FROM catena_namespaces WHERE owner = '{owner}'"),
        format!("SELECT buckets FROM catena_shard WHERE owner = '{owner}'"),
        format!("SELECT buckets FROM catena_shard WHERE owner = '{owner}' AND shard <> {shard}"),
    ]
}

/// The lists of buckets in the unpacked backup in `dir`. `first` is the name of the service's first file.
pub(crate) async fn bucket_lists(
    manifest: &Manifest,
    dir: &Path,
    owner: &str,
    first: &str,
) -> Result<Vec<String>> {
    let mut lists = Vec::new();
    for shard in 1..=Bucket::COUNT {
        if let Some(file) = manifest.file_of(&shard_file(first, shard)) {
            let contents = Contents::of_file(&dir.join(file), owner, shard).await?;
            lists.extend(contents.buckets);
        }
    }
    Ok(lists)
}

/// Marks a backup as incomplete if its shards do not have each bucket once, and it does not say why.
pub(crate) async fn check_buckets(
    manifest: &mut Manifest,
    dir: &Path,
    modules: &[&'static dyn Module],
) -> Result<()> {
    for (module, first) in Vec::from_iter(saved(modules)) {
        let owner = module.registered_name();
        let lists = bucket_lists(manifest, dir, owner, first).await?;
        if let Some(bucket) = misplaced_bucket(manifest, owner, first, &lists) {
            let shard = format!("{owner}{SHARD_INFIX} with bucket {}", bucket.number());
            manifest.missing.push(shard);
        }
    }
    Ok(())
}

/// A bucket that is not in exactly one of the `lists`, unless the manifest explains that.
fn misplaced_bucket(
    manifest: &Manifest,
    owner: &str,
    first: &str,
    lists: &[String],
) -> Option<Bucket> {
    let shard = format!("{owner}{SHARD_INFIX}");
    let names_shard = |lines: &[String]| lines.iter().any(|line| line.contains(&shard));
    if lists.is_empty() || names_shard(&manifest.missing) {
        return None;
    }

    let coverage = Coverage::of(lists);
    let expects_all = manifest.file_of(first).is_some() && !names_shard(&manifest.not_covered);
    let missing = coverage.missing.first().filter(|_| expects_all);
    missing.or(coverage.duplicated.first()).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::archive::Entry;

    #[test]
    fn each_bucket_is_saved_once_unless_the_manifest_explains_it() {
        let all = || "o".repeat(Bucket::COUNT);
        let one = || "o".to_owned();

        for (lists, missing, not_covered, is_misplaced) in [
            (vec![], "", "", false),
            (vec![all()], "", "", false),
            (vec![one()], "", "", true),
            (vec![one()], "order/shard2", "", false),
            (vec![one()], "", "order/shard2", false),
            (vec![all(), one()], "", "order/shard3", true),
        ] {
            let manifest = Manifest {
                files: vec![Entry {
                    name: "orders.db".to_owned(),
                    bytes: 0,
                    sha256: String::new(),
                }],
                missing: vec![missing.to_owned()],
                not_covered: vec![not_covered.to_owned()],
                ..Manifest::default()
            };
            let found = misplaced_bucket(&manifest, "order", "orders.db", &lists);
            assert_eq!(found.is_some(), is_misplaced, "{manifest:?}");
        }
    }
}
