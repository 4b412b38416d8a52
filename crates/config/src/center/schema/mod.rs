//! Schemas of documents: a subset of JSON Schema.
//!
//! Supported are `type`, `properties`, `required`, `additionalProperties`, `items`, `enum`,
//! `const`, `minimum`, `maximum`, `exclusiveMinimum`, `exclusiveMaximum`, `minLength`, `maxLength`,
//! `minItems`, `maxItems` and `pattern`. The annotations `$schema`, `$id`, `title`, `description`,
//! `default`, `examples` and `$comment` are ignored. A schema with any other keyword is refused
//! when it is stored, so that no rule is silently ignored.
//!
//! A string with a placeholder and a sealed string satisfy every rule, because their values are not
//! known here. The process that resolves or unseals them checks the values.
//!
//! jsonschema 0.68 is not used: even without its default features, it would add more than twenty
//! crates to every build.

mod check;
mod parse;
mod storage;
#[cfg(test)]
mod tests;

pub use check::Coercion;
pub use parse::Schema;
pub use storage::SCHEMA_BYTES_MAX;
