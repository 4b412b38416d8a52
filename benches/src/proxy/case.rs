//! [`Case`]: a kind of request, and the goal for it.

use clap::ValueEnum;

use super::Proxy;

/// The small response of the HTTP upstream.
pub(super) const SMALL_BODY: &str = r#"{"id":1,"name":"Alice"}"#;

/// The length of the large response of the HTTP upstream.
pub(super) const LARGE_BYTES: usize = 64 * 1024;

/// The body of the gRPC request and of its response: `SmallMessage { id: 1, name: "Alice" }` of
/// `tests/peers/grpc-gateway/echo.proto`, after the prefix with its length.
pub(super) const GRPC_BODY: &[u8] = b"\0\0\0\0\x09\x08\x01\x12\x05Alice";

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Case {
    /// Small JSON
    Small,
    /// 64 KiB
    Large,
    /// Small JSON, with a token and a rate limit
    Token,
    /// 64 KiB, with a token and a rate limit
    TokenLarge,
    /// Small JSON, over TLS
    Tls,
    /// Small JSON, with HTTP/2 over TLS
    Http2,
    /// gRPC, passed through
    Grpc,
    /// REST, translated to gRPC
    RestToGrpc,
    /// The small response, with an access log in the format `combined`.
    Logged,
    /// The small response from a file.
    File,
    /// The requests of [`super::work`], to an upstream of their own.
    #[value(skip)]
    Application,
    /// The same over TLS.
    #[value(skip)]
    ApplicationWithTls,
}

impl Case {
    /// The name in tables.
    pub(crate) fn title(self) -> &'static str {
        match self {
            Case::Small => "small JSON",
            Case::Logged => "small JSON, access log",
            Case::File => "small file",
            Case::Large => "64 KiB",
            Case::Token => "small JSON, token and rate limit",
            Case::TokenLarge => "64 KiB, token and rate limit",
            Case::Tls => "small JSON, TLS",
            Case::Http2 => "small JSON, HTTP/2 over TLS",
            Case::Grpc => "gRPC passed through",
            Case::RestToGrpc => "REST to gRPC",
            Case::Application | Case::ApplicationWithTls => "other work",
        }
    }

    /// The proxies that are measured.
    pub(crate) fn proxies(self) -> &'static [Proxy] {
        match self {
            Case::Token
            | Case::TokenLarge
            | Case::Logged
            | Case::File
            | Case::Application
            | Case::ApplicationWithTls => &[Proxy::Catena, Proxy::Nginx],
            Case::RestToGrpc => &[Proxy::Catena, Proxy::GrpcGateway],
            Case::Small => &[
                Proxy::Catena,
                Proxy::Traced,
                Proxy::Nginx,
                Proxy::Haproxy,
                Proxy::Envoy,
                Proxy::Caddy,
                Proxy::Traefik,
            ],
            Case::Large | Case::Tls | Case::Http2 => &[
                Proxy::Catena,
                Proxy::Nginx,
                Proxy::Haproxy,
                Proxy::Envoy,
                Proxy::Caddy,
                Proxy::Traefik,
            ],
            Case::Grpc => &[Proxy::Catena, Proxy::Nginx, Proxy::Haproxy, Proxy::Envoy],
        }
    }

    /// The path and query of the request.
    pub(super) fn path(self) -> &'static str {
        match self {
            Case::File => "/small.json",
            Case::Large | Case::TokenLarge => "/api/large",
            Case::Grpc => "/echo.Echo/Small",
            Case::RestToGrpc => "/v1/small/1?name=Alice",
            _ => "/api/small",
        }
    }

    /// Whether `body` is the correct response.
    pub(super) fn expects(self, body: &[u8]) -> bool {
        match self {
            Case::Large | Case::TokenLarge => body.len() == LARGE_BYTES,
            Case::Grpc => body == GRPC_BODY,
            // Catena wraps the message in its envelope, and grpc-gateway adds spaces at random.
            Case::RestToGrpc => String::from_utf8_lossy(body).contains(r#""Alice""#),
            _ => body == SMALL_BODY.as_bytes(),
        }
    }

    /// Whether Catena checks a token and applies a rate limit.
    pub(super) fn has_token(self) -> bool {
        matches!(self, Case::Token | Case::TokenLarge)
    }

    /// Whether clients use TLS.
    pub(super) fn has_tls(self) -> bool {
        matches!(self, Case::Tls | Case::Http2 | Case::ApplicationWithTls)
    }

    /// Whether clients use HTTP/2.
    pub(super) fn has_http2(self) -> bool {
        matches!(self, Case::Http2 | Case::Grpc)
    }

    /// Whether the upstream is the gRPC service.
    pub(super) fn calls_grpc(self) -> bool {
        matches!(self, Case::Grpc | Case::RestToGrpc)
    }
}
