//! The signature algorithms that services accept, and new keys.

use catena_tls::jws::Algorithm;
use ring::{
    rand::SystemRandom,
    signature::{self as schemes, EcdsaKeyPair},
};

/// The algorithm with this name, if it is supported. ES512 is not, because `ring` lacks its curve.
pub(crate) fn parse_algorithm(name: &str) -> Option<Algorithm> {
    match name {
        // The name of RFC 9864.
        "Ed25519" => Some(Algorithm::EdDSA),
        _ => Algorithm::parse(name),
    }
}

/// A new private key for ES256, in PKCS#8 format.
pub(crate) fn generate_key() -> Result<Vec<u8>, ring::error::Unspecified> {
    let scheme = &schemes::ECDSA_P256_SHA256_FIXED_SIGNING;
    let key = EcdsaKeyPair::generate_pkcs8(scheme, &SystemRandom::new());
    Ok(key?.as_ref().to_vec())
}
