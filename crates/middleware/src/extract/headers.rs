//! [`Headers`]: headers of a request.

use axum::extract::FromRequestParts;
use http::{HeaderMap, request::Parts};

use super::text_fields;
use crate::{
    error::{Error, Result},
    validate::{Checker, Field},
};

/// The headers of a request. A header that is read must not occur twice.
#[derive(Debug)]
pub struct Headers {
    values: HeaderMap,
    checker: Checker,
}

impl<S: Send + Sync> FromRequestParts<S> for Headers {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self> {
        Ok(Self::new(parts.headers.clone()))
    }
}

impl Headers {
    #[doc(hidden)]
    pub fn new(values: HeaderMap) -> Self {
        Self {
            values,
            checker: Checker::new(),
        }
    }

    /// Reads and validates a header. The name of the field is the name of the header, in any letter
    /// case.
    pub fn text(&mut self, field: &Field) -> Option<String> {
        let text = self.single(field)?;
        self.checker.text(field, text.as_deref());
        text
    }

    /// Reads and validates a header that is an integer.
    pub fn integer(&mut self, field: &Field) -> Option<i64> {
        let text = self.single(field)?;
        text_fields::integer(&mut self.checker, field, text.as_deref())
    }

    /// The value of a header, if there is one. The outer `None` means that the header occurs twice,
    /// or is not text.
    fn single(&mut self, field: &Field) -> Option<Option<String>> {
        let mut values = self.values.get_all(field.name).iter();
        let Some(value) = values.next() else {
            return Some(None);
        };
        match (value.to_str(), values.next()) {
            (Ok(text), None) => Some(Some(text.trim().to_owned())),
            _ => {
                let checker = &mut self.checker;
                checker.wrong_type(field, "single", "一个文本", "a single value");
                None
            }
        }
    }

    /// Fails with all violations, if there are any.
    pub fn finish(self) -> Result<()> {
        self.checker.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::validate::Rule;

    static NAME: Field = Field::new("x-name", "名称", &[Rule::Required, Rule::MaxChars(3)]);
    static COUNT: Field = Field::new("X-Count", "数量", &[Rule::Gte(1)]);

    fn headers(lines: &[(&'static str, &str)]) -> Headers {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        Headers::new(headers)
    }

    #[test]
    fn valid_headers_are_returned() {
        let mut headers = headers(&[("x-name", " abc "), ("x-count", "5")]);
        assert_eq!(headers.text(&NAME).as_deref(), Some("abc"));
        assert_eq!(headers.integer(&COUNT), Some(5));
        headers.finish().unwrap();
    }

    #[test]
    fn every_invalid_header_is_named() {
        for (lines, rules) in [
            (&[("x-count", "0")][..], ["required", "gte"]),
            (
                &[("x-name", "abcd"), ("x-count", "x")],
                ["max_chars", "integer"],
            ),
            (
                &[("x-name", "a"), ("x-name", "b"), ("x-count", "1.5")],
                ["single", "integer"],
            ),
        ] {
            let mut headers = headers(lines);
            headers.text(&NAME);
            headers.integer(&COUNT);
            let error = headers.finish().unwrap_err();
            let violations = error.violations().iter();
            let found: Vec<_> = violations.map(|violation| &*violation.rule).collect();
            assert_eq!(found, rules);
        }
    }
}
