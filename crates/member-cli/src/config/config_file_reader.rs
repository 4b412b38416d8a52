//! Reads YAML or JSON key by key, as etcd does.
//!
//! - Keys can have any letter case. If a key occurs twice, the last value applies.
//! - A merge key (`<<`) adds the values that are not set otherwise.
//! - Only the first document of a YAML file counts.
//!
//! Values are set while the file is parsed, because the parser knows the line of a value only at
//! that time.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use super::{
    config_file::{flag_for_key, is_section},
    flags::Flag,
    notice::Notice,
    syntax::ValueKind,
    values::FlagValues,
};

/// Keys whose value can be a list.
const LIST_KEYS: &[&str] = &[
    "log-outputs",
    "cipher-suites",
    "client-cert-allowed-hostname",
    super::tls::CLIENT.allowed_common_names,
    "peer-cert-allowed-cn",
    "peer-cert-allowed-hostname",
    "discovery-endpoints",
];

/// The values that were read so far.
pub(super) struct FileReader {
    values: FlagValues,
    /// What is wrong with the value that stopped the parser.
    problem: Option<String>,
}

impl FileReader {
    fn new() -> Self {
        let mut values = FlagValues::default();
        values.from_file = true;
        Self {
            values,
            problem: None,
        }
    }

    pub(super) fn read_json(text: &str) -> Result<FlagValues, String> {
        let mut reader = Self::new();
        let mut document = serde_json::Deserializer::from_str(text);
        match reader.top().deserialize(&mut document) {
            Ok(()) => Ok(reader.values),
            Err(error) => Err(reader.error(Some(error.line()), &error)),
        }
    }

    pub(super) fn read_yaml(text: &str) -> Result<FlagValues, String> {
        let mut reader = Self::new();
        let Some(document) = serde_yaml_ng::Deserializer::from_str(text).next() else {
            return Ok(reader.values);
        };
        match reader.top().deserialize(document) {
            Ok(()) => Ok(reader.values),
            Err(error) => Err(reader.error(error.location().map(|at| at.line()), &error)),
        }
    }

    fn top(&mut self) -> Entry<'_> {
        Entry {
            reader: self,
            path: String::new(),
            is_merged: false,
        }
    }

    /// The message for the user: the problem with a value, or the error of the parser.
    fn error(self, line: Option<usize>, error: &dyn fmt::Display) -> String {
        match (self.problem, line) {
            (Some(problem), Some(line)) => format!("line {line}: {problem}"),
            (Some(problem), None) => problem,
            (None, _) => error.to_string(),
        }
    }
}

/// A key of the file, whose value is read next.
struct Entry<'a> {
    reader: &'a mut FileReader,
    /// The key after those of its sections, such as `socket-options.reuse-port`; empty at the top.
    path: String,
    /// Whether the value comes from a merge key, so that other values take precedence.
    is_merged: bool,
}

impl Entry<'_> {
    fn fail<E: Error>(self, problem: String) -> E {
        self.reader.problem = Some(problem);
        E::custom("invalid value")
    }

    /// Sets the flag of the key. `convert` returns the value as on the command line, or says what
    /// is expected instead.
    fn set<E: Error>(
        self,
        given: &str,
        convert: impl FnOnce(&Flag) -> Result<String, &'static str>,
    ) -> Result<(), E> {
        let path = self.path.clone();
        let Some(flag) = flag_for_key(&path) else {
            if path.is_empty() {
                return Err(self.fail("expected a mapping of keys to values".to_owned()));
            }
            let notices = &mut self.reader.values.notices;
            notices.push(Notice::UnknownKey { key: path });
            return Ok(());
        };

        let text = match convert(flag) {
            Ok(text) => text,
            Err(expected) => {
                let problem = format!("invalid value {given:?} for {path}: expected {expected}");
                return Err(self.fail(problem));
            }
        };

        // An empty list of URLs means the default.
        let is_default =
            matches!(flag.kind, ValueKind::Urls | ValueKind::UrlsOrNone) && text.is_empty();
        if is_default || self.is_merged && self.reader.values.is_set(flag.name) {
            return Ok(());
        }

        let set = self.reader.values.set(flag, &text, &path);
        set.map_err(|error| {
            self.fail(match (path.as_str(), flag.kind) {
                ("initial-cluster-state", _) => format!("unexpected clusterState {given:?}"),
                (_, ValueKind::Duration) => format!(
                    "invalid value {given:?} for {path}: {error}, or a whole number of nanoseconds"
                ),
                _ => format!("invalid value {given:?} for {path}: {error}"),
            })
        })
    }

    fn set_whole_number<E: Error>(self, number: &str) -> Result<(), E> {
        self.set(number, |flag| match flag.kind {
            ValueKind::Duration => Ok(format!("{number}ns")),
            // Unlike on the command line, 1 is not a boolean.
            ValueKind::Bool => Err("true or false"),
            _ => Ok(number.to_owned()),
        })
    }
}

impl<'de> DeserializeSeed<'de> for Entry<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Entry<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    /// An empty value leaves the default.
    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_none<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        let text = value.to_string();
        self.set(&text, |flag| match flag.kind {
            kind if kind.is_number() => Err("a number"),
            _ => Ok(text.clone()),
        })
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<(), E> {
        self.set_whole_number(&number.to_string())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        self.set_whole_number(&number.to_string())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<(), E> {
        let is_number = flag_for_key(&self.path)
            .is_some_and(|flag| flag.kind.is_number() || flag.kind == ValueKind::Duration);
        match number.fract() == 0.0 {
            // The parser does not tell how the number is written: 1.10 is 1.1 here.
            _ if !is_number => self.set(&number.to_string(), |_| {
                Err("a text: put the number in quotes")
            }),
            true => self.set_whole_number(&format!("{number:.0}")),
            false => self.set(&number.to_string(), |_| Err("a whole number")),
        }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        self.set(text, |_| Ok(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        if self.is_merged && is_section(&self.path) {
            while let Some(()) = list.next_element_seed(Entry {
                reader: &mut *self.reader,
                path: self.path.clone(),
                is_merged: true,
            })? {}
            return Ok(());
        }

        let is_list = flag_for_key(&self.path).is_some_and(|flag| LIST_KEYS.contains(&flag.name));
        if !is_list {
            while list.next_element::<IgnoredAny>()?.is_some() {}
            return self.set("[…]", |_| Err("one value, not a list"));
        }

        let mut texts: Vec<String> = Vec::new();
        while let Some(text) = list.next_element()? {
            texts.push(text);
        }

        let text = texts.join(",");
        self.set(&text, |_| Ok(text.clone()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        if !is_section(&self.path) {
            while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
            return self.set("{…}", |_| Err("one value, not a section"));
        }

        while let Some(key) = map.next_key::<String>()? {
            let is_merge_key = key == "<<";
            let key = key.to_ascii_lowercase();
            let path = match self.path.as_str() {
                section if is_merge_key => section.to_owned(),
                "" => key,
                section => format!("{section}.{key}"),
            };
            map.next_value_seed(Entry {
                reader: &mut *self.reader,
                path,
                is_merged: self.is_merged || is_merge_key,
            })?;
        }
        Ok(())
    }
}
