//! The errors that pages show.

use std::fmt::Display;

use catena_middleware::Error;

use crate::language::t;

/// An error whose message the page shows.
pub(crate) fn failure(status: u16, message: impl Display) -> Error {
    Error::new(status, "CONSOLE", message.to_string())
}

/// An error in the request.
pub fn invalid(message: impl Display) -> Error {
    failure(400, message)
}

/// An error of a source.
pub fn unavailable(message: impl Display) -> Error {
    failure(503, message)
}

/// The error for a name that does not exist.
pub fn not_found(name: &str) -> Error {
    failure(404, format!("{}{name}", t("not found: ", "未找到：")))
}
