//! [`Credentials`]: how requests authenticate.
//!
//! A name and a password are exchanged for a token, which all requests share. As in etcd's own
//! client, a request that is refused because of its token is sent again with a new one. The store
//! does not execute such a request, so this applies to writes as well.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use catena_api::{
    errors::{self, ApiError},
    etcd::etcdserverpb::{AuthenticateRequest, auth_client::AuthClient},
};
use futures_util::future::BoxFuture;
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout_at},
};
use tonic::metadata::{Ascii, MetadataValue};

use super::{
    call::{self, Retry},
    endpoints::Endpoints,
};
use crate::{Error, Result};

/// The token that the store returned for a name and a password.
pub(super) type Token = MetadataValue<Ascii>;

/// The users or roles have changed since the token was issued. etcd 3.5.1 has another text.
const OUTDATED: [ApiError; 2] = [errors::AUTH_OLD_REVISION, errors::AUTH_OLD_HEADER_REVISION];

/// A user of the store.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct User {
    pub(super) name: String,
    pub(super) password: String,
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User")
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// How requests authenticate. Clones share their token.
#[derive(Clone, Debug)]
pub(super) enum Credentials {
    /// Not at all, or with the certificate of the connection.
    None,
    /// With a token from the caller.
    Token(Token),
    /// With tokens for a name and a password.
    User(Arc<UserToken>),
}

/// A user and its current token.
#[derive(Debug)]
pub(super) struct UserToken {
    user: User,
    /// Filled by the first request that needs a token, and replaced when the token is refused. It
    /// holds `None` if the store does not use authentication.
    token: Mutex<Arc<OnceCell<Option<Token>>>>,
}

impl Credentials {
    pub(super) fn new(user: Option<User>) -> Self {
        match user {
            None => Self::None,
            Some(user) => Self::User(Arc::new(UserToken {
                user,
                token: Mutex::default(),
            })),
        }
    }

    pub(super) fn user_name(&self) -> Option<&str> {
        match self {
            Self::User(token) => Some(&token.user.name),
            Self::None | Self::Token(_) => None,
        }
    }

    /// The token for the next request, if it needs one.
    pub(super) async fn token(
        &self,
        endpoints: &Endpoints,
        deadline: Instant,
    ) -> Result<Option<Token>> {
        match self {
            Self::None => Ok(None),
            Self::Token(token) => Ok(Some(token.clone())),
            Self::User(user) => user.token(endpoints, deadline).await,
        }
    }

    /// Whether to send a request again that was refused with this error. If so, the next call of
    /// [`token`](Self::token) does not return the refused token.
    pub(super) fn renew(&self, error: &Error, refused: Option<&Token>) -> bool {
        let renewable = self.is_renewable(error);
        if let (true, Self::User(user)) = (renewable, self) {
            user.discard(refused);
        }
        renewable
    }

    /// Whether a request that was refused with this error may succeed with a new token.
    pub(super) fn is_renewable(&self, error: &Error) -> bool {
        let is_any = |refusals: &[ApiError]| refusals.iter().any(|refusal| error.is(*refusal));
        match self {
            // The client authenticates with its certificate, and users or roles changed while the
            // request was in flight.
            Self::None => is_any(&OUTDATED),
            Self::Token(_) => false,
            Self::User(_) => {
                is_any(&OUTDATED) || is_any(&[errors::INVALID_AUTH_TOKEN, errors::USER_EMPTY])
            }
        }
    }
}

impl UserToken {
    async fn token(&self, endpoints: &Endpoints, deadline: Instant) -> Result<Option<Token>> {
        let token = Arc::clone(&self.token.lock().unwrap_or_else(PoisonError::into_inner));
        // Another request may be getting the token, with a later deadline.
        let token = token.get_or_try_init(|| authenticate(&self.user, endpoints, deadline));
        let token = timeout_at(deadline, token).await;
        match token.unwrap_or(Err(Error::Deadline)) {
            Ok(token) => Ok(token.clone()),
            // The request that needs the token was not sent, so its outcome is known.
            Err(error) if error.is_unknown_outcome() => {
                Err(Error::Unreachable(format!("cannot authenticate: {error}")))
            }
            Err(error) => Err(error),
        }
    }

