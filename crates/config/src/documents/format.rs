//! Document formats, and how they are parsed.
//!
//! The messages of the parsers are not passed on, because they quote the document. Errors name the
//! position instead.

use std::{
    borrow::Cow,
    num::IntErrorKind::{NegOverflow, PosOverflow},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Map, Number, Value};
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{content::Content, json, properties, slips, unique_keys::DUPLICATE_KEY, yaml};
use crate::{
    Error, Result,
    error::{catch_panic, check_limit},
};

/// The largest document that is accepted, in bytes.
pub const DOCUMENT_BYTES_MAX: usize = 1024 * 1024;

/// The format of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// TOML. Dates and times become strings.
    Toml,
    /// YAML. Merge keys are supported. Keys that are not strings become strings.
    Yaml,
    /// JSON.
    Json,
    /// Java properties. Dots in keys create maps, and all values are strings.
    Properties,
    /// Plain text. The tree has one string, whose key is the document's name; `${` has no meaning
    /// in it.
    Text,
}

impl Format {
    /// The name of the format, as in [`from_name`](Self::from_name).
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Toml => "toml",
            Self::Yaml => "yaml",
            Self::Json => "json",
            Self::Properties => "properties",
            Self::Text => "text",
        }
    }

    /// The format with this name, in any letter case.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [
            Self::Toml,
            Self::Yaml,
            Self::Json,
            Self::Properties,
            Self::Text,
        ];
        all.into_iter()
            .find(|format| format.as_str().eq_ignore_ascii_case(name))
    }

    /// The format of a file, by its extension in any letter case.
    pub fn of_file(name: &str) -> Option<Self> {
        let (_, ending) = name.rsplit_once('.')?;
        match ending.to_ascii_lowercase().as_str() {
            "toml" => Some(Self::Toml),
            "yaml" | "yml" => Some(Self::Yaml),
            "json" => Some(Self::Json),
            "properties" => Some(Self::Properties),
            "txt" | "text" => Some(Self::Text),
            _ => None,
        }
    }

    /// Parses a document. An empty document of a structured format is an empty map.
    pub(crate) fn parse(self, document: &str, bytes: &[u8]) -> Result<Content> {
        check_limit("bytes of a document", bytes.len(), DOCUMENT_BYTES_MAX)?;
        let parse = || match (self, std::str::from_utf8(bytes)) {
            // Decoding would change its line ends.
            (Self::Text, Ok(text)) => Ok(plain_text(document, text)),
            _ => decode(bytes).and_then(|text| self.parse_text(document, &text)),
        };
        catch_panic(|| parse().map_err(|error| unreadable(document, error)))
    }

    fn parse_text(self, document: &str, text: &str) -> Result<Content, ParseError> {
        match self {
            Self::Toml => parse_toml(text).map(Content::of),
            Self::Yaml => yaml::parse(text).map_err(|error| slips::explain_yaml(text, error)),
            Self::Json => json::parse(text).map(Content::of),
            Self::Properties => properties::parse(text),
            Self::Text => Ok(plain_text(document, text)),
        }
    }

    /// The values of a document as they are written. Fails unless the document is one map.
    #[doc(hidden)]
    pub fn tree(self, document: &str, bytes: &[u8]) -> Result<Value> {
        self.parse(document, bytes)?.into_tree(document)
    }

    /// Deserializes a whole document, without resolving its placeholders.
    #[doc(hidden)]
    pub fn read<T: DeserializeOwned>(self, document: &str, bytes: &[u8]) -> Result<T> {
        crate::tree::get(&self.tree(document, bytes)?, "")
    }

    /// Parses a document that is about to be published.
    ///
    /// Refuses JSON with duplicate keys, and non-breaking spaces that change the structure.
    /// [`parse`](Self::parse) accepts both, because the store may already have such documents.
    pub(crate) fn parse_new(self, document: &str, bytes: &[u8]) -> Result<Content> {
        check_limit("bytes of a document", bytes.len(), DOCUMENT_BYTES_MAX)?;
        let text = decode(bytes).unwrap_or_default();
        let parse = |text: &str| self.parse_text(document, text);
        if let Some(error) = catch_panic(|| Ok(slips::find_odd_space(&text, parse)))? {
            return Err(unreadable(document, error));
        }

        let content = self.parse(document, bytes)?;
        if self == Self::Json
            && let Some(error) = json::find_duplicate_key(&text)
        {
            return Err(unreadable(document, error));
        }
        Ok(content)
    }
}

