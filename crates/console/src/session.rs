//! Who uses the console. With authentication, the tokens are in cookies that scripts cannot read.

use std::net::IpAddr;

use catena_app::auth::{TOKEN_EXPIRED, TOKEN_MISSING};
use catena_middleware::{Error, Result};
use http::{HeaderMap, header};

use crate::{
    console::Console,
    cookies::{ACCESS_COOKIE, Cookies, REFRESH_COOKIE, cookie},
    errors::invalid,
    language::t,
    params::Params,
    timeouts::part,
    user::User,
};

/// Browsers drop cookies of more than 4,096 bytes, including the name.
const TOKEN_BYTES_MAX: usize = 4000;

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
            sees_values: true,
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

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, token) = value.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}
