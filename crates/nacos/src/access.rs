//! Who may use which namespace.
//!
//! | scope of a token | permits |
//! |---|---|
//! | `admin` | everything |
//! | `nacos:dev` | reading and writing in the namespace `dev` |
//! | `nacos-read:dev` | reading in this namespace |
//! | `nacos:*`, `nacos-read:*` | the same in all namespaces |
//!
//! A rule that names the path in the settings for authentication replaces `admin`; a broad rule applies
//! in addition. Rules apply to gRPC too: each request counts as the HTTP request with the same effect. So
//! does a request to a later version of the API, but only its own rule can make it public.
//!
//! The gateway's middleware cannot do these checks, because clients send their token in a form or in
//! a message, and the rights depend on its parameters.

use std::sync::Arc;

use axum::{
    body::Body,
    extract::{Request, State},
    middleware::Next,
    response::Response,
};
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use catena_app::{
    Identity,
    auth::{Authenticator, RequestHosts, SCOPE_MISSING, TOKEN_MISSING},
};
use catena_config::center::VerifiedAuthor;
use catena_middleware::{admit::body, error::Error};
use http::{HeaderMap, HeaderValue, Method, header, request::Parts};

use crate::{
    error::Result,
    groups::RESERVED_PREFIX,
    login,
    naming::registry_namespace,
    params::{Params, namespace},
    routes::{EXPORT_CONFIGS, LISTEN_TO_CONFIGS, READ_CONFIG, counts_as},
};

const ADMIN: &str = "admin";
const WRITE: &str = "nacos:";
const READ: &str = "nacos-read:";
const ALL_NAMESPACES: &str = "*";

/// The parameter or header in which clients of Nacos send their token.
pub(crate) const TOKEN: &str = "accessToken";

/// Checks tokens.
pub(crate) struct Guard {
    pub(crate) authenticator: Authenticator,
    /// The gateway's namespace.
    pub(crate) public: Arc<str>,
}

/// The names that one request may use.
#[derive(Clone, Default)]
pub(crate) enum Rights {
    /// All names, without a token.
    #[default]
    All,
    /// All names, with this token.
    Account(Identity),
    /// These namespaces, as the scopes name them, without the registrations of built-in services.
    Namespaces(Arc<Guard>, Vec<String>, Identity),
}

impl Guard {
    /// The rights of a request to one of the [routes](crate::routes).
    pub(crate) async fn rights(
        self: &Arc<Self>,
        method: &Method,
        path: &str,
        hosts: &RequestHosts,
        token: Option<&str>,
    ) -> std::result::Result<Rights, Error> {
        let (required, mut is_named) = self.authenticator.configured_access(method, path, hosts)?;
        let mut requirements = vec![required];
        for other in counts_as(method.as_str(), path) {
            let method = Method::from_bytes(other.method.as_bytes()).map_err(Error::internal)?;
            let (required, names_other) = self
                .authenticator
                .configured_access(&method, other.path, hosts)?;
            if required.needs_token && (names_other || !is_named) {
                is_named |= names_other;
                requirements.push(required);
            }
        }

        if is_named && requirements.iter().all(|it| !it.needs_token) {
            return Ok(Rights::All);
        }

        let token = token.ok_or_else(|| Error::of(&TOKEN_MISSING))?;
        let identity = self.authenticator.verify(token).await?;
        let is_admin = identity.has_scope(ADMIN);
        let is_limited = !is_admin && scope_namespaces(&identity, false).next().is_some();
        requirements.iter().try_for_each(|it| it.check(&identity))?;
        if !is_named && !is_admin && !is_limited {
            return Err(Error::of(&SCOPE_MISSING).with_metadata("scope", ADMIN));
        }

        let is_write = !method.is_safe() && path != LISTEN_TO_CONFIGS.path;
        Ok(match is_limited {
            true => {
                let names = scope_namespaces(&identity, is_write).map(str::to_owned);
                Rights::Namespaces(self.clone(), names.collect(), identity.clone())
            }
            false => Rights::Account(identity),
        })
    }
}

/// The namespaces in which a token may write, or read.
pub fn scope_namespaces(identity: &Identity, is_write: bool) -> impl Iterator<Item = &str> {
    identity.scopes().iter().filter_map(move |scope| {
        let read_only = scope.strip_prefix(READ).filter(|_| !is_write);
        scope.strip_prefix(WRITE).or(read_only)
    })
}

impl Rights {
    /// The account of the token, if the request needs one.
    pub(crate) fn author(&self) -> Option<VerifiedAuthor> {
        match self {
            Self::All => None,
            Self::Account(identity) | Self::Namespaces(_, _, identity) => {
                Some(VerifiedAuthor::Account(identity.user_id().to_owned()))
            }
        }
    }

    /// Checks a namespace of the configuration centre.
    pub(crate) fn check_documents(&self, ns: &str) -> Result<()> {
        match self {
            Self::All | Self::Account(_) => Ok(()),
            Self::Namespaces(guard, names, _) => {
                check(names, ns, |name| namespace(&guard.public, name) == ns)
            }
        }
    }

