//! Builds B+ trees from sorted elements, bottom up and as a stream.
//!
//! When a page is full, it is finished. It gets the next page
//! number, is handed out, and its first key and number are added to its parent page. So there is
//! only one unfinished page per level, and page numbers follow the order in the file:
//!
//! ```text
//!   level 1 (branch)            [ k0:2 k3:3 ........ ]          parents come after their children
//!   level 0 (leaf)      2:[k0 k1 k2]  3:[k3 k4]  4:[k5 ...
//! ```
//!
//! A branch page must have at least two children. So on each branch level the last but one page is
//! kept until the last page is full. If the last page ends with one child, the page before gives it
//! another child or takes over its only one.

use bytes::Bytes;

use super::page::{BRANCH, ELEMENT_BYTES, HEADER_BYTES, LEAF, PAGE_BYTES, PageHeader};

/// Maximum size of a bucket that is stored inline in the root tree, as in bbolt.
const INLINE_BYTES_MAX: usize = PAGE_BYTES / 4;

/// A leaf may end when at most 1/32 of it is unused. So it has at most 32 pages before its last element.
const PADDING_DIVISOR: usize = 32;

/// Assigns numbers to finished pages. In the second pass it also buffers their bytes until they are
/// taken.
#[derive(Debug)]
pub(super) struct PageAllocator {
    next: u64,
    out: Option<Vec<u8>>,
}

impl PageAllocator {
    /// For the first pass, which only counts pages.
    pub(super) fn counting() -> Self {
        Self { next: 2, out: None }
    }

    /// For the second pass, which also produces the bytes. The two meta pages come first.
    pub(super) fn buffering(metas: Vec<u8>) -> Self {
        Self {
            next: 2,
            out: Some(metas),
        }
    }

    /// Number of pages so far, including the two meta pages.
    pub(super) fn count(&self) -> u64 {
        self.next
    }

    /// Number of buffered bytes.
    pub(super) fn ready_bytes(&self) -> usize {
        self.out.as_ref().map_or(0, Vec::len)
    }

    /// Takes the buffered bytes. The new buffer has the same capacity.
    pub(super) fn take(&mut self) -> Vec<u8> {
        let Some(out) = &mut self.out else {
            return Vec::new();
        };
        let room = Vec::with_capacity(out.len());
        std::mem::replace(out, room)
    }

    fn add(&mut self, bytes: usize, write: impl FnOnce(PageLocation, &mut Vec<u8>)) -> u64 {
        let pages = bytes.div_ceil(PAGE_BYTES);
        let location = PageLocation {
            id: self.next,
            overflow: pages as u32 - 1,
        };
        self.next += pages as u64;
        if let Some(out) = &mut self.out {
            let end = out.len() + pages * PAGE_BYTES;
            write(location, out);
            out.resize(end, 0);
        }
        location.id
    }
}

/// The location of a page in the file.
#[derive(Clone, Copy, Debug, Default)]
struct PageLocation {
    id: u64,
    overflow: u32,
}

/// An unfinished leaf page.
#[derive(Debug, Default)]
struct LeafPage {
    elements: Vec<LeafElementSizes>,
    /// Keys and values of the elements.
    data: Vec<u8>,
}

/// An element of a leaf page: a pair or a bucket.
#[derive(Debug)]
struct LeafElementSizes {
    flags: u32,
    key_bytes: usize,
    value_bytes: usize,
}

impl LeafPage {
    fn bytes(&self) -> usize {
        HEADER_BYTES + self.elements.len() * ELEMENT_BYTES + self.data.len()
    }

    /// Whether an element of this size begins a new leaf. A leaf with much unused room gets overflow
    /// pages instead, because hashing the padding would take a quarter of the time of a snapshot.
    fn ends_before(&self, element_bytes: usize) -> bool {
        let allocated = self.bytes().next_multiple_of(PAGE_BYTES);
        let room = allocated - self.bytes();
        element_bytes > room && room <= allocated / PADDING_DIVISOR
    }

    fn push(&mut self, flags: u32, key: &[u8], value: &[u8]) {
        self.elements.push(LeafElementSizes {
            flags,
            key_bytes: key.len(),
            value_bytes: value.len(),
        });
        self.data.extend_from_slice(key);
        self.data.extend_from_slice(value);
    }

    /// The first key; empty if the page has no element.
    fn first_key(&self) -> &[u8] {
        let first = self.elements.first();
        &self.data[..first.map_or(0, |first| first.key_bytes)]
    }

    fn clear(&mut self) {
        self.elements.clear();
        self.data.clear();
    }

    fn write(&self, location: PageLocation, out: &mut Vec<u8>) {
        header(location, LEAF, self.elements.len()).encode(out);
        let mut data = self.elements.len() * ELEMENT_BYTES;
        for element in &self.elements {
            let (key, value) = (element.key_bytes, element.value_bytes);
            for field in [element.flags, data as u32, key as u32, value as u32] {
                out.extend_from_slice(&field.to_le_bytes());
            }
            // Offsets are relative to the element, and the next element starts later.
            data = data - ELEMENT_BYTES + key + value;
        }
        out.extend_from_slice(&self.data);
    }
}

