//! [`Key`]: a key that verifies signatures, and can sign if its private part is known.

use std::fmt;

use catena_util::de::invalid;
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, jwk::Jwk};
use serde::{Deserialize, Deserializer};

use crate::signatures::{self, parse_algorithm};

/// The shortest secret for HS256, in bytes: the length of the hash, as RFC 7518 requires.
const SECRET_BYTES_MIN: usize = 32;

/// A key of an issuer.
#[derive(Clone)]
pub(crate) struct Key {
    /// The header `kid` of tokens.
    pub(crate) id: String,
    /// The only algorithm that the key is used with.
    pub(crate) algorithm: Algorithm,
    pub(crate) verifying: DecodingKey,
    pub(crate) signing: Option<EncodingKey>,
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key")
            .field("id", &self.id)
            .field("algorithm", &self.algorithm)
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
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Fields { id, algorithm, key } = Fields::deserialize(from)?;
        Self::new(id, &algorithm, &key).map_err(invalid)
    }
}

impl Key {
    /// Parses a secret or a PEM file. The error says what is expected.
    pub(crate) fn new(id: String, algorithm: &str, key: &str) -> Result<Self, &'static str> {
        signatures::install();
        let key = catena_text::trim(key).as_bytes();
        let algorithm = parse_algorithm(algorithm).ok_or(match algorithm {
            "ES512" => "another algorithm, because ES512 (the curve P-521) is not supported",
            _ => "one of the algorithms HS256, RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 and EdDSA",
        })?;
        if algorithm == Algorithm::HS256 {
            return Self::from_secret(id, key);
        }
        if contains(key, b"ENCRYPTED PRIVATE KEY-----") || contains(key, b"Proc-Type:") {
            return Err("a key that is not encrypted: remove the passphrase with `openssl pkey`");
        }
        let is_private = key.starts_with(b"-----BEGIN") && contains(key, b"PRIVATE KEY-----");
        let (verifying, signing) = match is_private {
            true => {
                let (verifying, signing) = private_key(algorithm, key).ok_or(match algorithm {
                    Algorithm::ES256 => {
                        "a private key on the curve P-256, as `openssl pkcs8 -topk8 -nocrypt` writes it"
                    }
                    Algorithm::ES384 => {
                        "a private key on the curve P-384, as `openssl pkcs8 -topk8 -nocrypt` writes it"
                    }
                    Algorithm::EdDSA => {
                        "an Ed25519 private key, as `openssl genpkey -algorithm ed25519` writes it"
                    }
                    _ => "an RSA private key of at least 2048 bits, in PEM format",
                })?;
                (verifying, Some(signing))
            }
            false => {
                let key = public_key(algorithm, key);
                (key.ok_or("a key of the algorithm, in PEM format")?, None)
            }
        };
        Ok(Self {
            id,
            algorithm,
            verifying,
            signing,
        })
    }

    fn from_secret(id: String, secret: &[u8]) -> Result<Self, &'static str> {
        let expected = "a secret of at least 32 bytes, such as `openssl rand -base64 32` prints";
        if secret.len() < SECRET_BYTES_MIN || secret.starts_with(b"-----BEGIN") {
            return Err(expected);
        }
        Ok(Self {
            id,
            algorithm: Algorithm::HS256,
            verifying: DecodingKey::from_secret(secret).map_err(|_empty| expected)?,
            signing: Some(EncodingKey::from_secret(secret).map_err(|_empty| expected)?),
        })
    }

    /// The public key, for publication. `None` for a secret.
    pub(crate) fn to_jwk(&self) -> Option<Jwk> {
        if self.algorithm == Algorithm::HS256 {
            return None;
        }
        let mut jwk = Jwk::from_decoding_key(&self.verifying, Some(self.algorithm)).ok()?;
        jwk.common.key_id = Some(self.id.clone());
        jwk.common.public_key_use = Some(jsonwebtoken::jwk::PublicKeyUse::Signature);
        Some(jwk)
    }
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}

fn private_key(algorithm: Algorithm, pem: &[u8]) -> Option<(DecodingKey, EncodingKey)> {
    let signing = match algorithm {
        Algorithm::ES256 | Algorithm::ES384 => EncodingKey::from_ec_pem(pem),
        Algorithm::EdDSA => EncodingKey::from_ed_pem(pem),
        _ => EncodingKey::from_rsa_pem(pem),
    };
    let signing = signing.ok()?;
    let verifying = signatures::public_part(algorithm, &signing)?;
    Some((verifying, signing))
}

fn public_key(algorithm: Algorithm, pem: &[u8]) -> Option<DecodingKey> {
    // The length of a point tells its curve: a first byte, and two coordinates.
    let point = |bytes: usize| {
        let key = DecodingKey::from_ec_pem(pem).ok()?;
        (key.try_get_as_bytes().ok()?.len() == 1 + 2 * bytes).then_some(key)
    };
    match algorithm {
        Algorithm::ES256 => point(32),
        Algorithm::ES384 => point(48),
        Algorithm::EdDSA => DecodingKey::from_ed_pem(pem).ok(),
        _ => DecodingKey::from_rsa_pem(pem).ok(),
    }
}
