//! [`Resource`]: an encoded message of xDS, and helpers for the types that all messages use.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use envoy_types::{
    pb::{
        envoy::{
            config::core::v3::{
                Address, AggregatedConfigSource, ApiVersion, ConfigSource, SocketAddress, address,
                config_source::ConfigSourceSpecifier, socket_address::PortSpecifier,
            },
            r#type::matcher::v3::{RegexMatcher, StringMatcher, string_matcher::MatchPattern},
        },
        google::protobuf::{self, Any, UInt32Value},
    },
    util::pack_any,
};
use prost::Name;

use super::message::message;

/// The types of resources, in the order in which a proxy needs them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Clusters,
    Endpoints,
    Secrets,
    Listeners,
    Routes,
}

impl Kind {
    pub(super) const ALL: [Self; 5] = [
        Self::Clusters,
        Self::Endpoints,
        Self::Secrets,
        Self::Listeners,
        Self::Routes,
    ];

    #[rustfmt::skip]
    pub(super) fn type_url(self) -> &'static str {
        match self {
            Self::Clusters => "type.googleapis.com/envoy.config.cluster.v3.Cluster",
            Self::Endpoints => "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment",
            Self::Secrets => "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret",
            Self::Listeners => "type.googleapis.com/envoy.config.listener.v3.Listener",
            Self::Routes => "type.googleapis.com/envoy.config.route.v3.RouteConfiguration",
        }
    }
}

/// Who calls a service, and how. Each has a cluster of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ClientKind {
    EnvoyHttp,
    EnvoyGrpc,
    /// A gRPC client without a proxy.
    Grpc,
}

impl ClientKind {
    /// The name of the cluster and of its endpoints. Names of services have no `|`.
    pub(super) fn cluster(self, service: &str) -> String {
        match self {
            Self::EnvoyHttp => format!("{service}|http"),
            Self::EnvoyGrpc => format!("{service}|grpc"),
            Self::Grpc => format!("{service}|xds"),
        }
    }
}

#[derive(Debug)]
pub(super) struct Resource {
    pub(super) kind: Kind,
    pub(super) name: String,
    encoded: Any,
    /// The fields that it has in common with the resources of other proxies.
    shared: Option<Arc<Self>>,
    /// Equal for equal content, as long as each map in the message has at most one entry.
    pub(super) hash: u64,
}

impl Resource {
    pub(super) fn new(kind: Kind, name: &str, message: impl Name) -> Arc<Self> {
        Self::with_shared(kind, name, message, None)
    }

    pub(super) fn with_shared(
        kind: Kind,
        name: &str,
        message: impl Name,
        shared: Option<Arc<Self>>,
    ) -> Arc<Self> {
        let (encoded, mut hasher) = (pack_any(message), DefaultHasher::new());
        (&encoded.value, shared.as_ref().map(|it| it.hash)).hash(&mut hasher);
        Arc::new(Self {
            kind,
            name: name.to_owned(),
            encoded,
            shared,
            hash: hasher.finish(),
        })
    }

    /// In protobuf, two messages in a row are one message with the fields of both.
    pub(super) fn to_any(&self) -> Any {
        let mut whole = self.encoded.clone();
        if let Some(shared) = &self.shared {
            whole.value.extend_from_slice(&shared.encoded.value);
        }
        whole
    }
}

/// Fetches over the same stream, with no timeout, so Envoy never uses a listener before its rules arrive.
pub(super) fn ads() -> Option<ConfigSource> {
    Some(message!(ConfigSource {
        config_source_specifier: Some(
            ConfigSourceSpecifier::Ads(AggregatedConfigSource::default())
        ),
        resource_api_version: ApiVersion::V3.into(),
        initial_fetch_timeout: duration(Duration::ZERO),
    }))
}

pub(super) fn duration(time: Duration) -> Option<protobuf::Duration> {
    Some(message!(protobuf::Duration {
        seconds: time.as_secs().cast_signed(),
        nanos: time.subsec_nanos().cast_signed(),
    }))
}

pub(super) fn number(value: u32) -> Option<UInt32Value> {
    Some(message!(UInt32Value { value }))
}

pub(super) fn socket_address(address: SocketAddr) -> Option<Address> {
    Some(message!(Address {
        address: Some(address::Address::SocketAddress(message!(SocketAddress {
            address: address.ip().to_string(),
            port_specifier: Some(PortSpecifier::PortValue(address.port().into())),
        }))),
    }))
}

pub(super) fn regex(source: &str) -> RegexMatcher {
    message!(RegexMatcher {
        regex: source.to_owned(),
    })
}

pub(super) fn text_matcher(pattern: MatchPattern) -> StringMatcher {
    message!(StringMatcher {
        match_pattern: Some(pattern),
        ignore_case: false,
    })
}

/// Matches the SPIFFE id of a service. The authority signs only ids of its own namespace.
pub(super) fn identity_matcher(service: &str) -> StringMatcher {
    text_matcher(MatchPattern::Suffix(format!("/svc/{service}")))
}
