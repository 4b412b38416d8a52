//! Reading the pages of a snapshot file, and checking them.

use std::sync::Arc;

use bytes::Buf;
use catena_runtime::File;

use super::{
    Error,
    error::malformed,
    page::{
        self, BRANCH, FREELIST, HEADER_BYTES, IS_BUCKET, KEY_BYTES_MAX, LEAF, LeafElement,
        MetaPage, NO_FREELIST, PageHeader,
    },
};
use crate::backend::Visit;

/// Maximum depth of a tree. It is far above the depth of any real file, and ends the traversal of
/// pages that refer to one another.
const DEPTH_MAX: usize = 64;

/// Maximum size of a page with its continuation pages. It is far above the largest request that any
/// etcd accepts.
const PAGE_RUN_BYTES_MAX: u64 = 256 << 20;

/// The location of a bucket's pairs.
pub(super) enum BucketRoot {
    Page(u64),
    Inline(Vec<u8>),
}

impl BucketRoot {
    pub(super) fn of(element: LeafElement<'_>) -> Result<Self, Error> {
        let mut value = element.value;
        if element.flags != IS_BUCKET || value.len() < 16 {
            return Err(malformed(
                "the root tree has an element that is not a bucket",
            ));
        }
        let id = value.get_u64_le();
        value.advance(8);
        Ok(match id {
            0 => Self::Inline(value.to_vec()),
            id => Self::Page(id),
        })
    }
}

/// Called for each element of a leaf page.
type LeafVisitor<'a> = &'a mut dyn FnMut(LeafElement<'_>) -> Result<Visit, Error>;

/// The file, read by pages.
pub(super) struct PageReader {
    pub(super) file: Arc<dyn File>,
    pub(super) meta: MetaPage,
}

impl PageReader {
    /// Reads a page with its continuation pages.
    fn read(
        &self,
        id: u64,
        visited: &mut Option<&mut VisitedPages>,
    ) -> Result<(PageHeader, Vec<u8>), Error> {
        if id < 2 || id >= self.meta.high_water {
            return Err(malformed(format!(
                "reference to page {id}, which does not exist"
            )));
        }

        let page_bytes = u64::from(self.meta.page_bytes);
        let mut header = [0; HEADER_BYTES];
        self.file.read_exact_at(&mut header, id * page_bytes)?;

        let header =
            PageHeader::decode(&header).ok_or_else(|| malformed("a page has no header"))?;
        let pages = u64::from(header.overflow) + 1;
        if header.id != id || pages > self.meta.high_water - id {
            return Err(malformed(format!("page {id} has an invalid header")));
        }
        if pages * page_bytes > PAGE_RUN_BYTES_MAX {
            return Err(malformed(format!(
                "page {id} spans {pages} pages, which is too many"
            )));
        }

        if let Some(visited) = visited {
            visited.mark(id, pages)?;
        }

        let mut bytes = vec![0; (pages * page_bytes) as usize];
        self.file.read_exact_at(&mut bytes, id * page_bytes)?;
        Ok((header, bytes))
    }

    /// Calls `visit` for the leaf elements of the tree with this root page, in order. Skips the
    /// pages that have only keys before `from`.
    pub(super) fn walk(
        &self,
        root: u64,
        from: &[u8],
        visited: &mut Option<&mut VisitedPages>,
        visit: LeafVisitor<'_>,
    ) -> Result<(), Error> {
        self.walk_page(root, from, (&[], None), 0, visited, visit)
            .map(|_| ())
    }

    /// Like `walk`, for a page whose keys must be within `bounds`.
    fn walk_page(
        &self,
        id: u64,
        from: &[u8],
        bounds: (&[u8], Option<&[u8]>),
        depth: usize,
        visited: &mut Option<&mut VisitedPages>,
        visit: LeafVisitor<'_>,
    ) -> Result<Visit, Error> {
        if depth == DEPTH_MAX {
            return Err(malformed(format!("the tree is too deep at page {id}")));
        }

        let (header, page) = self.read(id, visited)?;
        let count = usize::from(header.count);
        match header.kind {
            LEAF => walk_leaf(&page, count, bounds, visit),
            BRANCH if count > 0 => {
                let mut last = None;
                for index in 0..count {
                    let (key, child) = page::branch_element(&page, index)?;
                    check_key(key, bounds, last)?;
                    last = Some(key);

                    let next = match index + 1 {
                        next if next < count => Some(page::branch_element(&page, next)?.0),
                        _ => bounds.1,
                    };
                    if next.is_some_and(|next| next <= from) {
                        continue;
                    }

                    let walked =
                        self.walk_page(child, from, (key, next), depth + 1, visited, visit);
                    if walked? == Visit::Stop {
                        return Ok(Visit::Stop);
                    }
                }
                Ok(Visit::Continue)
            }
            kind => Err(malformed(format!(
                "page {id} has the unexpected kind {kind:#x} or number of elements {count}"
            ))),
        }
    }

    /// Calls `visit` for the pairs of a bucket with keys from `from` on.
    pub(super) fn scan_bucket(
        &self,
        root: &BucketRoot,
        from: &[u8],
        visited: &mut Option<&mut VisitedPages>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Visit,
    ) -> Result<(), Error> {
        let mut pair = |element: LeafElement<'_>| match element.flags {
            0 if element.key < from => Ok(Visit::Continue),
            0 => Ok(visit(element.key, element.value)),
            flags => Err(malformed(format!("a pair has invalid flags {flags:#x}"))),
        };
        match root {
            BucketRoot::Page(id) => self.walk(*id, from, visited, &mut pair),
            BucketRoot::Inline(image) => match PageHeader::decode(image) {
                Some(header) if header.kind == LEAF && header.overflow == 0 => {
                    walk_leaf(image, usize::from(header.count), (&[], None), &mut pair).map(|_| ())
                }
                _ => Err(malformed("an inline bucket has an invalid header")),
            },
        }
    }

    /// Checks that every page is either reachable or in the freelist. If the file has no freelist,
    /// unreachable pages are free.
    pub(super) fn check_freelist(&self, visited: &mut VisitedPages) -> Result<(), Error> {
        if self.meta.freelist == NO_FREELIST {
            return Ok(());
        }

        let (header, page) = self.read(self.meta.freelist, &mut Some(visited))?;
        if header.kind != FREELIST {
            return Err(malformed("the freelist page has another kind"));
        }

        let mut ids = &page[HEADER_BYTES..];
        let count = match header.count {
            0xFFFF if ids.len() >= 8 => ids.get_u64_le(),
            count => u64::from(count),
        };
        if count > ids.len() as u64 / 8 {
            return Err(malformed("the freelist is longer than its page"));
        }

        for _ in 0..count {
            visited.mark(ids.get_u64_le(), 1)?;
        }
        visited.all_marked()
    }
}

