//! Names of applications and documents, and the store's keys, which are built from these names.
//!
//! The keys are listed in [`center`](crate::center). Names are checked when they are parsed and
//! prefixes end in `/`, so a name cannot refer to keys of another application.

use std::fmt;

use super::is_valid_name_of;
use crate::{Error, Result};

/// The application whose documents apply to all applications of the namespace.
pub const SHARED: &str = "_shared";

/// How many characters of an invalid name an error shows: one more than a valid name can have.
const NAME_CHARS_SHOWN: usize = 257;

/// An application in a namespace. Documents belong to applications.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppName {
    ns: String,
    app: String,
}

impl AppName {
    /// Checks and creates the name. The application is `{name}`, `{name}@{profile}` or [`SHARED`].
    pub fn new(ns: &str, app: &str) -> Result<Self> {
        check_name("namespace", ns)?;
        match app.split_once('@') {
            _ if app == SHARED => {}
            // `_shared` has no profiles.
            Some((SHARED, _)) => return Err(bad_name("application", app)),
            Some((app, profile)) => {
                check_name("application", app)?;
                check_name("profile", profile)?;
            }
            None => check_name("application", app)?,
        }

        Ok(Self {
            ns: ns.to_owned(),
            app: app.to_owned(),
        })
    }

    /// The namespace.
    pub fn ns(&self) -> &str {
        &self.ns
    }

    /// The application, with its profile if it has one.
    pub fn app(&self) -> &str {
        &self.app
    }

    /// The name of a document of this application.
    pub fn document(&self, doc: &str) -> Result<DocumentName> {
        check_name("document", doc)?;
        Ok(DocumentName {
            app: self.clone(),
            doc: doc.to_owned(),
        })
    }

    /// The prefix of all keys of a kind.
    pub(crate) fn prefix(&self, kind: KeyKind) -> String {
        format!("{}/v1/{}/{}/", kind.root(), self.ns, self.app)
    }

    /// The prefix of all keys of a kind in the application's namespace.
    pub(crate) fn namespace_prefix(&self, kind: KeyKind) -> String {
        format!("{}/v1/{}/", kind.root(), self.ns)
    }

    /// The prefix of the [`Pruning`](super::Pruning) records, each followed by its document's name.
    pub(crate) fn prunings_prefix(&self) -> String {
        format!("{}!pruned/", self.prefix(KeyKind::History))
    }

    /// The prefix of the records of all instances that may use this application's documents.
    pub(crate) fn listeners_prefix(&self) -> String {
        let namespace = self.namespace_prefix(KeyKind::Listener);
        match self.app.split('@').next() {
            Some(SHARED) | None => namespace,
            Some(application) => format!("{namespace}{application}/"),
        }
    }

    /// The key of the record of an instance that uses this application's documents.
    #[doc(hidden)]
    pub fn listener_key(&self, instance: &str) -> Result<String> {
        check_name("instance", instance)?;
        Ok(format!("{}{instance}", self.prefix(KeyKind::Listener)))
    }
}

/// What a key contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyKind {
    Document,
    Meta,
    History,
    Gray,
    Listener,
    Schema,
}

impl KeyKind {
    fn root(self) -> &'static str {
        match self {
            Self::Document => "/config",
            Self::Meta => "/config-meta",
            Self::History => "/config-history",
            Self::Gray => "/config-gray",
            Self::Listener => "/config-listener",
            Self::Schema => "/config-schema",
        }
    }
}

/// The name of a document.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DocumentName {
    app: AppName,
    doc: String,
}

impl DocumentName {
    /// Checks and creates the name.
    pub fn new(ns: &str, app: &str, doc: &str) -> Result<Self> {
        AppName::new(ns, app)?.document(doc)
    }

    /// The application that the document belongs to.
    pub fn app(&self) -> &AppName {
        &self.app
    }

    /// The document's name within its application.
    pub fn doc(&self) -> &str {
        &self.doc
    }

    /// The name without the namespace: `{application}/{document}`.
    #[doc(hidden)]
    pub fn in_namespace(&self) -> String {
        format!("{}/{}", self.app.app, self.doc)
    }

