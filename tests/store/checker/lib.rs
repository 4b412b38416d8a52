//! Checks whether what clients of a store observed is allowed by the store's guarantees.
//!
//! - [`workload`]: generates the operations of clients;
//! - [`history`]: records operations, watch events and faults;
//! - [`validate`]: checks a history.
//!
//! The simulation and the robustness suite share this code. It reads no clock, opens no socket and
//! starts no task.

pub mod history;
pub mod validate;
pub mod workload;
