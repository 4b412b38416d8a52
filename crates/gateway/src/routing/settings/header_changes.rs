//! [`HeaderChanges`]: the settings `request-headers` and `response-headers`.

use std::collections::BTreeMap;

use catena_middleware::path::PathPattern;
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, header};
use serde::{Deserialize, de::Error};

use super::{
    Template,
    template::{PLACEHOLDERS, has_nginx_variable},
};
use crate::parsed::{FromText, Parsed, invalid};

/// These headers delimit messages, or belong to a connection.
const FRAMING: [&str; 6] = [
    "connection",
    "content-length",
    "keep-alive",
    "te",
    "transfer-encoding",
    "upgrade",
];

impl FromText for HeaderName {
    const EXPECTED: &'static str = "the name of one header; the gateway sets Connection, Content-Length, Keep-Alive, TE, Transfer-Encoding and Upgrade itself";

    fn from_text(text: &str) -> Option<Self> {
        let name = Self::try_from(text).ok()?;
        let has_caddy_syntax = text.contains('*') || text.starts_with(['-', '+']);
        (!FRAMING.contains(&name.as_str()) && !has_caddy_syntax).then_some(name)
    }
}

/// The setting as it is written.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct HeaderFields {
    /// Headers that replace those of the same name. An empty value only removes the header.
    ///
    /// Default: none
    ///
    /// Example: `{ set: { x-frame-options: DENY } }`
    set: BTreeMap<String, String>,
    /// Headers that are added beside those of the same name.
    ///
    /// Default: none
    ///
    /// Example: `{ add: { vary: cookie } }`
    add: BTreeMap<String, String>,
    /// The names of headers that are removed.
    ///
    /// Default: none
    ///
    /// Example: `{ remove: [server] }`
    remove: Vec<Parsed<HeaderName>>,
}

/// Headers to remove, and headers to add after that. `set` does both.
#[derive(Clone, Debug)]
pub(in crate::routing) struct HeaderChanges<V> {
    removed: Vec<HeaderName>,
    added: Vec<(HeaderName, V)>,
}

impl HeaderFields {
    pub(super) fn has_nginx_variable(&self) -> bool {
        self.set
            .values()
            .chain(self.add.values())
            .any(|value| has_nginx_variable(value))
    }

    /// Whether it adds a header that a transcoded call would not pass on.
    pub(super) fn adds_other_than_metadata(&self) -> bool {
        let mut names = self.set.keys().chain(self.add.keys());
        names.any(|name| !name.to_ascii_lowercase().starts_with("grpc-metadata-"))
    }

    pub(super) fn for_requests<E: Error>(
        &self,
        path: &PathPattern,
    ) -> Result<HeaderChanges<Template>, E> {
        let unknown = || invalid(&format!("`request-headers` with {PLACEHOLDERS}"));
        self.parse(|text, _value| Template::parse(text, path).ok_or_else(unknown))
    }

    pub(super) fn for_responses<E: Error>(
        &self,
        path: &PathPattern,
    ) -> Result<HeaderChanges<HeaderValue>, E> {
        self.parse(|text, value| match Template::parse(text, path) {
            Some(template) if template.is_fixed() => Ok(value),
            Some(_) | None => Err(invalid("`response-headers` without placeholders")),
        })
    }

    fn parse<V, E: Error>(
        &self,
        convert: impl Fn(&str, HeaderValue) -> Result<V, E>,
    ) -> Result<HeaderChanges<V>, E> {
        let mut added = Vec::new();
        for (name, text) in self.set.iter().chain(&self.add) {
            let name = HeaderName::from_text(name).ok_or_else(|| invalid(HeaderName::EXPECTED))?;
            // A folded text of YAML ends with a line break.
            let text = text.trim();
            let value = HeaderValue::from_bytes(text.as_bytes())
                .map_err(|_| invalid(&format!("a value of one line for the header {name}")))?;
            added.push((name, convert(text, value)?));
        }

        let replaced = added.iter().take(self.set.len()).map(|(name, _)| name);
        let removed = self.remove.iter().map(|Parsed(name)| name).chain(replaced);
        Ok(HeaderChanges {
            removed: removed.cloned().collect(),
            added,
        })
    }
}

