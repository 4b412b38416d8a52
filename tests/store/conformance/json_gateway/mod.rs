//! The JSON gateway under `/v3/`.

pub(crate) mod access;
mod client;
pub(crate) mod streams;
pub(crate) mod unary;
