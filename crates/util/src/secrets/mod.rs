//! Hides secrets before text is printed, shown or recorded. One list of words names secrets.
//!
//! | text | functions | hidden part |
//! |---|---|---|
//! | a setting | [`without_password`], [`without_users`], [`without_path`], [`hidden`] | the part of the value that is known to be secret |
//! | a stored document | [`document::find`] | each secret alone, so that the rest can be edited |
//! | a span of another SDK, a log line | [`attributes`] | the value of a secret attribute; in other text, each secret alone |
//! | a field of a `tracing` span | [`may_be_secret`] | the whole value, at any suspicion |

pub mod attributes;
pub mod document;
mod forms;
mod settings;
mod words;

pub use settings::{
    hidden, without_password, without_passwords, without_path, without_paths, without_users,
};
pub use words::{is_secret_name, may_be_secret, mentions_secret};
