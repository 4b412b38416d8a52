//! Checks a password and issues a token.

use bytes::Bytes;
use catena_api::errors;
use catena_store::{AuthChange, AuthError, AuthInfo, Identity};
use tonic::Status;

use super::{Caller, Credentials, config::TokenKind, simple_token};
use crate::{error::to_status, server::Server};

/// About the memory of an open call, without its request.
const WAITING_CALL_BYTES: usize = 16 << 10;

impl Server {
    /// Returns a token for the user, if the password is right.
    pub(crate) async fn login(
        &self,
        caller: &Caller,
        user: &str,
        password: String,
    ) -> Result<String, Status> {
        // Logins wait without a time limit, so their memory limits their number.
        let mut memory = self.request_memory.reserve();
        if !memory.try_resize(WAITING_CALL_BYTES + user.len() + password.len()) {
            return Err(errors::TOO_MANY_REQUESTS.into());
        }

        let login = self.check_password(caller, user, password).await?;
        match &self.options.auth.tokens {
            TokenKind::Simple => self.issue_simple_token(login).await,
            TokenKind::Jwt(jwt) => jwt.sign(&login, self.runtime.clock.unix_secs()),
            TokenKind::None => Err(errors::AUTH_FAILED.into()),
        }
    }

    async fn check_password(
        &self,
        caller: &Caller,
        user: &str,
        password: String,
    ) -> Result<AuthInfo, Status> {
        self.ensure_linearizable().await?;
        let known = match self.reader.auth().password_hash(user) {
            Ok(hash) => Some(Bytes::copy_from_slice(hash)),
            Err(AuthError::Failed) => None,
            Err(error) => return Err(to_status(error)),
        };
        let hash = known.clone().unwrap_or_default();
        let is_right = self.verify_password(caller, password, hash.clone()).await?;

        // The token gets the newest revision, so the password must still be the one that was checked.
        let auth = self.reader.auth();
        if !is_right || auth.password_hash(user) != Ok(&hash[..]) {
            // An unknown name is not logged: it may be a password that was typed in the wrong place.
            tracing::warn!(
                user = known.map(|_| user),
                "invalid authentication was requested"
            );
            return Err(errors::AUTH_FAILED.into());
        }

        Ok(AuthInfo {
            user: user.into(),
            auth_revision: auth.revision(),
        })
    }

    async fn issue_simple_token(&self, login: AuthInfo) -> Result<String, Status> {
        let (clock, ttl) = (&self.runtime.clock, self.options.auth.token_ttl);
        let now = clock.unix_secs();
        let (token, id) = simple_token::generate(now.saturating_add(ttl.as_secs()));
        let identity = Identity::Session(login.clone());
        let issue = AuthChange::IssueToken { id, login, now };
        self.change_auth(&Caller::local(Credentials::Anonymous), issue)
            .await?;
        self.tokens.insert(id.digest, identity, clock.now(), ttl);
        Ok(token)
    }
}
