//! [`message!`]: creates the messages of Envoy's API.

/// Creates a message with the syntax of a struct expression. The messages are `#[non_exhaustive]`, so
/// Rust allows no such expression outside their crate. Without `..base`, all other fields have their
/// defaults.
macro_rules! message {
    ($type:path { $($field:ident $(: $value:expr)?,)* ..$base:expr }) => {{
        let mut message: $type = $base;
        $(message.$field = message!(@value $field $($value)?);)*
        message
    }};
    ($type:path { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        message!($type { $($field $(: $value)?,)* ..Default::default() })
    };
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
}

pub(super) use message;
