//! `catena backup restore`: replaces the data of a stopped machine by that of a backup.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, fchown},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::{Module, Values};
use catena_etcdctl::{print, print_to_stderr};
use catena_member_cli::{
    config::ServerSettings,
    rebuild::{create_with_owner_of_parent, unused_path},
    snapshot::{Recovery, lock_member},
};
use catena_util::private;
use rustix::{
    fs::{FlockOperation, fcntl_lock},
    process::geteuid,
};

use crate::{
    archive::{Manifest, STORE_FILE},
    command::unpack_and_check,
    databases::{self, SqliteFile},
    directory::{self, work_folder},
};

/// The roots of keys whose leases belong to processes of the old cluster: registrations, the claims for
/// databases, and what instances say about themselves.
#[rustfmt::skip]
const OF_PROCESSES: [&str; 7] = [
    "/registry/v1/", "/registry-client/v1/", "/microservices/", "/services/", "/databases/v1/", "/config-listener/v1/", "/observe/v1/",
];

/// The collector's keys that name the old machines, below its namespace.
const OF_MACHINES: [&str; 3] = ["services/", "backups/", "alerts/incidents"];

/// Arguments of `catena backup restore`, apart from those of `catena run`.
#[derive(clap::Args, Debug)]
pub struct RestoreOptions {
    /// The backup; use the same one on all machines
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,

    /// Restore only the SQLite files, while the store lives on
    #[arg(long)]
    databases_only: bool,

    /// To restore again after a restored cluster has run: 2, then 3 and so on, the same on all machines
    #[arg(long, value_name = "NUMBER", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..), conflicts_with = "databases_only")]
    attempt: u16,
}

/// What `catena run` would start on this machine.
pub struct Machine<'a> {
    /// The embedded member.
    pub member: Option<&'a ServerSettings>,
    /// The services.
    pub services: &'a [&'static dyn Module],
    /// Their settings.
    pub values: &'a Values,
}

/// Restores the member and the databases of this machine.
#[tokio::main(flavor = "current_thread")]
pub async fn restore(options: &RestoreOptions, machine: &Machine<'_>) -> Result<ExitCode> {
    let files = databases::files(machine.services, machine.values);
    let member = machine.member.filter(|_| !options.databases_only);
    ensure!(
        member.is_some() || options.databases_only,
        "these settings have no member: add --registry embedded and its flags, or --databases-only"
    );
    let first = member
        .map(|it| &it.server.data_dir)
        .or(files.first().map(|it| &it.path));
    let first = first.context("the services in these settings have no SQLite file")?;
    let member_lock = machine.member.map(lock_member).transpose()?.flatten();
    let _file_locks = files
        .iter()
        .map(|it| lock(&it.path))
        .collect::<Result<Vec<_>>>()?;
    let dir = match member {
        Some(_) => create_dir(first)?,
        None => create_parent(first)?,
    };
    directory::remove_work_folders(&dir);
    let work = work_folder(&dir)?;
    let manifest = unpack_and_check(&options.backup, work.path()).await?;
    print(&format!("{} was {manifest}", options.backup.display()));
    let (files, absent): (Vec<_>, Vec<_>) = files
        .iter()
        .partition(|file| manifest.files.iter().any(|it| it.name == file.name));
    ensure!(
        member.is_some() || !files.is_empty(),
        "the backup has none of the SQLite files of these services"
    );
    let recovery =
        member.map(|it| Recovery::new(it, &token(&manifest), manifest.revision, options.attempt));
    if let Some(recovery) = recovery.transpose()? {
        let (id, snapshot) = (recovery.cluster_id(), work.path().join(STORE_FILE));
        print_to_stderr("restoring the member");
        let old = recovery.run(&snapshot, is_discarded, member_lock).await;
        let old =
            old.with_context(|| format!("cannot restore the member in {}", first.display()))?;
        print(&format!(
            "restored the member in {}; the cluster's id is {id:x}, which must be the same on all machines",
            first.display()
        ));
        old.iter().for_each(|it| print_old(it));
    }
    replace_files(&files, work.path())?;
    if let Some(lack) = manifest.lack() {
        print_to_stderr(format_args!("warning: {lack}"));
    }
    for file in absent {
        let path = file.path.display();
        print_to_stderr(format_args!(
            "warning: the backup has no {}, so {path} was not restored",
            file.name
        ));
    }
    Ok(ExitCode::SUCCESS)
}

