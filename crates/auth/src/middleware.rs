//! The middleware, which refuses requests without the token that their path requires.

use std::sync::Arc;

use axum::{
    Router,
    body::{Body, HttpBody},
    extract::State,
    middleware::{Next, from_fn_with_state},
};
use catena_middleware::{
    Error, RequestContext, Result,
    chain::RouteRules,
    path::Spelling,
    protocol::{Protocol, is_websocket},
};
use http::{HeaderValue, Method, Request, Response, StatusCode, Uri, header};

use crate::{
    AccessRules, AuthSettings, Authenticator, Identity, TOKEN_MISSING,
    identity::PublicRequest,
    requirement::{BuiltInRoute, Requirement, SettingsOfRoute},
    revocation,
};

/// What precedes the token in `Authorization`.
const SCHEME: &str = "Bearer ";

/// `{"` in base64.
const TOKEN_START: &str = "eyJ";

/// The query parameter for browsers, which cannot set headers of WebSockets and event streams.
const TOKEN_PARAMETER: &str = "access_token=";

impl Authenticator {
    /// Requires authentication for all requests to a router, including those for unknown paths.
    ///
    /// If the settings have no rule for a path, the rules in `own` apply, then those in `common`,
    /// which are the same for all services. Paths without any rule need a valid token.
    pub fn protect(&self, router: Router, own: AccessRules, common: AccessRules) -> Router {
        let middleware = self.middleware(own, common);
        router.layer(from_fn_with_state(middleware, protect))
    }

    /// Creates the middleware of [`protect`](Self::protect) for services that are not a [`Router`].
    pub fn middleware(&self, own: AccessRules, common: AccessRules) -> AuthMiddleware {
        self.add_operations(own.operations());
        AuthMiddleware {
            authenticator: self.clone(),
            own: Arc::new(own),
            common: Arc::new(common),
        }
    }

    /// Applies the rule for a gRPC method, `/package.Service/Method`, to a request that calls the method
    /// under another path.
    #[doc(hidden)]
    pub async fn check_grpc_method(&self, path: &str, request: &mut Request<Body>) -> Result<()> {
        let mut requirement = Requirement::default();
        let operations = self.operations();
        self.with_settings(|settings| {
            for settings in [settings, SettingsOfRoute::of(request)] {
                requirement.add_grpc_method(path, request, settings, &operations);
            }
        });
        if !requirement.needs_token {
            return Ok(());
        }
        if let Some(identity) = request.extensions().get::<Identity>() {
            return requirement.check(identity);
        }
        let token = SentToken::of(request, self)?.text;
        requirement.check(&self.verify(token).await?)
    }
}

async fn protect(
    State(middleware): State<AuthMiddleware>,
    mut request: Request<Body>,
    next: Next,
) -> Response<Body> {
    match middleware.authenticate(&mut request).await {
        Ok(Some(identity)) => middleware.end_when_revoked(next.run(request).await, identity),
        Ok(None) => next.run(request).await,
        Err(refusal) => *refusal,
    }
}

/// Checks the tokens of the requests to one service. [`Authenticator::middleware`] creates it.
#[derive(Clone)]
pub struct AuthMiddleware {
    authenticator: Authenticator,
    own: Arc<AccessRules>,
    common: Arc<AccessRules>,
}

impl AuthMiddleware {
    /// Returns the sender of a request, and adds it to the extensions of the request. `None` if the
    /// request needs no token. The error is the response to a request that must be refused.
    ///
    /// Pass the identity and the response to [`end_when_revoked`](Self::end_when_revoked).
    pub async fn authenticate(
        &self,
        request: &mut Request<Body>,
    ) -> Result<Option<Identity>, Box<Response<Body>>> {
        if is_forwarded_preflight(request) {
            return Ok(None);
        }
        let sender = self.sender(request).await;
        let identity = sender.map_err(|error| Box::new(refuse(Protocol::of(request), error)))?;
        if let Some(identity) = &identity {
            request.extensions_mut().insert(identity.clone());
        } else {
            request.extensions_mut().insert(PublicRequest);
        }
        Ok(identity)
    }

    /// Ends a stream or a WebSocket when the token of its request is revoked. `identity` is the
    /// result of [`authenticate`](Self::authenticate).
    pub fn end_when_revoked(&self, response: Response<Body>, identity: Identity) -> Response<Body> {
        let revoked = self.authenticator.revoked_ids();
        revocation::end_when_revoked(response, identity.revocable_token(), revoked)
    }

    /// Whether a public rule names a request for a built-in route.
    #[doc(hidden)]
    pub fn is_public_route(&self, request: &Request<Body>) -> bool {
        let extensions = request.extensions();
        (extensions.get::<RouteRules>().is_none() || extensions.get::<BuiltInRoute>().is_some())
            && self.authenticator.with_settings(|settings| {
                settings.is_some_and(|settings| settings.access.names_as_public(request))
            })
    }

