//! Path patterns and methods. Routes, access rules, policies, objectives and the mesh use the same syntax:
//!
//! | pattern | aliases | matches |
//! |---|---|---|
//! | `/items/{id}` | `/items/:id` | `/items/7` |
//! | `/items/{id}/parts` | `/items/*/parts` | `/items/7/parts` |
//! | `/files/{*rest}` | `/files/*rest`, `/files/*`, `/files/**` | `/files`, and all paths below it |
//! | `/package.Service/Method` | | the gRPC method |
//!
//! Stored settings must load after an upgrade. So a rule that is well-formed but cannot work, such as
//! one for `/files/*.js`, is no error. [`RuleCheck`] reports it as a warning.

mod check;
#[doc(hidden)]
pub mod holes;
mod host_map;
mod hosts;
mod methods;
mod overlap;
mod pattern;
mod rules;
mod spelling;
mod tree;

#[doc(hidden)]
pub use check::repeated_hosts;
pub use check::{CheckedRules, RuleCheck};
#[doc(hidden)]
pub use host_map::HostMap;
#[doc(hidden)]
pub use hosts::{HostPatterns, authority, host};
pub use methods::Methods;
#[doc(hidden)]
pub use overlap::Scope;
pub use pattern::PathPattern;
#[doc(hidden)]
pub use pattern::Segment;
pub use rules::PathRules;
#[doc(hidden)]
pub use spelling::{FileAlias, FileAliases, Spelling};
pub use tree::PathTree;
