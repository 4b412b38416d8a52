//! [`Keys`]: the key files of `--auth-token jwt`.

use std::path::Path;

use catena_api::errors;
use catena_tls::jws::{Algorithm, SigningKey, VerifyingKey};
use tonic::Status;

/// The size of an encoded RSA public key of 2048 bits, with the smallest exponent.
const RSA_PUBLIC_KEY_BYTES_MIN: usize = 268;

/// The keys of one algorithm.
pub(super) struct Keys {
    verifying: VerifyingKey,
    /// `None` if this member only verifies tokens.
    signing: Option<SigningKey>,
}

impl Keys {
    /// Reads the keys from their files. The error is a message for the user.
    pub(super) fn read(
        algorithm: &str,
        public: Option<&str>,
        private: Option<&str>,
    ) -> Result<Self, String> {
        let algorithm = Algorithm::parse(algorithm).ok_or_else(|| {
            format!("sign-method={algorithm} is not supported: use RS, PS or HS with 256, 384 or 512, ES256, ES384 or EdDSA")
        })?;
        if !algorithm.is_hmac() {
            return Self::read_pair(algorithm, public, private);
        }

        let path = private
            .ok_or_else(|| format!("{algorithm} needs priv-key, the file with the secret"))?;
        // As in etcd, the secret is all bytes of the file, including a final line break.
        let secret = std::fs::read(path).map_err(|error| format!("cannot read {path}: {error}"))?;
        let key = SigningKey::new(algorithm, &secret).ok_or_else(|| format!("{path} is empty"))?;
        Ok(Self {
            verifying: key.verifying_key(),
            signing: Some(key),
        })
    }

    fn read_pair(
        algorithm: Algorithm,
        public: Option<&str>,
        private: Option<&str>,
    ) -> Result<Self, String> {
        let (size, bytes_min) = match Algorithm::RSA.contains(&algorithm) {
            true => (" with 2048 to 4096 bits", RSA_PUBLIC_KEY_BYTES_MIN),
            false => ("", 0),
        };
        let unfit =
            |path: &str, kind: &str| format!("{path} is not a {kind} key for {algorithm}{size}");
        let read_private = |path: &str| {
            let key = catena_tls::read_key(Path::new(path)).map_err(|error| error.to_string())?;
            SigningKey::new(algorithm, key.secret_der()).ok_or_else(|| unfit(path, "private"))
        };

        let read_public = |path: &str| {
            let pem = catena_text::read_file(path)
                .map_err(|error| format!("cannot read {path}: {error}"))?;
            VerifyingKey::from_pem(algorithm, pem.as_bytes())
                .filter(|key| key.bytes().len() >= bytes_min)
                .ok_or_else(|| unfit(path, "public"))
        };

        let signing = private.map(read_private).transpose()?;
        let derived = signing.as_ref().map(SigningKey::verifying_key);
        let verifying = match (public.map(read_public).transpose()?, derived) {
            (Some(given), Some(derived)) if given.bytes() != derived.bytes() => {
                return Err("pub-key and priv-key do not belong together".to_owned());
            }
            (Some(public), _) | (None, Some(public)) => public,
            (None, None) => return Err(format!("{algorithm} needs priv-key or pub-key")),
        };
        Ok(Self { verifying, signing })
    }

    pub(super) fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Status> {
        let key = self.signing.as_ref().ok_or(errors::VERIFY_ONLY_KEY)?;
        let failed = || Status::internal("auth: failed to sign a token");
        key.sign(message).ok_or_else(failed)
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        self.verifying.verify(message, signature)
    }
}
