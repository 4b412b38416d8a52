//! Checking a document against its schema.

use std::fmt::Display;

use serde_json::Value;

use super::parse::{Rule, Schema, Type};
use crate::{Error, Format, Result, Violation, documents::Content, seal::is_sealed, tree};

/// The most violations that one check reports.
pub(super) const VIOLATIONS_MAX: usize = 64;

/// Whether strings are accepted where a schema requires a number or a boolean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coercion {
    /// No: strings are strings.
    None,
    /// Yes: the document's format has only strings.
    Strings,
}

impl Coercion {
    /// The coercion that a format needs.
    pub(crate) fn of(format: Format) -> Self {
        match format {
            Format::Properties => Self::Strings,
            Format::Toml | Format::Yaml | Format::Json | Format::Text => Self::None,
        }
    }
}

impl Schema {
    /// Fails if a document violates the schema. If it has several parts, each part must satisfy the
    /// schema.
    pub(crate) fn check_document(
        &self,
        document: &str,
        format: Format,
        content: &Content,
    ) -> Result<()> {
        if let (Format::Properties, Some(error)) = (format, content.path_error(document)) {
            // The file has several trees (see `properties::parse`), and a schema cannot describe
            // one of them alone.
            return Err(error);
        }
        let values = content.values().iter();
        let violations: Vec<_> = values
            .flat_map(|value| self.check(value, Coercion::of(format)))
            .take(VIOLATIONS_MAX)
            .collect();
        match violations.is_empty() {
            true => Ok(()),
            false => Err(Error::Refused(violations)),
        }
    }

    /// All violations in a tree, up to a limit.
    pub fn check(&self, tree: &Value, coercion: Coercion) -> Vec<Violation> {
        let mut found = Vec::new();
        self.check_at(tree, "", coercion, &mut found);
        found.truncate(VIOLATIONS_MAX);
        found
    }

    fn check_at(&self, value: &Value, path: &str, coercion: Coercion, found: &mut Vec<Violation>) {
        let is_unresolved = |text: &str| text.contains("${") || is_sealed(text);
        if found.len() >= VIOLATIONS_MAX || value.as_str().is_some_and(is_unresolved) {
            return;
        }
        for rule in &self.rules {
            rule.check(value, path, coercion, found);
        }
    }
}

impl Type {
    fn matches(self, value: &Value, coercion: Coercion) -> bool {
        match (self, value) {
            (Self::Null, Value::Null)
            | (Self::Boolean, Value::Bool(_))
            | (Self::Number, Value::Number(_))
            | (Self::String, Value::String(_))
            | (Self::Array, Value::Array(_))
            | (Self::Object, Value::Object(_)) => true,
            (Self::Boolean, Value::String(text)) => {
                coercion == Coercion::Strings && catena_text::boolean(text).is_ok()
            }
            (Self::Integer | Self::Number, _) => {
                let is_valid = |number: f64| self == Self::Number || number.fract() == 0.0;
                as_number(value, coercion).is_some_and(is_valid)
            }
            _ => false,
        }
    }
}

fn as_number(value: &Value, coercion: Coercion) -> Option<f64> {
    match value {
        Value::Number(number) => number.as_f64(),
        Value::String(text) if coercion == Coercion::Strings => tree::parse_float(text).ok(),
        // The tree has integers of more than 64 bits as strings.
        Value::String(text) if is_long_integer(text) => text.parse().ok(),
        Value::Null | Value::Bool(_) | Value::String(_) | Value::Array(_) | Value::Object(_) => {
            None
        }
    }
}

fn is_long_integer(text: &str) -> bool {
    let digits = text.strip_prefix('-').unwrap_or(text);
    digits.bytes().all(|byte| byte.is_ascii_digit())
        && text.parse::<i64>().is_err()
        && text.parse::<u64>().is_err()
}

impl Rule {
    fn check(&self, value: &Value, path: &str, coercion: Coercion, found: &mut Vec<Violation>) {
        let mut report = |rule: &'static str, path: String, message: String| {
            found.push(Violation {
                path,
                rule,
                message,
            });
        };

