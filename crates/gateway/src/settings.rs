//! The settings of the gateway that have flags.

use std::{ops::RangeInclusive, path::PathBuf, time::Duration};

use catena_app::module::{Key, ModuleSettings, TypedKey, global_store, parse};
use catena_middleware::{
    Limits,
    admit::{body::BodyLimits, target::HeadLimits},
    observe::AccessFormat,
    serve::ConnectionLimits,
};
use catena_nacos::GRPC_PORT_OFFSET;
use catena_redis::RedisUrl;

use crate::routing::RouteOptions;

/// The range of `body-bytes-max`. Each request can use this much memory.
const BODY_BYTES: RangeInclusive<u64> = 1..=64 << 20;

/// The range of `url-bytes-max`. The crate `http` parses no URL of 64 KiB or more.
const URL_BYTES: RangeInclusive<u64> = 256..=65_000;

/// The range of `header-bytes-max`. Each connection can use twice this much memory.
const HEADER_BYTES: RangeInclusive<u64> = 1024..=1 << 20;

/// The range of `headers-max`. hyper reserves room for this many headers for each request.
const HEADERS: RangeInclusive<u64> = 16..=1000;

pub(crate) const START_PAGE: TypedKey<bool> = Key::boolean(
    "start-page",
    "Show browsers a public page at /, with links to the API and to the console of this process, \
     unless a route takes that path",
)
.typed();

pub(crate) const TLS_CERT: TypedKey<String> = Key::new(
    "tls-cert",
    "FILES",
    "Certificates, in PEM format; the gateway then serves only HTTPS. Clients get the one for \
     their host, or else the first. A renewed certificate needs no restart",
)
.typed();

pub(crate) const TLS_KEY: TypedKey<String> = Key::new(
    "tls-key",
    "FILES",
    "Keys of the certificates in --gateway-tls-cert, in the same order and in PEM format",
)
.typed();

pub(crate) const TLS_CLIENT_CA: TypedKey<String> = Key::new(
    "tls-client-ca",
    "FILE",
    "Require clients to present a certificate that is signed by the CA in this file, in PEM \
     format",
)
.typed();

const BODY_BYTES_MAX: TypedKey<u64> =
    Key::new("body-bytes-max", "BYTES", "Maximum size of a request body")
        .default("1048576")
        .parse(|text| parse::bytes(text, BODY_BYTES))
        .live()
        .typed();

const BODY_IDLE: TypedKey<Duration> = Key::duration(
    "body-idle",
    "60s",
    "Idle timeout for reading a request body",
)
.live()
.typed();

const URL_BYTES_MAX: TypedKey<usize> = Key::new(
    "url-bytes-max",
    "BYTES",
    "Maximum size of the path and query of a request",
)
.default("8192")
.parse(|text| parse::bytes(text, URL_BYTES))
.typed();

const HEADER_BYTES_MAX: TypedKey<usize> = Key::new(
    "header-bytes-max",
    "BYTES",
    "Maximum size of all header names and values of a request together",
)
.default("32768")
.parse(|text| parse::bytes(text, HEADER_BYTES))
.typed();

const HEADERS_MAX: TypedKey<usize> = Key::new(
    "headers-max",
    "NUMBER",
    "Maximum number of headers of a request",
)
.default("100")
.parse(|text| parse::number(text, "a number of headers", HEADERS))
.typed();

const REQUEST_TIMEOUT: TypedKey<Duration> = Key::duration(
    "request-timeout",
    "3s",
    "Timeout for a request, except long polling, streams and configured routes",
)
.live()
.typed();

pub(crate) const CALL_TIMEOUT: TypedKey<Duration> = Key::duration(
    "call-timeout",
    "2s",
    "Timeout for each call to the user service",
)
.live()
.typed();

const ADMIN_LISTEN: Key = Key::new(
    "admin-listen",
    "HOST:PORT",
    "Address of the admin port, with the configuration API, metrics and the targets for Prometheus; \
     on loopback and 1500 above the gateway's port unless set",
)
.parse(optional_address);

const NACOS: Key = Key::refused("nacos", |_| {
    Err(format!(
        "Nacos is served only on its own ports: remove this setting, and set \
         --gateway-nacos-listen HOST:PORT, or --nacos for port {NACOS_PORT}"
    ))
});

/// The cluster folders of 0.7.0 have this setting, with the value that now always holds.
const NACOS_SEPARATE_GROUPS: Key = Key::refused("nacos-separate-groups", |text| {
    match parse::boolean(text)?.as_str() {
        "true" => Ok("true".to_owned()),
        _ => Err("the groups of Nacos are always separate: remove this setting".to_owned()),
    }
});

