//! The backup service as a part of the `catena` program.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use catena_app::{
    Access, App, RunningService, Service, StartError,
    module::{
        Context, Finding, Key, Module, ModuleSettings, Parts, SettingValue, SharedKey, TypedKey,
        parse,
    },
};
use catena_collector::health::CheckSource;
use tempfile::TempDir;

use super::{
    deletions, peers, routes,
    schedule::{Scheduler, UploadTarget},
};
use crate::{
    archive::Manifest,
    bucket::{Address, Bucket, Destination, Recipients},
    databases::{self, Configured, Databases},
    directory::Directory,
    records::{Records, SERVICE},
    retention::Policy,
    save::{Snapshots, Sources},
};

pub(super) const KEY_ROOT: &str = "backup";

/// The header with the key that all routes require.
pub(super) const KEY_HEADER: &str = "catena-backup-key";

const OFF: &str = "off";

const DIR: TypedKey<String> = Key::new(
    "dir",
    "DIR",
    "Directory for the scheduled backups; each process needs its own",
)
.default("backups")
.parse(|text| {
    Some(text.to_owned())
        .filter(|it| !it.is_empty())
        .ok_or_else(|| "expected a directory".to_owned())
})
.typed();

const INTERVAL: TypedKey<Schedule> = Key::duration(
    "interval",
    "1h",
    "Time between two scheduled backups, or off",
)
.parse(interval)
.typed();

const KEEP: TypedKey<usize> = Key::new(
    "keep",
    "NUMBER",
    "How many complete backups each machine keeps",
)
.default("48")
.parse(|text| parse::number(text, "a number of backups", 1..=1000))
.typed();

const RESERVE: TypedKey<u64> = Key::new(
    "reserve",
    "BYTES",
    "Space that backups leave free on their disk",
)
.default("2147483648")
.parse(|text| parse::bytes(text, 0..=1 << 50))
.typed();

const BUCKET: TypedKey<String> = Key::new(
    "bucket",
    "URL",
    "S3 bucket that also gets the scheduled backups: \
     s3://KEY:SECRET@BUCKET/PREFIX?region=NAME&endpoint=URL",
)
.parse(bucket_url)
.redact(Address::redact)
.typed();

const BUCKET_KEEP: TypedKey<usize> = Key::new(
    "bucket-keep",
    "NUMBER",
    "How many complete backups stay in the bucket; 0 deletes none",
)
.default("168")
.parse(|text| parse::number(text, "a number of backups", 0..=100_000))
.typed();

const ENCRYPT_TO: TypedKey<String> = Key::new(
    "encrypt-to",
    "KEYS",
    "Recipients (age public keys) of the backups in the bucket, separated by commas; none uploads \
     them unencrypted. Without this setting, nothing is uploaded",
)
.parse(recipients)
.redact(without_private_key)
.typed();

fn bucket_url(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        text.parse::<Address>().map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

fn recipients(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        text.parse::<Recipients>()
            .map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

/// The private key of a pair is easily pasted instead of the public key.
fn without_private_key(text: &str) -> String {
    if text.to_ascii_uppercase().contains("AGE-SECRET-KEY") {
        "***".to_owned()
    } else {
        text.to_owned()
    }
}

fn upload_target(settings: &ModuleSettings) -> anyhow::Result<UploadTarget> {
    let url = settings.get(&BUCKET);
    if url.is_empty() {
        return Ok(UploadTarget::Off);
    }
    let recipients = settings.get(&ENCRYPT_TO);
    if recipients.is_empty() {
        return Ok(UploadTarget::LacksKey);
    }

    let keep = match settings.get(&BUCKET_KEEP) {
        0 => usize::MAX,
        keep => keep,
    };
    Ok(UploadTarget::Bucket(Box::new(Destination {
        bucket: Bucket::open(&url)?,
        recipients: recipients.parse()?,
        policy: Policy {
            interval: settings.get(&INTERVAL).interval.unwrap_or_default(),
            keep,
        },
    })))
}

/// The value of `--backup-interval`.
#[derive(Default)]
struct Schedule {
    /// `None` for `off`.
    interval: Option<Duration>,
}

impl SettingValue for Schedule {
    fn from_text(text: &str) -> Option<Self> {
        let interval = Duration::from_text(text);
        Some(Self { interval })
    }
}

fn interval(text: &str) -> Result<String, String> {
    match text {
        OFF => Ok(text.to_owned()),
        _ => parse::duration_between(text, "1s", "8760h")
            .map_err(|error| format!("{error}, or {OFF}")),
    }
}

/// The secret that administrators and backup services read in the store. Tokens do not replace it.
pub(crate) fn key(app: &App) -> SharedKey {
    let name = format!("/{KEY_ROOT}/v1/{}/key", app.namespace());
    // A backup has the new secrets, so an old secret must not fetch one even for a moment.
    SharedKey::new(app, name, KEY_HEADER, "the backup service").without_cache()
}

/// Whose SQLite databases a backup has.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    System,
    Instance,
}

/// What the routes and the schedule of an instance share.
pub(super) struct Saver {
    pub(super) app: App,
    pub(super) directory: Directory,
    pub(super) configured: Vec<Configured>,
    modules: &'static [&'static dyn Module],
    store: Snapshots,
    /// One backup is saved at a time, so that each knows the free space.
    turn: tokio::sync::Mutex<()>,
}

