//! [`TextFields`]: reads and validates strings with names.

use std::collections::BTreeMap;

use crate::{
    admit::target::decode,
    error::{Error, Result, reasons},
    validate::{Checker, Field},
};

/// Strings with names, such as the fields of a form. Each name may occur once; unknown names are
/// ignored.
#[derive(Debug)]
pub struct TextFields {
    values: BTreeMap<String, String>,
    checker: Checker,
}

impl TextFields {
    /// Fails if a name occurs twice.
    pub(super) fn new(pairs: impl IntoIterator<Item = (String, String)>) -> Result<Self> {
        let mut values = BTreeMap::new();
        for (name, value) in pairs {
            if values.insert(name, value).is_some() {
                return Err(Error::of(&reasons::DUPLICATE_PARAM));
            }
        }
        Ok(Self {
            values,
            checker: Checker::new(),
        })
    }

    /// Parses `name=value&…`, as in queries and forms.
    pub(super) fn parse(text: &str) -> Result<Self> {
        Self::new(parse_pairs(text)?)
    }

    /// Reads a string without validation.
    pub fn take(&mut self, name: &str) -> Option<String> {
        self.values.remove(name)
    }

    /// Reads and validates a string.
    pub fn text(&mut self, field: &Field) -> Option<String> {
        let text = self.take(field.name);
        self.checker.text(field, text.as_deref());
        text
    }

    /// Reads and validates an integer.
    pub fn integer(&mut self, field: &Field) -> Option<i64> {
        let text = self.take(field.name);
        integer(&mut self.checker, field, text.as_deref())
    }

    /// Fails with all violations, if there are any.
    pub fn finish(self) -> Result<()> {
        self.checker.finish()
    }
}

/// Parses and validates an integer. `None` if it is missing or not a number.
pub(super) fn integer(checker: &mut Checker, field: &Field, text: Option<&str>) -> Option<i64> {
    match text.map(catena_text::signed).transpose() {
        Ok(number) => {
            checker.integer(field, number);
            number
        }
        Err(_not_a_number) => {
            checker.wrong_type(field, "integer", "整数", "a whole number");
            None
        }
    }
}

/// Parses `name=value&…`, as in queries and forms. Names can occur several times.
#[doc(hidden)]
pub fn parse_pairs(text: &str) -> Result<Vec<(String, String)>> {
    let pairs = text.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        Some((decode_form(name)?, decode_form(value)?))
    });
    let pairs: Option<Vec<_>> = pairs.collect();
    pairs.ok_or_else(|| Error::of(&reasons::INVALID_PARAM))
}

/// Decodes a name or value, in which `+` is a space as in forms.
fn decode_form(text: &str) -> Option<String> {
    match text.contains('+') {
        true => decode(&text.replace('+', " ")),
        false => decode(text),
    }
}
