//! [`AuthRequest`]: the setting `auth-request`.

use std::fmt;

use catena_registry::{Scheme, ServiceName};
use http::{HeaderName, Uri};
use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, Unexpected, Visitor, value::MapAccessDeserializer},
};
use url::form_urlencoded;

use super::{
    Address, BaseUrl,
    servers::{Trust, Urls},
};
use crate::parsed::{FromText, Parsed, ParsedList, invalid};

/// The service that decides whether a request may pass.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::routing) struct AuthRequest {
    pub(in crate::routing) address: Address,
    /// A path, which can have a query.
    pub(in crate::routing) target: Uri,
    /// The headers of the answer that the upstream gets.
    pub(in crate::routing) headers: Vec<HeaderName>,
    /// Whether all clients get the body of a refusal. Otherwise, only browsers get a page.
    pub(in crate::routing) passes_body: bool,
    pub(in crate::routing) login: Option<Login>,
}

impl AuthRequest {
    /// The name of the service, or the URL of its first server.
    pub(in crate::routing) fn service(&self) -> String {
        match &self.address {
            Address::Service(name, _) => name.to_string(),
            Address::Url(servers) => servers.urls[0].to_string(),
        }
    }
}

/// Where a browser without a session is sent.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::routing) struct Login(String);

impl Login {
    /// Its path, unless it is a URL.
    pub(in crate::routing) fn local_path(&self) -> Option<&str> {
        self.0
            .split('?')
            .next()
            .filter(|path| path.starts_with('/'))
    }

    /// `url` and `uri` are those of the refused request.
    pub(in crate::routing) fn location(&self, url: &str, uri: &str) -> String {
        let encode =
            |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
        self.0
            .replace("{url}", &encode(url))
            .replace("{uri}", &encode(&local_reference(uri)))
    }
}

/// The same page, in a spelling that no login page can take for another site, as it could `//a.test`.
fn local_reference(uri: &str) -> String {
    let (path, query) = uri.split_at(uri.find('?').unwrap_or(uri.len()));
    let mut reference = format!("/{}", path.trim_start_matches(['/', '\\']));

    // oauth2-proxy drops a return path that has `//`, `/./` or `/../`, also in its query.
    for part in query.replace('\\', "%5C").split_inclusive('/') {
        match part.strip_suffix('/') {
            Some(dots @ ("" | "." | "..")) => reference.extend([dots, "%2F"]),
            _ => reference.push_str(part),
        }
    }
    reference
}

impl FromText for Login {
    const EXPECTED: &'static str = "a percent-encoded path or URL, with {uri} or {url} only in its \
        query, such as /oauth2/start?rd={uri}";

    fn from_text(text: &str) -> Option<Self> {
        let login = Self(text.to_owned());
        let example = login.location("", "");
        let before_query = text.split('?').next()?;
        let is_path = text.starts_with('/') && !text.starts_with("//");
        let is_valid = (is_path || BaseUrl::split(before_query).is_some())
            && !before_query.contains('{')
            && !example.contains(['{', '}', '$'])
            && example.bytes().all(|byte| byte.is_ascii_graphic());
        is_valid.then_some(login)
    }
}

