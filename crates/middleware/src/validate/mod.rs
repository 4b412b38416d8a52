//! Validation of request fields. The error names every invalid field, in the client's language.
//!
//! A [`Field`] is a name with [`Rule`]s. A [`Checker`] checks values and collects [`Violation`]s,
//! at most one for each field. For example, a user with a blank name and no address is refused with
//! two violations: `not_blank` for `name` and `required` for `email`.
//!
//! `required` means that the value is present: 0 and the empty string are values, which other rules
//! check.

mod blank;
mod checker;
mod field;
pub mod fields;
mod id;
mod rule;

pub use checker::{Checker, VIOLATIONS_MAX};
pub use field::{Field, Violation};
pub use id::parse_id;
pub use rule::Rule;