/// The usual HTTP port of Nacos.
pub(crate) const NACOS_PORT: u16 = 8848;

const NACOS_LISTEN: Key = Key::new(
    "nacos-listen",
    "HOST:PORT",
    "Like --nacos, but at this address, with gRPC on its port + 1000",
)
.parse(nacos_address);

pub(crate) const REDIS: TypedKey<Option<String>> = Key::new(
    "redis",
    "URL",
    "Redis server for rate limits and verified tokens that all gateways share: \
     redis://:PASSWORD@HOST:PORT, or rediss://… for TLS",
)
.parse(redis_url)
.redact(catena_text::without_user)
.typed();

pub(crate) const REGION: TypedKey<Option<String>> = Key::new(
    "region",
    "NAME",
    "Region in which this gateway runs; routes with single-writer need it",
)
.parse(global_store::region_name)
.typed();

const BUILT_IN: Key = Key::new(
    "built-in",
    "NAMES",
    "Built-in services that the gateway has routes to: all, none, or some of user, chat, order, \
     inventory, payment and notification. `up` and `dev` start only these",
)
.default("all");

pub(crate) const ACME: TypedKey<Option<String>> = Key::new(
    "acme",
    "CA",
    "Get certificates for the hosts of routes from this CA, and accept its terms: letsencrypt, \
     letsencrypt-staging, or the URL of an ACME directory. Needs --config-keys",
)
.parse(catena_acme::directory_url)
.typed();

pub(crate) const ACME_CA: TypedKey<Option<String>> = Key::new(
    "acme-ca",
    "FILE",
    "CA that verifies the server in --gateway-acme, in PEM format; it replaces the system's CAs",
)
.typed();

pub(crate) const ACME_EAB: TypedKey<Option<String>> = Key::new(
    "acme-eab",
    "FILE",
    "File with ID:KEY, for a CA that requires external account binding",
)
.typed();

pub(crate) const ACME_EMAIL: TypedKey<Option<String>> = Key::new(
    "acme-email",
    "ADDRESS",
    "Email address for the account at the CA in --gateway-acme; some CAs require one",
)
.parse(email_address)
.typed();

pub(crate) const REDIRECT_LISTEN: TypedKey<Option<String>> = Key::new(
    "redirect-listen",
    "HOST:PORT",
    "Address for plain HTTP, which is redirected to HTTPS; with --gateway-acme, port 80 of the \
     gateway's host unless set",
)
.parse(optional_address)
.typed();

const FOLDERS: TypedKey<Vec<PathBuf>> = Key::new(
    "folders",
    "FOLDERS",
    "Folders from which routes may serve files, including subfolders",
)
.parse(folders)
.typed();

pub(crate) const ACCESS_LOG: TypedKey<Option<String>> = Key::new(
    "access-log",
    "FILE",
    "Write a line for every request to this file, or to stdout or stderr, in place of a sample in \
     the log of the process",
)
.typed();

pub(crate) const ACCESS_LOG_FORMAT: TypedKey<AccessFormat> = Key::new(
    "access-log-format",
    "FORMAT",
    "Format of --gateway-access-log: json, or combined as in nginx",
)
.default("json")
.parse(|text| parse::one_of(text, &["json", "combined"]))
.typed();

const HEADER_TIMEOUT: TypedKey<Duration> = Key::duration(
    "header-timeout",
    "60s",
    "Timeout for the TLS handshake and the headers of a request",
)
.typed();

const SEND_TIMEOUT: TypedKey<Duration> = Key::duration(
    "send-timeout",
    "60s",
    "Timeout for a client that reads nothing of a response",
)
.typed();

const KEEPALIVE_TIMEOUT: TypedKey<Duration> = Key::duration(
    "keepalive-timeout",
    "75s",
    "Timeout for an idle connection between two requests",
)
.typed();

const RESPONSE_TIMEOUT: TypedKey<Duration> = Key::duration(
    "response-timeout",
    "60s",
    "Timeout for an upstream to begin its HTTP response, if the route has no timeout",
)
.live()
.typed();

const UNREGISTERED_TIMEOUT: TypedKey<Duration> = Key::duration(
    "unregistered-timeout",
    "20s",
    "Timeout for a silent HTTP response or WebSocket whose instance is down or has left the \
     registry, but has not closed its port",
)
.live()
.typed();

pub(crate) const GLOBAL_ENDPOINTS: TypedKey<Option<String>> = global_store::ENDPOINTS.typed();

