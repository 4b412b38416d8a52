//! The DNS messages of a query for SRV records (RFC 1035, section 4).
//!
//! ```text
//! message   id | flags | 4 counts | question | answers | other records      numbers have 16 bits
//! question  name | type | class
//! answer    name | type | class | TTL (32 bits) | length | priority | weight | port | target name
//! name      labels, each after its length; ends with 0, or with a pointer to the rest of the name
//! ```

use std::{collections::BTreeSet, io};

const HEADER_BYTES: usize = 12;
const LABEL_BYTES_MAX: u8 = 63;
const NAME_BYTES_MAX: usize = 253;
const TYPE_SRV: u16 = 33;
const CLASS_INTERNET: u16 = 1;
const FLAG_RESPONSE: u16 = 0x8000;
const FLAG_TRUNCATED: u16 = 0x0200;
const FLAG_RECURSION_DESIRED: u16 = 0x0100;
const CODE_MASK: u16 = 0x000f;
const CODE_NO_SUCH_NAME: u16 = 3;

/// The first byte of a pointer has both high bits set.
const POINTER: u8 = 0xc0;

/// A query for the SRV records of a name.
pub(super) struct Query(Vec<u8>);

/// The response to a [`Query`].
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Response {
    /// The records as `host:port`; empty if the name has none.
    Targets(BTreeSet<String>),
    /// The records do not fit into a datagram.
    Truncated,
}

