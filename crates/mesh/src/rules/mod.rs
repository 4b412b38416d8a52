//! Access rules: which service may call which.
//!
//! ```yaml
//! mesh:
//!   rules:
//!     shop:
//!       allow: [{ from: [gateway] }, { from: [greeter], methods: [GET] }]
//!       deny: [{ from: ["*"], paths: ["/admin/{*rest}"] }]
//! ```
//!
//! The rules of a service become one [`Condition`]. `catena-app` evaluates it, and the control plane
//! translates it node by node for Envoy, so both decide alike.

mod condition;
mod document;
mod path;
#[cfg(test)]
mod tests;

pub use condition::{Call, Condition, header_spellings};
pub use document::{Rules, ServiceRules};
pub use path::PathRegex;
