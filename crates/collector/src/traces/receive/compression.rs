//! The compressions that OpenTelemetry's SDKs offer.

use std::io::Read;

use catena_middleware::{Error, Result, reasons};
use flate2::read::{MultiGzDecoder, ZlibDecoder};
use http::HeaderValue;

use crate::traces::ids::invalid;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Compression {
    None,
    Gzip,
    Deflate,
}

impl Compression {
    /// Reads `Content-Encoding` or `grpc-encoding`. `None` for an unknown compression.
    pub(super) fn of(header: Option<&HeaderValue>) -> Option<Self> {
        match header
            .map(|it| it.as_bytes().to_ascii_lowercase())
            .as_deref()
        {
            None | Some(b"identity") => Some(Self::None),
            Some(b"gzip") => Some(Self::Gzip),
            Some(b"deflate") => Some(Self::Deflate),
            Some(_) => None,
        }
    }

    /// Fails if the result has more than `bytes_max` bytes.
    pub(super) fn expand(self, bytes: &[u8], bytes_max: usize) -> Result<Vec<u8>> {
        let decoder: Box<dyn Read> = match self {
            Self::Deflate => Box::new(ZlibDecoder::new(bytes)),
            Self::None | Self::Gzip => Box::new(MultiGzDecoder::new(bytes)),
        };
        let mut plain = Vec::new();
        let read = decoder.take(bytes_max as u64 + 1).read_to_end(&mut plain);
        read.map_err(|error| invalid(format!("cannot decompress the message: {error}")))?;
        if plain.len() > bytes_max {
            return Err(Error::of(&reasons::BODY_TOO_LARGE));
        }
        Ok(plain)
    }
}
