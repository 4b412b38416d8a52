//! The settings that a change replaces, without their secrets.
//!
//! Routes, policies and access rules are matched by their methods, hosts and path, so each has lines of its own:
//!
//! ```text
//! - gateway.routes[GET /items].timeout = "3s"
//! + gateway.routes[GET /items].timeout = "5s"
//! + gateway.routes[/cart] = {"path":"/cart","service":"shop"}
//! ```

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, VecDeque},
    time::Duration,
};

use catena_config::Format;
use catena_util::secrets::{document::find, is_secret_name};
use serde_json::Value;
use similar::{ChangeTag, TextDiff};

use super::secrets::SecretKeys;

const MASK: &str = "***";

/// After this time, the difference of two texts is correct, but longer than necessary.
const TEXT_TIMEOUT: Duration = Duration::from_secs(1);

/// A version of a document.
#[derive(Clone, Copy)]
pub(super) struct Version<'a> {
    pub(super) format: Format,
    pub(super) content: &'a [u8],
}

/// The lines that describe a change. `None` stands for a document that does not exist.
pub(super) fn lines(
    before: Option<Version<'_>>,
    after: Option<Version<'_>>,
    keys: &SecretKeys,
) -> Vec<String> {
    let versions = [before, after];
    let texts = versions
        .map(|version| String::from_utf8_lossy(version.map_or(&[], |version| version.content)));
    let trees = versions.map(|version| match version {
        None => Some(Value::Object(Default::default())),
        Some(Version {
            format: Format::Text,
            ..
        }) => None,
        Some(Version { format, content }) => format.tree("", content).ok(),
    });

    let mut lines = match &trees {
        [Some(before), Some(after)] => {
            let mut comparison = Comparison::new(&texts[0], &texts[1], keys);
            comparison.compare(&Place::default(), Some(before), Some(after));
            comparison.lines
        }
        _ => text_lines(&texts[0], &texts[1]),
    };
    if lines.is_empty() && before.is_some() && after.is_some() {
        lines.push("  only comments or the form differ".to_owned());
    }
    lines
}

fn text_lines(before: &str, after: &str) -> Vec<String> {
    let has_other_secrets = !secrets_of(before).eq(secrets_of(after));
    let [before, after] = [before, after].map(hide);
    let diff = TextDiff::configure()
        .timeout(TEXT_TIMEOUT)
        .diff_lines(&before, &after);
    let changes = diff.iter_all_changes().filter_map(|change| {
        let line = change.value().trim_end_matches(['\r', '\n']);
        match change.tag() {
            ChangeTag::Delete => Some(format!("- {line}")),
            ChangeTag::Insert => Some(format!("+ {line}")),
            ChangeTag::Equal => None,
        }
    });
    let notice = has_other_secrets.then(|| "~ a masked value differs".to_owned());
    changes.chain(notice).collect()
}

fn secrets_of(text: &str) -> impl Iterator<Item = &str> {
    let secrets = find(text).into_iter();
    secrets.map(|range| text[range].trim().trim_matches(['"', '\'']))
}

/// A text without the secrets that the console hides too.
fn hide(text: &str) -> String {
    let mut shown = text.to_owned();
    for secret in find(text).into_iter().rev() {
        shown.replace_range(secret, MASK);
    }
    shown
}

/// Where a value is in a document.
#[derive(Clone, Default)]
struct Place {
    path: String,
    is_secret: bool,
}

impl Place {
    fn below(&self, key: &str) -> Self {
        // The headers and cookies that a route requires often are secrets, and so is the key of an issuer.
        let is_secret = is_secret_name(key.as_bytes())
            || (["headers", "cookies"].contains(&key) && self.path.contains("routes"))
            || (key == "key" && self.path.contains("issuers"));
        let separator = if self.path.is_empty() { "" } else { "." };
        Self {
            path: format!("{}{separator}{key}", self.path),
            is_secret: self.is_secret || is_secret,
        }
    }

    fn entry(&self, label: &str) -> Self {
        Self {
            path: format!("{}[{label}]", self.path),
            is_secret: self.is_secret,
        }
    }
}

struct Comparison<'a> {
    /// The secrets in the texts. An alias of YAML can put one below a harmless key.
    secrets: BTreeSet<&'a str>,
    keys: &'a SecretKeys,
    lines: Vec<String>,
}

impl<'a> Comparison<'a> {
    fn new(before: &'a str, after: &'a str, keys: &'a SecretKeys) -> Self {
        Self {
            keys,
            secrets: secrets_of(before).chain(secrets_of(after)).collect(),
            lines: Vec::new(),
        }
    }

