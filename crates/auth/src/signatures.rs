//! Signs and verifies tokens with `ring`, which TLS uses as well.

use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind, EncodingKey,
    crypto::{CryptoProvider, JwtSigner, JwtVerifier, KeyUtils},
    errors::{self, ErrorKind},
    jwk::{EllipticCurve, ThumbprintHash},
    signature::{self, Signer, Verifier},
};
use ring::{
    digest, hmac,
    rand::SystemRandom,
    signature::{
        self as schemes, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaEncoding, RsaParameters,
        RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
    },
};
use simple_asn1::ASN1Block;

/// The algorithms for RSA keys.
pub(crate) const RSA_ALGORITHMS: [Algorithm; 6] = [
    Algorithm::RS256,
    Algorithm::RS384,
    Algorithm::RS512,
    Algorithm::PS256,
    Algorithm::PS384,
    Algorithm::PS512,
];

static RING: CryptoProvider = CryptoProvider {
    signer_factory: signer,
    verifier_factory: verifier,
    key_utils: KeyUtils {
        rsa_pub_components_from_private_key: rsa_public_key,
        rsa_pub_components_from_public_key: rsa_components,
        ec_pub_components_from_private_key: ec_public_key,
        ed_pub_components_from_private_key: ed_public_key,
        compute_digest,
    },
};

/// Makes `jsonwebtoken` use `ring`, unless the program has chosen another implementation.
pub(crate) fn install() {
    let _other = RING.install_default();
}

/// The algorithm with this name, if it is supported. ES512 is not, because `ring` lacks its curve.
pub(crate) fn parse_algorithm(name: &str) -> Option<Algorithm> {
    match name {
        "HS384" | "HS512" => None,
        // The name of RFC 9864.
        "Ed25519" => Some(Algorithm::EdDSA),
        _ => name.parse().ok(),
    }
}

/// How an algorithm for RSA signs, and how it verifies.
fn rsa_scheme(
    algorithm: Algorithm,
) -> errors::Result<(&'static dyn RsaEncoding, &'static RsaParameters)> {
    Ok(match algorithm {
        Algorithm::RS256 => (
            &schemes::RSA_PKCS1_SHA256,
            &schemes::RSA_PKCS1_2048_8192_SHA256,
        ),
        Algorithm::RS384 => (
            &schemes::RSA_PKCS1_SHA384,
            &schemes::RSA_PKCS1_2048_8192_SHA384,
        ),
        Algorithm::RS512 => (
            &schemes::RSA_PKCS1_SHA512,
            &schemes::RSA_PKCS1_2048_8192_SHA512,
        ),
        Algorithm::PS256 => (&schemes::RSA_PSS_SHA256, &schemes::RSA_PSS_2048_8192_SHA256),
        Algorithm::PS384 => (&schemes::RSA_PSS_SHA384, &schemes::RSA_PSS_2048_8192_SHA384),
        Algorithm::PS512 => (&schemes::RSA_PSS_SHA512, &schemes::RSA_PSS_2048_8192_SHA512),
        _ => return Err(ErrorKind::UnsupportedAlgorithm.into()),
    })
}

