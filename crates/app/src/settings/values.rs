//! [`Values`]: the values of settings, from a file, the environment and the command line.

use catena_terminal::arguments::{BOOLEAN, LISTS};
pub use catena_util::variables;
use clap::{Arg, ArgAction, ArgMatches};
use serde::de::DeserializeOwned;
use toml::{
    Spanned, Table, Value,
    de::{DeTable, DeValue},
};

use super::{
    Key,
    keys::{CONFIG_KEY_VARIABLE, LABELS},
    settings::CONFIG_TABLE,
};

/// The prefix of all environment variables.
const PREFIX: &str = "CATENA_";

/// Where a value comes from, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The setting is not set.
    Default,
    /// The settings file.
    File,
    /// An environment variable.
    Variable,
    /// The command line.
    Flag,
}

/// A setting and its value.
#[derive(Clone)]
pub struct Setting {
    /// The name in a file: `user.listen` is the key `listen` in the table `[user]`.
    pub name: String,
    /// The heading in the help text.
    pub topic: &'static str,
    /// The definition.
    pub key: Key,
    /// The value, in its usual spelling if it is valid.
    pub text: String,
    /// The kind of the value's source.
    pub source: Source,
    /// The source as the user wrote it, such as `--user-listen`.
    pub origin: String,
    /// The line of the value in the file.
    line: Option<usize>,
}

impl Setting {
    /// The flag, without the dashes.
    pub fn flag(&self) -> String {
        self.name.replace('.', "-")
    }

    /// The environment variable.
    pub fn variable(&self) -> String {
        variable(&self.name)
    }

    /// The value without its secret.
    pub fn shown(&self) -> String {
        (self.key.redact)(&self.text)
    }

    /// The message for a value that is invalid for this reason.
    pub fn invalid(&self, reason: &str) -> String {
        let (shown, origin) = (self.shown(), &self.origin);
        match (self.source, self.line) {
            (Source::Default, _) => format!("invalid value {shown:?} for {}: {reason}", self.name),
            (_, Some(line)) => {
                format!("line {line}: invalid value {shown:?} for {origin}: {reason}")
            }
            (_, None) => format!("invalid value {shown:?} for {origin}: {reason}"),
        }
    }

    /// The flag, with the current value as the default in its help text.
    pub fn argument(&self) -> Arg {
        let help = match self.shown().as_str() {
            "" => self.key.help.to_owned(),
            default => format!("{} [default: {default}]", self.key.help),
        };

        let argument = Arg::new(self.flag())
            .long(self.flag())
            .action(ArgAction::Append)
            .value_name(self.key.value)
            .help(help)
            .hide(self.key.is_refused)
            .help_heading(self.topic);

        match self.key.value {
            BOOLEAN => argument
                .num_args(0..=1)
                .require_equals(true)
                .default_missing_value("true"),
            _ => argument,
        }
    }

    fn set(&mut self, text: &str, source: Source, origin: String) {
        let text = catena_text::trim(text);
        self.text = (self.key.parse)(text).unwrap_or_else(|_reported_by_check| text.to_owned());
        (self.source, self.origin, self.line) = (source, origin, None);
    }
}

/// The values of a list of settings. Read the sources weakest first, then call
/// [`check`](Self::check).
#[derive(Clone, Default)]
pub struct Values {
    settings: Vec<Setting>,
    /// The value of [`CONFIG_KEY_VARIABLE`].
    pub(super) config_key: Option<String>,
    warnings: Vec<String>,
    file: Option<String>,
}

impl Values {
    /// Adds a setting with its default. `table` is empty for a setting at the top of the file.
    pub fn declare(&mut self, table: &str, topic: &'static str, key: Key) {
        self.settings.push(Setting {
            name: match table {
                "" => key.name.to_owned(),
                table => format!("{table}.{}", key.name),
            },
            topic,
            key,
            text: key.default.to_owned(),
            source: Source::Default,
            origin: "default".to_owned(),
            line: None,
        });
    }

    /// All settings, in the order of their declaration.
    pub fn iter(&self) -> impl Iterator<Item = &Setting> {
        self.settings.iter()
    }

