//! Extractors for handlers: bodies, queries and path parameters. An error names all invalid fields,
//! not only the first.
//!
//! - [`Json`]: a body, parsed strictly (see [`json`]). [`JsonFields`] reads and validates its
//!   fields;
//! - [`Query`]: the query parameters, each at most once;
//! - [`FormBody`] and [`Multipart`]: HTML forms without and with files;
//! - [`Param`]: the parameter of the path;
//! - [`Headers`]: the headers, each at most once.

mod body;
#[doc(hidden)]
pub mod form;
mod headers;
pub mod json;
mod json_fields;
mod multipart;
mod param;
mod query;
mod text_fields;

pub use body::Json;
pub use form::FormBody;
pub use headers::Headers;
pub use json_fields::JsonFields;
pub use multipart::{Multipart, PARTS_MAX, UploadedFile};
pub use param::Param;
pub use query::Query;
pub use text_fields::TextFields;
#[doc(hidden)]
pub use text_fields::parse_pairs;
