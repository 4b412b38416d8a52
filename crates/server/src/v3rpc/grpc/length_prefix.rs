//! The framing of gRPC messages: each has a prefix of one byte of flags and four bytes of length.
//!
//! tonic does not count messages, and rejects large ones with an error text that differs from
//! grpc-go's, which clients of etcd expect. So the bodies of all requests and responses pass
//! through a [`MessageCounter`], which reads the prefixes and skips the payload.

use tonic::Status;

/// Length of the prefix.
pub(crate) const PREFIX_LEN: usize = 5;

/// The prefix of a message with `length` bytes. If the length does not fit in 32 bits, the error
/// has grpc-go's text.
pub(crate) fn prefix(length: usize) -> Result<[u8; PREFIX_LEN], Status> {
    let number = u32::try_from(length).map_err(|_| {
        Status::resource_exhausted(format!("grpc: message too large ({length} bytes)"))
    })?;
    let [a, b, c, d] = number.to_be_bytes();
    Ok([0, a, b, c, d])
}

/// Counts the messages in a stream of bytes.
#[derive(Debug, Default)]
pub(crate) struct MessageCounter {
    prefix: [u8; PREFIX_LEN],
    prefix_len: usize,
    /// Length of the current message.
    length: usize,
    /// Missing bytes of the current message.
    remaining: usize,
}

/// The messages that started in a piece of the stream.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct MessageCounts {
    /// Number of messages.
    pub(crate) messages: u64,
    /// Total length of the messages, without prefixes.
    pub(crate) bytes: u64,
    /// Length of the largest message.
    pub(crate) largest: usize,
}

impl MessageCounter {
    /// Received bytes of an incomplete message, with its prefix; 0 between messages.
    pub(crate) fn incomplete_bytes(&self) -> usize {
        match self.remaining {
            0 => self.prefix_len,
            remaining => PREFIX_LEN + self.length - remaining,
        }
    }

    /// Processes the next bytes of the stream.
    pub(crate) fn advance(&mut self, mut data: &[u8]) -> MessageCounts {
        let mut counts = MessageCounts::default();
        while !data.is_empty() {
            let skipped = self.remaining.min(data.len());
            self.remaining -= skipped;
            data = &data[skipped..];

            let copied = (PREFIX_LEN - self.prefix_len).min(data.len());
            self.prefix[self.prefix_len..self.prefix_len + copied].copy_from_slice(&data[..copied]);
            self.prefix_len += copied;
            data = &data[copied..];

            if self.prefix_len == PREFIX_LEN {
                let [_flags, length @ ..] = self.prefix;
                self.length = u32::from_be_bytes(length) as usize;
                self.remaining = self.length;
                self.prefix_len = 0;
                counts.messages += 1;
                counts.bytes += self.remaining as u64;
                counts.largest = counts.largest.max(self.remaining);
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_counted_however_the_bytes_are_split() {
        let mut stream = Vec::new();
        for length in [0usize, 1, 300, 0, 7] {
            stream.push(0);
            stream.extend((length as u32).to_be_bytes());
            stream.extend(vec![0xff; length]);
        }

        for step in 1..stream.len() + 1 {
            let mut counter = MessageCounter::default();
            let mut total = MessageCounts::default();
            for piece in stream.chunks(step) {
                let counts = counter.advance(piece);
                total.messages += counts.messages;
                total.bytes += counts.bytes;
                total.largest = total.largest.max(counts.largest);
            }

            let expected = MessageCounts {
                messages: 5,
                bytes: 308,
                largest: 300,
            };
            assert_eq!(total, expected, "pieces of {step} bytes");
        }
    }

    #[test]
    fn message_is_incomplete_until_its_last_byte() {
        let mut counter = MessageCounter::default();
        let mut incomplete_bytes = Vec::new();
        for byte in [0, 0, 0, 0, 2, 7, 7, 0] {
            counter.advance(&[byte]);
            incomplete_bytes.push(counter.incomplete_bytes());
        }
        assert_eq!(incomplete_bytes, [1, 2, 3, 4, 5, 6, 0, 1]);
    }

    #[test]
    fn prefix_round_trips() {
        let mut counter = MessageCounter::default();
        let counts = counter.advance(&prefix(70_000).unwrap());
        assert_eq!((counts.messages, counts.bytes), (1, 70_000));
        assert!(prefix(u32::MAX as usize + 1).is_err());
    }

    #[test]
    fn message_is_counted_once_its_prefix_is_complete() {
        let mut counter = MessageCounter::default();
        assert_eq!(counter.advance(&[0, 0xff, 0xff, 0xff]).messages, 0);
        assert_eq!(counter.advance(&[0xff]).largest, u32::MAX as usize);
    }
}
