//! The tasks between a service's databases and the queue.
//!
//! | file | runs on | does |
//! |---|---|---|
//! | `relay.rs` | the elected instance | sends the outbox to the queue |
//! | `consumer.rs` | every instance; on SQLite, the elected one | gives messages to a handler, many in one transaction |
//! | `parking.rs` | the elected instance | repeats failed messages, and makes dead letters |
//! | `barrier_trim.rs` | the elected instance | deletes old records of the barrier |
//! | `monitor.rs` | every instance | measures outbox and lag |

mod barrier_trim;
mod consumer;
mod delivery_trace;
mod failures;
mod job;
#[expect(clippy::module_inception, reason = "a file is named after its type")]
mod messaging;
mod metrics;
mod monitor;
mod note;
mod parking;
mod relay;
mod tasks;

pub use consumer::Handler;
pub(crate) use failures::Failures;
pub use job::{Job, Progress, Schedule};
pub use messaging::Messaging;
pub use metrics::Metrics;
pub use monitor::OUTBOX_FULL;
pub(crate) use note::Note;
pub(crate) use tasks::Tasks;
