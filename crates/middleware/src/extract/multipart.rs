//! [`Multipart`]: the body of an HTML form with files (RFC 7578).
//!
//! `multer` splits the form into parts. This module reads the parameters of their headers itself,
//! because `multer` misses `NAME=`, and finds no name after `filename="my name.txt"`.

use std::{convert::Infallible, future::ready};

use axum::{
    body::Body,
    extract::{FromRequest, Request},
};
use bytes::Bytes;
use futures_util::stream::once;
use http::{HeaderMap, HeaderName, header};

use super::{
    TextFields,
    form::{media_type, unsupported},
};
use crate::{
    admit::body,
    error::{Error, Result, reasons},
};

/// The media type of forms with files.
const MEDIA_TYPE: &str = "multipart/form-data";

/// The most fields and files in a form.
pub const PARTS_MAX: usize = 16;

/// The largest total size of the headers of a field or file.
const HEADERS_BYTES_MAX: usize = 4 << 10;

/// The fields and files of an HTML form.
///
/// The whole form is in memory, so the limit for request bodies applies to it. A service accepts
/// forms only below the path in `Service::forms_below`.
#[derive(Debug)]
pub struct Multipart {
    /// The fields.
    pub fields: TextFields,
    /// The files, in their order.
    pub files: Vec<UploadedFile>,
}

/// A file in a form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UploadedFile {
    /// The name of the field.
    pub field: String,
    /// The name of the file. The client can send any name, such as `../../passwords`.
    pub name: String,
    /// The media type, according to the client.
    pub content_type: String,
    /// The content.
    pub content: Bytes,
}

impl<S: Send + Sync> FromRequest<S> for Multipart {
    type Rejection = Error;

    async fn from_request(request: Request<Body>, _state: &S) -> Result<Self> {
        let (head, body) = request.into_parts();
        let boundary = Self::boundary(&head.headers).ok_or_else(|| unsupported(MEDIA_TYPE))?;
        let body = body::read(body).await?;
        let (fields, files) = Self::parts(boundary, body, PARTS_MAX).await?;
        Ok(Self {
            fields: TextFields::new(fields)?,
            files,
        })
    }
}

impl Multipart {
    /// The text that separates the parts of a form. `None` if the body is not a form.
    #[doc(hidden)]
    pub fn boundary(headers: &HeaderMap) -> Option<String> {
        let kind = text(headers, header::CONTENT_TYPE)?;
        let boundary = parameter(kind, "boundary").filter(|boundary| !boundary.is_empty())?;
        media_type(headers)
            .eq_ignore_ascii_case(MEDIA_TYPE)
            .then_some(boundary)
    }

    /// The fields and the files of a form. A name can be repeated.
    #[doc(hidden)]
    pub async fn parts(
        boundary: String,
        body: Bytes,
        parts_max: usize,
    ) -> Result<(Vec<(String, String)>, Vec<UploadedFile>)> {
        let mut parts = multer::Multipart::new(once(ready(Ok::<_, Infallible>(body))), boundary);

        let (mut fields, mut files) = (Vec::new(), Vec::new());
        while let Some(part) = parts.next_field().await.map_err(|_invalid| malformed())? {
            if part.index() == parts_max {
                let message = format!("a form can have at most {parts_max} fields and files");
                return Err(Error::of(&reasons::BODY_TOO_LARGE).with_message(message));
            }

            let headers = part.headers().clone();
            let sizes = headers
                .iter()
                .map(|(name, value)| name.as_str().len() + value.len());
            if sizes.sum::<usize>() > HEADERS_BYTES_MAX {
                return Err(malformed());
            }

            let content = part.bytes().await.map_err(|_invalid| malformed())?;
            let disposition = text(&headers, header::CONTENT_DISPOSITION).ok_or_else(malformed)?;
            let field = parameter(disposition, "name").ok_or_else(malformed)?;
            match parameter(disposition, "filename") {
                Some(name) => files.push(UploadedFile {
                    field,
                    name,
                    content_type: text(&headers, header::CONTENT_TYPE)
                        .unwrap_or("application/octet-stream")
                        .to_owned(),
                    content,
                }),
                None => {
                    let text = String::from_utf8(content.into());
                    let text = text.map_err(|_not_text| Error::of(&reasons::INVALID_PARAM))?;
                    fields.push((field, text));
                }
            }
        }

        Ok((fields, files))
    }
}

fn malformed() -> Error {
    Error::of(&reasons::BAD_REQUEST).with_message("the body is not a valid form")
}

