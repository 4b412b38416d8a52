//! Conversion of [`Error`] to and from a gRPC status.
//!
//! The details are those of `google.rpc.Status` as kratos reads and writes them: an `ErrorInfo`
//! with an empty domain. There are more HTTP statuses than gRPC codes, so a status that the code
//! does not imply is sent in the metadata as [`HTTP_STATUS`]. Our services restore it; other
//! clients can ignore it.

use std::{collections::HashMap, error::Error as StdError, sync::Arc};

use tonic::{Code, Status, metadata::MetadataMap};
use tonic_types::{ErrorDetail, ErrorDetails, ErrorInfo, FieldViolation, StatusExt};

use super::{Error, Reason, reasons, table};
use crate::validate::Violation;

/// The metadata key for an HTTP status that the gRPC code does not imply.
const HTTP_STATUS: &str = "http-status";

/// The domain of `ErrorInfo`. kratos leaves it empty, and ignores the reason if it is not.
const DOMAIN: &str = "";

impl From<Error> for Status {
    fn from(error: Error) -> Self {
        let code = table::grpc_from_error(error.code(), error.reason());
        let mut metadata: HashMap<_, _> = error.metadata().clone().into_iter().collect();
        if table::http_from_grpc(code) != error.code() {
            metadata.insert(HTTP_STATUS.to_owned(), error.code().to_string());
        }

        let mut details = ErrorDetails::with_error_info(error.reason(), DOMAIN, metadata);
        if !error.violations().is_empty() {
            let fields: Vec<_> = error.violations().iter().map(to_field_violation).collect();
            details.set_bad_request(fields);
        }
        if let Some(after) = error.retry_after() {
            details.set_retry_info(Some(after));
        }

        let message = error.message().to_owned();
        let mut status =
            Status::with_error_details_and_metadata(code, message, details, MetadataMap::new());
        // Within this process, the original error is restored from the source, including the parts
        // that are only logged.
        status.set_source(Arc::new(error));
        status
    }
}

/// `FieldViolation` has no field for the rule's name, so the description starts with it.
fn to_field_violation(violation: &Violation) -> FieldViolation {
    FieldViolation::new(
        &violation.field,
        format!("{}: {}", violation.rule, violation.message),
    )
}

fn from_field_violation(violation: FieldViolation) -> Violation {
    let (rule, message) = match violation.description.split_once(": ") {
        Some((rule, message)) if is_rule_name(rule) => (rule.to_owned(), message.to_owned()),
        _ => ("invalid".to_owned(), violation.description),
    };
    Violation {
        field: violation.field,
        rule: rule.into(),
        message,
    }
}

fn is_rule_name(word: &str) -> bool {
    word.bytes()
        .all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}

/// Converts the status of any service. Messages that are not meant for clients are replaced: see
/// `has_public_message`.
impl From<Status> for Error {
    fn from(status: Status) -> Self {
        if let Some(error) = from_source(&status) {
            return error;
        }

        let (mut info, mut violations, mut retry_after) = (None, Vec::new(), None);
        for detail in status.get_error_details_vec() {
            match detail {
                ErrorDetail::ErrorInfo(found) if !found.reason.is_empty() => info = Some(found),
                ErrorDetail::BadRequest(bad) => violations.extend(bad.field_violations),
                ErrorDetail::RetryInfo(retry) => retry_after = retry.retry_delay,
                _ => {}
            }
        }

        let mut error = match info {
            Some(info) => with_reason(&status, info),
            None => without_reason(status),
        };
        error.0.violations = violations.into_iter().map(from_field_violation).collect();
        error.0.retry_after = retry_after;
        error
    }
}

/// Converts a status whose details have a reason.
fn with_reason(status: &Status, info: ErrorInfo) -> Error {
    let code = table::http_from_grpc(status.code());
    let mut error = Error::new(code, info.reason, status.message().to_owned());
    error.0.metadata = info.metadata.into_iter().collect();
    let exact = error.0.metadata.remove(HTTP_STATUS);
    let exact = exact.and_then(|code| code.parse().ok());
    error.0.code = exact.filter(is_http_error).unwrap_or(code);
    error
}

fn is_http_error(code: &u16) -> bool {
    (400..=599).contains(code)
}

/// Converts a status that was created in this process, which has a source: the original [`Error`], or
/// an error of the transport. `None` if the status was received from a server.
fn from_source(status: &Status) -> Option<Error> {
    let mut cause = StdError::source(status)?;
    let reason = loop {
        if cause.is::<tonic::TimeoutExpired>() {
            break &reasons::DEADLINE_EXCEEDED;
        }
        if let Some(error) = cause.downcast_ref::<Error>() {
            return Some(error.clone());
        }
        match cause.source() {
            Some(next) => cause = next,
            None if status.code() == Code::DeadlineExceeded => break &reasons::DEADLINE_EXCEEDED,
            None if status.code() == Code::Internal => break &reasons::BAD_UPSTREAM_RESPONSE,
            None => break &reasons::UPSTREAM_UNAVAILABLE,
        }
    };
    Some(Error::of(reason).with_source(status.clone()))
}

