//! [`Query`] and [`SearchResult`].

use std::{fmt, time::Duration};

use catena_telemetry::log::timestamp;
use catena_text::{PointInTime, point_in_time};
use catena_util::{shorten, since_1970};
use serde::{Deserialize, Serialize};

use crate::{Record, key::key_bytes, record::TEXT_BYTES_MAX};

/// The most records of a search. Members hold them in memory, and send them in one message.
pub const RECORDS_MAX: usize = 10_000;

/// Selects records. An empty text selects all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Query {
    /// The target, a key in its range, or the account whose key it is.
    pub target: String,
    /// Whether `target` selects all targets that begin with it.
    pub is_prefix: bool,
    /// The user or the account.
    pub user: String,
    /// Parts of actions, separated by commas: `user` selects `user-add`.
    pub action: String,
    /// The name of the outcome.
    pub result: String,
    /// The earliest time; see [`parse_time`].
    pub since: String,
    /// The latest time.
    pub until: String,
    /// The number of newest records.
    pub limit: usize,
}

impl Query {
    /// A quick test of a line before it is parsed. It can only err towards `true`.
    pub(crate) fn line_filter(&self) -> impl Fn(&str) -> bool {
        // The start of a text, up to the first character that JSON escapes or that was cut.
        fn plain_start(text: &str) -> &str {
            let text = &text[..text.floor_char_boundary(TEXT_BYTES_MAX / 4)];
            let is_escaped = |char: char| char.is_control() || "\"\\".contains(char);
            text.split(is_escaped).next().unwrap_or_default()
        }
        let target = plain_start(&self.target);
        let user = Some(self.name()).filter(|name| !["anonymous", "member"].contains(name));
        let others = [user.unwrap_or_default(), &self.result].map(plain_start);
        move |line| {
            others.iter().all(|text| line.contains(text))
                && self.has_action(line)
                && (line.contains(target) || line.contains("\"range_end\""))
        }
    }

    /// The user, without the decoration that tables and the history of documents add.
    fn name(&self) -> &str {
        let mut kinds = ["certificate:", "store-user:"].iter();
        let name = kinds.find_map(|kind| self.user.strip_prefix(kind));
        name.unwrap_or(&self.user).trim_matches(['(', ')'])
    }

    fn has_action(&self, text: &str) -> bool {
        self.action.is_empty() || catena_text::list(&self.action).any(|part| text.contains(part))
    }

    pub(crate) fn selects(&self, record: &Record<'_>) -> bool {
        let names = [self.user.as_str(), self.name()];
        let is_by_user = || {
            names.contains(&&*record.user)
                || names.contains(&&*record.account)
                || record.who().starts_with(&format!("({})", self.name()))
        };
        (self.user.is_empty() || is_by_user())
            && self.has_action(&record.action)
            && (self.result.is_empty() || self.result == record.result.name())
            && self.overlaps(&record.time, &record.time)
            && (self.target.is_empty() || self.selects_target(record))
    }

    /// Whether the query asks for a time from `start` to `end`.
    pub(crate) fn overlaps(&self, start: &str, end: &str) -> bool {
        *end >= *self.since && (self.until.is_empty() || *start <= *self.until)
    }

    fn selects_target(&self, record: &Record<'_>) -> bool {
        let wanted = key_bytes(&shorten(&self.target, TEXT_BYTES_MAX));
        let (start, end) = (key_bytes(&record.target), key_bytes(&record.range_end));
        let is_in_range = start <= wanted && (wanted < end || end == [0]);
        let account = record
            .target
            .strip_prefix("/auth/v1/")
            .and_then(|key| key.split_once("/accounts/"));
        account.is_some_and(|(_, name)| name == self.target)
            || start == wanted
            || is_in_range
            || (self.is_prefix && start.starts_with(&wanted))
    }
}

/// Converts a time of RFC 3339, a date in UTC, or a duration before now to the form in records.
pub fn parse_time(text: &str) -> Result<String, String> {
    let text = catena_text::trim(text);
    let time = point_in_time(text).map_err(|_| {
        format!("{text:?} is no time: write an age such as 2h, a date, or 2026-01-31T09:00:00Z")
    })?;

    let unix_time = match time {
        PointInTime::Ago(age) => since_1970().saturating_sub(age),
        PointInTime::UnixMicros(micros) => Duration::from_micros(micros.try_into().unwrap_or(0)),
    };
    Ok(timestamp(unix_time))
}

