//! [`Form`]: the parameters in a query and in a body.

use std::collections::HashMap;

use axum::{
    body::Body,
    extract::{FromRequest, Request},
};
use bytes::Bytes;
use catena_middleware::{
    error::{Error, Result, reasons},
    extract::{Multipart, form, parse_pairs},
};
use encoding_rs::Encoding;
use http::{header, request::Parts};
use percent_encoding::percent_decode;

#[derive(Default)]
pub(crate) struct Form {
    values: HashMap<String, String>,
    multipart: Option<Multipart>,
}

impl Form {
    pub(crate) async fn parse(parts: &Parts, body: Bytes) -> Result<Self> {
        let kind = parts
            .headers
            .get(header::CONTENT_TYPE)
            .and_then(|it| it.to_str().ok());
        let kind = kind.unwrap_or_default().to_ascii_lowercase();
        let mut form = Self::default();
        form.add(parts.uri.query().unwrap_or_default().as_bytes(), &kind)?;
        if body.is_empty() {
            return Ok(form);
        }

        if kind.starts_with("multipart/") {
            let request = Request::from_parts(parts.clone(), Body::from(body));
            form.multipart = Some(Multipart::from_request(request, &()).await?);
        } else {
            // Checks only the media type.
            form::text(&parts.headers, &[])?;
            form.add(&body, &kind)?;
        }
        Ok(form)
    }

    /// Several clients declare GBK and send UTF-8, so the declared encoding applies only to other bytes.
    fn add(&mut self, bytes: &[u8], content_type: &str) -> Result<()> {
        let pairs = str::from_utf8(bytes)
            .ok()
            .and_then(|text| parse_pairs(text).ok());
        let pairs = pairs.or_else(|| in_declared_encoding(bytes, content_type)).ok_or_else(|| {
            Error::of(&reasons::INVALID_PARAM).with_message(
                "a parameter has an invalid percent-encoding, or is neither in UTF-8 nor in the charset of Content-Type",
            )
        })?;

        for (name, value) in pairs {
            // Some clients send a parameter both in the query and in the body.
            if self.values.get(&name).is_some_and(|first| *first != value) {
                return Err(Error::of(&reasons::DUPLICATE_PARAM));
            }
            self.values.insert(name, value);
        }
        Ok(())
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<String> {
        self.values
            .remove(name)
            .or_else(|| self.multipart.as_mut()?.fields.take(name))
    }

    pub(crate) fn take_file(&mut self) -> Option<Bytes> {
        Some(self.multipart.as_mut()?.files.pop()?.content)
    }
}

fn in_declared_encoding(bytes: &[u8], content_type: &str) -> Option<Vec<(String, String)>> {
    let label = content_type.split("charset=").nth(1)?.split(';').next()?;
    let encoding = Encoding::for_label(label.trim_matches('"').as_bytes())?;

    // Otherwise the fault is a bare `%`: the sender has not encoded its values.
    percent_decode(bytes).decode_utf8().err()?;

    let decode = |part: &[u8]| {
        let part = Vec::from_iter(
            part.iter()
                .map(|byte| if *byte == b'+' { b' ' } else { *byte }),
        );
        let part = Vec::from_iter(percent_decode(&part));
        Some(
            encoding
                .decode_without_bom_handling_and_without_replacement(&part)?
                .into_owned(),
        )
    };

    let pairs = bytes.split(|byte| *byte == b'&').map(|pair| {
        let mut parts = pair.splitn(2, |byte| *byte == b'=');
        Some((
            decode(parts.next()?)?,
            decode(parts.next().unwrap_or_default())?,
        ))
    });
    pairs.collect()
}
