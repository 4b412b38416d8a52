//! The keys and signature algorithms of JSON Web Tokens (RFC 7518, RFC 8037).

use std::path::Path;

use catena_api::errors;
use jsonwebtoken::DecodingKey;
use ring::{
    hmac,
    rand::SystemRandom,
    signature::{
        self as schemes, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair, RsaEncoding,
        RsaKeyPair, UnparsedPublicKey, VerificationAlgorithm,
    },
};
use simple_asn1::ASN1Block;
use tonic::Status;

/// The size of an encoded RSA public key of 2048 bits, with the smallest exponent.
const RSA_PUBLIC_KEY_BYTES_MIN: usize = 268;

/// The keys of one algorithm.
pub(super) enum Keys {
    Secret(Box<hmac::Key>),
    Pair {
        public: UnparsedPublicKey<Vec<u8>>,
        /// `None` if this member only verifies tokens.
        private: Option<Box<PrivateKey>>,
    },
}

pub(super) enum PrivateKey {
    Rsa(RsaKeyPair, &'static dyn RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// How an algorithm with a pair of keys signs.
#[derive(Clone, Copy)]
enum Scheme {
    Rsa(&'static dyn RsaEncoding),
    /// With the size of a public key in bytes.
    Ecdsa(&'static EcdsaSigningAlgorithm, usize),
    Ed25519,
}

#[rustfmt::skip]
fn scheme(algorithm: &str) -> Option<(Scheme, &'static dyn VerificationAlgorithm)> {
    use Scheme::{Ecdsa, Ed25519, Rsa};
    Some(match algorithm {
        "RS256" => (Rsa(&schemes::RSA_PKCS1_SHA256), &schemes::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => (Rsa(&schemes::RSA_PKCS1_SHA384), &schemes::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => (Rsa(&schemes::RSA_PKCS1_SHA512), &schemes::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => (Rsa(&schemes::RSA_PSS_SHA256), &schemes::RSA_PSS_2048_8192_SHA256),
        "PS384" => (Rsa(&schemes::RSA_PSS_SHA384), &schemes::RSA_PSS_2048_8192_SHA384),
        "PS512" => (Rsa(&schemes::RSA_PSS_SHA512), &schemes::RSA_PSS_2048_8192_SHA512),
        "ES256" => (Ecdsa(&schemes::ECDSA_P256_SHA256_FIXED_SIGNING, 65), &schemes::ECDSA_P256_SHA256_FIXED),
        "ES384" => (Ecdsa(&schemes::ECDSA_P384_SHA384_FIXED_SIGNING, 97), &schemes::ECDSA_P384_SHA384_FIXED),
        "EdDSA" => (Ed25519, &schemes::ED25519),
        _ => return None,
    })
}

impl Keys {
    /// Reads the keys from their files. The error is a message for the user.
    pub(super) fn read(
        algorithm: &str,
        public: Option<&str>,
        private: Option<&str>,
    ) -> Result<Self, String> {
        let hash = match algorithm {
            "HS256" => hmac::HMAC_SHA256,
            "HS384" => hmac::HMAC_SHA384,
            "HS512" => hmac::HMAC_SHA512,
            _ => return Self::read_pair(algorithm, public, private),
        };
        let path = private
            .ok_or_else(|| format!("{algorithm} needs priv-key, the file with the secret"))?;
        // As in etcd, the secret is all bytes of the file, including a final line break.
        let secret = std::fs::read(path).map_err(|error| format!("cannot read {path}: {error}"))?;
        match secret.is_empty() {
            true => Err(format!("{path} is empty")),
            false => Ok(Self::Secret(Box::new(hmac::Key::new(hash, &secret)))),
        }
    }

    fn read_pair(
        algorithm: &str,
        public: Option<&str>,
        private: Option<&str>,
    ) -> Result<Self, String> {
        let (scheme, verification) = scheme(algorithm).ok_or_else(|| {
            format!("sign-method={algorithm} is not supported: use RS, PS or HS with 256, 384 or 512, ES256, ES384 or EdDSA")
        })?;
        let unfit = |path: &str, kind: &str| {
            let size = match scheme {
                Scheme::Rsa(_) => " with 2048 to 4096 bits",
                Scheme::Ecdsa(..) | Scheme::Ed25519 => "",
            };
            format!("{path} is not a {kind} key for {algorithm}{size}")
        };
        let read_private = |path| {
            let key = catena_tls::read_key(Path::new(path)).map_err(|error| error.to_string())?;
            PrivateKey::parse(scheme, key.secret_der()).ok_or_else(|| unfit(path, "private"))
        };
        let read_public = |path| {
            let pem = catena_text::read_file(path)
                .map_err(|error| format!("cannot read {path}: {error}"))?;
            parse_public_key(scheme, &pem).ok_or_else(|| unfit(path, "public"))
        };
        let private = private.map(read_private).transpose()?;
        let derived = private.as_ref().map(PrivateKey::public_key);
        let public = match (public.map(read_public).transpose()?, derived) {
            (Some(given), Some(derived)) if given != derived => {
                return Err("pub-key and priv-key do not belong together".to_owned());
            }
            (Some(public), _) | (None, Some(public)) => public,
            (None, None) => return Err(format!("{algorithm} needs priv-key or pub-key")),
        };
        Ok(Self::Pair {
            public: UnparsedPublicKey::new(verification, public),
            private: private.map(Box::new),
        })
    }

    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Status> {
        match self {
            Self::Secret(secret) => Ok(hmac::sign(secret, message).as_ref().to_vec()),
            Self::Pair { private, .. } => {
                let private = private.as_ref().ok_or(errors::VERIFY_ONLY_KEY)?;
                let failed = || Status::internal("auth: failed to sign a token");
                private.sign(message).ok_or_else(failed)
            }
        }
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Secret(secret) => hmac::verify(secret, message, signature).is_ok(),
            Self::Pair { public, .. } => public.verify(message, signature).is_ok(),
        }
    }
}

impl PrivateKey {
    /// Parses a key in the format PKCS#8, PKCS#1 or SEC 1.
    fn parse(scheme: Scheme, der: &[u8]) -> Option<Self> {
        Some(match scheme {
            Scheme::Rsa(encoding) => {
                let key = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der));
                Self::Rsa(key.ok()?, encoding)
            }
            Scheme::Ecdsa(curve, _) => {
                let key = EcdsaKeyPair::from_pkcs8(curve, der, &SystemRandom::new());
                Self::Ecdsa(key.ok().or_else(|| parse_sec1(curve, der))?)
            }
            Scheme::Ed25519 => Self::Ed25519(Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?),
        })
    }

    fn public_key(&self) -> Vec<u8> {
        match self {
            Self::Rsa(key, _) => key.public_key().as_ref().to_vec(),
            Self::Ecdsa(key) => key.public_key().as_ref().to_vec(),
            Self::Ed25519(key) => key.public_key().as_ref().to_vec(),
        }
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        match self {
            Self::Rsa(key, encoding) => {
                let mut signature = vec![0; key.public().modulus_len()];
                key.sign(*encoding, &random, message, &mut signature).ok()?;
                Some(signature)
            }
            Self::Ecdsa(key) => Some(key.sign(&random, message).ok()?.as_ref().to_vec()),
            Self::Ed25519(key) => Some(key.sign(message).as_ref().to_vec()),
        }
    }
}

/// Parses an `EC PRIVATE KEY` (RFC 5915), which `openssl ecparam` and cfssl write.
fn parse_sec1(curve: &'static EcdsaSigningAlgorithm, der: &[u8]) -> Option<EcdsaKeyPair> {
    let blocks = simple_asn1::from_der(der).ok()?;
    let [ASN1Block::Sequence(_, fields)] = &blocks[..] else {
        return None;
    };
    let [
        _,
        ASN1Block::OctetString(_, private),
        ..,
        ASN1Block::Explicit(.., public),
    ] = &fields[..]
    else {
        return None;
    };
    let ASN1Block::BitString(_, _, public) = &**public else {
        return None;
    };
    EcdsaKeyPair::from_private_key_and_public_key(curve, private, public, &SystemRandom::new()).ok()
}

/// Parses a public key or a certificate in PEM format.
fn parse_public_key(scheme: Scheme, pem: &str) -> Option<Vec<u8>> {
    // Refuses private keys here, since `from_rsa_pem` would accept them.
    let first_label = pem.split("-----").nth(1)?;
    if first_label.ends_with("PRIVATE KEY") {
        return None;
    }
    let (key, sizes) = match scheme {
        Scheme::Rsa(_) => (
            DecodingKey::from_rsa_pem(pem.as_bytes()),
            RSA_PUBLIC_KEY_BYTES_MIN..=usize::MAX,
        ),
        Scheme::Ecdsa(_, bytes) => (DecodingKey::from_ec_pem(pem.as_bytes()), bytes..=bytes),
        Scheme::Ed25519 => (DecodingKey::from_ed_pem(pem.as_bytes()), 32..=32),
    };
    let key = key.ok()?.try_get_as_bytes().ok()?.to_vec();
    sizes.contains(&key.len()).then_some(key)
}
