//! Compressed requests (`grpc-encoding: gzip`). Responses are never compressed.
//!
//! Messages are decompressed before they reach the services, so the services need no code for it.

use std::io::Read;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http::{HeaderMap, HeaderName, HeaderValue};
use tonic::{Status, metadata::MetadataValue};

use super::{length_prefix, request::MessageBuffer};

// Created once, since every call looks it up.
static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// First byte of a compressed message.
const COMPRESSED: u8 = 1;

/// The encoding of a request's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Identity,
    Gzip,
    Unsupported,
}

impl Encoding {
    pub(crate) fn of_request(headers: &HeaderMap) -> Self {
        match headers.get(&ENCODING).map(HeaderValue::as_bytes) {
            None | Some(b"identity") => Self::Identity,
            Some(b"gzip") => Self::Gzip,
            Some(_) => Self::Unsupported,
        }
    }

    /// Rejects a request with an unsupported encoding.
    pub(crate) fn check(self, headers: &HeaderMap) -> Result<(), Status> {
        if self != Self::Unsupported {
            return Ok(());
        }
        let encoding = headers
            .get(&ENCODING)
            .map_or(&b""[..], HeaderValue::as_bytes);
        let encoding = String::from_utf8_lossy(encoding);
        let text = format!("Content is compressed with `{encoding}` which isn't supported");
        let mut status = Status::unimplemented(text);
        let supported = MetadataValue::from_static("gzip,identity");
        let metadata = status.metadata_mut();
        metadata.insert("grpc-accept-encoding", supported);
        Err(status)
    }
}

/// Removes the encoding from a request whose messages are decompressed.
pub(crate) fn remove_encoding(headers: &mut HeaderMap) {
    headers.remove(&ENCODING);
}

/// Decompresses the messages of a request.
#[derive(Default)]
pub(crate) struct Decompressor(MessageBuffer);

impl Decompressor {
    /// Adds received data. [`next`](Self::next) must have returned `None` before.
    pub(crate) fn push(&mut self, data: Bytes) {
        self.0.push(data);
    }

    /// Whether all received data has been processed.
    pub(crate) fn needs_data(&self) -> bool {
        self.0.needs_frame()
    }

    /// The next message with its prefix, if it is complete. Fails if it has more than `max` bytes after
    /// decompression. One frame can hold many large messages, so each is decompressed when it is needed.
    pub(crate) fn next(&mut self, max: usize) -> Option<Result<Bytes, Status>> {
        let message = self.0.next()?;
        Some(match message.first() {
            Some(&COMPRESSED) => decompress(&message, max).map(Bytes::from),
            _ => Ok(message),
        })
    }
}

/// Decompresses a message with its prefix. The error texts are grpc-go's.
fn decompress(message: &[u8], max: usize) -> Result<Vec<u8>, Status> {
    let mut decompressed = vec![0; length_prefix::PREFIX_LEN];
    let compressed = MultiGzDecoder::new(&message[length_prefix::PREFIX_LEN..]);
    let length = compressed
        .take(max as u64 + 1)
        .read_to_end(&mut decompressed)
        .map_err(|error| {
            Status::internal(format!(
                "grpc: failed to decompress the received message: {error}"
            ))
        })?;

    if length > max {
        return Err(Status::resource_exhausted(format!(
            "grpc: received message after decompression larger than max {max}"
        )));
    }

    let prefix = length_prefix::prefix(length)?;
    decompressed[..length_prefix::PREFIX_LEN].copy_from_slice(&prefix);
    Ok(decompressed)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::write::GzEncoder;
    use tonic::Code;

    use super::*;

    fn framed(flag: u8, message: &[u8]) -> Vec<u8> {
        let mut framed = length_prefix::prefix(message.len()).unwrap().to_vec();
        framed[0] = flag;
        framed.extend(message);
        framed
    }

    fn gzip(message: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(message).unwrap();
        framed(COMPRESSED, &encoder.finish().unwrap())
    }

    fn decompressed(stream: &[u8], step: usize, max: usize) -> Result<Vec<u8>, Status> {
        let (mut decompressor, mut messages) = (Decompressor::default(), Vec::new());
        for piece in stream.chunks(step) {
            decompressor.push(Bytes::copy_from_slice(piece));
            while let Some(message) = decompressor.next(max) {
                messages.extend(message?);
            }
        }
        Ok(messages)
    }

    #[test]
    fn messages_are_decompressed_however_the_bytes_are_split() {
        let (long, plain) = ([b'v'; 3000], framed(0, b"plain"));
        let stream = [gzip(&long), plain.clone(), gzip(b"")].concat();
        let expected = [framed(0, &long), plain, framed(0, b"")].concat();
        for step in 1..=stream.len() {
            assert_eq!(decompressed(&stream, step, 3000).unwrap(), expected);
        }
    }

    #[test]
    fn damaged_and_too_large_messages_are_rejected() {
        let mut damaged = gzip(&[b'v'; 300]);
        let last = damaged.len() - 1;
        damaged[last] ^= 1;
        for (message, code) in [
            (gzip(&[0; 301]), Code::ResourceExhausted),
            (damaged, Code::Internal),
            (framed(COMPRESSED, b"no gzip"), Code::Internal),
            (framed(COMPRESSED, b""), Code::Internal),
        ] {
            let rejected = decompressed(&message, message.len(), 300);
            assert_eq!(rejected.unwrap_err().code(), code);
        }
    }

    #[test]
    fn only_gzip_is_supported() {
        let check = |encoding| {
            let headers =
                HeaderMap::from_iter([(ENCODING.clone(), HeaderValue::from_static(encoding))]);
            let encoding = Encoding::of_request(&headers);
            encoding.check(&headers).map(|()| encoding)
        };
        assert_eq!(check("gzip").unwrap(), Encoding::Gzip);
        assert_eq!(check("identity").unwrap(), Encoding::Identity);
        let rejected = check("snappy").unwrap_err();
        assert_eq!(rejected.code(), Code::Unimplemented);
        assert!(rejected.message().contains("`snappy`"), "{rejected}");
    }
}
