//! Who may send which request.

mod rules;

pub use rules::{Access, AccessRules};
