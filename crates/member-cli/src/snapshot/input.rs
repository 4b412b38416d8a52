//! The file that a command reads: a snapshot, or a copy of a member's `member/snap/db.redb`.

use std::{
    fs::{File, TryLockError},
    io::{self, BufWriter, Read},
    path::Path,
    sync::Arc,
};

use anyhow::{Context, Result, ensure};
use catena_runtime::Runtime;
use catena_store::{
    Options, Store,
    backend::{self, REDB_MAGIC},
    bbolt::{DigestCheck, Reader, Writer},
};
use catena_util::private;

use super::open_file;

/// Opens either kind of file as a snapshot.
pub(super) fn open(path: &Path, digest: DigestCheck) -> Result<Reader> {
    let name = path.display();
    ensure!(
        !path.is_dir(),
        "{name} is a directory: give a snapshot, or the file member/snap/db.redb of a stopped member"
    );

    if !is_engine_file(path) {
        return Ok(Reader::open(open_file(path)?, digest)?);
    }
    ensure!(
        digest == DigestCheck::Skipped,
        "{name} is a member's database file, which has no hash: add --skip-hash-check"
    );

    let file = File::open(path)?;
    ensure!(
        !matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)),
        "{name} belongs to a running member, and lacks its last writes: use `etcdctl snapshot save`"
    );

    let scratch = tempfile::tempdir().context("cannot create a directory in TMPDIR")?;
    let failed = || format!("cannot convert {name} in {}", scratch.path().display());
    convert(file, scratch.path()).with_context(failed)
}

fn is_engine_file(path: &Path) -> bool {
    let mut start = [0; REDB_MAGIC.len()];
    let read = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    read.is_ok() && start == REDB_MAGIC
}

/// Writes a snapshot in the directory `scratch`, which the caller may then delete. The file is copied
/// first, because the engine repairs and changes what it opens.
fn convert(mut file: File, scratch: &Path) -> Result<Reader> {
    let (copy, engine_dir) = (scratch.join("copy"), scratch.join("engine"));
    io::copy(&mut file, &mut private::create_file(&copy)?)?;
    let engine = backend::open_redb_file(&Runtime::system().disk, &copy, &engine_dir)?;
    let store = Store::open(engine, Options::default())?;
    tracing::warn!(
        revision = store.reader().revision(),
        "a database file ends at this revision; after a crash, only the member's log has later writes"
    );
    let snapshot = scratch.join("snapshot.db");
    let mut output = BufWriter::new(private::create_file(&snapshot)?);
    Writer::new(Arc::new(store.reader().snapshot()))?.write_to(&mut output)?;
    output.into_inner()?;
    Ok(Reader::open(open_file(&snapshot)?, DigestCheck::Skipped)?)
}
