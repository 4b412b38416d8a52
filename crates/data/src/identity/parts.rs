//! [`Identity`]: the parts of a database's identity, as the store's keys have it.

/// The identity of the store itself, as a service's database.
pub(super) const STORE: &str = "store";

/// The identity that earlier releases claim for every Kafka cluster.
pub(super) const ANY_KAFKA: &str = "kafka";

/// What an identity says about its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identity<'a> {
    /// `store`.
    Store,
    /// `kafka/ID`, or `kafka`.
    Kafka,
    /// `TOKEN-BOOT-INODE`: an SQLite file.
    File {
        /// The [`boot_id`](super::boot_id) of its machine.
        boot: &'a str,
        /// Its inode, in decimal digits.
        inode: &'a str,
    },
    /// `TOKEN`: a database on a server, or in memory.
    Server,
}

impl<'a> Identity<'a> {
    /// Every text is an identity, because an operator can type one.
    pub fn parse(text: &'a str) -> Self {
        if text == STORE {
            Self::Store
        } else if text.starts_with(ANY_KAFKA) {
            Self::Kafka
        } else if let Some((_token, location)) = text.split_once('-') {
            // A boot id has hyphens too.
            let (boot, inode) = location.rsplit_once('-').unwrap_or(("", location));
            Self::File { boot, inode }
        } else {
            Self::Server
        }
    }
}

/// The part of an identity that a copy of the database has too.
pub fn token_of(identity: &str) -> &str {
    identity.split('-').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_names_the_kind_and_the_location() {
        let file = Identity::File {
            boot: "1c-2d",
            inode: "42",
        };
        for (text, expected) in [
            ("store", Identity::Store),
            ("kafka", Identity::Kafka),
            ("kafka/a.b", Identity::Kafka),
            ("7f3a", Identity::Server),
            ("7f3a-1c-2d-42", file),
        ] {
            assert_eq!(Identity::parse(text), expected);
        }
    }
}
