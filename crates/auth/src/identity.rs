//! [`Identity`]: who sent a request.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use axum::extract::FromRequestParts;
use catena_middleware::Error;
use http::{Extensions, HeaderMap, HeaderName, HeaderValue, request::Parts};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::{
    AUTH_NOT_CONFIGURED, TOKEN_MISSING,
    all_claims::AllClaims,
    revocation::{RevocableToken, RevocationId, Stamp},
    settings::with_prefix,
};

/// Servers trim spaces, so `alice ` would become `alice` without its encoding.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// Who sent a request, according to its token.
///
/// It is an axum extractor, and an extension of requests to axum routers and tonic services.
/// Requests for public paths have no identity, because their tokens are not read.
#[derive(Clone)]
pub struct Identity(Arc<Shared>);

struct Shared {
    claims: VerifiedClaims,
    revocable_token: Arc<RevocableToken>,
    headers: OnceLock<Vec<(HeaderName, HeaderValue)>>,
}

impl PartialEq for Identity {
    fn eq(&self, other: &Self) -> bool {
        self.claims() == other.claims()
    }
}

impl Eq for Identity {}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Identity").field(self.claims()).finish()
    }
}

/// The extension of requests that authentication has let pass without a token.
#[derive(Clone, Copy)]
pub(crate) struct PublicRequest;

/// The claims of a token that was accepted.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct VerifiedClaims {
    pub(crate) issuer: String,
    pub(crate) subject: String,
    /// The issuer's `subject-claim`.
    pub(crate) subject_claim: Option<String>,
    pub(crate) user_id: String,
    /// Whether the subject begins with the name of an issuer and `|`.
    pub(crate) imitates_prefix: bool,
    pub(crate) scopes: Vec<String>,
    /// The time until which the token is accepted, in seconds since 1970: the claim `exp` plus
    /// `LEEWAY_SECS`.
    pub(crate) expires: i64,
    /// The id that revokes this token, from the claim `jti`.
    pub(crate) token_revocation_id: Option<RevocationId>,
    /// The id that revokes all tokens of the session, from the claim `sid`.
    pub(crate) session_revocation_id: Option<RevocationId>,
    /// The stamps for the account and for the subject. Tokens of other issuers have none, because the
    /// same name can mean another person there.
    pub(crate) subject_stamps: Option<[Stamp; 2]>,
    pub(crate) all: AllClaims,
}

impl Identity {
    pub(crate) fn new(claims: VerifiedClaims) -> Self {
        let token = RevocableToken::new(
            claims.token_revocation_id,
            claims.session_revocation_id,
            claims.subject_stamps,
        );
        Self(Arc::new(Shared {
            claims,
            revocable_token: Arc::new(token),
            headers: OnceLock::new(),
        }))
    }

    /// The identity in the extensions of a request, such as `tonic::Request::extensions`. Fails with
    /// 401 if the path is public, and with [`AUTH_NOT_CONFIGURED`] if the program does not check tokens.
    pub fn of(extensions: &Extensions) -> Result<Self, Error> {
        let missing = || match extensions.get::<PublicRequest>() {
            Some(_) => Error::of(&TOKEN_MISSING).with_source(
                "the handler needs an identity, but an access rule makes its path public, so no \
                 token is read",
            ),
            None => Error::of(&AUTH_NOT_CONFIGURED).with_source(
                "the handler needs an identity: start this service with --auth and the settings \
                 that `catena ctl auth public` prints",
            ),
        };
        extensions.get::<Self>().cloned().ok_or_else(missing)
    }

    /// The id under which to keep a user's data, as in the header `x-user-id`. For the issuer in the
    /// setting `plain-subjects`, it is the [`subject`](Self::subject). For others, it is `ISSUER|SUBJECT`.
    pub fn user_id(&self) -> &str {
        &self.claims().user_id
    }

    /// Like [`user_id`](Self::user_id), for a service that decides by itself whether this token's issuer
    /// is the one with plain subjects.
    #[doc(hidden)]
    pub fn user_id_as(&self, has_plain_subjects: bool) -> String {
        if has_plain_subjects && !self.claims().imitates_prefix {
            self.subject().to_owned()
        } else {
            with_prefix(self.issuer(), self.subject())
        }
    }

    /// Like [`claim`](Self::claim), but a claim with the subject gives the [`user_id`](Self::user_id).
    #[doc(hidden)]
    pub fn claim_or_user_id(&self, name: &str) -> Option<String> {
        if name == "sub" || self.claims().subject_claim.as_deref() == Some(name) {
            return Some(self.user_id().to_owned());
        }
        self.claim(name)
    }

    /// The claim `sub`, or the issuer's `subject-claim`, such as the name of a user. Two issuers can
    /// have the same subject, so identify a user by [`user_id`](Self::user_id).
    pub fn subject(&self) -> &str {
        &self.claims().subject
    }

    /// The claim `iss`: who issued the token.
    pub fn issuer(&self) -> &str {
        &self.claims().issuer
    }

    /// A claim that is a string, an integer or a boolean, as text. A dot leads into an object, as in
    /// `user.id`. `iss` and `sub` are the [`issuer`](Self::issuer) and the [`subject`](Self::subject).
    pub fn claim(&self, name: &str) -> Option<String> {
        match name {
            "iss" => Some(self.issuer().to_owned()),
            "sub" => Some(self.subject().to_owned()),
            _ => self.claims().all.scalar(name),
        }
    }

    /// What the token permits.
    pub fn scopes(&self) -> &[String] {
        &self.claims().scopes
    }

    /// Whether the token has a scope.
    pub fn has_scope(&self, scope: &str) -> bool {
        self.claims().scopes.iter().any(|found| found == scope)
    }

    /// Sets the headers that name the user to a service behind a gateway.
    #[doc(hidden)]
    pub fn set_headers(&self, headers: &mut HeaderMap) {
        for (name, value) in self.0.headers.get_or_init(|| self.encode_headers()) {
            headers.insert(name, value.clone());
        }
    }

    fn encode_headers(&self) -> Vec<(HeaderName, HeaderValue)> {
        let encode = |text: &str| utf8_percent_encode(text, ENCODED).to_string();
        let scopes = Vec::from_iter(self.scopes().iter().map(|scope| encode(scope)));
        let texts = [
            ("x-user-id", encode(self.user_id())),
            ("x-user-issuer", encode(self.issuer())),
            ("x-user-scopes", scopes.join(" ")),
        ];
        let headers = texts.map(|(name, text)| {
            let value = HeaderValue::try_from(text).expect("the text is printable ASCII");
            (HeaderName::from_static(name), value)
        });
        headers.into()
    }

    pub(crate) fn claims(&self) -> &VerifiedClaims {
        &self.0.claims
    }

    pub(crate) fn revocable_token(&self) -> &Arc<RevocableToken> {
        &self.0.revocable_token
    }
}

/// Fails like [`Identity::of`].
impl<S: Send + Sync> FromRequestParts<S> for Identity {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self, Error> {
        Self::of(&parts.extensions)
    }
}
