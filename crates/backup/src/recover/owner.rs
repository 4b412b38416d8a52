//! [`Owner`]: whether a key can simply be copied, or belongs to data that Catena keeps consistent.

use catena_registry::config::DocumentName;

#[derive(Debug, PartialEq)]
pub(super) enum Owner<'a> {
    /// The key is copied.
    Application,
    /// A change must also revoke the account's tokens.
    Account { namespace: &'a str, name: &'a str },
    /// A change must be validated, and gets a new version.
    Document(DocumentName),
    /// An earlier value would do harm, for this reason.
    Catena(&'static str),
}

impl<'a> Owner<'a> {
    pub(super) fn of(key: &'a [u8]) -> Self {
        let text = str::from_utf8(key).unwrap_or_default();
        let ["", root, "v1", namespace, rest] = Vec::from_iter(text.splitn(5, '/'))[..] else {
            return Self::Application;
        };

        match (root, rest.split_once('/')) {
            ("auth", Some(("accounts", name))) => Self::Account { namespace, name },
            ("auth" | "certificates", _) => Self::Catena("access that has ended stays ended"),
            ("config", Some((app, name))) => {
                DocumentName::new(namespace, app, name).map_or(Self::Application, Self::Document)
            }
            ("config-meta" | "config-history" | "config-gray", _) => {
                Self::Catena("a recovered document gets a new version")
            }
            ("backup" | "databases" | "observe", _) => {
                Self::Catena("it describes the running system")
            }
            _ => Self::Application,
        }
    }
}