    /// The opposite of [`in_namespace`](Self::in_namespace).
    pub(crate) fn parse_in(ns: &str, name: &str) -> Result<Self> {
        let (app, doc) = name.split_once('/').unwrap_or((name, ""));
        Self::new(ns, app, doc)
    }

    /// The keys of the content and of the metadata.
    #[doc(hidden)]
    pub fn keys(&self) -> [String; 2] {
        [self.key(KeyKind::Document), self.key(KeyKind::Meta)]
    }

    /// The document's key of this kind. Only for kinds with one key for each document.
    pub(crate) fn key(&self, kind: KeyKind) -> String {
        format!("{}{}", self.app.prefix(kind), self.doc)
    }

    /// The prefix of the document's keys of this kind. Only for kinds with several keys for each
    /// document.
    pub(crate) fn prefix(&self, kind: KeyKind) -> String {
        format!("{}/", self.key(kind))
    }

    /// The key of a version in the history. It has 20 digits, so that keys are sorted by version.
    pub(crate) fn history_key(&self, version: u64) -> String {
        format!("{}{version:020}", self.prefix(KeyKind::History))
    }

    /// The key with the deletions. It is outside the prefix of the versions.
    /// No name contains `!`.
    pub(crate) fn deletions_key(&self) -> String {
        format!("{}!deletions", self.key(KeyKind::History))
    }

    /// The key with the content or the schema that the last apply has replaced, if that has no version.
    pub(crate) fn replaced_key(&self, kind: KeyKind) -> String {
        let suffix = if kind == KeyKind::Schema {
            "-schema"
        } else {
            ""
        };
        format!("{}!replaced{suffix}", self.key(KeyKind::History))
    }

    pub(crate) fn gray_key(&self, rule: &str) -> Result<String> {
        check_name("rule", rule)?;
        Ok(format!("{}{rule}", self.prefix(KeyKind::Gray)))
    }
}

impl fmt::Display for DocumentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.app.ns, self.app.app, self.doc)
    }
}

/// Checks a name. Its syntax depends on what it identifies.
pub(crate) fn check_name(what: &'static str, name: &str) -> Result<()> {
    match is_valid_name_of(what, name) {
        true => Ok(()),
        false => Err(bad_name(what, name)),
    }
}

fn bad_name(what: &'static str, name: &str) -> Error {
    Error::BadName {
        what,
        // Truncated, since a name can be as long as a request. The start or the length shows what
        // is wrong.
        name: name.chars().take(NAME_CHARS_SHOWN).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_documented_form() {
        let name = DocumentName::new("prod", "user@eu", "main.toml").unwrap();
        assert_eq!(
            name.key(KeyKind::Document),
            "/config/v1/prod/user@eu/main.toml"
        );
        assert_eq!(
            name.key(KeyKind::Meta),
            "/config-meta/v1/prod/user@eu/main.toml"
        );
        assert_eq!(
            name.key(KeyKind::Schema),
            "/config-schema/v1/prod/user@eu/main.toml"
        );

        assert_eq!(
            name.history_key(7),
            "/config-history/v1/prod/user@eu/main.toml/00000000000000000007"
        );
        assert_eq!(
            name.gray_key("tenth").unwrap(),
            "/config-gray/v1/prod/user@eu/main.toml/tenth"
        );
        assert_eq!(
            name.app().listener_key("i-1").unwrap(),
            "/config-listener/v1/prod/user@eu/i-1"
        );
        assert_eq!(name.to_string(), "prod/user@eu/main.toml");
    }

    #[test]
    fn names_cannot_refer_to_other_keys() {
        for app in ["_shared", "user", "user@prod", "SEATA_GROUP", "组:a"] {
            assert!(AppName::new("prod", app).is_ok(), "{app}");
        }

        for app in [
            "",
            "user@",
            "@prod",
            "user@a@b",
            "user/x",
            "..",
            "_shared@a",
        ] {
            assert!(AppName::new("prod", app).is_err(), "{app}");
        }

        let app = AppName::new("prod", "user").unwrap();
        for doc in ["", "a/b", "../x", ".", "a b", "a\0", &"a".repeat(257)] {
            assert!(app.document(doc).is_err(), "{doc}");
            assert!(app.listener_key(doc).is_err(), "{doc}");
        }
        assert!(app.document("com.example:Order.yaml").is_ok());
        assert!(app.listener_key("User").is_err());
    }
}
