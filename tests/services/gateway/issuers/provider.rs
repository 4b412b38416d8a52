//! [`Provider`]: an identity provider that publishes its metadata and its keys, and signs tokens.

use std::time::{SystemTime, UNIX_EPOCH};

use axum::{
    Json, Router,
    http::{StatusCode, Uri},
    response::{IntoResponse, Redirect},
};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use ring::{
    rand::SystemRandom,
    rsa,
    signature::{self, EcdsaKeyPair, KeyPair, RsaEncoding, RsaPublicKeyComponents},
};
use serde_json::{Value, json};
use tokio_rustls::rustls::pki_types::{PrivatePkcs8KeyDer, pem::PemObject};
use tokio_util::task::AbortOnDropHandle;

use crate::fixture::loopback;

pub(super) const RSA_KEY: &str = include_str!("rsa-2048.pem");

/// Serves one issuer, whose URL is `base` followed by a path. Its keys are behind two redirects.
pub(super) struct Provider {
    pub(super) base: String,
    pub(super) issuer: String,
    rsa: rsa::KeyPair,
    ec: EcdsaKeyPair,
    _server: AbortOnDropHandle<()>,
}

impl Provider {
    pub(super) async fn start(path: &str) -> Self {
        let der = PrivatePkcs8KeyDer::from_pem_slice(RSA_KEY.as_bytes()).unwrap();
        let rsa = rsa::KeyPair::from_pkcs8(der.secret_pkcs8_der()).unwrap();
        let (scheme, random) = (
            &signature::ECDSA_P384_SHA384_FIXED_SIGNING,
            SystemRandom::new(),
        );
        let der = EcdsaKeyPair::generate_pkcs8(scheme, &random).unwrap();
        let ec = EcdsaKeyPair::from_pkcs8(scheme, der.as_ref(), &random).unwrap();

        let listener = loopback().await;
        let base = format!("http://{}/", listener.local_addr().unwrap());
        let issuer = format!("{base}{path}");
        let metadata = json!({"issuer": issuer, "jwks_uri": format!("{base}old/keys")});
        let discovery = format!(
            "/{}/.well-known/openid-configuration",
            path.trim_end_matches('/')
        );
        let (keys, target) = (key_set(&rsa, &ec), format!("{base}keys"));
        let router = Router::new().fallback(async move |uri: Uri| match uri.path() {
            "/old/keys" => Redirect::permanent("../moved").into_response(),
            "/moved" => Redirect::to(&target).into_response(),
            "/loop" => Redirect::temporary("/loop").into_response(),
            "/keys" => format!("\u{feff}{keys}").into_response(),
            path if path == discovery => Json(metadata).into_response(),
            _ => StatusCode::NOT_FOUND.into_response(),
        });
        let server = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self {
            base,
            issuer,
            rsa,
            ec,
            _server: AbortOnDropHandle::new(server),
        }
    }

    /// Signs a token. Adds `iss` and `exp`, unless the claims have them.
    pub(super) fn sign(&self, header: &Value, claims: &Value) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        let mut claims = claims.as_object().unwrap().clone();
        claims.entry("iss").or_insert(json!(self.issuer));
        claims.entry("exp").or_insert(json!(now.as_secs() + 600));

        let message = [header, &json!(claims)]
            .map(|part| encode(part.to_string()))
            .join(".");
        let random = SystemRandom::new();
        let encoding: &dyn RsaEncoding = match header["alg"].as_str().unwrap() {
            "RS256" => &signature::RSA_PKCS1_SHA256,
            "RS384" => &signature::RSA_PKCS1_SHA384,
            "RS512" => &signature::RSA_PKCS1_SHA512,
            "PS256" => &signature::RSA_PSS_SHA256,
            "PS384" => &signature::RSA_PSS_SHA384,
            "PS512" => &signature::RSA_PSS_SHA512,
            _ => {
                let signature = self.ec.sign(&random, message.as_bytes()).unwrap();
                return format!("{message}.{}", encode(signature));
            }
        };

        let mut signature = vec![0; self.rsa.public().modulus_len()];
        self.rsa
            .sign(encoding, &random, message.as_bytes(), &mut signature)
            .unwrap();
        format!("{message}.{}", encode(signature))
    }
}

fn key_set(rsa: &rsa::KeyPair, ec: &EcdsaKeyPair) -> Value {
    let RsaPublicKeyComponents::<Vec<u8>> { n, e } = rsa.public().into();
    let with_sign = encode([&[0], &n[..]].concat()) + "=";
    let (n, e) = (encode(n), encode(e));
    let (x, y) = ec.public_key().as_ref()[1..].split_at(48);
    let (x, y) = (encode(x), encode(y));
    json!({"keys": [
        {"kid": "p521", "kty": "EC", "crv": "P-521", "alg": "ES512", "x": x, "y": y},
        {"kid": "enc", "kty": "RSA", "use": "enc", "n": n, "e": e},
        {"kid": "rs256", "kty": "RSA", "use": "sig", "alg": "RS256", "n": n, "e": e},
        {"kid": "rsa", "kty": "RSA", "use": "sig", "n": n, "e": e},
        {"kid": "padded", "kty": "RSA", "n": with_sign, "e": e},
        {"kid": "ec", "kty": "EC", "crv": "P-384", "alg": "ES384", "x": x, "y": y},
    ]})
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}
