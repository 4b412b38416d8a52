//! Reads the databases for a [`Plan`], and changes nothing.

use anyhow::Result;
use catena_data::Coverage;

use super::plan::{Backup, Finding, Plan};
use crate::{
    contents::{Contents, bucket_lists},
    databases::{Configured, Place},
};

/// The paths in `configured` must be canonical.
pub(super) async fn make_plan(backup: &Backup<'_>, configured: &[Configured]) -> Result<Plan> {
    let mut plan = Plan::new(backup, configured)?;

    for shards in configured.chunk_by(|first, second| first.owner == second.owner) {
        let Configured { owner, name, .. } = &shards[0];
        let saved = bucket_lists(backup.manifest, backup.dir, owner, name).await?;

        let mut findings = Vec::new();
        for database in shards {
            findings.push(inspect(backup, &plan, database).await?);
        }
        plan.add_service(backup, shards, findings, &Coverage::of(&saved))?;
    }
    Ok(plan)
}

async fn inspect(backup: &Backup<'_>, plan: &Plan, database: &Configured) -> Result<Finding> {
    let Configured {
        owner, shard, url, ..
    } = database;

    if let Some(path) = &database.path {
        let file = match plan.restored.get(path) {
            Some(name) => backup.dir.join(name),
            None => path.clone(),
        };
        if !file.exists() {
            return Ok(Finding::Absent);
        }
        let contents = Contents::of_file(&file, owner, *shard).await?;
        return Ok(Finding::Present(contents));
    }

    Ok(match Place::of_url(url) {
        Place::Sqlite => Finding::Absent,
        Place::Server => match Contents::of_server(url, owner, *shard).await {
            Ok(contents) => Finding::Present(contents),
            Err(error) => Finding::Unreachable(error),
        },
        Place::Kafka | Place::Store => Finding::NotSql,
    })
}
