//! [`User`]: the sender of a request, and the scopes of the console.

use catena_app::Identity;
use catena_middleware::{Error, Result};

use crate::{errors::failure, language::t, secrets::HIDDEN};

pub(crate) const READ_SCOPE: &str = "console-read";
pub(crate) const VALUES_SCOPE: &str = "console-values";
const WRITE_SCOPE: &str = "console-write";

/// Permits all three.
pub(crate) const ADMIN_SCOPE: &str = "admin";

/// The sender of a request.
pub struct User {
    /// The author of changes.
    pub(crate) name: String,
    /// Otherwise the user has only the scopes of some [namespaces](crate::namespace).
    pub(crate) reads_all: bool,
    /// Otherwise the user sees only the names and sizes of keys and documents.
    pub(crate) sees_values: bool,
    pub(crate) may_change: bool,
    pub(crate) identity: Option<Identity>,
    /// `None` without authentication.
    pub(crate) token: Option<String>,
}

impl User {
    pub(crate) fn of(identity: &Identity, token: String) -> Result<Self> {
        let has = |scope| identity.has_scope(scope) || identity.has_scope(ADMIN_SCOPE);
        if !has(READ_SCOPE)
            && catena_nacos::scope_namespaces(identity, false)
                .next()
                .is_none()
        {
            return Err(missing_scope(READ_SCOPE));
        }

        Ok(Self {
            name: identity.user_id().to_owned(),
            reads_all: has(READ_SCOPE),
            sees_values: has(READ_SCOPE) && (has(VALUES_SCOPE) || has(WRITE_SCOPE)),
            may_change: has(READ_SCOPE) && has(WRITE_SCOPE),
            identity: Some(identity.clone()),
            token: Some(token),
        })
    }

    /// Without authentication, everybody is an administrator.
    pub(crate) fn check_is_administrator(&self) -> Result<()> {
        match &self.identity {
            Some(identity) if !identity.has_scope(ADMIN_SCOPE) => Err(missing_scope(ADMIN_SCOPE)),
            _ => Ok(()),
        }
    }

    pub(crate) fn check_sees_values(&self) -> Result<()> {
        if self.sees_values {
            Ok(())
        } else {
            Err(missing_scope(VALUES_SCOPE))
        }
    }

    /// A text that can quote a value, such as the reason why a service has rejected a document.
    pub fn quote<'a>(&self, text: &'a str) -> &'a str {
        if self.sees_values || text.is_empty() {
            text
        } else {
            HIDDEN
        }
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