/// Parses JSON that is not a document. Empty text is `null`.
pub(crate) fn parse_json_value(what: &str, bytes: &[u8]) -> Result<Value> {
    let parsed = decode(bytes).and_then(|text| json::parse(&text));
    parsed.map_err(|error| unreadable(what, error))
}

pub(super) fn unreadable(document: &str, (line, column, reason): ParseError) -> Error {
    Error::Unreadable {
        document: document.to_owned(),
        line,
        column,
        reason,
    }
}

/// Line, column and reason of an error. Line and column start at 1; 0 means unknown.
pub(super) type ParseError = (usize, usize, &'static str);

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, ParseError> {
    catena_text::decode(bytes).map_err(|error| (error.line, error.column, "not UTF-8"))
}

/// Plain text as the only value of a tree. It is escaped, so that it is not resolved as a
/// placeholder.
fn plain_text(document: &str, text: &str) -> Content {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let text = Value::String(text.replace("${", "$${"));
    Content::of(Value::Object(Map::from_iter([(document.to_owned(), text)])))
}

/// An error at a byte offset.
fn error_at(text: &str, offset: usize, reason: &'static str) -> ParseError {
    let (line, column) = catena_text::position(text, offset);
    (line, column, reason)
}

fn parse_toml(text: &str) -> Result<Value, ParseError> {
    let table = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        let reason = match error.message() {
            message if message.starts_with("duplicate key") => DUPLICATE_KEY,
            message if message.contains("recurs") => "nested too deeply",
            _ => "not TOML",
        };
        error_at(text, at, reason)
    })?;
    from_toml_table(table.get_ref()).map_err(|at| error_at(text, at, "not TOML"))
}

fn from_toml_table(table: &DeTable<'_>) -> Result<Value, usize> {
    let entries = table.iter();
    entries
        .map(|(key, value)| Ok((key.get_ref().to_string(), from_toml(value)?)))
        .collect()
}

/// The error is the offset of an invalid number.
fn from_toml(value: &Spanned<DeValue<'_>>) -> Result<Value, usize> {
    let at = value.span().start;
    Ok(match value.get_ref() {
        DeValue::String(text) => text.to_string().into(),
        DeValue::Integer(number) => match i128::from_str_radix(number.as_str(), number.radix()) {
            Ok(number) => from_integer(number),
            Err(error) if matches!(error.kind(), PosOverflow | NegOverflow) => {
                number.to_string().into()
            }
            Err(_invalid) => return Err(at),
        },
        DeValue::Float(number) => from_float(number.as_str().parse().map_err(|_invalid| at)?),
        DeValue::Boolean(flag) => (*flag).into(),
        DeValue::Datetime(time) => time.to_string().into(),
        DeValue::Array(list) => list.iter().map(from_toml).collect::<Result<_, _>>()?,
        DeValue::Table(table) => from_toml_table(table)?,
    })
}

/// An integer as a value of the tree. With more than 64 bits it becomes a string, which keeps all digits.
pub(super) fn from_integer(number: i128) -> Value {
    Number::from_i128(number).map_or_else(|| number.to_string().into(), Value::Number)
}

