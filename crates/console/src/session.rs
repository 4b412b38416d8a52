//! Who uses the console. With authentication, the tokens are in cookies that scripts cannot read.

use std::{
    collections::VecDeque,
    net::IpAddr,
    time::{Duration, Instant},
};

use axum::response::Response;
use catena_app::{
    Identity,
    auth::{Authenticator, TOKEN_EXPIRED, TOKEN_MISSING, Tokens},
};
use catena_middleware::{Error, Result};
use http::{HeaderMap, HeaderValue, header};
use tokio::sync::Mutex;

use crate::{
    console::{Console, failure, invalid, part},
    params::Params,
    view::t,
};

pub(crate) const READ_SCOPE: &str = "console-read";
const WRITE_SCOPE: &str = "console-write";

/// Permits both.
pub(crate) const ADMIN_SCOPE: &str = "admin";

const ACCESS_COOKIE: &str = "catena_access";
const REFRESH_COOKIE: &str = "catena_refresh";

/// Browsers drop cookies of more than 4,096 bytes, including the name.
const TOKEN_BYTES_MAX: usize = 4000;

/// How long, and how many, results of renewals are kept.
const RENEWAL_KEPT: Duration = Duration::from_secs(30);
const RENEWALS_MAX: usize = 256;

pub(crate) struct User {
    /// The author of changes.
    pub(crate) name: String,
    /// Otherwise the user has only the scopes of some [namespaces](crate::namespace).
    pub(crate) reads_all: bool,
    pub(crate) may_change: bool,
    pub(crate) identity: Option<Identity>,
    /// `None` without authentication.
    pub(crate) token: Option<String>,
}

impl User {
    fn of(identity: &Identity, token: String) -> Result<Self> {
        let has = |scope| identity.has_scope(scope) || identity.has_scope(ADMIN_SCOPE);
        if !has(READ_SCOPE)
            && catena_nacos::scope_namespaces(identity, false)
                .next()
                .is_none()
        {
            return Err(missing_scope(READ_SCOPE));
        }
        Ok(Self {
            name: identity.subject().to_owned(),
            reads_all: has(READ_SCOPE),
            may_change: has(READ_SCOPE) && has(WRITE_SCOPE),
            identity: Some(identity.clone()),
            token: Some(token),
        })
    }

    pub(crate) fn check_may_change(&self) -> Result<()> {
        match self.may_change {
            true => Ok(()),
            false => Err(missing_scope(
                &crate::namespace::open()
                    .map_or(WRITE_SCOPE.to_owned(), |id| format!("nacos:{id}")),
            )),
        }
    }
}

pub(crate) fn missing_scope(scope: &str) -> Error {
    let text = t("this needs the scope", "此操作需要权限");
    failure(403, format!("{text} {scope}"))
}

/// The sender of a request. Renews the tokens of an account if they have expired.
pub(crate) async fn user(
    console: &Console,
    headers: &HeaderMap,
    cookies: &mut Cookies,
) -> Result<User> {
    let Some(authenticator) = console.app.authenticator() else {
        return Ok(User {
            name: "anonymous".to_owned(),
            reads_all: true,
            may_change: true,
            identity: None,
            token: None,
        });
    };
    let token = bearer(headers).or_else(|| cookie(headers, ACCESS_COOKIE));
    let token = token.ok_or_else(|| Error::of(&TOKEN_MISSING))?;
    let verified = authenticator.verify(token).await;
    match (verified, cookie(headers, REFRESH_COOKIE)) {
        (Err(error), Some(refresh)) if error.is(&TOKEN_EXPIRED) => {
            let tokens = part(console.renewals.renew(&authenticator, refresh)).await?;
            cookies.set_tokens(&tokens.access, &tokens.refresh);
            User::of(&authenticator.verify(&tokens.access).await?, tokens.access)
        }
        (verified, _) => User::of(&verified?, token.to_owned()),
    }
}

