//! Errors of the configuration, by what the caller can do about them.
//!
//! No error text contains a configuration value, since errors are logged and sent to clients and
//! values may be secrets. The texts name keys, paths, lines and expected types instead.
//! Control characters in keys are escaped.

use std::{borrow::Cow, fmt, path::Path, time::Duration};

use catena_text::printable;

use crate::documents::{Format, name_syntax, outline};

/// The result type of this crate.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error of the configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A name is invalid.
    #[error("invalid {what} name {name:?}: use {}", name_syntax(.what))]
    BadName {
        /// What the name is for.
        what: &'static str,
        /// The name, possibly truncated.
        name: String,
    },
    /// A limit is exceeded.
    #[error("{actual} {what} are too many: the limit is {limit}")]
    TooMuch {
        /// What is limited, with its unit.
        what: &'static str,
        /// The actual amount.
        actual: usize,
        /// The limit.
        limit: usize,
    },
    /// A document cannot be parsed.
    #[error("{}{}: {reason}", printable(.document), Position(*.line, *.column))]
    Unreadable {
        /// The document.
        document: String,
        /// The line, starting at 1; 0 if unknown.
        line: usize,
        /// The column, starting at 1; 0 if unknown.
        column: usize,
        /// The reason.
        reason: &'static str,
    },
    /// A placeholder without a default refers to a key that does not exist.
    #[error("{}: ${{{}}} is not configured", printable(.path), printable(.key))]
    Unresolved {
        /// The path of the value with the placeholder.
        path: String,
        /// The key that the placeholder refers to.
        key: String,
    },
    /// Placeholders refer to one another in a cycle.
    #[error("placeholders form a cycle: {}", printable(.chain))]
    Cycle {
        /// The keys of the cycle: `a -> b -> a`.
        chain: String,
    },
    /// A placeholder is malformed, or its value does not fit into the string.
    #[error("{}: {reason}", printable(.path))]
    BadPlaceholder {
        /// The path of the value.
        path: String,
        /// The reason.
        reason: &'static str,
    },
    /// A value cannot be sealed or unsealed.
    #[error("{} {fault}", display_path(.path))]
    Sealed {
        /// The path of the value.
        path: String,
        /// The reason.
        fault: crate::SealError,
    },
    /// A required value is missing.
    #[error("{} is not configured", printable(.path))]
    Missing {
        /// The path.
        path: String,
    },
    /// A value has the wrong type, or a key is unknown.
    #[error("{}: {}", display_path(.path), TypeMismatch { expected, found })]
    Mistyped {
        /// The path.
        path: String,
        /// The expected type.
        expected: String,
        /// The actual type.
        found: &'static str,
    },
    /// Values violate a schema or a check of the program.
    #[error("refused: {}", ViolationList(.0))]
    Refused(Vec<Violation>),
    /// The document's current version is not the expected one.
    #[error("{document} {}, which is not what the request expects", current_state(*current))]
    Conflict {
        /// The document.
        document: String,
        /// Its current version; 0 if the document does not exist or was written by another program.
        current: u64,
    },
    /// A document, version or gray rule does not exist.
    #[error("{what} {name:?} does not exist")]
    Absent {
        /// What does not exist.
        what: &'static str,
        /// Its name.
        name: String,
    },
    /// A file cannot be read or written.
    #[error("{path:?}: {reason}")]
    File {
        /// The file.
        path: String,
        /// The error of the operating system, or the reason why the content is not usable.
        reason: String,
    },
    /// The store did not answer in time at startup, and there is no last good configuration on
    /// disk.
    #[error(
        "the store did not answer within {waited:?}, and there is no last good configuration on disk: {cause}"
    )]
    NotReady {
        /// How long the process waited.
        waited: Duration,
        /// The last error.
        cause: String,
    },
    /// A request to the store failed.
    #[error(transparent)]
    Store(#[from] catena_client::Error),
    /// The configuration was closed.
    #[error("the configuration is closed")]
    Closed,
}

/// A value that violates a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The path of the value.
    pub path: String,
    /// The violated rule: a keyword of the schema, or `valid` for a check of the program.
    pub rule: &'static str,
    /// What is expected. Never contains the value.
    pub message: String,
}

impl Error {
    /// The error of a file that cannot be read or written.
    pub(crate) fn file(path: &Path, reason: impl fmt::Display) -> Self {
        Self::File {
            path: path.display().to_string(),
            reason: reason.to_string(),
        }
    }

    /// An error that is displayed as `PATH: MESSAGE`.
    pub(crate) fn explained(path: &str, message: String) -> Self {
        Self::Mistyped {
            path: path.to_owned(),
            expected: message,
            found: EXPLAINED,
        }
    }

    /// The path of the value that this error is about.
    pub(crate) fn path(&self) -> Option<&str> {
        match self {
            Self::Mistyped { path, .. }
            | Self::Missing { path }
            | Self::Unresolved { path, .. }
            | Self::BadPlaceholder { path, .. }
            | Self::Sealed { path, .. } => Some(path),
            Self::Refused(violations) => Some(&violations.first()?.path),
            _ => None,
        }
    }

