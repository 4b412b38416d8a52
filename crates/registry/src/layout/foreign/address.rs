//! [`Address`]: `host:port`, with or without a protocol.

use std::net::IpAddr;

use crate::{Endpoint, Scheme, layout::kratos};

/// Prefixes that name the transport, but not the protocol.
const TRANSPORTS: [&str; 3] = ["tcp://", "tcp@", "http@"];

/// The address of an instance.
#[derive(Clone, Debug)]
pub(super) struct Address {
    pub(super) scheme: Option<Scheme>,
    pub(super) host: String,
    pub(super) port: u16,
}

impl Address {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let without_transport = TRANSPORTS.iter().find_map(|name| text.strip_prefix(name));
        let text = without_transport.unwrap_or(text);

        let has_scheme = text.contains("://");
        let endpoint = if has_scheme {
            kratos::endpoint(text)?
        } else if text.starts_with(':') {
            // Go dials its own machine if the host is missing, as it does for this address.
            Endpoint::at(Scheme::Grpc, &format!("0.0.0.0{text}")).ok()?
        } else {
            Endpoint::at(Scheme::Grpc, text).ok()?
        };

        let is_time_of_day = endpoint.host.bytes().all(|byte| byte.is_ascii_digit());
        (!is_time_of_day).then_some(Self {
            scheme: has_scheme.then_some(endpoint.scheme),
            host: endpoint.host,
            port: endpoint.port,
        })
    }

    /// Whether the text can only have been an address. `user:7` may also be the id of a record.
    pub(super) fn is_unambiguous(&self) -> bool {
        self.scheme.is_some()
            || self.host == "localhost"
            || self.host.contains('.')
            || self.host.parse::<IpAddr>().is_ok()
    }

    pub(super) fn is_same(&self, other: &Self) -> bool {
        self.host == other.host && self.port == other.port
    }

    pub(super) fn endpoint(&self, scheme: Scheme) -> Endpoint {
        Endpoint {
            scheme,
            host: self.host.clone(),
            port: self.port,
        }
    }
}
