//! [`Fields`]: the keys of one route.

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use catena_middleware::{client_address::Network, path::PathPattern};
use catena_registry::{Scheme, ServiceName};
use catena_util::de::quantity;
use http::HeaderName;
use serde::{Deserialize, Deserializer};

use super::{
    auth_request::AuthRequestSetting,
    calls::{Conventions, Idempotent, UnknownFields, claimed_fields},
    conditions::Host,
    header_changes::HeaderFields,
    rewrite::Rewrite,
    servers::{Trust, Urls},
    target::{GrpcTarget, WeightedService},
};
use crate::{
    invalid::method_names,
    parsed::{Parsed, ParsedList},
};

/// The settings as they are written. The reference is generated from the comments of these fields.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct Fields {
    /// The paths that the route is for. `{id}` or `:id` stands for one segment, and `{*rest}` or `**`
    /// at the end for everything below.
    ///
    /// Default: required
    ///
    /// Example: `{ path: "/items/{id}", service: shop }`
    pub(super) path: Parsed<PathPattern>,
    /// The host that a request must name. `*.example.com` stands for all subdomains. The port and
    /// letter case are ignored.
    ///
    /// Default: all hosts
    ///
    /// Example: `{ host: shop.example.com, path: /shop/**, service: shop }`
    pub(super) host: Option<ParsedList<Host>>,
    /// Like `host`, for a list.
    ///
    /// Default: all hosts
    ///
    /// Example: `{ hosts: [example.com, www.example.com], path: /shop/**, service: shop }`
    #[serde(default)]
    pub(super) hosts: ParsedList<Host>,
    /// The methods that the route is for. `GET` includes `HEAD`.
    ///
    /// Default: all methods
    ///
    /// Example: `{ path: /shop/**, service: shop, methods: [GET, POST] }`
    #[serde(default, deserialize_with = "method_names")]
    pub(super) methods: Vec<String>,
    /// Headers that a request must have, with exactly these values. To set a header, use
    /// `request-headers`.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, service: shop, headers: { x-canary: "1" } }`
    #[serde(default)]
    pub(super) headers: BTreeMap<String, String>,
    /// Cookies that a request must have, with exactly these values.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, service: shop, cookies: { beta: "yes" } }`
    #[serde(default)]
    pub(super) cookies: BTreeMap<String, String>,
    /// The service in the registry that gets the requests. A route needs one target: `service`,
    /// `services`, `url`, `folder`, `redirect` or `status`.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, service: shop }`
    pub(super) service: Option<Parsed<ServiceName>>,
    /// Several services that share the requests. Each is a name, or a table with the keys below.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, services: [shop, shop-next] }`
    #[serde(default, deserialize_with = "super::target::services")]
    pub(super) services: Option<Vec<WeightedService>>,
    /// A server outside the registry, or a list of servers. The path of the URL is put before the path
    /// of each request.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /files/**, url: "https://10.0.0.7:9000/v1" }`
    pub(super) url: Option<Urls>,
    /// The certificates in PEM format that are trusted for a `url` with `https`.
    ///
    /// Default: the system's CAs
    ///
    /// Example: `{ path: /files/**, url: "https://10.0.0.7", trust: "${FILES_CA}" }`
    pub(super) trust: Option<Trust>,
    /// The name of the servers in `url`. They then have metrics, and their own entry in
    /// `gateway.upstreams`.
    ///
    /// Default: none; all such servers count as `external-server`
    ///
    /// Example: `{ path: /files/**, url: "http://10.0.0.7", name: files }`
    pub(super) name: Option<Parsed<ServiceName>>,
    /// The gRPC method of `service` that is called with the JSON of the request, or `annotated` for all
    /// methods with the option `google.api.http`.
    ///
    /// Default: none; requests are passed on as they are
    ///
    /// Example: `{ path: /items, service: shop, grpc: shop.Shop/List }`
    pub(super) grpc: Option<Parsed<GrpcTarget>>,
    /// `http` or `grpc`: what the instances speak, if their registration omits it or is wrong.
    ///
    /// Default: the registered protocol
    ///
    /// Example: `{ path: /shop/**, service: shop, protocol: http }`
    pub(super) protocol: Option<Parsed<Scheme>>,
    /// Whether the upstream can take a `POST`, a `PATCH` or a gRPC call twice, so that the gateway may
    /// retry it. `with-key` applies only to requests with an `Idempotency-Key`.
    ///
    /// Default: `false`
    ///
    /// Example: `{ path: /payments, service: shop, idempotent: with-key }`
    pub(super) idempotent: Option<Idempotent>,
    /// With `grpc`: the fields of the message that are filled from claims of the token.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /items, service: shop, grpc: shop.Shop/List, from-token: { user_id: sub } }`
    #[serde(default, deserialize_with = "claimed_fields")]
    pub(super) from_token: Option<BTreeMap<String, String>>,
    /// With `grpc`: `ignore` or `refuse` the fields that the message lacks.
    ///
    /// Default: `ignore`
    ///
    /// Example: `{ path: /items, service: shop, grpc: shop.Shop/List, unknown-fields: refuse }`
    pub(super) unknown_fields: Option<Parsed<UnknownFields>>,
    /// With `grpc`: `gin` reads requests and writes responses as a Gin handler does.
    ///
    /// Default: protobuf's JSON format
    ///
    /// Example: `{ path: /items, service: shop, grpc: shop.Shop/List, conventions: gin }`
    pub(super) conventions: Option<Parsed<Conventions>>,
    /// With `grpc`: whether a response is wrapped in `code`, `message` and `data`.
    ///
    /// Default: `true`, or `false` with `conventions: gin`
    ///
    /// Example: `{ path: /items, service: shop, grpc: shop.Shop/List, envelope: false }`
    pub(super) envelope: Option<bool>,
    /// A service that gets a copy of each request. Its responses are dropped.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, service: shop, mirror: shop-next }`
    pub(super) mirror: Option<Parsed<ServiceName>>,
    /// The path that the upstream or the folder gets. It can use the parameters of `path`.
    ///
    /// Default: the path of the request
    ///
    /// Example: `{ path: "/items/{id}", service: shop, rewrite: "/v2/items/{id}" }`
    pub(super) rewrite: Option<Parsed<Rewrite>>,
    /// The timeout for the whole response.
    ///
    /// Default: none; the response must begin within `--gateway-response-timeout`
    ///
    /// Example: `{ path: /shop/**, service: shop, timeout: 5s }`
    pub(super) timeout: Option<Parsed<Duration>>,
    /// The size of the largest request body.
    ///
    /// Default: `--gateway-body-bytes-max`
    ///
    /// Example: `{ path: /shop/**, service: shop, body-bytes-max: 10MiB }`
    #[serde(default, deserialize_with = "byte_count")]
    pub(super) body_bytes_max: Option<NonZeroU64>,
    /// Whether the upstream gets the client's `Host`, in place of its own address.
    ///
    /// Default: `false`
    ///
    /// Example: `{ path: /shop/**, service: shop, preserve-host: true }`
    pub(super) preserve_host: Option<bool>,
    /// Whether a request body of unknown length is read first, so that the upstream gets a
    /// `Content-Length`. Turn it off for an upstream that answers while the body still arrives.
    ///
    /// Default: `true`
    ///
    /// Example: `{ path: /speech, service: shop, buffer-requests: false }`
    pub(super) buffer_requests: Option<bool>,
    /// Whether a request body in gzip is decompressed for the upstream.
    ///
    /// Default: `true`
    ///
    /// Example: `{ path: /shop/**, service: shop, decompress-requests: false }`
    pub(super) decompress_requests: Option<bool>,
    /// Whether responses may be compressed.
    ///
    /// Default: `true`
    ///
    /// Example: `{ path: /shop/**, service: shop, compress-responses: false }`
    pub(super) compress_responses: Option<bool>,
    /// Whether a request without `Accept-Language` gets the gateway's language.
    ///
    /// Default: `false`
    ///
    /// Example: `{ path: /shop/**, service: shop, default-language: true }`
    pub(super) default_language: Option<bool>,
    /// Whether only one region at a time serves the route. The other regions forward to it.
    ///
    /// Default: `false`
    ///
    /// Example: `{ path: /shop/**, service: shop, single-writer: true }`
    pub(super) single_writer: Option<bool>,
    /// The only IP addresses and networks that may use the route.
    ///
    /// Default: all clients
    ///
    /// Example: `{ path: /admin/**, service: shop, allow: [10.0.0.0/8] }`
    #[serde(default)]
    pub(super) allow: ParsedList<Network>,
    /// The IP addresses and networks that get 403, even if `allow` has them.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, service: shop, deny: [203.0.113.0/24] }`
    #[serde(default)]
    pub(super) deny: ParsedList<Network>,
    /// The service that decides whether a request may pass, as a table with the keys below. `off` opens
    /// a route inside such a route.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, service: shop, auth-request: { service: login, path: /check } }`
    #[serde(default)]
    pub(super) auth_request: AuthRequestSetting,
    /// The headers that clients may send on this route, although an `auth-request` sets them. The route's
    /// own `auth-request` and its upstream get the client's value, which nobody has verified.
    ///
    /// Default: none; such headers are removed on every route
    ///
    /// Example: `{ path: /blog/**, service: blog, pass-headers: [x-tenant] }`
    #[serde(default)]
    pub(super) pass_headers: ParsedList<HeaderName>,
    /// Changes to the headers for the upstream, as a table with the keys below. Values can have
    /// `{client}`, `{host}`, `{scheme}`, `{path}`, `{trace-id}` and the parameters of `path`.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, service: shop, request-headers: { set: { x-real-ip: "{client}" } } }`
    pub(super) request_headers: Option<HeaderFields>,
    /// Changes to the headers for the client, also those of the gateway's errors, as a table with the
    /// keys below.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /shop/**, service: shop, response-headers: { remove: [server] } }`
    pub(super) response_headers: Option<HeaderFields>,
    /// The folder whose files are served. It must be within `--gateway-folders`.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /**, folder: /srv/www/shop }`
    pub(super) folder: Option<String>,
    /// With `folder`: the file for paths that have none, as a single-page application needs it.
    ///
    /// Default: none
    ///
    /// Example: `{ path: /**, folder: /srv/www/shop, fallback: /index.html }`
    pub(super) fallback: Option<String>,
    /// With `folder`: whether `/about` can be `about.html`, and browsers get `404.html` for a missing
    /// file.
    ///
    /// Default: `true`, or `false` with `fallback`
    ///
    /// Example: `{ path: /**, folder: /srv/www/shop, html-pages: false }`
    pub(super) html_pages: Option<bool>,
    /// The path or URL that clients are sent to, with the same placeholders as `request-headers`. The
    /// query is appended unless it ends with `?`.
    ///
    /// Default: none
    ///
    /// Example: `{ path: "/blog/{id}", redirect: "/news/{id}" }`
    pub(super) redirect: Option<String>,
    /// The status of a fixed response, or of a `redirect`. A route with a 4xx status is a restriction.
    ///
    /// Default: none; for a `redirect`, 301 for `GET` and `HEAD`, and otherwise 308
    ///
    /// Example: `{ path: /actuator/**, status: 403 }`
    pub(super) status: Option<u16>,
    /// With `status`: the text of the response.
    ///
    /// Default: empty
    ///
    /// Example: `{ path: /ping.txt, status: 200, body: pong }`
    pub(super) body: Option<String>,
}

fn byte_count<'de, D: Deserializer<'de>>(from: D) -> Result<Option<NonZeroU64>, D::Error> {
    let parse = |text: &str| NonZeroU64::new(catena_text::bytes(text).ok()?);
    quantity(from, parse, "a number of bytes above 0, such as 1MiB")
}