    /// Whether the service behind a public route gets a valid token with the request. The handlers for
    /// users and the chat pass on only the tokens that a rule has required.
    #[doc(hidden)]
    pub async fn passes_token_on(&self, request: &mut Request<Body>) -> bool {
        let token = SentToken::of(request, &self.authenticator).ok();
        let token = token.filter(|token| token.header.is_some() && !self.is_operation(request));
        match token {
            Some(token) => self.authenticator.verify(token.text).await.is_ok(),
            None => false,
        }
    }

    /// Makes a call public for which a gateway vouches. Returns `false` unless the method belongs to an
    /// operation with routes, and has no rule that requires a token.
    #[doc(hidden)]
    pub fn make_public(&self, request: &mut Request<Body>) -> bool {
        let is_allowed = self.is_operation(request)
            && self.authenticator.with_settings(|settings| {
                let mut requirement = Requirement::default();
                requirement.add_grpc_method(
                    request.uri().path(),
                    request,
                    settings,
                    self.own.operations(),
                );
                settings.is_some() && !requirement.needs_token
            });
        if is_allowed {
            request.extensions_mut().insert(PublicRequest);
        }
        is_allowed
    }

    fn is_operation(&self, request: &Request<Body>) -> bool {
        let mut operations = self.own.operations().iter();
        operations.any(|operation| operation.find(request, false).is_some())
    }

    /// Returns the sender of the request. `None` if the request needs no token.
    async fn sender(&self, request: &mut Request<Body>) -> Result<Option<Identity>> {
        let mut requirement = Requirement::default();
        self.authenticator.with_settings(|settings| {
            requirement.add_request(request, settings, &self.own, &self.common)
        })?;
        if let settings @ Some(_) = SettingsOfRoute::of(request) {
            requirement.add_request(request, settings, &self.own, &self.common)?;
        }
        if !requirement.needs_token {
            return Ok(None);
        }

        let token = SentToken::of(request, &self.authenticator)?;
        let identity = self.authenticator.verify(token.text).await?;
        RequestContext::at_gateway(|request| request.set_user(identity.user_id()));
        requirement.check(&identity)?;
        if let (Some(context), Some(value)) = (RequestContext::current(), token.authorization()) {
            context.set_authorization(value);
        }
        if token.header.is_none() {
            // Services get the verified token in this header, and must not read another one there.
            request.headers_mut().remove(header::AUTHORIZATION);
            remove_token_from_query(request);
        }
        Ok(Some(identity))
    }
}

/// Whether this is a CORS preflight request for another service. Browsers send it without a token.
///
/// Such requests have neither a content type nor a body. A request with both could be a gRPC call,
/// which a server executes although the HTTP method is OPTIONS. A service could also execute a
/// request with a method override.
fn is_forwarded_preflight(request: &Request<Body>) -> bool {
    let headers = request.headers();
    let rules = || request.extensions().get::<RouteRules>();
    let is_options = |spelling: &Spelling<'_>| spelling.method() == Method::OPTIONS;
    *request.method() == Method::OPTIONS
        && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
        && !headers.contains_key(header::CONTENT_TYPE)
        && request.body().is_end_stream()
        && rules().is_some_and(|rules| rules.is_forwarded)
        && Spelling::others(request, false).is_ok_and(|others| others.iter().all(is_options))
}

/// The token of a request.
struct SentToken<'a> {
    text: &'a str,
    /// The `Authorization` header. `None` if the token is in another header, or in the query.
    header: Option<&'a HeaderValue>,
}

impl<'a> SentToken<'a> {
    fn of(request: &'a Request<Body>, authenticator: &Authenticator) -> Result<Self> {
        if let Some(token) =
            authenticator.with_settings(|settings| Self::in_own_header(request, settings?))
        {
            return token;
        }

        let mut values = request.headers().get_all(header::AUTHORIZATION).iter();
        let missing = || Error::of(&TOKEN_MISSING);
        let Some(header) = values.next() else {
            let text = token_in_query(request).ok_or_else(missing)?;
            return Ok(Self { text, header: None });
        };

        // With two values, another service could read a different one than the gateway.
        if values.next().is_some() {
            return Err(missing().with_source("there are two Authorization headers"));
        }

        let value = std::str::from_utf8(header.as_bytes()).unwrap_or_default();
        let parts = value.trim_ascii().split_at_checked(SCHEME.len());
        let (scheme, token) = parts.unwrap_or_default();
        let has_application =
            |settings: Option<&AuthSettings>| settings.is_some_and(AuthSettings::has_application);
        let text = if scheme.eq_ignore_ascii_case(SCHEME) {
            token
        } else if value.starts_with(TOKEN_START) && authenticator.with_settings(has_application) {
            // The clients of many applications send their token without a scheme.
            value
        } else {
            return Err(missing());
        };

        Ok(Self {
            text: text.trim_ascii(),
            header: Some(header),
        })
    }

