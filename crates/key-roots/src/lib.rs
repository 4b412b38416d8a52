//! Internal: the table of the keys that Catena itself keeps in the store.
//!
//! A recovery, a restore, the console, the audit log, discovery and the rights of services look a key up
//! here, and keep no lists of their own. A key outside the table belongs to an application.
//! The console's editor writes no key of the table.
//!
//! Most keys have the form `/ROOT/v1/NAMESPACE/NAME`. A program adds the roots of its built-in services with
//! [`declare`].

use std::sync::OnceLock;

/// How much a restore raises the store's revision: more than a week of 1,000 writes per second. etcd's manual
/// recommends the same number.
pub const REVISION_BUMP: i64 = 1_000_000_000;

/// What a key is. That decides whether an earlier value may return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Any earlier value is valid.
    Data,
    /// It only describes a token, so it can return although it has a lease.
    TokenRecord,
    /// A change must also revoke the account's tokens.
    Account,
    /// A change must be validated, and gets a new version.
    Document,
    /// An earlier version of a document. It never changes.
    History,
    /// It is written with its document, and fits no other version.
    OfDocument,
    /// Access ends when such a key is added, so it must never be removed.
    Revocation,
    /// Access ends when such a key is deleted, so an old one must not return.
    Grant,
    /// A random secret that processes share. They create a missing one, and follow a new one.
    SharedSecret,
    /// The CA of the mesh. An earlier one may have been replaced on purpose.
    Authority,
    /// The database that a service uses. A service must not get a second one.
    DatabaseIdentity,
    /// It describes the running system, so an old value is wrong.
    State,
}

/// The keys that begin with one prefix.
#[derive(Debug)]
pub struct Root {
    /// The start of its keys.
    pub prefix: &'static str,
    /// The kind of its keys, except for those in `parts`.
    kind: Kind,
    /// The keys of other kinds. A name that ends with a slash is a folder.
    parts: &'static [(&'static str, Kind)],
    /// Whether its keys belong to a namespace.
    has_namespaces: bool,
    /// Whether the console hides its keys and their values.
    pub is_secret: bool,
    /// Whether services write it all day, so that the audit log leaves these writes out.
    pub is_routine: bool,
    /// Whether its leases belong to processes, so that a restore deletes their keys.
    pub is_of_processes: bool,
    /// Whether its loss needs no repair, because its keys are short-lived or are written again. The
    /// backup service reports the deletion of any other root.
    pub is_expendable: bool,
    /// The built-in services whose role may write all of its keys in their namespace.
    pub writers: &'static [&'static str],
    /// A folder whose keys commands delete one at a time, each with at most one further key.
    pub records: Option<&'static str>,
    /// In its keys, a secret follows this text. The audit log omits that secret.
    pub secret_after: Option<&'static str>,
}

const DOCUMENT_WRITERS: &[&str] = &["gateway", "console", "region"];

/// The roots of built-in services.
static DECLARED: OnceLock<Vec<&'static Root>> = OnceLock::new();

/// Adds the roots of a program's built-in services, before anything looks a key up. Only the first call counts.
pub fn declare(roots: impl IntoIterator<Item = &'static Root>) {
    DECLARED.get_or_init(|| roots.into_iter().collect());
}

/// All roots.
pub fn all() -> impl Iterator<Item = &'static Root> {
    let declared = DECLARED.get().into_iter().flatten();
    OWN.iter().chain(declared.copied())
}