/// What one member, or the whole cluster, has found.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct SearchResult {
    /// The newest records of the query, the oldest of them first.
    pub records: Vec<Record<'static>>,
    /// Whether the limit has left out older records.
    pub has_more: bool,
    /// Why other records of the query's time can be missing.
    pub gaps: Vec<Gap>,
    /// The ids of the members that have written the searched files, in hexadecimal. A rebuilt
    /// member keeps the files of its earlier id.
    pub writers: Vec<String>,
}

impl SearchResult {
    /// The result of a member whose files cannot be searched.
    pub fn unavailable(member: &str, reason: impl fmt::Display) -> Self {
        let gap = Gap {
            is_unavailable: true,
            ..Gap::new(member, format!("its records are missing: {reason}"))
        };
        Self {
            gaps: vec![gap],
            ..Self::default()
        }
    }

    /// Adds another result, and keeps the newest records of both.
    pub fn merge(&mut self, other: Self, limit: usize) {
        self.records.extend(other.records);
        self.records.sort_by(|a, b| a.time.cmp(&b.time));
        let excess = self.records.len().saturating_sub(limit);
        self.records.drain(..excess);
        self.has_more |= other.has_more || excess > 0;
        self.gaps.extend(other.gaps);
        self.writers.extend(other.writers);
    }
}

/// Records of a member that are, or can be, missing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Gap {
    /// The name of the member, or its id.
    pub member: String,
    /// Which records are missing, and why.
    pub text: String,
    /// Whether a member of the cluster could not be searched at all.
    pub is_unavailable: bool,
}

impl Gap {
    /// Records that are lost for good.
    pub fn new(member: &str, text: String) -> Self {
        Self {
            member: member.to_owned(),
            text,
            is_unavailable: false,
        }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "member {}: {}", self.member, self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_found_as_a_target_and_in_a_range() {
        let long = "k".repeat(5000);
        for (wanted, is_prefix, target, range_end, expected) in [
            ("/a", false, "/a", "", true),
            ("/a", false, "/ab", "", false),
            ("bob", false, "/auth/v1/a/accounts/bob", "", true),
            ("/a", true, "/ab", "", true),
            ("/a/x", false, "/a/", "/a0", true),
            ("/a0", false, "/a/", "/a0", false),
            ("/z", false, "\0", "\0", true),
            ("az", false, "a", "a\\xff", true),
            ("a\"\n", false, "a\"\n", "", true),
            (&long, false, &long, "", true),
        ] {
            let query = Query {
                target: wanted.to_owned(),
                is_prefix,
                ..Query::default()
            };

            let record = Record {
                target: target.into(),
                range_end: range_end.into(),
                ..Record::default()
            };
            let line = serde_json::to_string(&record).unwrap();
            assert!(line.len() < 2 * TEXT_BYTES_MAX);

            let record = serde_json::from_str(&line).unwrap();
            let is_found = query.line_filter()(&line) && query.selects(&record);
            assert_eq!(is_found, expected, "{wanted} in {line}");
        }
    }

    #[test]
    fn names_and_actions_are_found_as_people_write_them() {
        for (by, action, user, expected) in [
            ("certificate:root", "del", "root", true),
            ("(anonymous)", "put, delete", "", true),
            ("anonymous", "", "root", false),
            ("root", "put", "root", false),
        ] {
            let query = Query {
                user: by.to_owned(),
                action: action.to_owned(),
                ..Query::default()
            };

            let record = Record {
                user: user.into(),
                action: "delete".into(),
                ..Record::default()
            };
            let line = serde_json::to_string(&record).unwrap();
            let is_found = query.line_filter()(&line) && query.selects(&record);
            assert_eq!(is_found, expected, "{query:?}");
        }
    }

    #[test]
    fn times_have_several_forms() {
        for text in [
            "2026-01-31",
            "2026-01-31 00:00",
            "2026-01-31T08:00:00+08:00",
        ] {
            assert_eq!(parse_time(text).unwrap(), "2026-01-31T00:00:00.000000Z");
        }
        assert!(parse_time("2h").unwrap() < parse_time("1h").unwrap());
        assert!(parse_time("yesterday").is_err());
    }
}