    /// Discards the token, unless another request has done so already.
    fn discard(&self, refused: Option<&Token>) {
        let mut token = self.token.lock().unwrap_or_else(PoisonError::into_inner);
        if token.get().is_some_and(|token| token.as_ref() == refused) {
            *token = Arc::default();
        }
    }
}

/// Exchanges the name and the password for a token. The future is boxed because it is recursive:
/// [`call::call`] gets the token from this function, which itself uses `call::call`.
fn authenticate<'a>(
    user: &'a User,
    endpoints: &'a Endpoints,
    deadline: Instant,
) -> BoxFuture<'a, Result<Option<Token>>> {
    let request = AuthenticateRequest {
        name: user.name.clone(),
        password: user.password.clone(),
    };
    Box::pin(async move {
        let credentials = Credentials::None;
        let response = call::call(
            endpoints,
            &credentials,
            deadline,
            Retry::Always,
            request,
            |member, request| async move {
                let mut client = AuthClient::new(member.requests.clone());
                client.authenticate(request).await
            },
        );

        match response.await {
            Ok(response) => parse_token(&response.token).map(Some),
            Err(error) if error.is(errors::AUTH_NOT_ENABLED) => Ok(None),
            Err(error) => Err(error),
        }
    })
}

/// Converts a token into a header, which is not shown by `Debug`.
pub(super) fn parse_token(token: &str) -> Result<Token> {
    let mut token: Token = token.parse().map_err(|_| Error::Answer {
        code: tonic::Code::Unauthenticated,
        text: "the authentication token has characters that cannot be sent".to_owned(),
    })?;
    token.set_sensitive(true);
    Ok(token)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged_in(token: &str) -> (Credentials, Arc<UserToken>) {
        let token = parse_token(token).unwrap();
        let user = Arc::new(UserToken {
            user: User {
                name: "u".to_owned(),
                password: "secret".to_owned(),
            },
            token: Mutex::new(Arc::new(OnceCell::new_with(Some(Some(token))))),
        });
        (Credentials::User(user.clone()), user)
    }

    #[test]
    fn refused_token_is_discarded_once() {
        let (credentials, user) = logged_in("new");
        let has_token = || user.token.lock().unwrap().initialized();
        let error = Error::from(errors::INVALID_AUTH_TOKEN);
        let [old, new] = ["old", "new"].map(|token| parse_token(token).unwrap());
        assert!(credentials.renew(&error, Some(&old)) && has_token());
        assert!(credentials.renew(&error, Some(&new)) && !has_token());
    }

    #[test]
    fn only_refusals_of_the_token_are_retried() {
        let token = parse_token("t").unwrap();
        let given = Credentials::Token(token.clone());
        // Whether the request is sent again: without credentials, with a given token, with a user.
        for (error, expected) in [
            (errors::INVALID_AUTH_TOKEN, [false, false, true]),
            (errors::USER_EMPTY, [false, false, true]),
            (errors::AUTH_OLD_REVISION, [true, false, true]),
            (errors::AUTH_OLD_HEADER_REVISION, [true, false, true]),
            (errors::AUTH_FAILED, [false, false, false]),
            (errors::TIMEOUT, [false, false, false]),
        ] {
            let (user, _) = logged_in("t");
            let renewed = [&Credentials::None, &given, &user]
                .map(|credentials| credentials.renew(&error.into(), Some(&token)));
            assert_eq!(renewed, expected, "{error:?}");
        }
    }

    #[test]
    fn debug_output_has_no_secrets() {
        let (credentials, _) = logged_in("hidden");
        let shown = format!("{credentials:?}");
        assert!(!shown.contains("secret") && !shown.contains("hidden"));
    }
}
