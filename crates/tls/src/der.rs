//! The parts of DER, the encoding of certificates, that this crate needs.

pub(crate) const BOOLEAN: u8 = 0x01;
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const BIT_STRING: u8 = 0x03;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OBJECT_IDENTIFIER: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;
pub(crate) const SET: u8 = 0x31;

/// Removes the first element from `der` if it has this tag, and returns its content.
pub(crate) fn take<'a>(der: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (&first, rest) = der.strip_prefix(&[tag])?.split_first()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            let digits = digits.iter().map(|digit| usize::from(*digit));
            (digits.fold(0, |length, digit| (length << 8) | digit), rest)
        }
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    *der = rest;
    Some(content)
}

/// Like [`take`], but returns the element with its tag and length.
pub(crate) fn take_whole<'a>(der: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let before = *der;
    take(der, tag)?;
    Some(&before[..before.len() - der.len()])
}

/// Removes the first element from `der`, and returns its tag and its content.
pub(crate) fn take_any<'a>(der: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let tag = *der.first()?;
    Some((tag, take(der, tag)?))
}

/// Encodes an element whose content consists of these parts.
pub(crate) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let digits = content.len().to_be_bytes();
    let digits = &digits[content.len().leading_zeros() as usize / 8..];
    match u8::try_from(content.len()) {
        Ok(length @ 0..=0x7f) => [&[tag, length], &content[..]].concat(),
        _ => [&[tag, 0x80 | digits.len() as u8], digits, &content].concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoded_elements_are_read_again() {
        for (length, header) in [(0, 2), (127, 2), (128, 3), (256, 4), (65_536, 5)] {
            let content = vec![7; length];
            let element = encode(SET, &[&content]);
            assert_eq!(element.len(), header + length);
            assert_eq!(take(&mut &element[..], SET), Some(&content[..]));
            assert_eq!(take(&mut &element[..element.len() - 1], SET), None);
        }
    }
}
