//! Converts the messages and errors of a service to HTTP responses.

pub(super) mod application_error;
pub(super) mod download;
mod error_details;
pub(super) mod event_stream;
mod format;
mod go_struct;
mod json_writer;

pub(super) use format::ResponseFormat;
