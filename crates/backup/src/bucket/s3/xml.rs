//! The answers of S3. Servers differ in their XML namespaces, so only local names count.

use bytes::Bytes;
use catena_text::printable;
use http::Response;
use serde::Deserialize;

/// The most characters of an answer that an error repeats.
const EXCERPT_CHARS: usize = 300;

/// An answer, by the name of its root element.
#[derive(Deserialize)]
pub(super) enum Answer {
    ListBucketResult(Page),
    InitiateMultipartUploadResult(Upload),
    Error(Refusal),
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Page {
    pub(super) contents: Vec<Entry>,
    pub(super) is_truncated: Option<bool>,
    pub(super) next_continuation_token: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) size: Option<u64>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Upload {
    pub(super) upload_id: String,
}

/// The other elements of an error can have the signature.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub(super) struct Refusal {
    code: String,
    message: String,
    details: String,
    endpoint: String,
}

pub(super) fn parse(response: &Response<Bytes>) -> Option<Answer> {
    quick_xml::de::from_reader(&response.body()[..]).ok()
}

/// What the server has said in an unexpected answer.
pub(super) fn describe(response: &Response<Bytes>) -> String {
    let mut text = match parse(response) {
        Some(Answer::Error(refusal)) => refusal.describe(),
        _ => {
            let body = excerpt(&String::from_utf8_lossy(response.body()));
            format!("the answer is {} {body}", response.status())
                .trim_end()
                .to_owned()
        }
    };

    for (header, meaning) in [
        ("x-amz-bucket-region", "the bucket has region="),
        ("location", "it redirects to "),
    ] {
        if let Some(value) = response.headers().get(header) {
            text += &format!("; {meaning}{}", excerpt(value.to_str().unwrap_or_default()));
        }
    }
    text
}

impl Refusal {
    fn describe(&self) -> String {
        let Self {
            code,
            message,
            details,
            endpoint,
        } = self;
        let advice = match code.as_str() {
            "SecondLevelDomainForbidden" | "PathStyleDomainForbidden" => "; add virtual-host=true",
            "SignatureDoesNotMatch" => "; check the secret, and write a % in the URL as %25",
            "RequestTimeTooSkewed" => "; check the clock of this machine",
            _ => "",
        };
        excerpt(&format!("{code}: {message} {details} {endpoint}")) + advice
    }
}

fn excerpt(text: &str) -> String {
    let start = String::from_iter(text.chars().take(EXCERPT_CHARS));
    printable(&Vec::from_iter(start.split_whitespace()).join(" ")).into_owned()
}

/// The body that completes an upload.
pub(super) fn completion(etags: &[String]) -> String {
    let mut parts = String::new();
    for (number, etag) in (1..).zip(etags) {
        let etag = quick_xml::escape::partial_escape(etag);
        parts += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>")
}
