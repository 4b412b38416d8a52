//! Replaces the `:authority` of requests. Old versions of etcd's client send invalid values:
//!
//! | version | value |
//! |---|---|
//! | 3.4 | `http://127.0.0.1:2379` |
//! | 3.5.0 | `#initially=[127.0.0.1:2379]` |
//! | 3.5.1, with a Unix socket | `/run/etcd.sock` |
//!
//! grpc-go does not look at the value, but h2 rejects such a request as malformed. No handler reads
//! the value. So [`AuthorityReplacer`] overwrites it in the received bytes, whether it is valid or
//! not. The new value has as many bytes, so nothing has to be moved or buffered.
//!
//! A client sends the value literally only now and then. Most requests refer to it through HPACK's
//! dynamic table, whose entries can be evicted at any time. So every request is inspected. This
//! costs a few steps, because `:authority` precedes all other fields except for `:method`,
//! `:scheme` and `:path`.
//!
//! The server must not evict an entry of the dynamic table before the client does. It may keep the
//! entry for longer. So the new value must not be longer than the old one. That holds for a
//! Huffman-coded value too, since the code of a host name is shorter than its text.

use super::http2::frames::{FrameHeader, HEADERS};

const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// Length of the padding's length, which a HEADERS frame begins with if its PADDED flag is set.
const PAD_LENGTH_LEN: usize = 1;
/// Length of the priority fields, which follow if the PRIORITY flag is set.
const PRIORITY_LEN: usize = 5;

/// Index of `:authority` in HPACK's static table.
const AUTHORITY_INDEX: usize = 1;
/// Index of the first field in HPACK's static table that is no pseudo-header.
const REGULAR_FIELDS_INDEX: usize = 15;

/// The new value consists of this byte.
const REPLACEMENT: u8 = b'a';

/// Flag of a Huffman-coded string, in the first byte of its length.
const HUFFMAN: u8 = 0x80;

/// The shift of the last byte of an HPACK integer that is accepted. Four such bytes of seven bits
/// each exceed the length of any frame.
const SHIFT_MAX: u32 = 21;

/// Finds the authority in the frames of a connection and overwrites it.
#[derive(Debug, Default)]
pub(super) struct AuthorityReplacer(Position);

/// The position in a HEADERS frame.
#[derive(Clone, Copy, Debug, Default)]
enum Position {
    /// The rest of the frame is not inspected.
    #[default]
    End,
    /// At the first byte of a field.
    Field,
    /// Within an integer.
    Integer {
        value: usize,
        shift: u32,
        meaning: Meaning,
    },
    /// At the length of a field's value.
    Length { is_authority: bool },
    /// Within a field's value, or before the first field.
    Bytes { left: usize, is_authority: bool },
}

/// The meaning of an HPACK integer.
#[derive(Clone, Copy, Debug)]
enum Meaning {
    /// A field of the table, or a new size of the table.
    WithoutValue,
    /// The name of a field whose value follows.
    Name,
    /// The length of a value.
    Length { is_authority: bool },
}

impl AuthorityReplacer {
    /// Begins a frame.
    pub(super) fn begin_frame(&mut self, header: FrameHeader) {
        if header.kind() != HEADERS {
            // A field that continues in another frame is not followed.
            self.0 = Position::End;
            return;
        }
        let has = |flag: u8| usize::from(header.flags() & flag != 0);
        let left = has(PADDED) * PAD_LENGTH_LEN + has(PRIORITY) * PRIORITY_LEN;
        self.0 = Position::bytes(left, false);
    }

    /// Processes the next bytes of the frame's payload.
    pub(super) fn replace(&mut self, payload: &mut [u8]) {
        for byte in payload {
            if matches!(self.0, Position::End) {
                return;
            }
            self.0 = self.0.after(byte);
        }
    }
}

impl Position {
    fn bytes(left: usize, is_authority: bool) -> Self {
        match left {
            0 if is_authority => Self::End,
            0 => Self::Field,
            _ => Self::Bytes { left, is_authority },
        }
    }

    /// The position after the next byte, which is overwritten if it belongs to the authority.
    fn after(self, byte: &mut u8) -> Self {
        match self {
            Self::End => Self::End,
            Self::Field => match *byte {
                0x80.. => Self::integer(*byte, 7, Meaning::WithoutValue),
                0x40..0x80 => Self::integer(*byte, 6, Meaning::Name),
                0x20..0x40 => Self::integer(*byte, 5, Meaning::WithoutValue),
                0x00..0x20 => Self::integer(*byte, 4, Meaning::Name),
            },
            Self::Integer {
                value,
                shift,
                meaning,
            } => {
                let value = value + (usize::from(*byte & 0x7f) << shift);
                match *byte & 0x80 {
                    0 => meaning.position_after(value),
                    _ if shift == SHIFT_MAX => Self::End,
                    _ => Self::Integer {
                        value,
                        shift: shift + 7,
                        meaning,
                    },
                }
            }
            Self::Length { is_authority } => {
                if is_authority {
                    *byte &= !HUFFMAN;
                }
                Self::integer(*byte, 7, Meaning::Length { is_authority })
            }
            Self::Bytes { left, is_authority } => {
                if is_authority {
                    *byte = REPLACEMENT;
                }
                Self::bytes(left - 1, is_authority)
            }
        }
    }

