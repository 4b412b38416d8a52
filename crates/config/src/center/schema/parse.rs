//! Parsing schemas.

use std::collections::BTreeSet;

use regex::{Regex, RegexBuilder};
use serde_json::{Map, Value};

use crate::{Error, Result, Violation, documents::parse_json_value, error::check_limit, tree};

/// The largest compiled pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 256 * 1024;

/// The most patterns in one schema.
pub(super) const PATTERNS_MAX: usize = 128;

/// Keywords that are accepted and ignored.
const ANNOTATIONS: [&str; 7] = [
    "$schema",
    "$id",
    "$comment",
    "title",
    "description",
    "default",
    "examples",
];

/// A parsed schema.
#[derive(Debug)]
pub struct Schema {
    pub(super) rules: Vec<Rule>,
}

#[derive(Debug)]
pub(super) enum Rule {
    /// The schema `false`, which no value satisfies.
    Never,
    Type(Vec<Type>),
    Properties(Vec<(String, Schema)>),
    Required(Vec<String>),
    /// The schema of all keys except these.
    Additional(BTreeSet<String>, Box<Schema>),
    Items(Box<Schema>),
    OneOf(&'static str, Vec<Value>),
    Number(&'static str, f64),
    Length(&'static str, u64),
    Pattern(Regex),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

impl Type {
    const ALL: [(&'static str, Type); 7] = [
        ("null", Type::Null),
        ("boolean", Type::Boolean),
        ("integer", Type::Integer),
        ("number", Type::Number),
        ("string", Type::String),
        ("array", Type::Array),
        ("object", Type::Object),
    ];

    pub(super) fn name(self) -> &'static str {
        let found = Self::ALL.iter().find(|(_, kind)| *kind == self);
        found.map_or("", |(name, _)| name)
    }
}

impl Schema {
    /// Parses a schema. Fails if it has an unsupported keyword.
    pub fn parse(bytes: &[u8]) -> Result<Self> {
        let value = parse_json_value("schema", bytes)?;
        check_limit("patterns in a schema", count_patterns(&value), PATTERNS_MAX)?;
        Self::from_value(&value, "schema")
    }

    fn from_value(value: &Value, path: &str) -> Result<Self> {
        let keywords = match value {
            Value::Bool(true) => return Ok(Self { rules: Vec::new() }),
            Value::Bool(false) => {
                return Ok(Self {
                    rules: vec![Rule::Never],
                });
            }
            Value::Object(keywords) => keywords,
            Value::Null | Value::Number(_) | Value::String(_) | Value::Array(_) => {
                return Err(invalid_schema(path, "must be a map or a boolean"));
            }
        };

        let mut rules = Vec::new();
        for (keyword, argument) in keywords {
            let path = tree::join(path, keyword);
            if !ANNOTATIONS.contains(&keyword.as_str()) {
                rules.push(parse_rule(keyword, argument, keywords, &path)?);
            }
        }
        Ok(Self { rules })
    }
}

/// Counts the keys named `pattern` at any depth.
fn count_patterns(value: &Value) -> usize {
    match value {
        Value::Object(map) => {
            let own = usize::from(map.contains_key("pattern"));
            own + map.values().map(count_patterns).sum::<usize>()
        }
        Value::Array(list) => list.iter().map(count_patterns).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

fn invalid_schema(path: &str, message: &str) -> Error {
    Error::Refused(vec![Violation {
        path: path.to_owned(),
        rule: "schema",
        message: message.to_owned(),
    }])
}

fn parse_rule(
    keyword: &str,
    argument: &Value,
    siblings: &Map<String, Value>,
    path: &str,
) -> Result<Rule> {
    let wrong = |message| invalid_schema(path, message);
    let length = |name| {
        let length = argument
            .as_u64()
            .ok_or_else(|| wrong("must be a non-negative integer"));
        length.map(|length| Rule::Length(name, length))
    };

    let number = |name| {
        let number = argument.as_f64().ok_or_else(|| wrong("must be a number"));
        number.map(|number| Rule::Number(name, number))
    };
    match keyword {
        "type" => parse_types(argument).map(Rule::Type).ok_or_else(|| {
            wrong("must be a type or a list of types: null, boolean, integer, number, string, array, object")
        }),
        "properties" => {
            let properties = argument.as_object().ok_or_else(|| wrong("must be a map"))?;
            let read = |(name, schema): (&String, &Value)| {
                Ok((
                    name.clone(),
                    Schema::from_value(schema, &tree::join(path, name))?,
                ))
            };
            let read: Result<_> = properties.iter().map(read).collect();
            read.map(Rule::Properties)
        }
        "required" => parse_strings(argument)
            .map(Rule::Required)
            .ok_or_else(|| wrong("must be a list of strings")),
        "additionalProperties" => {
            let named = siblings.get("properties").and_then(Value::as_object);
            let named = named.map(|named| named.keys().cloned().collect());
            let schema = Schema::from_value(argument, path)?;
            Ok(Rule::Additional(
                named.unwrap_or_default(),
                Box::new(schema),
            ))
        }
        "items" => Ok(Rule::Items(Box::new(Schema::from_value(argument, path)?))),
        "enum" => match argument {
            Value::Array(values) => Ok(Rule::OneOf("enum", values.clone())),
            _ => Err(wrong("must be a list")),
        },
        "const" => Ok(Rule::OneOf("const", vec![argument.clone()])),
        "minimum" => number("minimum"),
        "maximum" => number("maximum"),
        "exclusiveMinimum" => number("exclusiveMinimum"),
        "exclusiveMaximum" => number("exclusiveMaximum"),
        "minLength" => length("minLength"),
        "maxLength" => length("maxLength"),
        "minItems" => length("minItems"),
        "maxItems" => length("maxItems"),
        "pattern" => {
            let pattern = argument.as_str().ok_or_else(|| wrong("must be a string"))?;
            let regex = RegexBuilder::new(pattern)
                .size_limit(PATTERN_BYTES_MAX)
                .build();
            regex.map(Rule::Pattern).map_err(|_invalid_or_too_large| {
                wrong("must be a valid regular expression of limited size")
            })
        }
        _ => Err(wrong("is not a supported keyword")),
    }
}

fn parse_types(argument: &Value) -> Option<Vec<Type>> {
    let names = match argument {
        Value::String(name) => vec![name.clone()],
        _ => parse_strings(argument)?,
    };
    let find = |name: &String| Type::ALL.iter().find(|(known, _)| known == name);
    names
        .iter()
        .map(|name| find(name).map(|(_, kind)| *kind))
        .collect()
}

fn parse_strings(argument: &Value) -> Option<Vec<String>> {
    let strings = argument.as_array()?.iter();
    strings
        .map(|name| name.as_str().map(str::to_owned))
        .collect()
}
