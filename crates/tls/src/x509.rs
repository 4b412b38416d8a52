//! Reads the few fields of a certificate (RFC 5280) that `webpki` does not provide. Unlike `webpki`,
//! it also reads certificates of version 1. It verifies nothing.
//!
//! Neither of the usual libraries fits:
//!
//! - x509-parser 0.18 adds 14 crates and 11 s of CPU time to every unoptimised build. It also returns
//!   no text for a name that is a `BMPString`, or a `TeletexString` beyond ASCII.
//! - x509-cert builds on der 0.8, which refuses dates before 1970, names with a `UniversalString`, and
//!   padded lengths. Go writes the year 1 if a certificate is given no start. A file is read whole or
//!   refused, so one such certificate would make a bundle of CAs unusable.

use std::{iter, net::IpAddr};

use crate::der::{
    BIT_STRING, BOOLEAN, INTEGER, OBJECT_IDENTIFIER, OCTET_STRING, SEQUENCE, SET, take, take_any,
    take_whole,
};

/// The tag of the version, which certificates of version 1 omit.
const VERSION: u8 = 0xa0;
pub(crate) const EXTENSIONS: u8 = 0xa3;

/// Tags of alternative names.
const DNS_NAME: u8 = 0x82;
const URI: u8 = 0x86;
const IP_ADDRESS: u8 = 0x87;

/// Tags of strings that are not in UTF-8.
const LATIN_1_STRING: u8 = 0x14;
const UTF_16_STRING: u8 = 0x1e;

/// Object identifiers, with their tag and length.
const COMMON_NAME: &[u8] = b"\x06\x03\x55\x04\x03";
const ALTERNATIVE_NAMES: &[u8] = b"\x06\x03\x55\x1d\x11";
pub(crate) const BASIC_CONSTRAINTS: &[u8] = b"\x06\x03\x55\x1d\x13";
pub(crate) const POLICIES: &[u8] = b"\x06\x03\x55\x1d\x20";
pub(crate) const PURPOSES: &[u8] = b"\x06\x03\x55\x1d\x25";

/// Purposes (extended key usages), as object identifiers without their tag and length.
pub(crate) const ANY_PURPOSE: &[u8] = b"\x55\x1d\x25\x00";
pub(crate) const SERVER_AUTH: &[u8] = b"\x2b\x06\x01\x05\x05\x07\x03\x01";
pub(crate) const CLIENT_AUTH: &[u8] = b"\x2b\x06\x01\x05\x05\x07\x03\x02";

/// Fields of a certificate, in DER.
pub(crate) struct Fields<'a> {
    /// The whole `TBSCertificate`, which the issuer has signed.
    pub(crate) signed: &'a [u8],
    /// Everything after the signed part: the algorithm and the signature.
    pub(crate) signature: &'a [u8],
    pub(crate) is_version_1: bool,
    pub(crate) serial_number: &'a [u8],
    /// The content of the validity: two times.
    pub(crate) validity: &'a [u8],
    /// The content of the subject's name.
    subject: &'a [u8],
    /// The whole `SubjectPublicKeyInfo`.
    pub(crate) public_key: &'a [u8],
    /// The fields after the public key.
    pub(crate) optional: &'a [u8],
}

impl<'a> Fields<'a> {
    /// `None` if the bytes are not exactly one certificate.
    pub(crate) fn parse(mut der: &'a [u8]) -> Option<Self> {
        let mut certificate = take(&mut der, SEQUENCE)?;
        let signed = take_whole(&mut certificate, SEQUENCE)?;
        let signature = certificate;
        take(&mut certificate, SEQUENCE)?;
        take(&mut certificate, BIT_STRING)?;

        let mut fields = take(&mut &*signed, SEQUENCE)?;
        let is_version_1 = take(&mut fields, VERSION).is_none();
        let serial_number = take(&mut fields, INTEGER)?;
        let _algorithm = take(&mut fields, SEQUENCE)?;
        let _issuer = take(&mut fields, SEQUENCE)?;
        let validity = take(&mut fields, SEQUENCE)?;
        let subject = take(&mut fields, SEQUENCE)?;
        let public_key = take_whole(&mut fields, SEQUENCE)?;

        der.is_empty().then_some(Self {
            signed,
            signature,
            is_version_1,
            serial_number,
            validity,
            subject,
            public_key,
            optional: fields,
        })
    }

    /// The common name (CN) of the subject. Of several names, the last one counts, as in Go.
    pub(crate) fn common_name(&self) -> Option<String> {
        let attributes = elements(self.subject, SET).flat_map(|set| elements(set, SEQUENCE));
        let names = attributes.filter_map(|attribute| attribute.strip_prefix(COMMON_NAME));
        match take_any(&mut names.last()?)? {
            (LATIN_1_STRING, text) => Some(text.iter().copied().map(char::from).collect()),
            (UTF_16_STRING, text) => {
                let units = text.as_chunks().0.iter().copied().map(u16::from_be_bytes);
                char::decode_utf16(units).map(Result::ok).collect()
            }
            (_, text) => String::from_utf8(text.to_vec()).ok(),
        }
    }

