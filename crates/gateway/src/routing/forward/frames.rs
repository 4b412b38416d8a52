//! [`Frames`]: finds the places in a WebSocket at which the gateway can send a close frame.

/// Follows the frames of a server, which have no mask (RFC 6455, section 5.2).
#[derive(Default)]
pub(super) struct Frames {
    /// The first bytes of an incomplete header.
    header: Vec<u8>,
    payload_left: u64,
}

impl Frames {
    pub(super) fn pass(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.payload_left.min(bytes.len() as u64);
            self.payload_left -= skipped;
            let Some((next, rest)) = bytes[skipped as usize..].split_first() else {
                return;
            };

            bytes = rest;
            self.header.push(*next);
            self.payload_left = match self.header[..] {
                [_, length] if !matches!(length, 126 | 127) => length.into(),
                [_, 126, high, low] => u16::from_be_bytes([high, low]).into(),
                [_, 127, a, b, c, d, e, f, g, h] => u64::from_be_bytes([a, b, c, d, e, f, g, h]),
                _ => continue,
            };
            self.header.clear();
        }
    }

    /// A close frame with a reason of up to 123 bytes; nothing in the middle of another frame.
    pub(super) fn close(&self, code: u16, reason: &str) -> Vec<u8> {
        match self.header.is_empty() && self.payload_left == 0 {
            true => [
                &[0x88, 2 + reason.len() as u8],
                &code.to_be_bytes(),
                reason.as_bytes(),
            ]
            .concat(),
            false => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_frame_fits_only_between_frames() {
        let mut frames = Frames::default();
        let headers: [(&[u8], usize); 4] = [
            (&[0x89, 0], 0),
            (&[0x81, 5], 5),
            (&[0x82, 126, 1, 0], 256),
            (&[0x82, 127, 0, 0, 0, 0, 0, 1, 0, 0], 65536),
        ];

        for (header, length) in headers {
            let frame = [header, &vec![127; length]].concat();
            for cut in [1, frame.len() / 2, frame.len() - 1] {
                frames.pass(&frame[..cut]);
                assert!(frames.close(1001, "").is_empty());
                frames.pass(&frame[cut..]);
                assert_eq!(frames.close(1001, "a"), [0x88, 3, 3, 233, b'a']);
            }
        }
    }
}