fn walk_leaf(
    page: &[u8],
    count: usize,
    bounds: (&[u8], Option<&[u8]>),
    visit: LeafVisitor<'_>,
) -> Result<Visit, Error> {
    let mut last = None;
    for index in 0..count {
        let element = page::leaf_element(page, index)?;
        check_key(element.key, bounds, last)?;
        last = Some(element.key);
        if visit(element)? == Visit::Stop {
            return Ok(Visit::Stop);
        }
    }
    Ok(Visit::Continue)
}

fn check_key(
    key: &[u8],
    (from, to): (&[u8], Option<&[u8]>),
    last: Option<&[u8]>,
) -> Result<(), Error> {
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(malformed(format!(
            "invalid key length of {} bytes",
            key.len()
        )));
    }
    if key < from || to.is_some_and(|to| key >= to) || last.is_some_and(|last| key <= last) {
        return Err(malformed("keys are out of order"));
    }
    Ok(())
}

/// The pages that were visited, with one bit for each page of the file.
pub(super) struct VisitedPages {
    bits: Vec<u64>,
    pages: u64,
}

impl VisitedPages {
    pub(super) fn new(pages: u64) -> Self {
        Self {
            bits: vec![0; pages.div_ceil(64) as usize],
            pages,
        }
    }

    fn mark(&mut self, first: u64, count: u64) -> Result<(), Error> {
        for id in first..first.saturating_add(count) {
            if id < 2 || id >= self.pages {
                return Err(malformed(format!(
                    "reference to page {id}, which does not exist"
                )));
            }
            let (word, bit) = ((id / 64) as usize, 1 << (id % 64));
            if self.bits[word] & bit != 0 {
                return Err(malformed(format!("page {id} is used twice")));
            }
            self.bits[word] |= bit;
        }
        Ok(())
    }

    fn all_marked(&self) -> Result<(), Error> {
        let missing =
            (2..self.pages).find(|id| self.bits[(id / 64) as usize] & (1 << (id % 64)) == 0);
        match missing {
            Some(id) => Err(malformed(format!("page {id} is neither used nor free"))),
            None => Ok(()),
        }
    }
}
