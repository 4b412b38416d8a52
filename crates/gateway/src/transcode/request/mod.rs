//! Converts HTTP requests to messages.

pub(crate) mod fields;
mod request_fields;

pub(super) use request_fields::RequestFields;
