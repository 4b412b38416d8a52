//! [`Failure`]: the error text and the exit code of a command.

use std::process::ExitCode;

use catena_client::Error;
use tonic::Code;

/// Why a command failed. The exit codes are those of etcdctl.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Failure {
    code: u8,
    message: String,
    /// The cause of a message that does not name it.
    cause: String,
}

impl Failure {
    /// A failure with this exit code. An empty message is not printed.
    pub(super) fn new(code: u8, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
            cause: String::new(),
        }
    }

    /// The command could not be executed.
    pub(super) fn error(message: impl Into<String>) -> Self {
        Self::new(1, message)
    }

    /// The store cannot be used.
    pub(super) fn connection(message: impl Into<String>) -> Self {
        Self::new(2, message)
    }

    /// The standard input of `txn` or `watch` is invalid.
    pub(super) fn input(message: impl Into<String>) -> Self {
        Self::new(3, message)
    }

    /// A flag has a value that is not supported.
    pub(super) fn unsupported(message: impl Into<String>) -> Self {
        Self::new(4, message)
    }

    /// The server ended a watch, or a snapshot could not be saved.
    pub(super) fn interrupted(message: impl Into<String>) -> Self {
        Self::new(5, message)
    }

    /// Arguments are missing, invalid or contradict each other.
    pub(super) fn arguments(message: impl Into<String>) -> Self {
        Self::new(128, message)
    }

    /// The same failure with another exit code.
    pub(super) fn with_code(self, code: u8) -> Self {
        Self { code, ..self }
    }

    /// The same failure with a text before and after the message.
    pub(super) fn within(self, before: &str, after: &str) -> Self {
        let message = format!("{before}{}{after}", self.message);
        Self { message, ..self }
    }

    /// Prints the message, and returns the exit code.
    pub(super) fn report(&self) -> ExitCode {
        self.print();
        ExitCode::from(self.code)
    }

    /// Prints the message, and ends the process.
    pub(super) fn exit(&self) -> ! {
        self.print();
        std::process::exit(self.code.into())
    }

    fn print(&self) {
        if !self.cause.is_empty() {
            crate::print_to_stderr(&self.cause);
        }
        if !self.message.is_empty() {
            crate::print_to_stderr(format_args!("Error: {}", self.message));
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let cause = match &error {
            Error::Unreachable(_) => error.to_string(),
            _ => String::new(),
        };
        Self {
            cause,
            ..Self::error(error_text(&error))
        }
    }
}

/// The text that etcdctl prints for an error.
pub(super) fn error_text(error: &Error) -> String {
    match error {
        // etcdctl waits for a connection until the deadline.
        Error::Unreachable(_) => Error::Deadline.to_string(),
        Error::Answer { code, text } if is_shown_alone(*code, text) => text.clone(),
        Error::Answer { code, text } => {
            let code = match code {
                Code::Cancelled => "Canceled".to_owned(),
                code => format!("{code:?}"),
            };
            format!("rpc error: code = {code} desc = {text}")
        }
        error => error.to_string(),
    }
}

/// Whether etcdctl knows the error, and therefore prints only its text.
fn is_shown_alone(code: Code, text: &str) -> bool {
    let from_server = text.starts_with("etcdserver: ") && code != Code::Unknown;
    let from_client = ["mutex: ", "election: "]
        .iter()
        .any(|start| text.starts_with(start));
    from_server || from_client || text == Error::Deadline.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_texts_match_etcdctl() {
        let answer = |code, text: &str| Error::Answer {
            code,
            text: text.to_owned(),
        };
        for (error, text) in [
            (
                answer(Code::InvalidArgument, "etcdserver: key is not provided"),
                "etcdserver: key is not provided",
            ),
            (
                answer(Code::Unimplemented, "no"),
                "rpc error: code = Unimplemented desc = no",
            ),
            (
                answer(Code::Cancelled, "x"),
                "rpc error: code = Canceled desc = x",
            ),
            (
                Error::Unreachable("refused".to_owned()),
                "context deadline exceeded",
            ),
        ] {
            assert_eq!(error_text(&error), text);
        }
    }
}
