//! [`Endpoint`]: the address of a listener, `scheme://host:port`.

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr},
    str::FromStr,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

use crate::{Error, Result};

/// The protocol of an endpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scheme {
    /// HTTP without TLS.
    Http,
    /// HTTP over TLS.
    Https,
    /// gRPC without TLS.
    Grpc,
    /// gRPC over TLS.
    Grpcs,
}

impl Scheme {
    /// The scheme as written in an endpoint.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Https => "https",
            Self::Grpc => "grpc",
            Self::Grpcs => "grpcs",
        }
    }

    /// Whether the endpoint uses TLS.
    pub fn is_secure(self) -> bool {
        matches!(self, Self::Https | Self::Grpcs)
    }

    /// The scheme for the URI of an HTTP request: `http` or `https`.
    pub fn as_http(self) -> &'static str {
        match self.is_secure() {
            true => "https",
            false => "http",
        }
    }

    /// The same protocol with TLS.
    pub fn secure(self) -> Self {
        match self {
            Self::Http | Self::Https => Self::Https,
            Self::Grpc | Self::Grpcs => Self::Grpcs,
        }
    }

    /// Whether the endpoint speaks gRPC.
    pub fn is_grpc(self) -> bool {
        matches!(self, Self::Grpc | Self::Grpcs)
    }
}

/// Where an instance listens: `scheme://host:port`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Endpoint {
    /// The protocol.
    pub scheme: Scheme,
    /// A host name or IP address. IPv6 addresses are stored without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Endpoint {
    /// `host:port`, with brackets around an IPv6 address. Discovery uses it to recognise the same
    /// instance in several layouts.
    pub fn address(&self) -> String {
        self.for_client().address()
    }

    pub(crate) fn for_client(&self) -> catena_http_client::Endpoint<'_> {
        catena_http_client::Endpoint {
            scheme: self.scheme.as_str(),
            is_secure: self.scheme.is_secure(),
            host: self.host.as_str().into(),
            port: self.port,
        }
    }

    /// Whether a caller can connect to it: the host is not 0.0.0.0 or ::, and the port is not 0.
    pub(crate) fn is_callable(&self) -> bool {
        let ip: Option<IpAddr> = self.host.parse().ok();
        self.port != 0 && !ip.is_some_and(|ip| ip.is_unspecified())
    }

    /// Parses `host:port`. An IPv6 address has brackets, and may have a zone: `[fe80::1%eth0]:80`.
    pub fn at(scheme: Scheme, address: &str) -> Result<Self> {
        let bad = || Error::BadEndpoint(address.chars().take(ADDRESS_SHOWN).collect());
        let (host, port) = address.rsplit_once(':').ok_or_else(bad)?;
        let bracketed = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'));

        // Callers build URIs from endpoints, so everything accepted here must be valid in a URI.
        let is_plain = |text: &str| {
            let mut bytes = text.bytes();
            bytes.all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
        };

        let is_valid = match bracketed {
            Some(host) => {
                let (ip, zone) = host.split_once('%').unwrap_or((host, ""));
                ip.parse::<Ipv6Addr>().is_ok() && is_plain(zone)
            }
            None => !host.is_empty() && is_plain(host),
        };
        if !is_valid || host.len() > HOST_BYTES_MAX {
            return Err(bad());
        }

        let host = bracketed.unwrap_or(host);
        Ok(Self {
            scheme,
            host: host.to_owned(),
            port: port.parse().map_err(|_not_a_port| bad())?,
        })
    }
}

/// The longest host name in DNS.
const HOST_BYTES_MAX: usize = 253;

/// How many characters of an invalid address an error message contains.
const ADDRESS_SHOWN: usize = 80;

impl FromStr for Endpoint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let bad = || Error::BadEndpoint(text.chars().take(ADDRESS_SHOWN).collect());
        let (scheme, address) = text.split_once("://").ok_or_else(bad)?;
        let schemes = [Scheme::Http, Scheme::Https, Scheme::Grpc, Scheme::Grpcs];
        let scheme = schemes.into_iter().find(|known| known.as_str() == scheme);
        Self::at(scheme.ok_or_else(bad)?, address).map_err(|_address| bad())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", self.scheme.as_str(), self.address())
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Endpoint {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Endpoint {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_text_round_trips() {
        for text in [
            "grpc://10.0.0.3:50051",
            "https://a.example:443",
            "http://[::1]:80",
            "http://[fe80::1%eth0]:80",
            "grpcs://h_1:1",
        ] {
            let endpoint: Endpoint = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), text);
        }

        for bad in [
            "",
            "10.0.0.3:50051",
            "ftp://a:1",
            "grpc://a",
            "grpc://:1",
            "grpc://a:65536",
            "grpc://::1:80",
            "grpc://[a]:1",
            "grpc://[a:b]:1",
            "grpc://a b:1",
            "grpc://a%b:1",
            "http://a:1/x",
        ] {
            let error = bad.parse::<Endpoint>().unwrap_err();
            assert_eq!(error.reason(), "BAD_ENDPOINT", "{bad}");
        }
    }
}