impl HeaderChanges<Template> {
    /// The changes for a request, as the client has sent it.
    pub(in crate::routing) fn fill<B>(
        &self,
        path: &PathPattern,
        request: &Request<B>,
    ) -> HeaderChanges<HeaderValue> {
        let fill = |(name, template): &(HeaderName, Template)| {
            let value = HeaderValue::from_bytes(template.fill(path, request).as_bytes());
            Some((name.clone(), value.ok()?))
        };
        HeaderChanges {
            removed: self.removed.clone(),
            added: self.added.iter().filter_map(fill).collect(),
        }
    }
}

impl HeaderChanges<HeaderValue> {
    /// Replaces these headers with those in `source`, and removes the ones that it lacks.
    pub(in crate::routing) fn copying(names: &[HeaderName], source: &HeaderMap) -> Self {
        let copied = source.iter().filter(|(name, _)| names.contains(name));
        Self {
            removed: names.to_vec(),
            added: copied
                .map(|(name, value)| (name.clone(), value.clone()))
                .collect(),
        }
    }

    pub(in crate::routing) fn apply_to_request(&self, headers: &mut HeaderMap) {
        // Some frameworks read `x_role` and `x.role` as `x-role`, so a client could still set a replaced
        // header.
        let is_alias = |name: &&HeaderName| {
            let name = name.as_str();
            name.contains(['_', '.'])
                && self
                    .removed
                    .iter()
                    .any(|removed| removed == &*name.replace(['_', '.'], "-"))
        };
        for alias in Vec::from_iter(headers.keys().filter(is_alias).cloned()) {
            headers.remove(alias);
        }
        self.apply(headers, |_, _| true);
    }

    /// An error gets no lifetime, or browsers would keep the 404 of an asset for a year.
    pub(super) fn apply_to_response(&self, status: StatusCode, headers: &mut HeaderMap) {
        self.apply(headers, |name, value| {
            status.as_u16() < 400 || !is_lifetime(name, value)
        });
    }

    fn apply(&self, headers: &mut HeaderMap, adds: impl Fn(&HeaderName, &HeaderValue) -> bool) {
        for name in &self.removed {
            headers.remove(name);
        }
        for (name, value) in &self.added {
            let is_present = headers.get_all(name).iter().any(|known| known == value);
            if adds(name, value) && !value.is_empty() && !is_present {
                headers.append(name, value.clone());
            }
        }
    }
}

fn is_lifetime(name: &HeaderName, value: &HeaderValue) -> bool {
    let forbids_caching = |text: &str| text.contains("no-store") || text.contains("no-cache");
    name == header::EXPIRES
        || (name == header::CACHE_CONTROL && !value.to_str().is_ok_and(forbids_caching))
}

/// Whether a condition on a header was probably meant to set that header.
pub(super) fn is_unlikely_condition(name: &HeaderName, value: &str) -> bool {
    #[rustfmt::skip]
    const OF_RESPONSES: [&str; 16] = [
        "access-control-allow-", "access-control-expose-", "access-control-max-age", "alt-svc", "content-security-policy", "cross-origin-",
        "expires", "permissions-policy", "referrer-policy", "set-cookie", "strict-transport-security", "x-content-type-options",
        "x-frame-options", "x-powered-by", "x-robots-tag", "x-xss-protection",
    ];

    OF_RESPONSES
        .iter()
        .any(|start| name.as_str().starts_with(start))
        || [
            header::CACHE_CONTROL,
            header::LOCATION,
            header::SERVER,
            header::VARY,
        ]
        .contains(name)
        || has_nginx_variable(value)
        || ["{client}", "{host}", "{scheme}", "{remote"]
            .iter()
            .any(|placeholder| value.contains(placeholder))
}
