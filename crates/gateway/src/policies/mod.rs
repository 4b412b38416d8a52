//! Overload protection: how much load the gateway accepts.
//!
//! | you want to know | look at |
//! |---|---|
//! | the settings, and their defaults | [`PolicySettings`] |
//! | what a request passes before its handler | `policy.rs` |
//! | which policy applies to a request | `table.rs` |
//! | how requests are counted for rate limits and as open responses | `limits/` |
//! | how requests wait for a worker | `pool/` |
//! | which requests are refused while the CPU is overloaded | `shedding/` |
//! | which resources a request occupies while it runs | `admission.rs` |

mod admission;
mod limits;
mod metrics;
mod middleware;
mod policy;
mod pool;
mod settings;
mod shedding;
mod table;

pub(crate) use admission::Admission;
pub(crate) use limits::{Quota, hold_during};
pub use middleware::Policies;
pub(crate) use middleware::PolicyVersion;
pub(crate) use policy::RATE_LIMITED;
pub(crate) use settings::LimitBy;
pub use settings::PolicySettings;
pub(crate) use table::PolicyTable;
