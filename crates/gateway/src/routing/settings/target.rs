//! [`Target`]: where the requests of a route go.

use std::{collections::BTreeMap, fmt};

use catena_registry::{Endpoint, Scheme, ServiceName, balance::Selector};
use catena_transcode::GrpcMethod;
use catena_util::de::Weight;
use http::{Uri, uri::PathAndQuery};
use serde::{
    Deserialize, Deserializer,
    de::{
        self, MapAccess, Visitor,
        value::{MapAccessDeserializer, StrDeserializer},
    },
};

use super::Servers;
use crate::{
    parsed::{FromText, Parsed},
    routing::{files::Folder, reply::Reply},
};

/// Where the requests of a route go.
#[derive(Clone, Debug)]
pub(in crate::routing) enum Target {
    /// Services in the registry. At least one has a weight above 0.
    Services(Vec<WeightedService>),
    /// Servers outside the registry.
    Url(Servers),
    /// A gRPC method, which is called with JSON.
    Grpc(GrpcMethod),
    /// The gRPC methods of a service that have annotations `google.api.http`, called with JSON.
    Annotated(ServiceName),
    Folder(Folder),
    Reply(Reply),
}

impl Target {
    /// The registered services that get requests.
    pub(in crate::routing) fn called_services(&self) -> Vec<ServiceName> {
        match self {
            Self::Services(services) => {
                let used = services.iter().filter(|it| it.weight > 0);
                used.map(|it| it.name.clone()).collect()
            }
            Self::Grpc(method) => Vec::from_iter(ServiceName::lenient(&method.service).ok()),
            Self::Annotated(name) => vec![name.clone()],
            Self::Url(_) | Self::Folder(_) | Self::Reply(_) => Vec::new(),
        }
    }

    /// Whether both have a service or a server in common.
    pub(in crate::routing) fn overlaps(&self, other: &Self) -> bool {
        if let (Self::Url(own), Self::Url(other)) = (self, other) {
            return own.urls.iter().any(|url| other.urls.contains(url));
        }
        let names = other.service_names();
        self.service_names().iter().any(|name| names.contains(name))
    }

    /// The names of its services, or the URLs of its servers.
    pub(in crate::routing) fn upstreams(&self) -> Vec<String> {
        match self {
            Self::Url(servers) => servers.urls.iter().map(BaseUrl::to_string).collect(),
            _ => self
                .service_names()
                .into_iter()
                .map(str::to_owned)
                .collect(),
        }
    }

    /// The servers of a `url` that has a `name`, with that name.
    pub(super) fn named_servers(&self) -> Option<(&str, &Servers)> {
        match self {
            Self::Url(servers) => Some((servers.name.as_ref()?.as_str(), servers)),
            _ => None,
        }
    }

    pub(in crate::routing) fn service_names(&self) -> Vec<&str> {
        match self {
            Self::Services(services) => services.iter().map(|it| it.name.as_str()).collect(),
            Self::Url(_) | Self::Folder(_) | Self::Reply(_) => Vec::new(),
            Self::Grpc(method) => vec![method.service.as_str()],
            Self::Annotated(service) => vec![service.as_str()],
        }
    }
}

/// A service, with its weight and the selection of its instances.
#[derive(Clone, Debug)]
pub(in crate::routing) struct WeightedService {
    pub(in crate::routing) name: ServiceName,
    /// The share of requests, relative to the weights of the other services.
    pub(in crate::routing) weight: u32,
    pub(in crate::routing) selector: Selector,
}

impl WeightedService {
    /// All instances of a service.
    pub(super) fn new(name: ServiceName) -> Self {
        Self {
            name,
            weight: 1,
            selector: Selector::default(),
        }
    }
}

/// Reads the setting `services`.
pub(super) fn services<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<Vec<WeightedService>>, D::Error> {
    let Some(entries) = Option::<Vec<Entry>>::deserialize(from)? else {
        return Ok(None);
    };
    let written = Vec::from_iter(entries.iter().map(|entry| entry.weight));
    let weights = Weight::resolve::<D::Error>(&written)?;
    let service = |(Entry { name, selector, .. }, weight)| WeightedService {
        name,
        weight,
        selector,
    };
    Ok(Some(
        entries.into_iter().zip(weights).map(service).collect(),
    ))
}

