//! `catena backup restore`: replaces the data of a stopped machine by that of a backup.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::{MetadataExt, fchown},
    path::{Path, PathBuf},
    process::ExitCode,
};

use anyhow::{Context, Result, bail, ensure};
use catena_app::module::{Module, Values};
use catena_key_roots::Root;
use catena_member_cli::{
    config::ServerSettings,
    rebuild::{create_with_owner_of_parent, unused_path},
    snapshot::{self, Recovery, lock_member},
};
use catena_terminal::{print, print_to_stderr};
use catena_util::private;
use rustix::{
    fs::{FlockOperation, fcntl_lock},
    process::geteuid,
};
use tempfile::TempDir;

use super::{
    inspect::make_plan,
    plan::{Backup, Plan},
    revived,
};
use crate::{
    archive::{Manifest, STORE_FILE},
    databases::{self, Configured, Databases},
    directory::{self, work_folder},
    source::Source,
    sqlite,
};

/// The collector's keys that name the old machines, below its namespace. Its list of expected services stays, so that a service
/// that nobody starts again raises an alert.
const OF_MACHINES: [&str; 3] = ["backups/", "collectors/", "alerts/incidents"];

/// Arguments of `catena backup restore`, apart from those of `catena run`.
#[derive(clap::Args, Debug)]
pub struct RestoreOptions {
    /// The backup: a file, or bucket:NAME; use the same one on all machines
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,

    #[command(flatten)]
    source: Source,

    /// Restore only the SQLite files, and leave the store unchanged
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
    let configured = resolved_databases(machine)?;
    let paths = configured.iter().map(|database| database.path.as_ref());
    let files = Vec::from_iter(paths.flatten());

    let member = machine.member.filter(|_| !options.databases_only);
    ensure!(
        member.is_some() || options.databases_only,
        "these settings have no member: add --registry embedded and its flags, or --databases-only"
    );
    let first = member
        .map(|member| &member.server.data_dir)
        .or(files.first().copied())
        .context("the services in these settings have no SQLite file")?;

    let member_lock = machine.member.map(lock_member).transpose()?.flatten();
    // Reading a file releases its lock, so the locks are taken again after the plan.
    lock_all(&files)?;

    let dir = match member {
        Some(_) => create_dir(first)?,
        None => create_parent(first)?,
    };
    directory::remove_work_folders(&dir);
    let work = work_folder(&dir)?;

    let mut source = options.source.clone();
    if source.bucket.url.is_none() {
        source.bucket.url = Some(machine.values.text("backup.bucket").to_owned());
    }
    let (manifest, _) = source
        .unpack(&options.backup, work.path(), machine.services)
        .await?;
    print(&format!("{} was {manifest}", options.backup.display()));

    let namespace = machine.values.text("namespace");
    let prefix = Databases::prefix(namespace);
    let keys = snapshot::keys(&work.path().join(STORE_FILE), prefix.as_bytes())?;
    let backup = Backup {
        manifest: &manifest,
        dir: work.path(),
        databases: Databases::of_keys(Vec::from_iter(keys.into_keys()), &prefix, machine.services),
        namespace,
        restores_store: member.is_some(),
    };
    let plan = make_plan(&backup, &configured)
        .await
        .context("nothing was restored")?;

    let _file_locks = lock_all(&files)?;
    let staged = stage_files(&plan, &backup, &configured)?;
    if let Some(member) = member {
        let token = token(&manifest);
        let recovery = Recovery::new(member, &token, manifest.revision, options.attempt)?;
        restore_member(recovery, first, work.path(), manifest.revision, member_lock).await?;
    }
    replace_files(&plan, &staged)?;

    for warning in manifest.lack().iter().chain(&plan.warnings) {
        print_to_stderr(format_args!("warning: {warning}"));
    }
    Ok(ExitCode::SUCCESS)
}

/// The databases in the settings, with canonical paths.
fn resolved_databases(machine: &Machine<'_>) -> io::Result<Vec<Configured>> {
    let mut configured = databases::configured(machine.services, machine.values);
    for database in &mut configured {
        if let Some(path) = &mut database.path {
            *path = resolve(&std::path::absolute(&*path)?);
        }
    }
    Ok(configured)
}

