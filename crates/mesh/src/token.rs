//! [`Token`]: the secret with which a process proves its service to the authority.

use std::{fmt, path::Path};

use anyhow::{Context, Result, ensure};
use base64::{Engine, prelude::BASE64_URL_SAFE_NO_PAD};
use catena_registry::ServiceName;
use ring::digest::{SHA256, digest};
use tokio_rustls::rustls::pki_types::DnsName;

use crate::{CONTROL_PLANE, Keys, host_name};

const PREFIX: &str = "catena-mesh-token";

/// The length of 32 bytes in base64.
const SECRET_CHARS: usize = 43;

/// Its text is `catena-mesh-token:SERVICE:SECRET`.
pub struct Token {
    service: ServiceName,
    secret: String,
}

impl Token {
    /// A new token. It is valid once its [`key`](Self::key) is in the store.
    pub fn generate(service: &str) -> Result<Self> {
        let secret = BASE64_URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>());
        Self::new(service, secret)
    }

    fn new(service: &str, secret: String) -> Result<Self> {
        let name = ServiceName::new(service)?;
        ensure!(
            service != CONTROL_PLANE,
            "only the control plane has the identity {CONTROL_PLANE}"
        );
        ensure!(
            DnsName::try_from(host_name(service)).is_ok(),
            "{service} cannot be in a certificate: each part between dots must have 1 to 63 \
             characters, and must not begin or end with '-'"
        );
        Ok(Self {
            service: name,
            secret,
        })
    }

    /// Parses a token. Errors do not quote it.
    pub fn parse(text: &str) -> Result<Self> {
        match Vec::from_iter(catena_text::trim(text).split(':'))[..] {
            [PREFIX, service, secret] if secret.len() == SECRET_CHARS => {
                Self::new(service, secret.to_owned())
            }
            _ => anyhow::bail!("expected the line that `catena ctl mesh token SERVICE` prints"),
        }
    }

    /// Reads a file with one token.
    pub fn read(path: &Path) -> Result<Self> {
        let read = || Self::parse(&catena_text::read_file(path)?);
        // The value of the flag may be a token by mistake.
        ensure!(
            !path.to_string_lossy().starts_with(&format!("{PREFIX}:")),
            "--mesh-token takes the path of a file, and not the token itself"
        );
        read().with_context(|| format!("cannot use the mesh token in {}", path.display()))
    }

    /// The service that the token proves.
    pub fn service(&self) -> &ServiceName {
        &self.service
    }

    /// The text, with the secret.
    pub fn reveal(&self) -> String {
        format!("{PREFIX}:{}:{}", self.service, self.secret)
    }

    /// The key that makes the token valid. Readers of the store do not learn the secret from it.
    pub fn key(&self, keys: &Keys) -> String {
        let digest = BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, self.secret.as_bytes()));
        format!("{}{}/{digest}", keys.tokens(), self.service)
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({})", self.service)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_survives_editors_and_is_valid_for_one_service() {
        let (token, keys) = (Token::generate("shop").unwrap(), Keys::of("default"));
        let saved = Token::parse(&format!("\u{feff}{}\r\n", token.reveal())).unwrap();
        assert_eq!(saved.key(&keys), token.key(&keys));
        assert!(!token.key(&keys).contains(&token.secret));
        let renamed = Token::parse(&token.reveal().replace(":shop:", ":bank:")).unwrap();
        assert_ne!(renamed.key(&keys), token.key(&keys));
    }

    #[test]
    fn unusable_tokens_are_refused_without_quoting_them() {
        let text = Token::generate("shop").unwrap().reveal();
        for damaged in [&text[..text.len() - 1], &text[1..], &text.repeat(2), ""] {
            let error = Token::parse(damaged).unwrap_err().to_string();
            assert!(error.starts_with("expected the line"), "{error}");
        }
        let error = Token::read(Path::new(&text)).unwrap_err();
        assert!(!format!("{error:#}").contains(&text));
        for service in [CONTROL_PLANE, "a..b", "Shop", &"a".repeat(64)] {
            assert!(Token::generate(service).is_err(), "{service}");
        }
    }
}
