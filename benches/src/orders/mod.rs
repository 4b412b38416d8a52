//! The order chain of `catena up`, and the SQL queue.

mod chain;
mod queue;

pub(crate) use chain::Chain;
pub(crate) use queue::queue_rate;