/// The value of a header. Browsers write the names of files in UTF-8.
fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok()
}

/// A parameter of a header, such as `name` in `form-data; name="comment"`.
fn parameter(header: &str, name: &str) -> Option<String> {
    let (_, mut rest) = header.split_once(';')?;
    loop {
        let (found, after) = rest.split_once('=')?;
        let (value, after) = match after.trim_start().strip_prefix('"') {
            Some(quoted) => {
                let end = quoted_end(quoted)?;
                (&quoted[..end], &quoted[end + 1..])
            }
            None => after.split_at(after.find(';').unwrap_or(after.len())),
        };
        if found.trim().eq_ignore_ascii_case(name) {
            // Browsers write a quote in a name as `%22`, older clients as `\"`.
            let value = value.replace("\\\"", "\"").replace("%22", "\"");
            return Some(value.trim().to_owned());
        }
        (_, rest) = after.split_once(';')?;
    }
}

/// The position of the quote that ends a quoted text.
fn quoted_end(text: &str) -> Option<usize> {
    let mut quotes = text.match_indices('"').map(|(position, _)| position);
    quotes.find(|position| !text[..*position].ends_with('\\'))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proptest::prelude::*;

    use super::*;
    use crate::validate::fields;

    async fn read(body: impl Into<Body>) -> Result<Multipart> {
        let request = http::Request::post("/")
            .header("content-type", "multipart/form-data; boundary=\"x y\"");
        Multipart::from_request(request.body(body.into()).unwrap(), &()).await
    }

    fn part(disposition: &str, content: &str) -> String {
        format!("--x y\r\nContent-Disposition: form-data; {disposition}\r\n\r\n{content}\r\n")
    }

    #[tokio::test]
    async fn fields_and_files_are_read() {
        let file = "--x y\r\ncontent-type: image/png\r\ncontent-disposition: form-data; filename=\"a;%22b\\\".png\"; name=picture\r\n\r\n\r\n--x\r\n\r\n";
        let body = format!("{}{file}--x y--\r\n", part("NAME=\"name\"", "Li Lei"));
        let mut form = read(body).await.unwrap();
        assert_eq!(form.fields.text(&fields::NAME).as_deref(), Some("Li Lei"));
        let expected = UploadedFile {
            field: "picture".to_owned(),
            name: "a;\"b\".png".to_owned(),
            content_type: "image/png".to_owned(),
            content: Bytes::from_static(b"\r\n--x\r\n"),
        };
        assert_eq!(form.files, [expected]);
    }

    #[tokio::test]
    async fn a_form_has_a_limited_number_of_parts() {
        for (count, is_accepted) in [(0, true), (PARTS_MAX, true), (PARTS_MAX + 1, false)] {
            let parts = (0..count).map(|number| part(&format!("name=a{number}"), ""));
            let body = format!("{}--x y--", parts.collect::<String>());
            let form = read(body).await;
            assert_eq!(form.is_ok(), is_accepted, "{count}: {form:?}");
        }
    }

    #[tokio::test]
    async fn malformed_forms_are_refused() {
        let twice = part("name=a", "1") + &part("name=a", "2") + "--x y--";
        for (body, reason) in [
            (String::new(), &reasons::BAD_REQUEST),
            ("--x".to_owned(), &reasons::BAD_REQUEST),
            (part("name=a", "cut off"), &reasons::BAD_REQUEST),
            (part("filename=a", "") + "--x y--", &reasons::BAD_REQUEST),
            (
                part(&format!("name={}", "a".repeat(HEADERS_BYTES_MAX)), "") + "--x y--",
                &reasons::BAD_REQUEST,
            ),
            (twice, &reasons::DUPLICATE_PARAM),
        ] {
            let error = read(body.clone()).await.unwrap_err();
            assert!(error.is(reason), "{body:?}: {error:?}");
        }

        let json = http::Request::post("/").header("content-type", "application/json");
        let json = json.body(Body::from("{}")).unwrap();
        let error = Multipart::from_request(json, &()).await.unwrap_err();
        assert!(error.is(&reasons::UNSUPPORTED_MEDIA_TYPE));
    }

    proptest! {
        #[test]
        fn arbitrary_forms_do_not_panic(text in "(--x y|--|\r\n|a: b|[ :;=\"a]){0,20}", header in "[;=\"\\\\an ]{0,20}") {
            let _form = read(text).now_or_never().expect("the body is in memory");
            let _value = parameter(&header, "a");
        }
    }
}
