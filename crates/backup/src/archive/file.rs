//! Writes, reads and checks the file of a backup.

use std::{
    fs::File,
    io::{self, BufWriter, Read, Write},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use catena_member_cli::snapshot;
use catena_util::{hex, private};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use ring::digest::{self, SHA256};

use super::{
    Entry, FORMAT, Manifest, STORE_FILE,
    tar::{self, BLOCK},
};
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
    let (mut hash, mut bytes) = (digest::Context::new(&SHA256), 0);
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
    let mut output = GzEncoder::new(file, Compression::fast());
    let mut append = |name: &str, bytes: u64, from: &mut dyn Read| {
        output.write_all(&tar::header(name, bytes, manifest.created_ms))?;
        io::copy(from, &mut output)?;
        output.write_all(&[0; BLOCK][..tar::padding(bytes)])
    };
    let json = serde_json::to_vec_pretty(manifest)?;
    append(MANIFEST, json.len() as u64, &mut &json[..])?;
    for Entry { name, bytes, .. } in &manifest.files {
        append(name, *bytes, &mut File::open(dir.join(name))?)?;
    }
    output.write_all(&[0; 2 * BLOCK])?;
    Ok(output.finish()?.into_inner()?.sync_all()?)
}

/// Reads a whole backup, and compares the hashes. With a `dir`, it creates the files there.
pub(crate) async fn unpack(path: &Path, dir: Option<&Path>) -> Result<Manifest> {
    let file = File::open(path).with_context(|| format!("cannot open {}", path.display()))?;
    let dir = dir.map(Path::to_owned);
    blocking(move || {
        let mut input = GzDecoder::new(file);
        let manifest = read_manifest(&mut input).context("this is no file of `catena backup`")?;
        for entry in &manifest.files {
            let mut output: Box<dyn Write> = match &dir {
                Some(dir) => Box::new(private::create_file(&dir.join(&entry.name))?),
                None => Box::new(io::sink()),
            };
            let found = read_file(&mut input, &entry.name, entry.bytes, &mut output);
            let found = found.with_context(|| format!("cannot unpack {}", entry.name))?;
            ensure!(found == *entry, "{} is damaged", entry.name);
        }
        // gzip checks its own checksum at the end.
        io::copy(&mut input, &mut io::sink()).context("the file is damaged")?;
        Ok(manifest)
    })
    .await
}

fn read_manifest(input: &mut dyn Read) -> Result<Manifest> {
    let mut json = Vec::new();
    read_file(input, MANIFEST, MANIFEST_BYTES_MAX, &mut json)?;
    let manifest: Manifest = serde_json::from_slice(&json)?;
    ensure!(
        manifest.format == FORMAT,
        "it has format {}, which needs a newer release",
        manifest.format
    );
    let first = manifest.files.first();
    ensure!(
        first.is_some_and(|it| it.name == STORE_FILE),
        "it has no store"
    );
    for Entry { name, .. } in &manifest.files {
        let is_plain = |stem: &str| {
            stem.bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'-')
        };
        ensure!(
            name.strip_suffix(".db").is_some_and(is_plain),
            "it names the file {name:?}"
        );
    }
    Ok(manifest)
}

fn read_file(
    input: &mut dyn Read,
    name: &str,
    bytes_max: u64,
    to: &mut dyn Write,
) -> Result<Entry> {
    let mut block = [0; BLOCK];
    input.read_exact(&mut block)?;
    let bytes = tar::size_of(&block, name)?;
    ensure!(bytes <= bytes_max, "{name} is too large");
    let entry = copy(name, &mut (&mut *input).take(bytes), to)?;
    input.read_exact(&mut block[..tar::padding(bytes)])?;
    Ok(entry)
}

/// Checks the structure of the files in `dir`. Returns the store's revision and its number of keys.
pub(crate) async fn check_contents(files: &[Entry], dir: &Path) -> Result<(i64, u64)> {
    for Entry { name, .. } in files.iter().filter(|it| it.name != STORE_FILE) {
        let checked = sqlite::check(&dir.join(name)).await;
        checked.with_context(|| format!("{name} is damaged"))?;
    }
    let store = dir.join(STORE_FILE);
    let checked = blocking(move || snapshot::verify(&store)).await;
    checked.context("the snapshot of the store is damaged")
}