pub(crate) const SETTINGS: [Key; 32] = [
    ADMIN_LISTEN,
    BUILT_IN,
    START_PAGE.key,
    TLS_CERT.key,
    TLS_KEY.key,
    TLS_CLIENT_CA.key,
    ACME.key,
    ACME_CA.key,
    ACME_EAB.key,
    ACME_EMAIL.key,
    REDIRECT_LISTEN.key,
    FOLDERS.key,
    ACCESS_LOG.key,
    ACCESS_LOG_FORMAT.key,
    BODY_BYTES_MAX.key,
    BODY_IDLE.key,
    URL_BYTES_MAX.key,
    HEADER_BYTES_MAX.key,
    HEADERS_MAX.key,
    REQUEST_TIMEOUT.key,
    CALL_TIMEOUT.key,
    HEADER_TIMEOUT.key,
    SEND_TIMEOUT.key,
    KEEPALIVE_TIMEOUT.key,
    RESPONSE_TIMEOUT.key,
    UNREGISTERED_TIMEOUT.key,
    NACOS,
    NACOS_LISTEN,
    NACOS_SEPARATE_GROUPS,
    REDIS.key,
    REGION.key,
    GLOBAL_ENDPOINTS.key,
];

fn redis_url(text: &str) -> Result<String, String> {
    if !text.is_empty() {
        let checked = RedisUrl::from(text.to_owned()).check();
        checked.map_err(|error| error.to_string())?;
    }
    Ok(text.to_owned())
}

fn email_address(text: &str) -> Result<String, String> {
    // The address becomes a part of a `mailto:` URL.
    let is_plain = |part: &str| {
        !part.is_empty()
            && part
                .chars()
                .all(|c| c.is_ascii_graphic() && !"@,?:<>".contains(c))
    };
    let address = text.strip_prefix("mailto:").unwrap_or(text);
    match address.split_once('@') {
        Some((name, domain)) if is_plain(name) && is_plain(domain) => Ok(address.to_owned()),
        None if text.is_empty() => Ok(String::new()),
        Some(_) | None => Err("expected one email address, such as admin@example.com".to_owned()),
    }
}

fn optional_address(text: &str) -> Result<String, String> {
    match text {
        "" => Ok(String::new()),
        address => parse::listen_address(address),
    }
}

fn folders(text: &str) -> Result<String, String> {
    let is_too_wide = |folder: &str| {
        folder
            .split('/')
            .all(|name| matches!(name, "" | "." | ".."))
    };
    match catena_text::list(text).any(is_too_wide) {
        true => Err(
            "expected folders that have only public files, such as /srv/www; not the root or the \
             working directory"
                .to_owned(),
        ),
        false => Ok(text.to_owned()),
    }
}

/// Parses the address of the HTTP port for Nacos. Clients derive the gRPC port from it, so it
/// cannot be 0.
fn nacos_address(text: &str) -> Result<String, String> {
    let port_max = u16::MAX - GRPC_PORT_OFFSET;
    let is_valid = |port: &str| {
        port.parse()
            .is_ok_and(|port: u16| (1..=port_max).contains(&port))
    };
    match text.rsplit_once(':') {
        None if text.is_empty() => Ok(String::new()),
        Some(("", port)) if is_valid(port) => Ok(format!("0.0.0.0:{port}")),
        Some((_, port)) if is_valid(port) => Ok(text.to_owned()),
        Some(_) | None => Err(format!(
            "expected a host and a port from 1 to {port_max}, such as 127.0.0.1:{NACOS_PORT}"
        )),
    }
}

pub(crate) fn route_options(settings: &ModuleSettings) -> RouteOptions {
    RouteOptions {
        auth: None,
        folders: settings.get(&FOLDERS),
        request_timeout: Some(settings.get(&REQUEST_TIMEOUT)),
        response_timeout: settings.get(&RESPONSE_TIMEOUT),
        unregistered_timeout: settings.get(&UNREGISTERED_TIMEOUT),
    }
}

pub(crate) fn connection_limits(settings: &ModuleSettings) -> ConnectionLimits {
    ConnectionLimits {
        head: settings.get(&HEADER_TIMEOUT),
        idle: settings.get(&KEEPALIVE_TIMEOUT),
        write_idle: settings.get(&SEND_TIMEOUT),
        ..ConnectionLimits::HTTP
    }
}

pub(crate) fn head_limits(settings: &ModuleSettings) -> HeadLimits {
    HeadLimits {
        target_bytes: settings.get(&URL_BYTES_MAX),
        header_bytes: settings.get(&HEADER_BYTES_MAX),
        headers: settings.get(&HEADERS_MAX),
    }
}

pub(crate) fn limits(settings: &ModuleSettings) -> Limits {
    Limits {
        body: BodyLimits {
            bytes_max: settings.get(&BODY_BYTES_MAX),
            idle: settings.get(&BODY_IDLE),
        },
        route: Some(settings.get(&REQUEST_TIMEOUT)),
    }
}
