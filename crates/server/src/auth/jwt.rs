//! JSON Web Tokens (RFC 7519) with etcd's claims: `username`, `revision` and `exp`.

use std::{collections::BTreeMap, fmt, time::Duration};

use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD as BASE64};
use catena_store::AuthInfo;
use serde_json::{Value, json};
use tonic::Status;

use super::jwt_keys::Keys;

const OPTIONS: [&str; 4] = ["sign-method", "pub-key", "priv-key", "ttl"];

const DEFAULT_TTL: Duration = Duration::from_secs(300);

/// Longer tokens are refused without being decoded. A token for the longest user name, with the
/// largest RSA key, is shorter.
const TOKEN_BYTES_MAX: usize = 8 << 10;

/// Signs and verifies tokens with one algorithm. The header of a token cannot choose another one.
pub(super) struct Jwt {
    algorithm: String,
    ttl: Duration,
    keys: Keys,
    /// The options as they were given. They name files and contain no secret.
    options: String,
}

impl fmt::Debug for Jwt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Jwt").field(&self.options).finish()
    }
}

impl PartialEq for Jwt {
    fn eq(&self, other: &Self) -> bool {
        self.options == other.options
    }
}

impl Jwt {
    /// Parses options of the form `name=value`, and reads the keys.
    pub(super) fn new(options: &[&str]) -> Result<Self, String> {
        let mut values = BTreeMap::new();
        for option in options {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            if !OPTIONS.contains(&name) || !option.contains('=') {
                let known = OPTIONS.join("=, ");
                return Err(format!("unknown option {name:?}: use {known}="));
            }
            if values.insert(name, value).is_some() {
                return Err(format!("the option {name} is given twice"));
            }
        }

        let value = |name| values.get(name).copied().filter(|value| !value.is_empty());
        let algorithm = value("sign-method").ok_or("the option sign-method is missing")?;
        let ttl = match value("ttl") {
            None => DEFAULT_TTL,
            Some(text) => catena_text::duration(text)
                .ok()
                .filter(|ttl| ttl.as_secs() > 0)
                .ok_or_else(|| format!("ttl={text} is not a duration of at least 1s"))?,
        };

        Ok(Self {
            algorithm: algorithm.to_owned(),
            ttl,
            keys: Keys::read(algorithm, value("pub-key"), value("priv-key"))?,
            options: options.join(","),
        })
    }

    /// Signs a token. `now` is in seconds since the Unix epoch.
    pub(super) fn sign(&self, login: &AuthInfo, now: u64) -> Result<String, Status> {
        let header = json!({"alg": self.algorithm, "typ": "JWT"});
        let claims = json!({
            "exp": now.saturating_add(self.ttl.as_secs()),
            "revision": login.auth_revision,
            "username": login.user,
        });
        self.encode(&header, &claims)
    }

