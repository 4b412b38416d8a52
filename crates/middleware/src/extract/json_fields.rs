//! [`JsonFields`]: reads and validates the fields of a JSON object.

use std::collections::BTreeMap;

use super::json::Value;
use crate::{
    error::{Error, Result, reasons},
    validate::{Checker, Field, Violation},
};

/// A JSON object that is being read. Names of fields can have any letter case. Unknown fields are
/// ignored.
#[derive(Debug)]
pub struct JsonFields {
    values: BTreeMap<String, Value>,
    /// The name of a field that is given twice, in different letter cases.
    duplicate: Option<String>,
    checker: Checker,
}

impl JsonFields {
    /// Reads the fields of `value`. Fails if it is not an object.
    pub(super) fn new(value: Value) -> Result<Self> {
        match value {
            Value::Object(values) => Ok(Self {
                values,
                duplicate: None,
                checker: Checker::new(),
            }),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::Text(_) | Value::Array(_) => {
                let violation = Violation::new("", "object", "the body must be an object");
                Err(Error::invalid(vec![violation]))
            }
        }
    }

    /// Whether a field is present and `null`.
    pub fn is_null(&self, name: &str) -> bool {
        self.find(name)
            .is_some_and(|(_, value)| *value == Value::Null)
    }

    fn find(&self, name: &str) -> Option<(&String, &Value)> {
        let mut fields = self.values.iter();
        fields.find(|(given, _)| given.eq_ignore_ascii_case(name))
    }

    /// Removes a field. A missing one is `null`.
    fn take(&mut self, name: &str) -> Value {
        let Some((given, _)) = self.find(name) else {
            return Value::Null;
        };
        let given = given.clone();
        let value = self.values.remove(&given).unwrap_or(Value::Null);
        if self.find(name).is_some() {
            self.duplicate = Some(given);
        }
        value
    }

    /// Reads and validates a string. `null` counts as missing.
    pub fn text(&mut self, field: &Field) -> Option<String> {
        match self.take(field.name) {
            Value::Text(text) => {
                self.checker.text(field, Some(&text));
                Some(text)
            }
            Value::Null => {
                self.checker.text(field, None);
                None
            }
            Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
                self.checker
                    .wrong_type(field, "string", "字符串", "a string");
                None
            }
        }
    }

    /// Like [`text`](Self::text), but for partial updates: a missing field satisfies all rules,
    /// including `required`.
    pub fn changed_text(&mut self, field: &Field) -> Option<String> {
        if self.find(field.name).is_some() {
            self.text(field)
        } else {
            None
        }
    }

    /// Like [`changed_text`](Self::changed_text), for a text that can be left empty: `null` and `""`
    /// satisfy all rules too, and both give an empty text.
    pub fn optional_text(&mut self, field: &Field) -> Option<String> {
        let (_, value) = self.find(field.name)?;
        if *value == Value::Null || *value == Value::Text(String::new()) {
            self.take(field.name);
            return Some(String::new());
        }
        self.text(field)
    }

    /// Reads and validates an integer. `null` counts as missing.
    pub fn integer(&mut self, field: &Field) -> Option<i64> {
        let number = match self.take(field.name) {
            Value::Number(text) => catena_text::signed(&text).ok(),
            Value::Null => {
                self.checker.integer(field, None);
                return None;
            }
            Value::Text(_) | Value::Bool(_) | Value::Array(_) | Value::Object(_) => None,
        };

        match number {
            Some(number) => self.checker.integer(field, Some(number)),
            None => self
                .checker
                .wrong_type(field, "integer", "整数", "a whole number"),
        }
        number
    }

    /// Fails with all violations, if there are any.
    pub fn finish(self) -> Result<()> {
        if let Some(name) = self.duplicate {
            let error = Error::of(&reasons::DUPLICATE_FIELD);
            let message = format!("{}: {name}", error.message());
            return Err(error.with_message(message).with_metadata("field", name));
        }
        self.checker.finish()
    }
}

impl Value {
    /// Reads the value as an object.
    pub fn fields(self) -> Result<JsonFields> {
        JsonFields::new(self)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::json, *};
    use crate::validate::fields;

    #[test]
    fn fields_are_found_in_any_letter_case() {
        for (body, age) in [
            (r#"{"age": 31}"#, Some(31)),
            (r#"{"Age": 31}"#, Some(31)),
            (r#"{"age": 3.1e1}"#, Some(31)),
            (r#"{"years": 31}"#, None),
        ] {
            let mut fields = json::parse(body.as_bytes()).unwrap().fields().unwrap();
            assert_eq!(fields.integer(&fields::age(0)), age, "{body}");
            fields.finish().unwrap();
        }
        let body = r#"{"Name": "Alice", "AGE": null}"#;
        let mut fields = json::parse(body.as_bytes()).unwrap().fields().unwrap();
        assert!(fields.is_null("age"));
        assert_eq!(fields.changed_text(&fields::NAME).unwrap(), "Alice");
    }

    #[test]
    fn field_in_two_letter_cases_is_refused_by_name() {
        let body = r#"{"Age": 31, "age": 32}"#;
        let mut fields = json::parse(body.as_bytes()).unwrap().fields().unwrap();
        fields.integer(&fields::age(0));
        let error = fields.finish().unwrap_err();
        assert!(error.is(&reasons::DUPLICATE_FIELD));
        assert!(error.message().ends_with("Age"), "{}", error.message());
    }
}
