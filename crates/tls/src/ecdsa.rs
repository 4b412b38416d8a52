//! The ECDSA signatures that etcd accepts and `ring` lacks: those with the curve P-521, which etcd's
//! `--auto-tls` uses, and those with SHA-512.

use std::sync::{Arc, LazyLock};

use p521::{
    SecretKey,
    ecdsa::signature::{Signer as _, hazmat::PrehashVerifier},
    pkcs8::DecodePrivateKey,
};
use ring::digest::{self, SHA256, SHA384, SHA512, digest};
use tokio_rustls::rustls::{
    Error, SignatureAlgorithm, SignatureScheme,
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{
        AlgorithmIdentifier, InvalidSignature, PrivateKeyDer, SignatureVerificationAlgorithm,
        SubjectPublicKeyInfoDer, alg_id,
    },
    sign::{Signer, SigningKey, public_key_to_spki},
};

const SCHEME: SignatureScheme = SignatureScheme::ECDSA_NISTP521_SHA512;

type Algorithm = &'static dyn SignatureVerificationAlgorithm;

/// TLS 1.3 uses only the first algorithm of a scheme. In TLS 1.2, a scheme does not fix the curve.
const ADDED: [(SignatureScheme, Algorithm); 5] = [
    (SCHEME, &Ecdsa(Curve::P521, Hash::Sha512)),
    (SCHEME, &Ecdsa(Curve::P384, Hash::Sha512)),
    (SCHEME, &Ecdsa(Curve::P256, Hash::Sha512)),
    (
        SignatureScheme::ECDSA_NISTP384_SHA384,
        &Ecdsa(Curve::P521, Hash::Sha384),
    ),
    (
        SignatureScheme::ECDSA_NISTP256_SHA256,
        &Ecdsa(Curve::P521, Hash::Sha256),
    ),
];

/// The algorithms of `ring`, and after them those of this module, which are slower.
pub(crate) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> = LazyLock::new(|| {
    let usual = crate::ring_provider().signature_verification_algorithms;
    let all = usual.all.iter().copied().chain(ADDED.map(|(_, it)| it));
    let schemes = usual.mapping.iter().copied().chain([(SCHEME, &[][..])]);
    let mapping = schemes.map(|(scheme, known)| {
        let added = ADDED.into_iter().filter(|(of, _)| *of == scheme);
        let algorithms = known.iter().copied().chain(added.map(|(_, it)| it));
        (scheme, &*Vec::from_iter(algorithms).leak())
    });
    WebPkiSupportedAlgorithms {
        all: Vec::from_iter(all).leak(),
        mapping: Vec::from_iter(mapping).leak(),
    }
});

/// The provider of `ring`, with [`ALGORITHMS`].
pub(crate) fn provider() -> CryptoProvider {
    CryptoProvider {
        signature_verification_algorithms: *ALGORITHMS,
        ..crate::ring_provider()
    }
}

#[derive(Debug)]
enum Curve {
    P256,
    P384,
    P521,
}

#[derive(Debug)]
enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

impl Hash {
    fn function(&self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &SHA256,
            Self::Sha384 => &SHA384,
            Self::Sha512 => &SHA512,
        }
    }
}

#[derive(Debug)]
struct Ecdsa(Curve, Hash);

impl SignatureVerificationAlgorithm for Ecdsa {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let hash = digest(self.1.function(), message);
        macro_rules! verify {
            ($curve:ident) => {
                $curve::ecdsa::VerifyingKey::from_sec1_bytes(public_key).and_then(|key| {
                    let signature = $curve::ecdsa::Signature::from_der(signature)?;
                    key.verify_prehash(hash.as_ref(), &signature)
                })
            };
        }

        let verified = match self.0 {
            Curve::P256 => verify!(p256),
            Curve::P384 => verify!(p384),
            Curve::P521 => verify!(p521),
        };
        verified.map_err(|_| InvalidSignature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        match self.0 {
            Curve::P256 => alg_id::ECDSA_P256,
            Curve::P384 => alg_id::ECDSA_P384,
            Curve::P521 => alg_id::ECDSA_P521,
        }
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        match self.1 {
            Hash::Sha256 => alg_id::ECDSA_SHA256,
            Hash::Sha384 => alg_id::ECDSA_SHA384,
            Hash::Sha512 => alg_id::ECDSA_SHA512,
        }
    }
}

/// A private key with the curve P-521. `None` for any other key.
pub(crate) fn p521_key(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
    let secret = match key {
        PrivateKeyDer::Sec1(_) => SecretKey::from_sec1_der(key.secret_der()).ok()?,
        _ => SecretKey::from_pkcs8_der(key.secret_der()).ok()?,
    };
    Some(Arc::new(P521Key(secret.into())))
}

#[derive(Clone, Debug)]
struct P521Key(p521::ecdsa::SigningKey);

impl SigningKey for P521Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        offered
            .contains(&SCHEME)
            .then(|| Box::new(self.clone()) as _)
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let point = self.0.verifying_key().to_sec1_point(false);
        Some(public_key_to_spki(&alg_id::ECDSA_P521, point.as_bytes()))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }
}

impl Signer for P521Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature: Result<p521::ecdsa::Signature, _> = self.0.try_sign(message);
        let signature = signature.map_err(|_| Error::General("signing failed".to_owned()))?;
        Ok(signature.to_der().as_bytes().to_vec())
    }

    fn scheme(&self) -> SignatureScheme {
        SCHEME
    }
}
