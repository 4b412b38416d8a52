//! Keeps apart the namespaces that share a queue.
//!
//! One namespace has the plain names of topics, such as `visits`. The topics of each other namespace
//! have a prefix: `catena-ns.staging.visits`. A group belongs to a topic, so it needs no prefix.
//!
//! | file | does |
//! |---|---|
//! | `claims.rs` | records in the queue which names each namespace has |
//! | `claimant.rs` | chooses the names when a service of a namespace first uses the queue |
//! | `owners.rs` | refuses a second environment whose namespace has the same name |
//! | `queue.rs` | translates the names in all calls |

mod claimant;
mod claims;
mod owners;
mod queue;

pub use claimant::Claimant;
pub(crate) use claims::{CLAIMS_DENIED, CLAIMS_TOPIC};
pub use claims::{Claims, Names};
pub use owners::release;
pub use queue::{for_operator, for_service};