    /// The content of the extension with this identifier, if its value is a sequence.
    pub(crate) fn extension(&self, id: &[u8]) -> Option<&'a [u8]> {
        let mut extensions = elements(self.optional, EXTENSIONS).next()?;
        let mut extensions = elements(take(&mut extensions, SEQUENCE)?, SEQUENCE);
        let mut extension = extensions.find_map(|extension| extension.strip_prefix(id))?;
        let _is_critical = take(&mut extension, BOOLEAN);
        take(&mut take(&mut extension, OCTET_STRING)?, SEQUENCE)
    }

    /// Whether the extended key usage lists this purpose.
    pub(crate) fn lists_purpose(&self, purpose: &[u8]) -> bool {
        let purposes = self.extension(PURPOSES).unwrap_or_default();
        elements(purposes, OBJECT_IDENTIFIER).any(|listed| listed == purpose)
    }

    /// The host names among the subject alternative names (SAN).
    pub(crate) fn dns_names(&self) -> Vec<String> {
        let names = self.alternative_names(DNS_NAME);
        // cfssl writes an empty name for `"hosts": [""]`.
        let names = names.filter(|name| !name.is_empty());
        names
            .map(|name| String::from_utf8_lossy(name).into_owned())
            .collect()
    }

    /// The addresses among the subject alternative names.
    pub(crate) fn ip_addresses(&self) -> Vec<IpAddr> {
        let address = |bytes: &[u8]| {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            let address = v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
            address.ok().map(|address| address.to_canonical())
        };
        let addresses = self.alternative_names(IP_ADDRESS);
        addresses.filter_map(address).collect()
    }

    fn alternative_names(&self, tag: u8) -> impl Iterator<Item = &'a [u8]> {
        elements(self.extension(ALTERNATIVE_NAMES).unwrap_or_default(), tag)
    }
}

/// The common name (CN) of a certificate's subject.
pub fn common_name(certificate: &[u8]) -> Option<String> {
    Fields::parse(certificate)?.common_name()
}

/// The first URI among the alternative names of a certificate, such as a SPIFFE id.
pub fn uri_name(certificate: &[u8]) -> Option<&str> {
    let name = Fields::parse(certificate)?.alternative_names(URI).next()?;
    std::str::from_utf8(name).ok()
}

/// The contents of the elements with this tag.
fn elements(mut der: &[u8], tag: u8) -> impl Iterator<Item = &[u8]> {
    let all = iter::from_fn(move || take_any(&mut der));
    all.filter_map(move |(found, content)| (found == tag).then_some(content))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::der::encode;

    const SERIAL_NUMBER: &[u8] = b"\x02\x01\x01";

    /// A certificate of version 1 with these encoded values. Its other fields are empty.
    fn certificate(serial_number: &[u8], common_names: &[&[u8]]) -> Vec<u8> {
        let mut attributes = Vec::new();
        for name in common_names {
            let attribute = encode(SEQUENCE, &[COMMON_NAME, name]);
            attributes.extend(encode(SET, &[&attribute]));
        }
        let subject = encode(SEQUENCE, &[&attributes]);

        let empty = encode(SEQUENCE, &[]);
        let signed = encode(
            SEQUENCE,
            &[serial_number, &empty, &empty, &empty, &subject, &empty],
        );
        encode(SEQUENCE, &[&signed, &empty, &encode(BIT_STRING, &[])])
    }

    #[test]
    fn unusual_serial_numbers_are_accepted() {
        let long = encode(INTEGER, &[&[7; 32]]);
        let cases: [(&str, &[u8], &[u8]); _] = [
            ("zero", b"\x02\x01\x00", &[0]),
            ("negative", b"\x02\x01\xff", &[0xff]),
            ("padded value", b"\x02\x02\x00\x01", &[0, 1]),
            ("padded length", b"\x02\x81\x01\x01", &[1]),
            ("more than 20 bytes", &long, &[7; 32]),
        ];

        for (case, encoded, expected) in cases {
            let der = certificate(encoded, &[]);
            let fields = Fields::parse(&der).expect(case);
            assert_eq!(fields.serial_number, expected, "{case}");
        }
    }

    #[test]
    fn last_common_name_is_read_in_its_encoding() {
        let cases: [(&str, &[&[u8]], _); _] = [
            ("UTF8String", &[b"\x0c\x02\xc3\xa9"], Some("é")),
            ("TeletexString", &[b"\x14\x01\xe9"], Some("é")),
            ("BMPString", &[b"\x1e\x02\x00\xe9"], Some("é")),
            ("invalid PrintableString", &[b"\x13\x02*_"], Some("*_")),
            (
                "after a UniversalString",
                &[b"\x1c\x04\0\0\0x", b"\x0c\x01y"],
                Some("y"),
            ),
            ("invalid UTF-8", &[b"\x0c\x01\xe9"], None),
            ("no name", &[], None),
        ];

        for (case, names, expected) in cases {
            let der = certificate(SERIAL_NUMBER, names);
            assert_eq!(common_name(&der).as_deref(), expected, "{case}");
        }
    }

    #[test]
    fn truncated_or_extended_certificate_is_refused() {
        let mut der = certificate(SERIAL_NUMBER, &[]);
        for length in 0..der.len() {
            assert!(Fields::parse(&der[..length]).is_none(), "{length} bytes");
        }

        der.push(0);
        assert!(Fields::parse(&der).is_none());
    }
}
