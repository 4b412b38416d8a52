//! [`AuthSettings`]: accepted issuers of tokens, access rules, and whether clients can log in.
//!
//! They are the table `auth` of a settings file or of a configuration document:
//!
//! ```yaml
//! auth:
//!   issuers:
//!     - issuer: https://shop.example.com     # claim `iss`
//!       audience: shop                       # claim `aud`; a list accepts several
//!       keys:
//!         - id: "2026-12"                    # header `kid`
//!           algorithm: ES256                 # or HS256, RS256, PS256, ES384, EdDSA, …
//!           key: |                           # PEM; for HS256 a secret of at least 32 bytes
//!             -----BEGIN PRIVATE KEY-----
//!             …
//!     - issuer: https://accounts.example.com
//!       audience: shop
//!       jwks-url: https://accounts.example.com/.well-known/jwks.json
//!     - issuer: https://id.example.com/realms/shop   # without keys: OpenID discovery
//!       audience: shop
//!       scope-claims: [realm_access.roles]   # also `audience-claim` and `subject-claim`
//!   access:                                  # the rule with the most specific path applies
//!     - { path: "/news/{*rest}", public: true }
//!     - { path: "/users/{id}", methods: [DELETE], scopes: [admin] }
//!   plain-subjects: https://shop.example.com # the users of other issuers are `ISSUER|SUBJECT`
//!   login: { access-ttl: 15m, refresh-ttl: 168h }
//! ```
//!
//! **Rotation.** All keys verify tokens. New tokens are signed with the first key that can sign, of
//! the first issuer that has such a key. To replace a key without refusing a request, add the new
//! one at the end. When all processes have it, move it to the front. Delete the old one when the
//! last token that it has signed has expired.

mod issuer;
mod login;
mod public;
mod template;

use std::collections::BTreeSet;

use catena_util::de::invalid;
use issuer::has_prefix;
pub(crate) use issuer::{ClaimNames, Issuer, with_prefix};
pub(crate) use login::LoginSettings;
use serde::{Deserialize, Deserializer};

use crate::{AccessRules, key::Key};

/// The scope for managing users, unless `manage-users` names any.
const DEFAULT_USER_MANAGER: &str = "admin";

/// The settings for authentication. They are validated when they are read.
#[derive(Clone, Debug)]
pub struct AuthSettings {
    pub(crate) issuers: Vec<Issuer>,
    pub(crate) access: AccessRules,
    /// The scopes for reading, listing, changing and deleting users. It is never empty.
    pub(crate) user_managers: Vec<String>,
    pub(crate) login: Option<LoginSettings>,
}

#[derive(Deserialize)]
#[serde(
    rename_all = "kebab-case",
    deny_unknown_fields,
    expecting = "a table with a list `issuers`"
)]
struct Fields {
    issuers: Vec<Issuer>,
    #[serde(default)]
    access: AccessRules,
    #[serde(default, deserialize_with = "crate::access::user_managers")]
    manage_users: Vec<String>,
    plain_subjects: Option<String>,
    login: Option<LoginSettings>,
}

impl<'de> Deserialize<'de> for AuthSettings {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Fields {
            mut issuers,
            access,
            mut manage_users,
            plain_subjects,
            login,
        } = Fields::deserialize(from)?;

        // In the public half of the settings, Catena's issuer has only public keys.
        let signing = issuers
            .iter()
            .position(|issuer| issuer.signing_key().is_some());

        let with_keys = issuers
            .iter()
            .position(|issuer| !issuer.keys.is_empty() && !issuer.is_application);
        if let Some(index) = signing.or(with_keys) {
            issuers[index].is_catena = true;
        }

        assign_prefixes(&mut issuers, plain_subjects.as_deref()).map_err(invalid::<D::Error>)?;
        if manage_users.is_empty() {
            manage_users.push(DEFAULT_USER_MANAGER.to_owned());
        }

        let settings = Self {
            issuers,
            access,
            user_managers: manage_users,
            login,
        };

        // With a shared name, the application's user 7 would be the other issuer's user 7.
        let (applications, others): (Vec<_>, Vec<_>) = settings
            .issuers
            .iter()
            .partition(|issuer| issuer.is_application);
        if applications
            .iter()
            .any(|application| others.iter().any(|other| other.name == application.name))
        {
            return Err(invalid(
                "an `issuer` of its own for each `application: true`",
            ));
        }
        if settings.login.is_some() && settings.signing_key().is_none() {
            return Err(invalid(
                "an issuer with a private key, which login needs to sign tokens",
            ));
        }
        Ok(settings)
    }
}

