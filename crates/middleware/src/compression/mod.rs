//! Compresses responses with gzip.
//!
//! Only texts are compressed, because images and archives are compressed already. A response with a
//! strong entity tag is not compressed, because the tag identifies its exact bytes, and clients send it
//! back in `If-Match`. The same holds for responses with a checksum, a signature or `no-transform`.

mod encoder;
mod gzip_body;
mod response;

pub use response::{Compression, accepts_gzip};
