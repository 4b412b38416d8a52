//! The section "Orders and queue" of the console.

mod chain;
mod changes;
mod pages;
mod section;

pub(super) use section::OrderSection;