    /// The setting with this name.
    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.iter().find(|setting| setting.name == name)
    }

    /// The setting with this name, if the user has set it.
    pub fn given(&self, name: &str) -> Option<&Setting> {
        self.get(name)
            .filter(|found| found.source != Source::Default)
    }

    /// The value of a setting; empty if there is no such setting.
    pub fn text(&self, name: &str) -> &str {
        self.get(name).map_or("", |found| &found.text)
    }

    /// Whether a boolean setting is true.
    pub fn is_on(&self, name: &str) -> bool {
        self.text(name) == "true"
    }

    /// Sets a value, unless a stronger source has set it.
    pub fn set(&mut self, name: &str, text: &str, source: Source, origin: &str) {
        let mut settings = self.settings.iter_mut();
        if let Some(setting) = settings.find(|found| found.name == name && found.source <= source) {
            setting.set(text, source, origin.to_owned());
        }
    }

    /// Changes the default of a setting.
    pub fn set_default(&mut self, name: &str, text: &str) {
        self.set(name, text, Source::Default, "default");
    }

    /// The path of the TOML file that was read.
    pub fn file(&self) -> Option<&str> {
        self.file.as_deref()
    }

    /// Reads a TOML file, and returns its table `own_table`, which the caller interprets. `hint`
    /// ends the error for an unknown key.
    pub fn read_file(&mut self, path: &str, own_table: &str, hint: &str) -> Result<Table, String> {
        self.file = Some(path.to_owned());
        let text = catena_text::read_file(path);
        let text = text.map_err(|error| format!("cannot read {path}: {error}"))?;
        let typed_table = (own_table == CONFIG_TABLE).then_some(own_table);
        let table = read_toml::<Table>(&text, typed_table).map_err(|error| {
            let at = error.span().map_or(0, |span| span.start);
            let (line, column) = catena_text::position(&text, at);
            // The whole error also quotes the line, which can contain a password.
            let reason = error.message();
            format!("{path} is not valid TOML: line {line}, column {column}: {reason}")
        })?;

        let mut own = Table::new();
        for (name, value) in table {
            match value {
                Value::Table(inner) if name == own_table => own = inner,
                Value::Table(labels) if name == LABELS => {
                    let label = |(name, value)| Ok(format!("{name}={}", toml_text(value)?).into());
                    let labels: Result<_, &str> = labels.iter().map(label).collect();
                    let labels = labels.map_err(|reason| format!("{path}: {LABELS}: {reason}"))?;
                    let line = line_of(&text, "", &name);
                    self.set_from_file(path, line, &name, &Value::Array(labels), hint)?;
                }
                Value::Table(inner) => {
                    for (key, value) in inner {
                        let line = line_of(&text, &name, &key);
                        self.set_from_file(path, line, &format!("{name}.{key}"), &value, hint)?;
                    }
                }
                value => {
                    self.set_from_file(path, line_of(&text, "", &name), &name, &value, hint)?
                }
            }
        }
        Ok(own)
    }

    fn set_from_file(
        &mut self,
        path: &str,
        line: Option<usize>,
        name: &str,
        value: &Value,
        hint: &str,
    ) -> Result<(), String> {
        let place = line.map_or_else(|| path.to_owned(), |line| format!("{path}, line {line}"));
        let suggestion = suggest(name, self.iter().map(|setting| setting.name.clone()));
        let setting = self
            .find_mut(|known| known.eq_ignore_ascii_case(name))
            .ok_or_else(|| format!("{place}: unknown setting {name:?}{suggestion} ({hint})"))?;
        let text = toml_text(value)
            .map_err(|reason| format!("{place}: invalid value for {name:?}: {reason}"))?;
        setting.set(&text, Source::File, format!("{path}: {name}"));
        setting.line = line;
        Ok(())
    }

    /// Reads environment variables. An empty variable counts as not set. A variable with the
    /// prefix `CATENA_` that is neither a setting nor accepted by `is_known` gives a warning.
    pub fn read_variables(&mut self, variables: &[(String, String)], is_known: fn(&str) -> bool) {
        // An empty `CATENA_AUTH` would leave a process open, so it is kept for `check` to refuse.
        let lacks_auth = self.given("auth").is_none();
        let is_set = |(name, text): &&(String, String)| {
            !catena_text::trim(text).is_empty() || (lacks_auth && name == "CATENA_AUTH")
        };
        for (name, text) in variables.iter().filter(is_set) {
            if name == CONFIG_KEY_VARIABLE {
                self.config_key = Some(text.clone());
            } else if let Some(setting) = self.find_mut(|known| variable(known) == *name) {
                setting.set(text, Source::Variable, name.clone());
            } else if name.starts_with(PREFIX) && !is_known(name) {
                let suggestion = suggest(name, self.iter().map(Setting::variable));
                let warning = format!("the variable {name} is not a setting, and has no effect");
                self.warnings.push(warning + &suggestion);
            }
        }
    }

    /// Reads the flags that [`Setting::argument`] has added to a command. If a flag is repeated, the
    /// values of a list add up; otherwise the last value applies.
    pub fn read_flags(&mut self, flags: &ArgMatches) {
        for setting in &mut self.settings {
            let flag = setting.flag();
            let Ok(Some(texts)) = flags.try_get_many::<String>(&flag) else {
                continue;
            };

            let mut texts: Vec<&str> = texts.map(String::as_str).collect();
            if !LISTS.contains(&setting.key.value) {
                // Users can take these for lists, because similar settings are.
                if matches!(setting.key.value, "URL" | "SECRET")
                    && texts.iter().any(|text| *text != texts[0])
                {
                    self.warnings.push(format!(
                        "--{flag} takes one value, so only the last one has an effect"
                    ));
                }
                texts.drain(..texts.len().saturating_sub(1));
            }
            setting.set(&texts.join(","), Source::Flag, format!("--{flag}"));
        }
    }

    /// Checks every value that the user has set.
    pub fn check(&self) -> Result<(), String> {
        for setting in self.iter().filter(|found| found.source != Source::Default) {
            (setting.key.parse)(&setting.text).map_err(|reason| setting.invalid(&reason))?;
        }
        Ok(())
    }

    /// One sentence for each variable or flag that has no effect.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The setting whose name matches.
    fn find_mut(&mut self, matches: impl Fn(&str) -> bool) -> Option<&mut Setting> {
        self.settings
            .iter_mut()
            .find(|setting| matches(&setting.name))
    }
}

