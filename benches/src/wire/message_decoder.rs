//! Decoding of gRPC messages from DATA frames.

/// Length of the prefix of a message: a compression flag, which is never set here, and the
/// message's length.
const PREFIX_BYTES: usize = 5;

/// A partially received message.
#[derive(Debug)]
struct PartialMessage {
    stream: u32,
    prefix: [u8; PREFIX_BYTES],
    had: usize,
    left: usize,
}

/// Finds messages in the frames of a connection. It passes on their bytes as they arrive, without
/// assembling messages, because most responses are only counted.
#[derive(Debug, Default)]
pub(super) struct MessageDecoder {
    /// Streams with a partially received message. Usually empty, because small messages arrive in a
    /// single frame.
    partial: Vec<PartialMessage>,
}

impl MessageDecoder {
    /// Decodes the payload of a DATA frame. `on` receives parts of messages, and whether a part is
    /// the last one of its message.
    pub(super) fn take(&mut self, stream: u32, mut data: &[u8], on: &mut impl FnMut(&[u8], bool)) {
        let mut message = self.resume(stream);
        while !data.is_empty() {
            data = message.prefix(data);
            if message.had < PREFIX_BYTES {
                break;
            }
            let (part, rest) = data.split_at(message.left.min(data.len()));
            message.left -= part.len();
            on(part, message.left == 0);
            data = rest;
            if message.left == 0 {
                message.had = 0;
            }
        }

        if message.had > 0 {
            self.partial.push(message);
        }
    }

    /// Discards the state of a stream.
    pub(super) fn end(&mut self, stream: u32) {
        self.partial.retain(|partial| partial.stream != stream);
    }

    fn resume(&mut self, stream: u32) -> PartialMessage {
        let index = self
            .partial
            .iter()
            .position(|partial| partial.stream == stream);
        index.map_or_else(
            || PartialMessage {
                stream,
                prefix: [0; PREFIX_BYTES],
                had: 0,
                left: 0,
            },
            |index| self.partial.swap_remove(index),
        )
    }
}

impl PartialMessage {
    /// Reads missing bytes of the prefix; returns the data after it.
    fn prefix<'a>(&mut self, data: &'a [u8]) -> &'a [u8] {
        if self.had == PREFIX_BYTES {
            return data;
        }
        let (prefix, rest) = data.split_at((PREFIX_BYTES - self.had).min(data.len()));
        self.prefix[self.had..self.had + prefix.len()].copy_from_slice(prefix);
        self.had += prefix.len();
        let [_, l3, l2, l1, l0] = self.prefix;
        self.left = u32::from_be_bytes([l3, l2, l1, l0]) as usize;
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Three messages, one of them empty, are decoded correctly wherever the frame boundary is.
    #[test]
    fn messages_are_decoded_across_frame_boundaries() {
        let bytes = b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x02de";
        for cut in 0..=bytes.len() {
            let (mut decoder, mut found, mut message) = (MessageDecoder::default(), vec![], vec![]);
            for part in [&bytes[..cut], &bytes[cut..]] {
                decoder.take(1, part, &mut |part, last| {
                    message.extend_from_slice(part);
                    if last {
                        found.push(std::mem::take(&mut message));
                    }
                });
            }
            assert_eq!(found, [&b"abc"[..], b"", b"de"], "cut at {cut}");
            assert!(decoder.partial.is_empty());
        }
    }

    #[test]
    fn streams_are_decoded_separately() {
        let mut decoder = MessageDecoder::default();
        let mut parts = Vec::new();
        for (stream, part) in [(1, &b"\0\0\0\0\x02a"[..]), (3, b"\0\0\0\0\x01x"), (1, b"b")] {
            decoder.take(stream, part, &mut |part, last| {
                parts.push((stream, part.to_vec(), last));
            });
        }
        let part = |stream, text: &str, last| (stream, text.as_bytes().to_vec(), last);
        assert_eq!(
            parts,
            [part(1, "a", false), part(3, "x", true), part(1, "b", true)]
        );
    }
}
