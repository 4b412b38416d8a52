//! Creates a backup of a running system for a command.
//!
//! The backup service with the most databases saves the backup, and the command downloads it. If no
//! such service answers, the command saves a snapshot of the store itself.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use catena_app::{
    App,
    audit::{Record, report_command},
    module::Module,
};
use catena_client::Remote;
use catena_terminal::{humanized, print_to_stderr};
use catena_text::printable;
use tokio::time::{Instant, sleep};

use super::connection::NO_STORE;
use crate::{
    archive::Manifest,
    databases::Databases,
    names::file_name,
    records::{Instance, Records},
    save::{Snapshots, Sources},
    service::{Client, EXPORTS, Outcome, full_store},
    source::unpack_and_check,
};

/// How long a backup service that has just started may take to say which databases it has.
const SERVICE_WAIT: Duration = Duration::from_secs(6);

/// The pause between two lines about the progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(2);

/// Creates a verified backup in the folder `work`.
pub(super) async fn save_in(
    work: &Path,
    app: &App,
    store: Remote,
    modules: &[&'static dyn Module],
) -> Result<(Manifest, PathBuf)> {
    let databases = Databases::read(app, modules).await.context(NO_STORE)?;
    if let Some(exported) = export(app, &databases, work, modules).await? {
        return Ok(exported);
    }
    print_to_stderr("saving and verifying a snapshot of the store");
    let sources = Sources {
        store: &Snapshots::Remote(Box::new(store)),
        databases: &databases,
        modules,
        configured: &[],
        fetched: &[],
        keys_deleted_at: Records::new(app).keys_deleted_at().await?,
        make_room: &|_| Ok(()),
    };
    let (manifest, path) = sources.save(work).await?;

    record_backup(app, &file_name(manifest.created_ms, manifest.is_complete())).await;
    Ok((manifest, path))
}

/// Writes the audit record of the command.
async fn record_backup(app: &App, name: &str) {
    let record = Record {
        action: "ctl-backup".into(),
        target: name.into(),
        ..Record::default()
    };
    if let Err(warning) = report_command(&*app.kv(), record).await {
        print_to_stderr(warning);
    }
}

/// Fetches a new backup from the instance with the most databases. `None` if no such instance answers.
async fn export(
    app: &App,
    databases: &Databases,
    work: &Path,
    modules: &[&'static dyn Module],
) -> Result<Option<(Manifest, PathBuf)>> {
    for instance in candidates(app, databases).await? {
        let machine = printable(&instance.machine);
        let url = printable(&instance.url);
        print_to_stderr(format_args!(
            "saving the databases and the store on {machine}"
        ));

        let (client, outcome) = match request_export(app, &instance).await {
            Ok(answer) => answer,
            Err(error) => {
                print_to_stderr(format_args!(
                    "cannot use the backup service at {url}: {error:#}"
                ));
                continue;
            }
        };
        let (name, bytes) = outcome
            .map_err(|error| anyhow!("{machine} has failed: {}", printable(&error.to_string())))?;

        record_backup(app, &name).await;

        let path = work.join("download");
        client
            .download((&name, bytes), &path, download_progress(bytes))
            .await
            .with_context(|| format!("cannot copy the backup from {url} to {}", work.display()))?;

        let manifest = unpack_and_check(&path, work, modules).await?;
        return Ok(Some((manifest, path)));
    }
    Ok(None)
}

async fn request_export(app: &App, instance: &Instance) -> Result<(Client, Outcome)> {
    let progress = |time: Duration| {
        print_to_stderr(format_args!("still saving after {} s", time.as_secs()));
    };
    let client = Client::new(app, &instance.url).await?;
    let outcome = client.export(EXPORTS, progress).await?;
    Ok((client, outcome))
}

/// Returns a function that prints from time to time how many of the bytes have arrived.
fn download_progress(bytes: u64) -> impl FnMut(u64) {
    let total = humanized(bytes);
    let mut shown_at = Instant::now();

    move |done| {
        if done >= bytes || shown_at.elapsed() >= PROGRESS_PAUSE {
            print_to_stderr(format_args!("received {} of {total}", humanized(done)));
            shown_at = Instant::now();
        }
    }
}

/// The instances that have databases, those with the most first.
async fn candidates(app: &App, databases: &Databases) -> Result<Vec<Instance>> {
    let deadline = Instant::now() + SERVICE_WAIT;
    loop {
        let mut all = full_store::instances(app).await.context(NO_STORE)?;
        all.retain(|instance| !instance.databases.is_empty());
        all.sort_by_key(|instance| std::cmp::Reverse(instance.databases.len()));

        let offered = all.iter().flat_map(|instance| &instance.databases);
        if databases.are_among(offered) || Instant::now() > deadline {
            return Ok(all);
        }
        sleep(SERVICE_WAIT / 20).await;
    }
}
