//! [`Error`]: an error with a part for the client and a source that is only logged.

use std::{
    borrow::Cow, collections::BTreeMap, error::Error as StdError, fmt, sync::Arc, time::Duration,
};

use http::HeaderMap;

use super::{Reason, reasons};
use crate::{language::Language, validate::Violation};

/// The result type of services.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// An error of a service.
#[derive(Clone)]
pub struct Error(pub(super) Box<Parts>);

#[derive(Clone)]
pub(super) struct Parts {
    pub(super) code: u16,
    pub(super) reason: Cow<'static, str>,
    pub(super) message: Cow<'static, str>,
    pub(super) metadata: BTreeMap<String, String>,
    pub(super) violations: Vec<Violation>,
    pub(super) retry_after: Option<Duration>,
    /// Further headers of the HTTP response.
    pub(super) headers: HeaderMap,
    /// A JSON array with the details of a gRPC status that the other fields do not represent.
    pub(super) grpc_details: Option<String>,
    /// Replaces the HTTP status in the field `code` of the JSON.
    pub(super) application_code: Option<i64>,
    pub(super) source: Option<Arc<dyn StdError + Send + Sync>>,
}

impl Error {
    /// An error with a known reason. Its message is in the language of the current request.
    pub fn of(reason: &'static Reason) -> Self {
        Self::new(
            reason.code,
            reason.name,
            reason.message(Language::current()),
        )
    }

    /// Gives the JSON a `code` of the application. The HTTP status stays.
    #[doc(hidden)]
    #[must_use]
    pub fn with_application_code(mut self, code: i64) -> Self {
        self.0.application_code = Some(code);
        self
    }

    /// An error with an HTTP status, a reason in UPPER_SNAKE case, and a message for people.
    pub fn new(
        code: u16,
        reason: impl Into<Cow<'static, str>>,
        message: impl Into<Cow<'static, str>>,
    ) -> Self {
        Self(Box::new(Parts {
            code,
            reason: reason.into(),
            message: message.into(),
            metadata: BTreeMap::new(),
            violations: Vec::new(),
            retry_after: None,
            headers: HeaderMap::new(),
            grpc_details: None,
            application_code: None,
            source: None,
        }))
    }

    /// An internal error (500). The source is only logged.
    pub fn internal(source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        Self::of(&reasons::INTERNAL).with_source(source)
    }

    /// A request whose fields violate rules (400).
    pub fn invalid(violations: Vec<Violation>) -> Self {
        let mut error = Self::of(&reasons::VALIDATION_FAILED);
        error.0.violations = violations;
        error
    }

    /// Replaces the message.
    #[must_use]
    pub fn with_message(mut self, message: impl Into<Cow<'static, str>>) -> Self {
        self.0.message = message.into();
        self
    }

    /// Adds metadata for programs.
    #[must_use]
    pub fn with_metadata(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.metadata.insert(key.into(), value.into());
        self
    }

    /// Replaces the violations.
    #[must_use]
    pub fn with_violations(mut self, violations: Vec<Violation>) -> Self {
        self.0.violations = violations;
        self
    }

    /// When the client may try again.
    #[must_use]
    pub fn with_retry_after(mut self, after: Duration) -> Self {
        self.0.retry_after = Some(after);
        self
    }

    /// Adds headers to the HTTP response.
    #[doc(hidden)]
    #[must_use]
    pub fn with_headers(mut self, headers: HeaderMap) -> Self {
        self.0.headers.extend(headers);
        self
    }

    /// Sets the key `grpc_details` of the HTTP response. `json` must be a JSON array.
    #[doc(hidden)]
    #[must_use]
    pub fn with_grpc_details(mut self, json: String) -> Self {
        self.0.grpc_details = Some(json);
        self
    }

    /// Sets the cause, which is logged and never sent.
    #[must_use]
    pub fn with_source(mut self, source: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        self.0.source = Some(Arc::from(source.into()));
        self
    }

    /// The HTTP status.
    pub fn code(&self) -> u16 {
        self.0.code
    }

    /// The reason, for programs.
    pub fn reason(&self) -> &str {
        &self.0.reason
    }

    /// The message, for people.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// The metadata, for programs.
    pub fn metadata(&self) -> &BTreeMap<String, String> {
        &self.0.metadata
    }

    /// The fields that violate rules.
    pub fn violations(&self) -> &[Violation] {
        &self.0.violations
    }

    /// When the client may try again.
    pub fn retry_after(&self) -> Option<Duration> {
        self.0.retry_after
    }

    /// Whether the error has this reason.
    pub fn is(&self, reason: &Reason) -> bool {
        self.0.code == reason.code && self.0.reason == reason.name
    }

    /// All causes in one line, for the log.
    pub fn causes(&self) -> Option<String> {
        let mut cause: &dyn StdError = self.0.source.as_deref()?;
        let mut text = cause.to_string();
        while let Some(next) = cause.source() {
            let next_text = next.to_string();
            // Wrappers such as `axum::Error` repeat the text of their cause.
            if !text.ends_with(&next_text) {
                text = format!("{text}: {next_text}");
            }
            cause = next;
        }
        Some(text)
    }

    /// The first `Error` among an error and its causes.
    #[doc(hidden)]
    pub fn find<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a Self> {
        let mut cause = Some(error);
        while let Some(error) = cause {
            if let Some(found) = error.downcast_ref::<Self>() {
                return Some(found);
            }
            cause = error.source();
        }
        None
    }
}

/// Errors are equal if their status and reason are. Texts and metadata vary with language and
/// request.
impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        self.0.code == other.0.code && self.0.reason == other.0.reason
    }
}

impl Eq for Error {}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.0.code, self.0.reason, self.0.message)
    }
}

/// As `Display`, followed by violations and causes.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)?;
        for violation in self.violations() {
            write!(f, "; {violation}")?;
        }
        self.causes()
            .map_or(Ok(()), |causes| write!(f, " ({causes})"))
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        let source = self.0.source.as_deref()?;
        Some(source)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn causes_are_not_repeated() {
        let cause = Error::new(503, "UNAVAILABLE", "try again").with_source("no route to host");
        let error = Error::internal(axum::Error::new(axum::Error::new(cause)));
        assert_eq!(
            error.causes().unwrap(),
            "503 UNAVAILABLE: try again: no route to host"
        );
    }
}
