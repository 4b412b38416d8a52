//! Converts messages to HTTP responses.

pub(super) mod event_stream;
mod format;

pub(crate) use format::HTTP_BODY;
pub(super) use format::ResponseFormat;