/// An element of a branch page: a child page and its first key.
#[derive(Clone, Debug)]
struct Child {
    key: Bytes,
    id: u64,
}

/// The root of a finished tree.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TreeRoot {
    /// The id of the root page.
    Page(u64),
    /// The tree is so small that it is stored inline: the bytes of its only leaf page.
    Inline(Vec<u8>),
}

/// A tree that is being built.
#[derive(Debug)]
pub(super) struct TreeBuilder {
    leaf: LeafPage,
    levels: Vec<BranchLevel>,
}

/// The unfinished pages of a branch level.
#[derive(Debug, Default)]
struct BranchLevel {
    current: Vec<Child>,
    current_bytes: usize,
    /// A full page, kept until the page after it is full too.
    previous: Vec<Child>,
}

impl TreeBuilder {
    pub(super) fn new() -> Self {
        Self {
            leaf: LeafPage::default(),
            levels: Vec::new(),
        }
    }

    /// Adds an element. Its key must be greater than all previous ones.
    pub(super) fn push(&mut self, flags: u32, key: &[u8], value: &[u8], pages: &mut PageAllocator) {
        let bytes = ELEMENT_BYTES + key.len() + value.len();
        if self.leaf.ends_before(bytes) {
            self.finish_leaf(pages);
        }
        self.leaf.push(flags, key, value);
    }

    /// Finishes all pages. With `may_inline`, a small tree needs no page of its own.
    pub(super) fn finish(mut self, may_inline: bool, pages: &mut PageAllocator) -> TreeRoot {
        if may_inline && self.levels.is_empty() && self.leaf.bytes() <= INLINE_BYTES_MAX {
            let mut page = Vec::with_capacity(self.leaf.bytes());
            self.leaf.write(PageLocation::default(), &mut page);
            return TreeRoot::Inline(page);
        }
        if !self.leaf.elements.is_empty() || self.levels.is_empty() {
            self.finish_leaf(pages);
        }

        for height in 0.. {
            let mut last = std::mem::take(&mut self.levels[height].current);
            let mut previous = std::mem::take(&mut self.levels[height].previous);
            if previous.is_empty() {
                if let [only] = &last[..] {
                    return TreeRoot::Page(only.id);
                }
                return TreeRoot::Page(add_branch(&last, pages));
            }

            if last.len() == 1 && previous.len() > 2 {
                last.splice(0..0, previous.pop());
            } else if last.len() == 1 {
                previous.append(&mut last);
            }

            for page in [previous, last] {
                if !page.is_empty() {
                    self.finish_branch(height, page, pages);
                }
            }
        }
        unreachable!("a level with one page is the last")
    }

    fn finish_leaf(&mut self, pages: &mut PageAllocator) {
        let leaf = &mut self.leaf;
        let id = pages.add(leaf.bytes(), |location, out| leaf.write(location, out));
        let key = Bytes::copy_from_slice(leaf.first_key());
        leaf.clear();
        self.add_child(0, Child { key, id }, pages);
    }

    fn finish_branch(&mut self, height: usize, page: Vec<Child>, pages: &mut PageAllocator) {
        let id = add_branch(&page, pages);
        let key = page
            .into_iter()
            .next()
            .map_or(Bytes::new(), |first| first.key);
        self.add_child(height + 1, Child { key, id }, pages);
    }

    fn add_child(&mut self, height: usize, child: Child, pages: &mut PageAllocator) {
        if self.levels.len() == height {
            self.levels.push(BranchLevel::default());
        }

        let level = &mut self.levels[height];
        let bytes = ELEMENT_BYTES + child.key.len();
        let full = HEADER_BYTES + level.current_bytes + bytes > PAGE_BYTES;
        let finished = if full && level.current.len() >= 2 {
            level.current_bytes = 0;
            let current = std::mem::take(&mut level.current);
            std::mem::replace(&mut level.previous, current)
        } else {
            Vec::new()
        };

        level.current_bytes += bytes;
        level.current.push(child);
        if !finished.is_empty() {
            self.finish_branch(height, finished, pages);
        }
    }
}

fn add_branch(page: &[Child], pages: &mut PageAllocator) -> u64 {
    let bytes: usize = page
        .iter()
        .map(|child| ELEMENT_BYTES + child.key.len())
        .sum();
    pages.add(HEADER_BYTES + bytes, |location, out| {
        write_branch(location, page, out)
    })
}

fn write_branch(location: PageLocation, children: &[Child], out: &mut Vec<u8>) {
    header(location, BRANCH, children.len()).encode(out);
    let mut data = children.len() * ELEMENT_BYTES;
    for Child { key, id } in children {
        out.extend_from_slice(&(data as u32).to_le_bytes());
        out.extend_from_slice(&(key.len() as u32).to_le_bytes());
        out.extend_from_slice(&id.to_le_bytes());
        data = data - ELEMENT_BYTES + key.len();
    }
    for Child { key, .. } in children {
        out.extend_from_slice(key);
    }
}

fn header(location: PageLocation, kind: u16, count: usize) -> PageHeader {
    PageHeader {
        id: location.id,
        kind,
        count: count as u16,
        overflow: location.overflow,
    }
}