enum SigningKey {
    Hmac(hmac::Key),
    Rsa(Box<ring::rsa::KeyPair>, &'static dyn RsaEncoding),
    Ecdsa(Box<EcdsaKeyPair>),
    Ed25519(Box<Ed25519KeyPair>),
}

struct RingSigner {
    algorithm: Algorithm,
    key: SigningKey,
}

fn signer(algorithm: &Algorithm, key: &EncodingKey) -> errors::Result<Box<dyn JwtSigner>> {
    let der = key.as_bytes();
    let key = match algorithm {
        Algorithm::HS256 => SigningKey::Hmac(hmac::Key::new(hmac::HMAC_SHA256, der)),
        Algorithm::ES256 | Algorithm::ES384 => {
            SigningKey::Ecdsa(Box::new(ec_key_pair(*algorithm, der)?))
        }
        Algorithm::EdDSA => SigningKey::Ed25519(Box::new(ed_key_pair(der)?)),
        _ => {
            let (encoding, _) = rsa_scheme(*algorithm)?;
            SigningKey::Rsa(Box::new(rsa_key_pair(der)?), encoding)
        }
    };
    Ok(Box::new(RingSigner {
        algorithm: *algorithm,
        key,
    }))
}

impl Signer<Vec<u8>> for RingSigner {
    fn try_sign(&self, message: &[u8]) -> Result<Vec<u8>, signature::Error> {
        let random = SystemRandom::new();
        let failed = |_unspecified| signature::Error::new();
        match &self.key {
            SigningKey::Hmac(key) => Ok(hmac::sign(key, message).as_ref().to_vec()),
            SigningKey::Rsa(key, encoding) => {
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(*encoding, &random, message, &mut signature)
                    .map_err(failed)?;
                Ok(signature)
            }
            SigningKey::Ecdsa(key) => {
                let signature = key.sign(&random, message).map_err(failed)?;
                Ok(signature.as_ref().to_vec())
            }
            SigningKey::Ed25519(key) => Ok(key.sign(message).as_ref().to_vec()),
        }
    }
}

impl JwtSigner for RingSigner {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

struct RingVerifier {
    algorithm: Algorithm,
    key: DecodingKey,
}

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> errors::Result<Box<dyn JwtVerifier>> {
    let family = match algorithm {
        Algorithm::HS256 => AlgorithmFamily::Hmac,
        rsa if RSA_ALGORITHMS.contains(rsa) => AlgorithmFamily::Rsa,
        Algorithm::ES256 | Algorithm::ES384 => AlgorithmFamily::Ec,
        Algorithm::EdDSA => AlgorithmFamily::Ed,
        _ => return Err(ErrorKind::UnsupportedAlgorithm.into()),
    };
    // A public key must never be used as the secret of an HMAC.
    if key.family() != family {
        return Err(ErrorKind::InvalidKeyFormat.into());
    }
    Ok(Box::new(RingVerifier {
        algorithm: *algorithm,
        key: key.clone(),
    }))
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> Result<(), signature::Error> {
        let public = |algorithm: &'static dyn VerificationAlgorithm, key: &[u8]| {
            UnparsedPublicKey::new(algorithm, key).verify(message, signature)
        };
        let rsa = || match rsa_scheme(self.algorithm) {
            Ok((_, parameters)) => Ok(parameters),
            Err(_unsupported) => Err(signature::Error::new()),
        };
        let verified = match (self.algorithm, self.key.kind()) {
            (Algorithm::HS256, DecodingKeyKind::SecretOrDer(secret)) => {
                let key = hmac::Key::new(hmac::HMAC_SHA256, secret);
                hmac::verify(&key, message, signature)
            }
            (Algorithm::ES256, DecodingKeyKind::SecretOrDer(point)) => {
                public(&schemes::ECDSA_P256_SHA256_FIXED, point)
            }
            (Algorithm::ES384, DecodingKeyKind::SecretOrDer(point)) => {
                public(&schemes::ECDSA_P384_SHA384_FIXED, point)
            }
            (Algorithm::EdDSA, DecodingKeyKind::SecretOrDer(point)) => {
                public(&schemes::ED25519, point)
            }
            (_, DecodingKeyKind::SecretOrDer(der)) => public(rsa()?, der),
            (_, DecodingKeyKind::RsaModulusExponent { n, e }) => {
                RsaPublicKeyComponents { n, e }.verify(rsa()?, message, signature)
            }
        };
        verified.map_err(|_unspecified| signature::Error::new())
    }
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}

fn rsa_key_pair(der: &[u8]) -> errors::Result<ring::rsa::KeyPair> {
    ring::rsa::KeyPair::from_der(der)
        .map_err(|rejected| ErrorKind::InvalidRsaKey(rejected.to_string()).into())
}

fn ec_key_pair(algorithm: Algorithm, der: &[u8]) -> errors::Result<EcdsaKeyPair> {
    let scheme = match algorithm {
        Algorithm::ES256 => &schemes::ECDSA_P256_SHA256_FIXED_SIGNING,
        Algorithm::ES384 => &schemes::ECDSA_P384_SHA384_FIXED_SIGNING,
        _ => return Err(ErrorKind::UnsupportedAlgorithm.into()),
    };
    EcdsaKeyPair::from_pkcs8(scheme, der, &SystemRandom::new())
        .map_err(|_rejected| ErrorKind::InvalidEcdsaKey.into())
}

fn ed_key_pair(der: &[u8]) -> errors::Result<Ed25519KeyPair> {
    // Some programs write the key without its public part.
    Ed25519KeyPair::from_pkcs8_maybe_unchecked(der)
        .map_err(|_rejected| ErrorKind::InvalidEddsaKey.into())
}

/// The public part of a private key. `None` if the key is invalid, or of another algorithm.
pub(crate) fn public_part(algorithm: Algorithm, key: &EncodingKey) -> Option<DecodingKey> {
    let der = key.as_bytes();
    match algorithm {
        rsa if RSA_ALGORITHMS.contains(&rsa) => {
            let (n, e) = rsa_public_key(der).ok()?;
            Some(DecodingKey::from_rsa_raw_components(&n, &e))
        }
        Algorithm::ES256 | Algorithm::ES384 => {
            let key = ec_key_pair(algorithm, der).ok()?;
            Some(DecodingKey::from_ec_der(key.public_key().as_ref()))
        }
        Algorithm::EdDSA => {
            let key = ed_key_pair(der).ok()?;
            Some(DecodingKey::from_ed_der(key.public_key().as_ref()))
        }
        _ => None,
    }
}

/// A new private key for ES256, in PKCS#8 format.
pub(crate) fn generate_key() -> Result<Vec<u8>, ring::error::Unspecified> {
    let scheme = &schemes::ECDSA_P256_SHA256_FIXED_SIGNING;
    let key = EcdsaKeyPair::generate_pkcs8(scheme, &SystemRandom::new());
    Ok(key?.as_ref().to_vec())
}

/// The modulus and the exponent of a private key.
fn rsa_public_key(der: &[u8]) -> errors::Result<(Vec<u8>, Vec<u8>)> {
    let key = rsa_key_pair(der)?;
    let public = RsaPublicKeyComponents::<Vec<u8>>::from(key.public());
    Ok((public.n, public.e))
}

/// The modulus and the exponent of a public key.
fn rsa_components(der: &[u8]) -> errors::Result<(Vec<u8>, Vec<u8>)> {
    let invalid = || ErrorKind::InvalidKeyFormat;
    let blocks = simple_asn1::from_der(der).map_err(|_malformed| invalid())?;
    match &blocks[..] {
        [ASN1Block::Sequence(_, numbers)] => match &numbers[..] {
            [ASN1Block::Integer(_, n), ASN1Block::Integer(_, e)] => {
                Ok((n.to_bytes_be().1, e.to_bytes_be().1))
            }
            _ => Err(invalid().into()),
        },
        _ => Err(invalid().into()),
    }
}

/// The curve and the coordinates of a private key's public point.
fn ec_public_key(
    der: &[u8],
    algorithm: Algorithm,
) -> errors::Result<(EllipticCurve, Vec<u8>, Vec<u8>)> {
    let key = ec_key_pair(algorithm, der)?;
    let curve = match algorithm {
        Algorithm::ES384 => EllipticCurve::P384,
        _ => EllipticCurve::P256,
    };
    // The first byte says that the point is not compressed.
    let point = &key.public_key().as_ref()[1..];
    let (x, y) = point.split_at(point.len() / 2);
    Ok((curve, x.to_vec(), y.to_vec()))
}

fn ed_public_key(der: &[u8], _curve: &EllipticCurve) -> errors::Result<Vec<u8>> {
    Ok(ed_key_pair(der)?.public_key().as_ref().to_vec())
}

fn compute_digest(data: &[u8], hash: ThumbprintHash) -> errors::Result<Vec<u8>> {
    let algorithm = match hash {
        ThumbprintHash::SHA256 => &digest::SHA256,
        ThumbprintHash::SHA384 => &digest::SHA384,
        ThumbprintHash::SHA512 => &digest::SHA512,
        _ => return Err(ErrorKind::UnsupportedAlgorithm.into()),
    };
    Ok(digest::digest(algorithm, data).as_ref().to_vec())
}
