//! Decides which bodies must keep their exact bytes, so that they are neither compressed nor
//! decompressed on their way.
//!
//! Each vendor has its own headers for checksums and signatures: `Content-MD5`, `Repr-Digest`,
//! `x-amz-checksum-crc32`, `x-goog-hash`, `Stripe-Signature`, `X-Shopify-Hmac-Sha256`. So they are
//! recognised by the words in their names. A false match only leaves a body as it is.

use http::{HeaderName, HeaderValue, Request, header};

/// An extension of requests that are not decompressed, and of responses that are not compressed.
#[derive(Clone, Copy, Debug)]
pub struct KeepEncoding;

/// Words in the names of checksums and signatures.
const WORDS: [&str; 15] = [
    "checksum",
    "crc32",
    "crc32c",
    "crc64",
    "crc64ecma",
    "digest",
    "hash",
    "hmac",
    "md5",
    "sha1",
    "sha256",
    "sha512",
    "sig",
    "sign",
    "signature",
];

/// Schemes of `Authorization` that sign a request, and have none of the [`WORDS`] in their names.
const SIGNING_SCHEMES: [&str; 5] = ["AWS", "Hawk", "OSS", "SharedKey", "SharedKeyLite"];

/// Whether a proxy may decompress the body of a request: it is JSON, and neither a header nor a
/// signed URL depends on its bytes.
pub fn may_decompress<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    let is_json = headers.get(header::CONTENT_TYPE).is_some_and(|media_type| {
        let (_kind, format) = kind_and_format(media_type.as_bytes());
        format.eq_ignore_ascii_case(b"json")
    });
    let mut parameters = request.uri().query().unwrap_or_default().split('&');
    let is_signature = |parameter: &str| has_word(before(parameter.as_bytes(), b'='));
    is_json
        && !headers
            .iter()
            .any(|(name, value)| protects_body(name, value))
        && !parameters.any(is_signature)
}

/// Whether a header has a checksum or a signature, or forbids changes to the body.
pub(crate) fn protects_body(name: &HeaderName, value: &HeaderValue) -> bool {
    match *name {
        header::CACHE_CONTROL => has_no_transform(value),
        // The usual content of trailers is a checksum.
        header::TRAILER => true,
        header::AUTHORIZATION => {
            let scheme = before(value.as_bytes(), b' ');
            has_word(scheme) || is_one_of(scheme, &SIGNING_SCHEMES)
        }
        // Most responses have these headers.
        header::DATE | header::SERVER => false,
        _ => has_word(name.as_str().as_bytes()),
    }
}

/// Whether a value of `Cache-Control` has the directive `no-transform`.
pub(crate) fn has_no_transform(value: &HeaderValue) -> bool {
    let mut directives = value.as_bytes().split(|byte| *byte == b',');
    directives.any(|directive| directive.trim_ascii().eq_ignore_ascii_case(b"no-transform"))
}

/// Splits a media type: `image/svg+xml; charset=utf-8` has the kind `image` and the format `xml`.
pub(crate) fn kind_and_format(media_type: &[u8]) -> (&[u8], &[u8]) {
    let essence = before(media_type, b';').trim_ascii();
    let kind = before(essence, b'/');
    let mut formats = essence[kind.len()..].rsplit(|byte| matches!(byte, b'/' | b'+'));
    (kind, formats.next().unwrap_or_default())
}

fn has_word(name: &[u8]) -> bool {
    let mut words = name.split(|byte| matches!(byte, b'-' | b'_'));
    words.any(|word| is_one_of(word, &WORDS))
}

fn is_one_of(word: &[u8], known: &[&str]) -> bool {
    let mut known = known.iter();
    known.any(|known| known.as_bytes().eq_ignore_ascii_case(word))
}

/// The text before the first `separator`, or the whole text.
fn before(text: &[u8], separator: u8) -> &[u8] {
    let mut parts = text.split(|byte| *byte == separator);
    parts.next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_json_without_checksum_or_signature_may_be_decompressed() {
        let json = "application/json";
        for (target, media_type, (name, value), expected) in [
            ("/?design=1&a=sig", json, ("x-design", "md5"), true),
            (
                "/",
                "Application/Problem+JSON; a=b",
                ("accept", "*/*"),
                true,
            ),
            ("/", json, ("authorization", "Bearer a-sig-b"), true),
            ("/", json, ("cache-control", "no-cache"), true),
            ("/", "text/plain; a=b/json", ("accept", "*/*"), false),
            ("/", "json", ("accept", "*/*"), false),
            ("/?a=b&X-Amz-Signature=1", json, ("accept", "*/*"), false),
            (
                "/",
                json,
                ("cache-control", "no-cache, No-Transform"),
                false,
            ),
            ("/", json, ("content-md5", "1"), false),
            ("/", json, ("x-amz-content-sha256", "1"), false),
            ("/", json, ("x-hub-signature-256", "1"), false),
            ("/", json, ("trailer", "x-sum"), false),
            ("/", json, ("authorization", "AWS4-HMAC-SHA256 a"), false),
            ("/", json, ("authorization", "sharedkey a:b"), false),
        ] {
            let request = Request::put(target).header("content-type", media_type);
            let request = request.header(name, value).body(()).unwrap();
            assert_eq!(may_decompress(&request), expected, "{request:?}");
        }
    }
}
