//! [`Revival`]: access that had ended, and that a restore brings back.
//!
//! Each command that ends access writes a revocation. So the revocations that the replaced data has, and
//! the backup lacks, say what returns. Their keys are hashes. The names come from the accounts and the
//! listed tokens, or else from the value, in which 0.7.0 writes no name.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use serde::Deserialize;

use crate::{
    ProgramToken,
    revocation::{Revocation, RevocationId},
};

/// The values in the store, by their keys.
type Values = BTreeMap<Vec<u8>, Bytes>;

/// Access that returns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Revival {
    /// A deleted account, with its tokens.
    DeletedAccount(String),
    /// The earlier password, scopes and tokens of an account.
    ChangedAccount(String),
    /// Revoked tokens of a subject.
    Tokens(String),
    /// Sessions of an account that had ended.
    Sessions(String),
    /// The number of further revocations, which name no subject. Most of them are logouts.
    Unnamed(usize),
}

#[derive(Deserialize)]
struct Session {
    subject: String,
}

impl Revival {
    /// The start of the keys that [`find`](Self::find) needs.
    pub const PREFIX: &str = "/auth/v1/";

    /// What returns in each namespace if the `saved` keys replace the `old` ones, which are the later state.
    pub fn find(old: &Values, saved: &Values) -> Vec<(String, Self)> {
        let keys = old.keys().filter_map(|key| str::from_utf8(key).ok());
        let parts = keys.filter_map(|key| key.strip_prefix(Self::PREFIX)?.split_once('/'));
        let namespaces: BTreeSet<&str> = parts.map(|(namespace, _)| namespace).collect();

        let mut all = Vec::new();
        for namespace in namespaces {
            let found = compare(&Keys::of(old, namespace), &Keys::of(saved, namespace));
            all.extend(
                found
                    .into_iter()
                    .map(|revival| (namespace.to_owned(), revival)),
            );
        }
        all
    }
}

/// The keys of one namespace, by their names.
struct Keys<'a> {
    accounts: BTreeMap<&'a str, &'a Bytes>,
    revoked: BTreeMap<&'a str, &'a Bytes>,
    sessions: BTreeMap<&'a str, &'a Bytes>,
    tokens: BTreeMap<&'a str, &'a Bytes>,
}

impl<'a> Keys<'a> {
    fn of(values: &'a Values, namespace: &str) -> Self {
        let folder = |folder: &str| {
            let prefix = format!("{}{namespace}/{folder}/", Revival::PREFIX);
            let named = values.iter().filter_map(|(key, value)| {
                let name = key.strip_prefix(prefix.as_bytes())?;
                Some((str::from_utf8(name).ok()?, value))
            });
            named.collect()
        };
        Self {
            accounts: folder("accounts"),
            revoked: folder("revoked"),
            sessions: folder("sessions"),
            tokens: folder("tokens"),
        }
    }
}

fn compare(old: &Keys<'_>, saved: &Keys<'_>) -> BTreeSet<Revival> {
    let meanings = meanings(old, saved);
    let mut found = BTreeSet::new();
    let mut unnamed = 0;

    for (key, value) in &old.revoked {
        let revocation = Revocation::parse(value);
        let kept = saved.revoked.get(key).map(|value| Revocation::parse(value));
        if kept.is_some_and(|kept| kept.generation >= revocation.generation) {
            continue;
        }

        let id = RevocationId::from_key(key.as_bytes());
        let known = id.and_then(|id| meanings.get(&id)).cloned();
        match known.or(revocation.subject.map(Revival::Tokens)) {
            Some(revival) => {
                found.insert(revival);
            }
            None => unnamed += 1,
        }
    }

    for (id, value) in &saved.sessions {
        if !old.sessions.contains_key(id)
            && let Ok(session) = serde_json::from_slice::<Session>(value)
        {
            found.insert(Revival::Sessions(session.subject));
        }
    }
    if unnamed > 0 {
        found.insert(Revival::Unnamed(unnamed));
    }
    found
}

/// What the loss of a revocation means, for the ids that follow from accounts and listed tokens.
fn meanings(old: &Keys<'_>, saved: &Keys<'_>) -> HashMap<RevocationId, Revival> {
    let mut meanings = HashMap::new();
    let mut subjects = BTreeSet::new();
    for keys in [old, saved] {
        subjects.extend(keys.accounts.keys().map(|name| (*name).to_owned()));
        for value in keys.tokens.values() {
            if let Ok(token) = serde_json::from_slice::<ProgramToken>(value) {
                meanings.insert(
                    token.revocation_id(),
                    Revival::Tokens(token.subject.clone()),
                );
                subjects.insert(token.subject);
            }
        }
    }

    for name in subjects {
        let of_account = if !saved.accounts.contains_key(name.as_str()) {
            Revival::Tokens(name.clone())
        } else if old.accounts.contains_key(name.as_str()) {
            Revival::ChangedAccount(name.clone())
        } else {
            Revival::DeletedAccount(name.clone())
        };
        meanings.insert(RevocationId::of_account(&name), of_account);
        meanings.insert(RevocationId::of_subject(&name), Revival::Tokens(name));
    }
    meanings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(pairs: &[(String, &'static str)]) -> Values {
        let pairs = pairs.iter().map(|(name, value)| {
            let key = format!("/auth/v1/shop/{name}");
            (key.into_bytes(), Bytes::from(*value))
        });
        pairs.collect()
    }

    /// T4.
    #[test]
    fn only_access_that_ended_after_the_backup_is_named() {
        let account = |name: &str| (format!("accounts/{name}"), "{}");
        let revoked = |id: RevocationId, value| (format!("revoked/{}", id.to_key()), value);
        let token = |id| RevocationId::new("jti", "catena", id);
        let listed = r#"{"id":"1","issuer":"catena","subject":"cron","scopes":[],"issued_ms":1,"expires":2}"#;
        let first = r#"{"generation":1}"#;
        let second = r#"{"generation":2}"#;

        let saved = values(&[
            account("ann"),
            account("bob"),
            account("mallory"),
            revoked(RevocationId::of_account("ann"), first),
            revoked(RevocationId::of_account("bob"), first),
            ("sessions/1".to_owned(), r#"{"subject":"ann"}"#),
            ("sessions/2".to_owned(), r#"{"subject":"bob"}"#),
        ]);
        let old = values(&[
            account("ann"),
            account("bob"),
            revoked(RevocationId::of_account("ann"), first),
            revoked(RevocationId::of_account("bob"), second),
            revoked(RevocationId::of_account("mallory"), first),
            revoked(
                RevocationId::of_subject("eve"),
                r#"{"generation":1,"subject":"eve"}"#,
            ),
            revoked(token("1"), ""),
            revoked(token("2"), ""),
            ("sessions/1".to_owned(), r#"{"subject":"ann"}"#),
            ("tokens/1".to_owned(), listed),
        ]);

        let expected = [
            Revival::DeletedAccount("mallory".to_owned()),
            Revival::ChangedAccount("bob".to_owned()),
            Revival::Tokens("cron".to_owned()),
            Revival::Tokens("eve".to_owned()),
            Revival::Sessions("bob".to_owned()),
            Revival::Unnamed(1),
        ];
        let expected = expected.map(|revival| ("shop".to_owned(), revival));
        assert_eq!(Revival::find(&old, &saved), expected);
        assert_eq!(Revival::find(&saved, &saved), []);
    }
}
