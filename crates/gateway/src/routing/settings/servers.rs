//! [`Servers`]: the settings `url` and `trust`.

use std::{
    fmt,
    hash::{Hash, Hasher},
};

use catena_registry::{ServiceName, channel::Roots};
use catena_util::de::{invalid, value};
use http::uri::PathAndQuery;
use serde::{
    Deserialize, Deserializer,
    de::{
        Error, SeqAccess, Visitor,
        value::{SeqAccessDeserializer, StrDeserializer},
    },
};

use super::BaseUrl;
use crate::parsed::{FromText, Parsed};

/// The service name of all servers without a `name`, in errors and in `upstreams`.
pub(crate) const EXTERNAL: &str = "external-server";

/// Servers outside the registry, which share the requests of a route.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::routing) struct Servers {
    /// At least one, and all are different.
    pub(in crate::routing) urls: Vec<BaseUrl>,
    /// The certificates that are trusted for `https`.
    pub(in crate::routing) roots: Roots,
    /// Their name in `upstreams` and in metrics.
    pub(in crate::routing) name: Option<ServiceName>,
}

impl Hash for Servers {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.urls.hash(state);
    }
}

/// The setting `url`: one URL, or a list of URLs with the same path.
pub(super) struct Urls {
    urls: Vec<BaseUrl>,
    /// Without a trailing slash.
    pub(super) path: String,
    /// Whether the path was written with one.
    pub(super) ends_in_slash: bool,
}

impl Urls {
    pub(super) fn has_https(&self) -> bool {
        self.urls.iter().any(BaseUrl::is_secure)
    }

    pub(super) fn into_servers(self, trust: Option<Trust>, name: Option<ServiceName>) -> Servers {
        Servers {
            name,
            urls: self.urls,
            roots: trust.map_or(Roots::System, |Trust(roots)| roots),
        }
    }
}

impl FromText for Urls {
    const EXPECTED: &'static str = "a URL that starts with the scheme http:// or https:// and has no user, query or parameter, such as https://shop.example.com/v1; the query of an `auth-request` belongs in its `path`";

    fn from_text(text: &str) -> Option<Self> {
        let (url, path) = BaseUrl::split(text)?;
        let path = path.trim_end_matches('/');
        let is_valid = path.is_empty()
            || (path.is_ascii()
                // Two URLs in one text, instead of a list.
                && !path.contains("://")
                && !path.contains(['?', '#', '{', '}', '*'])
                && PathAndQuery::try_from(path).is_ok());
        is_valid.then(|| Self {
            urls: vec![url],
            path: path.to_owned(),
            ends_in_slash: text.ends_with('/'),
        })
    }
}

impl<'de> Deserialize<'de> for Urls {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(UrlOrList)
    }
}

struct UrlOrList;

impl<'de> Visitor<'de> for UrlOrList {
    type Value = Urls;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a URL such as https://shop.example.com, or a list of URLs")
    }

    fn visit_str<E: Error>(self, url: &str) -> Result<Urls, E> {
        let Parsed(urls) = Parsed::deserialize(StrDeserializer::<E>::new(url))?;
        Ok(urls)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Urls, A::Error> {
        let list = Vec::<Parsed<Urls>>::deserialize(SeqAccessDeserializer::new(list))?;
        let mut list = list.into_iter().map(|Parsed(one)| one);
        let Some(mut all) = list.next() else {
            return Err(invalid("at least one URL"));
        };

        for next in list {
            if next.path != all.path {
                return Err(invalid("the same path in all URLs"));
            }
            if next.urls.iter().any(|url| all.urls.contains(url)) {
                return Err(invalid("each URL only once"));
            }
            all.urls.extend(next.urls);
        }
        Ok(all)
    }
}

/// The setting `trust`.
pub(super) struct Trust(Roots);

impl<'de> Deserialize<'de> for Trust {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        const EXPECTED: &str = "the text of certificates in PEM format";
        let pem: String = value(from, EXPECTED)?;
        let roots = Roots::from_pem(&pem).map(Self);
        roots.map_err(|cause| invalid(&format!("{EXPECTED} ({cause})")))
    }
}