impl Saver {
    pub(super) async fn databases(&self) -> catena_client::Result<Databases> {
        Databases::read(&self.app, self.modules).await
    }

    /// Saves a backup in a temporary folder. With `may_delete`, old backups make room for it.
    pub(super) async fn save(
        &self,
        scope: Scope,
        may_delete: bool,
    ) -> anyhow::Result<(Manifest, PathBuf, TempDir)> {
        let work = self.directory.work_folder()?;
        let databases = self.databases().await?;

        // This comes before the turn, because two instances can fetch from each other.
        let fetched = match scope {
            Scope::System => {
                let fetch = peers::fetch_lacking(self, &databases, work.path(), may_delete);
                Box::pin(fetch).await?
            }
            Scope::Instance => Vec::new(),
        };
        let _turn = self.turn.lock().await;
        let databases = self.databases().await?;

        // An incomplete backup must not take the room of complete ones.
        let is_complete = databases.required.iter().all(|(service, name)| {
            databases.find(service, &self.configured).is_some() || fetched.contains(name)
        });
        let keys_deleted_at = Records::new(&self.app).keys_deleted_at().await?;
        let may_delete = may_delete && is_complete && keys_deleted_at.is_none();

        let sources = Sources {
            store: &self.store,
            databases: &databases,
            modules: self.modules,
            configured: &self.configured,
            fetched: &fetched,
            keys_deleted_at,
            make_room: &|bytes| self.directory.make_room(bytes, may_delete),
        };
        let (manifest, path) = Box::pin(sources.save(work.path())).await?;
        Ok((manifest, path, work))
    }
}

/// The backup service.
pub struct BackupModule;

#[tonic::async_trait]
impl Module for BackupModule {
    fn name(&self) -> &'static str {
        "backup"
    }

    fn registered_name(&self) -> &'static str {
        SERVICE
    }

    fn title(&self) -> &'static str {
        "Backup service"
    }

    fn serves(&self) -> &'static str {
        "backups, /readyz, /metrics"
    }

    fn add_parts(&self, app: &App, parts: &mut Parts) {
        parts.add::<dyn CheckSource>(Arc::new(Records::new(app)));
    }

    fn settings(&self) -> Vec<Key> {
        vec![
            DIR.key,
            INTERVAL.key,
            KEEP.key,
            RESERVE.key,
            BUCKET.key,
            BUCKET_KEEP.key,
            ENCRYPT_TO.key,
        ]
    }

    fn check(&self, settings: &ModuleSettings) -> Result<(), String> {
        let has_bucket = !settings.get(&BUCKET).is_empty();
        if has_bucket && settings.get(&INTERVAL).interval.is_none() {
            return Err(
                "--backup-bucket gets only scheduled backups, but --backup-interval is off"
                    .to_owned(),
            );
        }
        if !has_bucket && !settings.get(&ENCRYPT_TO).is_empty() {
            return Err(
                "--backup-encrypt-to needs --backup-bucket: the backups on the machines are not \
                 encrypted"
                    .to_owned(),
            );
        }
        Ok(())
    }

    async fn examine(&self, settings: &ModuleSettings) -> Vec<Finding> {
        // Without a key, no bucket is opened.
        if !settings.get(&ENCRYPT_TO).is_empty() {
            return Vec::new();
        }
        let problem = upload_target(settings).ok().and_then(|it| it.problem());
        let remedy = "until then, an alert is open";
        Vec::from_iter(problem.map(|problem| Finding::warning("backup", problem, remedy)))
    }

    async fn start(&self, context: &Context<'_>) -> Result<RunningService, StartError> {
        let settings = &context.settings;
        let unusable = |cause: String| StartError::Setting(format!("cannot save backups: {cause}"));
        let path = std::path::absolute(settings.get(&DIR));
        let target = upload_target(settings).map_err(|error| unusable(format!("{error:#}")))?;
        let saver = Arc::new(Saver {
            app: context.app().clone(),
            directory: Directory {
                path: path.map_err(|error| unusable(error.to_string()))?,
                reserve: settings.get(&RESERVE),
            },
            configured: databases::configured(context.modules(), context.values()),
            modules: context.modules(),
            store: context.argument()?,
            turn: tokio::sync::Mutex::default(),
        });
        saver.directory.clean();
        let (router, expiry) = routes::router(saver.clone());
        context.spawn(expiry);
        context.spawn(deletions::watch(context.app().clone()));
        let service = Service::new(SERVICE)
            .http(router)
            .access("/v1/{*rest}", Access::Public)
            .without_time_limit(routes::EXPORTS)
            .without_mesh()
            .without_traces();
        let running = context.serve(service).await?;

        let keep = settings.get(&KEEP);
        let interval = settings.get(&INTERVAL).interval;
        let policy = interval.map(|interval| Policy { interval, keep });
        let scheduler = Scheduler::new(saver, policy, target);
        context.spawn(scheduler.run(running.id().to_owned()));
        Ok(running)
    }

    fn data_directory(&self, settings: &ModuleSettings) -> Option<PathBuf> {
        Some(settings.get(&DIR).into())
    }

    /// Copies on one disk would protect nothing, so there is no schedule.
    fn local_settings(&self, dir: &Path) -> Vec<(&'static str, String)> {
        vec![
            (DIR.key.name, dir.join("backups").display().to_string()),
            (INTERVAL.key.name, OFF.to_owned()),
        ]
    }
}
