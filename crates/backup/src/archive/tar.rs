//! The headers of a tar archive with regular files, in the format `ustar`.

use anyhow::{Context, Result, ensure};

/// Headers have this size, and files are padded to a multiple of it.
pub(super) const BLOCK: usize = 512;

/// Larger sizes do not fit into 11 octal digits, and are binary, as in GNU tar.
const OCTAL_MAX: u64 = 0o777_7777_7777;
const BINARY_MARK: u8 = 0x80;

const NAME: usize = 0;
const MODE: usize = 100;
const SIZE: usize = 124;
const TIME: usize = 136;
const CHECKSUM: usize = 148;
const TYPE: usize = 156;
const MAGIC: usize = 257;

/// The header of a file that only its owner can read. The name must be shorter than 100 bytes.
pub(super) fn header(name: &str, bytes: u64, time_ms: i64) -> [u8; BLOCK] {
    let mut block = [0; BLOCK];
    let mut set = |at: usize, text: &[u8]| block[at..at + text.len()].copy_from_slice(text);
    set(NAME, name.as_bytes());
    // The mode, the user and the group.
    set(MODE, b"0000600\x000000000\x000000000");
    if bytes <= OCTAL_MAX {
        set(SIZE, format!("{bytes:011o}").as_bytes());
    } else {
        set(SIZE, &[BINARY_MARK]);
        set(SIZE + 4, &bytes.to_be_bytes());
    }
    let seconds = (time_ms.max(0).cast_unsigned() / 1000).min(OCTAL_MAX);
    set(TIME, format!("{seconds:011o}").as_bytes());
    set(CHECKSUM, b"        ");
    set(TYPE, b"0");
    set(MAGIC, b"ustar\x0000");
    let sum: u32 = block.iter().copied().map(u32::from).sum();
    block[CHECKSUM..CHECKSUM + 7].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    block
}

/// The size in a header, which must be that of the file `name`.
pub(super) fn size_of(block: &[u8; BLOCK], name: &str) -> Result<u64> {
    let found = block[NAME..MODE].split(|byte| *byte == 0).next();
    ensure!(found == Some(name.as_bytes()), "{name} is missing");
    let field = &block[SIZE..TIME];
    let size = match field[0] {
        BINARY_MARK => field[4..].try_into().ok().map(u64::from_be_bytes),
        _ => (str::from_utf8(&field[..11]).ok()).and_then(|it| u64::from_str_radix(it, 8).ok()),
    };
    size.with_context(|| format!("the size of {name} is invalid"))
}

/// The number of zeros after a file.
pub(super) fn padding(bytes: u64) -> usize {
    (BLOCK - (bytes % BLOCK as u64) as usize) % BLOCK
}
