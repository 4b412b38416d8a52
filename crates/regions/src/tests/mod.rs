//! The rules in virtual time, and the copying of keys between stores.

mod rules;
mod stores;

#[cfg(feature = "dns")]
pub(crate) use rules::plan;
