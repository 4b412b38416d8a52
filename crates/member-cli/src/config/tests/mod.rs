//! Tests of the table of flags and of the validation.

mod compose;
mod flags;
mod tls;
mod validate;