/// An entry of `services`, as it is written.
#[derive(Debug)]
struct Entry {
    name: ServiceName,
    weight: Weight,
    selector: Selector,
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(NameOrTable)
    }
}

/// An entry of `services` that is a table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Fields {
    /// The service in the registry.
    ///
    /// Default: required
    ///
    /// Example: `{ name: shop }`
    name: Parsed<ServiceName>,
    /// Its share of the requests, relative to the other entries. An entry with 0 gets requests only if
    /// the others have no instance.
    ///
    /// Default: 1
    ///
    /// Example: `{ name: shop, weight: 8 }`
    weight: Option<Weight>,
    /// Selects the instances with this version.
    ///
    /// Default: all versions
    ///
    /// Example: `{ name: shop, version: "2.0" }`
    version: Option<String>,
    /// Selects the instances with these labels.
    ///
    /// Default: none
    ///
    /// Example: `{ name: shop, labels: { track: canary } }`
    #[serde(default)]
    labels: BTreeMap<String, String>,
}

/// Reads an entry of `services`.
struct NameOrTable;

impl<'de> Visitor<'de> for NameOrTable {
    type Value = Entry;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a service, or a table such as { name: shop, weight: 8 }")
    }

    fn visit_str<E: de::Error>(self, name: &str) -> Result<Entry, E> {
        let Parsed(name) = Parsed::deserialize(StrDeserializer::<E>::new(name))?;
        Ok(Entry {
            name,
            weight: Weight::Relative(1),
            selector: Selector::default(),
        })
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Entry, A::Error> {
        let Fields {
            name: Parsed(name),
            weight,
            version,
            labels,
        } = Fields::deserialize(MapAccessDeserializer::new(table))?;
        Ok(Entry {
            name,
            weight: weight.unwrap_or(Weight::Relative(1)),
            selector: Selector {
                version,
                labels,
                ..Selector::default()
            },
        })
    }
}

/// A service in the registry, or servers outside of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::routing) enum Address {
    /// With the scheme that a route assumes for all instances.
    Service(ServiceName, Option<Scheme>),
    Url(Servers),
}

/// A URL without a path: `https://shop.example.com`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::routing) struct BaseUrl(Endpoint);

impl BaseUrl {
    pub(super) fn is_secure(&self) -> bool {
        self.0.scheme.is_secure()
    }

    /// The address for HTTP and for gRPC requests.
    pub(in crate::routing) fn endpoints(&self) -> Vec<Endpoint> {
        let grpc = match self.is_secure() {
            true => Scheme::Grpcs,
            false => Scheme::Grpc,
        };
        let grpc = Endpoint {
            scheme: grpc,
            ..self.0.clone()
        };
        vec![self.0.clone(), grpc]
    }

    fn parse(text: &str) -> Option<Self> {
        let url: Uri = text.parse().ok()?;
        let (scheme, default_port) = match url.scheme_str()? {
            "http" => (Scheme::Http, 80),
            "https" => (Scheme::Https, 443),
            _ => return None,
        };

        let has_path = url.path_and_query().map(PathAndQuery::as_str) != Some("/");
        let authority = url.authority().filter(|_| !has_path)?;
        // A user name before the host is refused: it would have to be sent in a header, which is
        // not supported. `Authority::port` is not used, because it ignores an invalid port.
        let port: u16 = match authority.as_str().strip_prefix(authority.host())? {
            "" | ":" => default_port,
            port => port.strip_prefix(':')?.parse().ok()?,
        };
        let address = format!("{}:{port}", authority.host());
        Endpoint::at(scheme, &address).ok().map(Self)
    }

