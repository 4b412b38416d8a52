//! Classifies errors: was the operation certainly not executed, or is the outcome unknown?

use catena_api::errors;
use tonic::{Code, Status};

use super::{Failure, Outcome};

/// The error of `ResourceExhausted` that a member returns before it executes anything. "Database
/// space exceeded" is not one: the write that exceeds the quota is executed, as in etcd. Any other
/// text of that code may come from the client library, for a response that was too large: then the
/// write was executed.
const REFUSED: errors::ApiError = errors::TOO_MANY_REQUESTS;

/// Returns the outcome of a call that failed after it may have been sent.
///
/// It is [`Outcome::Fail`] only if code and text are those of a server error that is returned
/// before execution. After a deadline, a broken connection, a lost leader or an internal error the
/// outcome is unknown.
pub fn outcome_of(status: &Status) -> Outcome {
    let failure = failure(status.code(), status.message());
    match refused(status) {
        true => Outcome::Fail(failure),
        false => Outcome::Unknown(Some(failure)),
    }
}

/// Returns the outcome of a call of which no byte was sent, such as a refused connection.
pub fn not_sent(why: &str) -> Outcome {
    Outcome::Fail(failure(Code::Unavailable, why))
}

fn failure(code: Code, text: &str) -> Failure {
    Failure {
        code: format!("{code:?}"),
        text: text.to_owned(),
    }
}

fn refused(status: &Status) -> bool {
    let is =
        |error: &errors::ApiError| error.code == status.code() && error.text == status.message();
    match status.code() {
        Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::PermissionDenied
        | Code::Unauthenticated
        | Code::Unimplemented => errors::ALL.iter().any(is),
        Code::ResourceExhausted => is(&REFUSED),
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::Internal
        | Code::Unavailable
        | Code::DataLoss => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_errors_prove_that_nothing_was_executed() {
        let cases = [
            (Code::OutOfRange, errors::COMPACTED.text, true),
            (Code::OutOfRange, "decoded message length too large", false),
            (Code::ResourceExhausted, errors::NO_SPACE.text, false),
            (
                Code::ResourceExhausted,
                errors::TOO_MANY_REQUESTS.text,
                true,
            ),
            (Code::ResourceExhausted, "message too large", false),
            (Code::Unavailable, errors::NO_LEADER.text, false),
            (Code::DeadlineExceeded, "context deadline exceeded", false),
            (Code::Internal, "h2 protocol error", false),
        ];

        for (code, text, proved) in cases {
            let outcome = outcome_of(&Status::new(code, text));
            assert_eq!(
                matches!(outcome, Outcome::Fail(_)),
                proved,
                "{code:?} {text}"
            );
        }
    }
}