impl Query {
    /// Fails if `name` is not a domain name.
    pub(super) fn new(id: u16, name: &str) -> io::Result<Self> {
        let name = name.strip_suffix('.').unwrap_or(name);
        if name.len() > NAME_BYTES_MAX || !name.split('.').map(str::as_bytes).all(is_label) {
            return Err(io::Error::other("it is not a valid domain name"));
        }
        let header = [id, FLAG_RECURSION_DESIRED, 1, 0, 0, 0];
        let mut bytes = header.map(u16::to_be_bytes).concat();
        for label in name.split('.').chain([""]) {
            bytes.push(label.len() as u8);
            bytes.extend(label.as_bytes());
        }
        bytes.extend([TYPE_SRV, CLASS_INTERNET].map(u16::to_be_bytes).concat());
        Ok(Self(bytes))
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Whether `message` is a response with the id and the question of this query. A response that
    /// reports an error may lack the question.
    pub(super) fn is_answered_by(&self, message: &[u8]) -> bool {
        let flags = number(message, 2).unwrap_or(0);
        let has_question = message
            .get(HEADER_BYTES..self.0.len())
            .is_some_and(|question| question.eq_ignore_ascii_case(&self.0[HEADER_BYTES..]));
        let is_bare_error = flags & CODE_MASK != 0 && message.len() == HEADER_BYTES;
        message.starts_with(&self.0[..2])
            && flags & FLAG_RESPONSE != 0
            && (has_question || is_bare_error)
    }

    /// Reads the response to this query.
    pub(super) fn parse_response(&self, message: &[u8]) -> io::Result<Response> {
        let malformed = || io::Error::other("the response is malformed");
        let flags = number(message, 2).filter(|_| self.is_answered_by(message));
        let flags = flags.ok_or_else(malformed)?;
        match flags & CODE_MASK {
            0 if flags & FLAG_TRUNCATED != 0 => Ok(Response::Truncated),
            0 => targets(message, self.0.len())
                .map(Response::Targets)
                .ok_or_else(malformed),
            CODE_NO_SUCH_NAME => Ok(Response::Targets(BTreeSet::new())),
            2 => Err(io::Error::other("the server has failed (SERVFAIL)")),
            5 => Err(io::Error::other("the server refuses the query (REFUSED)")),
            code => Err(io::Error::other(format!("the response has code {code}"))),
        }
    }
}

/// The targets in the answers that begin at `offset`. Other answers, such as aliases, are skipped.
fn targets(message: &[u8], mut offset: usize) -> Option<BTreeSet<String>> {
    let mut targets = BTreeSet::new();
    for _ in 0..number(message, 6)? {
        let (_owner, fields) = labels(message, offset)?;
        let data = fields + 10;
        offset = data + usize::from(number(message, fields + 8)?);

        let up_to_record = message.get(..offset)?;
        if number(message, fields)? != TYPE_SRV {
            continue;
        }

        let port = number(up_to_record, data + 4)?;
        let (host, _end) = labels(up_to_record, data + 6)?;
        // The host becomes a part of a URL, and of a list of URLs.
        if !host.iter().copied().all(is_label) {
            return None;
        }

        // The target "." means that the service is not available.
        if !host.is_empty() {
            let host = String::from_utf8(host.join(&b'.')).ok()?;
            targets.insert(format!("{}:{port}", host.to_ascii_lowercase()));
        }
    }
    Some(targets)
}

/// The labels of the name at `offset`, and the offset after the name.
fn labels(message: &[u8], mut offset: usize) -> Option<(Vec<&[u8]>, usize)> {
    let mut labels = Vec::new();
    let mut end = None;
    // The limit ends a loop of pointers.
    for _ in 0..NAME_BYTES_MAX {
        match *message.get(offset)? {
            0 => return Some((labels, end.unwrap_or(offset + 1))),
            length @ 1..=LABEL_BYTES_MAX => {
                let next = offset + 1 + usize::from(length);
                labels.push(message.get(offset + 1..next)?);
                offset = next;
            }
            POINTER.. => {
                end.get_or_insert(offset + 2);
                offset = usize::from(number(message, offset)? & 0x3fff);
            }
            _ => return None,
        }
    }
    None
}

fn is_label(label: &[u8]) -> bool {
    let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    (1..=usize::from(LABEL_BYTES_MAX)).contains(&label.len()) && label.iter().all(is_allowed)
}

fn number(message: &[u8], offset: usize) -> Option<u16> {
    Some(u16::from_be_bytes(*message.get(offset..)?.first_chunk()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query() -> Query {
        Query::new(0x1234, "_s._tcp.ex.").unwrap()
    }

    /// A response with an alias, and a record for each target. `ex` is at offset 20.
    fn response(targets: &[&[u8]]) -> Vec<u8> {
        let mut message = query().0;
        message[2] |= 0x80;
        message[7] = 1 + targets.len() as u8;
        message.extend(b"\xc0\x0c\0\x05\0\x01\0\0\0\x3c\0\x02\xc0\x14");
        for target in targets {
            message.extend(b"\xc0\x14\0\x21\0\x01\0\0\0\x3c\0");
            message.push(6 + target.len() as u8);
            message.extend(b"\0\0\0\0\x09\x4c");
            message.extend(*target);
        }
        message
    }

    #[test]
    fn query_has_the_format_of_the_rfc() {
        let expected = b"\x12\x34\x01\0\0\x01\0\0\0\0\0\0\x02_s\x04_tcp\x02ex\0\0\x21\0\x01";
        assert_eq!(query().bytes(), expected);
        for name in ["", "a..b", "a b", &"a".repeat(64), &"a.".repeat(128)] {
            assert!(Query::new(0, name).is_err(), "{name}");
        }
    }

    #[test]
    fn targets_are_sorted_and_can_be_compressed() {
        let message = response(&[b"\x01B\xc0\x14", b"\x01a\x03org\0", b"\0"]);
        let expected = ["a.org:2380", "b.ex:2380"].map(str::to_owned).into();
        let parsed = query().parse_response(&message).unwrap();
        assert_eq!(parsed, Response::Targets(expected));
    }

    #[test]
    fn malformed_responses_are_refused() {
        // A character of URLs, a pointer past the end, a pointer to itself, and a name without end.
        for target in [&b"\x03a,b\0"[..], b"\xc0\xff", b"\xc0\x3c", b"\x01a"] {
            let parsed = query().parse_response(&response(&[target]));
            assert!(parsed.is_err(), "{target:?}");
        }
        let message = response(&[b"\x01b\xc0\x14"]);
        for length in 0..message.len() {
            assert!(query().parse_response(&message[..length]).is_err());
        }
    }

    #[test]
    fn responses_to_other_queries_are_recognised() {
        let message = response(&[]);
        assert!(query().is_answered_by(&message));
        assert!(!query().is_answered_by(query().bytes()));
        for (id, name) in [(0x1235, "_s._tcp.ex"), (0x1234, "_t._tcp.ex")] {
            assert!(!Query::new(id, name).unwrap().is_answered_by(&message));
        }
    }
}