/// The setting as it is written.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum AuthRequestSetting {
    #[default]
    Absent,
    /// The route is an intended exception to wider ones.
    Off,
    On(Box<AuthRequest>),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Fields {
    /// The service in the registry that is asked. Either this or `url` is required.
    ///
    /// Default: none
    ///
    /// Example: `{ service: login, path: /check }`
    service: Option<Parsed<ServiceName>>,
    /// A server outside the registry that is asked, or a list of servers. A query belongs in `path`.
    ///
    /// Default: none
    ///
    /// Example: `{ url: "http://127.0.0.1:4180/oauth2/auth" }`
    url: Option<Urls>,
    /// The certificates in PEM format that are trusted for a `url` with `https`.
    ///
    /// Default: the system's CAs
    ///
    /// Example: `{ url: "https://10.0.0.7/check", trust: "${LOGIN_CA}" }`
    trust: Option<Trust>,
    /// The path of the question, which can have a query. It follows the path of `url`.
    ///
    /// Default: none; required unless `url` has a path
    ///
    /// Example: `{ service: login, path: "/check?group=staff" }`
    #[serde(default)]
    path: String,
    /// The headers of the answer that the upstream gets. No client can send them, on any route.
    ///
    /// Default: none
    ///
    /// Example: `{ service: login, path: /check, headers: [x-customer] }`
    #[serde(default)]
    headers: ParsedList<HeaderName>,
    /// `http`, for a `service` whose registration names no protocol.
    ///
    /// Default: the registered protocol
    ///
    /// Example: `{ service: login, path: /check, protocol: http }`
    protocol: Option<String>,
    /// Whether every client gets the body of a refusal. Otherwise, browsers get its HTML, and other
    /// clients the gateway's JSON.
    ///
    /// Default: `false`
    ///
    /// Example: `{ service: login, path: /check, pass-body: true }`
    #[serde(default)]
    pass_body: bool,
    /// The path or URL that browsers are sent to if the answer is 401. In its query, `{uri}` stands for
    /// the path and query of the request, and `{url}` for its whole URL.
    ///
    /// Default: none
    ///
    /// Example: `{ service: login, path: /check, login: "/sign-in?next={uri}" }`
    login: Option<Parsed<Login>>,
}

impl Fields {
    /// The error says what is expected.
    fn into_request(self) -> Result<AuthRequest, &'static str> {
        if self.trust.is_some() && !self.url.as_ref().is_some_and(Urls::has_https) {
            return Err("`trust` only with a `url` that starts with https://");
        }
        let scheme = match &self.protocol {
            None => None,
            Some(name) if name.eq_ignore_ascii_case("http") && self.service.is_some() => {
                Some(Scheme::Http)
            }
            Some(_) => return Err("`protocol` only as http, and with a `service`"),
        };

        let ends_in_slash = self.url.as_ref().is_some_and(|urls| urls.ends_in_slash);
        let (mut base, address) = match (self.service, self.url) {
            (Some(Parsed(name)), None) => (String::new(), Address::Service(name, scheme)),
            (None, Some(urls)) => (
                urls.path.clone(),
                Address::Url(urls.into_servers(self.trust, None)),
            ),
            _ => return Err("either `service` or `url`"),
        };

        // Django and others answer `/check` with a redirect to `/check/`.
        if ends_in_slash && !base.is_empty() && self.path.is_empty() {
            base.push('/');
        }

        // There is no default: the start page of most services answers everyone with 200.
        let is_path =
            (self.path.is_empty() || self.path.starts_with('/')) && !self.path.contains(['{', '$']);
        let target = (base + &self.path).parse().ok().filter(|_| is_path);
        Ok(AuthRequest {
            address,
            target: target
                .ok_or("a `path` with a leading slash and no placeholders, such as /check")?,
            headers: self.headers.0,
            passes_body: self.pass_body,
            login: self.login.map(|Parsed(login)| login),
        })
    }
}

impl<'de> Deserialize<'de> for AuthRequestSetting {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(TableOrOff)
    }
}

struct TableOrOff;

impl<'de> Visitor<'de> for TableOrOff {
    type Value = AuthRequestSetting;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table such as { service: login, path: /check }, or off")
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        self.visit_str(&value.to_string())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Self::Value, E> {
        match text.to_ascii_lowercase().as_str() {
            "off" | "false" => Ok(AuthRequestSetting::Off),
            _ => Err(E::invalid_value(Unexpected::Str("…"), &self)),
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Self::Value, A::Error> {
        let fields = Fields::deserialize(MapAccessDeserializer::new(table))?;
        let request = fields.into_request().map_err(invalid::<A::Error>)?;
        Ok(AuthRequestSetting::On(request.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn return_path_stays_on_the_site() {
        for (uri, expected) in [
            ("/", "/"),
            ("/a/b?c=d", "/a/b?c=d"),
            ("//other.test/x", "/other.test/x"),
            ("/\\/other.test/x", "/other.test/x"),
            ("/a?u=https://b.test/c", "/a?u=https:/%2Fb.test/c"),
            ("/a?f=b/../c/./d", "/a?f=b/..%2Fc/.%2Fd"),
            ("/a?f=b\\..\\c", "/a?f=b%5C..%5Cc"),
        ] {
            assert_eq!(local_reference(uri), expected);
        }
    }
}
