//! [`Key`]: a key that verifies signatures, and can sign if its private part is known.

use std::fmt;

use catena_tls::jws::{Algorithm, SigningKey, VerifyingKey};
use catena_util::de::invalid;
use jsonwebtoken::{DecodingKey, jwk::Jwk};
use serde::{Deserialize, Deserializer};

use crate::signatures::parse_algorithm;

/// The shortest secret, in bytes, as RFC 7518 requires for HS256. It is strong enough for HS384 and
/// HS512 too, for which golang-jwt takes any length.
const SECRET_BYTES_MIN: usize = 32;

/// A key of an issuer.
#[derive(Clone)]
pub(crate) struct Key {
    /// The header `kid` of tokens.
    pub(crate) id: String,
    pub(crate) verifying: VerifyingKey,
    /// A secret with the white space around it. A line break at its end can come from YAML's syntax, or
    /// can belong to a secret that an application reads from a file.
    pub(crate) untrimmed: Option<VerifyingKey>,
    pub(crate) signing: Option<SigningKey>,
    /// Whether the settings accept a secret of any length.
    pub(crate) may_be_short: bool,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key")
            .field("id", &self.id)
            .field("algorithm", &self.verifying.algorithm())
            .finish_non_exhaustive()
    }
}

#[derive(Deserialize)]
#[serde(
    deny_unknown_fields,
    expecting = "a table with `id`, `algorithm` and `key`"
)]
struct Fields {
    id: String,
    algorithm: String,
    key: String,
    #[serde(default, rename = "allow-short")]
    allow_short: bool,
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Fields {
            id,
            algorithm,
            key,
            allow_short,
        } = Fields::deserialize(from)?;
        if allow_short {
            let Some(algorithm) =
                parse_algorithm(&algorithm).filter(|algorithm| algorithm.is_hmac())
            else {
                return Err(invalid(
                    "`allow-short` only with the algorithm HS256, HS384 or HS512",
                ));
            };
            return Self::from_secret(id, algorithm, &key, true).map_err(invalid);
        }
        Self::new(id, &algorithm, &key).map_err(invalid)
    }
}

impl Key {
    /// Parses a secret or a PEM file. The error says what is expected.
    pub(crate) fn new(id: String, algorithm: &str, key: &str) -> Result<Self, &'static str> {
        let algorithm = parse_algorithm(algorithm).ok_or(match algorithm {
            "ES512" => "another algorithm, because ES512 (the curve P-521) is not supported",
            _ => {
                "one of the algorithms HS256, HS384, HS512, RS256, RS384, RS512, PS256, PS384, \
                 PS512, ES256, ES384 and EdDSA"
            }
        })?;
        if algorithm.is_hmac() {
            return Self::from_secret(id, algorithm, key, false);
        }

        let key = catena_text::trim(key).as_bytes();
        if contains(key, b"ENCRYPTED PRIVATE KEY-----") || contains(key, b"Proc-Type:") {
            return Err("a key that is not encrypted: remove the passphrase with `openssl pkey`");
        }

        let is_private = key.starts_with(b"-----BEGIN") && contains(key, b"PRIVATE KEY-----");
        let (verifying, signing) = match is_private {
            true => {
                let signing = SigningKey::from_pem(algorithm, key).ok_or(match algorithm {
                    Algorithm::ES256 => {
                        "a private key on the curve P-256, as `openssl pkcs8 -topk8 -nocrypt` \
                         writes it"
                    }
                    Algorithm::ES384 => {
                        "a private key on the curve P-384, as `openssl pkcs8 -topk8 -nocrypt` \
                         writes it"
                    }
                    Algorithm::EdDSA => {
                        "an Ed25519 private key, as `openssl genpkey -algorithm ed25519` writes it"
                    }
                    _ => "an RSA private key of at least 2048 bits, in PEM format",
                })?;
                (signing.verifying_key(), Some(signing))
            }
            false => {
                let key = VerifyingKey::from_pem(algorithm, key);
                (key.ok_or("a key of the algorithm, in PEM format")?, None)
            }
        };

        Ok(Self {
            id,
            verifying,
            untrimmed: None,
            signing,
            may_be_short: false,
        })
    }

    fn from_secret(
        id: String,
        algorithm: Algorithm,
        text: &str,
        may_be_short: bool,
    ) -> Result<Self, &'static str> {
        let expected = "a secret of at least 32 bytes, such as `openssl rand -base64 32` prints, \
            or `allow-short: true` for an application's secret";
        let secret = catena_text::trim(text).as_bytes();
        let bytes_min = if may_be_short { 1 } else { SECRET_BYTES_MIN };
        if secret.len() < bytes_min || secret.starts_with(b"-----BEGIN") {
            return Err(expected);
        }
        let key = SigningKey::new(algorithm, secret).ok_or(expected)?;
        let untrimmed = SigningKey::new(algorithm, text.as_bytes());
        let untrimmed = untrimmed.filter(|_| text.len() > secret.len());
        Ok(Self {
            id,
            verifying: key.verifying_key(),
            untrimmed: untrimmed.map(|key| key.verifying_key()),
            signing: Some(key),
            may_be_short,
        })
    }

    /// Whether this key has signed a message.
    pub(crate) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let mut keys = [&self.verifying].into_iter().chain(&self.untrimmed);
        keys.any(|key| key.verify(message, signature))
    }

    /// The public key, for publication. `None` for a secret.
    pub(crate) fn to_jwk(&self) -> Option<Jwk> {
        let algorithm = self.verifying.algorithm();
        let key = match algorithm {
            _ if algorithm.is_hmac() => return None,
            Algorithm::ES256 | Algorithm::ES384 => DecodingKey::from_ec_der(self.verifying.bytes()),
            Algorithm::EdDSA => DecodingKey::from_ed_der(self.verifying.bytes()),
            _ => {
                let [modulus, exponent] = self.verifying.rsa_components()?;
                DecodingKey::from_rsa_raw_components(modulus, exponent)
            }
        };
        let mut jwk = Jwk::from_decoding_key(&key, algorithm.to_string().parse().ok()).ok()?;
        jwk.common.key_id = Some(self.id.clone());
        jwk.common.public_key_use = Some(jsonwebtoken::jwk::PublicKeyUse::Signature);
        Some(jwk)
    }
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_verifies_with_and_without_its_line_break() {
        let secret = "0123456789abcdef0123456789abcdef";
        for (configured, signed_with, is_accepted) in [
            ("\n", "\n", true),
            ("\r\n", "\r\n", true),
            ("\n", "", true),
            ("", "\n", false),
        ] {
            let key = Key::new("1".to_owned(), "HS512", &format!("{secret}{configured}")).unwrap();
            let other = format!("{secret}{signed_with}");
            let other = SigningKey::new(Algorithm::HS512, other.as_bytes()).unwrap();
            let signature = other.sign(b"message").unwrap();
            assert_eq!(
                key.verify(b"message", &signature),
                is_accepted,
                "{configured:?}"
            );
        }
    }
}
