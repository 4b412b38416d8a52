//! [`KeySet`]: a JSON Web Key Set (RFC 7517).

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use catena_tls::jws::{Algorithm, VerifyingKey, rsa_public_key};
use http::Uri;
use serde::Deserialize;
use serde_json::Value;
use tracing::warn;

use crate::{excerpt::excerpt, key::Key, signatures::parse_algorithm};

/// The sizes of an RSA modulus that `ring` verifies signatures with, in bytes.
const MODULUS_BYTES: std::ops::RangeInclusive<usize> = 256..=1024;

/// A key set. The keys are parsed one by one, so that an unusable key does not affect the others.
#[derive(Deserialize)]
pub(super) struct KeySet {
    keys: Vec<Value>,
}

impl KeySet {
    /// The keys that can verify tokens, at least one. Logs why other keys for signatures cannot.
    pub(super) fn usable_keys(&self, url: &Uri) -> Result<Vec<Key>, String> {
        let (mut keys, mut first_fault) = (Vec::new(), None);
        for jwk in self.keys.iter().filter(|jwk| jwk["use"] != "enc") {
            match parse(jwk) {
                Ok(parsed) => keys.extend(parsed),
                Err(fault) => {
                    let id = excerpt(text(jwk, "kid"));
                    first_fault.get_or_insert(format!("key {id}: {fault}"));
                }
            }
        }

        match (keys.is_empty(), first_fault) {
            (true, None) => return Err("the key set has no key for signatures".to_owned()),
            (true, Some(fault)) => return Err(format!("the key set has no usable key: {fault}")),
            (false, Some(error)) => warn!(%url, error, "cannot use a key of an issuer"),
            (false, None) => {}
        }
        Ok(keys)
    }
}

/// One key for each algorithm that the published key can be used with. An RSA key without `alg` has
/// several.
fn parse(jwk: &Value) -> Result<Vec<Key>, String> {
    let (bytes, algorithms): (_, &[Algorithm]) = match (text(jwk, "kty"), text(jwk, "crv")) {
        ("RSA", _) => (rsa_key(jwk)?, &Algorithm::RSA),
        ("EC", "P-256") => (ec_key(jwk, 32)?, &[Algorithm::ES256]),
        ("EC", "P-384") => (ec_key(jwk, 48)?, &[Algorithm::ES384]),
        ("OKP", "Ed25519") => (coordinate(jwk, "x", 32)?, &[Algorithm::EdDSA]),
        ("EC" | "OKP", curve) => return Err(unsupported("curve", curve)),
        // This includes secrets: everybody who can read one could sign tokens.
        (kind, _) => return Err(unsupported("key type", kind)),
    };

    let declared = text(jwk, "alg");
    let is_declared = |algorithm: &&Algorithm| {
        declared.is_empty() || parse_algorithm(declared) == Some(**algorithm)
    };
    let keys = algorithms.iter().filter(is_declared).map(|algorithm| Key {
        id: text(jwk, "kid").to_owned(),
        verifying: VerifyingKey::new(*algorithm, bytes.clone()),
        signing: None,
        untrimmed: None,
        may_be_short: false,
    });

    let keys: Vec<Key> = keys.collect();
    match keys.is_empty() {
        true => Err(unsupported("algorithm", declared) + " with this key"),
        false => Ok(keys),
    }
}

fn rsa_key(jwk: &Value) -> Result<Vec<u8>, String> {
    let (n, e) = (number(jwk, "n")?, number(jwk, "e")?);
    match MODULUS_BYTES.contains(&n.len()) {
        true => Ok(rsa_public_key(&n, &e)),
        false => Err("an RSA key must have 2048 to 8192 bits".to_owned()),
    }
}

fn ec_key(jwk: &Value, bytes: usize) -> Result<Vec<u8>, String> {
    let (x, y) = (coordinate(jwk, "x", bytes)?, coordinate(jwk, "y", bytes)?);
    // The first byte says that the point is not compressed.
    Ok([vec![4], x, y].concat())
}

/// A number with exactly this many bytes.
fn coordinate(jwk: &Value, name: &str, bytes: usize) -> Result<Vec<u8>, String> {
    let number = number(jwk, name)?;
    let zeros = bytes.checked_sub(number.len());
    let zeros = zeros.ok_or_else(|| format!("`{name}` is too long for the curve"))?;
    Ok([vec![0; zeros], number].concat())
}

/// A number without leading zeros. Some issuers add a zero as a sign, or use standard Base64.
fn number(jwk: &Value, name: &str) -> Result<Vec<u8>, String> {
    let text = text(jwk, name).trim_end_matches('=');
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(text.replace('+', "-").replace('/', "_"));
    let bytes = bytes.unwrap_or_default().into_iter();
    let number: Vec<u8> = bytes.skip_while(|byte| *byte == 0).collect();
    match number.is_empty() {
        true => Err(format!("`{name}` is missing or invalid")),
        false => Ok(number),
    }
}

fn text<'a>(jwk: &'a Value, name: &str) -> &'a str {
    jwk[name].as_str().unwrap_or_default()
}

fn unsupported(what: &str, name: &str) -> String {
    format!("the {what} {} is not supported", excerpt(name))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_set_without_a_usable_key_is_refused_with_the_cause() {
        let (n, short) = ("_".repeat(344), "_".repeat(172));
        for (jwk, expected) in [
            (
                json!({"kty": "EC", "crv": "P-521"}),
                r#"the curve "P-521" is not"#,
            ),
            (
                json!({"kty": "oct", "k": "AQAB"}),
                r#"the key type "oct" is not"#,
            ),
            (
                json!({"kty": "RSA", "n": short, "e": "AQAB"}),
                "2048 to 8192 bits",
            ),
            (
                json!({"kty": "RSA", "n": n, "e": "AQAB", "alg": "HS256"}),
                r#""HS256" is not"#,
            ),
            (
                json!({"kty": "RSA", "n": n, "e": "AQAB", "use": "enc"}),
                "no key for signatures",
            ),
            (
                json!({"kty": "EC", "crv": "P-256", "x": n}),
                "`x` is too long",
            ),
            (json!({"kty": "RSA", "n": 1}), "`n` is missing"),
            (json!("text"), "the key type"),
        ] {
            let set = KeySet { keys: vec![jwk] };
            let error = set.usable_keys(&Uri::default()).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
