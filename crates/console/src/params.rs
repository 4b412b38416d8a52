//! [`Params`]: the fields of a query or of a form, and links with such fields.

use std::{borrow::Cow, collections::BTreeMap, str::FromStr};

use catena_middleware::Result;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use crate::{errors::invalid, language::t};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'/');

/// The values are bytes, because keys of the store need not be text.
#[derive(Clone, Debug, Default, Hash)]
pub struct Params(BTreeMap<String, Vec<u8>>);

impl Params {
    pub(crate) fn of_query(query: &str) -> Self {
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        let decode = |text: &str| percent_decode_str(&text.replace('+', " ")).collect();
        let pairs = pairs.map(|(name, text)| (name.to_owned(), decode(text)));
        Self(pairs.collect())
    }

    pub(crate) fn of_json(body: &[u8]) -> Result<Self> {
        // serde's message could quote a password.
        let fields: BTreeMap<String, String> = serde_json::from_slice(body)
            .map_err(|_| invalid("the body must be a JSON object whose values are strings"))?;
        let fields = fields.into_iter().map(|(name, text)| (name, text.into()));
        Ok(Self(fields.collect()))
    }

    /// A value as it was sent. It is empty if the field is missing.
    pub(crate) fn bytes(&self, name: &str) -> &[u8] {
        self.0.get(name).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn untrimmed(&self, name: &str) -> Cow<'_, str> {
        String::from_utf8_lossy(self.bytes(name))
    }

    /// A field without surrounding spaces; empty if it is absent.
    pub fn text(&self, name: &str) -> String {
        catena_text::trim(&self.untrimmed(name)).to_owned()
    }

    /// `None` if the field is empty.
    pub(crate) fn optional<T: FromStr>(&self, name: &str) -> Result<Option<T>> {
        match self.bytes(name).is_empty() {
            true => Ok(None),
            false => self.number(name).map(Some),
        }
    }

    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<T> {
        let problem = t(
            "expected a number in the valid range",
            "应为有效范围内的数字",
        );
        let number = self.text(name).parse();
        number.map_err(|_| invalid(format!("{name}: {problem}")))
    }

    pub(crate) fn take(&mut self, name: &str) -> Vec<u8> {
        self.0.remove(name).unwrap_or_default()
    }

    /// A link to the same page, with another value for one field.
    pub fn link_with(&self, name: &str, value: impl AsRef<[u8]>) -> String {
        self.link_with_all(&[(name, value.as_ref())])
    }

    /// A link to the same page, with other values for some fields. An empty value removes a field.
    pub(crate) fn link_with_all(&self, changed: &[(&str, &[u8])]) -> String {
        let mut fields = Vec::from_iter(self.0.iter().map(|(name, value)| (&**name, &**value)));
        fields.retain(|(name, _)| changed.iter().all(|(other, _)| other != name));
        fields.extend(changed);
        link("", &fields)
    }
}

/// A relative link. All pages are in one directory.
pub fn link(page: &str, fields: &[(&str, &[u8])]) -> String {
    let encode = |text| percent_encode(text, ESCAPED);
    let fields = fields.iter().filter(|(_, value)| !value.is_empty());
    let fields =
        fields.map(|(name, value)| format!("{}={}", encode(name.as_bytes()), encode(value)));
    format!("{page}?{}", Vec::from_iter(fields).join("&"))
}

/// A link with one field.
pub fn link_to(page: &str, name: &str, value: impl AsRef<[u8]>) -> String {
    link(page, &[(name, value.as_ref())])
}
