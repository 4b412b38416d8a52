//! A test case: a member under attack, observed from three sides.
//!
//! ```text
//!   attack ──────► member ◄────── bystander: puts and gets in a loop
//!                    ▲
//!                    └── peak resident memory, from /proc
//! ```
//!
//! A case passes if the member answers or logs what the attack expects, its process keeps running,
//! its memory grows by no more than the case's limit, and the bystander is served without errors
//! during and after the attack.

mod bystander;
mod case;
mod memory;

pub(crate) use case::{Case, GROWTH_MIB, Testbed, run};
pub(crate) use framework::case;