fn variable(name: &str) -> String {
    format!("{PREFIX}{}", name.replace(['.', '-'], "_")).to_ascii_uppercase()
}

/// The most similar of the known names, if `name` can be a misspelling of it.
pub fn nearest<T: AsRef<str>>(name: &str, known: impl IntoIterator<Item = T>) -> Option<T> {
    catena_text::nearest(name, PREFIX, known)
}

/// The end of a message about an unknown name.
pub(crate) fn suggest<T: AsRef<str>>(name: &str, known: impl IntoIterator<Item = T>) -> String {
    let nearest = catena_text::suggestion(name, known);
    nearest.map_or_else(String::new, |near| {
        format!("; did you mean {}?", near.as_ref())
    })
}

/// The line of a key in the file; `table` is empty for a key at the top.
fn line_of(text: &str, table: &str, name: &str) -> Option<usize> {
    let document = DeTable::parse(text).ok()?.into_inner();
    let value = match table {
        "" => document.get(name)?,
        table => document.get(table)?.get_ref().get(name)?,
    };
    Some(catena_text::position(text, value.span().start).0)
}

/// Parses a file with settings. Fractions, dates and long integers become strings as they are written,
/// so that the version `1.10` keeps its zero. The values in the table `typed_table` keep their types.
pub fn read_toml<T: DeserializeOwned>(
    text: &str,
    typed_table: Option<&str>,
) -> Result<T, toml::de::Error> {
    let mut document = DeTable::parse(text)?;
    for (name, value) in document.get_mut().iter_mut() {
        if typed_table != Some(&**name.get_ref()) {
            keep_spelling(text, value);
        }
    }
    T::deserialize(toml::de::Deserializer::from(document))
}

fn keep_spelling<'a>(text: &'a str, value: &mut Spanned<DeValue<'a>>) {
    let written = text.get(value.span()).unwrap_or_default();
    match value.get_mut() {
        DeValue::Table(table) => table
            .iter_mut()
            .for_each(|(_, entry)| keep_spelling(text, entry)),
        DeValue::Array(list) => list.iter_mut().for_each(|item| keep_spelling(text, item)),
        DeValue::String(_) | DeValue::Boolean(_) => {}
        DeValue::Integer(number)
            if i64::from_str_radix(number.as_str(), number.radix()).is_ok() => {}
        other => *other = DeValue::String(written.into()),
    }
}

/// A value from the file, as it would be written on the command line.
pub fn toml_text(value: &Value) -> Result<String, &'static str> {
    match value {
        Value::String(text) => Ok(text.clone()),
        Value::Integer(number) => Ok(number.to_string()),
        Value::Float(number) => Ok(number.to_string()),
        Value::Boolean(value) => Ok(value.to_string()),
        Value::Array(values) => {
            let texts: Result<Vec<String>, _> = values.iter().map(toml_text).collect();
            Ok(texts?.join(","))
        }
        Value::Datetime(_) | Value::Table(_) => {
            Err("expected a string in quotes, a number, a boolean or a list")
        }
    }
}
