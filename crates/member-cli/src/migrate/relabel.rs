//! Labels a snapshot for etcd 3.6.
//!
//! Catena's snapshots have the cluster version and the storage version 3.7. etcd 3.5 ignores both,
//! but etcd 3.6 does not start with them, although its format is the same as that of 3.7.

use std::{fs, io::BufWriter, path::Path};

use anyhow::Result;
use catena_store::{
    Fatal,
    backend::{Bucket, Visit},
    bbolt::{DigestCheck, Reader, Source, Writer},
};
use catena_util::private;

use crate::snapshot::open_file;

/// Replaces the file by one with the versions of etcd 3.6.
pub(super) fn for_etcd_3_6(snapshot: &Path) -> Result<()> {
    let source = Relabelled(Reader::open(open_file(snapshot)?, DigestCheck::Required)?);
    // The reader keeps the old file open.
    fs::remove_file(snapshot)?;
    let mut file = BufWriter::new(private::create_file(snapshot)?);
    Writer::new(source)?.write_to(&mut file)?;
    file.into_inner()?;
    Ok(())
}

struct Relabelled(Reader);

impl Source for Relabelled {
    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), Fatal> {
        let mut relabel = |key: &[u8], value: &[u8]| match (bucket, key) {
            (Bucket::Cluster, b"clusterVersion") | (Bucket::Meta, b"storageVersion") => {
                visit(key, b"3.6.0")
            }
            _ => visit(key, value),
        };
        let scanned = self
            .0
            .scan_from(bucket.name().as_bytes(), from, &mut relabel);
        scanned.map_err(|error| Fatal::Engine(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use catena_runtime::Runtime;
    use catena_store::backend::{self, Change, Engine, View};

    use super::*;

    /// A file with enough keys for several levels of pages, and several chunks of the writer.
    fn snapshot(path: &Path, version: &'static str) {
        let engine = backend::open(Engine::Memory, &Runtime::system().disk, path).unwrap();
        let put = |bucket, key: &str, value: &'static str| {
            Change::Put(bucket, key.to_owned().into(), value.into())
        };
        let keys = (0..5000).map(|n| put(Bucket::Key, &format!("{n:0200}"), "3.7.0"));

        let others = [
            put(Bucket::Cluster, "clusterVersion", version),
            put(Bucket::Meta, "storageVersion", version),
            put(Bucket::Key, "storageVersion", "3.7.0"),
        ];
        engine
            .write(&keys.chain(others).collect::<Vec<_>>())
            .unwrap();

        let view: Arc<dyn View> = engine.view().unwrap().into();
        let mut file = fs::File::create(path).unwrap();
        Writer::new(view).unwrap().write_to(&mut file).unwrap();
    }

    #[test]
    fn only_the_versions_change() {
        let dir = tempfile::tempdir().unwrap();
        let (file, expected) = (dir.path().join("file"), dir.path().join("expected"));
        snapshot(&file, "3.7.0");
        snapshot(&expected, "3.6.0");
        for_etcd_3_6(&file).unwrap();
        assert!(fs::read(file).unwrap() == fs::read(expected).unwrap());
    }
}