    /// The line that this error is about, in the document whose publication was refused.
    pub fn line_in(&self, format: Format, content: &[u8]) -> Option<usize> {
        if let Self::Unreadable {
            line: line @ 1.., ..
        } = self
        {
            return Some(*line);
        }
        let path = self.path()?;
        // The parser limits the nesting, which the outline relies on.
        format.parse("", content).ok()?;
        outline::line_of(&catena_text::decode(content).ok()?, format, path)
    }

    /// If this error is about an unknown key, `place` can say what was meant by that key.
    #[doc(hidden)]
    #[must_use]
    pub fn with_place(mut self, place: impl Fn(&str) -> Option<String>) -> Self {
        if let Self::Mistyped {
            path,
            expected,
            found: UNKNOWN_KEY,
        } = &mut self
            && expected == KNOWN_KEY
            && let Some(meant) = path.rsplit('.').next().and_then(place)
        {
            *expected = meant;
        }
        self
    }

    /// A stable identifier of the error, for programs and for answers to clients.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::BadName { .. } => "BAD_NAME",
            Self::TooMuch { .. } => "CONFIG_TOO_LARGE",
            Self::Unreadable { .. } => "CONFIG_UNREADABLE",
            Self::Unresolved { .. } | Self::Cycle { .. } | Self::BadPlaceholder { .. } => {
                "CONFIG_UNRESOLVED"
            }
            Self::Sealed { .. } => "CONFIG_SEALED",
            Self::Missing { .. } => "CONFIG_MISSING",
            Self::Mistyped { .. } | Self::Refused(_) => "CONFIG_INVALID",
            Self::Conflict { .. } => "CONFIG_CONFLICT",
            Self::Absent { .. } => "CONFIG_NOT_FOUND",
            Self::File { .. } => "CONFIG_FILE",
            Self::NotReady { .. } => "CONFIG_NOT_READY",
            Self::Store(error) if error.is_transient() => "STORE_UNAVAILABLE",
            Self::Store(_) => "STORE_ERROR",
            Self::Closed => "CONFIG_CLOSED",
        }
    }
}

/// Displays a position in a document, if it is known.
struct Position(usize, usize);

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self(0, _) => Ok(()),
            Self(line, column) => write!(f, " line {line}, column {column}"),
        }
    }
}

/// A path for a message. The empty path is the whole document.
pub(crate) fn display_path(path: &str) -> Cow<'_, str> {
    printable(match path {
        "" => "the document",
        path => path,
    })
}

/// Displays violations in one line.
struct ViolationList<'a>(&'a [Violation]);

impl fmt::Display for ViolationList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (n, violation) in self.0.iter().enumerate() {
            let separator = if n == 0 { "" } else { "; " };
            let path = display_path(&violation.path);
            write!(f, "{separator}{path} {}", printable(&violation.message))?;
        }
        Ok(())
    }
}

/// The value of `found` in [`Error::Mistyped`] for a key that the type does not have. `expected` is then
/// the key that may be meant, or [`KNOWN_KEY`].
pub(crate) const UNKNOWN_KEY: &str = "an unknown key";

pub(crate) const KNOWN_KEY: &str = "a known key";

/// The value of `found` in [`Error::Mistyped`] if the type has not said what it found.
pub(crate) const UNNAMED_VALUE: &str = "something else";

/// The value of `found` in [`Error::Mistyped`] for a value of the right type that is not valid.
pub(crate) const INVALID_VALUE: &str = "an invalid value";

/// The value of `found` in [`Error::Mistyped`] if `expected` is the whole message.
pub(crate) const EXPLAINED: &str = "a value that is not allowed";

/// Displays [`Error::Mistyped`].
struct TypeMismatch<'a> {
    expected: &'a str,
    found: &'a str,
}

impl fmt::Display for TypeMismatch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.found {
            UNKNOWN_KEY if self.expected == KNOWN_KEY => f.write_str("unknown key"),
            UNKNOWN_KEY => write!(f, "unknown key; did you mean {}?", self.expected),
            UNNAMED_VALUE => write!(f, "expected {}", self.expected),
            INVALID_VALUE => f.write_str("invalid value"),
            EXPLAINED => f.write_str(&printable(self.expected)),
            found => write!(f, "expected {}, found {found}", self.expected),
        }
    }
}

/// Fails with [`Error::TooMuch`] if `actual` exceeds `limit`.
pub(crate) fn check_limit(what: &'static str, actual: usize, limit: usize) -> Result<()> {
    match actual <= limit {
        true => Ok(()),
        false => Err(Error::TooMuch {
            what,
            actual,
            limit,
        }),
    }
}

/// Runs code that reads a document, and turns its panic into an error: no document may end a
/// process. The message of the panic is left out, because it may quote a value.
pub(crate) fn catch_panic<T>(read: impl FnOnce() -> Result<T>) -> Result<T> {
    catena_telemetry::panic::catch(read).unwrap_or_else(|_may_quote_a_value| {
        Err(Error::Refused(vec![Violation {
            path: String::new(),
            rule: "valid",
            message: "cannot be read: it makes its parser panic".to_owned(),
        }]))
    })
}

/// The state of a document whose current version is `version`.
fn current_state(version: u64) -> String {
    match version {
        // Another program may have written the document.
        0 => "has no published version".to_owned(),
        version => format!("is at version {version}"),
    }
}