/// Tells this backup from all others, so the restored cluster has an id of its own.
fn token(manifest: &Manifest) -> String {
    let store = manifest.files.first().map_or("", |it| &it.sha256);
    format!("{store}-{}", manifest.created_ms)
}

fn is_discarded(key: &[u8], has_lease: bool) -> bool {
    let key = String::from_utf8_lossy(key);
    let observed = key
        .strip_prefix("/observe/v1/")
        .and_then(|it| it.split_once('/'));
    (has_lease && OF_PROCESSES.iter().any(|root| key.starts_with(root)))
        || observed.is_some_and(|(_, rest)| OF_MACHINES.iter().any(|it| rest.starts_with(it)))
}

fn print_old(path: &Path) {
    print(&format!("  the old data is in {}", path.display()));
}

/// Fails if a process has the database open: SQLite then holds a shared lock on it.
fn lock(path: &Path) -> Result<Option<File>> {
    let file = match File::options().write(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        opened => opened.with_context(|| format!("cannot open {}", path.display()))?,
    };
    if fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
        bail!("{} is in use: stop its service first", path.display());
    }
    Ok(Some(file))
}

fn create_dir(dir: &Path) -> Result<PathBuf> {
    let dir = std::path::absolute(dir)?;
    create_with_owner_of_parent(&dir)
        .with_context(|| format!("cannot create {}", dir.display()))?;
    Ok(dir)
}

fn create_parent(file: &Path) -> Result<PathBuf> {
    create_dir(&Path::new(".").join(file.parent().unwrap_or(file)))
}

/// All old files go before the first new one comes, so that an interruption leaves no mixture of both.
fn replace_files(files: &[&SqliteFile], unpacked: &Path) -> Result<()> {
    let mut copies = Vec::new();
    for file in files {
        let dir = create_parent(&file.path)?;
        let work = work_folder(&dir)?;
        let copied = copy_for_owner(
            &unpacked.join(&file.name),
            &work.path().join(&file.name),
            &dir,
        );
        copied.with_context(|| format!("cannot write to {}", dir.display()))?;
        copies.push((unused_path(&dir, "before-restore"), work));
    }
    let mut old = Vec::new();
    for (file, (aside, _)) in files.iter().zip(&copies) {
        let moved = move_aside(&file.path, aside);
        if moved.with_context(|| format!("cannot move {}", file.path.display()))? {
            old.push(aside);
        }
    }
    for (file, (_, work)) in files.iter().zip(&copies) {
        directory::publish(&work.path().join(&file.name), &file.path)?;
        print(&format!("restored {}", file.path.display()));
    }
    old.sort();
    old.dedup();
    old.into_iter().for_each(|it| print_old(it));
    Ok(())
}

/// The command may run as root, and the services as the user who owns `dir`.
fn copy_for_owner(from: &Path, to: &Path, dir: &Path) -> io::Result<()> {
    let mut copy = private::create_file(to)?;
    io::copy(&mut File::open(from)?, &mut copy)?;
    if geteuid().is_root() {
        let owner = fs::metadata(dir)?;
        fchown(&copy, Some(owner.uid()), Some(owner.gid()))?;
    }
    copy.sync_all()
}

/// Moves a database and its logs into a folder. Returns whether there was any such file.
fn move_aside(database: &Path, aside: &Path) -> io::Result<bool> {
    let mut has_moved = false;
    for suffix in ["", "-wal", "-shm", "-journal"] {
        let mut name = database.file_name().unwrap_or_default().to_owned();
        name.push(suffix);
        let path = database.with_file_name(&name);
        if path.exists() {
            create_with_owner_of_parent(aside)?;
            fs::rename(path, aside.join(name))?;
            has_moved = true;
        }
    }
    Ok(has_moved)
}
