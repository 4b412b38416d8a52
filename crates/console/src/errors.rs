//! The errors that pages show.

use std::fmt::Display;

use catena_middleware::Error;

use crate::language::t;

/// An error whose message the page shows.
pub(crate) fn failure(status: u16, message: impl Display) -> Error {
    Error::new(status, "CONSOLE", message.to_string())
}

pub(crate) fn invalid(message: impl Display) -> Error {
    failure(400, message)
}

pub(crate) fn unavailable(message: impl Display) -> Error {
    failure(503, message)
}

pub(crate) fn not_found(name: &str) -> Error {
    failure(404, format!("{}{name}", t("not found: ", "未找到：")))
}
