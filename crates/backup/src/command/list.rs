//! `catena backup ls`.

use std::{collections::BTreeMap, process::ExitCode};

use anyhow::{Context, Result};
use catena_app::module::table;
use catena_terminal::{humanized, print};
use catena_text::printable;

use super::connection::{Connection, NO_STORE};
use crate::{
    bucket::Bucket,
    records::{Instance, Records},
    source::{BucketOption, IN_BUCKET},
};

/// Prints the backups in the bucket if there is one, and otherwise those of the running machines.
#[tokio::main(flavor = "current_thread")]
pub async fn list(connection: &Connection, bucket: Option<&BucketOption>) -> Result<ExitCode> {
    match bucket.map(BucketOption::open).transpose()?.flatten() {
        Some(bucket) => list_bucket(&bucket).await,
        None => list_machines(connection).await,
    }
}

async fn list_bucket(bucket: &Bucket) -> Result<ExitCode> {
    let mut rows = vec![["BACKUP", "SIZE"].map(str::to_owned)];
    for object in bucket.list().await? {
        let name = format!("{IN_BUCKET}{}", object.name);
        rows.push([name, humanized(object.bytes)]);
    }

    print(table(&rows).trim_end());
    Ok(ExitCode::SUCCESS)
}

async fn list_machines(connection: &Connection) -> Result<ExitCode> {
    let (app, _) = connection.open()?;
    let reports = Records::new(&app).read().await.context(NO_STORE)?;
    let instances = reports.instances.values();
    let files = BTreeMap::from_iter(instances.flat_map(|instance| &instance.files));

    let mut rows = vec![["FILE", "SIZE", "MACHINES"].map(str::to_owned)];
    for (name, bytes) in files {
        let machines = Vec::from_iter(reports.holders(name).map(|holder| holder.machine.as_str()));
        rows.push([name.clone(), humanized(*bytes), machines.join(", ")]);
    }

    let mut text = table(&rows).trim_end().to_owned() + "\n";
    for Instance { machine, dir, .. } in reports.instances.values() {
        text += &format!("\n{} keeps them in {}", printable(machine), printable(dir));
    }
    if reports.instances.is_empty() {
        text += "\nno backup service runs: `catena run backup` starts one";
    }
    print(&text);
    Ok(ExitCode::SUCCESS)
}