    /// Checks a namespace of the registry.
    pub(crate) fn check_registry(&self, ns: &str) -> Result<()> {
        match self {
            Self::All | Self::Account(_) => Ok(()),
            Self::Namespaces(guard, names, _) => check(names, ns, |name| {
                registry_namespace(&guard.public, name).is_ok_and(|name| name == ns)
            }),
        }
    }

    /// Checks the name of a service that the request changes.
    pub(crate) fn check_registration(&self, service: &str) -> Result<()> {
        match self {
            Self::Namespaces(..) if service.starts_with(RESERVED_PREFIX) => Err(reserved(service)),
            Self::All | Self::Account(_) | Self::Namespaces(..) => Ok(()),
        }
    }
}

fn check(names: &[String], ns: &str, is_same: impl Fn(&str) -> bool) -> Result<()> {
    if names.iter().any(|it| it == ALL_NAMESPACES || is_same(it)) {
        return Ok(());
    }
    let message = format!(
        "the account may not do this in the namespace {ns}: writing needs the scope {WRITE}{ns}, and reading {READ}{ns}"
    );
    Err(Error::of(&SCOPE_MISSING).with_message(message).into())
}

fn reserved(name: &str) -> crate::error::ApiError {
    let message = format!("{name} belongs to a built-in service, and needs the scope {ADMIN}");
    Error::of(&SCOPE_MISSING).with_message(message).into()
}

/// The middleware of the HTTP routes. It adds the [`Rights`] to a request, and [`Params`] applies
/// them.
pub(crate) async fn authorize(
    State(guard): State<Arc<Guard>>,
    request: Request,
    next: Next,
) -> Result<Response> {
    let (mut parts, content) = request.into_parts();
    let content = body::read(content).await?;
    let bearer = credentials(&parts.headers, "bearer").map(str::to_owned);
    let is_nacos_token = bearer.is_none();
    let found = match bearer {
        Some(token) => Ok(Some(token)),
        None => nacos_token(&guard, &parts, content.clone()).await,
    };
    let token = found.as_ref().ok().cloned().flatten();

    let hosts = RequestHosts::new(&parts.uri, &parts.headers);
    let rights = guard.rights(&parts.method, parts.uri.path(), &hosts, token.as_deref());
    let mut rights = rights.await;
    // A rule that lets anyone read a document by its name does not give away all documents.
    if matches!(rights, Ok(Rights::All)) && parts.uri.path() == READ_CONFIG.path {
        let mut params = Params::new(&parts, content.clone()).await?;
        if params.take_optional("search").is_some()
            || params.take_flag("export")?
            || params.take_flag("exportV2")?
        {
            rights = guard
                .rights(&parts.method, EXPORT_CONFIGS.path, &hosts, token.as_deref())
                .await;
        }
    }

    // A failed login refuses the request only if its path needs a token.
    if rights.is_err() {
        found?;
    }

    let rights = rights.map_err(|error| match error.code() {
        // Clients of Nacos log in again after this status.
        401 if is_nacos_token && token.is_some() => {
            Error::new(403, error.reason().to_owned(), error.message().to_owned())
        }
        401 => {
            let challenge = (header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
            error.with_headers(HeaderMap::from_iter([challenge]))
        }
        _ => error,
    })?;

    parts.extensions.insert(rights);
    Ok(next
        .run(Request::from_parts(parts, Body::from(content)))
        .await)
}

/// The token in the parameters, or else a new one for the name and the password of the request.
async fn nacos_token(guard: &Guard, parts: &Parts, content: Bytes) -> Result<Option<String>> {
    // The handler refuses an invalid body, but only after the token was accepted.
    let mut params = match Params::new(parts, content).await.ok() {
        Some(params) => params,
        None => Params::new(parts, Bytes::new()).await?,
    };
    if let Some(token) = params.condition(TOKEN)? {
        return Ok(Some(token));
    }

    let account = params
        .take_optional("username")
        .zip(params.take_optional("password"));
    let Some((name, password)) = account.or_else(|| basic(&parts.headers)) else {
        return Ok(None);
    };

    let (token, _ttl) = login::token(
        &guard.authenticator,
        &name,
        password,
        parts.extensions.get(),
    )
    .await?;
    Ok(Some(token))
}

/// The name and the password that Prometheus sends.
fn basic(headers: &HeaderMap) -> Option<(String, String)> {
    let text = String::from_utf8(
        BASE64_STANDARD
            .decode(credentials(headers, "basic")?)
            .ok()?,
    )
    .ok()?;
    text.split_once(':')
        .map(|(name, password)| (name.to_owned(), password.to_owned()))
}

/// The header `Authorization`, if it has this scheme.
fn credentials<'a>(headers: &'a HeaderMap, scheme: &str) -> Option<&'a str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (own, credentials) = value.trim().split_once(' ')?;
    own.eq_ignore_ascii_case(scheme).then(|| credentials.trim())
}
