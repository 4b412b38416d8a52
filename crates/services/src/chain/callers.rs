//! [`Callers`]: decides for which user a request is made.

use catena_app::{App, Identity, auth::Authenticator, module::VISITOR_SCHEME};
use catena_middleware::{
    Error, Language, Result, reasons,
    validate::{Checker, Field, Rule},
};
use tonic::Request;

use super::first_issuer::FirstIssuer;

/// The user of all requests that name none, without authentication.
const GUEST: &str = "guest";

const ADMIN: &str = "admin";

/// A user is the key of a message, which has up to 255 bytes.
const USER_BYTES_MAX: usize = 200;

const USER: Field = Field::new("user", "用户", &[Rule::NotBlank, Rule::Printable]);

#[derive(Clone)]
pub(crate) struct Callers {
    authenticator: Option<Authenticator>,
    first_issuer: FirstIssuer,
}

impl Callers {
    pub(crate) fn of(app: &App) -> Self {
        Self {
            authenticator: app.authenticator(),
            first_issuer: FirstIssuer::of(app),
        }
    }

    /// The user for whom a request is made. `named` is its field `user`.
    pub(crate) async fn user(&self, request: &Request<()>, named: &str) -> Result<String> {
        let sender = self.identity(request)?;
        if let Some((identity, is_first)) = &sender {
            let first_issuer = &self.first_issuer;
            first_issuer.check(identity.issuer(), *is_first).await?;
        }

        let own = match sender {
            // Stored orders have these names, so `plain-subjects` must not change them.
            Some((identity, is_first)) => identity.user_id_as(is_first),
            None => GUEST.to_owned(),
        };
        let user = match named.is_empty() || named == own {
            true => own,
            false => self.require_admin(request).map(|()| named.to_owned())?,
        };

        let mut checker = Checker::new();
        checker.text(&USER, Some(&user));
        if user.len() > USER_BYTES_MAX {
            checker.wrong_type(
                &USER,
                "max_bytes",
                "不超过200字节的文本",
                "at most 200 bytes long",
            );
        }
        checker.finish().map(|()| user)
    }

    /// Checked here and not by an access rule, which the settings could replace.
    pub(crate) fn require_admin(&self, request: &Request<()>) -> Result<()> {
        match self.identity(request)? {
            Some((identity, _)) if !identity.has_scope(ADMIN) => {
                let text =
                    Language::current().pick("需要 admin 权限", "the token needs the scope admin");
                Err(Error::of(&reasons::PERMISSION_DENIED).with_message(text))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// The sender, and whether its issuer is the first one. `None` without authentication.
    fn identity(&self, request: &Request<()>) -> Result<Option<(Identity, bool)>> {
        // If a service without `--auth` gets a token, the flag was probably forgotten. `Identity::of` below refuses
        // such a request. Accepting it would make every user an administrator.
        let sent = request.metadata().get("authorization");
        let token = sent.filter(|it| !it.as_bytes().starts_with(VISITOR_SCHEME.as_bytes()));
        if self.authenticator.is_none() && token.is_none() {
            return Ok(None);
        }
        let identity = Identity::of(request.extensions())?;
        let is_first = self
            .authenticator
            .as_ref()
            .map_or(Ok(true), |own| own.is_of_first_issuer(&identity))?;
        Ok(Some((identity, is_first)))
    }
}
