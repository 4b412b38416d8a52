//! Converts HTTP requests to encoded messages.
//!
//! JSON is encoded directly, because the conversion of prost-reflect changes values: it reads numbers
//! as `f64`, and drops `-0`. The fields of the query and the path follow those of the body. A
//! protobuf parser merges the parts: the last value of a field applies, and nested messages are
//! merged.

mod encoder;
mod field_mask;
mod field_path;
pub(super) mod gin;
mod named_user;
mod parameter;
mod request_fields;
mod scalar;

pub(super) use named_user::user_field;
pub(super) use request_fields::RequestFields;
