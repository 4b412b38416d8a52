//! [`Record`]: one line of the audit log.

use std::{borrow::Cow, ops::Not};

use catena_telemetry::log::timestamp;
use catena_util::{shorten, since_1970};
use serde::{Deserialize, Serialize, Serializer};

/// The longest text in a record. Clients choose keys and names, which can have megabytes.
pub(crate) const TEXT_BYTES_MAX: usize = 1024;

/// This machine's time, as records have it. The order of such texts is the order in time.
pub fn now() -> String {
    timestamp(since_1970())
}

/// A change, or an attempt at one. The names of the fields are a promise to log shippers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record<'a> {
    /// See [`now`].
    pub time: Cow<'a, str>,
    /// The name of the member that has written the record.
    pub member: Cow<'a, str>,
    /// The store's user, or the common name of a certificate, as the member has verified it.
    #[serde(skip_serializing_if = "str::is_empty", serialize_with = "bounded")]
    pub user: Cow<'a, str>,
    /// The proof of `user`: `token` or `certificate`. Otherwise `none`, or `internal` for the
    /// member and the services in its process.
    pub credentials: Cow<'a, str>,
    /// The address of the member's client.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub address: Cow<'a, str>,
    /// The subject of the token that a service has verified, if the service acts for a request.
    #[serde(skip_serializing_if = "str::is_empty", serialize_with = "bounded")]
    pub account: Cow<'a, str>,
    /// The address of that request's client.
    #[serde(skip_serializing_if = "str::is_empty", serialize_with = "bounded")]
    pub account_address: Cow<'a, str>,
    /// Such as `delete` or `user-add`.
    #[serde(serialize_with = "bounded")]
    pub action: Cow<'a, str>,
    /// A key, a name, an id or a path.
    #[serde(serialize_with = "bounded")]
    pub target: Cow<'a, str>,
    /// If the target is the start of a range of keys, its exclusive end, as in etcd's API.
    #[serde(skip_serializing_if = "str::is_empty", serialize_with = "bounded")]
    pub range_end: Cow<'a, str>,
    /// Such as the lease that has deleted a key, or the role that a user was granted.
    #[serde(skip_serializing_if = "str::is_empty", serialize_with = "bounded")]
    pub detail: Cow<'a, str>,
    /// How the attempt has ended.
    pub result: Outcome,
    /// Why it has not succeeded.
    #[serde(skip_serializing_if = "str::is_empty", serialize_with = "bounded")]
    pub error: Cow<'a, str>,
    /// The revision at which a key has changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// Whether the member has not seen the action itself, and relies on the word of `user`.
    #[serde(skip_serializing_if = "Not::not")]
    pub reported: bool,
}

fn bounded<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&shorten(text, TEXT_BYTES_MAX))
}

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// The change was made.
    #[default]
    Ok,
    /// The credentials or the rights were missing.
    Refused,
    /// It has failed for another reason.
    Failed,
    /// It has timed out, or its client has left. The change may have been made.
    #[serde(other)]
    Unknown,
}

impl Outcome {
    /// The names of all outcomes.
    pub const NAMES: [&str; 4] = ["ok", "refused", "failed", "unknown"];

    /// The name in records.
    pub fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

impl Record<'_> {
    /// Who has acted, for people. An account is shown with the client that vouches for it.
    pub fn who(&self) -> String {
        let is_internal = self.credentials == "internal";
        let client = match &*self.user {
            "" if is_internal && self.account_address.is_empty() => "(member)",
            "" => "(anonymous)",
            user => user,
        };
        match &*self.account {
            "" if is_internal || self.account_address.is_empty() => client.to_owned(),
            "" => format!("(anonymous) via {client}"),
            account if is_internal => account.to_owned(),
            account => format!("{account} via {client}"),
        }
    }

    /// Where the request came from, for people.
    pub fn origin(&self) -> String {
        // Proxies do not report the port of their client.
        let client = self.account_address.trim_end_matches(":0");
        join([client, &self.address], " via ")
    }

    /// The target with its details, for people.
    pub fn what(&self) -> String {
        let target = match &*self.range_end {
            "\0" => format!("all keys from {}", self.target),
            end => join([&self.target, end], " up to "),
        };
        match &*self.detail {
            "" => target,
            detail => join([&target, &format!("({detail})")], " "),
        }
    }

    /// The result with its error, for people.
    pub fn outcome(&self) -> String {
        join([self.result.name(), &self.error], ": ")
    }
}

/// Joins the texts that are not empty.
fn join(texts: [&str; 2], separator: &str) -> String {
    Vec::from_iter(texts.into_iter().filter(|text| !text.is_empty())).join(separator)
}