    /// After the first byte of an HPACK integer, of which it holds `bits` bits (RFC 7541, section
    /// 5.1).
    fn integer(byte: u8, bits: u32, meaning: Meaning) -> Self {
        let mask = (1_usize << bits) - 1;
        let value = usize::from(byte) & mask;
        match value == mask {
            true => Self::Integer {
                value,
                shift: 0,
                meaning,
            },
            false => meaning.position_after(value),
        }
    }
}

impl Meaning {
    fn position_after(self, value: usize) -> Position {
        match self {
            Self::WithoutValue => Position::Field,
            Self::Name => match value {
                AUTHORITY_INDEX => Position::Length { is_authority: true },
                0 | REGULAR_FIELDS_INDEX.. => Position::End,
                _ => Position::Length {
                    is_authority: false,
                },
            },
            Self::Length { is_authority } => Position::bytes(value, is_authority),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `http://127.0.0.1:2379`, Huffman-coded.
    const HUFFMAN_URL: [u8; 15] = [
        0x9d, 0x29, 0xae, 0xe3, 0x0c, 0x04, 0x4e, 0xae, 0x05, 0xc0, 0xb8, 0x6e, 0x09, 0x97, 0x5f,
    ];

    /// The frame after the replacement. Asserts that it does not depend on how it is split.
    fn replaced(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let results = (1..=payload.len()).map(|step| {
            let (mut replacer, mut payload) = (AuthorityReplacer::default(), payload.to_vec());
            replacer.begin_frame(FrameHeader([0, 0, 0, kind, flags, 0, 0, 0, 1]));
            payload
                .chunks_mut(step)
                .for_each(|part| replacer.replace(part));
            payload
        });
        let mut results: Vec<_> = results.collect();
        results.dedup();
        assert_eq!(results.len(), 1);
        results.remove(0)
    }

    /// The fields of a request: `:method`, `:scheme`, a `:path` of 130 bytes, `:authority` and
    /// another field.
    fn fields(huffman: u8, authority: &[u8]) -> Vec<u8> {
        let length = huffman | authority.len() as u8;
        [
            &[0x83, 0x86, 0x44, 0x7f, 3][..],
            &[b'/'; 130],
            &[0x41, length],
            authority,
            &[0x40, 1, b'a', 1, b'/'],
        ]
        .concat()
    }

    #[test]
    fn authority_is_replaced_by_one_of_the_same_length() {
        for authority in [
            &b"http://127.0.0.1:2379"[..],
            b"#initially=[127.0.0.1:2379]",
            b"/run/etcd.sock",
            b"127.0.0.1:2379",
        ] {
            let expected = fields(0, &vec![b'a'; authority.len()]);
            assert_eq!(replaced(HEADERS, 4, &fields(0, authority)), expected);
        }
        let coded = fields(HUFFMAN, &HUFFMAN_URL);
        assert_eq!(replaced(HEADERS, 4, &coded), fields(0, &[b'a'; 15]));
    }

    #[test]
    fn fields_before_the_header_block_are_skipped() {
        let before = [7, 0x41, 1, b'/', 0x41, 1];
        let payload = [&before[..], &fields(0, b"/run")].concat();
        let expected = [&before[..], &fields(0, b"aaaa")].concat();
        assert_eq!(replaced(HEADERS, PADDED | PRIORITY, &payload), expected);
    }

    #[test]
    fn everything_else_passes_unchanged() {
        let request = fields(0, b"/run");
        let unchanged = [
            (0, request.clone()),
            // All fields are in the table. The second index has two bytes.
            (HEADERS, vec![0x83, 0xff, 0x05, 0x86, 0xc0]),
            // An authority after a field that is no pseudo-header.
            (HEADERS, [&[0x40, 1, b'x', 1, b'y'][..], &request].concat()),
            // Invalid lengths.
            (
                HEADERS,
                vec![0x44, 0xff, 0xff, 0xff, 0xff, 0xff, 0x41, 1, b'/'],
            ),
            (HEADERS, vec![0x44, 0x7f]),
        ];

        for (kind, payload) in unchanged {
            assert_eq!(replaced(kind, 4, &payload), payload);
        }
    }
}