    fn encode(&self, header: &Value, claims: &Value) -> Result<String, Status> {
        let message = [header, claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let signature = self.keys.sign(message.as_bytes())?;
        Ok(format!("{message}.{}", BASE64.encode(signature)))
    }

    /// The login and the remaining lifetime of a valid token. As in etcd, a token without `exp`
    /// does not expire.
    pub(super) fn verify(&self, token: &[u8], now: u64) -> Option<(AuthInfo, Duration)> {
        let token = str::from_utf8(token)
            .ok()
            .filter(|token| token.len() <= TOKEN_BYTES_MAX)?;
        let (message, signature) = token.rsplit_once('.')?;
        if !self
            .keys
            .verify(message.as_bytes(), &BASE64.decode(signature).ok()?)
        {
            return None;
        }

        let decode = |part| serde_json::from_slice::<Value>(&BASE64.decode(part).ok()?).ok();
        let (header, claims) = message.split_once('.')?;
        let (header, claims) = (decode(header)?, decode(claims)?);
        // Numbers may have a fraction. The cast saturates.
        let number = |name, default| match claims.get(name) {
            Some(value) => value.as_f64().map(|number| number as u64),
            None => default,
        };
        let (not_before, expires) = (number("nbf", Some(0))?, number("exp", Some(u64::MAX))?);

        let login = AuthInfo {
            user: claims.get("username")?.as_str()?.into(),
            auth_revision: number("revision", None)?,
        };
        let is_valid =
            header.get("alg")? == &self.algorithm && (not_before..expires).contains(&now);
        is_valid.then(|| (login, Duration::from_secs(expires - now)))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Keys from OpenSSL, for these tests only.
    fn key(name: &str) -> String {
        format!("{}/tests/keys/{name}", env!("CARGO_MANIFEST_DIR"))
    }

    fn jwt(algorithm: &str, public: &str, private: &str) -> Result<Jwt, String> {
        let file = |name: &str| match name.is_empty() || Path::new(name).is_absolute() {
            true => name.to_owned(),
            false => key(name),
        };
        let (public, private) = (file(public), file(private));
        let options =
            format!("sign-method={algorithm},pub-key={public},priv-key={private},ttl=10s");
        Jwt::new(&options.split(',').collect::<Vec<_>>())
    }

    fn login() -> AuthInfo {
        AuthInfo {
            user: "alice".into(),
            auth_revision: 7,
        }
    }

    #[test]
    fn token_of_the_private_key_is_verified_by_the_public_key_until_it_expires() {
        for (algorithms, public, private) in [
            ("RS256 RS384 RS512", "rsa.crt", "rsa.key"),
            ("PS256 PS384 PS512", "rsa.pub", "rsa.key"),
            ("ES256", "p256.pub", "p256.key"),
            ("ES384", "p384.pub", "p384.key"),
            ("EdDSA", "ed25519.pub", "ed25519.key"),
        ] {
            for algorithm in algorithms.split(' ') {
                let signer = jwt(algorithm, "", private).unwrap();
                let verifier = jwt(algorithm, public, "").unwrap();
                let token = signer.sign(&login(), 100).unwrap();
                for jwt in [
                    &signer,
                    &verifier,
                    &jwt(algorithm, public, private).unwrap(),
                ] {
                    let valid = Some((login(), Duration::from_secs(1)));
                    assert_eq!(jwt.verify(token.as_bytes(), 109), valid, "{algorithm}");
                    assert_eq!(jwt.verify(token.as_bytes(), 110), None, "{algorithm}");
                }

                let refusal = verifier.sign(&login(), 100).unwrap_err();
                assert_eq!(
                    refusal.message(),
                    "auth: token signing attempted with verify-only key"
                );
            }
        }
    }

    #[test]
    fn forged_tokens_are_invalid() {
        let verifier = jwt("RS256", "", "rsa.key").unwrap();
        let sign = |jwt: &Jwt, user: &str| {
            jwt.sign(
                &AuthInfo {
                    user: user.into(),
                    ..login()
                },
                0,
            )
            .unwrap()
        };

        let (alice, root) = (sign(&verifier, "alice"), sign(&verifier, "root"));
        let (root_message, alice_signature) = (
            root.rsplit_once('.').unwrap().0,
            alice.rsplit_once('.').unwrap().1,
        );

        let unsigned_header = BASE64.encode(r#"{"alg":"none"}"#);
        let root_claims = root_message.split_once('.').unwrap().1;
        for forged in [
            format!("{root_message}.{alice_signature}"),
            format!("{root_message}."),
            format!("{unsigned_header}.{root_claims}."),
            sign(&jwt("HS256", "", "rsa.pub").unwrap(), "root"),
            sign(&jwt("PS256", "", "rsa.key").unwrap(), "root"),
            ".".repeat(TOKEN_BYTES_MAX),
            String::new(),
        ] {
            assert_eq!(verifier.verify(forged.as_bytes(), 0), None, "{forged}");
        }
    }

    /// etcd issue 15676.
    #[test]
    fn missing_and_mistyped_claims_are_invalid() {
        let jwt = jwt("HS512", "", "rsa.key").unwrap();
        let is_valid = |algorithm: &str, claims: Value| {
            let token = jwt.encode(&json!({"alg": algorithm}), &claims).unwrap();
            jwt.verify(token.as_bytes(), 50).is_some()
        };
        assert!(is_valid("HS512", json!({"username": "a", "revision": 1.0})));
        assert!(!is_valid("HS256", json!({"username": "a", "revision": 1})));

        for claims in [
            json!([]),
            json!({"username": "a"}),
            json!({"revision": 1}),
            json!({"username": 1, "revision": 1}),
            json!({"username": "a", "revision": "1"}),
            json!({"username": "a", "revision": 1, "exp": "99"}),
            json!({"username": "a", "revision": 1, "exp": -1}),
            json!({"username": "a", "revision": 1, "nbf": 51}),
        ] {
            assert!(!is_valid("HS512", claims.clone()), "{claims}");
        }
    }

    #[test]
    fn key_files_may_have_a_byte_order_mark_and_crlf() {
        let dir = tempfile::tempdir().unwrap();
        let [public, private] = ["p256.pub", "p256.key"].map(|name| {
            let text = std::fs::read_to_string(key(name))
                .unwrap()
                .replace('\n', "\r\n");
            let path = dir.path().join(name);
            std::fs::write(&path, format!("\u{feff}{text}")).unwrap();
            path.display().to_string()
        });

        let token = jwt("ES256", &public, &private)
            .unwrap()
            .sign(&login(), 0)
            .unwrap();
        let clean = jwt("ES256", "p256.pub", "").unwrap();
        assert!(clean.verify(token.as_bytes(), 0).is_some());
    }

    #[test]
    fn unusable_keys_are_refused_with_the_cause() {
        for (algorithm, public, private, cause) in [
            (
                "ES512",
                "p256.pub",
                "",
                "sign-method=ES512 is not supported",
            ),
            ("none", "", "rsa.key", "sign-method=none is not supported"),
            ("RS256", "", "", "needs priv-key or pub-key"),
            ("HS256", "rsa.pub", "", "needs priv-key"),
            ("HS256", "", "/dev/null", "is empty"),
            ("RS256", "", "missing", "missing"),
            (
                "RS256",
                "p256.pub",
                "",
                "p256.pub is not a public key for RS256",
            ),
            (
                "RS256",
                "rsa.key",
                "",
                "rsa.key is not a public key for RS256",
            ),
            (
                "ES256",
                "p384.pub",
                "",
                "p384.pub is not a public key for ES256",
            ),
            (
                "ES384",
                "",
                "p256.key",
                "p256.key is not a private key for ES384",
            ),
            ("ES256", "other.pub", "p256.key", "do not belong together"),
        ] {
            let error = jwt(algorithm, public, private).unwrap_err();
            assert!(error.contains(cause), "{cause}: {error}");
        }
    }
}
