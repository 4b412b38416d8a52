//! [`Encoder`]: writes the format gzip (RFC 1952) with a compressor that is used again.
//!
//! A new compressor takes 300 KiB, and several times as long as the compression of a small response.
//! flate2's `GzEncoder` cannot be reset, so this type adds the header and the trailer itself.

use std::{
    cell::Cell,
    io::{self, Write},
    mem,
};

use flate2::{Compression, Crc, write::DeflateEncoder};

/// Says "deflate", without a file name, a time or an operating system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

type Deflate = DeflateEncoder<Vec<u8>>;

thread_local! {
    /// The compressor of the last response that has ended on this thread.
    static SPARE: Cell<Option<Deflate>> = const { Cell::new(None) };
}

/// Compresses one response.
pub(super) struct Encoder {
    deflate: Deflate,
    checksum: Crc,
}

impl Encoder {
    pub(super) fn new() -> Self {
        let create = || Deflate::new(Vec::new(), Compression::fast());
        let mut deflate = SPARE.take().unwrap_or_else(create);
        deflate.get_mut().extend(HEADER);
        Self {
            deflate,
            checksum: Crc::new(),
        }
    }

    pub(super) fn write(&mut self, data: &[u8]) -> io::Result<()> {
        self.checksum.update(data);
        self.deflate.write_all(data)
    }

    /// Returns the output since the last call. It has all that was written.
    pub(super) fn flush(&mut self) -> io::Result<Vec<u8>> {
        self.deflate.flush()?;
        Ok(mem::take(self.deflate.get_mut()))
    }

    /// Returns the rest of the output.
    pub(super) fn finish(mut self) -> io::Result<Vec<u8>> {
        let mut output = self.deflate.reset(Vec::new())?;
        output.extend(self.checksum.sum().to_le_bytes());
        output.extend(self.checksum.amount().to_le_bytes());
        SPARE.set(Some(self.deflate));
        Ok(output)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use flate2::read::GzDecoder;

    use super::*;

    #[test]
    fn response_has_nothing_of_an_earlier_one() {
        for text in ["secret ".repeat(9000), String::new(), "secret".to_owned()] {
            let mut encoder = Encoder::new();
            encoder.write(text.as_bytes()).unwrap();
            let compressed = encoder.finish().unwrap();
            let mut read = String::new();
            GzDecoder::new(&compressed[..])
                .read_to_string(&mut read)
                .unwrap();
            assert_eq!(read, text);
        }
    }
}