/// A number as a value of the tree. Infinity and NaN, which JSON does not have, become strings,
/// from which they can be read as numbers.
pub(super) fn from_float(number: f64) -> Value {
    match number.is_finite() {
        true => number.into(),
        false => number.to_string().into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn tree(format: Format, text: &str) -> Value {
        let content = format.parse("x", text.as_bytes()).unwrap();
        content.into_tree("x").unwrap()
    }

    #[test]
    fn the_same_document_in_any_format_is_the_same_tree() {
        let expected =
            json!({"server": {"port": 8080, "hosts": ["a", "b"]}, "ratio": 0.5, "on": true});
        let toml = "ratio = 0.5\non = true\n[server]\nport = 8080\nhosts = ['a', 'b']\n";
        let yaml = "ratio: 0.5\non: true\nserver:\n  port: 8080\n  hosts: [a, b]\n";
        let json = r#"{"server":{"port":8080,"hosts":["a","b"]},"ratio":0.5,"on":true}"#;
        for (format, text) in [
            (Format::Toml, toml),
            (Format::Yaml, yaml),
            (Format::Json, json),
        ] {
            assert_eq!(tree(format, text), expected, "{format:?}");
        }

        let properties = "server.port=8080\non: true\n";
        assert_eq!(
            tree(Format::Properties, properties),
            json!({"server": {"port": "8080"}, "on": "true"})
        );
        assert_eq!(
            tree(Format::Text, "hello ${x}"),
            json!({"x": "hello $${x}"})
        );
    }

    #[test]
    fn empty_documents_are_empty_maps() {
        for format in [Format::Toml, Format::Yaml, Format::Json, Format::Properties] {
            assert_eq!(tree(format, " \n"), json!({}), "{format:?}");
        }
    }

    #[test]
    fn errors_have_the_position_and_no_content() {
        let secret = "hunter2";
        let cases = [
            (Format::Toml, format!("a = 1\nb = {secret}\n")),
            (Format::Yaml, format!("a: 1\nb: [{secret}\n")),
            (Format::Json, format!("{{\n\"a\": {secret} }}")),
            (Format::Properties, format!("a=1\nb=\\u{secret}\n")),
            (Format::Json, format!("[\"{secret}\"")),
            (Format::Yaml, format!("<<: {secret}\n")),
        ];

        for (format, text) in cases {
            let error = format.parse("main", text.as_bytes()).unwrap_err();
            assert!(!error.to_string().contains(secret), "{error}");
            assert!(!format!("{error:?}").contains(secret), "{error:?}");
            assert_eq!(error.reason(), "CONFIG_UNREADABLE");
        }

        let error = Format::Toml.parse("main", b"a = 1\nb = ?\n").unwrap_err();
        assert!(
            matches!(error, Error::Unreadable { line: 2, .. }),
            "{error}"
        );
    }

    #[test]
    fn every_valid_document_is_accepted_but_only_maps_have_paths() {
        for (format, text, value) in [
            (Format::Json, "[{\"count\": 6}]", json!([{"count": 6}])),
            (Format::Json, "true", json!(true)),
            (Format::Yaml, "- a\n- b\n", json!(["a", "b"])),
            (
                Format::Yaml,
                "port: 1\n---\nport: 2\n",
                json!([{"port": 1}, {"port": 2}]),
            ),
        ] {
            let parse = || format.parse("x", text.as_bytes()).unwrap();
            assert_eq!(parse().into_value(), value, "{text}");
            let error = parse().into_tree("x").unwrap_err();
            assert!(
                error.to_string().contains("cannot be read by path"),
                "{error}"
            );
        }

        // The end of a document does not begin another one.
        assert_eq!(tree(Format::Yaml, "---\na: 1\n---\n"), json!({"a": 1}));
        assert_eq!(
            tree(Format::Yaml, "~: 1\n[a, b]: 2\n"),
            json!({"null": 1, "[\"a\",\"b\"]": 2})
        );
    }

    #[test]
    fn text_is_read_as_its_editor_has_saved_it() {
        let lines = "# shop\nport=8080\ndb.pool=20\n";
        let expected = json!({"port": "8080", "db": {"pool": "20"}});
        for line_end in ["\n", "\r\n", "\r"] {
            let text = format!("\u{feff}{}", lines.replace('\n', line_end));
            assert_eq!(tree(Format::Properties, &text), expected, "{line_end:?}");
        }
        // Plain text keeps its line ends.
        assert_eq!(tree(Format::Text, "\u{feff}a\r\n"), json!({"x": "a\r\n"}));
    }

    #[test]
    fn infinity_is_not_null() {
        for (format, text) in [
            (Format::Yaml, "a: .inf\nb: -.inf\nc: .nan\n"),
            (Format::Toml, "a = inf\nb = -inf\nc = nan\n"),
        ] {
            let tree = tree(format, text);
            let number = |path| crate::tree::get::<f64>(&tree, path).unwrap();
            assert_eq!(number("a"), f64::INFINITY);
            assert_eq!(number("b"), f64::NEG_INFINITY);
            assert!(number("c").is_nan());
        }
    }

    #[test]
    fn a_duplicate_key_is_refused_with_its_line() {
        for (format, text, at) in [
            (Format::Yaml, "a: 1\nb: 2\na: 3\n", (3, 1)),
            (
                Format::Yaml,
                "x: 1\n---\nm:\n  - b: 2\n    'b': 3\n",
                (5, 5),
            ),
            (Format::Yaml, "t: !tag\n  1: 2\n  1: 3\n", (3, 3)),
            (Format::Toml, "a = 1\nb = 2\na = 3\n", (3, 1)),
        ] {
            let error = format.parse("x", text.as_bytes()).unwrap_err();
            let Error::Unreadable {
                line,
                column,
                reason,
                ..
            } = error
            else {
                panic!("{error}");
            };
            assert_eq!((reason, (line, column)), (DUPLICATE_KEY, at), "{text}");
        }
    }

    #[test]
    fn new_json_documents_have_no_duplicate_keys() {
        let text = "{\n\"port\": 1,\n\"port\": 2}";
        let stored = Format::Json.parse("x", text.as_bytes()).unwrap();
        assert_eq!(stored.into_value(), json!({"port": 2}));
        let error = Format::Json.parse_new("x", text.as_bytes()).unwrap_err();
        let error = error.to_string();
        assert!(
            error.starts_with("x line 3,") && error.ends_with(DUPLICATE_KEY),
            "{error}"
        );
        for text in ["", "{\"a\": [{\"b\": 1}, {\"b\": null}], \"b\": 1.5}"] {
            assert!(Format::Json.parse_new("x", text.as_bytes()).is_ok());
        }
        // The last value of a property is used, as in Java.
        assert!(Format::Properties.parse_new("x", b"a=1\na=2").is_ok());
    }

    #[test]
    fn columns_are_counted_in_characters() {
        assert_eq!(error_at("a\n'ü' x", 7, "x"), (2, 5, "x"));
        assert_eq!(error_at("a", 9, "x"), (1, 2, "x"));
    }

    #[test]
    fn names_of_formats_have_any_letter_case() {
        assert_eq!(Format::from_name("YAML"), Some(Format::Yaml));
        assert_eq!(Format::from_name("xml"), None);
    }

    #[test]
    fn not_utf8_too_large_and_too_deep_are_refused() {
        let error = Format::Text.parse("x", b"ab\n\xff").unwrap_err();
        assert!(
            matches!(
                error,
                Error::Unreadable {
                    line: 2,
                    column: 1,
                    ..
                }
            ),
            "{error}"
        );

        let large = vec![b' '; DOCUMENT_BYTES_MAX + 1];
        let error = Format::Text.parse("x", &large).unwrap_err();
        assert_eq!(error.reason(), "CONFIG_TOO_LARGE");

        let deep = "[".repeat(100_000);
        for format in [Format::Json, Format::Yaml] {
            assert!(format.parse("x", deep.as_bytes()).is_err());
        }

        let deep = format!("a = {}", "[".repeat(100_000));
        assert!(Format::Toml.parse("x", deep.as_bytes()).is_err());

        let deep = "a.".repeat(100_000) + "a=1";
        assert!(Format::Properties.parse("x", deep.as_bytes()).is_err());
        assert!(
            Format::Toml
                .parse(
                    "x",
                    format!("{} = 1", "a.".repeat(100_000) + "a").as_bytes()
                )
                .is_err()
        );
    }

    #[test]
    fn expansion_of_yaml_aliases_is_limited() {
        let mut text = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x]\n");
        for n in 1..12 {
            let before = n - 1;
            let list = vec![format!("*a{before}"); 9].join(", ");
            text.push_str(&format!("a{n}: &a{n} [{list}]\n"));
        }
        assert!(Format::Yaml.parse("x", text.as_bytes()).is_err());
    }

    #[test]
    #[rustfmt::skip]
    fn unusual_documents_can_be_published() {
        let long = "9".repeat(400);
        for (format, text, expected) in [
            (Format::Json, r#"{"a": [1e400, -1E+999, "\" 1e400", 1e-400]}"#, json!(["1e400", "-1E+999", "\" 1e400", 0.0])),
            (Format::Json, &format!(r#"{{"a": {long}}}"#), json!(long)),
            (Format::Json, r#"{"a": 100000000000000000000}"#, json!(1e20)),
            (Format::Json, r#"{"a": "\ud83d \uDE00\ud83d\ude00\\ud83d\u0000"}"#, json!("\u{fffd} \u{fffd}😀\\ud83d\0")),
            (Format::Toml, "a = [99000000002000000001, 0xffff_ffff_ffff_ffff, +1_000]", json!(["99000000002000000001", u64::MAX, 1000])),
            (Format::Toml, &format!("a = {long}"), json!(long)),
            (Format::Toml, "a = [1e400, 07:32:00, {'' = 1_0.5}]", json!(["inf", "07:32:00", {"": 10.5}])),
            (Format::Properties, r"a=\ud83d\u0041\ude00", json!("\u{fffd}A\u{fffd}")),
            (Format::Properties, "=1\n.=2\n", Value::Null),
            (Format::Text, "<?xml version='1.1'?><!DOCTYPE a><a>${<![CDATA[&]]></a>", Value::Null),
        ] {
            let content = format.parse_new("x", text.as_bytes());
            let value = content.unwrap_or_else(|error| panic!("{text}: {error}")).into_value();
            assert_eq!(value["a"], expected, "{text}");
        }

        for text in ["[01e400]", "{1e400: 1}", "[1.e400]", r#"{"a": 1e400, "a": 1}"#] {
            assert!(Format::Json.parse_new("x", text.as_bytes()).is_err(), "{text}");
        }
    }
}
