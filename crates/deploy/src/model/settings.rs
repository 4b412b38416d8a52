//! [`Settings`]: the contents of a `catena.toml`, by their dotted names.

use std::{collections::BTreeMap, fmt};

use toml::{Table, Value};

use super::host::Host;

/// The table whose keys are chosen by users, and so keep their letter case.
const LABELS: &str = "labels";

/// The address of the gateway's admin port.
pub(crate) const ADMIN_LISTEN: &str = "gateway.admin-listen";

/// Settings of `catena run`, such as `gateway.listen`.
#[derive(Clone, Debug, Default, PartialEq, serde::Deserialize)]
#[serde(try_from = "Table")]
pub(crate) struct Settings(BTreeMap<String, Value>);

#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsError {
    #[error(
        "{0}: expected a text, a number, true, false, or a list of these; \
         a host needs quotes: [machines.\"10.0.0.1\"]"
    )]
    Nested(String),
    #[error("{0} is set twice")]
    Duplicate(String),
}

impl Settings {
    pub(crate) fn set(&mut self, name: &str, value: impl Into<Value>) {
        self.0.insert(name.to_owned(), value.into());
    }

    pub(crate) fn extend(&mut self, settings: Vec<(String, String)>) {
        for (name, value) in settings {
            self.set(&name, value);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    /// The value of a setting, if it is a text that is not empty.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str().filter(|text| !text.is_empty())
    }

    /// The names of the settings with an address to listen on, each with its port.
    pub(crate) fn listen_ports(&self) -> impl Iterator<Item = (String, u16)> {
        let is_address = |name: &str| name.contains(".listen") || name == ADMIN_LISTEN;
        let addresses = self.0.iter().filter(move |(name, _)| is_address(name));
        addresses.filter_map(|(name, value)| Some((name.clone(), port_of(value.as_str()?)?)))
    }

    /// A setting that has the address of this host to listen on.
    pub(crate) fn listens_on(&self, host: &Host) -> Option<String> {
        let mut ports = self.listen_ports();
        let found = ports.find(|(name, port)| self.text(name) == Some(&host.with_port(*port)));
        found.map(|(name, _)| name)
    }

    pub(crate) fn retain(&mut self, keeps: impl Fn(&str, &Value) -> bool) {
        self.0.retain(|name, value| keeps(name, value));
    }

    /// These settings, overridden by others.
    pub(crate) fn with(mut self, others: &Self) -> Self {
        self.0.extend(others.0.clone());
        self
    }

    /// Leaves out the settings whose value is the empty text, so that they have their defaults.
    pub(crate) fn without_empty(mut self) -> Self {
        self.retain(|_, value| value.as_str() != Some(""));
        self
    }

    /// The overrides that turn `base` into these settings.
    pub(crate) fn changes_from(&self, base: &Self) -> Self {
        let missing = base.0.keys().map(|name| (name.clone(), Value::from("")));
        let mut changes = Self(missing.collect()).with(self);
        changes.retain(|name, value| base.get(name) != Some(value));
        changes
    }

    /// The settings in TOML, in the table `parent`; at the top of a file if it is empty.
    pub(crate) fn to_toml(&self, parent: &str) -> String {
        let mut tables = BTreeMap::from([("", String::new())]);
        for (name, value) in &self.0 {
            let (table, key) = name.split_once('.').unwrap_or(("", name));
            let line = format!("{} = {}\n", Key(key), Literal(value));
            tables.entry(table).or_default().push_str(&line);
        }

        let tables = tables.into_iter().filter(|(_, lines)| !lines.is_empty());
        let tables = tables.map(|(table, lines)| match (parent, table) {
            ("", "") => lines,
            (_, "") => format!("\n[{parent}]\n{lines}"),
            ("", _) => format!("\n[{}]\n{lines}", Key(table)),
            _ => format!("\n[{parent}.{}]\n{lines}", Key(table)),
        });
        tables.collect()
    }

    /// Adds a value from a file.
    fn add(&mut self, name: String, value: Value) -> Result<(), SettingsError> {
        let is_scalar = |item: &Value| !(item.is_table() || item.is_array() || item.is_datetime());
        let is_flat = match &value {
            Value::Array(items) => items.iter().all(is_scalar),
            single => is_scalar(single),
        };
        if !is_flat {
            return Err(SettingsError::Nested(name));
        }
        if self.0.contains_key(&name) {
            return Err(SettingsError::Duplicate(name));
        }

        self.0.insert(name, value);
        Ok(())
    }
}

impl TryFrom<Table> for Settings {
    type Error = SettingsError;

    fn try_from(table: Table) -> Result<Self, SettingsError> {
        let mut settings = Self::default();
        for (name, value) in table {
            let name = name.to_ascii_lowercase();
            let Value::Table(inner) = value else {
                settings.add(name, value)?;
                continue;
            };
            for (mut key, value) in inner {
                if name != LABELS {
                    key.make_ascii_lowercase();
                }
                settings.add(format!("{name}.{key}"), value)?;
            }
        }
        Ok(settings)
    }
}

/// The port at the end of an address or a URL.
pub(crate) fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

struct Key<'a>(&'a str);

impl fmt::Display for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_bare = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if !self.0.is_empty() && self.0.chars().all(is_bare) {
            f.write_str(self.0)
        } else {
            f.write_str(&quoted(self.0))
        }
    }
}

struct Literal<'a>(&'a Value);

impl fmt::Display for Literal<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::String(text) => f.write_str(&quoted(text)),
            Value::Integer(number) => number.fmt(f),
            Value::Float(number) => write!(f, "{number:?}"),
            Value::Boolean(value) => value.fmt(f),
            Value::Array(items) => {
                let items = Vec::from_iter(items.iter().map(|item| Literal(item).to_string()));
                write!(f, "[{}]", items.join(", "))
            }
            Value::Datetime(_) | Value::Table(_) => unreachable!("`try_from` refuses these"),
        }
    }
}

/// A text in TOML. JSON's escapes are valid there; TOML also needs one for DEL.
pub(crate) fn quoted(text: &str) -> String {
    let json = serde_json::Value::from(text).to_string();
    json.replace('\u{7f}', r"\u007f")
}

/// A list of texts in TOML.
pub(crate) fn quoted_list<T: fmt::Display>(items: &[T]) -> String {
    let items = items.iter().map(|item| Value::from(item.to_string()));
    Literal(&Value::Array(items.collect())).to_string()
}
