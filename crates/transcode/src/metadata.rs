//! Converts between HTTP headers and gRPC metadata, with the names of grpc-gateway.
//!
//! | header of the request | metadata of the call |
//! |---|---|
//! | `grpc-metadata-NAME` | `NAME`, unless only the gateway may set it |
//! | `cookie`, `user-agent` and other standard headers | `grpcgateway-cookie`, … |
//! | `idempotency-key`, `last-event-id` | the same |
//! | `host`, and the client's address | `x-forwarded-host`, `x-forwarded-for` |
//! | the verified token | `x-user-id`, `x-user-issuer`, `x-user-scopes` |
//!
//! Metadata of the service becomes the headers `grpc-metadata-NAME` and `grpc-trailer-NAME`.

use base64::{
    Engine, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use catena_middleware::{
    Language,
    client_address::TrustedProxy,
    error::{Error, Result},
    headers::{IDEMPOTENCY_KEY, address_value},
    observe::Peer,
    validate::Violation,
};
use http::{HeaderMap, HeaderName, HeaderValue, header, request::Parts};

use super::client::Call;

/// The encoding of binary metadata, whose padding is optional.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

const METADATA_PREFIX: &str = "grpc-metadata-";
const TRAILER_PREFIX: &str = "grpc-trailer-";

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// Room for the headers that the layers below add, so that the map does not grow.
const HEADERS_EXPECTED: usize = 12;

macro_rules! prefixed {
    ($($name:literal)*) => {
        [$(($name, HeaderName::from_static(concat!("grpcgateway-", $name)))),*]
    };
}

/// The standard headers that the service gets, and their names in the metadata.
static STANDARD_HEADERS: [(&str, HeaderName); 18] = prefixed!(
    "accept" "accept-charset" "accept-language" "cache-control" "content-type" "cookie" "date"
    "from" "if-match" "if-modified-since" "if-none-match" "if-unmodified-since" "origin" "pragma"
    "referer" "user-agent" "via" "warning"
);

/// The metadata for the call of a request. Fails if a header `grpc-metadata-…` is not valid metadata.
pub(super) fn of_request(request: &Parts) -> Result<HeaderMap> {
    let mut metadata = HeaderMap::with_capacity(HEADERS_EXPECTED);
    for (name, value) in &request.headers {
        let text = name.as_str();
        if let Some(key) = text.strip_prefix(METADATA_PREFIX) {
            let key = parse_key(key, value).ok_or_else(|| invalid(text))?;
            if !is_reserved(key.as_str()) {
                metadata.append(key, value.clone());
            }
        } else if text == IDEMPOTENCY_KEY || (text == "last-event-id" && is_printable(value)) {
            metadata.append(name, value.clone());
        } else if let Some((_, key)) = STANDARD_HEADERS.iter().find(|(known, _)| *known == text)
            && is_printable(value)
        {
            metadata.append(key, value.clone());
        }
    }

    // HTTP/2 has the host in the URI.
    let host = match request.uri.authority() {
        Some(authority) => HeaderValue::from_str(authority.as_str()).ok(),
        None => request.headers.get(header::HOST).cloned(),
    };
    let forwarded = request.headers.get(FORWARDED_HOST);
    let forwarded = forwarded.filter(|_| request.extensions.get::<TrustedProxy>().is_some());
    if let Some(host) = forwarded.cloned().or(host).filter(is_printable) {
        metadata.insert(FORWARDED_HOST, host);
    }

    if let Some(address) = client_address(request) {
        metadata.insert(FORWARDED_FOR, address);
    }
    if let Some(identity) = request.extensions.get::<catena_app::Identity>() {
        identity.set_headers(&mut metadata);
    }
    Ok(metadata)
}

fn client_address(request: &Parts) -> Option<HeaderValue> {
    let Peer(address) = request.extensions.get()?;
    address_value(address.ip().to_canonical())
}

/// The headers for the client, with the metadata that a call has received so far.
pub(super) fn of_call(call: &Call) -> HeaderMap {
    for_client(&call.headers, call.trailers.as_ref())
}

/// The headers for the client, from the headers and the trailers of a gRPC response.
pub(super) fn for_client(headers: &HeaderMap, trailers: Option<&HeaderMap>) -> HeaderMap {
    let headers = headers.iter().map(|entry| (METADATA_PREFIX, entry));
    let trailers = trailers
        .into_iter()
        .flatten()
        .map(|entry| (TRAILER_PREFIX, entry));
    let mut prefixed = HeaderMap::new();
    for (prefix, (key, value)) in headers.chain(trailers) {
        if !belongs_to_protocol(key.as_str())
            && let Ok(name) = HeaderName::try_from(format!("{prefix}{key}"))
        {
            prefixed.append(name, value.clone());
        }
    }
    prefixed
}

/// The key of an entry, if gRPC allows the key and the value.
fn parse_key(key: &str, value: &HeaderValue) -> Option<HeaderName> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let has_valid_value = match key.ends_with("-bin") {
        true => BASE64.decode(value).is_ok(),
        false => is_printable(value),
    };
    let is_valid = has_valid_value && key.bytes().all(is_allowed);
    HeaderName::try_from(key).ok().filter(|_| is_valid)
}

fn is_printable(value: &HeaderValue) -> bool {
    value
        .as_bytes()
        .iter()
        .all(|byte| (b' '..=b'~').contains(byte))
}

/// Whether a header describes the connection or the call, and is not data of the application.
fn belongs_to_protocol(key: &str) -> bool {
    key.starts_with("grpc-")
        || matches!(
            key,
            "connection"
                | "content-encoding"
                | "content-length"
                | "content-type"
                | "date"
                | "expect"
                | "host"
                | "keep-alive"
                | "proxy-connection"
                | "te"
                | "trailer"
                | "transfer-encoding"
                | "upgrade"
                | "x-stale"
                | "x-trace-id"
        )
}

/// Whether only the gateway may set a key, because services trust its value. `_` and `.` count as
/// `-`, because some frameworks do not distinguish them.
fn is_reserved(key: &str) -> bool {
    let key = key.replace(['_', '.'], "-");
    let prefixes = ["grpcgateway-", "proxy-", "x-forwarded-", "x-user-"];
    belongs_to_protocol(&key)
        || prefixes.iter().any(|prefix| key.starts_with(prefix))
        || matches!(
            key.as_str(),
            "accept-language"
                | "authorization"
                | "forwarded"
                | "traceparent"
                | "tracestate"
                | "x-real-ip"
                | "x-request-timeout-ms"
                | IDEMPOTENCY_KEY
        )
}

fn invalid(header: &str) -> Error {
    let message = Language::current().pick(
        format!("{header}不是有效的 gRPC 元数据：名称只能包含字母、数字和 -_.，值必须是 ASCII；以 -bin 结尾的名称，值必须是 base64"),
        format!(
            "{header} is not valid gRPC metadata: the name can have letters, digits and -_. only, \
             and the value must be ASCII, or base64 if the name ends with -bin"
        ),
    );
    Error::invalid(vec![Violation::new(header, "metadata", message)])
}
