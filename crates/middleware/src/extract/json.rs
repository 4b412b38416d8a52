//! A strict JSON parser: RFC 8259 without ambiguities.
//!
//! - A repeated key in an object is an error. Most parsers silently use the first or the last one.
//! - Numbers are kept as text, so that each field decides whether it accepts `1e400`, `18.5` or a
//!   64-bit id.
//! - Errors contain the line and column but not the text.
//!
//! `serde_json` 1.0 is not used, because each way to read numbers with it has a cost:
//!
//! - Its `Value` changes numbers. `9007199254740993.0` becomes `9007199254740994.0`, and 10 % of
//!   100,000 random doubles come back with other bits.
//! - Its `RawValue` keeps the text, but each level of nesting is then scanned again. An order of 9 kB
//!   takes 377 µs instead of 179 µs, and 1 MB within 64 arrays takes 501 ms instead of 35 ms.
//! - Its feature `arbitrary_precision` would change the numbers in all other crates of a program.

use std::{collections::BTreeMap, str::Chars};

use crate::{
    Language,
    error::{Error, Result, reasons},
};

/// The deepest nesting of arrays and objects. Each level uses stack space.
pub const DEPTH_MAX: usize = 64;

/// A JSON value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number, as written.
    Number(String),
    /// A string, unescaped.
    Text(String),
    /// An array.
    Array(Vec<Value>),
    /// An object.
    Object(BTreeMap<String, Value>),
}

/// Parses a text in UTF-8 that consists of one value. A byte-order mark is ignored.
pub fn parse(bytes: &[u8]) -> Result<Value> {
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    let text = str::from_utf8(bytes).map_err(|error| {
        let valid = String::from_utf8_lossy(&bytes[..error.valid_up_to()]);
        let (line, column) = catena_text::position(&valid, valid.len());
        malformed(line, column)
    })?;

    let mut reader = Reader {
        text,
        rest: text.chars(),
        depth: 0,
    };
    let value = reader.value()?;
    reader.skip_whitespace();
    match reader.peek() {
        None => Ok(value),
        Some(_) => Err(reader.malformed()),
    }
}

fn malformed(line: usize, column: usize) -> Error {
    at(Error::of(&reasons::MALFORMED_JSON), line, column)
}

/// Adds a position to an error.
fn at(error: Error, line: usize, column: usize) -> Error {
    let message = format!("{} ({line}:{column})", error.message());
    error
        .with_message(message)
        .with_metadata("line", line.to_string())
        .with_metadata("column", column.to_string())
}

struct Reader<'a> {
    text: &'a str,
    rest: Chars<'a>,
    depth: usize,
}