    /// Splits a URL before its path.
    pub(in crate::routing) fn split(url: &str) -> Option<(Self, &str)> {
        let host = url.find("://")? + "://".len();
        let length = url[host..].find(['/', '?', '#']);
        let (base, rest) = url.split_at(length.map_or(url.len(), |length| host + length));
        Some((Self::parse(base)?, rest))
    }

    /// Whether an endpoint has the same host and port. The schemes can differ, because services
    /// learn from `x-forwarded-proto` which one the client uses. So the default ports count as equal.
    pub(in crate::routing) fn has_address_of(&self, endpoint: &Endpoint) -> bool {
        let ports = [self.0.port, endpoint.port];
        let is_same_port =
            ports[0] == ports[1] || ports.iter().all(|port| [80, 443].contains(port));
        is_same_port && self.0.host.eq_ignore_ascii_case(&endpoint.host)
    }
}

impl fmt::Display for BaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The value of the setting `grpc`.
pub(super) enum GrpcTarget {
    /// The method with this name: `package.Service/Method`.
    Method(String),
    /// All methods with an annotation `google.api.http`.
    Annotated,
}

/// The text for [`GrpcTarget::Annotated`].
const ANNOTATED: &str = "annotated";

impl FromText for GrpcTarget {
    const EXPECTED: &'static str = "a gRPC method such as package.Service/Method, or `annotated`";

    fn from_text(text: &str) -> Option<Self> {
        if text == ANNOTATED {
            return Some(Self::Annotated);
        }
        let name = text.trim_start_matches('/');
        let (service, method) = name.split_once('/')?;
        let is_name = |name: &str| {
            let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
            !name.is_empty() && name.chars().all(is_plain)
        };
        (is_name(service) && is_name(method)).then(|| Self::Method(name.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn entry_of_services_is_a_name_or_a_table() {
        for entry in [json!("shop"), json!({"name": "shop"})] {
            let service = Entry::deserialize(entry).unwrap();
            assert_eq!(
                (service.name.as_str(), service.weight),
                ("shop", Weight::Relative(1))
            );
        }
        let error = Entry::deserialize(json!(7)).unwrap_err();
        assert!(error.to_string().contains("or a table"), "{error}");
    }

    #[test]
    fn urls_have_no_path_no_user_and_a_valid_port() {
        for (text, url) in [
            (
                "https://shop.example.com",
                Some("https://shop.example.com:443"),
            ),
            ("http://127.0.0.1:8081/", Some("http://127.0.0.1:8081")),
            ("http://[::1]:80", Some("http://[::1]:80")),
            ("https://shop.example.com/v1", None),
            ("https://shop.example.com/?a=b", None),
            ("https://ann:secret@shop.example.com", None),
            ("https://shop.example.com:99999", None),
            ("https://shop.example.com:8O81", None),
            ("shop.example.com", None),
            ("ftp://shop.example.com", None),
        ] {
            let parsed = BaseUrl::parse(text).map(|url| url.to_string());
            assert_eq!(parsed.as_deref(), url, "{text}");
        }
    }

    #[test]
    fn urls_are_split_before_their_path() {
        for (url, expected) in [
            (
                "http://127.0.0.1:8081/a/?b=c",
                Some(("http://127.0.0.1:8081", "/a/?b=c")),
            ),
            (
                "https://shop.example.com?b",
                Some(("https://shop.example.com:443", "?b")),
            ),
            ("http://[::1]:80", Some(("http://[::1]:80", ""))),
            ("//shop.example.com/a", None),
            ("/a", None),
        ] {
            let split = BaseUrl::split(url).map(|(base, rest)| (base.to_string(), rest));
            let split = split.as_ref().map(|(base, rest)| (&**base, *rest));
            assert_eq!(split, expected, "{url}");
        }
    }

    #[test]
    fn grpc_methods_have_a_service() {
        assert!(GrpcTarget::from_text("shop.v1.Shop/GetItem").is_some());
        for text in ["GetItem", "shop.v1.Shop/", "a/b/c", "a b/c"] {
            assert!(GrpcTarget::from_text(text).is_none(), "{text}");
        }
    }
}
