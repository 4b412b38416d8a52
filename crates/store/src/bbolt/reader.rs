//! Reading a snapshot file of any etcd.

use std::{collections::BTreeMap, sync::Arc};

use catena_runtime::File;
use ring::digest::{Context, SHA256};

use super::{
    Error,
    digest::{DIGEST_BYTES, digest_bytes},
    error::malformed,
    page::MetaPage,
    page_reader::{BucketRoot, PageReader, VisitedPages},
};
use crate::backend::Visit;

/// Valid page sizes.
const PAGE_BYTES_MIN: u32 = 512;
const PAGE_BYTES_MAX: u32 = 64 << 10;

/// If the first meta page is damaged, the second one is searched at `1024 << shift` for these
/// values, as in etcd.
const META_OFFSETS: std::ops::Range<u32> = 0..15;

/// Bytes that are hashed at a time.
const HASH_BYTES: usize = 256 << 10;

/// Smallest page size. The database is a multiple of it, so the remainder of the file length tells
/// whether there is a digest.
const SECTOR_BYTES: u64 = 512;

/// Whether the SHA-256 at the end of the file is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DigestCheck {
    /// The digest must exist and be correct.
    Required,
    /// The digest is not checked and may be missing, as in the database file of a stopped etcd.
    Skipped,
}

/// A snapshot file that was checked completely.
pub struct Reader {
    pages: PageReader,
    buckets: BTreeMap<Vec<u8>, BucketRoot>,
}

impl Reader {
    /// Opens `file` and checks all of it: the digest, the order of keys, that no element exceeds
    /// its page, and that every page is either used exactly once or free.
    pub fn open(file: Arc<dyn File>, digest: DigestCheck) -> Result<Self, Error> {
        let len = file.len()?;
        let has_digest = len % SECTOR_BYTES == DIGEST_BYTES as u64;
        if digest == DigestCheck::Required {
            if !has_digest {
                return Err(Error::NoDigest);
            }
            check_digest(file.as_ref(), len)?;
        }

        let len = if has_digest {
            len - DIGEST_BYTES as u64
        } else {
            len
        };
        let meta = find_meta(file.as_ref(), len)?;
        let pages = PageReader { file, meta };

        let mut visited = VisitedPages::new(meta.high_water);
        let mut buckets = BTreeMap::new();
        pages.walk(meta.root, &[], &mut Some(&mut visited), &mut |element| {
            buckets.insert(element.key.to_vec(), BucketRoot::of(element)?);
            Ok(Visit::Continue)
        })?;

        let reader = Self { pages, buckets };
        for root in reader.buckets.values() {
            reader
                .pages
                .scan_bucket(root, &[], &mut Some(&mut visited), &mut |_, _| {
                    Visit::Continue
                })?;
        }
        reader.pages.check_freelist(&mut visited)?;
        Ok(reader)
    }

    /// The names of the buckets, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = &[u8]> {
        self.buckets.keys().map(Vec::as_slice)
    }

    /// Calls `visit` for the pairs of a bucket, in ascending order, until it returns
    /// [`Visit::Stop`]. Does nothing if there is no such bucket.
    pub fn scan(
        &self,
        bucket: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), Error> {
        self.scan_from(bucket, &[], visit)
    }

    /// Like [`scan`](Self::scan), for the pairs with keys from `from` on.
    #[doc(hidden)]
    pub fn scan_from(
        &self,
        bucket: &[u8],
        from: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), Error> {
        match self.buckets.get(bucket) {
            Some(root) => self.pages.scan_bucket(root, from, &mut None, visit),
            None => Ok(()),
        }
    }

    /// Size of the database in the file, without the digest.
    pub fn file_bytes(&self) -> u64 {
        self.pages.meta.high_water * u64::from(self.pages.meta.page_bytes)
    }
}

fn check_digest(file: &dyn File, len: u64) -> Result<(), Error> {
    let mut expected = [0; DIGEST_BYTES];
    let end = len - DIGEST_BYTES as u64;
    file.read_exact_at(&mut expected, end)?;

    let mut found = Context::new(&SHA256);
    let mut buffer = vec![0; HASH_BYTES];
    let mut offset = 0;
    while offset < end {
        let slice = &mut buffer[..HASH_BYTES.min((end - offset) as usize)];
        file.read_exact_at(slice, offset)?;
        found.update(slice);
        offset += slice.len() as u64;
    }

    let found = digest_bytes(&found.finish());
    if found != expected {
        return Err(Error::Digest { expected, found });
    }
    Ok(())
}

/// Finds the valid meta page with the newest transaction.
fn find_meta(file: &dyn File, len: u64) -> Result<MetaPage, Error> {
    let at = |offset: u64| {
        let mut bytes = [0; MetaPage::DECODED_BYTES];
        let is_present = offset + MetaPage::DECODED_BYTES as u64 <= len;
        if is_present {
            file.read_exact_at(&mut bytes, offset)?;
        }
        Ok::<_, Error>(MetaPage::decode(&bytes).filter(|_| is_present))
    };

    let first = at(0)?;
    let second = match first {
        Some(meta) => at(u64::from(meta.page_bytes))?,
        None => {
            let mut found = None;
            for shift in META_OFFSETS {
                found = found.or(at(1024 << shift)?);
            }
            found
        }
    };

    let Some(meta) = first
        .into_iter()
        .chain(second)
        .max_by_key(|meta| meta.transaction)
    else {
        return Err(malformed("no valid meta page"));
    };

    let fits = (PAGE_BYTES_MIN..=PAGE_BYTES_MAX).contains(&meta.page_bytes)
        && meta.page_bytes.is_power_of_two();
    if !fits {
        return Err(malformed(format!(
            "invalid page size of {} bytes",
            meta.page_bytes
        )));
    }
    if meta.high_water > len / u64::from(meta.page_bytes) {
        return Err(malformed(format!(
            "expected {} pages of {} bytes, found {len} bytes",
            meta.high_water, meta.page_bytes
        )));
    }
    Ok(meta)
}
