//! [`VerifyingKey`]: a public key or a secret.

use ring::{
    hmac,
    signature::{ED25519, UnparsedPublicKey},
};
use tokio_rustls::rustls::pki_types::{AlgorithmIdentifier, alg_id};

use super::{Algorithm, algorithm::Scheme};
use crate::{
    der::{BIT_STRING, INTEGER, OBJECT_IDENTIFIER, SEQUENCE, encode, take},
    pem::first_section,
    x509::Fields,
};

/// Verifies the signatures of one algorithm.
#[derive(Clone)]
pub struct VerifyingKey {
    algorithm: Algorithm,
    bytes: Vec<u8>,
}

impl VerifyingKey {
    /// `bytes` are a secret, an uncompressed point of a curve, or an RSA key in the format PKCS#1.
    pub fn new(algorithm: Algorithm, bytes: Vec<u8>) -> Self {
        Self { algorithm, bytes }
    }

    /// Parses a public key or a certificate. `None` if it does not fit the algorithm.
    pub fn from_pem(algorithm: Algorithm, pem: &[u8]) -> Option<Self> {
        let (label, der) = first_section(pem)?;
        let bytes = match label.as_str() {
            "PUBLIC KEY" => parse_key_info(algorithm, &der)?,
            "CERTIFICATE" => parse_key_info(algorithm, Fields::parse(&der)?.public_key)?,
            "RSA PUBLIC KEY" if Algorithm::RSA.contains(&algorithm) => der.as_slice(),
            _ => return None,
        };

        let key = Self::new(algorithm, bytes.to_vec());
        // The length of a point tells its curve.
        let fits = match algorithm {
            Algorithm::ES256 => bytes.len() == 65,
            Algorithm::ES384 => bytes.len() == 97,
            Algorithm::EdDSA => bytes.len() == 32,
            _ => key.rsa_components().is_some(),
        };
        fits.then_some(key)
    }

    /// The only algorithm that the key is used with.
    pub fn algorithm(&self) -> Algorithm {
        self.algorithm
    }

    /// The key, as [`new`](Self::new) takes it.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The modulus and the exponent of an RSA key, without leading zeros.
    pub fn rsa_components(&self) -> Option<[&[u8]; 2]> {
        let mut fields = take(&mut self.bytes(), SEQUENCE)?;
        let numbers = [take(&mut fields, INTEGER)?, take(&mut fields, INTEGER)?];
        Some(numbers.map(|number| number.strip_prefix(b"\0").unwrap_or(number)))
    }

    /// The key as a `SubjectPublicKeyInfo` (RFC 5280). `None` for a secret.
    pub fn to_key_info(&self) -> Option<Vec<u8>> {
        let id = encode(SEQUENCE, &[key_type(self.algorithm)?.as_ref()]);
        let bits = encode(BIT_STRING, &[b"\0".as_slice(), self.bytes()]);
        Some(encode(SEQUENCE, &[id.as_slice(), bits.as_slice()]))
    }

    /// Whether this is a valid signature of the message.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let key = self.bytes();
        let verified = match self.algorithm.scheme() {
            Scheme::Hmac(hash) => hmac::verify(&hmac::Key::new(hash, key), message, signature),
            Scheme::Rsa(_, scheme) | Scheme::Ecdsa(_, scheme) => {
                UnparsedPublicKey::new(scheme, key).verify(message, signature)
            }
            Scheme::Ed25519 => UnparsedPublicKey::new(&ED25519, key).verify(message, signature),
        };
        verified.is_ok()
    }
}

/// Encodes an RSA key in the format PKCS#1. The numbers must have no leading zeros.
pub fn rsa_public_key(modulus: &[u8], exponent: &[u8]) -> Vec<u8> {
    let [modulus, exponent] = [modulus, exponent].map(|number| match number {
        // The first bit is the sign.
        [0x80..=0xff, ..] => encode(INTEGER, &[b"\0".as_slice(), number]),
        _ => encode(INTEGER, &[number]),
    });
    encode(SEQUENCE, &[modulus.as_slice(), exponent.as_slice()])
}

fn key_type(algorithm: Algorithm) -> Option<AlgorithmIdentifier> {
    match algorithm {
        Algorithm::ES256 => Some(alg_id::ECDSA_P256),
        Algorithm::ES384 => Some(alg_id::ECDSA_P384),
        Algorithm::EdDSA => Some(alg_id::ED25519),
        _ if algorithm.is_hmac() => None,
        _ => Some(alg_id::RSA_ENCRYPTION),
    }
}

/// The key in a `SubjectPublicKeyInfo`, if its type fits. The parameters of the type are not
/// compared, because programs encode them in several ways.
fn parse_key_info(algorithm: Algorithm, mut der: &[u8]) -> Option<&[u8]> {
    let mut fields = take(&mut der, SEQUENCE)?;
    let found = take(&mut take(&mut fields, SEQUENCE)?, OBJECT_IDENTIFIER)?;
    let key = take(&mut fields, BIT_STRING)?.strip_prefix(b"\0")?;
    let expected = key_type(algorithm)?;
    let expected = take(&mut &*expected, OBJECT_IDENTIFIER)?;
    (found == expected).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rsa_numbers_are_encoded_as_positive_integers() {
        let numbers: [&[u8]; 2] = [&[0x80, 1], &[3]];
        let key = VerifyingKey::new(Algorithm::RS256, rsa_public_key(numbers[0], numbers[1]));
        assert_eq!(key.bytes(), b"\x30\x08\x02\x03\x00\x80\x01\x02\x01\x03");
        assert_eq!(key.rsa_components(), Some(numbers));
        let info = key.to_key_info().unwrap();
        assert_eq!(parse_key_info(Algorithm::PS256, &info), Some(key.bytes()));
        assert_eq!(parse_key_info(Algorithm::ES256, &info), None);
        assert_eq!(parse_key_info(Algorithm::HS256, &info), None);
    }
}
