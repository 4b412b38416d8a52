//! [`revoke`]: revokes a token that an operator names, and ends its session.

use std::time::Duration;

use catena_client::Kv;
use catena_middleware::Error;

use super::sessions::{delete_session, find_session};
use crate::{
    TOKEN_EXPIRED, TOKEN_INVALID,
    clock::now,
    reasons::store_error,
    revocation,
    token::{Claims, LEEWAY_SECS},
};

/// Revokes a token in all processes. If it belongs to a session, all tokens of the session are
/// revoked, and the session ends.
///
/// The signature of the token is not checked: whoever can write to the store may revoke any token.
pub async fn revoke(
    kv: &dyn Kv,
    namespace: &str,
    token: &str,
) -> Result<(), catena_middleware::Error> {
    let invalid = |cause: &'static str| Error::of(&TOKEN_INVALID).with_source(cause);
    let claims = Claims::unverified(token).ok_or_else(|| invalid("it is not a JSON Web Token"))?;
    let id = claims
        .session_revocation_id()
        .or_else(|| claims.token_revocation_id());
    let id = id.ok_or_else(|| {
        invalid("it cannot be revoked, because it has neither an id (`jti`) nor a session (`sid`)")
    })?;

    let mut expiry = claims.exp;
    if claims.sid.is_some() {
        // The session may have newer tokens, which are valid for as long as this one was.
        let lifetime = claims.exp.saturating_sub(claims.iat.unwrap_or(claims.exp));
        expiry = expiry.max(now().saturating_add(lifetime));
    }

    let ttl_secs = expiry.saturating_add(LEEWAY_SECS).saturating_sub(now());
    let ttl_secs = u64::try_from(ttl_secs).map_err(|_negative| Error::of(&TOKEN_EXPIRED))?;
    let session = match &claims.sid {
        Some(session) => find_session(kv, namespace, session)
            .await
            .map_err(store_error)?,
        None => None,
    };

    // The revocation outlives the copies of the session in other regions.
    let ttl = Duration::from_secs(ttl_secs)
        .saturating_add(session.as_ref().map_or(Duration::ZERO, |(_, ttl)| *ttl));
    revocation::put(kv, &revocation::prefix(namespace), id, claims.sub(), ttl)
        .await
        .map_err(store_error)?;
    match session {
        Some((key, _)) => delete_session(kv, key).await.map_err(store_error),
        None => Ok(()),
    }
}