static OWN: [Root; 28] = [
    // The registry.
    root("/registry/v1/", Kind::Data)
        .expendable()
        .routine()
        .of_processes(),
    root("/registry-client/v1/", Kind::Data)
        .expendable()
        .routine()
        .of_processes(),
    root("/registry-override/v1/", Kind::Data).written_by(&["console"]),
    root("/registry-service/v1/", Kind::Data),
    root("/microservices/", Kind::Data)
        .expendable()
        .global()
        .routine()
        .of_processes(),
    root("/services/", Kind::Data)
        .expendable()
        .global()
        .routine()
        .of_processes(),
    root("/nacos/v1/", Kind::Data).global(),
    root("/nacos-service/v1/", Kind::Data),
    // Configuration documents. A gray rule contains an escaped document, in which no secret can be found.
    root("/config/v1/", Kind::Document).written_by(DOCUMENT_WRITERS),
    root("/config-meta/v1/", Kind::OfDocument)
        .expendable()
        .written_by(DOCUMENT_WRITERS),
    root("/config-history/v1/", Kind::History).written_by(DOCUMENT_WRITERS),
    // Without its gray rules, all instances use the published document. `ctl config rm` deletes them too.
    root("/config-gray/v1/", Kind::OfDocument)
        .expendable()
        .written_by(DOCUMENT_WRITERS)
        .secret(),
    root("/config-schema/v1/", Kind::Data).written_by(&["gateway", "region"]),
    root("/config-listener/v1/", Kind::State)
        .expendable()
        .written_by(&["gateway"])
        .routine()
        .of_processes(),
    // Access.
    root("/auth/v1/", Kind::Grant)
        .written_by(&["gateway", "console"])
        .secret()
        .with_records("accounts/")
        .with_secret_after("/sessions/")
        .with(&[
            ("accounts/", Kind::Account),
            ("revoked/", Kind::Revocation),
            ("secrets-ids/", Kind::Revocation),
            ("tokens/", Kind::TokenRecord),
            ("visitor-key", Kind::SharedSecret),
        ]),
    root("/certificates/v1/", Kind::State)
        .expendable()
        .global()
        .with(&[("locked-out/", Kind::Revocation)]),
    root("/mesh/v1/", Kind::Data)
        .written_by(&["mesh"])
        .secret()
        .with(&[
            ("tokens/", Kind::Grant),
            ("query-key", Kind::SharedSecret),
            ("authority", Kind::Authority),
            ("certificate", Kind::Authority),
        ]),
    // The gateway.
    root("/acme/v1/", Kind::Data)
        .written_by(&["gateway"])
        .secret(),
    root("/gateway/v1/", Kind::Data).written_by(&["gateway"]),
    root("/idempotency/v1/", Kind::Data)
        .expendable()
        .written_by(&["gateway"])
        .secret()
        .routine(),
    // The id of a job fetches its response.
    root("/jobs/v1/", Kind::Data)
        .with_secret_after("/v1/")
        .written_by(&["gateway"])
        .secret()
        .routine(),
    root("/limits/v1/", Kind::Data)
        .expendable()
        .written_by(&["gateway"])
        .routine(),
    // The databases of services.
    root("/databases/v1/", Kind::DatabaseIdentity)
        .routine()
        .of_processes(),
    // Operations.
    root("/backup/v1/", Kind::State)
        .written_by(&["backup"])
        .secret()
        .with(&[("key", Kind::SharedSecret), ("first-key", Kind::Data)]),
    root("/observe/v1/", Kind::State)
        .written_by(&["collector"])
        .secret()
        .routine()
        .of_processes()
        .with(&[
            ("ingest-key", Kind::SharedSecret),
            ("query-key", Kind::SharedSecret),
        ]),
    root("/console/v1/", Kind::Data)
        .written_by(&["console"])
        .routine(),
    root("/regions/v1/", Kind::State)
        .written_by(&["region"])
        .secret()
        .routine(),
    root("/scaling/v1/", Kind::Data)
        .written_by(&["scaler"])
        .routine(),
];

/// A root with namespaces, whose keys are of one kind.
pub const fn root(prefix: &'static str, kind: Kind) -> Root {
    Root {
        prefix,
        kind,
        parts: &[],
        has_namespaces: true,
        is_secret: false,
        is_routine: false,
        is_of_processes: false,
        is_expendable: false,
        writers: &[],
        records: None,
        secret_after: None,
    }
}

