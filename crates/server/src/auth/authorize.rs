//! Verifies the credentials of a call, and asks the store whether the operation is permitted.

use catena_store::{AuthError, Command, Identity, Operation, Request};
use tonic::Status;

use super::{Caller, Credentials, config::TokenKind, simple_token, token_cache};
use crate::{error::to_status, server::Server};

impl Server {
    /// Checks whether `caller` may do `operation`. Returns its identity.
    ///
    /// The token or the permission may be so new that this member has not applied it. So the member
    /// catches up before it refuses a call, unless it has no leader.
    pub(crate) async fn authorize(
        &self,
        caller: &Caller,
        operation: Operation<'_>,
    ) -> Result<Identity, Status> {
        let refuse = |refusal: AuthError| {
            let status = to_status(refusal);
            self.audit_refused_operation(caller, operation, &status);
            status
        };
        match self.authorize_locally(caller, operation) {
            Ok(identity) => Ok(identity),
            Err(refusal) if self.leader().is_none() => Err(refuse(refusal)),
            Err(_) => {
                Box::pin(self.ensure_linearizable()).await?;
                self.authorize_locally(caller, operation).map_err(refuse)
            }
        }
    }

    /// Checks a read again after it has run. It may have seen data that was written after the
    /// permission was revoked.
    pub(crate) fn confirm_read(
        &self,
        caller: &Caller,
        identity: &Identity,
        operation: Operation<'_>,
    ) -> Result<(), Status> {
        match self.reader.authorize(identity, operation) {
            // Authentication was enabled during the read.
            Err(AuthError::UserEmpty) => self.authorize_locally(caller, operation).map(drop),
            confirmed => confirmed,
        }
        .map_err(to_status)
    }

    fn authorize_locally(
        &self,
        caller: &Caller,
        operation: Operation<'_>,
    ) -> Result<Identity, AuthError> {
        let identity = self.identify(caller)?;
        self.reader.authorize(&identity, operation)?;
        Ok(identity)
    }

    /// The identity of a caller. While authentication is disabled, tokens are ignored. Until a user
    /// or role exists, all callers are anonymous, so members of level 0 can decode their
    /// commands.
    pub(crate) fn identify(&self, caller: &Caller) -> Result<Identity, AuthError> {
        match &caller.credentials {
            Credentials::Verified(Identity::Certificate(_))
                if !self.options.auth.has_certificate_users =>
            {
                Ok(Identity::Anonymous)
            }
            Credentials::Verified(identity) if self.reader.is_auth_used() => Ok(identity.clone()),
            Credentials::Token(token) if self.reader.is_auth_enabled() => self
                .verify_token(token.as_bytes())
                .ok_or(AuthError::InvalidToken),
            _ => Ok(Identity::Anonymous),
        }
    }

    /// A command of the member itself, which needs no permission.
    pub(crate) fn own_command(&self, request: Request) -> Command {
        let identity = self.identify(&Caller::MEMBER).unwrap_or_default();
        Command { identity, request }
    }

    fn verify_token(&self, token: &[u8]) -> Option<Identity> {
        let token = token.strip_prefix(b"Bearer ").unwrap_or(token);
        let digest = token_cache::digest(token);
        let clock = &self.runtime.clock;
        let now = clock.now();
        if let Some(identity) = self.tokens.get(&digest, now) {
            return Some(identity);
        }

        let (identity, lifetime) = match &self.options.auth.tokens {
            TokenKind::Simple => {
                let id = simple_token::id(token).filter(|id| id.expires_at >= clock.unix_secs())?;
                let login = self.reader.auth().token(&id)?;
                (Identity::Session(login), self.options.auth.token_ttl)
            }
            TokenKind::Jwt(jwt) => {
                let (login, lifetime) = jwt.verify(token, clock.unix_secs())?;
                // The token is from before a restore, or this member lags behind. In the second
                // case, `authorize` catches up and verifies the token again.
                if login.auth_revision > self.reader.auth().revision() {
                    return None;
                }
                (Identity::Signed(login), lifetime)
            }
            TokenKind::None => return None,
        };
        self.tokens.insert(digest, identity.clone(), now, lifetime);
        Some(identity)
    }
}
