//! Older versions of one key in a compact encoding.
//!
//! ```text
//!   offsets of all blocks except the first, u64 each │ block │ block │ …
//!   block = main create version sub, then up to 31 versions as differences to the previous one; all varints
//! ```

use std::{iter, sync::Arc};

use prost::encoding::{decode_varint, encode_varint};

use super::key_version::KeyVersion;

/// Number of versions in a block. A lookup decodes at most one block.
const BLOCK_VERSIONS: usize = 32;

/// A put with sub-revision 0.
const PUT: u64 = 0;
/// A put. Its sub-revision follows.
const PUT_WITH_SUB: u64 = 1;
/// A tombstone. Its sub-revision follows.
const TOMBSTONE: u64 = 2;
/// A version that does not follow from the previous one. All its fields follow.
const FULL: u64 = 3;
/// Number of bits for the kind. The higher bits hold the difference to the previous main revision.
const KIND_BITS: u32 = 2;
const KIND_MASK: u64 = (1 << KIND_BITS) - 1;

#[derive(Debug)]
pub(super) struct PackedVersions {
    len: usize,
    bytes: Box<[u8]>,
    older: Option<Arc<PackedVersions>>,
}

/// Decodes the versions of a block.
struct BlockDecoder<'a> {
    bytes: &'a [u8],
    last: Option<KeyVersion>,
    left: usize,
}

impl PackedVersions {
    /// Packs versions, which are in ascending order and newer than `older`. Merges them with older
    /// packed versions that are not longer.
    pub(super) fn append(mut older: Option<Arc<Self>>, mut versions: Vec<KeyVersion>) -> Arc<Self> {
        while let Some(packed) = older.as_ref().filter(|packed| packed.len <= versions.len()) {
            versions = packed.versions().chain(versions).collect();
            older = packed.older.clone();
        }
        Arc::new(Self {
            len: versions.len(),
            bytes: encode_versions(&versions),
            older,
        })
    }

    /// The next older packed versions, if there are any.
    pub(super) fn older(&self) -> Option<&Self> {
        self.older.as_deref()
    }

    /// The versions, in ascending order.
    pub(super) fn versions(&self) -> impl Iterator<Item = KeyVersion> {
        (0..self.block_count()).flat_map(|number| self.block(number))
    }

    /// The newest version that satisfies `matches`. If `matches` is true for a version, it must be
    /// true for all older ones.
    pub(super) fn last_matching(
        &self,
        matches: impl Fn(&KeyVersion) -> bool,
    ) -> Option<KeyVersion> {
        let block = self.matching_blocks(&matches).checked_sub(1)?;
        self.block(block).take_while(matches).last()
    }

    /// The version that follows [`last_matching`](Self::last_matching).
    pub(super) fn first_not_matching(
        &self,
        matches: impl Fn(&KeyVersion) -> bool,
    ) -> Option<KeyVersion> {
        let first_block = self.matching_blocks(&matches).saturating_sub(1);
        (first_block..self.block_count())
            .flat_map(|number| self.block(number))
            .find(|key_version| !matches(key_version))
    }