/// Decides which issuer keeps its plain subjects. The error says what is expected.
fn assign_prefixes(issuers: &mut [Issuer], chosen: Option<&str>) -> Result<(), &'static str> {
    let first = issuers.first().ok_or("at least one issuer")?;
    let application = issuers.iter().find(|issuer| issuer.is_application);
    let default = &application.unwrap_or(first).name;
    let plain = chosen.unwrap_or(default).to_owned();

    let names: BTreeSet<String> = issuers.iter().map(|issuer| issuer.name.clone()).collect();
    if !names.contains(&plain) {
        return Err("the `issuer` of one of the `issuers` in `plain-subjects`");
    }
    for name in &names {
        if names.iter().any(|other| has_prefix(name, other)) {
            return Err("no `issuer` that begins with another `issuer` and `|`");
        }
    }

    if names.len() > 1 {
        for issuer in issuers {
            issuer.has_plain_subjects = issuer.name == plain;
            issuer.all_names = names.iter().cloned().collect();
        }
    }
    Ok(())
}

impl AuthSettings {
    /// The settings that cannot work as they are written: their keys, such as `access.0.methods`, and
    /// what to write instead.
    pub fn warnings(&self) -> Vec<(String, String)> {
        let warnings = self.access.warnings().iter();
        let warnings = warnings.map(|(key, message)| (format!("access.{key}"), message.clone()));
        warnings.collect()
    }

    /// The access rules.
    #[doc(hidden)]
    pub fn access_rules(&self) -> &AccessRules {
        &self.access
    }

    /// Whether clients can log in.
    #[doc(hidden)]
    pub fn has_login(&self) -> bool {
        self.login.is_some()
    }

    /// Whether the settings have a key that signs tokens.
    #[doc(hidden)]
    pub fn can_sign(&self) -> bool {
        self.signing_key().is_some()
    }

    /// The user id in the tokens of an account.
    pub(crate) fn user_id_of_account(&self, name: &str) -> String {
        match self.signing_key() {
            Some((issuer, _key)) => issuer.user_id(name),
            None => name.to_owned(),
        }
    }

    /// Whether a team's application is among the issuers.
    pub(crate) fn has_application(&self) -> bool {
        self.issuers.iter().any(|issuer| issuer.is_application)
    }

    /// The issuer and the key for new tokens.
    pub(crate) fn signing_key(&self) -> Option<(&Issuer, &Key)> {
        self.issuers
            .iter()
            .find_map(|issuer| Some((issuer, issuer.signing_key()?)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// An issuer whose name begins with `app` is an application.
    fn settings(names: &[&str], plain: Option<&str>) -> serde_json::Result<AuthSettings> {
        let key =
            json!({"id": "1", "algorithm": "HS256", "key": "0123456789abcdef0123456789abcdef"});
        let issuer = |name: &&str| {
            let application = name.starts_with("app");
            json!({"issuer": name, "audience": "shop", "application": application, "keys": [key]})
        };
        let issuers: Value = names.iter().map(issuer).collect();
        serde_json::from_value(json!({"issuers": issuers, "plain-subjects": plain}))
    }

    /// T2.
    #[test]
    fn one_issuer_keeps_its_plain_subjects() {
        for (names, plain, subject, expected) in [
            (&["a"][..], None, "a|ann", &["a|ann"][..]),
            (&["a", "a"], None, "ann", &["ann", "ann"]),
            (&["a", "b"], None, "ann", &["ann", "b|ann"]),
            (&["a", "b"], None, "auth0|7", &["auth0|7", "b|auth0|7"]),
            (&["a", "b"], None, "B|ann", &["a|B|ann", "b|B|ann"]),
            (&["a", "app"], None, "ann", &["a|ann", "ann"]),
            (&["a", "app"], Some("a"), "ann", &["ann", "app|ann"]),
            (&["app1", "app2"], None, "7", &["7", "app2|7"]),
        ] {
            let issuers = settings(names, plain).unwrap().issuers;
            let ids: Vec<_> = issuers
                .iter()
                .map(|issuer| issuer.user_id(subject))
                .collect();
            assert_eq!(ids, expected);
        }
    }

    /// T2.
    #[test]
    fn no_subject_imitates_the_user_of_another_issuer() {
        let mut subjects = vec!["ann".to_owned()];
        for _ in 0..3 {
            for subject in subjects.clone() {
                subjects.extend(["a", "b", "app", ""].map(|name| with_prefix(name, &subject)));
            }
        }
        let subjects: BTreeSet<String> = subjects.into_iter().collect();

        let mut ids = BTreeSet::new();
        for issuer in settings(&["a", "b", "app"], None).unwrap().issuers {
            for subject in &subjects {
                assert!(ids.insert(issuer.user_id(subject)), "{subject}");
            }
        }
    }

    #[test]
    fn unclear_prefixes_are_refused() {
        for (names, plain, expected) in [
            (["a", "b"], Some("c"), "`plain-subjects`"),
            (["a", "a|b"], None, "begins with another"),
        ] {
            let error = settings(&names, plain).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