pub(crate) async fn sign_in(
    console: &Console,
    params: &Params,
    address: Option<IpAddr>,
    cookies: &mut Cookies,
) -> Result<()> {
    let authenticator = console.app.authenticator();
    let authenticator = authenticator.ok_or_else(|| invalid("the console runs without --auth"))?;
    let (name, password) = (params.text("username"), params.untrimmed("password"));
    if name.len() + password.len() > TOKEN_BYTES_MAX {
        return Err(invalid(t(
            "the name or the password is too long",
            "用户名或密码过长",
        )));
    }
    let (access, refresh) = match name.is_empty() {
        true => (params.text("token"), String::new()),
        false => {
            let tokens = authenticator.log_in(&name, password.into_owned(), address);
            tokens.await.map(|it| (it.access, it.refresh))?
        }
    };
    if access.len() > TOKEN_BYTES_MAX {
        return Err(invalid(t(
            "the token is too long for a cookie",
            "令牌过长，无法存入 Cookie",
        )));
    }
    User::of(&authenticator.verify(&access).await?, access.clone())?;
    cookies.set_tokens(&access, &refresh);
    Ok(())
}

/// Ends the session of an account. A token that was entered stays valid.
pub(crate) async fn sign_out(
    console: &Console,
    headers: &HeaderMap,
    cookies: &mut Cookies,
) -> Result<()> {
    cookies.set_tokens("", "");
    match console
        .app
        .authenticator()
        .zip(cookie(headers, REFRESH_COOKIE))
    {
        Some((authenticator, refresh)) => authenticator.log_out(refresh).await,
        None => Ok(()),
    }
}

/// The last renewals. A refresh token that is used twice ends its session, but several tabs can send
/// the same cookie at once.
#[derive(Default)]
pub(crate) struct Renewals(Mutex<VecDeque<(Instant, String, Tokens)>>);

impl Renewals {
    async fn renew(&self, authenticator: &Authenticator, refresh: &str) -> Result<Tokens> {
        let mut recent = self.0.lock().await;
        recent.retain(|(time, ..)| time.elapsed() < RENEWAL_KEPT);
        if let Some((.., tokens)) = recent.iter().find(|(_, used, _)| used == refresh) {
            return Ok(tokens.clone());
        }
        let tokens = authenticator.refresh(refresh).await?;
        recent.truncate(RENEWALS_MAX - 1);
        recent.push_front((Instant::now(), refresh.to_owned(), tokens.clone()));
        Ok(tokens)
    }
}

/// The cookies that a response sets.
pub(crate) struct Cookies {
    is_https: bool,
    values: Vec<String>,
}

impl Cookies {
    pub(crate) fn of(request: &HeaderMap) -> Self {
        let is_https = |name| {
            request
                .get(name)
                .is_some_and(|it| it.as_bytes().starts_with(b"https"))
        };
        Self {
            is_https: ["origin", "referer", "x-forwarded-proto"]
                .into_iter()
                .any(is_https),
            values: Vec::new(),
        }
    }

    /// An empty token removes its cookie.
    fn set_tokens(&mut self, access: &str, refresh: &str) {
        let secure = if self.is_https { "; Secure" } else { "" };
        for (name, token) in [(ACCESS_COOKIE, access), (REFRESH_COOKIE, refresh)] {
            let age = if token.is_empty() { "; Max-Age=0" } else { "" };
            // The default path is that of the pages, including the prefix of a proxy.
            let attributes = "HttpOnly; SameSite=Strict";
            self.values
                .push(format!("{name}={token}; {attributes}{secure}{age}"));
        }
    }

    pub(crate) fn add_to(self, mut response: Response) -> Response {
        for value in self.values.into_iter().flat_map(HeaderValue::try_from) {
            response.headers_mut().append(header::SET_COOKIE, value);
        }
        response
    }
}

pub(crate) fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Other programs on this host can have set cookies that are not text.
    let lines = headers.get_all(header::COOKIE).into_iter();
    let pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
    pairs.find(|pair| pair.0 == name).map(|pair| pair.1)
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}
