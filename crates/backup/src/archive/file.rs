//! Writes, reads and checks the file of a backup.

use std::{
    fs::File,
    io::{self, BufWriter, ErrorKind, Read, Write},
    path::Path,
};

use anyhow::{Context, Result, bail, ensure};
use catena_member_cli::snapshot;
use catena_util::{hex, private};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use ring::digest::{self, SHA256};

use super::{Entry, Manifest, STORE_FILE};
use crate::{blocking, sqlite};

const MANIFEST: &str = "manifest.json";

/// The largest manifest. That of a chain with 1,024 shards has 130 KiB.
const MANIFEST_BYTES_MAX: u64 = 1 << 20;

const BUFFER_BYTES: usize = 256 << 10;

/// Reads a file, for the manifest.
pub(crate) fn describe(dir: &Path, name: &str) -> Result<Entry> {
    copy(name, &mut File::open(dir.join(name))?, &mut io::sink())
}

/// Copies all that `from` has, and describes it.
fn copy(name: &str, from: &mut dyn Read, to: &mut dyn Write) -> Result<Entry> {
    let mut hash = digest::Context::new(&SHA256);
    let mut bytes = 0;
    let mut buffer = vec![0; BUFFER_BYTES];

    while let length @ 1.. = from.read(&mut buffer)? {
        hash.update(&buffer[..length]);
        let written = to.write_all(&buffer[..length]);
        written.with_context(|| format!("cannot write {name}"))?;
        bytes += length as u64;
    }
    Ok(Entry {
        name: name.to_owned(),
        bytes,
        sha256: hex(hash.finish().as_ref()),
    })
}

/// Writes the manifest and its files in `dir` to a new file, and syncs it.
pub(crate) fn pack(manifest: &Manifest, dir: &Path, path: &Path) -> Result<()> {
    let file = BufWriter::with_capacity(BUFFER_BYTES, private::create_file(path)?);
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::fast()));

    let json = serde_json::to_vec_pretty(manifest)?;
    let first = header(MANIFEST, json.len() as u64, manifest.created_ms)?;
    archive.append(&first, json.as_slice())?;

    for Entry { name, bytes, .. } in &manifest.files {
        let content = File::open(dir.join(name))?;
        archive.append(&header(name, *bytes, manifest.created_ms)?, content)?;
    }

    let file = archive.into_inner()?.finish()?.into_inner()?;
    Ok(file.sync_all()?)
}

/// The header of a file that only its owner can read. Earlier releases read no extended headers.
pub(super) fn header(name: &str, bytes: u64, time_ms: i64) -> io::Result<tar::Header> {
    let mut header = tar::Header::new_ustar();
    header.set_path(name)?;
    header.set_entry_type(tar::EntryType::Regular);
    header.set_size(bytes);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(time_ms.max(0).cast_unsigned() / 1000);
    header.set_cksum();
    Ok(header)
}

/// Reads a whole backup, and compares the hashes. With a `dir`, it creates the files there.
pub(crate) async fn unpack(path: &Path, dir: Option<&Path>) -> Result<Manifest> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let dir = dir.map(Path::to_owned);
    blocking(move || read_archive(file, dir.as_deref())).await
}

/// The revision of the store in a backup. Reads only the manifest.
pub(crate) fn revision(path: &Path) -> Result<i64> {
    let mut archive = tar::Archive::new(GzDecoder::new(File::open(path)?));
    Ok(read_manifest(&mut archive.entries()?.raw(true))?.revision)
}

fn read_archive(file: File, dir: Option<&Path>) -> Result<Manifest> {
    let mut archive = tar::Archive::new(GzDecoder::new(file));
    // Without `raw`, an extended header of any size would be read into memory.
    let mut entries = archive.entries()?.raw(true);
    let manifest = read_manifest(&mut entries).context("this is no file of `catena backup`")?;

    for expected in &manifest.files {
        let name = &expected.name;
        let mut output: Box<dyn Write> = match dir {
            Some(dir) => Box::new(private::create_file(&dir.join(name))?),
            None => Box::new(io::sink()),
        };
        let found = read_file(&mut entries, name, expected.bytes, &mut output)
            .with_context(|| format!("cannot unpack {name}"))?;
        ensure!(found == *expected, "{name} is damaged");
    }

    // gzip checks its own checksum at the end.
    io::copy(&mut archive.into_inner(), &mut io::sink()).context("the file is damaged")?;
    Ok(manifest)
}

fn read_manifest(entries: &mut tar::Entries<'_, impl Read>) -> Result<Manifest> {
    let mut json = Vec::new();
    read_file(entries, MANIFEST, MANIFEST_BYTES_MAX, &mut json)?;

    let manifest: Manifest = serde_json::from_slice(&json)?;
    manifest.validate()?;
    Ok(manifest)
}

/// Copies the next file, which must have this name.
fn read_file(
    entries: &mut tar::Entries<'_, impl Read>,
    name: &str,
    bytes_max: u64,
    to: &mut dyn Write,
) -> Result<Entry> {
    let mut entry = match entries.next() {
        Some(Ok(entry)) if entry.path_bytes() == name.as_bytes() => entry,
        // An invalid header has the kind `Other`, and a message that quotes its raw bytes.
        Some(Err(error)) if error.kind() != ErrorKind::Other => return Err(error.into()),
        Some(_) | None => bail!("{name} is missing"),
    };

    ensure!(entry.size() <= bytes_max, "{name} is too large");
    copy(name, &mut entry, to)
}

/// Checks the structure of the files in `dir`. Returns the store's revision and its number of keys.
pub(crate) async fn check_contents(files: &[Entry], dir: &Path) -> Result<(i64, u64)> {
    for Entry { name, .. } in files.iter().filter(|file| file.name != STORE_FILE) {
        let checked = sqlite::check(&dir.join(name)).await;
        checked.with_context(|| format!("{name} is damaged"))?;
    }
    let store = dir.join(STORE_FILE);
    let checked = blocking(move || snapshot::verify(&store)).await;
    checked.context("the snapshot of the store is damaged")
}
