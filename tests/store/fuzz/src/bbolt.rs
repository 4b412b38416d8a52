//! Fuzzes snapshot files of etcd and Catena.
//!
//! An input is a byte of options and the file.

use std::collections::BTreeMap;

use bytes::Bytes;
use catena_store::{
    Member, Position,
    backend::{Bucket, Visit},
    bbolt::{DigestCheck, Error, Reader, Source, Writer},
    import::{NewCluster, import},
};

use crate::{
    FIX_CHECKSUMS, check_error,
    disk::MemoryFile,
    memory::{MemoryLimit, with_limit},
    number, split,
    state::{check_store, engine},
};

/// Option: the file must have a SHA-256 checksum.
pub const WITH_DIGEST: u8 = 2;

/// Fixed: parts of the store, and the read buffers. Per byte: the file, its pairs, their copies in
/// the engine and the index, and the rewritten file.
const MEMORY_LIMIT: MemoryLimit = MemoryLimit {
    fixed: 16 << 20,
    per_byte: 256,
};

/// Offsets in a meta page: its body, the page size and the checksum.
const META: usize = 16;
const META_PAGE_BYTES: usize = META + 8;
const META_SUM: usize = META + 56;

/// The pairs of a file, by bucket.
type Pairs = BTreeMap<Vec<u8>, BTreeMap<Vec<u8>, Vec<u8>>>;

/// Checks one input.
pub fn check(input: &[u8]) {
    let (first, rest) = split(input);
    let mut file = rest.to_vec();
    if first & FIX_CHECKSUMS != 0 {
        fix_checksums(&mut file);
    }

    let digest = match first & WITH_DIGEST {
        0 => DigestCheck::Skipped,
        _ => DigestCheck::Required,
    };
    with_limit(MEMORY_LIMIT, input, || {
        match Reader::open(MemoryFile::new(&file), digest) {
            Ok(reader) => check_opened(&reader),
            Err(Error::Read(error)) => panic!("read beyond the file: {error}"),
            Err(error) => check_error(error),
        }
    });
}

/// Reads an opened file completely, imports it, writes its pairs to a new file and compares both.
fn check_opened(reader: &Reader) {
    let before = pairs(reader);
    if let Err(error) = reader.status() {
        check_error(error);
    }

    let engine = engine();
    match import(reader, engine.as_ref(), &new_cluster()) {
        Ok(()) => check_store(engine),
        Err(error) => check_error(error),
    }

    let known = |name: &[u8]| {
        Bucket::ALL
            .iter()
            .any(|bucket| bucket.name().as_bytes() == name)
    };

    let kept: Pairs = before.into_iter().filter(|(name, _)| known(name)).collect();
    match write(&kept) {
        Ok(file) => {
            let again = Reader::open(MemoryFile::new(&file), DigestCheck::Required);
            let mut again = pairs(&again.expect("a written file is valid"));
            again.retain(|name, pairs| kept.contains_key(name) || !pairs.is_empty());
            assert!(again == kept, "the pairs have changed");
        }
        Err(error) => check_error(error),
    }
}

fn pairs(reader: &Reader) -> Pairs {
    let mut all = Pairs::new();
    let names: Vec<Vec<u8>> = reader.buckets().map(<[u8]>::to_vec).collect();
    for name in names {
        let mut pairs = BTreeMap::new();
        let scanned = reader.scan(&name, &mut |key, value| {
            pairs.insert(key.to_vec(), value.to_vec());
            Visit::Continue
        });
        scanned.expect("a checked file can be read");
        all.insert(name, pairs);
    }
    all
}

/// Pairs as the source of a new file.
struct PairSource<'a>(&'a Pairs);

impl Source for PairSource<'_> {
    fn scan(
        &self,
        bucket: Bucket,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), catena_store::Fatal> {
        let Some(pairs) = self.0.get(bucket.name().as_bytes()) else {
            return Ok(());
        };
        for (key, value) in pairs.range(from.to_vec()..) {
            if visit(key, value) == Visit::Stop {
                break;
            }
        }
        Ok(())
    }
}

fn write(pairs: &Pairs) -> Result<Vec<u8>, Error> {
    let mut file = Vec::new();
    Writer::new(PairSource(pairs))?.write_to(&mut file)?;
    Ok(file)
}

fn new_cluster() -> NewCluster {
    let member = Member {
        id: 1,
        name: "a".to_owned(),
        peer_urls: vec!["http://127.0.0.1:1".to_owned()],
        ..Member::default()
    };
    NewCluster {
        cluster_id: 2,
        members: vec![member],
        position: Position { term: 1, index: 1 },
        membership: Bytes::from_static(b"opaque"),
        revision_bump: 3,
    }
}

/// Corrects the checksums of both meta pages.
fn fix_checksums(file: &mut [u8]) {
    let page_bytes = number(file, META_PAGE_BYTES).unwrap_or(0);
    for start in [Some(0), Some(page_bytes)].into_iter().flatten() {
        let Some(page) = file.get_mut(start..) else {
            continue;
        };
        if page.len() >= META_SUM + 8 {
            let sum = fnv1a(&page[META..META_SUM]);
            page[META_SUM..META_SUM + 8].copy_from_slice(&sum.to_le_bytes());
        }
    }
}

/// FNV-1a, 64 bits.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xCBF2_9CE4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3)
    })
}