    /// The number of blocks whose first version satisfies `matches`.
    fn matching_blocks(&self, matches: impl Fn(&KeyVersion) -> bool) -> usize {
        let (mut low, mut high) = (0, self.block_count());
        while low < high {
            let middle = low.midpoint(high);
            if self
                .block(middle)
                .next()
                .is_some_and(|key_version| matches(&key_version))
            {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    fn block_count(&self) -> usize {
        self.len.div_ceil(BLOCK_VERSIONS)
    }

    fn block(&self, number: usize) -> BlockDecoder<'_> {
        let starts = self.block_count().saturating_sub(1);
        let (starts, blocks) = self.bytes.split_at(starts * size_of::<u64>());
        let (starts, _rest) = starts.as_chunks();
        let start = number.checked_sub(1).and_then(|before| starts.get(before));
        let start = start.map_or(0, |start| usize::from_le_bytes(*start));
        BlockDecoder {
            bytes: &blocks[start..],
            last: None,
            left: (self.len - number * BLOCK_VERSIONS).min(BLOCK_VERSIONS),
        }
    }
}

impl Iterator for BlockDecoder<'_> {
    type Item = KeyVersion;

    fn next(&mut self) -> Option<KeyVersion> {
        self.left = self.left.checked_sub(1)?;
        let bytes = &mut self.bytes;
        let key_version = match self.last {
            None => decode_full(bytes)?,
            Some(last) => {
                let head = decode_varint(bytes).ok()?;
                let main = last.main + (head >> KIND_BITS).cast_signed();
                match head & KIND_MASK {
                    PUT => last.next_put(main, 0),
                    PUT_WITH_SUB => last.next_put(main, decode_sub(bytes)?),
                    TOMBSTONE => KeyVersion::tombstone(main, decode_sub(bytes)?),
                    _full => decode_full(bytes)?,
                }
            }
        };

        self.last = Some(key_version);
        Some(key_version)
    }
}

fn encode_versions(versions: &[KeyVersion]) -> Box<[u8]> {
    let mut starts = Vec::new();
    let mut packed = Vec::new();
    for (number, block) in versions.chunks(BLOCK_VERSIONS).enumerate() {
        if number > 0 {
            starts.extend_from_slice(&packed.len().to_le_bytes());
        }
        let before = iter::once(None).chain(block.iter().map(Some));
        for (before, key_version) in before.zip(block) {
            encode_version(before, key_version, &mut packed);
        }
    }
    starts.extend_from_slice(&packed);
    starts.into()
}

fn encode_version(before: Option<&KeyVersion>, key_version: &KeyVersion, packed: &mut Vec<u8>) {
    let distance = before
        .filter(|before| before.is_followed_by(key_version))
        .map(|before| key_version.main.abs_diff(before.main))
        .filter(|distance| *distance <= u64::MAX >> KIND_BITS);
    let Some(distance) = distance else {
        if before.is_some() {
            encode_varint(FULL, packed);
        }
        for number in [key_version.main, key_version.create, key_version.version] {
            encode_varint(number.cast_unsigned(), packed);
        }
        encode_varint(key_version.sub.into(), packed);
        return;
    };

    let kind = match key_version {
        tombstone if tombstone.is_tombstone() => TOMBSTONE,
        KeyVersion { sub: 0, .. } => PUT,
        _later => PUT_WITH_SUB,
    };
    encode_varint(distance << KIND_BITS | kind, packed);
    if kind != PUT {
        encode_varint(key_version.sub.into(), packed);
    }
}

fn decode_full(bytes: &mut &[u8]) -> Option<KeyVersion> {
    let mut number = || Some(decode_varint(bytes).ok()?.cast_signed());
    let (main, create, version) = (number()?, number()?, number()?);
    Some(KeyVersion {
        main,
        create,
        version,
        sub: decode_sub(bytes)?,
    })
}

fn decode_sub(bytes: &mut &[u8]) -> Option<u32> {
    decode_varint(bytes).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Sequences that a store writes, with some versions that only an imported database may
    /// contain.
    fn versions() -> impl Strategy<Value = Vec<KeyVersion>> {
        let number = prop_oneof![1..4_i64, any::<i64>()];
        let any_item = (number.clone(), number.clone(), number, any::<u32>());
        let step = (
            0..300_i64,
            prop_oneof![4 => Just(0), 1 => any::<u32>()],
            0..8,
        );
        let change = prop_oneof![
            30 => step.prop_map(Ok),
            1 => any_item.prop_map(Err),
        ];

        prop::collection::vec(change, 0..200).prop_map(|changes| {
            let mut versions: Vec<KeyVersion> = Vec::new();
            for change in changes {
                let last = versions.last().copied();
                versions.push(match (change, last) {
                    (Err((main, create, version, sub)), _) => KeyVersion {
                        main,
                        create,
                        version,
                        sub,
                    },
                    (Ok((step, sub, _)), None) => KeyVersion::created(step + 1, sub),
                    (Ok((step, sub, kind)), Some(last)) => {
                        last.successor(last.main.saturating_add(step), sub, kind == 0)
                    }
                });
            }
            versions
        })
    }

    proptest! {
        #[test]
        fn packed_versions_are_decoded_unchanged(versions in versions()) {
            let packed = PackedVersions::append(None, versions.clone());
            prop_assert_eq!(packed.versions().collect::<Vec<_>>(), versions);
        }
    }

    #[test]
    fn lookup_finds_the_newest_matching_version() {
        for len in 1..100 {
            let versions: Vec<KeyVersion> =
                (1..=len).map(|i| KeyVersion::created(2 * i, 0)).collect();
            let packed = PackedVersions::append(None, versions.clone());
            for main in 0..2 * len + 2 {
                let found = packed.last_matching(|key_version| key_version.main <= main);
                let expected = versions
                    .iter()
                    .rfind(|key_version| key_version.main <= main);
                assert_eq!(found.as_ref(), expected, "length {len}, revision {main}");
            }
        }
    }

    #[test]
    fn packed_version_takes_few_bytes() {
        let mut versions = vec![KeyVersion::created(5, 0)];
        for i in 1..1000 {
            versions.push(versions[i - 1].next_put(5 + 100_000 * i64::try_from(i).unwrap(), 0));
        }
        let packed = PackedVersions::append(None, versions);
        assert!(packed.bytes.len() <= 4_000, "{}", packed.bytes.len());
    }
}
