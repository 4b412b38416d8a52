//! The encoding of pages: page headers, elements and meta pages.

use bytes::{Buf, BufMut};

use super::Error;

/// Size of the pages that are written. It is etcd's page size on all common machines.
pub(super) const PAGE_BYTES: usize = 4096;

/// Maximum length of a key in bbolt.
pub(super) const KEY_BYTES_MAX: usize = 32_768;

/// Sizes of a page header and of an element.
pub(super) const HEADER_BYTES: usize = 16;
pub(super) const ELEMENT_BYTES: usize = 16;

/// The kinds of pages.
pub(super) const BRANCH: u16 = 0x01;
pub(super) const LEAF: u16 = 0x02;
pub(super) const META: u16 = 0x04;
pub(super) const FREELIST: u16 = 0x10;

/// Flag of a leaf element that is a bucket.
pub(super) const IS_BUCKET: u32 = 1;

/// In [`MetaPage::freelist`]: the list is not stored.
pub(super) const NO_FREELIST: u64 = u64::MAX;

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;
const META_PAGE_BYTES: usize = 64;

/// The header of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PageHeader {
    pub(super) id: u64,
    pub(super) kind: u16,
    pub(super) count: u16,
    pub(super) overflow: u32,
}

impl PageHeader {
    pub(super) fn encode(self, out: &mut Vec<u8>) {
        out.put_u64_le(self.id);
        out.put_u16_le(self.kind);
        out.put_u16_le(self.count);
        out.put_u32_le(self.overflow);
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Self> {
        (bytes.len() >= HEADER_BYTES).then(|| Self {
            id: bytes.get_u64_le(),
            kind: bytes.get_u16_le(),
            count: bytes.get_u16_le(),
            overflow: bytes.get_u32_le(),
        })
    }
}

/// The contents of a meta page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MetaPage {
    pub(super) page_bytes: u32,
    pub(super) root: u64,
    pub(super) freelist: u64,
    /// Number of pages in the file.
    pub(super) high_water: u64,
    pub(super) transaction: u64,
}

impl MetaPage {
    /// Encodes the whole page.
    pub(super) fn encode(self, id: u64, out: &mut Vec<u8>) {
        let end = out.len() + PAGE_BYTES;
        let header = PageHeader {
            id,
            kind: META,
            count: 0,
            overflow: 0,
        };
        header.encode(out);

        let start = out.len();
        out.put_u32_le(MAGIC);
        out.put_u32_le(VERSION);
        out.put_u32_le(self.page_bytes);
        out.put_u32_le(0);
        out.put_u64_le(self.root);
        out.put_u64_le(0);
        out.put_u64_le(self.freelist);
        out.put_u64_le(self.high_water);
        out.put_u64_le(self.transaction);

        let checksum = fnv1a(&out[start..]);
        out.put_u64_le(checksum);
        out.resize(end, 0);
    }

    /// Decodes the first bytes of a page. Returns `None` if they are not a valid meta page.
    pub(super) fn decode(page: &[u8]) -> Option<Self> {
        let meta = page.get(HEADER_BYTES..HEADER_BYTES + META_PAGE_BYTES)?;
        let (body, mut checksum) = meta.split_at(META_PAGE_BYTES - 8);
        if fnv1a(body) != checksum.get_u64_le() {
            return None;
        }

        let mut body = body;
        if body.get_u32_le() != MAGIC || body.get_u32_le() != VERSION {
            return None;
        }

        let page_bytes = body.get_u32_le();
        body.advance(4);

        let root = body.get_u64_le();
        body.advance(8);
        Some(Self {
            page_bytes,
            root,
            freelist: body.get_u64_le(),
            high_water: body.get_u64_le(),
            transaction: body.get_u64_le(),
        })
    }

    /// Number of bytes that [`MetaPage::decode`] reads.
    pub(super) const DECODED_BYTES: usize = HEADER_BYTES + META_PAGE_BYTES;
}

/// The FNV-1a hash with 64 bits.
fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xCBF2_9CE4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3)
    })
}

/// An element of a leaf page.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeafElement<'a> {
    pub(super) flags: u32,
    pub(super) key: &'a [u8],
    pub(super) value: &'a [u8],
}

/// The element with this index of a leaf page.
pub(super) fn leaf_element(page: &[u8], index: usize) -> Result<LeafElement<'_>, Error> {
    let (start, mut element) = element(page, index)?;
    let flags = element.get_u32_le();
    let (pos, key_len, value_len) = (
        element.get_u32_le(),
        element.get_u32_le(),
        element.get_u32_le(),
    );
    let key = slice(page, start, u64::from(pos), key_len)?;
    let value = slice(page, start, u64::from(pos) + u64::from(key_len), value_len)?;
    Ok(LeafElement { flags, key, value })
}

/// Key and child page id of the element with this index of a branch page.
pub(super) fn branch_element(page: &[u8], index: usize) -> Result<(&[u8], u64), Error> {
    let (start, mut element) = element(page, index)?;
    let (pos, key_len) = (element.get_u32_le(), element.get_u32_le());
    let child = element.get_u64_le();
    Ok((slice(page, start, u64::from(pos), key_len)?, child))
}

fn element(page: &[u8], index: usize) -> Result<(usize, &[u8]), Error> {
    let start = HEADER_BYTES + index * ELEMENT_BYTES;
    match page.get(start..start + ELEMENT_BYTES) {
        Some(element) => Ok((start, element)),
        None => Err(Error::Malformed(
            "a page is too small for its elements".to_owned(),
        )),
    }
}

fn slice(page: &[u8], element: usize, pos: u64, len: u32) -> Result<&[u8], Error> {
    let from = element as u64 + pos;
    let to = from + u64::from(len);
    page.get(from as usize..to as usize)
        .ok_or_else(|| Error::Malformed("an element exceeds its page".to_owned()))
}
