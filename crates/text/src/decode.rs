//! Decoding the bytes of a text file.

use std::{borrow::Cow, fs, io, path::Path};

use encoding_rs::{Encoding, UTF_8};

/// The bytes are not text in a supported encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column} is not valid {encoding}: save the text as UTF-8")]
pub struct DecodeError {
    /// `UTF-8`, or the encoding that the byte-order mark names: `UTF-16LE` or `UTF-16BE`.
    pub encoding: &'static str,
    /// Line of the first invalid character, starting at 1.
    pub line: usize,
    /// Column of the first invalid character, starting at 1.
    pub column: usize,
}

/// Decodes a text file in UTF-8, or in UTF-16 with a byte-order mark.
///
/// A byte-order mark is removed, and each line end becomes `\n`.
///
/// ```
/// assert_eq!(catena_text::decode(b"\xef\xbb\xbfa: 1\r\n").unwrap(), "a: 1\n");
/// assert!(catena_text::decode(b"caf\xe9").is_err());
/// ```
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    let text = decode_characters(bytes)?;
    Ok(match text.contains('\r') {
        true => Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n")),
        false => text,
    })
}

/// Reads and decodes a text file.
pub fn read_file(path: impl AsRef<Path>) -> io::Result<String> {
    match decode(&fs::read(path)?) {
        Ok(text) => Ok(text.into_owned()),
        Err(error) => Err(io::Error::new(io::ErrorKind::InvalidData, error)),
    }
}

/// Decodes a file that contains a secret. Line ends after the secret are removed, but spaces are
/// kept.
///
/// ```
/// assert_eq!(catena_text::secret(b"\xef\xbb\xbfopen sesame \r\n").unwrap(), "open sesame ");
/// ```
pub fn secret(bytes: &[u8]) -> Result<String, DecodeError> {
    let text = decode_characters(bytes)?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

/// Like [`decode`], but keeps the ends of lines.
fn decode_characters(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    let (encoding, mark_bytes) = Encoding::for_bom(bytes).unwrap_or((UTF_8, 0));
    let content = &bytes[mark_bytes..];
    encoding
        .decode_without_bom_handling_and_without_replacement(content)
        .ok_or_else(|| first_error(encoding, content))
}

fn first_error(encoding: &'static Encoding, content: &[u8]) -> DecodeError {
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let capacity = decoder.max_utf8_buffer_length_without_replacement(content.len());
    let mut valid = String::with_capacity(capacity.unwrap_or_default());
    let _malformed = decoder.decode_to_string_without_replacement(content, &mut valid, true);

    let (line, column) = position(&valid, valid.len());
    DecodeError {
        encoding: encoding.name(),
        line,
        column,
    }
}

/// The line and the column of a byte offset. Both start at 1, and columns are characters.
///
/// ```
/// assert_eq!(catena_text::position("é: 1\n价格: 2", 12), (2, 3));
/// ```
pub fn position(text: &str, offset: usize) -> (usize, usize) {
    let before = text.get(..offset).unwrap_or(text);
    let last_line = before.rsplit('\n').next().unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    (line, last_line.chars().count() + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16_bytes(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn text_is_the_same_in_every_encoding() {
        let text = "name: ü😀\nb: 2\n";
        for bytes in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            text.replace('\n', "\r\n").into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            utf16_bytes(&format!("\u{feff}{text}"), u16::to_le_bytes),
            utf16_bytes(&format!("\u{feff}{text}"), u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).unwrap(), text, "{bytes:?}");
        }
        assert_eq!(decode(b"").unwrap(), "");
    }

    #[test]
    fn secrets_keep_everything_but_the_last_line_end() {
        for (bytes, text) in [
            (&b"1500ms\r\n"[..], "1500ms"),
            (b"\xef\xbb\xbf1500ms\n", "1500ms"),
            (b"\xff\xfe1\x005\x00\r\x00\n\x00", "15"),
            (b"a\r\nb\n\n", "a\r\nb"),
            (b" a \n", " a "),
        ] {
            assert_eq!(secret(bytes).unwrap(), text, "{bytes:?}");
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_position() {
        let utf16 = |text: &[u8]| [b"\xff\xfe", text].concat();
        for (bytes, encoding, line, column) in [
            (b"a\nb caf\xe9".to_vec(), "UTF-8", 2, 6),
            (utf16(b"a\0\n\0\x00\xdc"), "UTF-16LE", 2, 1),
            (utf16(b"a\0b"), "UTF-16LE", 1, 2),
        ] {
            let expected = DecodeError {
                encoding,
                line,
                column,
            };
            assert_eq!(decode(&bytes), Err(expected), "{bytes:?}");
        }
    }
}
