//! Writing a snapshot file as a stream.

use std::io::Write;

use bytes::Bytes;
use ring::digest::{Context, SHA256};

use super::{
    Error, Source,
    digest::{DIGEST_BYTES, digest_bytes},
    page::{IS_BUCKET, KEY_BYTES_MAX, MetaPage, NO_FREELIST, PAGE_BYTES},
    tree_builder::{PageAllocator, TreeBuilder, TreeRoot},
};
use crate::{
    backend::{Bucket, Visit},
    error::Fatal,
};

/// Bytes that are read from the source at a time.
const CHUNK_BYTES: usize = 256 << 10;

/// Number of the last transaction in the file. Any number above 0 is valid.
const TRANSACTION: u64 = 2;

/// Writes a snapshot file as a stream. The size is known in advance: a first pass over the source
/// counts the pages, and a second pass produces the bytes. The writer holds one chunk of the source
/// in memory, and one page for each level of a tree.
pub struct Writer<S> {
    source: S,
    /// The result of the first pass.
    meta_page: MetaPage,
    walk: TreeWalk,
    pages: PageAllocator,
    /// Bytes that are produced and not returned yet.
    ready: Bytes,
    digest: Context,
}

impl<S: Source> Writer<S> {
    /// Creates a writer. Reads the whole source once.
    pub fn new(source: S) -> Result<Self, Error> {
        let mut walk = TreeWalk::new();
        let mut pages = PageAllocator::counting();
        let root = loop {
            if let Some(root) = walk.step(&source, &mut pages)? {
                break root;
            }
        };

        let meta_page = MetaPage {
            page_bytes: PAGE_BYTES as u32,
            root,
            freelist: NO_FREELIST,
            high_water: pages.count(),
            transaction: TRANSACTION,
        };

        let mut metas = Vec::with_capacity(2 * PAGE_BYTES);
        meta_page.encode(0, &mut metas);

        let older = MetaPage {
            transaction: TRANSACTION - 1,
            ..meta_page
        };
        older.encode(1, &mut metas);

        Ok(Self {
            source,
            meta_page,
            walk: TreeWalk::new(),
            pages: PageAllocator::buffering(metas),
            ready: Bytes::new(),
            digest: Context::new(&SHA256),
        })
    }

    /// Size of the file in bytes, without the digest.
    pub fn file_bytes(&self) -> u64 {
        self.meta_page.high_water * PAGE_BYTES as u64
    }

    /// Returns the next bytes of the file, at most `bytes_max`, or `None` at its end. Reads a
    /// limited part of the source.
    pub fn next_chunk(&mut self, bytes_max: usize) -> Result<Option<Bytes>, Error> {
        if self.ready.is_empty() {
            while self.pages.ready_bytes() < bytes_max && self.fill()? {}
            self.ready = self.pages.take().into();
            self.digest.update(&self.ready);
        }
        let chunk = self.ready.split_to(self.ready.len().min(bytes_max));
        Ok((!chunk.is_empty()).then_some(chunk))
    }

    /// The SHA-256 of the file. It must be written after the last chunk.
    pub fn digest(self) -> [u8; DIGEST_BYTES] {
        digest_bytes(&self.digest.finish())
    }

    /// Writes the whole file with its digest. Returns the number of bytes.
    pub fn write_to(mut self, out: &mut dyn Write) -> Result<u64, Error> {
        let bytes = self.file_bytes() + DIGEST_BYTES as u64;
        while let Some(chunk) = self.next_chunk(CHUNK_BYTES)? {
            out.write_all(&chunk)?;
        }
        out.write_all(&self.digest())?;
        Ok(bytes)
    }

    /// Produces more bytes. Returns false at the end of the file.
    fn fill(&mut self) -> Result<bool, Error> {
        if self.walk.is_done() {
            return Ok(false);
        }
        let root = self.walk.step(&self.source, &mut self.pages)?;
        let expected = (self.meta_page.root, self.meta_page.high_water);
        if root.is_some_and(|root| (root, self.pages.count()) != expected) {
            let what = "the source of the snapshot file changed between the two passes";
            return Err(Fatal::Engine(what.to_owned()).into());
        }
        Ok(true)
    }
}

/// A pass over all buckets, which builds their trees and the root tree.
struct TreeWalk {
    bucket: usize,
    from: Vec<u8>,
    tree: TreeBuilder,
    root: Option<TreeBuilder>,
}

impl TreeWalk {
    fn new() -> Self {
        Self {
            bucket: 0,
            from: Vec::new(),
            tree: TreeBuilder::new(),
            root: Some(TreeBuilder::new()),
        }
    }

    fn is_done(&self) -> bool {
        self.root.is_none()
    }

    /// Reads one chunk of the source. Returns the id of the root page at the end.
    fn step(
        &mut self,
        source: &dyn Source,
        pages: &mut PageAllocator,
    ) -> Result<Option<u64>, Error> {
        let Some(&bucket) = Bucket::ALL.get(self.bucket) else {
            let root = self.root.take().unwrap_or_else(TreeBuilder::new);
            return match root.finish(false, pages) {
                TreeRoot::Page(id) => Ok(Some(id)),
                TreeRoot::Inline(_) => unreachable!("was not allowed"),
            };
        };

        if !self.read_chunk(bucket, source, pages)? {
            self.bucket += 1;
            self.from.clear();
            let tree = std::mem::replace(&mut self.tree, TreeBuilder::new());
            let value = bucket_value(tree.finish(true, pages));
            if let Some(root) = &mut self.root {
                root.push(IS_BUCKET, bucket.name().as_bytes(), &value, pages);
            }
        }
        Ok(None)
    }

    /// Reads pairs of a bucket. Returns whether there may be more.
    fn read_chunk(
        &mut self,
        bucket: Bucket,
        source: &dyn Source,
        pages: &mut PageAllocator,
    ) -> Result<bool, Error> {
        let mut bytes = 0;
        let mut last = Vec::new();
        let mut error = None;
        let from = std::mem::take(&mut self.from);
        source.scan(bucket, &from, &mut |key, value| {
            if let Err(what) = check(key, value, &from, &last) {
                error = Some(what);
                return Visit::Stop;
            }

            last.clear();
            last.extend_from_slice(key);
            self.tree.push(0, key, value, pages);
            bytes += key.len() + value.len();
            if bytes < CHUNK_BYTES {
                Visit::Continue
            } else {
                Visit::Stop
            }
        })?;

        if let Some(what) = error {
            let bucket = bucket.name();
            return Err(Error::Unwritable { bucket, what });
        }
        if bytes < CHUNK_BYTES {
            return Ok(false);
        }

        last.push(0);
        self.from = last;
        Ok(true)
    }
}

fn check(key: &[u8], value: &[u8], from: &[u8], last: &[u8]) -> Result<(), String> {
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(format!("invalid key length of {} bytes", key.len()));
    }
    if value.len() > u32::MAX as usize / 2 {
        return Err(format!("value of {} bytes is too long", value.len()));
    }
    if key < from || key <= last {
        return Err("keys are not in ascending order".to_owned());
    }
    Ok(())
}

/// The value of a bucket in the root tree: the id of its root page, or 0 followed by the inline
/// page, and a sequence number that etcd does not use.
fn bucket_value(root: TreeRoot) -> Vec<u8> {
    let (id, page) = match root {
        TreeRoot::Page(id) => (id, Vec::new()),
        TreeRoot::Inline(page) => (0, page),
    };
    let sequence = 0u64;
    [&id.to_le_bytes()[..], &sequence.to_le_bytes(), &page].concat()
}