    /// The token in the `token-header` of an issuer. It takes precedence, because it is the one that the
    /// application reads. Before a login, many pages send that header with `null` or nothing in it.
    fn in_own_header(request: &'a Request<Body>, settings: &AuthSettings) -> Option<Result<Self>> {
        let mut names = settings
            .issuers
            .iter()
            .filter_map(|issuer| issuer.token_header.as_ref());
        names.find_map(|name| {
            let mut values = request.headers().get_all(name).iter();
            let value = values.next()?;
            if values.next().is_some() {
                let cause = format!("there are two {name} headers");
                return Some(Err(Error::of(&TOKEN_MISSING).with_source(cause)));
            }

            let value = value.to_str().ok()?.trim_ascii();
            let text = match value.split_at_checked(SCHEME.len()) {
                Some((scheme, token)) if scheme.eq_ignore_ascii_case(SCHEME) => token.trim_ascii(),
                _ => value,
            };
            text.contains('.')
                .then_some(Ok(Self { text, header: None }))
        })
    }

    /// The value of `Authorization` for calls to other services.
    fn authorization(&self) -> Option<HeaderValue> {
        match self.header {
            // Most clients send the value in this form, so it need not be copied.
            Some(value)
                if value.as_bytes().strip_prefix(SCHEME.as_bytes())
                    == Some(self.text.as_bytes()) =>
            {
                Some(value.clone())
            }
            // A team's own services expect the form that their clients send.
            Some(value) if value.as_bytes() == self.text.as_bytes() => Some(value.clone()),
            _ => HeaderValue::try_from(format!("{SCHEME}{}", self.text)).ok(),
        }
    }
}

/// The token in the query of a WebSocket or of an event stream. The access log hides it.
fn token_in_query(request: &Request<Body>) -> Option<&str> {
    let accepted = request.headers().get(header::ACCEPT);
    let is_event_stream =
        accepted.is_some_and(|accepted| accepted.as_bytes().starts_with(b"text/event-stream"));
    if !is_websocket(request.headers()) && !is_event_stream {
        return None;
    }
    let mut pairs = request.uri().query()?.split('&');
    pairs.find_map(|pair| pair.strip_prefix(TOKEN_PARAMETER))
}

/// Removes the token from the query, because a service that gets the forwarded request could log
/// it. That service gets the token in a header.
fn remove_token_from_query(request: &mut Request<Body>) {
    if token_in_query(request).is_none() {
        return;
    }

    let pairs = request.uri().query().unwrap_or_default().split('&');
    let pairs: Vec<_> = pairs
        .filter(|pair| !pair.starts_with(TOKEN_PARAMETER))
        .collect();
    let mut target = request.uri().path().to_owned();
    if !pairs.is_empty() {
        target = format!("{target}?{}", pairs.join("&"));
    }

    let mut parts = request.uri().clone().into_parts();
    parts.path_and_query = target.parse().ok();
    if let Ok(uri) = Uri::from_parts(parts) {
        *request.uri_mut() = uri;
    }
}

/// The response, with the challenge that RFC 6750 requires.
fn refuse(protocol: Protocol, error: Error) -> Response<Body> {
    let challenge = match (error.code(), error.metadata().get("scope")) {
        (401, _) if error.is(&TOKEN_MISSING) => Some("Bearer".to_owned()),
        (401, _) => Some(r#"Bearer error="invalid_token""#.to_owned()),
        (403, Some(scope)) => Some(format!(
            r#"Bearer error="insufficient_scope", scope="{scope}""#
        )),
        _ => None,
    };

    let mut response = protocol.error_response(error);
    if response.status() != StatusCode::OK
        && let Some(value) = challenge.and_then(|text| HeaderValue::try_from(text).ok())
    {
        response
            .headers_mut()
            .insert(header::WWW_AUTHENTICATE, value);
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The target of a request after its token was removed from the query.
    fn target_without_token(target: &str, header: (&str, &str)) -> String {
        let request = Request::get(target).header(header.0, header.1);
        let mut request = request.body(Body::empty()).unwrap();
        remove_token_from_query(&mut request);
        request.uri().to_string()
    }

    #[test]
    fn only_a_token_that_was_used_is_removed_from_the_query() {
        let event_stream = ("accept", "text/event-stream");
        for (target, expected) in [
            ("/a?access_token=x", "/a"),
            ("/a?b=1&access_token=x&c=%2F", "/a?b=1&c=%2F"),
            ("http://shop/a?access_token=x&b", "http://shop/a?b"),
            ("/a?b=1", "/a?b=1"),
        ] {
            assert_eq!(target_without_token(target, event_stream), expected);
        }
        let target = "/a?access_token=x";
        assert_eq!(target_without_token(target, ("upgrade", "websocket")), "/a");
        for header in [("accept", "*/*"), ("authorization", "Bearer y")] {
            assert_eq!(target_without_token(target, header), target);
        }
    }
}