/// `work` has the unpacked backup, whose store is at `revision`.
pub(super) async fn restore_member(
    recovery: Recovery,
    data_dir: &Path,
    work: &Path,
    revision: i64,
    lock: Option<File>,
) -> Result<()> {
    let id = recovery.cluster_id();
    let data_dir = data_dir.display();

    print_to_stderr("restoring the member");
    let old = recovery
        .run(&work.join(STORE_FILE), is_discarded, lock)
        .await;
    let old = old.with_context(|| format!("cannot restore the member in {data_dir}"))?;
    print(&format!(
        "restored the member in {data_dir}; the cluster's id is {id:x}, which must be the same on \
         all machines"
    ));
    old.iter().for_each(|path| print_old(path));
    revived::warn(&old, &work.join(STORE_FILE), revision);
    Ok(())
}

/// Gives all names of a file the same path, also if the file or its folder does not exist yet.
fn resolve(path: &Path) -> PathBuf {
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Ok(path), ..) => path,
        (Err(_), Some(parent), Some(name)) => resolve(parent).join(name),
        (Err(_), ..) => path.to_owned(),
    }
}

/// Tells this backup from all others, so the restored cluster has an id of its own.
pub(super) fn token(manifest: &Manifest) -> String {
    let store = manifest.files.first().map_or("", |file| &file.sha256);
    format!("{store}-{}", manifest.created_ms)
}

fn is_discarded(key: &[u8], has_lease: bool) -> bool {
    let is_of_process = has_lease && Root::of(key).is_some_and(|root| root.is_of_processes);
    let key = String::from_utf8_lossy(key);
    let is_of_machine = key
        .strip_prefix("/observe/v1/")
        .and_then(|rest| rest.split_once('/'))
        .is_some_and(|(_namespace, name)| OF_MACHINES.iter().any(|start| name.starts_with(start)));

    is_of_process || is_of_machine
}

fn print_old(path: &Path) {
    print(&format!("  the old data is in {}", path.display()));
}

fn lock_all(paths: &[&PathBuf]) -> Result<Vec<Option<File>>> {
    paths.iter().map(|path| lock(path)).collect()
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

pub(super) fn create_dir(dir: &Path) -> Result<PathBuf> {
    let dir = std::path::absolute(dir)?;
    create_with_owner_of_parent(&dir)
        .with_context(|| format!("cannot create {}", dir.display()))?;
    Ok(dir)
}

fn create_parent(file: &Path) -> Result<PathBuf> {
    create_dir(&Path::new(".").join(file.parent().unwrap_or(file)))
}

/// Creates each file of the plan in a folder beside its destination, so that only renames remain.
fn stage_files(
    plan: &Plan,
    backup: &Backup<'_>,
    configured: &[Configured],
) -> Result<Vec<TempDir>> {
    let mut staged = Vec::new();
    for (path, name) in &plan.restored {
        let users = configured
            .iter()
            .filter(|database| database.path.as_ref() == Some(path));
        let users = Vec::from_iter(users.map(Configured::service));
        let replacing = if backup.restores_store {
            &[]
        } else {
            &users[..]
        };

        let unpacked = backup.dir.join(name);
        let dir = create_parent(path)?;
        sqlite::mark_as_restored(&unpacked, backup.namespace, replacing)?;
        sqlite::reset_progress(&unpacked, backup.namespace, &users)?;
        let work = work_folder(&dir)?;
        let copied = copy_for_owner(&unpacked, &work.path().join(name), &dir);
        copied.with_context(|| format!("cannot write to {}", dir.display()))?;
        staged.push(work);
    }
    Ok(staged)
}

/// All old files go before the first new one comes, so that an interruption leaves no mixture of both.
fn replace_files(plan: &Plan, staged: &[TempDir]) -> Result<()> {
    let mut moves = Vec::new();
    for path in plan.restored.keys().chain(&plan.removed) {
        moves.push((path, unused_path(&create_parent(path)?, "before-restore")));
    }

    let mut old = BTreeSet::new();
    for (path, aside) in moves {
        let moved = move_aside(path, &aside);
        if moved.with_context(|| format!("cannot move {}", path.display()))? {
            old.insert(aside);
        }
    }

    for ((path, name), work) in plan.restored.iter().zip(staged) {
        directory::publish(&work.path().join(name), path)?;
        print(&format!("restored {}", path.display()));
    }
    old.iter().for_each(|path| print_old(path));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_are_still_expected_without_their_old_instances() {
        assert!(is_discarded(b"/registry/v1/default/shop/a", true));
        assert!(is_discarded(b"/observe/v1/default/collectors/a", false));
        assert!(!is_discarded(b"/observe/v1/default/services/shop", false));
    }
}