impl Root {
    /// The root of a key; `None` for a key of an application.
    pub fn of(key: &[u8]) -> Option<&'static Self> {
        all().find(|root| key.starts_with(root.prefix.as_bytes()))
    }

    /// The start of the keys that the processes of a namespace use.
    pub fn prefix_in(&self, namespace: &str) -> String {
        if self.has_namespaces {
            format!("{}{namespace}/", self.prefix)
        } else {
            self.prefix.to_owned()
        }
    }

    /// Gives some of its keys other kinds. A name that ends with a slash is a folder.
    #[must_use]
    pub const fn with(mut self, parts: &'static [(&'static str, Kind)]) -> Self {
        self.parts = parts;
        self
    }

    /// Sets [`records`](Self::records).
    #[must_use]
    pub const fn with_records(mut self, folder: &'static str) -> Self {
        self.records = Some(folder);
        self
    }

    /// Sets [`secret_after`](Self::secret_after).
    #[must_use]
    pub const fn with_secret_after(mut self, text: &'static str) -> Self {
        self.secret_after = Some(text);
        self
    }

    /// Sets [`writers`](Self::writers).
    #[must_use]
    pub const fn written_by(mut self, writers: &'static [&'static str]) -> Self {
        self.writers = writers;
        self
    }

    const fn global(mut self) -> Self {
        self.has_namespaces = false;
        self
    }

    /// Sets [`is_secret`](Self::is_secret).
    #[must_use]
    pub const fn secret(mut self) -> Self {
        self.is_secret = true;
        self
    }

    const fn expendable(mut self) -> Self {
        self.is_expendable = true;
        self
    }

    /// Sets [`is_routine`](Self::is_routine).
    #[must_use]
    pub const fn routine(mut self) -> Self {
        self.is_routine = true;
        self
    }

    const fn of_processes(mut self) -> Self {
        self.is_of_processes = true;
        self
    }
}

/// A key, split as the table says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key<'a> {
    /// What it is. The keys of applications are [`Kind::Data`].
    pub kind: Kind,
    /// Empty if it has none.
    pub namespace: &'a str,
    /// What follows its root, its namespace and its folder in the table.
    pub name: &'a str,
}

impl<'a> Key<'a> {
    /// Looks a key up.
    pub fn of(key: &'a [u8]) -> Self {
        Self::own(key).unwrap_or(Self {
            kind: Kind::Data,
            namespace: "",
            name: "",
        })
    }

    fn own(key: &'a [u8]) -> Option<Self> {
        let root = Root::of(key)?;
        let rest = str::from_utf8(&key[root.prefix.len()..]).ok()?;
        let (namespace, rest) = if root.has_namespaces {
            rest.split_once('/')?
        } else {
            ("", rest)
        };

        let part = root.parts.iter().find_map(|(part, kind)| {
            let name = rest.strip_prefix(part)?;
            (part.ends_with('/') || name.is_empty()).then_some((*kind, name))
        });
        let (kind, name) = part.unwrap_or((root.kind, rest));
        Some(Self {
            kind,
            namespace,
            name,
        })
    }
}

/// The keys of the [shared secrets](Kind::SharedSecret) of a namespace.
pub fn shared_secrets(namespace: &str) -> Vec<String> {
    let mut keys = Vec::new();
    for root in all() {
        let parts = root
            .parts
            .iter()
            .filter(|(_, kind)| *kind == Kind::SharedSecret);
        keys.extend(parts.map(|(name, _)| root.prefix_in(namespace) + name));
    }
    keys
}

/// The keys of the backup service's secret, and of the value that it had before its first replacement.
/// The name of the store's folder in a bucket is derived from that first value.
pub fn backup_secret(namespace: &str) -> [String; 2] {
    ["key", "first-key"].map(|name| format!("/backup/v1/{namespace}/{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_has_the_kind_of_its_part_or_of_its_root() {
        for (key, kind, namespace, name) in [
            ("/auth/v1/a/accounts/bob", Kind::Account, "a", "bob"),
            ("/auth/v1/a/sessions/7", Kind::Grant, "a", "sessions/7"),
            ("/certificates/v1/locked-out/7", Kind::Revocation, "", "7"),
            ("/backup/v1/a/key", Kind::SharedSecret, "a", ""),
            ("/backup/v1/a/keys", Kind::State, "a", "keys"),
            ("/config/shop", Kind::Data, "", ""),
        ] {
            assert_eq!(
                Key::of(key.as_bytes()),
                Key {
                    kind,
                    namespace,
                    name
                }
            );
        }
    }

    #[test]
    fn every_key_has_one_root_and_secrets_are_hidden() {
        for root in all() {
            let wider = all().filter(|other| root.prefix.starts_with(other.prefix));
            assert_eq!(wider.count(), 1, "{}", root.prefix);
        }
        for key in shared_secrets("a") {
            assert!(Root::of(key.as_bytes()).unwrap().is_secret, "{key}");
        }
    }
}
