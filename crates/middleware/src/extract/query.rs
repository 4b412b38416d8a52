//! [`Query`]: query parameters.

use axum::extract::FromRequestParts;
use http::request::Parts;

use super::TextFields;
use crate::{
    error::{Error, Result},
    validate::Field,
};

/// Query parameters. Each may occur once; unknown ones are ignored.
#[derive(Debug)]
pub struct Query(TextFields);

impl<S: Send + Sync> FromRequestParts<S> for Query {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _state: &S) -> Result<Self> {
        Self::parse(parts.uri.query().unwrap_or_default())
    }
}

impl Query {
    #[doc(hidden)]
    pub fn parse(query: &str) -> Result<Self> {
        TextFields::parse(query).map(Self)
    }

    /// Reads a parameter without validation.
    pub fn text(&mut self, name: &str) -> Option<String> {
        self.0.take(name)
    }

    /// Reads and validates an integer.
    pub fn integer(&mut self, field: &Field) -> Option<i64> {
        self.0.integer(field)
    }

    /// Fails with all violations, if there are any.
    pub fn finish(self) -> Result<()> {
        self.0.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{error::reasons, validate::fields::LIMIT};

    #[test]
    fn parameters_are_decoded_and_must_be_unique() {
        let mut query = Query::parse("limit=5&cursor=a%20b+c&x=").unwrap();
        assert_eq!(query.text("cursor").unwrap(), "a b c");
        assert_eq!(query.integer(&LIMIT), Some(5));
        query.finish().unwrap();
        assert!(
            Query::parse("a=1&b=2&a=1")
                .unwrap_err()
                .is(&reasons::DUPLICATE_PARAM)
        );
        assert!(
            Query::parse("a=%zz")
                .unwrap_err()
                .is(&reasons::INVALID_PARAM)
        );
    }

    #[test]
    fn numbers_are_validated() {
        for (text, rule) in [
            ("limit=x", "integer"),
            ("limit=0", "gte"),
            ("limit=101", "lte"),
            ("limit=", "integer"),
            ("limit=99999999999999999999", "integer"),
        ] {
            let mut query = Query::parse(text).unwrap();
            query.integer(&LIMIT);
            let error = query.finish().unwrap_err();
            assert_eq!(error.violations()[0].rule, rule, "{text}");
        }
    }
}
