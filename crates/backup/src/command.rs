//! `catena backup`, and its subcommands `upload`, `ls`, `verify` and `fetch`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use catena_app::{
    App, Settings,
    audit::{Record, report_command},
    module::{Module, parse, table},
};
use catena_client::Remote;
use catena_member_cli::remote_store::{RemoteStore, TlsFiles};
use catena_terminal::{humanized, print, print_to_stderr};
use catena_text::{printable, trim};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep},
};

use crate::{
    archive::{self, Manifest},
    bucket::{self, Bucket, Destination},
    contents,
    databases::Databases,
    directory::{self, work_folder},
    names::{file_name, next_name},
    records::{Instance, Records},
    retention::Policy,
    save::{Snapshots, Sources},
    service::{Client, EXPORTS, Outcome, full_store},
    source::{BucketOption, IN_BUCKET, Source},
};

const DEFAULT_ENDPOINT: &str = "http://127.0.0.1:2379";
const DEFAULT_NAMESPACE: &str = "default";

/// How long a backup service that has just started may take to say which databases it has.
const SERVICE_WAIT: Duration = Duration::from_secs(6);

/// The pause between two lines about the progress.
const PROGRESS_PAUSE: Duration = Duration::from_secs(2);

const NO_STORE: &str = "cannot read the store, which needs a quorum and the credentials of root; \
    the scheduled backups are in --backup-dir on each machine";

/// How a command reaches the store and the backup services.
#[derive(clap::Args, Debug)]
pub struct Connection {
    /// Client URLs of the store, separated by commas
    #[arg(long, env = "CATENA_ENDPOINTS", hide_env_values = true, value_name = "URLS", default_value = DEFAULT_ENDPOINT)]
    endpoints: String,

    // Not `TlsFiles`, whose flags are global: `restore` has those of `catena run`.
    /// CA certificate of a store with TLS, in PEM format [default: the system's CAs]
    #[arg(long, env = "CATENA_CACERT", value_name = "FILE")]
    cacert: Option<String>,

    /// Client certificate for a store that requires one, in PEM format
    #[arg(long, env = "CATENA_CERT", value_name = "FILE")]
    cert: Option<String>,

    /// Key of the client certificate, in PEM format
    #[arg(long, env = "CATENA_KEY", value_name = "FILE")]
    key: Option<String>,

    /// File with the password of the user root, for a store that takes passwords
    #[arg(long, value_name = "FILE")]
    root_password_file: Option<PathBuf>,

    /// Namespace in the store
    #[arg(long, env = "CATENA_NAMESPACE", value_name = "NAME", default_value = DEFAULT_NAMESPACE)]
    namespace: String,

    /// CA certificate of backup services with TLS, in PEM format [default: the system's CAs]
    #[arg(long, env = "CATENA_SERVICES_CA", value_name = "FILE")]
    services_ca: Option<String>,
}

/// Variables without a value count as not set.
fn given_or<'a>(text: Option<&'a str>, default: &'a str) -> &'a str {
    text.map(trim)
        .filter(|text| !text.is_empty())
        .unwrap_or(default)
}

impl Connection {
    pub(crate) fn namespace(&self) -> &str {
        given_or(Some(&self.namespace), DEFAULT_NAMESPACE)
    }

    pub(crate) fn store(&self) -> Result<RemoteStore> {
        let [cacert, cert, key] = [&self.cacert, &self.cert, &self.key]
            .map(|path| given_or(path.as_deref(), "").to_owned());
        let tls = TlsFiles {
            cacert,
            cert,
            key,
            ..TlsFiles::default()
        };

        let mut store = RemoteStore::new(given_or(Some(&self.endpoints), DEFAULT_ENDPOINT), tls)?;
        if let Some(path) = &self.root_password_file {
            let password =
                catena_text::read_file(path).context("cannot read --root-password-file")?;
            let password =
                utf8_percent_encode(password.trim_end_matches(['\r', '\n']), NON_ALPHANUMERIC);
            for endpoint in &mut store.endpoints {
                let user = format!("://root:{password}@");
                *endpoint = catena_text::without_user(endpoint).replacen("://", &user, 1);
            }
        }
        Ok(store)
    }

    pub(crate) fn open(&self) -> Result<(App, Remote)> {
        let store = self.store()?.connect()?;
        parse::namespace(self.namespace()).map_err(anyhow::Error::msg)?;
        let settings = Settings::new("catena").namespace(self.namespace());
        let settings = settings.services_ca(given_or(self.services_ca.as_deref(), ""));
        Ok((App::with_store(Arc::new(store.clone()), settings)?, store))
    }
}

/// Arguments of `catena backup upload`.
#[derive(clap::Args, Debug)]
pub struct UploadOptions {
    #[command(flatten)]
    bucket: BucketOption,

    /// Recipients (age public keys), separated by commas; none uploads the backup unencrypted
    #[arg(long, value_name = "KEYS")]
    encrypt_to: String,

    /// How many complete backups of this store stay in the bucket [default: all]
    #[arg(long, value_name = "NUMBER")]
    keep: Option<std::num::NonZeroUsize>,

    #[command(flatten)]
    connection: Connection,
}

