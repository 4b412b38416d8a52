//! The settings of authentication.

use std::{sync::Arc, time::Duration};

use super::jwt::Jwt;

const DEFAULT_TOKEN_TTL: Duration = Duration::from_secs(300);
const DEFAULT_BCRYPT_COST: u32 = 10;

/// How a member issues tokens and hashes passwords. The default is etcd's. Authentication itself is
/// enabled by a client, for the whole cluster.
#[derive(Clone, Debug, PartialEq)]
pub struct AuthConfig {
    pub(super) tokens: TokenKind,
    /// A simple token expires when it has not been used for this long.
    pub(super) token_ttl: Duration,
    pub(super) bcrypt_cost: u32,
    pub(super) has_certificate_users: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum TokenKind {
    Simple,
    Jwt(Arc<Jwt>),
    /// No logins: users are identified by certificates only.
    None,
}

/// Why a setting of authentication cannot be used. The text never contains a key.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct AuthConfigError(String);

impl Default for AuthConfig {
    fn default() -> Self {
        Self {
            tokens: TokenKind::Simple,
            token_ttl: DEFAULT_TOKEN_TTL,
            bcrypt_cost: DEFAULT_BCRYPT_COST,
            has_certificate_users: false,
        }
    }
}

impl AuthConfig {
    /// `--auth-token`: `simple`, `jwt` with its options, or empty for no tokens. Reads the files of
    /// the keys.
    pub fn with_tokens(mut self, value: &str) -> Result<Self, AuthConfigError> {
        let mut parts = value.split(',');
        let kind = parts.next().unwrap_or_default();
        let options: Vec<&str> = parts.collect();
        let tokens = match (kind, options.is_empty()) {
            ("jwt", _) => Jwt::new(&options).map(|jwt| TokenKind::Jwt(Arc::new(jwt))),
            ("simple", true) => Ok(TokenKind::Simple),
            ("", true) => Ok(TokenKind::None),
            ("simple" | "", false) => Err("only the type jwt has options".to_owned()),
            _ => Err(format!("unknown token type {kind:?}: use simple or jwt")),
        };
        self.tokens = tokens.map_err(AuthConfigError)?;
        Ok(self)
    }

    /// `--auth-token-ttl`: the seconds after which an unused simple token expires; 0 means 300.
    #[must_use]
    pub fn with_token_ttl_secs(mut self, secs: u64) -> Self {
        self.token_ttl = match secs {
            0 => DEFAULT_TOKEN_TTL,
            secs => Duration::from_secs(secs),
        };
        self
    }

    /// `--client-cert-auth`: whether the common name of a verified certificate is a user.
    #[must_use]
    pub fn with_certificate_users(mut self, is_on: bool) -> Self {
        self.has_certificate_users = is_on;
        self
    }

    /// `--bcrypt-cost`, from 4 to 31. Each step doubles the time of a login.
    pub fn with_bcrypt_cost(mut self, cost: u64) -> Result<Self, AuthConfigError> {
        let valid = u32::try_from(cost)
            .ok()
            .filter(|cost| (4..=31).contains(cost));
        let invalid = || AuthConfigError("the cost must be between 4 and 31".to_owned());
        self.bcrypt_cost = valid.ok_or_else(invalid)?;
        Ok(self)
    }
}