    fn is_secret(&self, place: &Place) -> bool {
        place.is_secret || self.keys.contains(&place.path)
    }

    fn compare(&mut self, place: &Place, before: Option<&Value>, after: Option<&Value>) {
        if before == after {
            return;
        }
        let present = || before.into_iter().chain(after);
        let is_empty =
            |value: &Value| *value == serde_json::json!({}) || *value == serde_json::json!([]);
        let has_parts = !self.is_secret(place) && !present().all(is_empty);

        if has_parts && present().all(Value::is_object) {
            let keys: BTreeSet<_> = present()
                .filter_map(Value::as_object)
                .flat_map(|map| map.keys())
                .collect();
            for key in keys {
                let [before, after] = [before, after].map(|value| value?.get(key));
                self.compare(&place.below(key), before, after);
            }
        } else if has_parts && present().all(is_list_of_maps) {
            let [before, after] = [before, after].map(|value| {
                value
                    .and_then(Value::as_array)
                    .map_or(&[][..], Vec::as_slice)
            });
            self.compare_entries(place, before, after);
        } else {
            self.add('-', place, before);
            self.add('+', place, after);
        }
    }

    fn compare_entries(&mut self, place: &Place, before: &[Value], after: &[Value]) {
        let lines_before = self.lines.len();
        let mut removed: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
        for entry in without(before, after) {
            removed
                .entry(self.label(place, entry))
                .or_default()
                .push_back(entry);
        }

        for entry in without(after, before) {
            let label = self.label(place, entry);
            let entry_place = place.entry(&label);
            match removed.get_mut(&label).and_then(VecDeque::pop_front) {
                Some(old) if !label.is_empty() => {
                    self.compare(&entry_place, Some(old), Some(entry))
                }
                old => {
                    self.add('-', &entry_place, old);
                    self.add('+', &entry_place, Some(entry));
                }
            }
        }
        for (label, entries) in removed {
            for entry in entries {
                self.add('-', &place.entry(&label), Some(entry));
            }
        }

        if self.lines.len() == lines_before {
            self.lines.push(format!(
                "~ {}: the order of the entries differs",
                place.path
            ));
        }
    }

    /// The requests that an entry is for, such as `GET shop.example /items`. Empty for other entries.
    fn label(&self, place: &Place, entry: &Value) -> String {
        let parts = ["methods", "host", "hosts", "path"]
            .into_iter()
            .filter_map(|key| {
                let text = match self.masked(&place.below(key), entry.get(key)?) {
                    Value::Array(list) => list
                        .iter()
                        .filter_map(Value::as_str)
                        .collect::<Vec<_>>()
                        .join(","),
                    other => other.as_str()?.to_owned(),
                };
                Some(text)
            });
        parts.collect::<Vec<_>>().join(" ")
    }

    fn add(&mut self, sign: char, place: &Place, value: Option<&Value>) {
        if let Some(value) = value {
            self.lines.push(format!(
                "{sign} {} = {}",
                place.path,
                self.masked(place, value)
            ));
        }
    }

    fn masked(&self, place: &Place, value: &Value) -> Value {
        match value {
            _ if self.is_secret(place) => MASK.into(),
            Value::Object(map) => {
                let entries = map
                    .iter()
                    .map(|(key, value)| (key.clone(), self.masked(&place.below(key), value)));
                Value::Object(entries.collect())
            }
            Value::Array(list) => list.iter().map(|entry| self.masked(place, entry)).collect(),
            Value::String(text) if self.secrets.contains(text.trim()) => MASK.into(),
            Value::String(text) => hide(text).into(),
            Value::Number(number) if self.secrets.contains(number.to_string().as_str()) => {
                MASK.into()
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
        }
    }
}

fn is_list_of_maps(value: &Value) -> bool {
    value
        .as_array()
        .is_some_and(|list| list.iter().all(Value::is_object))
}

/// The entries of a list that another one lacks. Repetitions count.
fn without<'a>(list: &'a [Value], other: &[Value]) -> Vec<&'a Value> {
    let mut counts: HashMap<&Value, usize> = HashMap::new();
    for entry in other {
        *counts.entry(entry).or_default() += 1;
    }

    let mut lacking = Vec::new();
    for entry in list {
        match counts.get_mut(entry) {
            Some(count @ 1..) => *count -= 1,
            _ => lacking.push(entry),
        }
    }
    lacking
}