/// Saves a backup of a running system in a bucket. The exit code is 1 if it is incomplete.
#[tokio::main(flavor = "current_thread")]
pub async fn upload(options: &UploadOptions, modules: &[&'static dyn Module]) -> Result<ExitCode> {
    let mut destination = Destination {
        bucket: options
            .bucket
            .open()?
            .context("name the bucket in --bucket")?,
        recipients: match trim(&options.encrypt_to) {
            "none" => String::new(),
            keys => {
                bucket::check_recipients(keys).map_err(|error| anyhow!("--encrypt-to: {error}"))?;
                keys.to_owned()
            }
        },
        policy: Policy {
            interval: Duration::ZERO,
            keep: options.keep.map_or(usize::MAX, usize::from),
        },
    };

    let work = work_folder(&std::env::temp_dir())?;
    until_interrupted(async {
        let (app, store) = options.connection.open()?;
        let (manifest, path) = save_in(work.path(), &app, store, modules).await?;

        // Extra uploads must not displace the history of a schedule.
        let interval_ms = Records::new(&app).read().await?.interval_ms().unwrap_or(0);
        destination.policy.interval = Duration::from_millis(interval_ms.unsigned_abs());

        let newest = destination.newest_file(&app).await?;
        let file = next_name([&newest], manifest.created_ms, manifest.is_complete());
        let name = destination.store(&app, &path, &file, work.path()).await?;
        Ok(report(Path::new(&format!("{IN_BUCKET}{name}")), &manifest))
    })
    .await
}

/// Saves a backup of a running system. The exit code is 1 if it is incomplete.
#[tokio::main(flavor = "current_thread")]
pub async fn save_to(
    file: Option<&Path>,
    connection: &Connection,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    until_interrupted(save(file, connection, modules)).await
}

/// Lets a command delete its temporary files after Ctrl-C or SIGTERM.
pub(crate) async fn until_interrupted(
    command: impl Future<Output = Result<ExitCode>>,
) -> Result<ExitCode> {
    let mut termination = signal(SignalKind::terminate())?;
    tokio::select! {
        result = Box::pin(command) => result,
        _ = termination.recv() => Err(anyhow!("terminated")),
        Ok(()) = tokio::signal::ctrl_c() => Err(anyhow!("interrupted")),
    }
}

async fn save(
    file: Option<&Path>,
    connection: &Connection,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    let (dir, name) = match file {
        Some(dir) if dir.is_dir() => (dir, None),
        Some(file) => {
            ensure!(
                !file.exists(),
                "{} exists: name another file",
                file.display()
            );
            ensure!(
                file.to_string_lossy().contains(['.', '/']),
                "{0} is no subcommand: to save a backup with this name, write ./{0}",
                file.display()
            );
            (file.parent().unwrap_or(file), file.file_name())
        }
        None => (Path::new(""), None),
    };

    let work = work_folder(&Path::new(".").join(dir))?;
    let (app, store) = connection.open()?;
    let (manifest, saved) = save_in(work.path(), &app, store, modules).await?;
    let path = match name {
        Some(name) => dir.join(name),
        None => unused_name(dir, &manifest),
    };
    ensure!(
        !path.exists(),
        "{} exists: name another file",
        path.display()
    );
    directory::publish(&saved, &path)?;
    Ok(report(&path, &manifest))
}

/// Creates a verified backup in the folder `work`.
async fn save_in(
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

/// A path with the time of the backup, or with a later second if that one is taken.
fn unused_name(dir: &Path, manifest: &Manifest) -> PathBuf {
    let mut time_ms = manifest.created_ms;
    loop {
        let path = dir.join(file_name(time_ms, manifest.is_complete()));
        if !path.exists() {
            return path;
        }
        time_ms += 1000;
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

/// Creates the files of a backup in `work`, and checks them.
pub(crate) async fn unpack_and_check(
    file: &Path,
    work: &Path,
    modules: &[&'static dyn Module],
) -> Result<Manifest> {
    print_to_stderr("verifying the backup");
    let mut manifest = archive::unpack(file, Some(work)).await?;
    archive::check_contents(&manifest.files, work).await?;
    contents::check_buckets(&mut manifest, work, modules).await?;
    Ok(manifest)
}

fn report(path: &Path, manifest: &Manifest) -> ExitCode {
    let verdict = if manifest.is_complete() {
        "verified"
    } else {
        "incomplete"
    };
    print(&format!(
        "{} is {verdict}; it was {manifest}",
        path.display()
    ));

    let Some(lack) = manifest.lack() else {
        return ExitCode::SUCCESS;
    };

    let advice = if manifest.missing.is_empty() {
        "see the check `keys` of `catena status`"
    } else {
        "their machine must run, with a service `backup` whose settings name the files in use"
    };
    print_to_stderr(format_args!("catena: INCOMPLETE: {lack}: {advice}"));
    ExitCode::FAILURE
}

/// Checks a backup. The exit code is 1 if it is damaged or incomplete.
#[tokio::main(flavor = "current_thread")]
pub async fn verify(
    backup: &Path,
    source: &Source,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    let work = work_folder(&std::env::temp_dir())?;
    until_interrupted(async {
        let (manifest, _) = source.unpack(backup, work.path(), modules).await?;
        Ok(report(backup, &manifest))
    })
    .await
}

/// Writes a backup to a new, unencrypted file, and checks it.
#[tokio::main(flavor = "current_thread")]
pub async fn fetch(
    backup: &Path,
    file: &Path,
    source: &Source,
    modules: &[&'static dyn Module],
) -> Result<ExitCode> {
    ensure!(
        !file.exists(),
        "{} exists: name another file",
        file.display()
    );

    let work = work_folder(&Path::new(".").join(file.with_file_name("")))?;
    until_interrupted(async {
        let (manifest, plain) = source.unpack(backup, work.path(), modules).await?;
        ensure!(
            plain != backup,
            "{} is an unencrypted file already",
            backup.display()
        );
        std::fs::File::open(&plain)?.sync_all()?;
        directory::publish(&plain, file)?;
        Ok(report(file, &manifest))
    })
    .await
}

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
