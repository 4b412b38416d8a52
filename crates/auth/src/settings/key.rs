//! [`Key`]: a key that verifies signatures, and can sign if its private part is known.

use std::fmt;

use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, jwk::Jwk};
use serde::{Deserialize, Deserializer};

use super::invalid;
use crate::signatures;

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
        let algorithm = match algorithm {
            "HS256" => Algorithm::HS256,
            "RS256" => Algorithm::RS256,
            "ES256" => Algorithm::ES256,
            "EdDSA" => Algorithm::EdDSA,
            _ => return Err("one of the algorithms HS256, RS256, ES256 and EdDSA"),
        };
        if algorithm == Algorithm::HS256 {
            return Self::from_secret(id, key);
        }
        let is_private = key.starts_with(b"-----BEGIN") && contains(key, b"PRIVATE KEY-----");
        let (verifying, signing) = match is_private {
            true => {
                let (verifying, signing) = private_key(algorithm, key).ok_or(match algorithm {
                    Algorithm::RS256 => "an RSA private key of at least 2048 bits, in PEM format",
                    Algorithm::ES256 => {
                        "a private key on the curve P-256, as `openssl pkcs8 -topk8 -nocrypt` writes it"
                    }
                    _ => "an Ed25519 private key, as `openssl genpkey -algorithm ed25519` writes it",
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

    /// A key from a set that another party has published. `None` if the key cannot be used here.
    pub(crate) fn from_jwk(jwk: &Jwk) -> Option<Self> {
        signatures::install();
        let verifying = DecodingKey::from_jwk(jwk).ok()?;
        let algorithm = match verifying.family() {
            jsonwebtoken::AlgorithmFamily::Rsa => Algorithm::RS256,
            jsonwebtoken::AlgorithmFamily::Ec => Algorithm::ES256,
            jsonwebtoken::AlgorithmFamily::Ed => Algorithm::EdDSA,
            // Everybody who can read the secret could sign tokens.
            jsonwebtoken::AlgorithmFamily::Hmac => return None,
        };
        let declared = jwk.common.key_algorithm;
        if declared.is_some_and(|declared| declared != algorithm.into()) {
            return None;
        }
        Some(Self {
            id: jwk.common.key_id.clone().unwrap_or_default(),
            algorithm,
            verifying,
            signing: None,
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
        Algorithm::RS256 => EncodingKey::from_rsa_pem(pem),
        Algorithm::ES256 => EncodingKey::from_ec_pem(pem),
        _ => EncodingKey::from_ed_pem(pem),
    };
    let signing = signing.ok()?;
    let verifying = signatures::public_part(algorithm, &signing)?;
    Some((verifying, signing))
}

fn public_key(algorithm: Algorithm, pem: &[u8]) -> Option<DecodingKey> {
    let key = match algorithm {
        Algorithm::RS256 => DecodingKey::from_rsa_pem(pem),
        Algorithm::ES256 => DecodingKey::from_ec_pem(pem),
        _ => DecodingKey::from_ed_pem(pem),
    };
    key.ok()
}
