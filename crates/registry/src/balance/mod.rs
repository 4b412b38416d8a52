//! Client-side load balancing: picks the instance for each call.
//!
//! [`Balancer`] is a pure state machine without I/O, clock or random generator. The caller passes
//! in the time, as a duration since any fixed moment, and the generator:
//!
//! ```text
//!   apply(instances, now)      the list of instances from discovery
//!   pick(context, now, rng)    an instance and a token, or the reason why there is none
//!   answered(token, now)       the response has started: its latency is known
//!   done(token, outcome, now)  the call has ended
//!   set_health(…)              the result of a health check
//! ```
//!
//! A pick narrows down the list in these steps. [`NoInstance`] counts how many instances each of
//! them excluded:
//!
//! 1. The instance is enabled, up, and has an endpoint with a supported scheme ([`Exclusion`]).
//! 2. It matches the call's version and labels ([`Selector`]). Instances with weight 0 are used
//!    only if all have weight 0. A call with a [`Split`] has several selectors, and uses the first
//!    that has a healthy instance.
//! 3. Instances in the caller's zone take precedence, as far as their capacity allows
//!    (`candidates::zone`).
//! 4. A caller with a slot uses only a subset of the instances (`candidates::subset`), unless all
//!    of them fail their health checks.
//! 5. Instances that failed health checks or were ejected because their calls failed are skipped
//!    (`state::ejection`). If too many are, the fault is more likely the caller's, and ejections
//!    are ignored ("panic").
//! 6. The algorithm picks one of the remaining instances (`rule`).
//!
//! The result of steps 1 to 4 rarely changes, so it is cached for each selector
//! (`candidates::group`).
//!
//! The state of an instance, such as its latency, is kept across changes of the list as long as its
//! address and epoch stay the same (`state`).
//!
//! The balancer does not retry. The caller picks again and passes the instances that it has tried
//! ([`Context::tried`]). If none is left, it can allow ejected ones ([`Context::allow_ejected`]),
//! since an ejection may have been wrong.

mod balancer;
mod candidates;
pub mod hash;
mod no_instance;
mod options;
mod outcome;
mod rule;
mod split;
mod state;
#[cfg(test)]
mod tests;

pub use balancer::{Balancer, Context, Pick, Token};
pub(crate) use candidates::Selection;
pub use candidates::{Exclusion, Fallback, Selector};
pub use no_instance::NoInstance;
pub use options::{Algorithm, EjectionOptions, Options};
pub use outcome::{Class, Outcome};
pub use split::Split;
pub use state::{InstanceKey, InstanceView};
