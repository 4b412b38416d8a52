//! A program in the mesh: its certificate, and the rules for calls to its service.

mod guard;
mod membership;

pub use guard::Caller;
pub(crate) use guard::Guard;
pub use membership::report_certificate;
pub(crate) use membership::{Membership, Role};
