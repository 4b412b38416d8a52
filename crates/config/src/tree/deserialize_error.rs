//! [`DeserializeError`]: where a value differs from its type, and how. It never quotes the value.

use std::fmt;

use serde::de::{self, Expected, Unexpected};

use crate::{
    Error,
    error::{INVALID_VALUE, KNOWN_KEY, UNKNOWN_KEY, UNNAMED_VALUE},
    tree,
};

/// A deserialization error.
#[derive(Debug)]
pub(super) struct DeserializeError {
    /// The path from the deserialized value to the error, innermost key first.
    pub(super) steps: Vec<String>,
    problem: Problem,
}

#[derive(Debug)]
enum Problem {
    WrongType {
        expected: String,
        found: &'static str,
    },
    /// The value has the right type, but not the form that its type requires.
    Invalid,
    Missing,
    /// With the known key that may be meant.
    UnknownKey(Option<&'static str>),
}

impl DeserializeError {
    pub(super) fn within(mut self, step: impl Into<String>) -> Self {
        self.steps.push(step.into());
        self
    }

    pub(super) fn into_error(self, path: &str) -> Error {
        let steps = self.steps.iter().rev();
        let path = steps.fold(path.to_owned(), |path, step| tree::join(&path, step));
        match self.problem {
            Problem::WrongType { expected, found } => Error::Mistyped {
                path,
                expected,
                found,
            },
            Problem::Invalid => Error::Mistyped {
                path,
                expected: "a valid value".to_owned(),
                found: INVALID_VALUE,
            },
            Problem::Missing => Error::Missing { path },
            Problem::UnknownKey(nearest) => Error::Mistyped {
                path,
                expected: nearest.unwrap_or(KNOWN_KEY).to_owned(),
                found: UNKNOWN_KEY,
            },
        }
    }

    /// Names the expected form, unless the error has a more precise reason.
    pub(super) fn or_expected(mut self, expected: String) -> Self {
        if let Problem::Invalid = self.problem {
            self.problem = Problem::WrongType {
                expected: catena_text::type_description(&expected).to_owned(),
                found: "another value",
            };
        }
        self
    }

    pub(super) fn wrong_type(expected: impl fmt::Display, found: &'static str) -> Self {
        Self {
            steps: Vec::new(),
            problem: Problem::WrongType {
                expected: catena_text::type_description(&expected.to_string()).to_owned(),
                found,
            },
        }
    }
}

impl fmt::Display for DeserializeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not what is expected")
    }
}

impl std::error::Error for DeserializeError {}

impl de::Error for DeserializeError {
    /// The text is dropped because it may quote the value.
    fn custom<T: fmt::Display>(_text: T) -> Self {
        Self {
            steps: Vec::new(),
            problem: Problem::Invalid,
        }
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::wrong_type(expected, type_name(&found))
    }

    fn invalid_value(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::wrong_type(expected, type_name(&found))
    }

    fn invalid_length(_length: usize, expected: &dyn Expected) -> Self {
        Self::wrong_type(expected, "another length")
    }

    fn unknown_variant(_variant: &str, expected: &'static [&'static str]) -> Self {
        Self::wrong_type(
            format_args!("one of {}", expected.join(", ")),
            "another value",
        )
    }

    fn unknown_field(field: &str, expected: &'static [&'static str]) -> Self {
        let nearest = catena_text::suggestion(field, expected.iter().copied());
        Self {
            steps: vec![field.to_owned()],
            problem: Problem::UnknownKey(nearest),
        }
    }

    fn missing_field(field: &'static str) -> Self {
        Self {
            steps: vec![field.to_owned()],
            problem: Problem::Missing,
        }
    }
}

fn type_name(found: &Unexpected<'_>) -> &'static str {
    match found {
        Unexpected::Bool(_) => "a boolean",
        Unexpected::Unsigned(_) | Unexpected::Signed(_) => "an integer",
        Unexpected::Float(_) => "a number",
        Unexpected::Char(_) | Unexpected::Str(_) => "a string",
        Unexpected::Bytes(_) => "bytes",
        Unexpected::Unit | Unexpected::Option => "nothing",
        Unexpected::Seq => "a list",
        Unexpected::Map => "a map",
        _ => UNNAMED_VALUE,
    }
}