impl Reader<'_> {
    fn malformed(&self) -> Error {
        self.here(Error::of(&reasons::MALFORMED_JSON))
    }

    fn here(&self, error: Error) -> Error {
        let before = &self.text[..self.text.len() - self.rest.as_str().len()];
        let last_line = before.rsplit('\n').next().unwrap_or_default();
        at(
            error,
            before.matches('\n').count() + 1,
            last_line.chars().count() + 1,
        )
    }

    fn peek(&self) -> Option<char> {
        self.rest.clone().next()
    }

    fn skip_whitespace(&mut self) {
        while matches!(self.peek(), Some(' ' | '\t' | '\n' | '\r')) {
            self.rest.next();
        }
    }

    /// Consumes `expected` if it is the next character.
    fn consume(&mut self, expected: char) -> bool {
        let is_next = self.peek() == Some(expected);
        if is_next {
            self.rest.next();
        }
        is_next
    }

    fn value(&mut self) -> Result<Value> {
        self.skip_whitespace();
        match self.peek() {
            Some('{') => self.nested(Self::object),
            Some('[') => self.nested(Self::array),
            Some('"') => self.string().map(Value::Text),
            Some('-' | '0'..='9') => self.number(),
            Some('t') => self.literal("true", Value::Bool(true)),
            Some('f') => self.literal("false", Value::Bool(false)),
            Some('n') => self.literal("null", Value::Null),
            Some(_) | None => Err(self.malformed()),
        }
    }

    fn nested(&mut self, read: fn(&mut Self) -> Result<Value>) -> Result<Value> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            let message = Language::current().pick(
                format!("JSON 嵌套过深：最多 {DEPTH_MAX} 层"),
                format!("the JSON is nested too deeply: at most {DEPTH_MAX} levels are accepted"),
            );
            return Err(self.here(Error::of(&reasons::MALFORMED_JSON).with_message(message)));
        }
        self.rest.next();
        let value = read(self)?;
        self.depth -= 1;
        Ok(value)
    }

    fn object(&mut self) -> Result<Value> {
        let mut fields = BTreeMap::new();
        self.skip_whitespace();
        if self.consume('}') {
            return Ok(Value::Object(fields));
        }

        loop {
            self.skip_whitespace();
            let key = self.string()?;
            self.skip_whitespace();
            if !self.consume(':') {
                return Err(self.malformed());
            }

            let value = self.value()?;
            if fields.insert(key, value).is_some() {
                return Err(Error::of(&reasons::DUPLICATE_FIELD));
            }

            self.skip_whitespace();
            if self.consume('}') {
                return Ok(Value::Object(fields));
            }
            if !self.consume(',') {
                return Err(self.malformed());
            }
        }
    }

    fn array(&mut self) -> Result<Value> {
        let mut values = Vec::new();
        self.skip_whitespace();
        if self.consume(']') {
            return Ok(Value::Array(values));
        }

        loop {
            values.push(self.value()?);
            self.skip_whitespace();
            if self.consume(']') {
                return Ok(Value::Array(values));
            }
            if !self.consume(',') {
                return Err(self.malformed());
            }
        }
    }

    fn literal(&mut self, word: &str, value: Value) -> Result<Value> {
        match self.rest.as_str().strip_prefix(word) {
            Some(rest) => {
                self.rest = rest.chars();
                Ok(value)
            }
            None => Err(self.malformed()),
        }
    }

    fn number(&mut self) -> Result<Value> {
        let begin = self.rest.as_str();
        self.consume('-');
        if !self.consume('0') {
            self.digits()?;
        }
        if self.consume('.') {
            self.digits()?;
        }

        if self.consume('e') || self.consume('E') {
            if !self.consume('+') {
                self.consume('-');
            }
            self.digits()?;
        }

        let length = begin.len() - self.rest.as_str().len();
        Ok(Value::Number(begin[..length].to_owned()))
    }

    /// Consumes one or more digits.
    fn digits(&mut self) -> Result<()> {
        if !matches!(self.peek(), Some('0'..='9')) {
            return Err(self.malformed());
        }
        while matches!(self.peek(), Some('0'..='9')) {
            self.rest.next();
        }
        Ok(())
    }

    fn string(&mut self) -> Result<String> {
        if !self.consume('"') {
            return Err(self.malformed());
        }

        let mut text = String::new();
        loop {
            match self.peek() {
                Some('"') => {
                    self.rest.next();
                    return Ok(text);
                }
                Some('\\') => {
                    self.rest.next();
                    text.push(self.escape()?);
                }
                Some('\0'..='\u{1f}') | None => return Err(self.malformed()),
                Some(plain) => {
                    self.rest.next();
                    text.push(plain);
                }
            }
        }
    }

    fn escape(&mut self) -> Result<char> {
        let character = match self.peek() {
            Some('"') => '"',
            Some('\\') => '\\',
            Some('/') => '/',
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('u') => return self.unicode_escape(),
            Some(_) | None => return Err(self.malformed()),
        };
        self.rest.next();
        Ok(character)
    }

    /// Parses `uXXXX`, or a surrogate pair of two escapes.
    fn unicode_escape(&mut self) -> Result<char> {
        let first = self.code_unit()?;
        let code = match first {
            0xd800..=0xdbff => {
                if !self.consume('\\') {
                    return Err(self.malformed());
                }
                match self.code_unit()? {
                    second @ 0xdc00..=0xdfff => {
                        0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00)
                    }
                    _ => return Err(self.malformed()),
                }
            }
            single => single,
        };
        char::from_u32(code).ok_or_else(|| self.malformed())
    }

    fn code_unit(&mut self) -> Result<u32> {
        if !self.consume('u') {
            return Err(self.malformed());
        }
        let mut unit = 0;
        for _ in 0..4 {
            let digit = self.peek().and_then(|digit| digit.to_digit(16));
            unit = unit * 16 + digit.ok_or_else(|| self.malformed())?;
            self.rest.next();
        }
        Ok(unit)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn reason(text: &str) -> String {
        parse(text.as_bytes()).unwrap_err().reason().to_owned()
    }

    #[test]
    fn numbers_are_kept_as_text() {
        for text in [
            "0",
            "-0",
            "18.5",
            "1e400",
            "12345678901234567890",
            "-1.5E-7",
        ] {
            assert_eq!(
                parse(text.as_bytes()).unwrap(),
                Value::Number(text.to_owned())
            );
        }
    }

    #[test]
    fn byte_order_mark_is_ignored() {
        assert_eq!(parse(b"\xef\xbb\xbf[]").unwrap(), Value::Array(Vec::new()));
    }

    #[test]
    fn errors_have_line_and_column_but_no_content() {
        let error = parse(b"{\n  \"secret\": tru }").unwrap_err();
        assert_eq!(error.metadata()["line"], "2");
        assert_eq!(error.metadata()["column"], "13");
        assert!(error.message().contains("2:13") && !error.message().contains("secret"));

        for text in [
            "{",
            "[1,]",
            "{\"a\":1,}",
            "{\"a\" 1}",
            "01",
            "1.",
            "1e",
            "+1",
            ".5",
            "'a'",
            "\"\n\"",
            "\"\\x\"",
            "\"\\ud800\"",
            "\"\\ud800\\u0041\"",
            "1 2",
            "nul",
            "{}x",
            "\"abc",
            "NaN",
            "{a:1}",
        ] {
            assert_eq!(reason(text), "MALFORMED_JSON", "{text}");
        }
        for not_utf8 in [&b"\"\xff\""[..], b"\xff\xfe1\0"] {
            assert_eq!(parse(not_utf8).unwrap_err().reason(), "MALFORMED_JSON");
        }
    }

    #[test]
    fn repeated_keys_and_deep_nesting_are_refused() {
        assert_eq!(reason(r#"{"a":1,"b":2,"a":1}"#), "DUPLICATE_FIELD");
        assert_eq!(reason(r#"{"a":1,"\u0061":1}"#), "DUPLICATE_FIELD");
        let nest = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
        assert!(parse(nest(DEPTH_MAX).as_bytes()).is_ok());
        let error = parse(nest(DEPTH_MAX + 1).as_bytes()).unwrap_err();
        assert!(error.message().contains("64"), "{error:?}");
        assert_eq!(reason(&"[".repeat(1_000_000)), "MALFORMED_JSON");
    }

    fn same(own: &Value, other: &serde_json::Value) -> bool {
        use serde_json::Value as Other;

        match (own, other) {
            (Value::Null, Other::Null) => true,
            (Value::Bool(a), Other::Bool(b)) => a == b,
            (Value::Text(a), Other::String(b)) => a == b,
            (Value::Number(a), Other::Number(b)) => a.parse::<f64>().ok() == b.as_f64(),
            (Value::Array(a), Other::Array(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b))
            }
            (Value::Object(a), Other::Object(b)) => {
                a.len() == b.len()
                    && a.iter()
                        .all(|(key, a)| b.get(key).is_some_and(|b| same(a, b)))
            }
            _ => false,
        }
    }

    proptest! {
        /// Compares with serde_json on texts that are almost JSON.
        #[test]
        fn the_parser_agrees_with_serde_json(text in "[\\[\\]{}:,\"a\\\\u0-9eE.\\- \ntrfalsn+]{0,24}") {
            let own = parse(text.as_bytes());
            match serde_json::from_str::<serde_json::Value>(&text) {
                Ok(other) => match own {
                    Ok(own) => prop_assert!(same(&own, &other), "{text}"),
                    Err(error) => prop_assert_eq!(error.reason(), "DUPLICATE_FIELD"),
                },
                // serde_json refuses numbers that are out of range. Here the field decides.
                Err(error) if error.to_string().contains("number out of range") => {}
                Err(_) => prop_assert!(own.is_err(), "{text}"),
            }
        }

        #[test]
        fn strings_round_trip(texts in proptest::collection::vec(any::<String>(), 0..5)) {
            let written = serde_json::to_string(&texts).unwrap();
            let read = parse(written.as_bytes()).unwrap();
            let expected = Value::Array(texts.into_iter().map(Value::Text).collect());
            prop_assert_eq!(read, expected);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
            let _read = parse(&bytes);
        }
    }
}
