//! Reads the few fields of a certificate (RFC 5280) that `webpki` does not provide. Unlike `webpki`,
//! it also reads certificates of version 1. It verifies nothing.

const SEQUENCE: u8 = 0x30;
const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const SET: u8 = 0x31;
/// The tag of the version, which certificates of version 1 omit.
const VERSION: u8 = 0xa0;

/// The object identifier 2.5.4.3, with its tag and length.
const COMMON_NAME: &[u8] = b"\x06\x03\x55\x04\x03";

/// Fields of a certificate, in DER.
pub(crate) struct Fields<'a> {
    /// The content of the subject's name.
    subject: &'a [u8],
    /// The whole `SubjectPublicKeyInfo`.
    pub(crate) public_key: &'a [u8],
}

impl<'a> Fields<'a> {
    /// `None` if the bytes are not exactly one certificate.
    pub(crate) fn parse(mut der: &'a [u8]) -> Option<Self> {
        let mut certificate = take(&mut der, SEQUENCE)?;
        let mut signed = take(&mut certificate, SEQUENCE)?;
        let _algorithm = take(&mut certificate, SEQUENCE)?;
        let _signature = take(&mut certificate, BIT_STRING)?;
        let _version = take(&mut signed, VERSION);
        // The serial number, the algorithm, the issuer and the validity.
        for tag in [INTEGER, SEQUENCE, SEQUENCE, SEQUENCE] {
            take(&mut signed, tag)?;
        }
        let subject = take(&mut signed, SEQUENCE)?;
        let rest = signed;
        take(&mut signed, SEQUENCE)?;
        der.is_empty().then_some(Self {
            subject,
            public_key: &rest[..rest.len() - signed.len()],
        })
    }

    /// The first common name (CN) of the subject.
    pub(crate) fn common_name(&self) -> Option<&'a [u8]> {
        let mut subject = self.subject;
        loop {
            let mut attributes = take(&mut subject, SET)?;
            let attribute = take(&mut attributes, SEQUENCE)?;
            if let Some(mut value) = attribute.strip_prefix(COMMON_NAME) {
                let string_type = *value.first()?;
                return take(&mut value, string_type);
            }
        }
    }
}

/// Removes the first element from `der` if it has this tag, and returns its content.
fn take<'a>(der: &mut &'a [u8], tag: u8) -> Option<&'a [u8]> {
    let (&first, rest) = der.strip_prefix(&[tag])?.split_first()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x83 => {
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
