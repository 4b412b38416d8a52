//! `catena backup recover`: copies some keys, or one document, from a backup into a running store.

mod command;
mod document;
mod keys;
mod owner;

pub use command::{RecoverOptions, recover};