/// Converts a status without a reason. The gRPC code determines the reason.
fn without_reason(status: Status) -> Error {
    let reason = default_reason(status.code());
    let error = Error::of(reason);
    let error = if has_public_message(status.code()) && !status.message().is_empty() {
        error.with_message(status.message().to_owned())
    } else {
        error
    };
    error.with_source(status)
}

/// Whether the message of a status with this code is meant for clients. Messages of server errors
/// are not.
fn has_public_message(code: Code) -> bool {
    !matches!(
        code,
        Code::Unknown | Code::Internal | Code::DataLoss | Code::Unavailable
    )
}

fn default_reason(code: Code) -> &'static Reason {
    match code {
        Code::Ok | Code::Unknown => &reasons::UNKNOWN,
        Code::Cancelled => &reasons::CANCELLED,
        Code::InvalidArgument | Code::OutOfRange => &reasons::BAD_REQUEST,
        Code::DeadlineExceeded => &reasons::DEADLINE_EXCEEDED,
        Code::NotFound => &reasons::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => &reasons::CONFLICT,
        Code::PermissionDenied => &reasons::PERMISSION_DENIED,
        Code::ResourceExhausted => &reasons::RESOURCE_EXHAUSTED,
        Code::FailedPrecondition => &reasons::PRECONDITION_FAILED,
        Code::Unimplemented => &reasons::UNIMPLEMENTED,
        Code::Internal => &reasons::INTERNAL,
        Code::Unavailable => &reasons::UPSTREAM_UNAVAILABLE,
        Code::DataLoss => &reasons::DATA_LOSS,
        Code::Unauthenticated => &reasons::UNAUTHENTICATED,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use proptest::prelude::*;

    /// The status as a client receives it.
    fn over_the_wire(status: Status) -> Status {
        Status::from_header_map(status.into_http::<()>().headers()).unwrap()
    }

    fn violations() -> Vec<Violation> {
        [
            ("name", "required", "name is required"),
            ("a.b[2]", "max_chars", "too long: 3"),
        ]
        .map(|(field, rule, message)| Violation {
            field: field.to_owned(),
            rule: rule.into(),
            message: message.to_owned(),
        })
        .to_vec()
    }

    proptest! {
        #[test]
        fn errors_round_trip_through_a_grpc_status(
            code in 400u16..600,
            reason in "[A-Z][A-Z_]{0,30}",
            message in ".{0,50}",
            value in ".{0,20}",
        ) {
            let sent = Error::new(code, reason, message)
                .with_metadata("key", value)
                .with_violations(violations())
                .with_retry_after(Duration::from_millis(1500));
            let read = Error::from(over_the_wire(Status::from(sent.clone())));
            prop_assert_eq!(&read, &sent);
            prop_assert_eq!(read.message(), sent.message());
            prop_assert_eq!(read.metadata(), sent.metadata());
            prop_assert_eq!(read.violations(), sent.violations());
            prop_assert_eq!(read.retry_after(), sent.retry_after());
        }
    }

    #[test]
    fn all_reasons_round_trip() {
        for reason in reasons::ALL {
            let read = Error::from(over_the_wire(Status::from(Error::of(reason))));
            assert!(read.is(reason), "{read:?}");
        }
    }

    /// The status that kratos sends for `errors.New(404, "USER_NOT_FOUND", "…")`.
    #[test]
    fn reasons_are_compatible_with_kratos() {
        let details = ErrorDetails::with_error_info(
            "USER_NOT_FOUND",
            "",
            [("id".to_owned(), "7".to_owned())],
        );
        let kratos = Status::with_error_details(Code::NotFound, "no user 7", details);
        let error = Error::from(kratos);
        assert_eq!((error.code(), error.reason()), (404, "USER_NOT_FOUND"));
        assert_eq!(error.metadata()["id"], "7");

        let ours = Status::from(Error::new(404, "USER_NOT_FOUND", "no user 7"));
        let info = field(1, b"USER_NOT_FOUND");
        let url = b"type.googleapis.com/google.rpc.ErrorInfo";
        let any = [field(1, url), field(2, &info)].concat();
        let expected = [vec![8, 5], field(2, b"no user 7"), field(3, &any)].concat();
        assert_eq!(ours.details(), expected);
    }

    /// A length-delimited protobuf field.
    fn field(number: u8, content: &[u8]) -> Vec<u8> {
        assert!(content.len() < 128);
        [&[number << 3 | 2, content.len() as u8], content].concat()
    }

    #[test]
    fn messages_of_server_errors_are_not_sent() {
        let error = Error::from(Status::unknown("password of db is hunter2"));
        assert!(error.is(&reasons::UNKNOWN));
        assert!(!error.message().contains("hunter2"));
        assert!(error.causes().unwrap().contains("hunter2"));
        assert_eq!(
            Error::from(Status::not_found("no such room")).message(),
            "no such room"
        );
    }
}