        match (self, value) {
            (Self::Never, _) => report(
                "additionalProperties",
                path.to_owned(),
                "is not allowed".to_owned(),
            ),
            (Self::Type(types), _) => {
                if !types.iter().any(|kind| kind.matches(value, coercion)) {
                    let names: Vec<_> = types.iter().map(|kind| kind.name()).collect();
                    report(
                        "type",
                        path.to_owned(),
                        format!("must be of type {}", names.join(" or ")),
                    );
                }
            }
            (Self::Properties(properties), Value::Object(map)) => {
                for (name, schema) in properties {
                    if let Some(value) = map.get(name) {
                        schema.check_at(value, &tree::join(path, name), coercion, found);
                    }
                }
            }
            (Self::Required(names), Value::Object(map)) => {
                for name in names.iter().filter(|name| !map.contains_key(*name)) {
                    report("required", tree::join(path, name), "is required".to_owned());
                }
            }
            (Self::Additional(named, schema), Value::Object(map)) => {
                for (name, value) in map.iter().filter(|(name, _)| !named.contains(*name)) {
                    schema.check_at(value, &tree::join(path, name), coercion, found);
                }
            }
            (Self::Items(schema), Value::Array(list)) => {
                for (n, item) in list.iter().enumerate() {
                    schema.check_at(item, &tree::join(path, &n.to_string()), coercion, found);
                }
            }
            (Self::OneOf(rule, values), _) => {
                let matches = |wanted: &Value| match (value, coercion) {
                    (Value::String(text), Coercion::Strings) => {
                        let written = wanted.to_string();
                        value == wanted || *text == written
                    }
                    _ => value == wanted,
                };

                if !values.iter().any(matches) {
                    report(
                        rule,
                        path.to_owned(),
                        "must be one of the values listed in the schema".to_owned(),
                    );
                }
            }
            (Self::Number(rule, bound), _) => {
                let is_within = as_number(value, coercion).is_none_or(|number| match *rule {
                    "minimum" => number >= *bound,
                    "maximum" => number <= *bound,
                    "exclusiveMinimum" => number > *bound,
                    _ => number < *bound,
                });
                if !is_within {
                    report(rule, path.to_owned(), bound_message(rule, bound));
                }
            }
            (Self::Length(rule, bound), Value::String(_) | Value::Array(_)) => {
                if !satisfies_length(rule, *bound, value) {
                    report(rule, path.to_owned(), bound_message(rule, bound));
                }
            }
            (Self::Pattern(pattern), Value::String(text)) => {
                if !pattern.is_match(text) {
                    report(
                        "pattern",
                        path.to_owned(),
                        "must match the pattern of the schema".to_owned(),
                    );
                }
            }
            // A rule for one type does not apply to values of other types.
            (
                Self::Properties(_)
                | Self::Required(_)
                | Self::Additional(..)
                | Self::Items(_)
                | Self::Length(..)
                | Self::Pattern(_),
                _,
            ) => {}
        }
    }
}

fn satisfies_length(rule: &str, bound: u64, value: &Value) -> bool {
    let (length, is_string) = match value {
        Value::String(text) => (text.chars().count(), true),
        Value::Array(list) => (list.len(), false),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => return true,
    };
    let length = length as u64;
    match (rule, is_string) {
        ("minLength", true) | ("minItems", false) => length >= bound,
        ("maxLength", true) | ("maxItems", false) => length <= bound,
        _ => true,
    }
}

/// What a violated limit requires. `rule` is its keyword in the schema.
fn bound_message(rule: &str, bound: impl Display) -> String {
    match rule {
        "minimum" => format!("must be at least {bound}"),
        "maximum" => format!("must be at most {bound}"),
        "exclusiveMinimum" => format!("must be greater than {bound}"),
        "exclusiveMaximum" => format!("must be less than {bound}"),
        "minLength" => format!("must have at least {bound} characters"),
        "maxLength" => format!("must have at most {bound} characters"),
        "minItems" => format!("must have at least {bound} items"),
        _ => format!("must have at most {bound} items"),
    }
}
