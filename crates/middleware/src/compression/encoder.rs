//! [`Encoder`]: writes the format gzip (RFC 1952) with a compressor that is used again.
//!
//! A new compressor takes several times as long as the compression of a small response.
//! flate2's `GzEncoder` cannot be reset, so this type adds the header and the trailer itself.

use std::{cell::Cell, mem};

use flate2::{Compress, CompressError, Compression, Crc, FlushCompress, Status};

/// Says "deflate", without a file name, a time or an operating system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

/// flate2 clears all room for output before each call, so it gets only this much, and half of the input.
const ROOM_BYTES_MIN: usize = 256;

thread_local! {
    /// The compressor of the last response that has ended on this thread.
    static SPARE: Cell<Option<Compress>> = const { Cell::new(None) };
}

/// Compresses one response.
pub(super) struct Encoder {
    deflate: Compress,
    checksum: Crc,
    /// The header, until the first output.
    header: &'static [u8],
}

impl Encoder {
    pub(super) fn new() -> Self {
        let create = || Compress::new(Compression::fast(), false);
        Self {
            deflate: SPARE.take().unwrap_or_else(create),
            checksum: Crc::new(),
            header: &HEADER,
        }
    }

    /// Compresses a part, so that the client can decompress all of it.
    pub(super) fn part(&mut self, data: &[u8]) -> Result<Vec<u8>, CompressError> {
        self.compress(data, FlushCompress::Sync)
    }

    /// Compresses the last part.
    pub(super) fn finish(mut self, data: &[u8]) -> Result<Vec<u8>, CompressError> {
        let mut output = self.compress(data, FlushCompress::Finish)?;
        output.extend(self.checksum.sum().to_le_bytes());
        output.extend(self.checksum.amount().to_le_bytes());
        self.deflate.reset();
        SPARE.set(Some(self.deflate));
        Ok(output)
    }

    fn compress(
        &mut self,
        mut data: &[u8],
        flush: FlushCompress,
    ) -> Result<Vec<u8>, CompressError> {
        self.checksum.update(data);
        let mut output = Vec::with_capacity(ROOM_BYTES_MIN + data.len() / 2);
        output.extend(mem::take(&mut self.header));
        loop {
            let before = self.deflate.total_in();
            let status = self.deflate.compress_vec(data, &mut output, flush)?;
            data = &data[(self.deflate.total_in() - before) as usize..];

            let is_flushed = data.is_empty() && output.len() < output.capacity();
            if status == Status::StreamEnd || (is_flushed && flush == FlushCompress::Sync) {
                return Ok(output);
            }
            output.reserve(ROOM_BYTES_MIN);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use flate2::read::GzDecoder;
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn response_has_nothing_of_an_earlier_one() {
        for text in ["secret ".repeat(9000), String::new(), "secret".to_owned()] {
            let compressed = Encoder::new().finish(text.as_bytes()).unwrap();
            let mut read = String::new();
            GzDecoder::new(&compressed[..])
                .read_to_string(&mut read)
                .unwrap();
            assert_eq!(read, text);
        }
    }

    #[test]
    fn each_part_can_be_read_at_once_also_if_it_does_not_shrink() {
        let mut random = StdRng::seed_from_u64(1);
        let (mut encoder, mut written) = (Encoder::new(), Vec::new());
        let mut decoder = flate2::write::GzDecoder::new(Vec::new());
        for length in (0..700).chain([70_000, 600_000]) {
            let part: Vec<u8> = (0..length).map(|_| random.random()).collect();
            decoder.write_all(&encoder.part(&part).unwrap()).unwrap();
            decoder.flush().unwrap();
            written.extend(part);
            assert_eq!(decoder.get_ref().len(), written.len());
        }

        let last = encoder.finish(&written).unwrap();
        decoder.write_all(&last).unwrap();
        assert!(decoder.finish().unwrap() == written.repeat(2));
    }
}
