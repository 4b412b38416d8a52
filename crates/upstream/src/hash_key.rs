//! [`HashKey`]: the part of a request that keeps related calls on one instance.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use catena_auth::Identity;
use catena_middleware::observe::Peer;
use catena_registry::balance::hash;
use http::{HeaderMap, HeaderName, Request, header};
use percent_encoding::percent_decode_str;
use serde::{
    Deserialize, Deserializer,
    de::{Error, Unexpected},
};

/// The part of a request that keeps related calls on one instance, and in one group of a split.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HashKey {
    /// The address of the client.
    Address,
    /// The subject of the token.
    User,
    /// The path.
    Path,
    /// The value of this header.
    Header(#[serde(deserialize_with = "header_name")] HeaderName),
    /// The value of this cookie.
    Cookie(#[serde(deserialize_with = "name")] String),
    /// The value of this parameter.
    Query(#[serde(deserialize_with = "name")] String),
}

impl HashKey {
    /// The hash of the request's key. `None` if the request has no such key.
    pub(super) fn hash<B>(&self, request: &Request<B>) -> Option<u64> {
        let of = |key: &[u8]| (!key.is_empty()).then(|| hash::of(key));
        let headers = request.headers();
        match self {
            Self::Address => of(client_address(request)?.as_bytes()),
            Self::User => match request.extensions().get::<Identity>() {
                Some(identity) => of(identity.subject().as_bytes()),
                None => of(subject(headers)?.as_bytes()),
            },
            Self::Path => of(request.uri().path().as_bytes()),
            Self::Header(name) => of(headers.get(name)?.as_bytes()),
            Self::Cookie(name) => {
                let values = headers.get_all(header::COOKIE).iter();
                let mut cookies = values.flat_map(|value| value.as_bytes().split(|b| *b == b';'));
                of(cookies.find_map(|cookie| {
                    let cookie = cookie.trim_ascii().strip_prefix(name.as_bytes())?;
                    cookie.strip_prefix(b"=")
                })?)
            }
            Self::Query(name) => {
                let pairs = request.uri().query()?.split('&');
                let mut pairs = pairs.filter_map(|pair| pair.split_once('='));
                let (_, value) = pairs.find(|(key, _)| decode(key) == name.as_bytes())?;
                of(&decode(value))
            }
        }
    }
}

fn header_name<'de, D: Deserializer<'de>>(from: D) -> Result<HeaderName, D::Error> {
    let text = String::deserialize(from)?;
    let invalid =
        |_| D::Error::invalid_value(Unexpected::Str(&text), &"the name of an HTTP header");
    text.parse().map_err(invalid)
}

/// The name of a cookie or of a parameter in a query.
fn name<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let text = String::deserialize(from)?;
    match text.is_empty() || text.contains([' ', '=', ';', '&']) {
        true => Err(D::Error::invalid_value(
            Unexpected::Str(&text),
            &"a name such as session",
        )),
        false => Ok(text),
    }
}

/// The first address in `x-forwarded-for`, which the gateway sets, or else that of the connection.
fn client_address<B>(request: &Request<B>) -> Option<String> {
    let forwarded = request.headers().get("x-forwarded-for");
    let first = forwarded.and_then(|value| value.to_str().ok()?.split(',').next());
    first.map(|first| first.trim().to_owned()).or_else(|| {
        let Peer(address) = request.extensions().get()?;
        Some(address.ip().to_canonical().to_string())
    })
}

/// The subject of the token that a call passes on. The token is not verified again, because the
/// subject only selects an instance.
fn subject(headers: &HeaderMap) -> Option<String> {
    #[derive(Deserialize)]
    struct Claims {
        sub: String,
    }
    let token = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: Claims = serde_json::from_slice(&claims).ok()?;
    Some(claims.sub)
}

/// Decodes a name or a value in a query.
fn decode(text: &str) -> Vec<u8> {
    percent_decode_str(&text.replace('+', " ")).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_kind_of_key_is_found_in_a_request() {
        let claims = URL_SAFE_NO_PAD.encode(r#"{"sub":"ann"}"#);
        let request = Request::get("/carts/7?a=1&name=Ann+%42")
            .header("x-session", "s1")
            .header("cookie", "sidx=0; sid=c1")
            .header("x-forwarded-for", "10.0.0.7, 10.0.0.1")
            .header("authorization", format!("Bearer e30.{claims}.c2ln"))
            .body(())
            .unwrap();

        for (key, expected) in [
            (json!("address"), Some("10.0.0.7")),
            (json!("user"), Some("ann")),
            (json!("path"), Some("/carts/7")),
            (json!({"header": "X-Session"}), Some("s1")),
            (json!({"cookie": "sid"}), Some("c1")),
            (json!({"query": "name"}), Some("Ann B")),
            (json!({"header": "x-other"}), None),
            (json!({"cookie": "si"}), None),
            (json!({"query": "b"}), None),
        ] {
            let expected = expected.map(|text| hash::of(text.as_bytes()));
            let hash = HashKey::deserialize(&key).unwrap().hash(&request);
            assert_eq!(hash, expected, "{key}");
        }

        for invalid in [
            json!("header"),
            json!({"header": ""}),
            json!({"cookie": "a b"}),
        ] {
            assert!(HashKey::deserialize(&invalid).is_err(), "{invalid}");
        }
    }
}
